import type { IPublishPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { methods } from '../../src/protocols/amqp/wire/methods.ts'
import { ConsumerCluster } from '../protocols/amqp/consume/kit.ts'
import { connectTo, tableOf } from '../protocols/amqp/support/client.ts'
import { connectTo as connectStomp } from '../protocols/stomp/support/client.ts'

const names = ['w', 'x', 'y', 'z']
const each = 60
const stream = { 'x-queue-type': 'stream' }

/** Each message begins with the name of its queue. @param nodes the node of each queue. The consumer is on `a` */
function backlogs(nodes: string, given = {}, bytes = 1) {
  const cluster = new ConsumerCluster('a', nodes.includes('b') ? 'ab' : 'a', { stores: 'memory' })
  const queues = names.slice(0, nodes.length)
  for (const [at, queue] of queues.entries()) {
    cluster.connectPublisher(nodes[at]!)
    cluster.declare(queue, given).fill(new Array<string>(each).fill(queue.repeat(bytes)), queue)
  }
  cluster.run(100)
  const kind = given === stream ? 'stream' : 'queue'
  expect(queues.map((queue) => cluster.hostsOf(`$${kind}/${queue}`)).join('')).toBe(nodes)
  return { cluster, queues }
}

/** The difference between the most and the fewest deliveries of a queue. */
function spread(queues: string[], texts: string[]): number {
  const counts = queues.map((queue) => texts.filter((text) => text.startsWith(queue)).length)
  return Math.max(...counts) - Math.min(...counts)
}

describe.each(['aaaa', 'ab', 'bab'])('queues on the nodes %s take turns', (nodes) => {
  test.for([
    { prefetch: 1, batch: 1, answer: 'ack' },
    { prefetch: 10, batch: 1, answer: 'ack' },
    { prefetch: 10, batch: 4, answer: 'ack' },
    { prefetch: 10, batch: 10, answer: 'multiple' },
    { prefetch: 11, batch: 5, answer: 'multiple' },
    { prefetch: 3, batch: 1, answer: 'requeue' },
    { prefetch: 4, batch: 2, answer: 'reject' },
    { prefetch: 2, batch: 1, answer: 'raise' },
    { prefetch: 4, batch: 1, answer: 'ack', global: false },
    { prefetch: 4, batch: 1, answer: 'ack', given: stream },
  ])('under the prefetch of a channel: %j', ({ prefetch, batch, answer, global = true, given }) => {
    const { cluster, queues } = backlogs(nodes, given)
    const channel = cluster.channel()
    const qos = (prefetchCount: number) => channel.call(methods.basicQos, { prefetchCount, global })
    qos(prefetch)
    const start = tableOf(given ? { 'x-stream-offset': 'first' } : {})
    for (const queue of queues) channel.call(methods.basicConsume, { queue, arguments: start })
    // As Celery does. The consumers then share the prefetch.
    if (!global) qos(prefetch)
    cluster.run(20)
    const before = channel.deliveries.length
    for (let tag = batch; tag <= each; tag += batch) {
      if (answer === 'raise') qos(prefetch + tag)
      else if (answer === 'multiple') channel.ack(tag, true)
      else if (answer === 'ack') for (let one = tag - batch + 1; one <= tag; one++) channel.ack(one)
      else channel.send(methods.basicNack, { deliveryTag: tag, multiple: true, requeue: answer === 'requeue' })
      cluster.run(20)
    }
    expect(channel.deliveries).toHaveLength(prefetch + each)
    expect(spread(queues, channel.texts.slice(before))).toBeLessThanOrEqual(batch + 1)
  })

  test.for([1, 5])('under the receive maximum %i of an MQTT client', (receiveMaximum) => {
    const { cluster, queues } = backlogs(nodes)
    const client = cluster.client('a', 'worker', { receiveMaximum, acks: false })
    const open: IPublishPacket[] = []
    client.onPacket = (packet) => void (packet.cmd === 'publish' && open.push(packet))
    for (const queue of queues) client.subscribe(`$queue/${queue}`)
    cluster.run(100)
    for (let count = 0; count < each; count++) {
      client.answer(open.shift()!)
      cluster.run(20)
    }
    const texts = client.received.slice(receiveMaximum).map(({ text }) => text)
    expect(texts).toHaveLength(each)
    expect(spread(queues, texts)).toBeLessThanOrEqual(2)
  })
})

test('queues take turns on the full socket of a STOMP client', () => {
  const { cluster, queues } = backlogs('aaa', {}, 30_000)
  const client = connectStomp(cluster, 'a')
  client.unconfirmed = []
  for (const id of queues) client.send('SUBSCRIBE', { id, destination: `/amq/queue/${id}` })
  cluster.run(50)
  const before = client.messages.length
  for (let count = 0; count < 100 && client.messages.length < before + 30; count++) {
    for (const written of client.unconfirmed.splice(0)) written()
    cluster.run(5)
  }
  const texts = client.texts.slice(before, before + 30)
  expect(texts).toHaveLength(30)
  expect(spread(queues, texts)).toBeLessThanOrEqual(4)
})

test('a prefetch that is raised by many is divided', () => {
  const { cluster, queues } = backlogs('aaa')
  const channel = cluster.channel()
  for (const prefetchCount of [1, 61]) {
    channel.call(methods.basicQos, { prefetchCount, global: true })
    if (prefetchCount === 1) for (const queue of queues) cluster.start(channel, { queue })
  }
  const texts = [...cluster.take(channel)]
  expect(texts).toHaveLength(60)
  expect(spread(queues, texts)).toBeLessThanOrEqual(6)
})

test('a queue that was idle gets its turns, and no more', () => {
  const { cluster } = backlogs('a')
  const channel = cluster.declare('x').channel()
  channel.call(methods.basicQos, { prefetchCount: 1, global: true })
  for (const queue of 'wx') channel.call(methods.basicConsume, { queue })
  for (let tag = 1; tag <= 40; tag++) {
    if (tag === 30) cluster.fill('x'.repeat(20), 'x')
    channel.waitForDeliveries(tag)
    channel.ack(tag)
  }
  expect(channel.texts.slice(30, 40).join('')).toMatch(/^(xw){5}$/)
})

test.for(['a', 'b'])('a queue with partitions takes turns with a plain one; the consumer is on %s', (node) => {
  const { cluster } = backlogs('ab')
  cluster.configure('$queue/q', { partitions: 3 })
  for (let at = 0; at < each; at++) cluster.publisher.publish('amq.topic', `t.${at}`, 'q')
  cluster.publisher.waitForConfirms()
  const channel = connectTo(cluster, node).channel()
  channel.call(methods.basicQos, { prefetchCount: 2, global: true })
  for (const queue of 'wq') channel.call(methods.basicConsume, { queue })
  for (let tag = 1; tag <= each; tag++) {
    cluster.run(20)
    channel.ack(tag)
  }
  expect(spread(['w', 'q'], channel.texts.slice(2))).toBeLessThanOrEqual(4)
})

test('the queues of a slow channel take turns beside a fast channel of the connection', () => {
  const { cluster } = backlogs('aaaa')
  const slow = cluster.channel()
  const fast = slow.client.channel()
  for (const [channel, queues] of [
    [slow, 'wx'],
    [fast, 'yz'],
  ] as const) {
    channel.call(methods.basicQos, { prefetchCount: 1, global: true })
    for (const queue of queues) channel.call(methods.basicConsume, { queue })
  }
  for (let tag = 1; tag <= each; tag++) {
    cluster.run(5)
    fast.ack(tag)
    cluster.run(5)
    if (tag % 6 === 0) slow.ack(tag / 6)
  }
  expect(slow.texts.slice(2, 10).join('')).toMatch(/^(wx){4}$|^(xw){4}$/)
})
