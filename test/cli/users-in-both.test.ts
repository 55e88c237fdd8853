import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Exit } from '../../src/cli/support/io.ts'
import { AuthFiles } from '../support/auth.ts'
import { hash, storingBroker } from '../support/stored-access.ts'
import { godwit } from './godwit.ts'

/** A broker that has the stored user `lamp`. */
async function withStoredLamp() {
  const broker = await storingBroker()
  const { run, files } = broker
  const config = files.write('godwit.yaml', 'auth: { users: users.yaml }')
  const users = (...args: string[]) => run(['users', ...args, '--config', config])
  await users('add', 'lamp', '--stored', '--generate')
  return { ...broker, users }
}

test('the users file does not get a user that would hide a stored one', async () => {
  const { users, files } = await withStoredLamp()
  for (const args of [
    ['add', 'lamp', '--generate'],
    ['import', files.write('new.csv', 'name,password\nfan,secret-1\nlamp,secret-2\n')],
    ['import', files.write('passwd', `fan:${hash}\nlamp:${hash}\n`)],
  ]) {
    const { code, err } = await users(...args)
    expect([code, err]).toEqual([Exit.refused, expect.stringContaining('1 stored user (lamp)')])
  }
  expect(readFileSync(join(files.folder, 'users.yaml'), 'utf8')).not.toMatch(/lamp|fan/)
  const { code, err } = await users('add', 'lam', '--generate')
  expect([code, err]).toEqual([0, expect.not.stringContaining('stored')])
})

test('a stored user of a broker with another users file gives only a warning', async () => {
  const { run, files } = await withStoredLamp()
  const { code, err } = await run(['users', 'add', 'lamp', '--generate', '--file', join(files.folder, 'other.yaml')])
  expect([code, err]).toEqual([0, expect.stringContaining('warning: if the broker uses')])
})

test('without a running broker, a new user of the file gives a warning if there is a store', async () => {
  const files = new AuthFiles()
  const config = files.write('godwit.yaml', 'data: .\nauth: { users: users.yaml }')
  const add = (name: string) => godwit(['users', 'add', name, '--generate', '--config', config])
  expect((await add('fan')).err).not.toContain('stored user')
  files.write('store.json', '{}')
  const { code, err } = await add('lamp')
  expect([code, err]).toEqual([0, expect.stringContaining('warning: cannot check the built-in database')])
})
