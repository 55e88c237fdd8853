import { expect, test } from 'vitest'
import { adminMethods } from '../../src/admin/methods.ts'
import type { StoredRule } from '../../src/clients/access/stored-access.ts'
import { startAdministered } from '../cli/administered.ts'
import { startBroker } from '../support/broker.ts'
import { connectPacket, RawClient } from '../support/raw.ts'
import { hash, storingBroker } from '../support/stored-access.ts'

const long = 'x'.repeat(60_000)
const many = Array.from({ length: 400 }, (_, at) => String(at).padEnd(200, 'x'))
const rule = { effect: 'allow' as const, who: { users: ['a'] }, actions: ['publish' as const], topics: ['t'] }

test('a text that is too long for the store is refused with the name of its field', async () => {
  const { node } = await storingBroker()
  const { users, groups, rules, bans } = adminMethods(() => node.api)
  await users.import(`lamp:${hash}`)
  const attempts: [string, () => Promise<unknown>][] = [
    ['name', () => users.add(long)],
    ['tenant', () => users.update('lamp', { tenant: long })],
    ['groups.0', () => users.update('lamp', { groups: [long] })],
    ['groups', () => users.update('lamp', { groups: many })],
    ['name', () => groups.update(long, { add: ['lamp'] })],
    ['password', () => node.stored.change({ users: [['a', { password: hash + long }]] })],
    ['scram', () => node.stored.change({ users: [['a', { scram: long }]] })],
    ['id', () => node.stored.change({ rules: [[long, rule]] })],
    ['who.users.1', () => rules.add({ ...rule, who: { users: ['a', long] } })],
    ['who.groups.0', () => rules.add({ ...rule, who: { groups: [long] }, dryRun: true })],
    ['who.clientIds.0', () => rules.add({ ...rule, who: { clientIds: [long] } })],
    ['who.users', () => rules.add({ ...rule, who: { users: many } })],
    ['topics.0', () => rules.add({ ...rule, topics: [long] })],
    ['topics', () => rules.add({ ...rule, topics: many })],
    ['client', () => bans.add({ client: long })],
    ['user', () => bans.add({ user: long })],
    ['reason', () => bans.add({ user: 'a', reason: long })],
  ]
  for (const [field, attempt] of attempts) await expect(attempt(), field).rejects.toThrow(`${field}: `)
  expect([node.stored.users.size, node.stored.rules.size, node.broker.bans.active]).toEqual([1, 0, 0])
})

test('a longer rule of an earlier release is listed, and can be deleted', async () => {
  const { node } = await storingBroker()
  const { rules } = adminMethods(() => node.api)
  const old: StoredRule = { ...rule, who: { groups: [long] } }
  node.broker.parts.collections.of('stored-rules').rows.receive('old', `00000000010000${JSON.stringify(old)}`)
  expect(await rules.list({ stored: true })).toMatchObject({ items: [{ id: 'old', clients: old.who }] })
  expect(await rules.delete('old')).toEqual({ changed: 1 })
})

test('clients cannot store a long name of a group or user', async () => {
  const broker = await startBroker()
  const client = await RawClient.connect(broker, 5)
  const topics = [`$share/${long}/a`, `$share/${long}/$stream/s/a`, `$share/$stream:s:${long}/a`]
  const subscriptions = [...topics, `$share/${long.slice(0, 1024)}/a`].map((topic) => ({ topic, qos: 1 as const }))
  expect(await client.send({ cmd: 'subscribe', messageId: 1, subscriptions }).expect('suback')).toMatchObject({
    granted: [0x8f, 0x8f, 0x8f, 1],
    properties: { reasonString: expect.stringContaining('group name') as string },
  })
  const other = await RawClient.open(broker)
  expect(await other.send(connectPacket(5, { username: long })).expect('connack')).toMatchObject({ reasonCode: 0x86 })
})

test('a ban with "*" is refused unless it is literal', async () => {
  const broker = await startAdministered()
  const { bans } = adminMethods(() => broker.node.api)
  for (const field of ['client', 'user', 'address', 'tenant'])
    await expect(bans.add({ client: 'a', [field]: 'a*' })).rejects.toThrow(`${field}: `)
  const refused = await broker.run(['bans', 'add', '--client', 'a*'])
  expect([refused.code === 0, refused.err]).toEqual([false, expect.stringContaining('not a wildcard')])
  expect(await broker.run(['bans', 'add', '--client', 'a*', '--literal'])).toMatchObject({ code: 0 })
  await expect(RawClient.connect(broker, 4, { clientId: 'a*' })).rejects.toThrow('refused with 5')
  await RawClient.connect(broker, 4, { clientId: 'ab' })
  expect((await broker.run(['defs', 'export', '--stored'])).out).toMatch(/literal"?: true/)
})
