import { expect, test } from 'vitest'
import { join } from '../conformance/kit.ts'
import { startBroker, temporaryFolder, type TestBroker, type TestBrokerOptions } from '../support/broker.ts'
import type { RawClient } from '../support/raw.ts'

const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }

function start({ config, ...options }: TestBrokerOptions = {}): Promise<TestBroker> {
  return startBroker({ ...options, config: { queueQos0Messages: true, ...config } })
}

/** Leaves a session whose subscription to `N/#` has the QoS N. */
async function leaveSession(broker: TestBroker, prefix = ''): Promise<void> {
  const logger = await join(broker, 'logger', 5, kept)
  for (const qos of [0, 1, 2] as const) await logger.subscribe(`${prefix}${qos}/#`, qos)
  await logger.disconnect()
}

/** Publishes to each topic `A/B` with the QoS B. */
async function publish(broker: TestBroker, ...topics: string[]): Promise<void> {
  const meter = await join(broker, 'meter', 5)
  for (const [at, topic] of topics.entries()) {
    const qos = Number(topic[2])
    meter.publish(topic, 'x', { qos, messageId: at + 1 })
    if (qos > 0) await meter.next()
  }
  await meter.remaining()
  await meter.disconnect()
}

async function take(client: RawClient, count: number): Promise<string[]> {
  const lines: string[] = []
  while (lines.length < count) {
    const { topic, qos, messageId } = await client.expect('publish')
    lines.push(`${topic as string} ${qos as number}`)
    if (qos === 1) client.send({ cmd: 'puback', messageId: messageId! })
  }
  await client.expectQuiet()
  return lines
}

test.for([
  ['in memory', ''],
  ['after a restart', ''],
  ['after a restart', '$share/g/'],
] as const)('%s, queued deliveries keep their order and QoS, and arrive once %s', async ([where, prefix]) => {
  const options = where === 'in memory' ? {} : { data: temporaryFolder() }
  let broker = await start(options)
  const restart = async (): Promise<void> => {
    if (!options.data) return
    await broker.node.close()
    broker = await start(options)
  }
  await leaveSession(broker, prefix)
  await publish(broker, '0/0', '1/1', '1/0', '0/1', '0/2', '2/1', '2/0')
  await restart()
  const logger = await join(broker, 'logger', 5, kept)
  expect(await take(logger, 7)).toEqual(['0/0 0', '1/1 1', '1/0 0', '0/1 0', '0/2 0', '2/1 1', '2/0 0'])
  await logger.disconnect()
  await restart()
  await (await join(broker, 'logger', 5, kept)).expectQuiet()
})

test('a new message does not overtake the queued ones', async () => {
  const broker = await start({ limits: { inflightMessages: 1 } })
  await leaveSession(broker)
  await publish(broker, '1/1', '1/1', '1/0/old')
  const logger = await join(broker, 'logger', 5, kept)
  await publish(broker, '1/0/new', '0/1/new')
  expect(await take(logger, 5)).toEqual(['1/1 1', '1/1 1', '1/0/old 0', '1/0/new 0', '0/1/new 0'])
})

test.for([
  ['drop-newest', 'ab'],
  ['drop-oldest', 'bc'],
  ['reject', 'ab'],
] as const)('with %s, a full queue keeps %s', async ([overflow, names]) => {
  const broker = await start({ data: temporaryFolder(), limits: { queueMessages: 2 }, config: { overflow } })
  await leaveSession(broker)
  await publish(broker, '0/0/a', '0/0/b', '0/0/c')
  expect(await take(await join(broker, 'logger', 5, kept), 2)).toEqual(Array.from(names, (name) => `0/0/${name} 0`))
})

test('nothing is queued with QoS 0 until a reload turns it on', async () => {
  const broker = await startBroker()
  await leaveSession(broker)
  await publish(broker, '1/0/before', '0/1/before')
  await broker.reload(undefined, { queueQos0Messages: true })
  await publish(broker, '1/0/after')
  expect(await take(await join(broker, 'logger', 5, kept), 1)).toEqual(['1/0/after 0'])
})
