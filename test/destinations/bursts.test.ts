import { expect, test, vi } from 'vitest'
import { publishAll } from '../../src/admin/messages/publishing.ts'
import { adminServices } from '../../src/admin/services.ts'
import type { Broker } from '../../src/broker/broker.ts'
import { queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
import { methods } from '../../src/protocols/amqp/wire/methods.ts'
import { produce } from '../../src/protocols/kafka/tables/produce.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { both, SimulatedPair } from '../outputs/bridges/simulated-pair.ts'
import { Topology } from '../protocols/amqp/support/bindings.ts'
import { startAmqp } from '../protocols/amqp/support/client.ts'
import { kafkaOf, KafkaTestClient } from '../protocols/kafka/support/client.ts'
import { encodeBatch, produceRequest } from '../protocols/kafka/support/record-batches.ts'
import { stompOf, StompTestClient } from '../protocols/stomp/support/client.ts'

const [queue, stream] = ['$queue/q', '$stream/s']
/** A tail is then packed from 900 messages on, and may grow by 20 while it waits for that. */
const burstEntries = 20
const count = 60
const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at))

/** Occupies all slots, and gives a log a tail that waits for one. */
function stallPacking(broker: Broker, address: string, run: () => void) {
  const { destination } = broker.destinations.hosted.get(address)!
  const { backlogMemory, packings } = destination.context
  vi.spyOn(backlogMemory, 'allowsLongTails', 'get').mockReturnValue(false)
  vi.spyOn(packings, 'allowedGrowth', 'get').mockReturnValue(burstEntries)
  times(4, () => packings.slots.acquire(() => {}))
  const before = destination.tailLimit.offsets + 1
  times(before, () => broker.inject({ topic: address, payload: Buffer.from('m'), qos: 1, retain: false }))
  run()
  return {
    added: () => destination.received - before,
    resume: () => {
      times(4, () => packings.slots.release())
      run()
    },
  }
}

function start(address = queue) {
  const { server, connect } = startAmqp()
  new Topology(connect().channel()).queue('q').bind('q', 'amq.topic', 't').queue('other')
  server.broker.destinations.declare(stream, streamDefaults, 'api')
  return { server, connect, ...stallPacking(server.broker, address, () => server.advance(200)) }
}

type Setup = ReturnType<typeof start>
/** Sends `count` messages with a keep-alive of 1 s, if the protocol has one. @returns whether all are confirmed, as far as it asks for that */
type Burst = (setup: Setup) => () => boolean

const mqtt =
  (version: 4 | 5, qos: 0 | 1 | 2): Burst =>
  ({ server }) => {
    const client = server.client('publisher', { keepalive: 1 }, version)
    const publish = { cmd: 'publish', topic: 't', payload: 'm', qos, dup: false, retain: false } as const
    client.send(...times(count, (at) => ({ ...publish, messageId: at + 1 })))
    return () => {
      const acks = client.takePackets().filter((packet) => !('reasonCode' in packet && packet.reasonCode))
      return !client.closed && acks.length === (qos === 0 ? 0 : count)
    }
  }

const amqp =
  (confirms: boolean, consumes = false): Burst =>
  ({ connect }) => {
    const client = connect({ heartbeat: 1 })
    const channel = client.channel()
    if (confirms) channel.call(methods.confirmSelect)
    if (consumes) {
      channel.call(methods.basicQos, { prefetchCount: 1 })
      channel.call(methods.basicConsume, { queue: 'q' })
    }
    times(count, () => channel.publish('amq.topic', 't', 'm', { properties: { deliveryMode: 2 } }))
    if (consumes) channel.ack(1)
    return () =>
      !client.closed &&
      client.heartbeats > 0 &&
      channel.acks.length === (confirms ? count : 0) &&
      channel.deliveries.length === (consumes ? 2 : 0)
  }

const stomp: Burst = ({ server }) => {
  const client = new StompTestClient(stompOf(server.broker), () => server.runTurns())
  client.open({ 'heart-beat': '1000,1000' })
  times(count, (at) => client.send('SEND', { destination: '/topic/t', receipt: `${at}` }, 'm'))
  return () => !client.closed && client.receipts.length === count
}

const kafka: Burst = ({ server }) => {
  const client = new KafkaTestClient(kafkaOf(server.broker))
  const answers = times(count, () => client.send(produce, produceRequest(encodeBatch([{ value: 'm' }]))))
  return () => answers.every(({ response }) => response?.topics[0]!.partitions[0]!.errorCode === 0)
}

test.for<[string, Burst, address?: string]>([
  ['MQTT with QoS 0', mqtt(5, 0)],
  ['MQTT with QoS 1', mqtt(5, 1)],
  ['MQTT with QoS 2', mqtt(5, 2)],
  ['MQTT 3.1.1', mqtt(4, 1)],
  ['AMQP', amqp(false)],
  ['AMQP with confirms', amqp(true)],
  ['AMQP with a consumer on the same connection', amqp(true, true)],
  ['STOMP', stomp],
  ['Kafka', kafka, stream],
])('a publisher is paused while packing lags, and loses nothing: %s', ([, burst, address]) => {
  const setup = start(address)
  const isConfirmed = burst(setup)
  setup.server.advance(10_000)
  expect(setup.added()).toBeGreaterThanOrEqual(burstEntries)
  expect(setup.added()).toBeLessThan(burstEntries + 5)
  expect(new Topology(setup.connect().channel()).publish('', 'other')).toBe('ack')
  setup.resume()
  expect([setup.added(), isConfirmed()]).toEqual([count, true])
})

test('a request of the admin API waits while packing lags', async () => {
  const { server, added, resume } = start()
  const messages = times(count, () => ({ topic: 't', payload: 'm', qos: 1 }))
  const answer = publishAll(adminServices(server.broker), messages, { dryRun: false, skipInvalid: false })
  await new Promise(setImmediate)
  expect(added()).toBe(burstEntries + 1)
  resume()
  await new Promise(setImmediate)
  server.advance(100)
  expect([(await answer).accepted, added()]).toEqual([count, count])
})

test('delayed messages that are due wait while packing lags', () => {
  const { server, added, resume } = start()
  const client = server.client('publisher')
  times(count, () => client.publish('$delayed/1/t', 'm', { qos: 1, messageId: 1 }))
  server.advance(2500)
  expect(added()).toBe(burstEntries + 1)
  resume()
  server.advance(5000)
  expect(added()).toBe(count)
})

test('the library cannot wait, so it is refused, but only far beyond the pause', () => {
  const { server, added, resume } = start()
  const publish = () => server.broker.inject({ topic: 't', payload: Buffer.from('m'), qos: 1, retain: false })
  expect([times(100, publish).indexOf(false), added()]).toEqual([4 * burstEntries + 1, 4 * burstEntries + 1])
  resume()
  expect(publish()).toBe(true)
})

test('a full disk ends the pause, because it stops the packing', () => {
  const cluster = clusterWithQueue()
  const { broker } = cluster.machine('b')
  stallPacking(broker, queue, () => cluster.run(500))
  const client = cluster.client('b', 'publisher')
  const ids = times(count, () => client.publish('t/a', 'm', 1))
  cluster.run(500)
  const isHeld = () => broker.sessions.get('publisher')!.connection!.isHeld
  expect([isHeld(), client.hasAck(ids.at(-1)!)]).toEqual([true, false])
  vi.spyOn(broker.parts.store, 'full', 'get').mockReturnValue(true)
  // The store reports a full disk with the result of a write.
  broker.destinations.declare(stream, streamDefaults, 'api')
  cluster.run(500)
  expect(isHeld()).toBe(false)
})

function clusterWithQueue(): TestCluster {
  const destinations = new Map([[queue, { ...queueDefaults, filter: 't/#', node: 'b' }]])
  const cluster = new TestCluster(['a', 'b'], { destinations })
  cluster.until(() => cluster.machine('b').broker.destinations.hosted.has(queue))
  cluster.run(500)
  return cluster
}

test('a publisher on another node gets its acknowledgements when packing has caught up', () => {
  const cluster = clusterWithQueue()
  const { added, resume } = stallPacking(cluster.machine('b').broker, queue, () => cluster.run(500))
  const client = cluster.client('a', 'publisher')
  const last = times(count, () => client.publish('t/a', 'm', 1)).at(-1)!
  cluster.run(5000)
  expect(client.hasAck(last)).toBe(false)
  resume()
  expect([client.hasAck(last), added()]).toEqual([true, count])
})

test('QoS 0 messages of another node cannot be paused, so they are dropped, but only far beyond the pause', () => {
  const cluster = clusterWithQueue()
  const { added } = stallPacking(cluster.machine('b').broker, queue, () => cluster.run(500))
  const client = cluster.client('a', 'publisher')
  times(100, () => client.publish('t/a', 'm', 0))
  cluster.run(500)
  expect(added()).toBe(4 * burstEntries + 1)
})

test('a bridge takes no messages while packing lags', () => {
  const pair = new SimulatedPair(both())
  const { broker } = pair.world.machine('here')
  broker.destinations.declare(queue, { ...queueDefaults, filter: 't/#' }, 'api')
  const { added, resume } = stallPacking(broker, queue, () => pair.world.run(2000))
  times(count, () => pair.publish('there', 't/a', 'm', 1, { retain: false }))
  pair.world.run(1000)
  expect(added()).toBe(burstEntries + 2)
  resume()
  expect(added()).toBe(count)
})

test('the tails of a burst make no queue full', () => {
  const { server, connect } = startAmqp()
  vi.spyOn(server.broker.parts.memory, 'tableBytes', 'get').mockReturnValue(20_000)
  const { channel } = new Topology(connect().channel()).queue('q')
  const hosted = server.broker.destinations.hosted.get(queue)!
  times(2000, () => channel.publish('', 'q', 'm'))
  hosted.tick(server.nowMs)
  expect([hosted.destination.logs[0]!.tail.size, hosted.isFull]).toEqual([2000, false])
})
