import { describe, expect, test } from 'vitest'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { TestCluster, type TestClusterOptions } from '../../../cluster/support/test-cluster.ts'
import { Topology } from '../support/bindings.ts'
import { amqpOf, connectTo } from '../support/client.ts'
import { declare, passive } from '../support/queues.ts'
import { persistent } from './support.ts'

const one = { 'x-max-length': 1, 'x-overflow': 'reject-publish' }
const toQueue = (queue: string) => ({ 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': queue })
const spilling = { ...one, 'x-overflow': 'reject-publish-dlx', ...toQueue('spill') }

describe.each([[['a']], [['a', 'b']]])('with the nodes %j', (nodes) => {
  /** The queues are on the first node, and the publisher is on the last. */
  function start(options?: TestClusterOptions) {
    const cluster = new TestCluster(nodes, {
      ...options,
      withBroker: amqpOf,
      limits: { queueBytesTotal: 2_000_000, deduplicationSeconds: 60 },
    })
    const on = (node: string) => new Topology(connectTo(cluster, node).channel())
    const [owner, publisher] = [on('a').exchange('x', 'fanout'), on(nodes.at(-1)!)]
    const publish = (exchange: string, key: string, ...bodies: string[]): string[] =>
      bodies.map((body) => {
        const answer = publisher.publish(exchange, key, body)
        cluster.run(200)
        return answer
      })
    return { cluster, owner, publisher, publish }
  }

  test.each([
    ['x', false],
    ['x', true],
    ['amq.topic', false],
    ['amq.topic', true],
  ])('a full queue of %s (exclusive: %s) gives a nack, and the others get the message', (exchange, exclusive) => {
    const { owner, publish } = start()
    declare(owner.channel, 'full', one, { exclusive })
    owner.queue('healthy').bind('full', exchange, 'k').bind('healthy', exchange, 'k')
    expect(publish(exchange, 'k', '1', '2', '3')).toEqual(['ack', 'nack', 'nack'])
    expect([owner.take('full'), owner.take('healthy')]).toEqual([['1'], ['1', '2', '3']])
  })

  test.each(['x', ''])('a publisher without confirms keeps its channel at the exchange "%s"', (exchange) => {
    const { cluster, owner, publisher } = start()
    owner.queue('full', one).queue('healthy').bind('full', 'x').bind('healthy', 'x')
    const channel = publisher.channel.client.channel()
    for (const body of ['1', '2', '3']) {
      channel.publish(exchange, 'full', body, persistent)
      cluster.run(200)
    }
    const counts = ['full', 'healthy'].map((queue) => passive(channel, queue).messageCount)
    expect(counts).toEqual([1, exchange === '' ? 0 : 3])
  })

  test.each([
    ['x', ['q1'], {}],
    ['x', ['q1', 'q2'], {}],
    ['x', ['short', 'q1', 'q2'], {}],
    ['x', ['dropping', 'q1'], {}],
    ['amq.topic', ['q1'], {}],
    ['', ['q1'], { ...spilling, 'x-max-length': 1000 }],
  ])('a publisher without confirms learns that a queue of "%s" lacks space: %j %j', (exchange, queues, fields) => {
    const { cluster, owner, publisher } = start({ stores: 'memory' })
    const limits = { short: one, dropping: { 'x-max-length': 0 } }
    for (const queue of queues)
      owner.queue(queue, limits[queue as 'short'] ?? fields).bind(queue, exchange || 'x', 'q1')
    const channel = publisher.channel.client.channel()
    let sent = 0
    for (; sent < 30 && channel.closing === undefined; sent++) {
      channel.publish(exchange, 'q1', Buffer.alloc(100_000), persistent)
      cluster.run(200)
    }
    expect(channel.closing).toMatchObject({
      replyCode: 406,
      replyText: expect.stringMatching(/q[12] is full; .* the limit alarm/) as string,
    })
    expect(passive(owner.channel, 'q1').messageCount).toBeGreaterThanOrEqual(sent - 1)
  })

  test('a publisher without confirms keeps its channel when an exclusive queue lacks space', () => {
    const { cluster, owner, publisher } = start()
    declare(owner.channel, 'own', {}, { exclusive: true })
    owner.bind('own', 'x')
    const channel = publisher.channel.client.channel()
    for (let count = 0; count < 30; count++) {
      channel.publish('x', '', Buffer.alloc(100_000), persistent)
      cluster.run(200)
    }
    expect(channel.closing).toBeUndefined()
    expect(passive(owner.channel, 'own').messageCount).toBeLessThan(30)
  })

  test.each(['x', ''])('an exclusive queue without space has each confirmed message of "%s"', (exchange) => {
    const { cluster, owner, publisher } = start()
    declare(owner.channel, 'own', {}, { exclusive: true })
    owner.bind('own', 'x')
    const { channel } = publisher
    for (let burst = 0; burst < 12; burst++) {
      for (let count = 0; count < 20; count++) channel.publish(exchange, 'own', Buffer.alloc(10_000))
      cluster.run(100)
    }
    channel.waitForConfirms()
    expect(channel.nacks.length).toBeGreaterThan(0)
    expect(passive(owner.channel, 'own').messageCount).toBe(channel.acks.length)
    owner.channel.call(methods.queuePurge, { queue: 'own' })
    cluster.run(200)
    expect(publisher.publish(exchange, 'own')).toBe('ack')
  })

  test.each(['x', ''])('reject-publish-dlx passes on what it refuses from "%s"', (exchange) => {
    const { owner, publish } = start()
    owner.queue('spill').queue('short', spilling).bind('short', 'x')
    expect(publish(exchange, 'short', '1', '2', '3')).toEqual(['ack', 'nack', 'nack'])
    expect([owner.take('short'), owner.take('spill')]).toEqual([['1'], ['2', '3']])
  })

  test('a refused message whose dead-letter exchange leads back to its queue is kept as a dead letter', () => {
    const { cluster, owner, publish } = start()
    owner.queue('spill', spilling)
    publish('', 'spill', '1', '2')
    expect([owner.take('spill'), cluster.machine('a').broker.parts.deadLetters.size]).toEqual([['1'], 1])
  })

  test('a dead letter passes a full queue of its exchange, whose copy is kept', () => {
    const { cluster, owner, publish } = start()
    owner.queue('full', one).queue('healthy').bind('full', 'x').bind('healthy', 'x')
    owner.queue('source', { 'x-max-length': 0, 'x-dead-letter-exchange': 'x' })
    publish('', 'source', '1', '2')
    expect([owner.take('full'), owner.take('healthy')]).toEqual([['1'], ['1', '2']])
    expect(cluster.machine('a').broker.parts.deadLetters.size).toBe(1)
  })

  test('a message with an id reaches all queues or none, so that its repetition is no duplicate', () => {
    const { cluster, owner, publisher, publish } = start()
    owner.queue('full', one).queue('healthy').bind('full', 'x').bind('healthy', 'x')
    publish('x', '', '1')
    const send = () => publisher.publish('x', '', '2', { 'producer-id': 'p', 'message-id': 'm' })
    expect([send(), owner.take('full')]).toEqual(['nack', ['1']])
    cluster.run(200)
    expect([send(), owner.take('full'), owner.take('healthy')]).toEqual(['ack', ['2'], ['1', '2']])
  })
})
