import { join } from 'node:path'
import { expect, test } from 'vitest'
import { AuthFiles } from '../support/auth.ts'
import { RawClient } from '../support/raw.ts'
import { temporaryFolder } from '../support/broker.ts'
import { hash, storingBroker } from '../support/stored-access.ts'
import { cells, startAdministered } from './administered.ts'
import { godwit } from './godwit.ts'

const words = (line: string): string[] => line.split(' ')

test('without a file, users and acl change the store, and ask before clients are affected', async () => {
  const { run, connect, files } = await storingBroker()
  const added = await run(words('users add lamp --generate --group lamps'))
  const lamp = await connect('lamp', added.out.trim())
  const id = /rule (\S+)/.exec((await run(words('acl set allow subscribe l/# --group lamps'))).err)![1]!
  await lamp.subscribe('l/1', 0)
  expect(cells((await run(words('acl ls --search lamps'))).out)[1]).toEqual([
    id,
    'allow',
    'group lamps',
    'subscribe',
    'l/#',
    'stored',
  ])
  expect(await run(words('acl test lamp sub l/1'))).toMatchObject({ code: 0 })
  for (const [command, effect] of [
    [`acl rm ${id}`, '1 subscription'],
    ['acl set deny subscribe l/# --everybody', '1 subscription'],
    ['users edit lamp --no-group', '1 subscription'],
    ['users groups rm lamps', '1 subscription'],
    ['users passwd lamp --generate', 'disconnected: lamp-1'],
    ['users rm lamp', 'disconnected: lamp-1'],
  ] as const) {
    const { code, err } = await run(words(command))
    expect([code, err.includes(effect), err.includes('--yes')], `${command}: ${err}`).toEqual([2, true, true])
  }
  await lamp.expectQuiet()
  await run(words('users rm lamp --yes'))
  await lamp.expect('disconnect')
  expect((await run(['users', 'import', files.write('passwd', `fan:${hash}\n`)])).err).toContain('1 user imported')
  expect((await run(['users', 'import', join(files.folder, 'passwd')])).err).toBe(
    '0 users imported into the built-in database\n1 user already in the built-in database with the same password\n',
  )
  await run(words('users groups add ops fan'))
  expect(cells((await run(words('users groups ls'))).out)[1]).toEqual(['ops', '2', '1'])
  expect(cells((await run(words('users ls --no-headers'))).out)).toEqual([
    ['ann', 'argon2id', 'false', '-', 'ops', 'file, read-only'],
    ['fan', 'sha512', 'false', '-', 'ops', 'stored'],
  ])
})

test('the remedy for an anonymous client names --anonymous', async () => {
  const { permissions } = new AuthFiles().config(
    'permissions: [{ effect: allow, who: everybody, actions: [publish], topics: [a] }]',
  )
  const broker = await startAdministered({ config: { permissions } })
  const client = await RawClient.connect(broker, 5, { clientId: 'wall' })
  await client.publish('b', 'x', { qos: 1, messageId: 1 }).expect('puback')
  expect((await broker.run(words('events --no-follow --json'))).out).toContain('acl set allow publish b --anonymous"')
})

test('defs copies stored users, rules and bans, and prunes only the parts that a file has', async () => {
  const [from, to] = [await storingBroker(), await storingBroker()]
  await from.run(words('users add lamp --group lamps'), { input: 'secret' })
  await from.run(words('acl set allow subscribe,publish l/# --group lamps --user x'))
  await from.node.api.call('POST', '/v1/bans', { client: 'loop', seconds: 600 })
  await to.node.api.call('POST', '/v1/bans', { user: 'old' })
  const input = (await from.run(words('defs export'))).out
  const config = ['-c', join(to.files.folder, 'godwit.yaml')]
  const onlyFiles = (await to.run(['defs', 'export', ...config])).out.replace(/,\s*"storedUsers".*/s, '}')
  const { out } = await to.run([...words('defs import - --prune --yes --no-headers'), ...config], { input })
  expect(cells(out).map(([action, section]) => `${action} ${section}`)).toEqual([
    'add storedUsers',
    'add storedRules',
    'remove bans',
    'add bans',
  ])
  await (await to.connect('lamp', 'secret')).subscribe('l/1', 0)
  expect(await to.run(words('defs diff -'), { input })).toMatchObject({ code: 0 })
  expect((await to.run([...words('defs import - --prune'), ...config], { input: onlyFiles })).err).toContain(
    'nothing to change',
  )
  expect(await to.run(words('defs import -'), { input: input.replace('l/#', '#/l') })).toMatchObject({ code: 3 })
})

test('a backup contains stored users, rules and bans', async () => {
  const from = await storingBroker()
  await from.run(words('users add lamp --group lamps'), { input: 'secret' })
  await from.run(words('acl set allow subscribe l/# --group lamps'))
  await from.run(words('bans add --client loop'))
  const backup = (await from.run(['backup', 'create', temporaryFolder()])).out.trim()
  const data = temporaryFolder()
  expect(await godwit(['restore', backup, '--data', data])).toMatchObject({ code: 0 })
  const to = await storingBroker(data)
  await (await to.connect('lamp', 'secret')).subscribe('l/1', 0)
  expect(await to.run(words('acl test lamp sub l/1'))).toMatchObject({ code: 0 })
  expect((await to.run(words('bans ls'))).out).toContain('loop')
})

test.for([
  ['meters.csv', 'name,password\nmeter-1,secret\nmeter-2,secret\n'],
  ['passwd', `meter-1:${hash}\nmeter-2:${hash}\n`],
] as const)('an import of %s asks before it adds a removed user again', async ([name, text]) => {
  const { run, files } = await storingBroker()
  const command = ['users', 'import', files.write(name, text), '--stored']
  expect(await run(command)).toMatchObject({ code: 0 })
  await run(words('users rm meter-2 --yes'))
  const { code, err } = await run(command)
  expect([code, err]).toEqual([2, expect.stringMatching(/1 removed user would be able to connect again.* meter-2\n/)])
  expect((await run(words('users ls'))).out).not.toContain('meter-2')
  expect((await run([...command, '--yes'])).err).toContain('1 user imported')
})
