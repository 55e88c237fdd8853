import { expect, test } from 'vitest'
import { godwit } from '../cli/godwit.ts'
import { startBroker, temporaryFolder, type TestBroker } from '../support/broker.ts'
import { connectPacket, RawClient, type Received } from '../support/raw.ts'

const marker = '$SYS/retained-end'

function subscribe(client: RawClient, token: string, qos: 0 | 1 | 2 = 0): Promise<Received> {
  const properties = { userProperties: { 'retained-end': token }, subscriptionIdentifier: 7 }
  return client
    .send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'r/#', qos }], properties })
    .expect('suback')
}

function retain({ node }: TestBroker, count: number, bytes = 1): void {
  for (let at = 0; at < count; at++)
    node.broker.inject({ topic: `r/${at}`, payload: Buffer.alloc(bytes, 'x'), qos: 2, retain: true })
}

test('without retained messages, the marker follows SUBACK, which confirms it', async () => {
  const client = await RawClient.connect(await startBroker())
  expect(await subscribe(client, 'one')).toMatchObject({ properties: { userProperties: { 'retained-end': 'one' } } })
  const properties = { subscriptionIdentifier: 7 }
  expect(await client.next()).toMatchObject({
    topic: marker,
    payload: Buffer.from('one'),
    qos: 0,
    retain: false,
    properties,
  })
  expect(await subscribe(client, 'x'.repeat(257))).not.toHaveProperty('properties')
  await client.expectQuiet()
})

test('CONNACK confirms it for a client that wants no properties in SUBACK', async () => {
  const client = await RawClient.open(await startBroker())
  const userProperties = { 'retained-end': '1' }
  client.send(connectPacket(5, { properties: { userProperties, requestProblemInformation: false } }))
  expect(await client.next()).toMatchObject({ properties: { userProperties } })
  expect(await subscribe(client, 'one')).not.toHaveProperty('properties')
  expect(await client.next()).toMatchObject({ topic: marker })
})

test.each([
  [0, 1500, 2000],
  [1, 40, 50_000],
  [2, 12, 10],
] as const)('with QoS %i it follows all %i messages to a client with a small window', async (qos, count, bytes) => {
  const broker = await startBroker({ data: temporaryFolder(), limits: { unsentBytes: 65_536 } })
  retain(broker, count, bytes)
  const client = await RawClient.connect(broker, 5, { properties: { receiveMaximum: 2, sessionExpiryInterval: 60 } })
  await subscribe(client, 'all', qos)
  let complete = 0
  for (let packet = await client.next(); packet['topic'] !== marker; packet = await client.next()) {
    const { cmd, messageId = 0 } = packet
    if (qos < 2 || cmd === 'pubrel') complete++
    if (qos > 0) client.send({ cmd: qos === 1 ? 'puback' : cmd === 'pubrel' ? 'pubcomp' : 'pubrec', messageId })
  }
  expect(complete).toBe(count)
  await client.expectQuiet()
})

test('the next connection of a session does not get it', async () => {
  const broker = await startBroker()
  retain(broker, 2)
  const kept = { clean: false, properties: { receiveMaximum: 1, sessionExpiryInterval: 60 } }
  const first = await RawClient.connect(broker, 5, kept)
  await subscribe(first, 'old', 1)
  await first.drop()
  const second = await RawClient.connect(broker, 5, kept)
  for (let at = 0; at < 2; at++) second.send({ cmd: 'puback', messageId: (await second.expect('publish')).messageId! })
  await second.expectQuiet()
})

test.each([marker, `$delayed/1/${marker}`])('nobody can publish to %s', async (topic) => {
  const broker = await startBroker()
  const client = await RawClient.connect(broker)
  expect(await client.publish(topic, 'one', { qos: 1, messageId: 1 }).next()).toMatchObject({ reasonCode: 0x87 })
  expect(() => broker.node.broker.inject({ topic, payload: Buffer.of(1), qos: 0, retain: true })).toThrow(
    'reserved for the broker',
  )
})

test.each(['0', '1', '2'])('sub --retained-only -q %s ends at the marker, also after live messages', async (qos) => {
  const broker = await startBroker()
  retain(broker, 50)
  const args = ['sub', '-p', String(broker.port), '-t', 'r/#', '-q', qos, '-M', '1', '--retained-only']
  // Each removal comes back as a live message.
  expect(await godwit([...args, '--remove-retained'])).toMatchObject({ code: 0, out: 'x\n'.repeat(50) })
  expect(await godwit(args)).toMatchObject({ code: 0, out: '' })
})
