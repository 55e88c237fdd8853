import { describe, expect, test } from 'vitest'
import { lostSessionAlarms } from '../../../src/admin/alarms/lost-sessions.ts'
import { lostSessionMs } from '../../../src/cluster/forwarding/lost-subscribers.ts'
import { backlogKey } from '../../../src/cluster/gossip/keys.ts'
import { DestinationCluster, persistent } from '../../destinations/destination-cluster.ts'
import type { TestClusterOptions } from '../support/test-cluster.ts'

// Node b loses its sessions. Messages are published only afterwards.

const hourMs = 3_600_000
const ways = ['evicted', 'empty'] as const

function subscribe(cluster: DestinationCluster, node: string, id: string, filter: string): string[] {
  const client = cluster.persistentSubscriber(node, id, filter)
  cluster.run(3000)
  client.disconnect()
  cluster.run(500)
  return client.texts
}

/** @param sessions the filter of each client id */
function lose(
  how: (typeof ways)[number],
  sessions: Record<string, string>,
  options?: TestClusterOptions,
): DestinationCluster {
  const cluster = new DestinationCluster('abc', options)
  for (const [id, filter] of Object.entries(sessions)) subscribe(cluster, 'b', id, filter)
  cluster.crash('b')
  cluster.machine('b').replaceDisk()
  cluster.run(3000)
  if (how === 'evicted') cluster.machine('a').process.enter(() => cluster.node('a').evict('b'))
  cluster.run(1000)
  cluster.restart('b')
  cluster.run(6000)
  return cluster
}

function pass(cluster: DestinationCluster, ms: number): void {
  cluster.time.stall(ms)
  cluster.run(15_000)
}

function letters(cluster: DestinationCluster): string[] {
  return ['a', 'b', 'c'].flatMap((node) => {
    const { deadLetters } = cluster.machine(node).broker.parts
    return [...deadLetters.numbers()].map((seq) => Buffer.from(deadLetters.letter(seq)!.message.payload()).toString())
  })
}

function alarms(cluster: DestinationCluster): string[] {
  const waits = ['a', 'b', 'c'].flatMap((node) => cluster.node(node).lostSubscribers.waits())
  return lostSessionAlarms(waits).map(({ text }) => text)
}

describe.each(ways)('a node that is %s', (how) => {
  test.each([
    ['t/#', 'a'],
    ['t/#', 'b'],
    ['$share/g/t/#', 'c'],
  ])('a client that subscribes to %s on %s hours later gets the messages of all nodes', (filter, home) => {
    const cluster = lose(how, { device: filter })
    for (const node of 'abc') expect(cluster.send(node, [`${node}1`])).toEqual([0])
    pass(cluster, 12 * hourMs)
    for (const node of 'abc') cluster.powerCycle(node)
    for (const node of 'abc') cluster.send(node, [`${node}2`])
    expect(alarms(cluster)).toEqual(
      Array(3).fill('2 messages kept for 1 session that node b has lost, for another 36 hours'),
    )
    expect(subscribe(cluster, home, 'device', filter).sort()).toEqual(['a1', 'a2', 'b1', 'b2', 'c1', 'c2'])
    cluster.send('a', ['direct'])
    expect(alarms(cluster)).toEqual([])
    cluster.audit()
    pass(cluster, lostSessionMs)
    // The new session has expired with this message. None of the kept ones is left.
    expect(letters(cluster)).toEqual(['direct'])
  })

  test('other clients get nothing, and the wait ends with dead letters', () => {
    const cluster = lose(how, { device: 't/#', worker: '$share/g/t/#' })
    cluster.powerCycle('c')
    cluster.send('c', ['kept'])
    cluster.powerCycle('c')
    const stranger = cluster.client('a', 'stranger', { clean: false, expirySeconds: 1 })
    cluster.subscribe(stranger, 't/#')
    cluster.run(3000)
    stranger.disconnect()
    pass(cluster, lostSessionMs - hourMs)
    expect([stranger.texts, letters(cluster)]).toEqual([[], []])
    pass(cluster, hourMs)
    expect([letters(cluster), alarms(cluster)]).toEqual([['kept', 'kept'], []])
    expect(cluster.send('c', ['late'])).toEqual([0x10])
  })

  test.each([
    ['its own filter', 't/b', 0],
    ['the same filter', 't/a', 2],
  ])('after one client has returned, messages are still kept only for a sleeping one with %s', (_, filter, kept) => {
    const cluster = lose(how, { awake: 't/a', asleep: filter })
    cluster.send('c', ['1'])
    expect(subscribe(cluster, 'a', 'awake', 't/a')).toEqual(['1'])
    cluster.send('c', ['2'])
    expect(
      cluster
        .node('c')
        .lostSubscribers.waits()
        .map(({ messages }) => messages),
    ).toEqual(kept ? [kept] : [])
    expect(subscribe(cluster, 'a', 'asleep', filter)).toEqual(['1', '2'].slice(0, kept))
    expect(alarms(cluster)).toEqual([])
  })
})

test('at the limit, the oldest messages become dead letters, and no publisher is rejected', () => {
  const cluster = lose('evicted', { device: 't/#' }, { settings: { handoffMessages: 3 } })
  for (const text of '12345678') {
    expect(cluster.send('c', [text])).toEqual([0])
    cluster.run(200)
  }
  expect([letters(cluster), subscribe(cluster, 'a', 'device', 't/#')]).toEqual([[...'12345'], [...'678']])
})

test.each([1, 2] as const)('a client that returns during a stream of QoS %i messages misses none', (qos) => {
  const cluster = lose('evicted', { device: 't/#' })
  const publisher = cluster.client('c', 'publisher')
  const sent: string[] = []
  const publishFor = (count: number): void => {
    for (let i = 0; i < count; i++) {
      sent.push(String(sent.length))
      cluster.publish(publisher, 't/a', sent.slice(-1), qos)
      cluster.run(200)
    }
  }
  publishFor(10)
  const device = cluster.persistentSubscriber('a', 'device', 't/#')
  publishFor(15)
  // QoS 1 allows duplicates.
  const received = qos === 1 ? [...new Set(device.texts)] : device.texts
  expect(received.toSorted()).toEqual(sent.toSorted())
})

test('a session that began while its node was down gets what waited for the old one', () => {
  const cluster = new DestinationCluster('abc', { settings: { absentOwner: 'fresh' } })
  subscribe(cluster, 'b', 'device', 't/#')
  cluster.crash('b')
  cluster.run(15_000)
  cluster.send('c', ['waiting'])
  expect(subscribe(cluster, 'a', 'device', 't/#')).toEqual([])
  cluster.machine('a').process.enter(() => cluster.node('a').evict('b'))
  cluster.run(3000)
  cluster.send('c', ['direct'])
  const device = cluster.client('a', 'device', persistent)
  cluster.run(1000)
  expect([device.texts, cluster.node('c').lostSubscribers.waits()]).toEqual([['waiting', 'direct'], []])
})

describe.each(ways)('a client has a new session before its node is %s', (how) => {
  /** Nodes a and c publish throughout, and both forward to a because of another subscriber. */
  function replaceSession(qos: 1 | 2, subscribedQos: 0 | 2 = 2) {
    const cluster = new DestinationCluster('abc', { settings: { absentOwner: 'fresh' } })
    for (const [id, filter] of Object.entries({ device: 't/#', asleep: 'u/#' })) subscribe(cluster, 'b', id, filter)
    cluster.persistentSubscriber('a', 'bystander', 't/#')
    cluster.crash('b')
    cluster.run(15_000)
    const publishers = ['a', 'c'].map((node) => cluster.client(node, `publisher-${node}`))
    const sent: string[] = []
    const publishFor = (rounds: number): void => {
      for (let round = 0; round < rounds; round++) {
        for (const publisher of publishers) {
          sent.push(String(sent.length))
          cluster.publish(publisher, 't/a', sent.slice(-1), qos)
        }
        cluster.run(200)
      }
    }
    publishFor(3)
    const device = cluster.client('a', 'device', persistent)
    publishFor(3)
    cluster.subscribe(device, 't/#', subscribedQos)
    publishFor(3)
    const loseNode = (): void => {
      if (how === 'evicted') return void cluster.machine('a').process.enter(() => cluster.node('a').evict('b'))
      cluster.machine('b').replaceDisk()
      cluster.restart('b')
    }
    return { cluster, device, sent, publishFor, loseNode }
  }

  test.each([
    [1, 'a'],
    [2, 'a'],
    [2, 'c'],
  ] as const)('it receives each QoS %i message once, on node %s', (qos, home) => {
    const { cluster, device, sent, publishFor, loseNode } = replaceSession(qos)
    device.disconnect()
    const resumed = cluster.client(home, 'device', persistent)
    publishFor(3)
    loseNode()
    publishFor(30)
    expect([...device.texts, ...resumed.texts].sort()).toEqual(sent.toSorted())
    expect([letters(cluster), alarms(cluster)]).toEqual([[], []])
    // Otherwise no duplicate filter in the cluster would end.
    for (const node of 'ac') expect(cluster.node(node).gossip.own.get(backlogKey)).toBe(0)
    cluster.audit()
  })

  test('with a QoS 0 subscription, which has no record of its messages, they become dead letters at once', () => {
    const { cluster, device, sent, loseNode } = replaceSession(2, 0)
    loseNode()
    cluster.run(8000)
    expect([device.texts, letters(cluster).sort(), alarms(cluster)]).toEqual([sent.slice(-6), sent.toSorted(), []])
  })

  test('a node that restarts before the delivery sends no second copy', () => {
    const { cluster, device, sent, loseNode } = replaceSession(2)
    loseNode()
    cluster.until(() => cluster.node('c').lostSubscribers.waits().length > 0)
    cluster.powerCycle('c')
    cluster.run(8000)
    expect(device.texts).toEqual([...new Set(device.texts)])
    expect(new Set([...device.texts, ...letters(cluster)])).toEqual(new Set(sent))
  })
})

test('messages become dead letters as soon as no session is missing', () => {
  const cluster = lose('evicted', { device: 't/#' })
  cluster.send('c', ['kept'])
  expect(subscribe(cluster, 'a', 'device', 'other')).toEqual([])
  expect([letters(cluster), alarms(cluster)]).toEqual([['kept'], []])
})
