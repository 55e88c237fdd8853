import { describe, expect, test } from 'vitest'
import type { IPublishPacket } from 'mqtt-packet'
import type { Broker } from '../../../src/broker/broker.ts'
import { ChannelKind } from '../../../src/coordination/port/channel.ts'
import { channelKey } from '../../../src/cluster/gossip/keys.ts'
import type { Rights } from '../../../src/sessions/rights.ts'
import type { SessionOptions, TestClient } from '../../cluster/support/client.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { bySize } from '../../support/size.ts'
import { everyNth } from '../../support/selection.ts'

const group = '$share/g/t/+'
const persistent = { clean: false, expirySeconds: 10_000 }
const numbers = (count: number, from = 0): string[] => Array.from({ length: count }, (_, at) => String(from + at))
const sorted = (...clients: TestClient[]): string[] =>
  clients.flatMap(({ texts }) => texts).sort((a, b) => Number(a) - Number(b))

/** The old members and the publisher are on node `a`. The live members are on `node`. */
function setUp(node: string, options: TestClusterOptions = {}, seed?: number) {
  const cluster = new TestCluster([...new Set(['a', node])], options, seed)
  const join = (at: string, id: string, wanted: SessionOptions, qos: 0 | 1 | 2, filters: string[]): TestClient => {
    const client = cluster.client(at, id, wanted)
    for (const filter of filters) cluster.subscribe(client, filter, qos)
    return client
  }
  return {
    cluster,
    broker: (name = 'a'): Broker => cluster.machine(name).broker,
    old: (id: string, wanted: SessionOptions = {}, filters = [group]) =>
      join('a', id, { ...persistent, ...wanted }, 2, filters),
    live: (id: string, wanted: SessionOptions = persistent, qos: 0 | 1 | 2 = 2, filters = [group]) =>
      join(node, id, wanted, qos, filters),
    publish: (texts: readonly string[], qos: 1 | 2 = 1, topic = 't/1', expiry?: number): void => {
      const publisher = cluster.client('a', 'publisher')
      for (let at = 0; at < texts.length; at += 50) {
        const ids = texts
          .slice(at, at + 50)
          .map((text) => publisher.publish(topic, text, qos, expiry ? { expiry } : {}))
        cluster.until(() => publisher.hasAck(ids.at(-1)!))
      }
      cluster.run(20)
    },
    audit: (): void => {
      cluster.audit()
      for (const { broker } of cluster.machines.values()) {
        broker.checkInvariants()
        for (const session of broker.sessions.values()) expect(session.copies).toBeGreaterThanOrEqual(session.pending)
      }
    },
  }
}

describe.each([
  ['on the same node', 'a'],
  ['on another node', 'b'],
])('with a connected member %s', (_, node) => {
  test.each(
    everyNth(
      [
        ['disk', 1, persistent, 2],
        ['disk', 2, persistent, 2],
        ['disk', 1, {}, 1],
        ['disk', 2, {}, 1],
        ['memory', 2, {}, 2],
      ] as const,
      2,
      node === 'a' ? 1 : 0,
    ),
  )('unsent messages move at once and in order: %s, QoS %i, to %o with QoS %i', (stores, qos, to, granted) => {
    const { cluster, broker, old, live, publish, audit } = setUp(node, { stores })
    old('old').disconnect()
    publish(numbers(300), qos)
    const member = live('live', to, granted)
    cluster.run(500)
    expect(member.texts).toEqual(numbers(300))
    expect([broker().pending, broker().ledger.lostTotal]).toEqual([0, 0])
    audit()
  })

  test.each([persistent, {}])('a member with QoS 0 gets only new messages: %o', (wanted) => {
    const { cluster, old, live, publish, audit } = setUp(node)
    old('old').disconnect()
    publish(numbers(300))
    const careless = live('careless', wanted, 0)
    cluster.run(2000)
    publish(['new'])
    const careful = live('careful', persistent, 1)
    cluster.run(2000)
    expect([careless.texts, careful.texts]).toEqual([['new'], numbers(300)])
    audit()
  })

  test('the backlog of an ending session passes over a member with QoS 0', () => {
    const { cluster, old, live, publish, audit } = setUp(node)
    old('old').disconnect()
    publish(numbers(100))
    live('careful', persistent, 1).disconnect()
    const careless = live('careless', {}, 0)
    cluster.client('a', 'old')
    cluster.run(2000)
    const careful = live('careful', persistent, 1, [])
    cluster.run(500)
    expect([careless.texts, careful.texts]).toEqual([[], numbers(100)])
    audit()
  })

  test('a member that resumes its session gets the messages of the others, and shares them with a new one', () => {
    const { cluster, old, live, publish, audit } = setUp(node)
    for (const id of numbers(5)) old(`old-${id}`).disconnect()
    live('last').disconnect()
    publish(numbers(600))
    const members = [live('last', persistent, 2, []), live('new')]
    cluster.run(500)
    expect(sorted(...members)).toEqual(numbers(600))
    for (const { texts } of members) expect(texts.length).toBeGreaterThanOrEqual(100)
    audit()
  })

  test.each([1, 2] as const)(
    'of a member that disconnects, only sent messages with QoS 1 follow, after a minute: QoS %i',
    (qos) => {
      const { cluster, old, live, publish, audit } = setUp(node)
      const leaving = old('old', { acks: false, receiveMaximum: 3 })
      publish(numbers(10), qos)
      const member = live('live')
      cluster.run(500)
      expect(member.texts).toEqual([])
      leaving.drop()
      cluster.run(500)
      expect(member.texts).toEqual(numbers(7, 3))
      cluster.run(59_000)
      expect(member.texts).toHaveLength(7)
      cluster.run(2000)
      expect(member.texts.slice(7)).toEqual(qos === 1 ? numbers(3) : [])
      const returned = old('old', {}, [])
      cluster.run(100)
      expect(returned.texts).toEqual(qos === 1 ? [] : numbers(3))
      audit()
    },
  )

  test('messages of other subscriptions stay, and those of a subscription that the member has left move', () => {
    const { cluster, old, live, publish, audit } = setUp(node)
    const leaving = old('old', { acks: false, receiveMaximum: 1 }, ['t/1', group, '$share/h/t/1'])
    publish(['0'], 1, 't/2')
    publish(numbers(200, 1))
    leaving.unsubscribe(group)
    leaving.disconnect()
    const member = live('live')
    cluster.run(500)
    expect(member.texts).toEqual(numbers(200, 1))
    const returned = old('old', {}, [])
    cluster.run(500)
    expect(sorted(returned)).toEqual(['0', ...numbers(200, 1).flatMap((text) => [text, text])])
    audit()
  })

  test('an expired message does not move, and another one keeps its expiry', () => {
    const { cluster, old, live, publish, audit } = setUp(node)
    old('old').disconnect()
    publish(['short'], 1, 't/1', 1)
    publish(['long'], 1, 't/1', 100)
    cluster.run(10_000)
    const member = live('live')
    const expiries: unknown[] = []
    member.onPacket = (packet) => expiries.push((packet as IPublishPacket).properties?.messageExpiryInterval)
    cluster.run(500)
    expect([member.texts, expiries]).toEqual([['long'], [90]])
    audit()
  })

  test('a member of another tenant gets nothing', () => {
    const { cluster, old, live } = setUp(node, { logIns: true })
    old('old', { username: 'ann@north' }).disconnect()
    cluster.publish(cluster.client('a', 'device', { username: 'bob@north' }), 't/1', ['1'])
    const members = ['south', 'north'].map((tenant) => live('live', { ...persistent, username: `ann@${tenant}` }))
    cluster.run(500)
    expect(members.map(({ texts }) => texts)).toEqual([[], ['1']])
  })

  test('a message that no connected member may receive stays where it is until one may', () => {
    const { cluster, broker, old, live, publish, audit } = setUp(node)
    old('old').disconnect()
    publish(['secret'], 1, 't/secret')
    publish(['open'])
    const member = live('live')
    const session = broker(node).sessions.get('live')!
    session.rights = {
      receives: ({ name }) => name !== 't/secret',
      receivesAll: () => false,
    } as Partial<Rights> as Rights
    cluster.run(500)
    const queue = broker().sessions.get('old')!.outbox!
    const { next } = queue
    cluster.run(5000)
    expect([member.texts, queue.pending, queue.next]).toEqual([['open'], 1, next])
    session.rights = undefined
    cluster.run(60_000)
    expect(member.texts).toEqual(['open', 'secret'])
    audit()
  })

  test('a slow member with a short queue loses nothing, and a stuck one keeps little from the others', () => {
    const { cluster, broker, old, live, publish, audit } = setUp(node, { limits: { queueMessages: 20 } })
    for (const id of numbers(10)) old(`old-${id}`).disconnect()
    publish(numbers(200))
    const stuck = live('stuck', { acks: false, receiveMaximum: 1 })
    cluster.run(5000)
    expect(broker(node).sessions.get('stuck')!.pending).toBe(11)
    const member = live('live', { receiveMaximum: 1 })
    cluster.run(3000)
    expect(member.texts).toHaveLength(189)
    stuck.drop()
    cluster.run(500)
    expect(sorted(member)).toEqual(numbers(200))
    audit()
  })

  test.each([1, 2] as const)(
    'after a crash, only messages that were certainly not sent move at once: QoS %i',
    (qos) => {
      const { cluster, old, live, publish, audit } = setUp(node)
      old('old', { acks: false, receiveMaximum: 3 })
      publish(numbers(5), qos)
      cluster.crash('a', 'power')
      cluster.restart('a')
      cluster.run(3000)
      publish(numbers(5, 5), qos)
      const member = live('live')
      cluster.run(500)
      expect(member.texts).toEqual(numbers(5, 5))
      cluster.run(60_000)
      expect(member.texts.slice(5)).toEqual(qos === 1 ? numbers(5) : [])
      audit()
    },
  )

  test.each([
    { how: 'kill', leaves: false, earlier: 0 },
    { how: 'power', leaves: false, earlier: 30 },
    { how: 'power', leaves: true, earlier: 0 },
  ] as const)('a crash loses nothing that a clean session has not acknowledged: %o', ({ how, leaves, earlier }) => {
    const { cluster, broker, old, live, publish, audit } = setUp(node)
    old('old').disconnect()
    publish(numbers(100))
    const stuck = { acks: false, receiveMaximum: 5 }
    const first = cluster.client(node, 'first', stuck)
    let acknowledged = 0
    first.onPacket = (packet) => {
      if (packet.cmd === 'publish' && (packet.topic === 'other' || acknowledged++ < 10)) first.answer(packet)
    }
    cluster.subscribe(first, 'other', 1)
    publish(numbers(earlier), 1, 'other')
    cluster.subscribe(first, group, 1)
    cluster.run(1000)
    expect(broker().sessions.get('old')!.pending).toBe(0)
    if (leaves) {
      live('second', stuck, 1)
      first.drop()
    }
    cluster.run(3000)
    audit()
    cluster.crash(node, how)
    cluster.restart(node)
    cluster.run(3000)
    const member = live('live', {}, 1)
    cluster.run(3000)
    // Acknowledgements are not synced, so these may arrive again.
    expect(sorted(member).filter((text) => Number(text) >= 10)).toEqual(numbers(90, 10))
    expect(['first', 'second'].map((id) => broker(node).sessions.get(id))).toEqual([undefined, undefined])
    audit()
  })

  test.each(bySize([1, 2], [1, 2, 3, 4, 5, 6]))(
    'a crash during a move neither loses nor doubles a message with QoS 2: seed %i',
    (seed) => {
      const { cluster, broker, old, live, publish, audit } = setUp(node, {}, seed)
      for (const id of numbers(2)) old(`old-${id}`).disconnect()
      publish(numbers(300), 2)
      // The member acknowledges nothing before the crash, so its queue shows each copy that it has got.
      live('live', { ...persistent, acks: false, receiveMaximum: 1 })
      const { outbox } = broker().sessions.get('old-0')!
      cluster.until(() => outbox!.pending < 150)
      cluster.run(seed - 1)
      const crashed = seed % 3 === 0 ? node : 'a'
      cluster.crash(crashed, seed % 2 === 0 ? 'kill' : 'power')
      cluster.restart(crashed)
      cluster.run(3000)
      const member = live('live', persistent, 2, [])
      cluster.run(3000)
      expect(sorted(member)).toEqual(numbers(300))
      audit()
    },
  )
})

test('the backlog of an ending session becomes dead letters if only a member with QoS 0 is left', () => {
  const { cluster, broker, old, live, publish, audit } = setUp('a')
  old('old').disconnect()
  publish(numbers(100))
  const careless = live('careless', {}, 0)
  cluster.client('a', 'old')
  cluster.run(2000)
  expect([careless.texts, broker().ledger.deadLetters['session-ended']]).toEqual([[], 100])
  audit()
})

test('a message with QoS 2 on disk waits for a member with a persistent session', () => {
  const { cluster, old, live, publish } = setUp('a')
  old('old').disconnect()
  publish(['0'], 2)
  const clean = live('clean', {})
  cluster.run(500)
  const member = live('live')
  cluster.run(500)
  expect([clean.texts, member.texts]).toEqual([[], ['0']])
})

test('what an ending session leaves to an offline member continues to a connected one on another node', () => {
  const { cluster, old, live, publish, audit } = setUp('b')
  old('old').disconnect()
  const ending = old('ending', { clean: true, expirySeconds: 0, acks: false })
  publish(numbers(5))
  const member = live('live')
  cluster.run(500)
  ending.drop()
  cluster.run(500)
  expect(member.texts).toEqual(numbers(5))
  audit()
})

test('a node of an earlier release gets no backlog until it is upgraded', () => {
  const { cluster, old, live, publish } = setUp('b')
  const feature = channelKey(ChannelKind.sharedBacklogs, '')
  cluster.node('b').gossip.own.set(feature, 0)
  old('old').disconnect()
  publish(numbers(5))
  const member = live('live')
  cluster.run(5000)
  expect(member.texts).toEqual([])
  cluster.node('b').gossip.own.set(feature, 1)
  cluster.run(2000)
  expect(member.texts).toEqual(numbers(5))
})

test('shared subscriptions without a connected member are not looked at again', () => {
  const { cluster, broker, old, publish } = setUp('b')
  const filters = numbers(20).map((name) => `$share/${name}/t/1`)
  old('old', {}, filters).disconnect()
  publish(['0'])
  cluster.run(1000)
  const { tree } = broker()
  let lookUps = 0
  tree.group = () => void lookUps++
  tree.groups = function* () {
    lookUps++
    yield* []
  }
  cluster.run(5000)
  expect(lookUps).toBe(0)
})
