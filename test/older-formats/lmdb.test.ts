import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { DamagedIndexError } from '../../src/host.ts'
import { lmdbEntries } from '../../src/older-formats/lmdb/read.ts'

// The index of a data directory of format 3.

let folder: string
let index: string
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'godwit-lmdb-'))
  index = join(folder, 'index')
  cpSync(fileURLToPath(new URL('../store/golden/format-3/index', import.meta.url)), index, { recursive: true })
})
afterEach(() => rmSync(folder, { recursive: true }))

const keys = (isReadOnly: boolean) => Array.from(lmdbEntries(index, isReadOnly), ([key]) => key)

test('is read in key order, and not changed', () => {
  const names = () => readdirSync(index).map((name) => `${name} ${statSync(join(index, name)).mtimeMs}`)
  const before = names()
  const all = keys(true)
  expect(all.length).toBeGreaterThan(10)
  expect(all).toEqual([...all].sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b))))
  expect(names()).toEqual(before)
  expect(keys(false)).toEqual(all)
})

test.each<[what: string, damage: (file: Buffer) => Buffer]>([
  ['empty', () => Buffer.alloc(0)],
  ['zeros', (file) => Buffer.alloc(file.length)],
  ['text', (file) => Buffer.alloc(file.length, 'text')],
  ['cut within its head', (file) => file.subarray(0, 100)],
  ['cut within its second head', (file) => file.subarray(0, 4200)],
  ['cut behind its heads', (file) => file.subarray(0, 8192)],
  ['without its first head', (file) => Buffer.from(file).fill(0, 0, 4096)],
  ['without its second head', (file) => Buffer.from(file).fill(0, 4096, 8192)],
  ['of another kind', (file) => Buffer.from(file).fill(1, 24, 28)],
])('that is %s is refused without a crash', (_what, damage) => {
  const file = join(index, 'data.mdb')
  writeFileSync(file, damage(readFileSync(file)))
  expect(() => keys(true)).toThrow(DamagedIndexError)
})
