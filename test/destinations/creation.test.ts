import { describe, expect, test } from 'vitest'
import { DestinationAdmin } from '../../src/admin/destinations/destination-admin.ts'
import { adminServices } from '../../src/admin/services.ts'
import { alone } from '../../src/cluster/alone.ts'
import { StreamRanges } from '../../src/destinations/creation/stream-ranges.ts'
import { streamDefaults } from '../../src/destinations/definition.ts'
import { MemoryStore } from '../../src/store/memory-store.ts'
import { ReplicatedTables } from '../../src/coordination/tables/tables.ts'
import { jsonCodec } from '../../src/store/tables/codecs.ts'
import { DestinationCluster, queue, stream } from './destination-cluster.ts'
import { bySize } from '../support/size.ts'
import { coveringPairs } from '../support/selection.ts'

const slow = { tags: ['slow'] }

function split(left: string, right: string): DestinationCluster {
  const cluster = new DestinationCluster((left + right).split('').sort().join(''))
  cluster.run(1000)
  return separate(cluster, left, right)
}

function separate(cluster: DestinationCluster, left: string, right: string): DestinationCluster {
  cluster.partition(left.split(''), right.split(''))
  cluster.run(8000)
  return cluster
}

function heal(cluster: DestinationCluster): void {
  cluster.heal()
  cluster.run(12_000)
}

/** Defines the stream as the admin API does on the node that it has selected. */
function define(cluster: DestinationCluster, node: string): DestinationAdmin {
  const { broker, process } = cluster.machine(node)
  const admin = new DestinationAdmin('stream', adminServices(broker), node)
  process.enter(() => void admin.declare('s', { ...streamDefaults, filter: 't/#' }))
  cluster.run(500)
  return admin
}

/** `OFFSET TEXT` of each message from an offset on, and `!` with the notice of a new stream. */
function read(cluster: DestinationCluster, node: string, from: number | string = 'earliest'): string[] {
  const client = cluster.client(node, 'reader')
  const lines: string[] = []
  client.onPacket = (packet) => {
    if (packet.cmd !== 'publish') return
    const { 'stream-offset': offset, 'stream-restarted': notice } = packet.properties!.userProperties!
    lines.push(`${String(offset)} ${String(packet.payload)}${notice ? '!' : ''}`)
  }
  client.subscribe(stream, 1, { 'stream-offset': `${from}` })
  cluster.run(500)
  client.disconnect()
  return lines
}

function evict(cluster: DestinationCluster, node: string, operator: string): void {
  cluster.crash(node)
  cluster.run(3000)
  cluster.node(operator).evict(node)
  cluster.run(7000)
}

describe('during a partition', () => {
  test.each([
    ['a', 'b'],
    ['bc', 'a'],
  ])('a configured stream is created on the side %s, and %s refuses its messages', (larger, smaller) => {
    const cluster = split(larger, smaller).configure(stream)
    expect([cluster.send(larger[0]!, ['stored']), cluster.send(smaller, ['refused'])]).toEqual([[0], [0x97]])
    expect(cluster.consume(smaller, stream).granted).toBe(0x80)
    heal(cluster)
    expect([cluster.hostsOf(stream).length, read(cluster, smaller)]).toEqual([1, ['0 stored']])
  })

  test('only a client of the majority creates a stream', () => {
    const cluster = split('bc', 'a')
    expect(['a', 'b'].map((node) => cluster.consume(node, `${stream}/t/#`).granted)).toEqual([0x80, 1])
  })

  test('the smaller side keeps the messages for a stream of the admin API, which takes each once', slow, async () => {
    const cluster = new DestinationCluster('abcde')
    // So the messages of the other side also come directly.
    cluster.persistentSubscriber('a', 'device', 't/#').disconnect()
    cluster.run(1000)
    separate(cluster, 'abc', 'de')
    const [larger, smaller] = [define(cluster, 'a'), define(cluster, 'd')]
    expect([larger.show('s').state, smaller.show('s').state]).toEqual(['active', 'pending'])
    expect(smaller.list({ limit: 10 } as never).items).toMatchObject([{ name: 's', state: 'pending' }])
    await expect(smaller.delete('s')).rejects.toMatchObject({ code: 'pending' })
    expect(['a', 'd', 'e'].flatMap((node) => cluster.send(node, [node]))).toEqual([0, 0, 0])
    cluster.powerCycle('d')
    cluster.run(3000)
    cluster.send('d', ['restarted'])
    heal(cluster)
    cluster.send('e', ['after'])
    const texts = read(cluster, 'e', 1).map((line) => line.slice(2))
    expect([cluster.hostsOf(stream), texts.sort()]).toEqual([['a'], ['after', 'd', 'e', 'restarted']])
    expect(cluster.machine('d').broker.destinations.pending.own.size).toBe(0)
    expect(cluster.machine('a').store.table('early-messages', jsonCodec()).size).toBe(0)
    cluster.audit()
  })

  test('a pending stream that no other node has created gets its messages afterwards', () => {
    const cluster = split('a', 'b')
    define(cluster, 'b')
    cluster.send('b', ['kept'])
    heal(cluster)
    expect([cluster.hostsOf(stream), read(cluster, 'a')]).toEqual([['b'], ['0 kept']])
  })

  test.each(coveringPairs(['d', 'c'], [false, true]))(
    'no new message overtakes those that %s has kept, restarted: %s',
    slow,
    (node, restarts) => {
      const cluster = split('ab', 'cd')
      define(cluster, 'd')
      cluster.send(node, ['kept'])
      if (restarts) cluster.powerCycle(node)
      cluster.run(3000)
      const publisher = cluster.client(node, 'fast')
      const texts = new Map<number, string>()
      cluster.heal()
      for (let left = 50; left > 0; left -= cluster.hostsOf(stream).length) {
        texts.set(publisher.publish('t/1', `${texts.size}`, 1), `${texts.size}`)
        cluster.run(5)
      }
      cluster.run(2000)
      const accepted = publisher.acked.filter(({ reason }) => reason < 0x80).map(({ id }) => texts.get(id))
      expect(read(cluster, 'a').map((line) => line.split(' ')[1])).toEqual(['kept', ...accepted])
      expect(cluster.send(node, ['after'])).toEqual([0])
    },
  )

  test('no new message overtakes those that a node has kept if it restarts after the stream was pending', slow, () => {
    const cluster = split('ab', 'cd')
    define(cluster, 'd')
    cluster.send('c', ['kept'])
    // It learns of the stream and cannot pass the message on.
    separate(cluster, 'c', 'd').heal()
    cluster.partition(['c'], ['d'])
    cluster.run(20_000)
    expect([cluster.hostsOf(stream), cluster.machine('c').broker.destinations.pending.filters]).toEqual([['d'], []])
    cluster.powerCycle('c')
    cluster.run(8000)
    expect(cluster.send('c', ['early'])).toEqual([0])
    heal(cluster)
    cluster.send('c', ['after'])
    expect(read(cluster, 'a')).toEqual(['0 kept', '1 early', '2 after'])
  })

  test.each([
    ['c', 'a', ['c']],
    ['c', undefined, ['c']],
    ['a', 'c', ['a']],
  ])('a change of `node` from %s to %s creates no second part', slow, (first, second, hosts) => {
    const cluster = split('ab', 'c').configure(stream, { node: first }).configure(stream, { node: second })
    for (const node of ['a', 'c']) cluster.powerCycle(node)
    cluster.run(8000)
    expect(cluster.hostsOf(stream)).toEqual(hosts)
    cluster.send(first, ['m'])
    heal(cluster)
    expect([cluster.hostsOf(stream), read(cluster, 'b')]).toEqual([[second ?? first], ['0 m']])
  })

  test('a node that is named after a majority may have created the stream waits', slow, () => {
    const cluster = split('ab', 'c').configure(stream).configure(stream, { node: 'c' })
    expect(cluster.hostsOf(stream)).toEqual([expect.stringMatching(/a|b/)])
  })

  test('nodes that join the smaller side do not make it a majority', slow, () => {
    const cluster = split('ab', 'c')
    cluster.partition(['a', 'b'], ['d', 'e'])
    for (const node of ['d', 'e']) cluster.add(node, ['c'])
    cluster.run(8000)
    expect(cluster.configure(stream, {}, 12_000).hostsOf(stream)).toEqual([expect.stringMatching(/a|b/)])
  })
})

test.each([undefined, 'd'])('a node that joins a node that is starting creates no second part; node: %s', (node) => {
  const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' }, 1000)
  cluster.crash('a')
  cluster.configure(stream, { node }, 500).crash('b')
  cluster.restart('b')
  cluster.add('d', ['b'])
  cluster.run(12_000)
  expect(cluster.hostsOf(stream)).toEqual(['a'])
})

test.each([undefined, 'b'])('a replaced node that reaches no other creates nothing; node: %s', slow, (node) => {
  const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' }, 1000)
  cluster.crash('b')
  cluster.machine('b').replaceDisk()
  cluster.partition(['a'], ['b'])
  cluster.configure(stream, { node }, 0).restart('b')
  cluster.run(10_000)
  expect(cluster.hostsOf(stream)).toEqual(['a'])
})

test.each([0, 1, 2, 3, 4])('nodes that define a stream %i ms apart create it once', (ms) => {
  const cluster = new DestinationCluster('abc')
  cluster.run(1000)
  for (const node of 'cba') {
    const { broker, process } = cluster.machine(node)
    process.enter(() => broker.destinations.pending.define(stream, streamDefaults, () => {}))
    cluster.run(ms)
  }
  cluster.run(1000)
  expect(cluster.hostsOf(stream)).toHaveLength(1)
})

describe('a stream that is created again', () => {
  test('continues after the offsets of a deleted one, also on another node', () => {
    const cluster = new DestinationCluster('ab')
    define(cluster, 'a')
    cluster.send('a', ['old', 'old'])
    cluster.machine('a').broker.destinations.delete(stream)
    cluster.run(500)
    define(cluster, 'b')
    cluster.send('a', ['new'])
    expect([0, 1, 2].map((from) => read(cluster, 'a', from))).toEqual([['2 new'], ['2 new!'], ['2 new']])
  })

  test('begins above the offsets of one that was lost, each time', slow, () => {
    const cluster = new DestinationCluster('abc', { keeps: { checkpointBytes: 512 } }).configure(stream, { node: 'b' })
    const losses = bySize(3, 5)
    for (let lost = 1; lost <= losses; lost++) {
      cluster.send('a', ['old'])
      evict(cluster, 'b', 'a')
      cluster.machine('b').replaceDisk()
      cluster.restart('b')
      cluster.run(3000)
      cluster.withSmallTail(stream).send('a', ['0', '1', '2', '3'])
      cluster.powerCycle('b')
      const first = lost * 1e9
      const lines = ['0!', '1', '2', '3'].map((text, at) => `${first + at} ${text}`)
      expect(read(cluster, 'c', first - 1e9 + 1)).toEqual(lines)
    }
    cluster.configure(stream, { node: 'c' }).send('a', ['moved'])
    cluster.powerCycle('c')
    const last = losses * 1e9 + 3
    expect(read(cluster, 'a', last)).toEqual([`${last} 3`, `${last + 1} moved`])
  })

  test('takes the new messages if the evicted node returns with the old one', slow, () => {
    const cluster = new DestinationCluster('abc').configure(stream, { node: 'b' }).configure(stream)
    cluster.send('a', ['old'])
    evict(cluster, 'b', 'a')
    cluster.restart('b')
    cluster.run(8000)
    cluster.send('a', ['new'])
    expect(read(cluster, 'a').sort()).toEqual(['0 old', '1000000000 new'])
  })

  test('continues after a deleted one whose row was merged with those of many others', () => {
    const ranges = new StreamRanges(new ReplicatedTables(new MemoryStore(), alone, { wall: () => 0 }))
    for (let at = 0; at <= 10_000; at++) ranges.deleted(`$stream/${at}`, 0, at === 3 ? 77 : 1)
    expect([ranges.rows.size, ranges.next('$stream/3')]).toEqual([5002, { generation: 1, first: 77 }])
  })

  test('takes no malformed range from another node', () => {
    const { rows } = new StreamRanges(new ReplicatedTables(new MemoryStore(), alone, { wall: () => 0 }))
    expect(() => rows.receive('$stream/s', { generation: 1, end: '5', isDeleted: true } as never)).toThrow('at $.end')
    expect(rows.size).toBe(0)
  })
})

test.each([queue, stream])('a node that has missed an eviction puts a message into %s once', slow, (address) => {
  const cluster = new DestinationCluster('abcd').configure(address, { node: 'b' }).configure(address)
  for (const node of ['a', 'd']) cluster.persistentSubscriber(node, node, 't/#').disconnect()
  cluster.crash('b')
  separate(cluster, 'ad', 'c').send('c', ['0', '1'])
  cluster.node('a').evict('b')
  cluster.run(8000)
  heal(cluster)
  expect(cluster.consume('c', address, { with: { 'stream-offset': 'earliest' } }).texts).toEqual(['0', '1'])
})

test.each([queue, stream])('SUBACK warns on each node of a filter that %s does not have', (address) => {
  const cluster = new DestinationCluster('ab').configure(address)
  const warnings: unknown[] = []
  for (const node of 'ab') {
    const client = cluster.client(node, node)
    client.onPacket = (packet) => {
      if (packet.cmd === 'suback') warnings.push(packet.properties?.userProperties?.['filter-warning'])
    }
    client.subscribe(`${address}/+/other`, 1)
    cluster.run(500)
  }
  expect(warnings).toEqual(Array(2).fill(expect.stringContaining(`${address} has the filter t/#`)))
})

test.for([
  [false, ['before', 'after']],
  [true, ['after']],
] as const)(
  'a reader whose session is unreachable keeps its offset, except with a clean start: %s',
  ([clean, texts]) => {
    const cluster = new DestinationCluster('abc', { settings: { absentOwner: 'fresh' } }).configure(stream, {
      node: 'c',
    })
    const session = { id: 'r', clean: false, expirySeconds: 1000 }
    cluster.consume('a', stream, session).disconnect()
    cluster.run(1000)
    cluster.send('c', ['before'])
    separate(cluster, 'a', 'bc')
    const reader = cluster.consume('b', stream, { ...session, clean })
    cluster.send('c', ['after'])
    expect(reader.texts).toEqual(texts)
  },
)
