import { beforeEach, expect, test } from 'vitest'
import { makeVerifier, scramMethod } from '../../src/clients/access/login/scram.ts'
import type { AccessChanges, StoredRule, StoredUser } from '../../src/clients/access/stored-access.ts'
import { digests } from '../../src/base/platform/passwords/digests.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { credentialsOf } from '../clients/access/kit.ts'
import { AuthFiles, scramAnswer, ScramClient } from '../support/auth.ts'
import { SeededRandom } from '../support/random.ts'
import { connectPacket } from '../support/raw.ts'
import { as, mayPublish, nodeOf, openAt, passwordLine } from './kit.ts'

let files: AuthFiles
beforeEach(() => {
  files = new AuthFiles()
  files.write('passwd', passwordLine('ann', 'file'))
})

const listener = "listeners: [{ url: 'tcp://127.0.0.1:0' }]\n"
const rules = "permissions: [{ effect: allow, who: { users: [ann] }, actions: [subscribe, receive], topics: ['#'] }]\n"
const secured = `${listener}${rules}auth: { mosquitto: { password_file: passwd } }\ntenants: { north: {} }`
const user = (password: string, more: StoredUser = {}): StoredUser => ({
  password: passwordLine('', password).slice(1, -1),
  ...more,
})
const rule: StoredRule = {
  effect: 'allow',
  who: { groups: ['lamps'] },
  actions: ['publish', 'subscribe', 'receive', 'will'],
  topics: ['lamps/%u'],
}
const lamp: AccessChanges = { users: [['lamp', user('x', { groups: ['lamps'] })]], rules: [['lamps', rule]] }

test('a stored user logs in with its groups and rules, also after a restart', async () => {
  const first = await nodeOf(files, secured)
  await first.node.stored.change(lamp)
  await first.node.close()
  const { connect, codeOf } = await nodeOf(files, secured)
  const client = await connect(0, as('lamp', 'x'))
  expect([await mayPublish(client, 'lamps/lamp'), await mayPublish(client, 'lamps/other')]).toEqual([true, false])
  expect([await codeOf(0, as('lamp', 'y')), await codeOf(0, as('ann', 'file'))]).toEqual([0x86, 0])
})

test.each<[string, AccessChanges]>([
  ['its group is removed', { users: [['lamp', user('x')]] }],
  ['its rule is deleted', { rules: [['lamps', undefined]] }],
  ['a rule denies it', { rules: [['no', { ...rule, effect: 'deny', who: { clientIds: ['id'] } }]] }],
])('a connected client is restricted when %s, as the preview says', async (_what, changes) => {
  const { node, connect } = await nodeOf(files, secured)
  await node.stored.change(lamp)
  const client = await connect(0, { ...as('lamp', 'x'), clientId: 'id' })
  await client.subscribe('lamps/lamp')
  const effects = { disconnected: 0, clients: [], subscriptions: 1, restricted: ['id'] }
  expect(await node.stored.preview(changes)).toEqual(effects)
  node.broker.inject({ topic: 'lamps/lamp', payload: Buffer.from('before'), qos: 0, retain: false })
  await client.expect('publish')
  await node.stored.change(changes)
  node.broker.inject({ topic: 'lamps/lamp', payload: Buffer.from('after'), qos: 0, retain: false })
  expect(await mayPublish(client, 'lamps/lamp')).toBe(false)
})

test.each<[string, StoredUser | undefined]>([
  ['is deleted', undefined],
  ['gets another password', user('y')],
  ['gets a tenant', user('x', { tenant: 'north' })],
])('a client is disconnected when its user %s, and its will follows the new rules', async (_what, next) => {
  const { node, connect, reload } = await nodeOf(files, secured)
  await node.stored.change(lamp)
  const watcher = await connect(0, as('ann', 'file'))
  await watcher.subscribe('lamps/#')
  const will = { topic: 'lamps/lamp', payload: Buffer.from('gone') }
  const client = await connect(0, { ...as('lamp', 'x'), clientId: 'id', will })
  await reload()
  const changes: AccessChanges = { users: [['lamp', next]], rules: [['lamps', undefined]] }
  expect(await node.stored.preview(changes)).toMatchObject({ disconnected: 1, clients: ['id'] })
  await node.stored.change(changes)
  await client.expectDisconnect(0x87)
  await watcher.expectQuiet()
})

test('a log-in fails if its user is deleted while the password is checked', async () => {
  const { node } = await nodeOf(files, secured)
  await node.stored.change(lamp)
  const take = (check: () => Promise<boolean>) => node.stored.change({ users: [['lamp', undefined]] }).then(check)
  const credentials = { ...credentialsOf('lamp', 'x'), turn: { mayUseCache: () => false, take } }
  const logIn = await node.broker.parts.access.logIns!.chain.authenticate(credentials)
  expect(logIn).toMatchObject({ denied: 'the user was changed during authentication' })
})

test('a stored message has no permissions after its user is deleted', async () => {
  const { node } = await nodeOf(files, secured)
  await node.stored.change(lamp)
  const { permissions, topics } = node.broker.parts
  const publisher = { client: 'id', username: 'lamp', remote: '', version: 5, verifiedBy: 'file' } as const
  const isAllowed = () => permissions.ofStored(publisher)!.publishes(topics.named('lamps/lamp'))
  await node.stored.change({ rules: [['all', { ...rule, who: { everybody: true } }]] })
  expect(isAllowed()).toBe(true)
  await node.stored.change({ users: [['lamp', undefined]] })
  expect(isAllowed()).toBe(false)
})

test('a user of a tenant has the topics of that tenant', async () => {
  const { node, connect } = await nodeOf(files, secured)
  await node.stored.change({ ...lamp, users: [['lamp', user('x', { groups: ['lamps'], tenant: 'north' })]] })
  const watcher = await connect(0, as('ann', 'file'))
  await watcher.subscribe('#')
  expect(await mayPublish(await connect(0, as('lamp', 'x')), 'lamps/lamp')).toBe(true)
  await watcher.expectQuiet()
})

test('a user that is added to a file hides the stored one, which can then only be deleted', async () => {
  const { node, connect, codeOf, reload } = await nodeOf(files, secured)
  await node.stored.change(lamp)
  const client = await connect(0, as('lamp', 'x'))
  files.write('passwd', passwordLine('lamp', 'file'))
  await reload()
  await client.expectDisconnect(0x87)
  expect([await codeOf(0, as('lamp', 'file')), await codeOf(0, as('lamp', 'x'))]).toEqual([0, 0x86])
  await expect(node.stored.change(lamp)).rejects.toMatchObject({ kind: 'conflict' })
  await node.stored.change({ users: [['lamp', undefined]] })
  expect(node.stored.users.size).toBe(0)
})

test('stored users log in with SCRAM, without a users file', async () => {
  const { node, ports } = await nodeOf(files, `${listener}auth: { stored: true, scram: true }`)
  const scram = (await makeVerifier(blockingHasher, digests, new SeededRandom(1), 'x'))!
  await node.stored.change({ users: [['lamp', { scram }]] })
  const exchange = new ScramClient('lamp', 'x')
  const properties = { authenticationMethod: scramMethod, authenticationData: exchange.first }
  const client = (await openAt(ports[0]!)).send(connectPacket(5, { clientId: 'id', properties }))
  expect(await scramAnswer(client, exchange)).toMatchObject({ cmd: 'connack', reasonCode: 0 })
  await node.stored.change({ users: [['lamp', undefined]] })
  await client.expectDisconnect(0x87)
})

test('entries that would have no effect are refused with the key to set, and reported after a start', async () => {
  const first = await nodeOf(files, secured)
  await first.node.stored.change(lamp)
  await first.node.close()
  const { node, warnings, connect } = await nodeOf(files, listener)
  expect(warnings).toMatchObject([{ users: 1 }, { rules: 1 }])
  await expect(node.stored.change({ users: lamp.users! })).rejects.toThrow('set "auth: { stored: true }"')
  expect(await mayPublish(await connect(0), 'any')).toBe(false)
  const empty = await nodeOf(files, listener, 'other-data')
  await expect(empty.node.stored.change({ rules: lamp.rules! })).rejects.toThrow('add "permissions"')
  expect(await mayPublish(await empty.connect(0), 'any')).toBe(true)
})

test('stored rules restrict connected clients of a node without permissions, also after the last is deleted', async () => {
  const { node, connect, reload } = await nodeOf(files, listener)
  const client = await connect(0)
  // As when another node of a cluster sends it.
  node.stored.rules.set('only', { effect: 'allow', who: { everybody: true }, actions: ['publish'], topics: ['a'] })
  node.stored.settle()
  expect([await mayPublish(client, 'a'), await mayPublish(client, 'b')]).toEqual([true, false])
  await node.stored.change({ rules: [['only', undefined]] })
  await reload()
  expect([await mayPublish(client, 'a'), await mayPublish(client, 'b')]).toEqual([false, false])
})

test('one wrong entry refuses the whole change, and the message names the field', async () => {
  const { node } = await nodeOf(files, secured)
  const withUser = (name: string, wrong: StoredUser): AccessChanges => ({ users: [...lamp.users!, [name, wrong]] })
  for (const [changes, message] of [
    [withUser('', user('x')), 'name: must be'],
    [withUser('ann', user('x')), 'name: "ann" is defined in a file'],
    [withUser('b', {}), 'password: is missing'],
    [withUser('b', { password: 'plain' }), 'password: is not a password hash'],
    [withUser('b', { scram: 'plain' }), 'scram: is not a SCRAM verifier'],
    [
      withUser('b', user('x', { oldPassword: 'plain', oldPasswordUntil: 'used' })),
      'oldPassword: is not a password hash',
    ],
    [withUser('b', user('x', { oldPasswordUntil: 'used' })), 'oldPasswordUntil: needs oldPassword'],
    [withUser('b', user('x', { groups: ['\n'] })), 'groups: each must be'],
    [withUser('b', user('x', { tenant: 'south' })), 'tenant: "south" is not listed under'],
    [{ ...lamp, rules: [['r', { ...rule, topics: ['a/#/b'] }]] }, 'topics.0: '],
    [{ ...lamp, rules: [['r', { ...rule, who: {} }]] }, 'who: must name a client'],
  ] satisfies [AccessChanges, string][])
    await expect(node.stored.change(changes)).rejects.toThrow(message)
  expect(node.stored.users.size + node.stored.rules.size).toBe(0)
})

test.each<[Partial<StoredRule>, string]>([
  [{ topics: ['lamps/*'] }, 'topics.0: * is not an MQTT wildcard'],
  [{ who: { users: ['ann,bob'] } }, 'who.users: a name that contains a comma'],
])('a deny rule with %j is not stored', async (more, fault) => {
  const { node } = await nodeOf(files, secured)
  await expect(node.stored.change({ rules: [['no', { ...rule, effect: 'deny', ...more }]] })).rejects.toThrow(fault)
})
