import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { root, run } from '../../support/program.ts'

const folder = join(root, 'test/admin/api/releases')

test('every route, field, metric and label value of earlier releases is still there', async () => {
  const { code, out, err } = await run(process.execPath, ['scripts/surface.mjs'])
  expect({ code, err }).toEqual({ code: 0, err: '' })
  const current = new Set(out.split('\n'))
  const promised = readdirSync(folder).flatMap((file) => readFileSync(join(folder, file), 'utf8').trim().split('\n'))
  expect(promised).toContain('GET /v1/refusals answer .rates.too-many-neighbours')
  expect(promised.filter((line) => !current.has(line))).toEqual([])
})
