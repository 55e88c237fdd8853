import { expect, test, vi } from 'vitest'
import { Outcome } from '../../../src/destinations/consumer.ts'
import { DestinationCluster, queue } from '../destination-cluster.ts'
import { numbers } from '../kit.ts'
import { attach, declared, QueueBroker, queueOf, send, to } from './declared.ts'

const lasting = (ms: number) => ({ expiration: Buffer.from(String(ms)) })

test('one message has a deadline in each queue, and none for a subscriber', () => {
  const server = new QueueBroker({ a: { filter: 't', messageTtlMs: 250 }, b: { filter: 't', messageTtlMs: 650 } })
  const subscriber = server.client('subscriber').subscribe('t')
  send(server.broker, 't', 'x')
  const states = numbers(0, 8).map(() => {
    server.advance(100)
    return `${server.texts('a') || '-'}${server.texts('b') || '-'}`
  })
  expect(states.join(' ')).toBe('xx xx -x -x -x -x -- --')
  expect(subscriber.takePackets().at(-1)).not.toHaveProperty('properties.messageExpiryInterval')
  expect(queueOf(server.broker, 'a').losses?.expired).toBe(1)
})

test('messages with expiries of their own leave within a tick, also behind others', () => {
  const server = new QueueBroker({ q: { ...to('dead'), messageTtlMs: 1750 }, dead: {} })
  for (const [text, ms] of Object.entries({ a: 60_000, b: 1250, c: 150, d: 450 })) server.send('q', text, lasting(ms))
  const leftMs: Record<string, number> = {}
  for (let ms = 100; ms <= 2000; ms += 100) {
    server.advance(100)
    for (const text of server.texts('dead')) leftMs[text] ??= ms
  }
  expect(leftMs).toEqual({ c: 200, d: 500, b: 1300, a: 1800 })
})

test('a message that has expired since the last tick is not delivered', () => {
  const server = new QueueBroker({ q: { messageTtlMs: 20 } })
  server.send('q', 'a')
  server.nowMs += 10
  server.send('q', 'b')
  server.nowMs += 15
  expect(server.attach('q').texts).toEqual(['b'])
})

test('a message in flight does not expire, and keeps its deadline when it returns', () => {
  const server = new QueueBroker({ q: { messageTtlMs: 500, ...to('dead') }, dead: {} })
  server.send('q', 'ab')
  const consumer = server.attach('q', 2)
  server.advance(700)
  server.send('q', 'c')
  server.advance(100)
  expect(server.texts('q')).toBe('abc')
  consumer.attachment.cancel()
  server.settle(consumer, Outcome.returned)
  server.advance(100)
  expect([server.texts('q'), server.texts('dead')]).toEqual(['c', 'ab'])
})

test('messages that wait for their TTL are not read again and again', () => {
  const server = new QueueBroker({ q: { messageTtlMs: 60_000 } })
  server.send('q', numbers(0, 3000))
  const target = queueOf(server.broker, 'q')
  const reads = vi.spyOn(target.logs[0]!, 'read')
  server.advance(59_000)
  expect(reads.mock.calls.length).toBeLessThan(3)
  server.advance(1100)
  expect(target.messages).toBe(0)
})

test.each([
  ['the queue', { messageTtlMs: 0 }, {}],
  ['the message', {}, lasting(0)],
])('with a TTL of 0 for %s, only a consumer that waits gets a message, after the sync', (_, settings, properties) => {
  const cluster = new DestinationCluster('a').configure(queue, declared(settings))
  const { broker, process } = cluster.machine('a')
  const publish = (texts: string[]): void => {
    process.enter(() => texts.map((text) => send(broker, queue, text, properties)))
    cluster.until(() => queueOf(broker, 'q').logs[0]!.durable === queueOf(broker, 'q').logs[0]!.end)
    cluster.run(5)
  }
  publish(['early'])
  let consumer!: ReturnType<typeof attach>
  process.enter(() => (consumer = attach(queueOf(broker, 'q'), 2)))
  publish(['a', 'b', 'c'])
  process.enter(() => consumer.settle())
  cluster.run(200)
  expect([consumer.texts, queueOf(broker, 'q').messages]).toEqual([['a', 'b'], 0])
})

test.each(['restart', 'move'])('the TTL goes on over a %s, also for packed messages', (what) => {
  const cluster = new DestinationCluster(what === 'move' ? 'ab' : 'a')
  cluster.configure(queue, declared({ messageTtlMs: 20_000 })).withSmallTail(queue)
  const [host] = cluster.hostsOf(queue) as [string]
  const startMs = cluster.time.now()
  cluster.send('a', numbers(0, 9))
  if (what === 'restart') cluster.powerCycle(host)
  else cluster.drain(host)
  cluster.run(startMs + 19_900 - cluster.time.now())
  expect([cluster.hostsOf(queue).includes(host), cluster.destination(queue).messages]).toEqual([what === 'restart', 9])
  cluster.run(400)
  expect(cluster.destination(queue).messages).toBe(0)
})
