import { describe, expect, test } from 'vitest'
import type { DrainProgress } from '../../src/cluster/drain.ts'
import { configOf } from './support/node.ts'
import { TestCluster } from './support/test-cluster.ts'
import { missed } from '../support/missed.ts'

const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, i) => String(from + i))
const persistent = { clean: false, expirySeconds: 10_000 }

/** Drains a node. @returns the final result */
function drain(cluster: TestCluster, name: string, rate = 1000): { told: DrainProgress | undefined } {
  const result: { told: DrainProgress | undefined } = { told: undefined }
  expect(cluster.node(name).drain(rate, (drained) => (result.told = drained))).toBe(true)
  return result
}

const owners = (cluster: TestCluster, id: string) =>
  [...cluster.machines.values()].filter(({ broker, isUp }) => isUp && broker.sessions.get(id)).map(({ name }) => name)

describe('clients', () => {
  test('are disconnected at the configured rate, with the other nodes in turn as server reference', () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    const clients = numbers(20).map((id) => cluster.client('a', id, { ...persistent, version: id === '7' ? 4 : 5 }))
    drain(cluster, 'a', 5)
    cluster.run(1050)
    const away = clients.filter(({ state }) => state === 'closed').length
    expect(away).toBeGreaterThanOrEqual(4)
    expect(away).toBeLessThanOrEqual(6)
    cluster.until(() => clients.every(({ state }) => state === 'closed'))
    const told = clients.filter(({ id }) => id !== '7')
    expect(new Set(told.map(({ reason }) => reason))).toEqual(new Set([0x9d]))
    expect(new Set(told.map(({ reference }) => reference))).toEqual(new Set(['b.example:1883', 'c.example:1883']))
    cluster.audit()
  })

  test('that connect are refused, with a server reference', () => {
    const cluster = new TestCluster(['a', 'b'])
    drain(cluster, 'a')
    const [five, three] = [cluster.dial('a', 'x', persistent), cluster.dial('a', 'y', { version: 4 })]
    cluster.run(100)
    expect([five.state, five.reason, five.reference]).toEqual(['closed', 0x9d, 'b.example:1883'])
    // It gets no CONNACK.
    expect([three.state, three.reason]).toEqual(['closed', 0])
    expect(cluster.node('b').status()[1]).toMatchObject({ node: 'a', draining: true })
  })

  test('take their sessions with them', () => {
    const cluster = new TestCluster(['a', 'b'])
    const first = cluster.persistentSubscriber('a', 's', 't')
    const result = drain(cluster, 'a')
    cluster.until(() => first.state === 'closed')
    const second = cluster.client('b', 's', persistent)
    expect(second.present).toBe(true)
    cluster.until(() => result.told !== undefined)
    expect(result.told).toMatchObject({ done: true, remaining: 0, waiting: [] })
    cluster.audit()
  })
})

describe('sessions', () => {
  test('drop expired messages at the new node, also if no client connects', () => {
    const cluster = new TestCluster(['a', 'b'])
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    const publisher = cluster.client('b', 'p')
    for (const expiry of [30, 20, 40]) publisher.publish('t', 'short', 2, { expiry })
    publisher.publish('t', 'long', 2)
    cluster.run(1000)
    const result = drain(cluster, 'a')
    cluster.until(() => result.told !== undefined)
    const { broker } = cluster.machine('b')
    expect(broker.pending).toBe(4)
    cluster.run(60_000)
    expect([broker.pending, missed(broker.ledger, 'expired')]).toEqual([1, 3])
    cluster.audit()
  })

  test('move to the other nodes with all their state', () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    for (const id of numbers(30)) cluster.persistentSubscriber('a', id, `t/${id}`).disconnect()
    const half = cluster.client('a', 'half', { ...persistent, acks: false })
    cluster.subscribe(half, 'half')
    const publisher = cluster.client('b', 'p')
    cluster.publish(publisher, 'half', ['one', 'two'], 2)
    cluster.until(() => half.received.length === 2)
    half.drop()
    for (const id of numbers(30)) cluster.publish(publisher, `t/${id}`, numbers(5), 2)
    const result = drain(cluster, 'a')
    for (const id of numbers(30)) publisher.publish(`t/${id}`, 'late', 1)
    cluster.until(() => result.told !== undefined, 20_000)
    expect(result.told).toEqual({ done: true, moved: 31, remaining: 0, waiting: [] })
    const at = numbers(30).flatMap((id) => owners(cluster, id))
    expect(new Set(at)).toEqual(new Set(['b', 'c']))
    cluster.node('a').leave()
    cluster.crash('a')
    for (const id of numbers(30)) {
      const client = cluster.client('b', id, persistent)
      cluster.until(() => client.received.length >= 6)
      expect([client.present, client.texts]).toEqual([true, [...numbers(5), 'late']])
    }
    const back = cluster.client('c', 'half', persistent)
    cluster.until(() => back.received.length === 2)
    expect(back.received.map(({ text, dup }) => [text, dup])).toEqual([
      ['one', true],
      ['two', true],
    ])
    cluster.audit()
  })

  test('keep their expiry: they end at the new node, and the will is published once', () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    const watcher = cluster.client('c', 'watcher')
    cluster.subscribe(watcher, 'will')
    const will = { topic: 'will', payload: 'gone', delaySeconds: 30 }
    cluster.client('a', 's', { clean: false, expirySeconds: 60, will }).drop()
    cluster.run(20_000)
    const result = drain(cluster, 'a')
    cluster.until(() => result.told !== undefined)
    cluster.node('a').leave()
    cluster.crash('a')
    expect([owners(cluster, 's').length, watcher.texts]).toEqual([1, []])
    cluster.run(12_000)
    expect(watcher.texts).toEqual(['gone'])
    cluster.run(30_000)
    expect([owners(cluster, 's'), watcher.texts]).toEqual([[], ['gone']])
    cluster.audit()
  })

  test('move to the remaining node when one of two crashes meanwhile', () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    for (const id of numbers(100)) cluster.persistentSubscriber('a', id, 't').disconnect()
    cluster.publish(cluster.client('b', 'p'), 't', ['x'], 2)
    const result = drain(cluster, 'a')
    cluster.run(60)
    cluster.crash('c')
    cluster.until(() => result.told !== undefined, 60_000)
    // The crashed node may have stored messages for them.
    expect(result.told).toMatchObject({
      done: false,
      remaining: 0,
      unmoved: [expect.stringMatching(/be waiting on c,/)],
    })
    cluster.restart('c')
    cluster.run(5000)
    for (const id of numbers(100)) expect([id, owners(cluster, id).length]).toEqual([id, 1])
  })
})

test('a node that has left restores nothing that others have taken over, however soon its process is killed', () => {
  for (let atMs = 0; atMs < 100; atMs += 10) {
    const cluster = new TestCluster(['a', 'b'], { joinsAll: true })
    const client = cluster.persistentSubscriber('b', 's', 't')
    // The drain disconnects its first client at once, and the next one after ten seconds.
    cluster.client('a', 'first')
    const publisher = cluster.client('a', 'p')
    const result = drain(cluster, 'a', 0.1)
    cluster.run(atMs)
    for (const text of numbers(5)) publisher.publish('t', text, 2)
    cluster.until(() => client.texts.length === 5)
    publisher.drop()
    cluster.until(() => result.told !== undefined)
    expect(result.told).toMatchObject({ done: true })
    cluster.node('a').leave()
    cluster.crash('a')
    cluster.run(1000)
    cluster.restart('a')
    cluster.run(5000)
    expect({ atMs, texts: client.texts }).toEqual({ atMs, texts: numbers(5) })
  }
})

describe('what cannot move', () => {
  test('without other nodes everything stays', () => {
    const cluster = new TestCluster(['a', 'b'])
    cluster.crash('b')
    cluster.until(() => [...cluster.node('a').reachable()].length === 0)
    expect(cluster.node('a').drain(100, () => {})).toBe(false)
    expect(cluster.node('a').draining).toBe(false)
  })

  test('messages for an unreachable node keep the node running, and it reports this; it can leave when that node returns', () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    cluster.persistentSubscriber('c', 's', 't').disconnect()
    cluster.crash('c')
    cluster.until(() => cluster.node('a').membership.state('c') === 'dead')
    cluster.publish(cluster.client('a', 'p'), 't', numbers(3))
    const first = drain(cluster, 'a')
    cluster.until(() => first.told !== undefined)
    expect(first.told).toEqual({ done: false, moved: 0, remaining: 0, waiting: [{ node: 'c', messages: 3 }] })
    cluster.restart('c')
    cluster.run(3000)
    const second = drain(cluster, 'a')
    cluster.until(() => second.told !== undefined)
    expect(second.told).toMatchObject({ done: true })
    const client = cluster.client('b', 's', persistent)
    cluster.until(() => client.received.length === 3)
    expect(client.texts).toEqual(numbers(3))
  })

  test('when the last other node crashes, the sessions stay, and the node reports this', () => {
    const cluster = new TestCluster(['a', 'b'])
    for (const id of numbers(10)) cluster.persistentSubscriber('a', id, 't').disconnect()
    const result = drain(cluster, 'a')
    cluster.crash('b')
    cluster.until(() => result.told !== undefined, 60_000)
    expect(result.told).toMatchObject({ done: false, moved: 0, remaining: 10 })
  })

  test.each([
    { full: ['b', 'c'], told: { done: false, moved: 0, remaining: 10, waiting: [] } },
    { full: ['b'], told: { done: true, moved: 10, remaining: 0, waiting: [] } },
  ])('sessions do not move to nodes that are short of memory: $full', ({ full, told }) => {
    const limitBytes = 2 ** 28
    const short = new Set<string>()
    const cluster = new TestCluster(['a', 'b', 'c'], {
      configOf: () => ({ ...configOf({}, 'fsync'), memory: { limitBytes } }),
      gaugeOf: (node) => ({
        read: () => {
          const bytes = short.has(node) ? 0.8 * limitBytes : 0
          return { residentBytes: bytes, usefulBytes: bytes, heapShare: 0 }
        },
        collect() {},
      }),
    })
    for (const id of numbers(10)) cluster.persistentSubscriber('a', id, 't').disconnect()
    cluster.publish(cluster.client('a', 'p'), 't', ['kept'])
    for (const node of full) short.add(node)
    cluster.run(3000)
    const first = drain(cluster, 'a')
    cluster.until(() => first.told !== undefined)
    expect(first.told).toEqual(told)
    short.clear()
    const second = drain(cluster, 'a')
    cluster.until(() => second.told !== undefined)
    expect(second.told).toMatchObject({ done: true })
    const client = cluster.client('b', '0', persistent)
    cluster.until(() => client.texts.includes('kept'))
    cluster.audit()
  })

  test('an empty node reports a failure if another node does not confirm the end of the drain', () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    cluster.machine('c').disk.capacity = 0
    cluster.persistentSubscriber('b', 's', 't')
    cluster.run(1000)
    const result = drain(cluster, 'a')
    cluster.until(() => result.told !== undefined, 60_000)
    expect(result.told).toMatchObject({ done: false, remaining: 0, waiting: [], unmoved: [expect.any(String)] })
  })

  test('an empty node reports a failure if it is stopped before the end of the drain', () => {
    const cluster = new TestCluster(['a', 'b'])
    const result = drain(cluster, 'a')
    cluster.node('a').stop()
    expect(result.told).toMatchObject({ done: false, remaining: 0, waiting: [], unmoved: [expect.any(String)] })
  })
})
