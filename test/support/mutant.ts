import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'

/** An inserted bug: its description, the source file, and the text that is replaced. */
export type Mutant = readonly [what: string, file: string, line: string, instead: string]

/** Imports a test module together with new instances of the sources, in which typescript-hooks.mjs inserts the bug. */
export async function importWithMutant<T>(module: string, [, file, line, instead]: Mutant): Promise<T> {
  const path = fileURLToPath(new URL(`../../src/${file}`, import.meta.url))
  expect(readFileSync(path, 'utf8').split(line).length, `"${line}" occurs once in ${file}`).toBe(2)
  const url = new URL(`../${module}`, import.meta.url)
  url.searchParams.set('mutant', JSON.stringify({ path, line, instead }))
  return (await import(url.href)) as T
}
