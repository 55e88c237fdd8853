import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'

// Each of the 29 classes of abuse in src/clients/README.md must have a test whose title names it, in this folder or in that of the tested code.

const folder = new URL('../../', import.meta.url)
const numbered = /\b(?:test|describe)\(\s*[`'"]abuse (\d+): /g

test('each abuse class has a test', () => {
  const found = new Set(
    readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.test.ts'))
      .flatMap((name) => [...readFileSync(new URL(name, folder), 'utf8').matchAll(numbered)])
      .map(([, row]) => Number(row)),
  )
  const missing = Array.from({ length: 29 }, (_, at) => at + 1).filter((row) => !found.has(row))
  expect(missing).toEqual([])
})
