import { expect, test } from 'vitest'
import type { Definition } from '../../src/destinations/definition.ts'
import type { WorkQueue } from '../../src/destinations/queue/work-queue.ts'
import type { MessageStream } from '../../src/destinations/stream/stream.ts'
import { DestinationCluster, queue, stream } from './destination-cluster.ts'
import { numbers } from './kit.ts'

const messageBytes = 20_000

/** Node `a` has the messages, and its links carry 50 of them in a second. */
function filled(address: string, count: number, settings: Partial<Definition> = {}) {
  const cluster = new DestinationCluster('abc', { bytesPerMs: 1000 }).configure(
    address,
    { ...settings, node: 'a' },
    2000,
  )
  const publisher = cluster.client('a', 'publisher')
  const publish = (text: string, key = text) => publisher.publish(`t/${key}`, text.padEnd(messageBytes), 1)
  for (const text of numbers(0, count)) publish(text)
  cluster.until(() => publisher.acked.length === count)
  const move = () => cluster.configure(address, { ...settings, node: 'b' }, 0)
  const hasMoved = () => cluster.hostsOf(address).join() === 'b'
  return { cluster, publish, move, hasMoved }
}

function contentOf(cluster: DestinationCluster, address: string) {
  const destination = cluster.destination(address)
  const log = destination.logs[0]!
  const offsets: number[] = []
  for (let offset = log.seek(0); offset < log.end; offset = log.seek(offset + 1)) offsets.push(offset)
  return { offsets, end: log.end, bytes: log.bytes, trimmedTo: (destination as MessageStream).trimmedTo }
}

test.each([
  [stream, 20],
  [stream, 300],
  [queue, 20],
  [queue, 300],
])('a consumer of %s with %d stored messages pauses for less than half a second', (address, count) => {
  const { cluster, publish, move, hasMoved } = filled(address, count, { prefetch: 1 })
  const consumer = cluster.client('c', 'consumer', { acks: false })
  const times: number[] = []
  consumer.onPacket = (packet) => {
    if (packet.cmd !== 'publish') return
    times.push(cluster.time.now())
    cluster.time.after(60, () => consumer.answer(packet))
  }
  cluster.subscribe(consumer, address, 1)
  let next = count
  const load = () => {
    publish(`${next++}`)
    cluster.run(100)
  }
  load()
  for (move(); !hasMoved() && next < 1000;) load()
  for (let turn = 0; turn < 10; turn++) load()
  const gapMs = Math.max(...times.map((ms, at) => (times[at + 1] ?? cluster.time.now()) - ms))
  expect(hasMoved()).toBe(true)
  expect(gapMs).toBeLessThan(500)
  const first = address === queue ? 0 : count
  expect(consumer.texts.map((text) => text.trim())).toEqual(numbers(first, first + times.length))
  if (address === queue)
    expect(
      contentOf(cluster, queue)
        .offsets.slice(times.length - next)
        .map(String),
    ).toEqual(numbers(times.length, next))
})

test.each<[string, string, Partial<Definition>, (site: ReturnType<typeof filled>) => unknown]>([
  ['a purge', queue, {}, ({ cluster }) => (cluster.destination(queue) as WorkQueue).purge()],
  ['a trim', stream, { compact: true }, ({ cluster }) => (cluster.destination(stream) as MessageStream).trim(33)],
  ['retention', stream, { maxMessages: 150 }, ({ publish }) => numbers(0, 30).map((text) => publish(text))],
  ['an overflow', queue, { maxMessages: 150, overflow: 'drop-oldest' }, ({ publish }) => publish('new')],
  [
    'compaction',
    stream,
    { compact: true, compactAfterSeconds: 0 },
    ({ publish }) => numbers(2, 24).map((key) => publish('new', key)),
  ],
])('the new node lacks what %s has removed during the copy', (_, address, settings, change) => {
  const site = filled(address, 150, settings)
  const { cluster } = site
  site.move().run(1000)
  cluster.machine('a').process.enter(() => void change(site))
  cluster.until(() => cluster.machine('a').broker.destinations.isMoving(address))
  const before = contentOf(cluster, address)
  expect(before.offsets.length).toBeLessThan(before.end)
  cluster.until(site.hasMoved)
  cluster.powerCycle('b')
  expect(contentOf(cluster, address)).toEqual(before)
  expect(cluster.destination(address).logs[0]!.storedBytes).toBeLessThan(before.bytes + 14 * messageBytes)
  expect(cluster.machine('a').log.filter(({ message }) => message.includes('was not moved'))).toEqual([])
})

test('a writer that is faster than the copy does not prevent the cut', () => {
  const { cluster, publish, move, hasMoved } = filled(stream, 60)
  const { moves } = cluster.machine('a').broker.destinations
  let next = 60
  for (move().run(200); !moves.isOffered(stream) && next < 400; cluster.run(15)) publish(`${next++}`)
  expect(next).toBeLessThan(400)
  cluster.until(hasMoved)
  expect(contentOf(cluster, stream).offsets.map(String)).toEqual(numbers(0, next))
})

test('a queue that is deleted during the copy leaves nothing on the new node', () => {
  const { cluster, move } = filled(queue, 100)
  move().run(1000)
  const { process, broker } = cluster.machine('a')
  process.enter(() => broker.destinations.delete(queue))
  cluster.run(6000)
  expect([cluster.hostsOf(queue), cluster.destination(queue).messages]).toEqual([['b'], 0])
})
