import { cpSync } from 'node:fs'
import { join } from 'node:path'
import type { IPublishPacket } from 'mqtt'
import { expect, test, vi } from 'vitest'
import { Reason } from '../../src/index.ts'
import { ConfirmedPublisher } from '../../src/library/embedded/publish.ts'
import { stopClock } from '../conformance/kit.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { Collected, connect, start } from './support.ts'

test.each(['publish', 'publishAsync'] as const)('%s passes on the properties of MQTT 5', async (method) => {
  stopClock()
  const { broker } = await start()
  const client = await connect(broker)
  const got = new Collected<IPublishPacket>()
  client.on('message', (_topic, _payload, packet) => got.add(packet))
  await client.subscribeAsync('t', { qos: 2 })
  const properties = {
    payloadFormatIndicator: true,
    messageExpiryInterval: 60,
    contentType: 'text/plain',
    responseTopic: 'answers',
    correlationData: Buffer.of(0, 255),
    userProperties: { one: 'ä', many: ['1', '2'] },
  }
  const ofPacket = { ...properties, topicAlias: 1 }
  await broker[method]({ topic: 't', payload: 'x', properties: ofPacket })
  const [packet] = await got.until(1)
  expect([packet!.qos, packet!.properties]).toEqual([method === 'publish' ? 0 : 1, properties])
})

test.each([
  [{ contenttype: 'a' }, 'properties.contenttype: unknown'],
  [{ contentType: 1 }, 'properties.contentType: must be a string'],
  [{ correlationData: 'a' }, 'properties.correlationData'],
  [{ messageExpiryInterval: -1 }, 'properties.messageExpiryInterval'],
  [{ userProperties: { a: 1 } }, 'properties.userProperties'],
  [{ userProperties: [['a', 'b']] }, 'properties.userProperties'],
  [{ responseTopic: 'a/#' }, 'response topic'],
  ['text', 'properties: must be an object'],
])('the properties %j are refused', async (properties, text) => {
  const { broker } = await start()
  const message = { topic: 't', payload: '', properties: properties as never }
  expect(() => broker.publish(message)).toThrow(text)
  await expect(broker.publishAsync(message)).rejects.toThrow(text)
})

test('after `publishAsync`, the files have the message', async () => {
  const { broker, folder } = await start({}, {})
  await broker.publishAsync({ topic: 't', payload: 'kept', retain: true })
  const data = temporaryFolder()
  cpSync(join(folder, 'data'), data, { recursive: true, filter: (name) => !/lock|\.sock$/.test(name) })
  expect(await (await start({ data })).broker.retained.get('t')).toMatchObject({
    payload: expect.anything() as unknown,
  })
})

test('the confirmation waits for the sync, also with the class `os`, and fails with the store', async () => {
  const { node } = await startBroker({ data: temporaryFolder(), config: { durability: 'os' } })
  const { store } = node.broker.parts
  const submit = vi.spyOn(node.broker, 'submitOwn')
  const publisher = new ConfirmedPublisher(node.broker)
  const message = { topic: 't', payload: 'x', retain: true }
  await publisher.publish(message)
  expect(store.reached('fsync')).toBeGreaterThan(submit.mock.results[0]!.value as number)
  const waiting = publisher.publish(message)
  publisher.end(new Error('EIO'))
  for (const failed of [waiting, publisher.publish(message)]) await expect(failed).rejects.toThrow('EIO')
})

test('`publishAsync` rejects with the reason of a refusal', async () => {
  const { broker } = await start({ limits: { retainedMessages: 1 } }, { queues: { full: { maxMessages: 1 } } })
  const publish = (topic: string, retain = false) => broker.publishAsync({ topic, payload: 'x', retain })
  await expect(publish('$queue/missing')).rejects.toThrow('no queue')
  await publish('$queue/full')
  await expect(publish('$queue/full')).rejects.toMatchObject({ reason: Reason.quotaExceeded })
  await publish('a', true)
  await expect(publish('b', true)).rejects.toThrow('retainedMessages')
  await broker.close()
  await expect(publish('t')).rejects.toMatchObject({ reason: Reason.serverShuttingDown })
})

test('after `close`, messages and changes are refused', async () => {
  const { broker } = await start({}, {})
  await broker.close()
  expect(broker.publish({ topic: 't', payload: 'x', qos: 1, retain: true })).toBe(false)
  await expect(broker.retained.set('t', 'x')).rejects.toThrow('the broker is closed')
})

test.each([Float32Array.of(21.5, 1013.25), new DataView(Uint8Array.of(1, 2, 3).buffer, 1)])(
  'a payload of another view has all its bytes: %o',
  async (view) => {
    const { broker } = await start()
    const got = new Collected<Buffer>()
    await broker.subscribe('t', ({ payload }) => got.add(payload))
    await broker.publishAsync({ topic: 't', payload: view as never })
    expect(await got.until(1)).toEqual([Buffer.from(view.buffer, view.byteOffset, view.byteLength)])
  },
)

test.each([3, -1, 'once'])('the QoS %j is refused', async (qos) => {
  const { broker } = await start()
  expect(() => broker.publish({ topic: 't', payload: '', qos: qos as never })).toThrow('qos:')
})
