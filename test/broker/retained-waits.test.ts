import { expect, onTestFinished, test, vi } from 'vitest'
import { QueueScheduler } from '../../src/sessions/queue-scheduler.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'

const slow = { timeout: 60_000 }
const numbered = (count: number, topicOf: (at: number) => string): string[] =>
  Array.from({ length: count }, (_, at) => topicOf(100_000 + at))

/** Persistent QoS 1 subscribers on node `a`, which acknowledge nothing before `finish`. */
function setUp(nodes: string[], retained: string[], filters: string[], bytes = 1) {
  const cluster = new TestCluster(nodes)
  const publisher = cluster.client(nodes.at(-1)!, 'publisher')
  for (const topic of retained) {
    const id = publisher.publish(topic, 'x'.repeat(bytes), topic.endsWith('/config') ? 1 : 0, { retain: true })
    if (id % 100 === 1) cluster.until(() => publisher.hasAck(id))
  }
  cluster.run(1000)
  const options = { clean: false, expirySeconds: 1000, receiveMaximum: 2, acks: false }
  const readers = filters.map((_, at) => cluster.client('a', `reader-${at}`, options))
  const unanswered: (() => void)[] = []
  for (const reader of readers) {
    reader.subscribe('marker', 2)
    reader.onPacket = (packet) => {
      if (packet.cmd === 'publish' && packet.qos > 0 && !reader.acks) unanswered.push(() => reader.answer(packet))
    }
  }
  cluster.run(500)
  // The searches do not continue by themselves, as when thousands of others come first.
  const turns = vi.spyOn(QueueScheduler.prototype, 'atEndOfTurn')
  turns.mockImplementation((run) => void cluster.time.after(3000, run))
  onTestFinished(() => turns.mockRestore())
  for (const [at, reader] of readers.entries()) reader.subscribe(filters[at]!, 1)
  cluster.until(() => readers.every(({ subacks }) => subacks.length === 2))
  const { broker } = cluster.machine('a')
  /** @returns for each reader, the position of each live message among all that it has received */
  const finish = (): number[][] => {
    turns.mockRestore()
    for (const reader of readers) reader.acks = true
    for (const answer of unanswered) answer()
    cluster.until(() => broker.sessions.feedTotals.sessions === 0 && broker.pending === 0, 300_000)
    broker.checkInvariants()
    return readers.map(({ received }) => received.flatMap(({ topic }, at) => (topic === 'marker' ? [at] : [])))
  }
  return { cluster, publisher, readers, finish }
}

const states = numbered(20_000, (at) => `devices/${at}/state`)
const zones = numbered(5, (at) => `zone/${at}/config`)
const repeated = (count: number, filter: string): string[] => Array.from({ length: count }, () => filter)

test.each([
  { name: 'one filter', retained: [...states, ...zones], filters: repeated(30, '+/+/config'), count: 5 },
  {
    name: 'different filters',
    retained: [...states, ...numbered(30, (at) => `zone/1/${at}/config`)],
    filters: numbered(30, (at) => `+/+/${at}/config`),
    count: 1,
  },
  {
    name: 'many messages',
    retained: numbered(300, (at) => `zone/${at}/config`),
    filters: repeated(50, 'zone/#'),
    count: 300,
  },
])('stored messages follow the retained messages of many subscribers: $name', slow, ({ retained, filters, count }) => {
  const { cluster, publisher, readers, finish } = setUp(['a'], retained, filters)
  const other = cluster.client('a', 'other')
  const ids = [publisher.publish('marker', '1', 1), publisher.publish('marker', '2', 2)]
  ids.push(other.publish('marker', '3', 1))
  // No subscriber has to acknowledge anything for this.
  cluster.until(() => publisher.hasAck(ids[1]!) && other.hasAck(ids[2]!), 2000)
  expect(finish()).toEqual(readers.map(() => [count, count + 1, count + 2]))
  for (const { texts } of readers) expect(texts.slice(count).filter((text) => text !== '3')).toEqual(['1', '2'])
})

test('a message from another node follows the retained messages of many subscribers with one filter', slow, () => {
  const { cluster, publisher, readers, finish } = setUp(['a', 'b'], [...states, ...zones], repeated(30, '+/+/config'))
  const id = publisher.publish('marker', '1', 1)
  cluster.until(() => publisher.hasAck(id), 2000)
  expect(finish()).toEqual(readers.map(() => [5]))
})

test('a subscriber with too many retained messages is overtaken, and the others are not', slow, () => {
  const large = numbered(200, (at) => `large/${at}/config`)
  const { cluster, publisher, readers, finish } = setUp(['a'], [...large, ...zones], ['large/#', 'zone/#'], 100_000)
  const id = publisher.publish('marker', '1', 1)
  cluster.until(() => publisher.hasAck(id), 2000)
  const [overtaken, ordered] = finish()
  expect(overtaken![0]).toBeLessThan(large.length)
  expect(readers[0]!.received).toHaveLength(large.length + 1)
  expect(ordered).toEqual([5])
})

test.each(['waits', 'leaves'])('a publisher is paused for at most ten seconds: it %s', slow, (action) => {
  const retained = numbered(300, (at) => `zone/${at}/config`)
  const { cluster, publisher, readers, finish } = setUp(['a'], retained, repeated(50, 'zone/#'))
  const id = publisher.publish('marker', '1', 1)
  if (action === 'leaves') publisher.disconnect()
  cluster.time.stall(10_000)
  if (action === 'waits') cluster.until(() => publisher.hasAck(id), 2000)
  const positions = finish().flat()
  expect(positions).toHaveLength(readers.length)
  expect(Math.min(...positions)).toBeLessThan(retained.length)
  for (const { received } of readers) expect(received).toHaveLength(retained.length + 1)
})
