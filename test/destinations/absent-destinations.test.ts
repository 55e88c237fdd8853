import { describe, expect, test } from 'vitest'
import { explainPublish } from '../../src/admin/messages/why.ts'
import { queueDefaults } from '../../src/destinations/definition.ts'
import { DestinationCluster, earliest, queue, stream } from './destination-cluster.ts'
import { numbers } from './kit.ts'
import { coveringPairs } from '../support/selection.ts'

/** Node b had the destination, and is lost with its disk. */
function withLostNode(address: string, node: string | undefined): DestinationCluster {
  const cluster = new DestinationCluster('abc').configure(address, { node: 'b' }).configure(address, { node })
  cluster.persistentSubscriber('b', 'lost', 'u').disconnect()
  cluster.crash('b')
  cluster.machine('b').replaceDisk()
  cluster.run(3000)
  return cluster
}

describe('a configured queue whose node has not started', () => {
  test('refuses messages, and gives the reason in the answer, the log and `why`', () => {
    const cluster = new DestinationCluster('ac').configure(queue, { node: 'b' })
    const client = cluster.client('a', 'p')
    const reasons: unknown[] = []
    client.onPacket = (packet) => void (packet.cmd === 'puback' && reasons.push(packet.properties?.reasonString))
    for (const topic of ['t/a', queue, 'other']) cluster.publish(client, topic, ['early'])
    const why = expect.stringContaining('$queue/q does not exist yet: its node b has not joined') as unknown
    expect(client.acked.map(({ reason }) => reason)).toEqual([0x97, 0x97, 0x10])
    expect(reasons).toEqual([why, why, undefined])
    const { broker, log } = cluster.machine('a')
    expect(log.filter(({ message }) => message.includes('are being rejected'))).toMatchObject([{ fields: { why } }])
    const { checks } = explainPublish(broker, undefined, { topic: 't/a', qos: 1, retain: false, size: 1, from: 'p' })
    expect(checks).toContainEqual({ check: 'room', result: 'no', found: why })
    cluster.add('b')
    cluster.run(3000)
    expect(cluster.send('a', ['in time'])).toEqual([0])
    expect(cluster.consume('c', queue).texts).toEqual(['in time'])
    cluster.audit()
  })

  test('gets the wills that were published meanwhile', () => {
    const cluster = new DestinationCluster('a').configure(queue, { node: 'b' })
    const subscriber = cluster.consume('a', 't/#')
    cluster.client('a', 'device', { will: { topic: 't/a', payload: 'gone' } }).drop()
    cluster.run(500)
    cluster.add('b')
    cluster.run(3000)
    expect([cluster.consume('b', queue).texts, subscriber.texts]).toEqual([['gone'], ['gone']])
    cluster.audit()
  })
})

test('a node that replaces one of its name gets the messages that waited for its queue', () => {
  const cluster = withLostNode(queue, 'b')
  cluster.send('a', numbers(0, 3))
  cluster.restart('b')
  cluster.run(5000)
  expect(cluster.consume('c', queue).texts).toEqual(numbers(0, 3))
  cluster.audit()
})

describe.each([queue, stream])('an eviction keeps the messages that wait for %s', (address) => {
  test('until its node is back, also over a restart, and gives them to no subscriber again', () => {
    const cluster = withLostNode(address, 'b')
    const subscriber = cluster.consume('c', 't/#')
    cluster.send('a', ['0'])
    cluster.send('a', ['for the session'], undefined, 'u')
    cluster.send('a', ['1'], undefined, address)
    expect(cluster.node('a').evict('b').messages).toBe(0)
    expect(cluster.send('a', ['refused'])).toEqual([0x97])
    cluster.powerCycle('a')
    cluster.restart('b')
    cluster.run(8000)
    cluster.send('a', ['2'])
    const { received } = cluster.consume('c', address, earliest)
    expect(received.map(({ topic, text }) => `${topic} ${text}`)).toEqual(['t/a 0', `${address} 1`, 't/a 2'])
    expect(subscriber.texts).toEqual(['0', '2'])
    expect(cluster.machine('a').broker.parts.absentDestinations.pending).toBe(0)
    cluster.audit()
  })

  test('on all nodes, until one of them has created it', () => {
    const cluster = withLostNode(address, undefined)
    const large = numbers(0, 8).map((text) => text.padEnd(100_000, '.'))
    cluster.send('a', large)
    cluster.send('c', ['c'])
    cluster.node('a').evict('b')
    cluster.run(8000)
    const { texts } = cluster.consume('c', address, earliest)
    expect(texts.map((text) => text[0]).sort()).toEqual([...numbers(0, 8), 'c'])
    cluster.audit()
  })
})

test.each(
  coveringPairs([0, 100, 200, 300], ['a', 'c']).map(([ms, node]) => [node, node === 'a' ? 'c' : 'a', ms] as const),
)('a message enters a queue once while %s evicts its node and %s publishes, after %i ms', (operator, node, ms) => {
  const cluster = withLostNode(queue, undefined)
  cluster.run(ms)
  const publisher = cluster.client(node, 'publisher')
  cluster.node(operator).evict('b')
  for (const text of numbers(0, 50)) {
    publisher.publish('t/a', text)
    cluster.run(10)
  }
  cluster.run(8000)
  const accepted = publisher.acked.flatMap(({ id, reason }) => (reason < 0x80 ? [`${id - 1}`] : []))
  expect(cluster.consume('c', queue).texts.sort()).toEqual(accepted.sort())
  expect(accepted.length).toBeGreaterThan(0)
})

test.each(['a', 'b'].flatMap((node) => [0, 1, 2, 3, 4].map((ms) => [node, ms] as const)))(
  'kept messages arrive once if node %s crashes %i ms after they were sent',
  (node, ms) => {
    const cluster = withLostNode(queue, 'b')
    cluster.send('a', numbers(0, 3))
    cluster.node('a').evict('b')
    cluster.run(1000)
    cluster.restart('b')
    cluster.until(() => cluster.machine('a').broker.parts.absentDestinations.pending === 0)
    cluster.run(ms)
    cluster.crash(node, ms % 2 === 0 ? 'power' : 'kill')
    cluster.restart(node)
    cluster.run(8000)
    expect(cluster.consume('c', queue).texts).toEqual(numbers(0, 3))
  },
)

test('no node creates a destination again before all have heard of the eviction', () => {
  const cluster = withLostNode(stream, undefined)
  cluster.node('a').evict('b')
  cluster.run(1500)
  expect(['a', 'c'].filter((node) => cluster.machine(node).broker.destinations.hosted.has(stream))).toEqual([])
  cluster.run(5000)
  expect(cluster.send('a', ['m'])).toEqual([0])
})

test.each(['a', 'b', 'c'])(
  'a part of a queue that takes no new messages does not replace an evicted one: %s',
  (node) => {
    const cluster = new DestinationCluster('abcd')
    cluster.partition(['d'], ['a', 'b', 'c'])
    cluster.run(30_000)
    cluster
      .configure(queue, { node: 'd' }, 0)
      .machine('a')
      .broker.destinations.declare(queue, { ...queueDefaults, filter: 't/#' }, 'configuration')
    cluster.run(1000)
    cluster.send('a', ['old'])
    cluster.heal()
    cluster.until(() => cluster.machine('a').broker.destinations.hosted.get(queue)!.life.is('retired'), 60_000)
    cluster.run(1000)
    cluster.crash('d')
    cluster.run(3000)
    const publisher = cluster.client(node, 'publisher')
    cluster.node('b').evict('d')
    for (const text of numbers(0, 50)) {
      publisher.publish('t/a', text)
      cluster.run(30)
    }
    cluster.run(8000)
    const accepted = publisher.acked.flatMap(({ id, reason }) => (reason < 0x80 ? [`${id - 1}`] : []))
    expect(cluster.consume('c', queue).texts.sort()).toEqual(['old', ...accepted].sort())
  },
)

test('a node that was down when another one left stores no more messages for that one', () => {
  const cluster = new DestinationCluster('abc')
  cluster.persistentSubscriber('c', 'device', 't/#').disconnect()
  cluster.run(1000)
  cluster.crash('b')
  cluster.node('c').leave()
  cluster.run(1000)
  cluster.crash('c')
  cluster.restart('b')
  cluster.run(8000)
  expect(cluster.send('b', ['m'])).toEqual([0x10])
})

test.each(['d', 'e', 'f', 'g'])('%s joins while the node of a stream is down, and does not create it again', (node) => {
  const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' }).configure(stream, {})
  cluster.crash('a')
  cluster.powerCycle('b')
  cluster.run(3000)
  cluster.add(node, ['b'])
  cluster.run(15_000)
  const [refused] = cluster.send(node, ['refused'])
  const { granted } = cluster.consume(node, stream)
  cluster.send('b', ['stored'])
  cluster.restart('a')
  cluster.run(8000)
  expect([refused, granted, cluster.hostsOf(stream)]).toEqual([0x97, 0x80, ['a']])
  expect(cluster.consume(node, stream, earliest).texts).toEqual(['stored'])
})
