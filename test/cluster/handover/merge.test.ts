import { describe, expect, test, vi } from 'vitest'
import type { DrainProgress } from '../../../src/cluster/drain.ts'
import { packetIdCount, packetIdOf } from '../../../src/sessions/ring.ts'
import { SimulationRandom } from '../../sim/random.ts'
import type { SessionOptions, TestClient } from '../support/client.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'
import { everyNth } from '../../support/selection.ts'

// Sessions of one client id on nodes that cannot reach each other. Each case runs in both directions, so either session wins.

const persistent = { clean: false, expirySeconds: 10_000 }
const clean = { ...persistent, clean: true }
const directions = [
  ['a', 'b'],
  ['b', 'a'],
] as const

function parted(options: TestClusterOptions = {}, nodes = ['a', 'b']): TestCluster {
  const cluster = new TestCluster(nodes, { joinsAll: true, ...options })
  cluster.persistentSubscriber('a', 'watcher', 'out').disconnect()
  isolate(cluster, 'b')
  return cluster
}

function isolate(cluster: TestCluster, node: string): void {
  cluster.run(500)
  cluster.partition(
    [node],
    [...cluster.machines.keys()].filter((other) => other !== node),
  )
  cluster.run(10_000)
}

function heal(cluster: TestCluster): void {
  cluster.heal()
  cluster.run(15_000)
}

function restart(cluster: TestCluster, node: string): void {
  cluster.run(500)
  cluster.crash(node, 'power')
  cluster.restart(node)
  cluster.until(() => cluster.machine(node).ready)
}

/** What a session receives when its client connects. */
function collect(cluster: TestCluster, node: string, id = 's'): string[] {
  const client = cluster.client(node, id, persistent)
  cluster.run(1000)
  client.disconnect()
  return client.texts.sort()
}

function publish(cluster: TestCluster, node: string, topic: string, ...texts: string[]): void {
  cluster.publish(cluster.client(node, `p-${node}`), topic, texts, 2)
}

function dropAt(cluster: TestCluster, client: TestClient, cmd: string): void {
  client.onPacket = (packet) => packet.cmd === cmd && client.drop()
  cluster.until(() => client.state === 'closed')
}

describe.each(directions)('packet ids of the client, held on %s', (one, other) => {
  /** The session on `one` holds the packet id 1. */
  function holding(options: SessionOptions = persistent): TestCluster {
    const cluster = parted()
    cluster.client(other, 's', options).drop()
    const client = cluster.client(one, 's', options)
    client.publish('out', 'first', 2)
    dropAt(cluster, client, 'pubrec')
    return cluster
  }

  function send(cluster: TestCluster, node: string, text: string, dup: boolean, version: 4 | 5 = 5): void {
    const client = cluster.client(node, 's', { ...persistent, version })
    client.publish('out', text, 2, { dup })
    dropAt(cluster, client, 'pubcomp')
  }

  test.each([
    ['another message', 'second', false, ['first', 'second']],
    ['another message whose first PUBLISH was lost', 'second', true, ['first', 'second']],
    ['a new message with the same payload', 'first', false, ['first', 'first']],
    ['the repeated message', 'first', true, ['first']],
  ])('after the merge, a restart and a move: %s', { tags: ['slow'] }, (_, text, dup, expected) => {
    for (const [node, version] of everyNth(
      [
        ['a', 4],
        ['b', 5],
      ] as const,
      2,
      one === 'a' ? 1 : 0,
    )) {
      const cluster = holding({ ...persistent, version })
      heal(cluster)
      for (const name of ['a', 'b']) restart(cluster, name)
      cluster.run(2000)
      send(cluster, node, text, dup, version)
      expect(collect(cluster, 'a', 'watcher')).toEqual(expected)
    }
  })

  test.each([
    ['another message', 'second', ['first', 'second']],
    ['the message, repeated without DUP', 'first', ['first']],
  ])('during the partition, after a restart: %s', (_, text, expected) => {
    const cluster = holding()
    restart(cluster, one)
    send(cluster, one, text, false)
    heal(cluster)
    expect(collect(cluster, 'a', 'watcher')).toEqual(expected)
  })
})

describe.each(directions)('packet ids of the broker, in flight on %s', (one, other) => {
  /** A receiver that ignores a PUBLISH whose packet id it holds, over all its connections. */
  class Receiver {
    readonly held = new Set<number>()
    readonly texts: string[] = []

    connect(cluster: TestCluster, node: string, dropsAt?: string, acks = true): void {
      const client = cluster.dial(node, 's', { ...persistent, acks })
      client.onPacket = (packet) => {
        if (packet.cmd === 'publish' && !this.held.has(packet.messageId!)) this.texts.push(String(packet.payload))
        if (packet.cmd === 'publish') this.held.add(packet.messageId!)
        if (packet.cmd === dropsAt) client.drop()
        else if (packet.cmd === 'pubrel') this.held.delete(packet.messageId!)
      }
      cluster.run(1000)
    }
  }

  function inFlight(dropsAt: string, prepare: (cluster: TestCluster) => void = () => {}) {
    const cluster = parted()
    cluster.persistentSubscriber(other, 's', 'other').disconnect()
    cluster.persistentSubscriber(one, 's', 'one').disconnect()
    prepare(cluster)
    publish(cluster, one, 'one', 'in flight')
    const receiver = new Receiver()
    receiver.connect(cluster, one, dropsAt)
    return { cluster, receiver }
  }

  test.each(['publish', 'pubrel'])(
    'a delivery that was interrupted at %s is completed once',
    { tags: ['slow'] },
    (dropsAt) => {
      for (const isOnline of [false, true]) {
        const { cluster, receiver } = inFlight(dropsAt)
        publish(cluster, other, 'other', 'queued')
        if (isOnline) receiver.connect(cluster, other)
        heal(cluster)
        if (!isOnline) for (const node of ['a', 'b']) restart(cluster, node)
        if (receiver.held.size > 0 && cluster.machine(other).broker.sessions.online < 2)
          receiver.connect(cluster, other)
        expect([receiver.texts.sort(), [...receiver.held]]).toEqual([['in flight', 'queued'], []])
        cluster.audit()
      }
    },
  )

  test('a queued message with the same packet id is not lost', () => {
    const { cluster, receiver } = inFlight('pubrel', (cluster) => {
      const [first, second] = [one, other].map((node) => cluster.machine(node).broker.sessions.get('s')!.openOutbox())
      second!.startAt(packetIdCount + packetIdOf(first!.next) - 1, 0)
    })
    publish(cluster, other, 'other', 'queued')
    heal(cluster)
    receiver.connect(cluster, other)
    expect([receiver.texts, [...receiver.held]]).toEqual([['in flight', 'queued'], []])
  })

  test('a message that arrives during the merge takes no id of a delivery that must be read from the disk', () => {
    const cluster = parted({ keeps: { segmentBytes: 16_384, cacheBytes: 8192 } })
    for (const node of [one, other]) cluster.persistentSubscriber(node, 's', node).disconnect()
    const inFlight = Array.from({ length: 6 }, (_, at) => `in flight ${at}`.padEnd(9000))
    const receiver = new Receiver()
    receiver.connect(cluster, one, undefined, false)
    publish(cluster, one, one, ...inFlight)
    cluster.run(100)
    expect(receiver.held.size).toBe(inFlight.length)
    restart(cluster, one)
    receiver.connect(cluster, other)
    const publisher = cluster.client(other, 'p')
    cluster.heal()
    cluster.until(() =>
      [one, other].some((node) => cluster.machine(node).broker.sessions.get('s')?.subscriptions.size === 2),
    )
    const later = Array.from({ length: 40 }, (_, at) => `later ${at}`)
    for (const text of later) {
      publisher.publish(other, text, 2)
      cluster.run(0.5)
    }
    cluster.run(5000)
    receiver.connect(cluster, other)
    expect(receiver.texts.slice(inFlight.length).sort()).toEqual(later.sort())
    expect([...receiver.held]).toEqual([])
  })
})

describe.each(directions)('a merged session, from %s and %s', (one, other) => {
  test('has the subscriptions of both, with their conditions and the higher QoS, also after a restart', () => {
    const cluster = parted()
    const first = cluster.persistentSubscriber(one, 's', 'one')
    for (const filter of ['both', '$share/g/shared']) cluster.subscribe(first, filter)
    const id = first.subscribe('some', 2, { 'match:kind': 'wanted' })
    cluster.until(() => first.subacks.includes(id))
    first.disconnect()
    const second = cluster.persistentSubscriber(other, 's', 'other')
    cluster.subscribe(second, 'both', 0)
    second.disconnect()
    heal(cluster)
    for (const node of ['a', 'b']) restart(cluster, node)
    const publisher = cluster.client('a', 'p')
    for (const kind of ['wanted', 'unwanted']) publisher.publish('some', kind, 2, { userProperties: { kind } })
    for (const topic of ['one', 'other', 'both', 'shared']) publish(cluster, 'b', topic, topic)
    expect(collect(cluster, 'a')).toEqual(['both', 'one', 'other', 'shared', 'wanted'])
    cluster.audit()
  })

  test('loses no message if the conditions of a filter differ', () => {
    const cluster = parted()
    for (const node of [one, other]) {
      const client = cluster.client(node, 's', persistent)
      const id = client.subscribe('t', 2, { 'match:node': node })
      cluster.until(() => client.subacks.includes(id))
      client.disconnect()
      cluster.client(node, `p-${node}`).publish('t', node, 2, { userProperties: { node } })
    }
    heal(cluster)
    expect(collect(cluster, one)).toEqual(['a', 'b'])
  })

  test(
    'gets each message once that is published during the merge, or on a node that misses it',
    { tags: ['slow'] },
    () => {
      const cluster = parted({}, ['a', 'b', 'c'])
      cluster.heal()
      cluster.run(5000)
      cluster.partition(['a'], ['b', 'c'])
      cluster.run(10_000)
      for (const node of [one, other]) cluster.persistentSubscriber(node, 's', `to/${node}`).disconnect()
      isolate(cluster, 'c')
      cluster.heal()
      cluster.partition(['c'], ['a', 'b'])
      const sent = Array.from({ length: 300 }, (_, at) => String(1000 + at))
      const publishers = ['a', 'b', 'c'].map((node) => cluster.client(node, `p-${node}`))
      for (const [at, text] of sent.entries()) {
        publishers[at % 3]!.publish(at % 3 === 0 ? 'to/a' : 'to/b', text, 2)
        cluster.run(25)
      }
      heal(cluster)
      expect(collect(cluster, 'c')).toEqual(sent)
      cluster.audit()
    },
  )

  test('lasts as long as the longer one', () => {
    const cluster = parted()
    cluster.client(other, 's', { clean: false, expirySeconds: 20 }).disconnect()
    cluster.persistentSubscriber(one, 's', 't').disconnect()
    publish(cluster, one, 't', 'kept')
    heal(cluster)
    cluster.run(10_000)
    expect(collect(cluster, other)).toEqual(['kept'])
  })

  test('does not end with the connection of the other one', () => {
    const cluster = parted()
    const brief = cluster.client(other, 's', { clean: false })
    brief.acks = false
    cluster.persistentSubscriber(one, 's', 't').disconnect()
    publish(cluster, one, 't', 'kept')
    heal(cluster)
    brief.drop()
    expect(collect(cluster, other)).toEqual(['kept'])
  })

  test('has both queues if the two sessions have the same creation id', () => {
    const cluster = parted({}, ['a', 'b', 'c'])
    const below = vi.spyOn(SimulationRandom.prototype, 'below').mockReturnValue(0)
    // As if the nodes had never met.
    const all = ['a', 'b'].map((node) => vi.spyOn(cluster.node(node).nodes, 'all').mockReturnValue([]))
    const clients = [one, other].map((node) => {
      cluster.client(node, 's', persistent).disconnect()
      return cluster.client(node, 's', clean)
    })
    for (const spy of [below, ...all]) spy.mockRestore()
    expect(new Set(['a', 'b'].map((node) => cluster.machine(node).broker.sessions.get('s')!.epoch)).size).toBe(1)
    for (const client of clients) cluster.subscribe(client, 't')
    for (const client of clients) client.disconnect()
    cluster.client('c', 's', persistent).disconnect()
    for (const node of ['a', 'b']) publish(cluster, node, 't', node)
    heal(cluster)
    expect(collect(cluster, one)).toEqual(['a', 'b'])
  })
})

describe('a clean start', () => {
  test.each([
    ['MQTT 3.1.1', { clean: true, version: 4 }, false],
    ['an expiry', { clean: true, expirySeconds: 1 }, false],
    ['a crash', { clean: true }, true],
  ] as const)(
    'ends the session of an unreachable node, although its own session ends before: %s',
    (_, options, crashes) => {
      for (const reconnects of [false, true]) {
        const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
        cluster.persistentSubscriber('b', 's', 'old').disconnect()
        publish(cluster, 'a', 'old', 'before')
        isolate(cluster, 'b')
        const client = cluster.client('a', 's', options)
        if (crashes) restart(cluster, 'a')
        else client.disconnect()
        cluster.run(3000)
        if (reconnects) cluster.persistentSubscriber('c', 's', 'new').disconnect()
        heal(cluster)
        for (const topic of ['old', 'new']) publish(cluster, 'a', topic, topic)
        expect(collect(cluster, 'b')).toEqual(reconnects ? ['new'] : [])
        expect([...cluster.node('a').gossip.own.entries()].filter(([key]) => key.startsWith('e'))).toEqual([])
      }
    },
  )

  test('does not end a session that begins later on a node that has missed it', () => {
    const cluster = parted()
    for (let count = 0; count < 3; count++) cluster.client('a', 's', clean).disconnect()
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    publish(cluster, 'b', 't', 'queued')
    heal(cluster)
    publish(cluster, 'a', 't', 'later')
    expect(collect(cluster, 'a')).toEqual(['later', 'queued'])
  })
})

describe.each(['wait', 'fresh'] as const)(
  'the old node of a move fails before it deletes the session, %s',
  (absentOwner) => {
    function moved() {
      const cluster = new TestCluster(['a', 'b', 'c'], {
        joinsAll: true,
        settings: { absentOwner },
        temporaryRefusals: 'code',
      })
      cluster.persistentSubscriber('a', 's', 't').disconnect()
      publish(cluster, 'a', 't', 'once')
      const client = cluster.dial('b', 's', persistent)
      cluster.until(() => cluster.machine('b').broker.sessions.get('s') !== undefined)
      cluster.crash('a')
      cluster.until(() => client.texts.length === 1)
      return { cluster, client }
    }

    test('its copy is not used while the new node is down', () => {
      const { cluster, client } = moved()
      cluster.subscribe(client, 'new')
      client.disconnect()
      publish(cluster, 'b', 'new', 'new')
      for (const node of ['b', 'c']) cluster.crash(node)
      cluster.restart('a')
      cluster.until(() => cluster.machine('a').ready)
      const early = cluster.dial('a', 's', persistent)
      cluster.until(() => early.state !== 'new')
      for (const node of ['b', 'c']) cluster.restart(node)
      cluster.run(10_000)
      expect([early.reason, early.texts, collect(cluster, 'a')]).toEqual([0x88, [], ['new']])
    })

    test('its copy ends if the session has expired meanwhile', () => {
      const { cluster } = moved()
      cluster.client('b', 's', { clean: false, expirySeconds: 1 }).disconnect()
      cluster.run(3000)
      cluster.restart('a')
      cluster.run(10_000)
      expect(cluster.client('a', 's', persistent).present).toBe(false)
    })
  },
)

describe('a drain, while an unreachable node has messages for a session that was here', () => {
  function drain(cluster: TestCluster): DrainProgress {
    let result: DrainProgress | undefined
    cluster.machine('a').process.enter(() => void cluster.node('a').drain(100, (progress) => (result = progress)))
    cluster.until(() => result !== undefined)
    return result!
  }

  test.each([
    ['t', true],
    ['t', false],
    ['$share/g/t', false],
  ])('waits for that node: %s, moved before: %s', { tags: ['slow'] }, (filter, movesBefore) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
    cluster.persistentSubscriber('a', 's', filter).disconnect()
    isolate(cluster, 'b')
    publish(cluster, 'b', 't', 'late')
    if (movesBefore) cluster.client('c', 's', persistent).disconnect()
    expect(drain(cluster)).toMatchObject({
      done: false,
      remaining: 0,
      unmoved: [expect.stringMatching(/be waiting on b,/)],
    })
    cluster.heal()
    expect(drain(cluster).done).toBe(true)
    cluster.machine('a').process.enter(() => cluster.node('a').leave())
    cluster.run(5000)
    expect(collect(cluster, 'c')).toEqual(['late'])
  })

  test('ends when that node is evicted', () => {
    const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    isolate(cluster, 'b')
    expect(drain(cluster).done).toBe(false)
    cluster.node('a').evict('b')
    expect(drain(cluster).done).toBe(true)
  })
})
