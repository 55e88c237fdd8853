import { execFile } from 'node:child_process'
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'

/** Resolves `lmdb` to a package that is not installed. */
const hooks = `export const resolve = (name, context, next) => next(name === 'lmdb' ? 'lmdb-is-missing' : name, context)`

const program = `
  import { register } from 'node:module'
  register(${JSON.stringify(`data:text/javascript,${encodeURIComponent(hooks)}`)})
  const { openDataFolder } = await import('./src/platform/files/data-folder.ts')
  const { readDataFolder } = await import('./src/platform/files/data-reader.ts')
  const [old, fresh] = process.argv.slice(1)
  for (const [open, path] of [[openDataFolder, old], [readDataFolder, old], [openDataFolder, fresh]])
    console.log(await open(path, true).then((folder) => folder.close().then(() => 'opened'), (error) => error.message))
`

const filesOf = (folder: string) =>
  readdirSync(folder, { withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ name }) => [name, readFileSync(join(folder, name), 'hex')])

test('without lmdb, a new store opens, and one of format 3 is refused with advice and keeps its format', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-no-lmdb-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const [old, fresh] = [join(folder, 'old'), join(folder, 'new')]
  cpSync('test/store/golden/format-3', old, { recursive: true })
  const before = filesOf(old)
  const flags = ['--import', './test/support/typescript.mjs', '--input-type=module', '--eval']
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, program, old, fresh])
  const advice: unknown = expect.stringContaining(
    'needs the optional package lmdb; install it with "npm install lmdb@3"',
  )
  expect(stdout.trim().split('\n')).toEqual([advice, advice, 'opened'])
  expect(filesOf(old)).toEqual(expect.arrayContaining(before))
})
