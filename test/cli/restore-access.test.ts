import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { writeConfigPath } from '../../src/base/platform/files/config-path.ts'
import { clock } from '../../src/base/platform/host.ts'
import { finish } from '../../src/base/util/steps.ts'
import { banKey } from '../../src/clients/access/bans/bans.ts'
import { ruleId, type StoredRule } from '../../src/clients/access/stored-access.ts'
import type { Collections } from '../../src/coordination/collections/collections.ts'
import type { Device } from '../../src/fleet/devices/device.ts'
import { deviceKey } from '../../src/fleet/devices/keys.ts'
import { textCodec } from '../../src/store/tables/codecs.ts'
import { startBroker, temporaryFolder, type TestBroker } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { hash } from '../support/stored-access.ts'
import { godwit } from './godwit.ts'

const newHash = hash.replace('$6$A', '$6$B')
const rule = (effect: StoredRule['effect'], topic: string): StoredRule => ({
  effect,
  who: { users: ['kept'] },
  actions: ['publish'],
  topics: [topic],
})

/** Runs a broker on the directory while `use` runs. */
async function withCollections<T>(data: string, use: (collections: Collections) => T): Promise<T> {
  const { node } = await startBroker({ data })
  const result = use(node.broker.parts.collections)
  await node.close()
  return result
}

function addRule(collections: Collections, added: StoredRule): void {
  collections.of('stored-rules').set(ruleId(added), added)
}

function ban(collections: Collections, user: string, more: object = {}): void {
  collections.of('bans').set(banKey({ user }), { user, reason: '', createdMs: Date.now(), ...more })
}

function stateOf(collections: Collections) {
  const valuesOf = <T extends object>(name: 'stored-users' | 'stored-rules' | 'bans' | 'removed-users') => [
    ...collections.of<T>(name).entries(),
  ]
  return {
    users: valuesOf<{ password: string }>('stored-users')
      .map(([name, { password }]) => (password === hash ? name : `${name} with a new password`))
      .sort(),
    rules: valuesOf<StoredRule>('stored-rules')
      .map(([, { effect, topics }]) => `${effect} ${topics[0]}`)
      .sort(),
    bans: valuesOf<{ user: string }>('bans')
      .map(([, { user }]) => user)
      .sort(),
    removedFromFiles: valuesOf('removed-users').map(([name]) => name),
  }
}

const asBackedUp = {
  users: ['kept', 'rotated', 'stolen'],
  rules: ['allow edited/#', 'allow kept', 'allow revoked'],
  bans: ['lifted'],
  removedFromFiles: [],
}
const withRevocations = {
  users: ['kept', 'rotated with a new password'],
  rules: ['allow edited/own', 'allow kept', 'deny secret'],
  bans: ['flooder', 'lifted'],
  removedFromFiles: ['of-file'],
}

/** A backup, and the data directory after changes of each kind. */
async function changedAfterBackup() {
  const data = temporaryFolder()
  await withCollections(data, (collections) => {
    for (const user of asBackedUp.users) collections.of('stored-users').set(user, { password: hash })
    for (const topic of ['edited/#', 'kept', 'revoked']) addRule(collections, rule('allow', topic))
    ban(collections, 'lifted')
  })
  const backup = (await godwit(['backup', 'create', temporaryFolder(), '--data', data])).out.trim()
  await withCollections(data, (collections) => {
    const [users, rules] = [collections.of('stored-users'), collections.of('stored-rules')]
    users.delete('stolen')
    users.set('rotated', { password: newHash })
    users.set('added', { password: hash })
    collections.of('removed-users').set('of-file', { removed: true })
    rules.delete(ruleId(rule('allow', 'revoked')))
    for (const added of [rule('allow', 'edited/own'), rule('allow', 'added'), rule('deny', 'secret')])
      addRule(collections, added)
    rules.retire(ruleId(rule('allow', 'edited/#')), ruleId(rule('allow', 'edited/own')))
    ban(collections, 'flooder')
    ban(collections, 'expired', { expiresMs: 1 })
    collections.of('bans').delete(banKey({ user: 'lifted' }))
  })
  const restore = async (flags: string[] = [], to = data): Promise<string> => {
    const { code, err } = await godwit(['restore', backup, '--data', to, '--replace', '--yes', ...flags])
    expect(code, err).toBe(0)
    return err
  }
  return { data, restore }
}

test('a restore keeps and lists what has taken access away since the backup', async () => {
  const { data, restore } = await changedAfterBackup()
  const listOf = (text: string): string[] => text.split('\n').filter((line) => line.startsWith('  '))
  const preview = listOf(await restore(['--dry-run']))
  expect(existsSync(join(data, 'restored-access'))).toBe(false)
  expect(listOf(await restore())).toEqual(preview)
  expect(preview.map((line) => line.trim())).toEqual([
    expect.stringMatching(/^added the rule allow .*edited\/own/),
    expect.stringMatching(/^added the rule deny .*secret/),
    'banned user flooder',
    'changed the password or settings of user rotated',
    expect.stringMatching(/^removed the rule allow .*edited\/#/),
    expect.stringMatching(/^removed the rule allow .*revoked/),
    'removed user of-file from the files',
    'removed user stolen',
  ])
  expect(await withCollections(data, stateOf)).toEqual(withRevocations)
  expect(existsSync(join(data, 'restored-access'))).toBe(false)
  expect(await withCollections(data, stateOf)).toEqual(withRevocations)
})

test.each([
  ['a second restore', [], false, withRevocations],
  ['the repeat of an interrupted restore', [], true, withRevocations],
  ['--exact', ['--exact'], false, asBackedUp],
])('%s before the next start', async (_, flags, isInterrupted, expected) => {
  const { data, restore } = await changedAfterBackup()
  await restore()
  if (isInterrupted) {
    mkdirSync(join(data, 'restore.partial'))
    renameSync(join(data, 'store.json'), join(data, 'restore.partial/store.json'))
  }
  expect(await restore(flags)).not.toContain('cannot be read')
  expect(await withCollections(data, stateOf)).toEqual(expected)
})

test.each([
  ['a token', [[]], ['globex', 'globex', undefined]],
  ['a token', [[], []], ['globex', 'globex', undefined]],
  ['a token', [['--exact']], ['acme', 'acme', 'acme']],
  ['admin.groups', [[]], ['globex', 'globex', undefined]],
  ['nothing', [[]], ['acme', 'acme', 'acme']],
])('with a device limit in %s, restores with %j leave the customers %j', async (limit, restores, expected) => {
  const data = temporaryFolder()
  const users = ['a', 'b', 'c']
  const assign = async (site: string, customers: readonly (string | undefined)[]): Promise<void> => {
    const { node } = await startBroker({ data })
    const rights = { scope: 'read', limit: { where: 'customer=acme' } }
    if (limit === 'a token')
      node.broker.parts.collections.of('api-tokens').set('key', { name: 'acme', rights, createdMs: 1 })
    for (const [at, user] of users.entries())
      node.broker.devices.setUserAttributes(user, undefined, new Map(Object.entries({ site, customer: customers[at] })))
    await node.close()
  }
  await assign('old', ['acme', 'acme', 'acme'])
  const backup = (await godwit(['backup', 'create', temporaryFolder(), '--data', data])).out.trim()
  await assign('new', ['globex', 'globex', undefined])
  const config = join(temporaryFolder(), 'godwit.yaml')
  writeFileSync(config, 'admin: { groups: { acme: { scope: read, where: customer=acme } } }')
  if (limit === 'admin.groups') writeConfigPath(data, config)
  for (const flags of restores) {
    const { err } = await godwit(['restore', backup, '--data', data, '--replace', '--yes', ...flags])
    expect(err.includes('changed the attribute customer of 3 devices'), err).toBe(expected[0] === 'globex')
  }
  const { devices } = (await startBroker({ data })).node.broker
  expect(users.map((user) => Object.fromEntries(devices.userAttributes(user, undefined)))).toEqual(
    expected.map((customer) => ({ site: 'old', customer })),
  )
})

test.for<[owner: 'device' | 'user', since: string, flags: string[], customer: string | undefined]>([
  ['device', 'removed', [], 'unlisted'],
  ['user', 'removed', [], 'unlisted'],
  ['device', 'removed and connected again', [], undefined],
  ['device', 'removed more than a week ago', [], undefined],
  ['device', 'removed', ['--exact'], 'acme'],
  ['device', 'left alone', [], 'acme'],
])(
  'a device with the customer of its %s that was %s, after restores with %j: %s',
  async ([owner, since, flags, customer]) => {
    const data = temporaryFolder()
    const lamp = { id: 'lamp', user: 'fleet', tenant: undefined }
    const attributes = new Map([['customer', 'acme']])
    const connect = (broker: TestBroker) => RawClient.connect(broker, 5, { clientId: 'lamp', username: 'fleet' })
    const find = ({ node: { broker } }: TestBroker): Device | undefined => {
      const found: Device[] = []
      finish(broker.devices.refresh())
      finish(broker.devices.visit((device) => void found.push(device)))
      return found.find(({ id }) => id === 'lamp')
    }
    const first = await startBroker({ data })
    const rights = { scope: 'read', limit: { where: 'customer=acme' } }
    first.node.broker.parts.collections.of('api-tokens').set('key', { name: 'acme', rights, createdMs: 1 })
    await connect(first)
    const device = find(first)!
    if (owner === 'device') first.node.broker.devices.setAttributes(device, attributes)
    else first.node.broker.devices.setUserAttributes('fleet', undefined, attributes)
    await first.node.close()
    const backup = (await godwit(['backup', 'create', temporaryFolder(), '--data', data])).out.trim()

    const second = await startBroker({ data })
    if (since !== 'left alone') second.node.broker.devices.remove(lamp)
    if (since.endsWith('again')) await connect(second)
    if (since.endsWith('ago')) {
      const nowMs = Date.now() + 8 * 86_400_000
      const spy = vi.spyOn(clock, 'wall').mockReturnValue(nowMs)
      onTestFinished(() => spy.mockRestore())
      second.node.broker.parts.store.table('devices', textCodec).delete(deviceKey(lamp))
    }
    await second.node.close()
    for (const _ of ['first', 'repeated'])
      await godwit(['restore', backup, '--data', data, '--replace', '--yes', ...flags])
    const restored = find(await startBroker({ data }))
    expect(restored ? restored.attribute('customer') : 'unlisted').toBe(customer)
  },
)

test('data that cannot be read is replaced with a warning', async () => {
  const { data, restore } = await changedAfterBackup()
  writeFileSync(join(data, 'store.json'), '{')
  expect(await restore()).toContain('warning: repeat any user removals')
  expect(await withCollections(data, stateOf)).toEqual(asBackedUp)
})

test("of another broker's data, only the bans stay", async () => {
  const { restore } = await changedAfterBackup()
  const other = temporaryFolder()
  await withCollections(other, (collections) => {
    collections.of('stored-users').set('kept', { password: newHash })
    ban(collections, 'flooder')
  })
  await restore([], other)
  expect(await withCollections(other, stateOf)).toEqual({ ...asBackedUp, bans: ['flooder', 'lifted'] })
})

test.each(['[', '[["bans","key","no row"]]', '[["unknown","key","row"]]'])(
  'a broker does not start without the kept changes: %s',
  async (text) => {
    const { data, restore } = await changedAfterBackup()
    await restore()
    writeFileSync(join(data, 'restored-access'), text)
    await expect(startBroker({ data })).rejects.toThrow('restored-access is damaged')
  },
)
