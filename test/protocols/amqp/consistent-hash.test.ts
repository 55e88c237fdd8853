import { expect, test } from 'vitest'
import { HashMember } from '../../../src/destinations/bindings/consistent-hash.ts'
import { queuesReached } from '../../../src/destinations/bindings/reached-queues.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { DestinationCluster } from '../../destinations/destination-cluster.ts'
import { Topology } from './support/bindings.ts'
import { amqpOf, connectTo } from './support/client.ts'

const keysOf = (count: number): string[] => Array.from({ length: count }, (_, n) => `order.${n}`)
const keys = keysOf(16)

function placesOf(weights: Record<string, number>, count: number): string[] {
  const members = Object.entries(weights).map(([name, weight]) => ({ name, member: new HashMember(name, weight) }))
  return keysOf(count).map((key) => HashMember.select(key, members)!.name)
}

/** The queues `p` on the first node and `q` on the last one share the exchange `x`. */
function start(nodes = 'abc', ofP = {}) {
  const cluster = new DestinationCluster(nodes, { withBroker: amqpOf })
  cluster.run(3000)
  const on = (node: string): Topology => new Topology(connectTo(cluster, node).channel())
  on('a').exchange('x', 'x-consistent-hash').queue('p', ofP).bind('p', 'x', '1')
  on(nodes.at(-1)!).queue('q').bind('q', 'x', '1')
  const { parts, destinations } = cluster.machine('a').broker
  const reached = (routingKey: string): string =>
    queuesReached(parts, destinations, { prefix: '', exchange: 'x', routingKey }).addresses.join()
  const [p, q] = ['p', 'q'].map((name) => keys.filter((key) => reached(key) === `$queue/${name}`)) as [
    string[],
    string[],
  ]
  expect([p.length > 2, q.length > 2, p.length + q.length]).toEqual([true, true, keys.length])
  return { cluster, on, p, q }
}

function publishAll(amqp: Topology, exchange = 'x'): Topology {
  expect(new Set(keys.map((key) => amqp.publish(exchange, key)))).toEqual(new Set(['ack']))
  return amqp
}

test('keys follow the weights in any order of the members, and move only to a new member', () => {
  const before = placesOf({ a: 1, b: 3, c: 6 }, 10_000)
  for (const [name, share] of Object.entries({ a: 0.1, b: 0.3, c: 0.6 }))
    expect(Math.abs(before.filter((one) => one === name).length / 10_000 - share)).toBeLessThan(0.02)
  const moved = placesOf({ d: 2, c: 6, b: 3, a: 1 }, 10_000).filter((name, n) => name !== before[n])
  expect(new Set(moved)).toEqual(new Set('d'))
})

test('an upgrade moves no key', () => {
  expect(placesOf({ a: 1, b: 2, c: 3 }, 30).join('')).toMatchInlineSnapshot(`"abcccbbabbbbcbaacccacccbcbbbbc"`)
})

test.each(['', '0', '-1', '1.5', 'a.b'])('the weight "%s" is refused', (weight) => {
  expect(() => start('a').on('a').bind('p', 'x', weight)).toThrow(/^406 .*weight/)
})

test('a key keeps its queue on all nodes, after restarts, and while the node of that queue is down', () => {
  const { cluster, on, p, q } = start()
  for (const node of 'abc') {
    const amqp = publishAll(on(node))
    expect([amqp.take('p'), amqp.take('q')]).toEqual([p, q])
  }
  cluster.run(3000)
  cluster.crash('a', 'power')
  cluster.powerCycle('b')
  cluster.run(20_000)
  expect(publishAll(on('b')).take('q')).toEqual(q)
  cluster.restart('a')
  cluster.run(10_000)
  expect(publishAll(on('a')).take('p')).toEqual([...p, ...p])
})

test('a key keeps its queue and its order while that queue moves', () => {
  const { cluster, on, p } = start()
  const publishers = [on('b'), on('c')]
  const result = cluster.drain('a')
  let count = 0
  for (; result()?.done !== true && count < 5000; count++) {
    publishers.forEach(({ channel }, n) => channel.publish('x', p[n]!, `${n} ${count}`))
    cluster.run(5)
  }
  for (const { channel } of publishers) channel.waitForConfirms()
  expect(cluster.hostsOf('$queue/p')).not.toContain('a')
  const got = on('b').take('p')
  for (const n of '01')
    expect(got.filter((text) => text.startsWith(n))).toEqual(Array.from({ length: count }, (_, at) => `${n} ${at}`))
  expect(on('b').take('q')).toEqual([])
})

test('each message reaches one queue while the bindings change', () => {
  const { cluster, on, p } = start()
  const [a, b] = [on('a'), on('b')]
  for (let n = 0; n < 200; n++) {
    if (n % 50 === 10)
      a.channel.send(n % 100 === 10 ? methods.queueUnbind : methods.queueBind, {
        queue: 'p',
        exchange: 'x',
        routingKey: '1',
      })
    b.channel.publish('x', p[0]!, `${n}`)
    cluster.run(2)
  }
  b.channel.waitForConfirms()
  const [inP, inQ] = [b.take('p'), b.take('q')]
  expect(inQ).not.toEqual([])
  expect([...inP, ...inQ].map(Number).sort((x, y) => x - y)).toEqual([...Array(200).keys()])
  cluster.audit()
})

test('a temporary queue gives its keys away when its node has ended', () => {
  const { cluster, on, p, q } = start()
  const b = on('b')
  b.channel.call(methods.queueDeclare, { queue: 't', exclusive: true })
  b.bind('t', 'x', '100000')
  publishAll(on('a'))
  cluster.run(100)
  expect(b.take('t')).toEqual(keys)
  cluster.crash('b')
  cluster.run(15_000)
  const a = publishAll(on('a'))
  expect([a.take('p'), a.take('q')]).toEqual([p, q])
})

test('a full queue refuses only its own keys, and does not stop devices', () => {
  const { cluster, on, p, q } = start('ab', { 'x-max-length': 1, 'x-overflow': 'reject-publish' })
  const b = on('b').link('amq.topic', 'x', '#')
  b.publish('x', p[0]!)
  cluster.run(1000)
  expect([b.publish('x', p[1]!), b.publish('x', q[0]!)]).toEqual(['nack', 'ack'])
  const device = cluster.client('b', 'device')
  for (const key of [p[2]!, q[1]!]) cluster.publish(device, key.replace('.', '/'), [key])
  expect(cluster.machine('b').broker.parts.sessions.get('device')!.refused).toBe(0)
  expect(b.take('p')).toEqual([p[0]])
  expect([b.channel.get('q'), b.channel.get('q')]).toMatchObject([
    { exchange: 'x', routingKey: q[0] },
    { exchange: 'amq.topic', routingKey: q[1] },
  ])
  cluster.audit()
})

test('links and dead letters lead to a hash and away from it, and a queue gets one copy', () => {
  const { on, p, q } = start('ab')
  const a = on('a').exchange('in', 'fanout').link('in', 'x').bind('p', 'in')
  publishAll(a, 'in')
  expect([a.take('p'), a.take('q')]).toEqual([keys, q])
  a.queue('none', { 'x-max-length': 0, 'x-dead-letter-exchange': 'x' }).bind('none', 'amq.fanout')
  publishAll(a, 'amq.fanout')
  expect([a.take('p'), a.take('q')]).toEqual([p, q])
  publishAll(a.unbind('q', 'x', '1').exchange('out', 'fanout').link('x', 'out', '1').bind('q', 'out'))
  const behind = a.take('q')
  expect(behind).not.toEqual([])
  expect([...a.take('p'), ...behind].sort()).toEqual(keys.toSorted())
  expect(a.exchange('empty', 'x-consistent-hash').publish('empty', 'k')).toBe('return')
})

test('the hashed message of a device keeps its publisher, also in a dead letter', () => {
  const { cluster, on, p } = start('a')
  const { channel } = on('a').link('amq.topic', 'x', '#')
  const { publisherOrigins, deadLetters } = cluster.machine('a').broker.parts
  publisherOrigins.areNeeded = true
  cluster.publish(cluster.client('a', 'device'), p[0]!.replace('.', '/'), ['m'])
  channel.send(methods.basicReject, { deliveryTag: channel.get('p', false)!.deliveryTag })
  cluster.run(1000)
  expect([...deadLetters.numbers()].map((id) => deadLetters.letter(id)!.publisher?.client)).toEqual(['device'])
})
