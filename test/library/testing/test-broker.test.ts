import mqtt, { type IClientOptions, type MqttClient } from 'mqtt'
import { expect, onTestFinished, test, vi } from 'vitest'
import {
  createTestBroker,
  Reason,
  type TestBroker,
  type TestBrokerOptions,
} from '../../../src/library/testing/index.ts'

async function start(options?: TestBrokerOptions): Promise<TestBroker> {
  const broker = await createTestBroker(options)
  onTestFinished(() => broker.close())
  return broker
}

async function connect(broker: TestBroker, options: IClientOptions = {}): Promise<MqttClient> {
  const client = await mqtt.connectAsync(broker.url, {
    protocolVersion: 5,
    reconnectPeriod: 0,
    keepalive: 0,
    ...options,
  })
  onTestFinished(() => void client.end(true))
  return client
}

const persistent = { clean: false, properties: { sessionExpiryInterval: 3600 } }
const closed = (client: MqttClient) => new Promise<void>((resolve) => client.once('close', resolve))
const received = (client: MqttClient) =>
  new Promise<string>((resolve) => client.once('message', (_, payload) => resolve(String(payload))))

test('records published messages with text, JSON and properties', async () => {
  const broker = await start()
  const client = await connect(broker, { clientId: 'sensor' })
  const properties = {
    messageExpiryInterval: 60,
    contentType: 'application/json',
    responseTopic: 'answers',
    correlationData: Buffer.from('7'),
    userProperties: { unit: 'C', tag: ['a', 'b'] },
  }
  await client.publishAsync('a/b', '{"t":21.5}', { qos: 1, properties })
  await client.publishAsync('other', 'no JSON', { qos: 1, retain: true })
  expect(broker.published('a/#')).toEqual([
    {
      topic: 'a/b',
      payload: Uint8Array.from(Buffer.from('{"t":21.5}')),
      text: '{"t":21.5}',
      json: { t: 21.5 },
      qos: 1,
      retain: false,
      client: 'sensor',
      properties: expect.objectContaining(properties) as unknown,
    },
  ])
  expect(broker.published().map(({ topic, json }) => [topic, json])).toEqual([
    ['a/b', { t: 21.5 }],
    ['other', undefined],
  ])
  expect(broker.retained('a/+')).toEqual([])
  expect(broker.retained('other').map(({ text }) => text)).toEqual(['no JSON'])
  expect(() => broker.published('a/#/b')).toThrow('#')
})

test('waits for messages, each of which is returned once', async () => {
  const broker = await start()
  const client = await connect(broker, { clientId: 'c' })
  const first = broker.waitForMessage('n/+')
  await client.publishAsync('n/1', '1', { qos: 1 })
  await client.publishAsync('n/2', '2', { qos: 1 })
  expect((await first).text).toBe('1')
  expect((await broker.waitForMessage('n/+')).text).toBe('2')
  const fault = await broker.waitForMessage('n/#', { within: '1ms' }).catch((error: Error) => error)
  expect((fault as Error).message).toBe(
    'no message to "n/#" within 1ms. Published instead:\n' +
      '  "n/1" "1" from "c" (returned by an earlier call)\n' +
      '  "n/2" "2" from "c" (returned by an earlier call)',
  )
  expect((fault as Error).stack).toContain('test-broker.test.ts')
  await expect((await start()).waitForMessage('a', { within: 1 })).rejects.toThrow('Nothing was published.')
})

test('shows connected clients', async () => {
  const broker = await start({ authenticate: ({ username }) => username === 'ann' })
  await expect(connect(broker)).rejects.toMatchObject({ code: Reason.notAuthorized })
  const will = { topic: 'gone', payload: Buffer.from('') }
  const client = await connect(broker, { clientId: 'c', username: 'ann', keepalive: 30, will })
  await client.subscribeAsync('a/#')
  expect(broker.clients()).toEqual([
    { id: 'c', username: 'ann', keepAliveSeconds: 30, subscriptions: ['a/#'], will: 'gone' },
  ])
})

test('advancing the clock ends the keep alive, and publishes the will after its delay', async () => {
  const broker = await start()
  const will = { topic: 'gone', payload: Buffer.from('c'), properties: { willDelayInterval: 120 } }
  const client = await connect(broker, { ...persistent, clientId: 'c', keepalive: 60, will })
  const end = closed(client)
  await broker.clock.advance('80s')
  expect(broker.clients()).toHaveLength(1)
  await broker.clock.advance('20s')
  await end
  expect(broker.clients()).toEqual([])
  await broker.clock.advance('1m')
  expect(broker.published()).toEqual([])
  await broker.clock.advance('2m')
  expect(broker.published()).toMatchObject([{ topic: 'gone', text: 'c', client: 'c' }])
})

test('messages and sessions expire exactly when the clock is stopped', async () => {
  const broker = await start()
  broker.clock.stop()
  const options = { ...persistent, clientId: 'c' }
  const subscriber = await connect(broker, options)
  await subscriber.subscribeAsync('#', { qos: 1 })
  await subscriber.endAsync()
  const publisher = await connect(broker)
  await publisher.publishAsync('a', 'short', { qos: 1, properties: { messageExpiryInterval: 60 } })
  await publisher.publishAsync('a', 'long', { qos: 1, properties: { messageExpiryInterval: 62 } })
  await broker.clock.advance('61s')
  const again = mqtt.connect(broker.url, { protocolVersion: 5, reconnectPeriod: 0, ...options })
  expect(await received(again)).toBe('long')
  await again.endAsync()
  await broker.clock.advance('59m')
  const present = async (): Promise<boolean> => {
    const client = mqtt.connect(broker.url, { protocolVersion: 5, reconnectPeriod: 0, ...options })
    const answer = await new Promise<boolean>((resolve) =>
      client.once('connect', ({ sessionPresent }) => resolve(sessionPresent)),
    )
    await client.endAsync()
    return answer
  }
  expect(await present()).toBe(true)
  await broker.clock.advance('61m')
  expect(await present()).toBe(false)
  broker.clock.start()
})

test('refuses the next CONNECT, SUBSCRIBE and PUBLISH', async () => {
  const broker = await start()
  broker.refuseNext('connect', Reason.serverBusy, 'other')
  broker.refuseNext('connect', Reason.serverBusy, 'c')
  await expect(connect(broker, { clientId: 'c' })).rejects.toMatchObject({ code: Reason.serverBusy })
  const client = await connect(broker, { clientId: 'c' })
  broker.refuseNext('subscribe')
  broker.refuseNext('publish', Reason.quotaExceeded)
  broker.refuseNext('publish', Reason.quotaExceeded)
  await expect(client.subscribeAsync('a')).rejects.toThrow('Not authorized')
  await expect(client.publishAsync('a', '', { qos: 1 })).rejects.toThrow('Quota exceeded')
  await expect(client.publishAsync('a', '', { qos: 2 })).rejects.toThrow('Quota exceeded')
  await client.subscribeAsync('a')
  await client.publishAsync('a', '', { qos: 1 })
  expect(broker.published()).toHaveLength(1)
  expect(() => broker.refuseNext('publish', Reason.serverBusy)).toThrow('PUBLISH cannot have the reason code 137')
  expect(() => broker.refuseNext('ping' as 'publish')).toThrow('"ping" is not connect, subscribe or publish')
})

test('refuses clients of MQTT 3.1.1 with the codes of that version', async () => {
  const broker = await start()
  broker.refuseNext('connect', Reason.serverBusy)
  await expect(connect(broker, { protocolVersion: 4 })).rejects.toMatchObject({ code: 3 })
  const client = await connect(broker, { protocolVersion: 4 })
  broker.refuseNext('subscribe')
  await expect(client.subscribeAsync('a')).rejects.toThrow('Unspecified error')
})

test('disconnects a client, with and without a reason code', async () => {
  const broker = await start()
  const will = { topic: 'gone', payload: Buffer.from('') }
  const client = await connect(broker, { clientId: 'c', will })
  const told = new Promise((resolve) => client.once('disconnect', ({ reasonCode }) => resolve(reasonCode)))
  broker.disconnect('c', Reason.serverMoved)
  expect(await told).toBe(Reason.serverMoved)
  const other = await connect(broker, { clientId: 'd', will })
  let packets = 0
  other.on('packetreceive', () => packets++)
  const end = closed(other)
  broker.disconnect('d')
  await end
  expect(packets).toBe(0)
  expect(broker.published('gone').map((message) => message.client)).toEqual(['c', 'd'])
  expect(() => broker.disconnect('d')).toThrow('there is no session for "d"; existing sessions: none')
})

test('a publisher sends a message again whose acknowledgement was lost', async () => {
  const broker = await start()
  const client = await connect(broker, { ...persistent, clientId: 'c', reconnectPeriod: 1 })
  broker.loseAcks()
  const sent = client.publishAsync('a', 'twice', { qos: 1 })
  await broker.waitForMessage('a')
  broker.disconnect('c')
  await sent
  expect(broker.published('a').map(({ text }) => text)).toEqual(['twice', 'twice'])
})

test('delayed acknowledgements arrive when the clock is advanced, in order', async () => {
  const broker = await start()
  broker.clock.stop()
  const client = await connect(broker)
  broker.delayAcks('10s')
  const order: number[] = []
  const sent = [1, 2, 3].map((n) => client.publishAsync('a', String(n), { qos: 1 }).then(() => order.push(n)))
  await broker.waitForMessage('a')
  await broker.clock.advance('9s')
  expect(order).toEqual([])
  broker.delayAcks(0)
  await broker.clock.advance('2s')
  await Promise.all(sent)
  expect(order).toEqual([1, 2, 3])
})

test('a slow broker delays all packets', async () => {
  const broker = await start()
  const client = await connect(broker)
  await client.subscribeAsync('a', { qos: 1 })
  broker.clock.stop()
  broker.slowDown('1s')
  const got = received(client)
  let isOver = false
  void got.then(() => (isOver = true))
  broker.publish({ topic: 'a', payload: 'x'.repeat(100_000), qos: 1 })
  await broker.clock.advance('500ms')
  expect(isOver).toBe(false)
  await broker.clock.advance('2s')
  expect(await got).toHaveLength(100_000)
})

test('publish keeps the properties of a message', async () => {
  const broker = await start()
  const properties = { responseTopic: 'reply', userProperties: { site: 'north' } }
  broker.publish({ topic: 'a', payload: 'x', retain: true, properties })
  expect(broker.retained()).toMatchObject([{ text: 'x', properties }])
})

test('a restart keeps the data, or loses it', async () => {
  const broker = await start()
  const { url, wsUrl } = broker
  const client = await connect(broker, { ...persistent, clientId: 'c' })
  await client.subscribeAsync('a', { qos: 1 })
  await client.endAsync()
  broker.publish({ topic: 'a', payload: 'queued', qos: 1, retain: true })
  await broker.restart()
  expect([broker.url, broker.wsUrl]).toEqual([url, wsUrl])
  expect(broker.retained().map(({ text }) => text)).toEqual(['queued'])
  const again = mqtt.connect(broker.url, { protocolVersion: 5, reconnectPeriod: 0, ...persistent, clientId: 'c' })
  expect(await received(again)).toBe('queued')
  await again.endAsync()
  await broker.stop()
  expect(() => broker.clients()).toThrow('the broker is stopped')
  await expect(connect(broker)).rejects.toThrow('ECONNREFUSED')
  await broker.start({ keepData: false })
  expect(broker.retained()).toEqual([])
  await expect(broker.start()).rejects.toThrow('the broker is already running')
})

test('a lost session is not present when its client connects again', async () => {
  const broker = await start()
  const client = await connect(broker, { ...persistent, clientId: 'c', reconnectPeriod: 1 })
  const again = new Promise((resolve) => client.once('connect', ({ sessionPresent }) => resolve(sessionPresent)))
  broker.loseSession('c')
  expect(await again).toBe(false)
  broker.disconnect('c')
  expect(await new Promise((resolve) => client.once('connect', ({ sessionPresent }) => resolve(sessionPresent)))).toBe(
    true,
  )
})

test('accepts WebSocket clients', async () => {
  const broker = await start()
  const client = await mqtt.connectAsync(broker.wsUrl)
  await client.publishAsync('a', 'ws', { qos: 1 })
  await client.endAsync()
  expect(broker.published()).toMatchObject([{ text: 'ws' }])
})

test('works while the test uses fake timers', async () => {
  const broker = await start()
  const client = await connect(broker)
  vi.useFakeTimers({ toFake: ['setTimeout', 'setInterval', 'setImmediate', 'Date', 'performance'] })
  try {
    await client.publishAsync('a', '', { qos: 1 })
    await broker.clock.advance('1h')
    await expect(broker.waitForMessage('b', { within: 1 })).rejects.toThrow('"a"')
  } finally {
    vi.useRealTimers()
  }
})

test.each<[unknown]>([['30'], ['-1s'], [-1], [Infinity], [NaN], ['1 x'], [undefined]])(
  'refuses the duration %j',
  async (duration) => {
    const broker = await start()
    await expect(broker.clock.advance(duration as number)).rejects.toThrow('advance: must be milliseconds')
    expect(() => broker.delayAcks(duration as number)).toThrow('delayAcks: must be milliseconds')
  },
)

test('refuses unknown options', async () => {
  await expect(createTestBroker({ port: 1 } as object)).rejects.toThrow('option port: unknown option')
})
