import { describe, expect, test } from 'vitest'
import { AuthFiles, token, tokenKey } from '../support/auth.ts'
import { RawClient } from '../support/raw.ts'
import type { TestBroker } from '../support/broker.ts'
import { adminNode } from './node.ts'

const keeps = { clean: false, properties: { sessionExpiryInterval: 1000 } }

/** A persistent session whose client has left, with queued messages. */
async function offline(broker: TestBroker, clientId: string, queued: number): Promise<void> {
  const client = await RawClient.connect(broker, 5, { ...keeps, clientId })
  await client.subscribe(`to/${clientId}`, 1)
  await client.disconnect()
  const publisher = await RawClient.connect(broker, 5, { clientId: 'publisher' })
  for (let messageId = 1; messageId <= queued; messageId++) {
    publisher.publish(`to/${clientId}`, 'x', { qos: 1, messageId })
    await publisher.expect('puback')
  }
  await publisher.disconnect()
}

describe('the list of sessions', () => {
  test('filters and sorts', async () => {
    const { broker, ask } = await adminNode()
    const ann = await RawClient.connect(broker, 5, { clientId: 'sensor-1', username: 'ann' })
    await ann.subscribe('a/#')
    await ann.subscribe('b/#')
    await RawClient.connect(broker, 4, { clientId: 'sensor/2 🌡', username: 'bob' })
    await offline(broker, 'keeper', 3)
    await offline(broker, 'waiter', 1)
    const all = ['keeper', 'sensor-1', 'sensor/2 🌡', 'waiter']
    for (const [query, expected] of [
      ['', all],
      ['client=sensor*', all.slice(1, 3)],
      ['client=*e*er', ['keeper']],
      ['client=sensor', []],
      ['user=ann', ['sensor-1']],
      ['user=*', all.slice(1, 3)],
      ['address=127.0.0.0/8', all.slice(1, 3)],
      ['address=10.0.0.0/8', []],
      ['tenant=north', []],
      ['state=offline', ['keeper', 'waiter']],
      ['offlineSeconds=0', ['keeper', 'waiter']],
      ['offlineSeconds=1000', []],
      ['subscriptionsAbove=1', ['sensor-1']],
      ['queuedAbove=1', ['keeper']],
      ['sort=queued&descending=true&limit=2', ['keeper', 'waiter']],
      ['sort=subscriptions&descending=true&limit=1', ['sensor-1']],
      ['sort=bytes&state=offline', ['waiter', 'keeper']],
      ['sort=client&descending=true', all.toReversed()],
    ] as const) {
      const { items } = await ask('GET', `/v1/sessions?${query}`)
      expect([query, (items as { client: string }[]).map(({ client }) => client)]).toEqual([query, expected])
    }
    expect(await ask('GET', '/v1/sessions?address=north')).toMatchObject({
      status: 400,
      detail: 'address: must be an IP address or a network, such as 10.0.0.0/8',
    })
  })

  test('has a page for client ids that are too long for a cursor', async () => {
    const { broker, ask } = await adminNode({ limits: { clientIdBytes: 65_535 } })
    const ids = ['a', 'b', 'c'].map((last) => '🌡'.repeat(10_000) + last)
    for (const clientId of ids) await RawClient.connect(broker, 5, { clientId })
    const found: string[] = []
    for (let cursor = ''; ;) {
      const page = await ask('GET', `/v1/sessions?limit=1${cursor}`)
      found.push(...(page['items'] as { client: string }[]).map(({ client }) => client))
      if (page['next'] === undefined) break
      cursor = `&cursor=${page['next'] as string}`
    }
    expect(found.sort()).toEqual(ids)
    expect(await ask('POST', '/v1/session/show', { id: ids[0] })).toMatchObject({ status: 200, client: ids[0] })
    expect(await ask('POST', '/v1/session/delete', { id: ids[0] })).toMatchObject({ status: 200, client: ids[0] })
    expect(broker.node.broker.sessions.size).toBe(2)
  })
})

describe('one session', () => {
  test('shows what the client has asked for, and why it was disconnected before', async () => {
    const { broker, ask } = await adminNode()
    const connect = { ...keeps, clientId: 'a/b', username: 'ann', keepalive: 30 }
    const first = await RawClient.connect(broker, 5, connect)
    await RawClient.connect(broker, 5, {
      ...connect,
      will: { topic: 'gone', payload: Buffer.from('x'), qos: 1, retain: true },
    })
    await first.expectDisconnect(0x8e)
    const third = await RawClient.connect(broker, 5, {
      ...connect,
      clean: true,
      will: { topic: 'gone', payload: Buffer.from('x'), qos: 1, retain: true },
    })
    await third.subscribe('$share/g/x/#', 1, { rap: true, id: 7 })
    const answer = await ask('GET', '/v1/sessions/a%2Fb')
    expect(answer).toMatchObject({
      status: 200,
      client: 'a/b',
      user: 'ann',
      state: 'online',
      node: 'alone',
      expirySeconds: 1000,
      connection: { protocol: '5.0', transport: 'tcp', tls: false, keepAliveSeconds: 30, cleanStart: true },
      will: { topic: 'gone', qos: 1, retain: true, delaySeconds: 0 },
      filters: [{ filter: '$share/g/x/#', qos: 1, noLocal: false, retainAsPublished: true, subscriptionId: 7 }],
    })
    expect(answer['disconnects']).toMatchObject([
      { reason: 'sent away: sessionTakenOver' },
      { reason: 'sent away: sessionTakenOver' },
    ])
  })

  test('has no expiry if it is a persistent session of MQTT 3', async () => {
    const { broker, ask } = await adminNode()
    await RawClient.connect(broker, 4, { clientId: 'garage', clean: false })
    expect(await ask('GET', '/v1/sessions/garage')).toMatchObject({ status: 200, expirySeconds: null })
  })

  test('is found with its tenant only', async () => {
    const files = new AuthFiles()
    files.write('key.pem', tokenKey)
    const claims = 'auth: { jwt: { key: key.pem, issuer: i, audience: a, claims: { user: sub, tenant: org } } }'
    const { auth, tenants } = files.config(`${claims}\ntenants: { north: {} }`)
    const { broker, ask } = await adminNode({ config: { auth, tenants } })
    const password = Buffer.from(await token({ exp: Math.floor(Date.now() / 1000) + 3600, sub: 'ann', org: 'north' }))
    const client = await RawClient.connect(broker, 5, { clientId: 'dev', username: 'ann', password })
    await client.subscribe('a/#')
    expect(await ask('GET', '/v1/sessions/dev')).toMatchObject({
      status: 404,
      detail: 'there is no session "dev" for this owner; one belongs to tenant "north" and user "ann"',
    })
    expect(await ask('GET', '/v1/sessions/dev?tenant=north')).toMatchObject({
      status: 200,
      filters: [{ filter: 'a/#' }],
    })
    expect(await ask('GET', '/v1/sessions/nobody')).toMatchObject({ status: 404, error: 'no-such-session' })
  })

  test('disconnects its client with a reason', async () => {
    const { broker, ask } = await adminNode()
    const client = await RawClient.connect(broker, 5, { ...keeps, clientId: 'dev' })
    const path = '/v1/sessions/dev/disconnect'
    expect(await ask('POST', path, { reasonCode: 1 })).toMatchObject({ status: 400 })
    expect(await ask('POST', path, { reason: 'a\0b' })).toMatchObject({ status: 400 })
    expect(await ask('POST', path, { reasonCode: 0x89, reason: 'later' })).toMatchObject({ status: 200, client: 'dev' })
    const { reasonCode, properties } = await client.expect('disconnect')
    expect([reasonCode, properties]).toMatchObject([0x89, { reasonString: 'later' }])
    expect(await ask('POST', path, {})).toMatchObject({ status: 409, error: 'offline' })
  })

  for (const will of [true, false])
    test(`is deleted ${will ? 'with' : 'without'} its will`, async () => {
      const { broker, ask } = await adminNode()
      const watcher = await RawClient.connect(broker, 5, { clientId: 'watcher' })
      await watcher.subscribe('gone')
      const given = { topic: 'gone', payload: Buffer.from('x'), qos: 0 as const, retain: false }
      const client = await RawClient.connect(broker, 5, { ...keeps, clientId: 'dev', will: given })
      await client.subscribe('a')
      expect(await ask('DELETE', `/v1/sessions/dev?will=${will}`)).toMatchObject({ status: 200, subscriptions: 1 })
      await client.expectDisconnect(0x98)
      if (will) expect((await watcher.expect('publish')).topic).toBe('gone')
      await watcher.expectQuiet()
      expect([...broker.node.broker.sessions.values()].map(({ clientId }) => clientId)).toEqual(['watcher'])
      expect(broker.node.broker.tree.size).toBe(1)
    })
})

describe('many sessions', () => {
  test('are counted, disconnected and deleted by the same filters', async () => {
    const { broker, ask } = await adminNode()
    await offline(broker, 'keeper', 3)
    await offline(broker, 'waiter', 1)
    const client = await RawClient.connect(broker, 5, { clientId: 'visitor' })
    expect(await ask('POST', '/v1/sessions/delete', {})).toMatchObject({ status: 400 })
    expect(await ask('POST', '/v1/sessions/delete', { state: 'offline', dryRun: true })).toMatchObject({
      nodes: [{ node: 'alone', sessions: 2, online: 0, messages: 4 }],
    })
    expect(await ask('POST', '/v1/sessions/disconnect', { client: '*' })).toMatchObject({
      nodes: [{ sessions: 1, online: 1 }],
    })
    await client.expectDisconnect(0x98)
    expect(await ask('POST', '/v1/sessions/delete', { queuedAbove: 1 })).toMatchObject({ nodes: [{ sessions: 1 }] })
    expect([...broker.node.broker.sessions.values()].map(({ clientId }) => clientId)).toEqual(['waiter'])
  })

  test('are deleted on disk too', async () => {
    const { broker, ask, data } = await adminNode({ config: { durability: 'fsync' } })
    await offline(broker, 'keeper', 3)
    await offline(broker, 'waiter', 1)
    await ask('POST', '/v1/sessions/delete', { client: 'k*' })
    const since = Date.parse((await ask('GET', '/v1/sessions/waiter'))['since'] as string)
    await broker.node.close()
    const again = await adminNode({ data })
    expect(await again.ask('GET', '/v1/sessions')).toMatchObject({ items: [{ client: 'waiter', queued: 1 }], total: 1 })
    // Both times are rounded to seconds.
    const restored = Date.parse((await again.ask('GET', '/v1/sessions/waiter'))['since'] as string)
    expect(Math.abs(restored - since)).toBeLessThanOrEqual(2000)
  })
})

test('a full window shows as full, also if it could grow', async () => {
  const { broker, ask } = await adminNode()
  const device = await RawClient.connect(broker, 4, { clientId: 'device' })
  await device.subscribe('a', 1)
  const sender = await RawClient.connect(broker, 4, { clientId: 'sender' })
  for (let messageId = 1; messageId <= 30; messageId++) sender.publish('a', 'x', { qos: 1, messageId })
  for (let count = 0; count < 30; count++) await sender.expect('puback')
  expect(await ask('GET', '/v1/sessions/device')).toMatchObject({ inflight: 20, limits: { inflight: 20 } })
})
