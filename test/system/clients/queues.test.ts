import type { IPublishPacket } from 'mqtt'
import { expect, test } from 'vitest'
import { type Definition, queueDefaults, streamDefaults } from '../../../src/destinations/definition.ts'
import { startBroker, temporaryFolder } from '../../support/broker.ts'
import { Client, told } from './kit.ts'

const destinations = new Map<string, Definition>([
  ['$queue/jobs', { ...queueDefaults, filter: 'job/#', retrySeconds: 0, allowQos0: true }],
  ['$stream/history', { ...streamDefaults, filter: 'job/#' }],
])
const texts = (messages: IPublishPacket[]) => messages.map(({ payload }) => payload.toString())

async function start() {
  const broker = await startBroker({ data: temporaryFolder(), config: { destinations } })
  const { mqtt } = await Client.join(broker, 4)
  const publish = (...payloads: string[]) =>
    Promise.all(payloads.map((payload) => mqtt.publishAsync('job/a', payload, { qos: 1 })))
  return { broker, publish }
}

for (const version of [4, 5] as const) {
  test.each([0, 1, 2] as const)(
    `version ${version}, QoS %i: gets the job that another consumer has left`,
    async (qos) => {
      const { broker, publish } = await start()
      await publish('1')
      const first = await Client.join(broker, version, { prepare: (mqtt) => (mqtt.handleMessage = () => {}) })
      await first.mqtt.subscribeAsync('$queue/jobs', { qos: 1 })
      await first.next()
      first.mqtt.stream.destroy()
      const second = await Client.join(broker, version)
      await second.mqtt.subscribeAsync('$queue/jobs', { qos })
      expect(told(await second.next())).toBe(`job/a=1 q${qos}`)
    },
  )

  test(`version ${version}: a consumer group continues at its offset`, async () => {
    const { broker, publish } = await start()
    const first = await Client.join(broker, version)
    await first.mqtt.subscribeAsync('$share/g/$stream/history', { qos: 1 })
    await publish('1')
    await first.next()
    await first.mqtt.unsubscribeAsync('$share/g/$stream/history')
    await publish('2', '3')
    const second = await Client.join(broker, version)
    await second.mqtt.subscribeAsync('$share/g/$stream/history', { qos: 1 })
    expect(texts(await second.take(2))).toEqual(['2', '3'])
  })
}

test('customHandleAcks repeats a job that fails', async () => {
  const { broker, publish } = await start()
  let attempts = 0
  const work = () => (++attempts < 3 ? Promise.reject(new Error('failed')) : Promise.resolve())
  const client = await Client.join(broker, 5, {
    properties: { receiveMaximum: 10 },
    customHandleAcks: (_topic, _payload, _packet, done) =>
      void work().then(
        () => done(0),
        () => done(0x80),
      ),
  })
  await client.mqtt.subscribeAsync('$queue/jobs', { qos: 1 })
  await publish('1')
  expect((await client.next()).properties?.userProperties).toEqual({ 'delivery-count': '3' })
  await client.settled()
  expect(broker.node.broker.destinations.hosted.get('$queue/jobs')!.destination.messages).toBe(0)
})

test('reads a stream from an offset', async () => {
  const { broker, publish } = await start()
  await publish('a', 'b', 'c')
  const client = await Client.join(broker)
  await client.mqtt.subscribeAsync('$stream/history', {
    qos: 1,
    properties: { userProperties: { 'stream-offset': '1' } },
  })
  const messages = await client.take(2)
  expect(texts(messages)).toEqual(['b', 'c'])
  expect(messages[1]!.properties?.userProperties).toMatchObject({ 'stream-offset': '2' })
})
