import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { loadAsStart } from '../../src/cli/commands/config/load.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { godwit } from './godwit.ts'

test('the configuration admits only users, and limits those who are not admins', async () => {
  const folder = join(temporaryFolder(), 'new')
  const config = join(folder, 'godwit.yaml')
  expect((await godwit(['init', folder, '--user', 'ann'], { input: 'secret\n' })).code).toBe(0)
  for (const name of readdirSync(folder)) expect(statSync(join(folder, name)).mode & 0o027, name).toBe(0)
  await godwit(['users', 'add', 'lamp', '--config', config], { input: 'secret\n' })
  const { auth, permissions, listeners } = loadAsStart({ config }, {})
  expect(listeners.map(({ url }) => url)).toEqual(['tcp://127.0.0.1:1883', 'ws://127.0.0.1:8083/mqtt'])
  const { port } = await startBroker({ config: { auth, permissions } })
  for (const [flags, code] of [
    ['-u ann -P secret -t plant', 0],
    ['-u lamp -P secret -t devices/lamp/state', 0],
    ['-u lamp -P secret -t devices/ann/state', 5],
    ['-t plant', 5],
  ] as const)
    expect((await godwit(`pub -p ${port} -q 1 -m x ${flags}`.split(' '))).code, flags).toBe(code)
})

test('admins may read the topics of the broker, and acl test knows which of them nobody writes', async () => {
  const folder = temporaryFolder()
  const config = join(folder, 'godwit.yaml')
  const areAllowed = async (action: string): Promise<boolean[]> => {
    const ask = (topic: string) =>
      godwit(['acl', 'test', 'ann', action, topic, '--group', 'admins', '--config', config])
    const answers = [await ask('$sparkplug/certificates/a'), await ask('$events/a')]
    return answers.map(({ out }) => out.startsWith('allowed'))
  }
  await godwit(['init', folder])
  expect(await areAllowed('sub')).toEqual([true, true])
  const text = readFileSync(config, 'utf8').replace('[subscribe,', '[publish,')
  writeFileSync(config, `${text}presence: true`)
  expect(await areAllowed('pub')).toEqual([true, false])
  writeFileSync(config, `${text}formats: [{ filter: 'spBv1.0/#', format: sparkplug }]`)
  expect(await areAllowed('pub')).toEqual([false, true])
})

test('without a user the configuration is valid, and the printed command adds one', async () => {
  const folder = temporaryFolder()
  const users = (): number | undefined =>
    loadAsStart({ config: join(folder, 'godwit.yaml') }, {}).auth?.users?.users.size
  const { err } = await godwit(['init', folder])
  expect(users()).toBe(0)
  await godwit(/users add .*/.exec(err)![0].split(' '), { input: 'secret' })
  expect(users()).toBe(1)
})

test.each(['godwit.yaml', 'users.yaml'])('an existing %s is not overwritten', async (name) => {
  const folder = temporaryFolder()
  writeFileSync(join(folder, name), 'mine')
  expect((await godwit(['init', folder])).code).toBe(5)
  expect([readdirSync(folder), readFileSync(join(folder, name), 'utf8')]).toEqual([[name], 'mine'])
})

test('an empty password leaves no files', async () => {
  const folder = temporaryFolder()
  const { code } = await godwit(['init', folder, '--user', 'ann'], { input: '' })
  expect([code, readdirSync(folder)]).toEqual([2, []])
})

test('the data directory is beside the file, or the default of the image', async () => {
  const [onHost, inImage, volume] = [temporaryFolder(), temporaryFolder(), temporaryFolder()]
  await godwit(['init', onHost])
  await godwit(['init', inImage], { env: { GODWIT_DEFAULT_DATA: volume } })
  const dataOf = (folder: string) => loadAsStart({ config: join(folder, 'godwit.yaml') }, {}).data
  expect([dataOf(onHost), dataOf(inImage)]).toEqual([join(onHost, 'godwit-data'), volume])
})
