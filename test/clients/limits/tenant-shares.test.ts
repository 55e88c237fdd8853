import type { IConnectPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { settle } from '../../conformance/kit.ts'
import { AuthFiles, token, tokenKey } from '../../support/auth.ts'
import { startBroker, temporaryFolder, type TestBroker } from '../../support/broker.ts'
import { connectPacket, RawClient } from '../../support/raw.ts'

// The users of a tenant divide its limits.

function start(ofTenant: string, sharePercent = 50, data?: string): Promise<TestBroker> {
  const files = new AuthFiles()
  files.write('key.pem', tokenKey)
  const { auth, tenants } = files.config(`
auth: { jwt: { key: key.pem, issuer: i, audience: a, claims: { tenant: org } } }
tenants: { north: { ${ofTenant} } }`)
  return startBroker({ ...(data && { data }), limits: { sharePercent }, config: { auth, tenants } })
}

const kept: Partial<IConnectPacket> = { clean: false, properties: { sessionExpiryInterval: 3600 } }

/** Undefined: the client is refused with 0x97. */
async function connect(broker: TestBroker, user: string, clientId = user, more = kept): Promise<RawClient | undefined> {
  const password = Buffer.from(await token({ exp: Math.floor(Date.now() / 1000) + 3600, org: 'north', sub: user }))
  const client = await RawClient.open(broker, 5)
  client.send(connectPacket(5, { clientId, username: user, password, ...more }))
  const { reasonCode } = await client.expect('connack')
  expect([0, 0x97]).toContain(reasonCode)
  return reasonCode === 0 ? client : undefined
}

async function retain(client: RawClient, topic: string, payload: string): Promise<boolean> {
  const { reasonCode } = await client.publish(topic, payload, { qos: 1, messageId: 1, retain: true }).expect('puback')
  return reasonCode !== 0x97
}

/** Takes one more item. False: it is refused. */
type Take = (broker: TestBroker, client: RawClient, user: string, name: string) => Promise<boolean>

const resources: [limit: string, take: Take, takenByFirstClient: number][] = [
  ['sessions: 8', async (broker, _, user, name) => (await connect(broker, user, name)) !== undefined, 1],
  ['subscriptions: 8', async (_, client, __, name) => (await client.subscribe(name, 1)) !== 0x97, 0],
  ['queues: 8', async (_, client, __, name) => (await client.subscribe(`$queue/${name}/${name}`, 1)) !== 0x97, 0],
  ['retainedMessages: 8', (_, client, __, name) => retain(client, name, 'x'), 0],
  ['retainedBytes: 92000', (_, client, __, name) => retain(client, name, 'x'.repeat(10_000)), 0],
]

describe.each(resources)('%s', (limit, take, takenByFirstClient) => {
  async function takeAll(broker: TestBroker, user: string, prefix = user): Promise<number> {
    const client = (await connect(broker, user))!
    let count = 0
    while (count < 10 && (await take(broker, client, user, `${prefix}${count}`))) count++
    return count + takenByFirstClient
  }

  test('each user gets a share of what the others leave, also after a restart', async () => {
    const data = temporaryFolder()
    const first = await start(limit, 50, data)
    expect(await takeAll(first, 'eve')).toBe(4)
    await first.node.close()
    const second = await start(limit, 50, data)
    expect(await takeAll(second, 'eve', 'more')).toBe(takenByFirstClient)
    expect([await takeAll(second, 'ann'), await takeAll(second, 'bob')]).toEqual([2, 1])
  })
})

test('with sharePercent 100, one user gets the whole limit', async () => {
  const eve = (await connect(await start('subscriptions: 4', 100), 'eve'))!
  for (const filter of 'abcd') expect(await eve.subscribe(filter)).toBe(0)
  expect(await eve.subscribe('e')).toBe(0x97)
})

test('a user gets back the room of subscriptions and sessions that end', async () => {
  const broker = await start('sessions: 2, subscriptions: 2')
  const eve = (await connect(broker, 'eve'))!
  expect([await eve.subscribe('a'), await eve.subscribe('b'), await eve.subscribe('a')]).toEqual([0, 0x97, 0])
  await eve.send({ cmd: 'unsubscribe', messageId: 3, unsubscriptions: ['a'] }).expect('unsuback')
  expect(await eve.subscribe('b')).toBe(0)
  expect(await connect(broker, 'eve', 'other')).toBeUndefined()
  const clean = (await connect(broker, 'eve', 'eve', { clean: true }))!
  expect(await clean.subscribe('c')).toBe(0)
  await clean.disconnect()
  expect(await (await connect(broker, 'eve', 'other'))!.subscribe('d')).toBe(0)
})

test('above its share, a user can replace and clear retained messages, and QoS 0 is not retained', async () => {
  const broker = await start('retainedMessages: 2')
  const eve = (await connect(broker, 'eve'))!
  expect([await retain(eve, 'a', 'x'), await retain(eve, 'b', 'x'), await retain(eve, 'a', 'y')]).toEqual([
    true,
    false,
    true,
  ])
  await settle(eve.publish('b', 'x', { retain: true }))
  expect(broker.node.broker.retained.get('$tenant/north/b')).toBeUndefined()
  expect([await retain(eve, 'a', ''), await retain(eve, 'b', 'x')]).toEqual([true, true])
})
