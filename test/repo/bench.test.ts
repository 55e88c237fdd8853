import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { root, run } from '../support/program.ts'

const folder = join(root, 'bench')
const scripts = readdirSync(folder)
  .filter((name) => name.endsWith('.mjs') && name !== 'tiny.mjs')
  .sort()

test('each benchmark has a tiny size', async () => {
  const { href } = pathToFileURL(join(folder, 'support/tiny-sizes.mjs'))
  const { tinySizes } = (await import(href)) as { tinySizes: Record<string, { runs: string[] }> }
  const sized = Object.keys(tinySizes).filter((name) => tinySizes[name]!.runs.length > 0)
  expect(sized.map((name) => `${name}.mjs`).sort()).toEqual(scripts)
})

test('the README lists each benchmark, and no other', () => {
  const rows = readFileSync(join(folder, 'README.md'), 'utf8').match(/^\|.*/gm)!
  expect(rows.flatMap((row) => row.match(/[\w-]+\.mjs/g) ?? []).sort()).toEqual(scripts)
})

test('an unknown benchmark is refused before any runs', async () => {
  const { code, out, err } = await run(process.execPath, [join(folder, 'tiny.mjs'), 'codec', 'sweeep'])
  expect([code, out, err]).toEqual([1, '', expect.stringContaining('not "sweeep"')])
})
