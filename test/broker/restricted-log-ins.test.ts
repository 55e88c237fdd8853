import { expect, onTestFinished, test } from 'vitest'
import { methods } from '../../src/protocols/amqp/wire/methods.ts'
import { advanceClock, join } from '../conformance/kit.ts'
import { amqpOf, AmqpTestClient } from '../protocols/amqp/support/client.ts'
import { AuthFiles, token, tokenKey } from '../support/auth.ts'
import { startBroker, temporaryFolder, type TestBroker } from '../support/broker.ts'
import { connectPacket, RawClient } from '../support/raw.ts'
import { send, topicsOf } from './publish/admission/site.ts'

// A broker without rules of its own applies `acl` and `expire_at` of a token.

const nowSeconds = (): number => Math.floor(Date.now() / 1000)
const acl = [{ permission: 'deny', action: 'all', topics: ['secret/#', '$queue/private'] }]

function start(claims = {}, data?: string): Promise<TestBroker> {
  const files = new AuthFiles()
  files.write('key.pem', tokenKey)
  const auth = files.auth(JSON.stringify({ auth: { jwt: { key: 'key.pem', issuer: 'i', audience: 'a', claims } } }))
  return startBroker({ config: { auth }, ...(data && { data }) })
}

async function logIn(claims: object = {}) {
  return { username: 'thing', password: Buffer.from(await token({ exp: nowSeconds() + 3600, ...claims })) }
}

test.for(['#', '$share/g/#', '$share/$queue:q/#', '$stream/s/#'])('%s delivers no denied message', async (filter) => {
  const broker = await start()
  const [lamp, other] = [await join(broker, 'lamp', 5, await logIn({ acl })), await join(broker, 'o', 5, await logIn())]
  expect(await lamp.subscribe(filter, 1)).toBe(1)
  for (const topic of ['secret/a', 'open']) await send(other, topic)
  expect((await lamp.expect('publish')).topic).toBe('open')
})

test('a denial holds for retained messages, publishing and wills, also for a superuser', async () => {
  const broker = await start()
  const restricted = await logIn({ acl, is_superuser: true })
  const [lamp, other] = [await join(broker, 'lamp', 5, restricted), await join(broker, 'o', 5, await logIn())]
  for (const topic of ['secret/a', 'open']) other.publish(topic, 'x', { retain: true })
  await other.remaining()
  await lamp.subscribe('#')
  expect(await topicsOf(lamp)).toEqual(['open'])
  expect([await send(lamp, 'secret/a'), await send(lamp, '$delayed/1/secret/a')]).toEqual([0x87, 0x87])
  const will = { topic: 'secret/will', payload: Buffer.from('x'), qos: 0, retain: false } as const
  const client = (await RawClient.open(broker)).send(connectPacket(5, { ...restricted, will }))
  expect(await client.connack()).toMatchObject({ reasonCode: 0x87 })
})

test.for([false, true])('an offline session gets no denied message (restart: %s)', async (restarts) => {
  const data = temporaryFolder()
  let broker = await start({}, data)
  const kept = { ...(await logIn({ acl })), clean: false, properties: { sessionExpiryInterval: 3600 } }
  const lamp = await join(broker, 'lamp', 5, kept)
  await lamp.subscribe('#', 1)
  await lamp.disconnect()
  if (restarts) {
    await broker.node.close()
    broker = await start({}, data)
  }
  const other = await join(broker, 'o', 5, await logIn())
  for (const topic of ['secret/a', 'open']) await send(other, topic)
  expect((await (await join(broker, 'lamp', 5, kept)).expect('publish')).topic).toBe('open')
})

test('a denial holds for AMQP', async () => {
  const client = new AmqpTestClient(amqpOf((await start()).node.broker), () => {})
  onTestFinished(() => client.drop())
  client.beginOpen({ username: 'thing', password: (await logIn({ acl })).password.toString() })
  await expect.poll(() => client.control.received.some(({ method }) => method === methods.connectionOpenOk)).toBe(true)
  const [open, denied] = [client.beginChannel(1), client.beginChannel(2)]
  open.send(methods.queueDeclare, { queue: 'open' })
  denied.send(methods.queueDeclare, { queue: 'private' })
  await expect.poll(() => denied.closing?.replyCode).toBe(403)
  await expect.poll(() => open.received.some(({ method }) => method === methods.queueDeclareOk)).toBe(true)
})

test('the client is disconnected at expire_at', async () => {
  const lamp = await join(await start(), 'lamp', 5, await logIn({ expire_at: nowSeconds() + 100 }))
  advanceClock(101)
  await lamp.expectDisconnect(0xa0)
})

test.for<[object, object, string | undefined]>([
  [{ acl: null, expire_at: null }, {}, undefined],
  [{ acl: ['ops'] }, {}, 'is not in EMQX format'],
  [{ acl: ['ops'] }, { groups: 'acl' }, undefined],
  [{ acl: [{ effect: 'allow', actions: ['publish'], topics: ['a'] }] }, { permissions: 'acl' }, undefined],
  [{ acl: { roles: ['ops'] } }, { groups: 'acl.roles' }, undefined],
  [{ acl: { roles: ['ops'], pub: ['a'] } }, { groups: 'acl.roles' }, 'which is not pub, sub or all'],
  [{ acl: [{ ...acl[0], qos: 2 }] }, {}, 'acl[0].qos cannot be applied'],
  [{ expire_at: 'soon' }, {}, 'expire_at is not a time'],
  [{ expire_at: 1 }, {}, 'expire_at is in the past'],
])('a token with %j and the claims %j', async ([payload, claims, why]) => {
  const broker = await start(claims)
  const client = (await RawClient.open(broker)).send(connectPacket(5, await logIn(payload)))
  expect(await client.connack()).toMatchObject({ reasonCode: why ? 0x86 : 0 })
  if (why) expect(JSON.stringify(broker.log)).toContain(why)
})
