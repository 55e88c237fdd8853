import mqttPacket, { type ISubscribePacket, type ISubscription } from 'mqtt-packet'
import { describe, expect, test, vi } from 'vitest'
import type { SessionOptions, TestClient } from '../support/client.ts'
import { TestCluster } from '../support/test-cluster.ts'
import { coveringPairs } from '../../support/selection.ts'

type QoS = 0 | 1 | 2
type SubscribeOptions = Pick<ISubscription, 'nl' | 'rap' | 'rh'>

const levels = [0, 1, 2] as const
const lasting: SessionOptions = { clean: false, expirySeconds: 10_000 }
/** Long enough for nodes to give up their link, and to find each other again. */
const outageMs = 12_000
const slowLinks = { latencyMs: [5, 5], syncMs: [1, 1], spikeProbability: 0 } as const

function retain(cluster: TestCluster, client: TestClient, text: string, qos: QoS = 1, topic = 'plug/state'): void {
  client.publish(topic, text, qos, { retain: true })
  cluster.run(50)
}

/** `TestClient.subscribe` always sets Retain As Published. */
function sendSubscribe(cluster: TestCluster, node: string, id: string, subscription: ISubscription): void {
  const connection = cluster.machine(node).broker.sessions.get(id)!.connection!
  const packet: ISubscribePacket = { cmd: 'subscribe', messageId: 1000, subscriptions: [subscription] }
  connection.data(mqttPacket.generate(packet, { protocolVersion: connection.version }))
}

function subscribe(cluster: TestCluster, node: string, client: TestClient, subscription: ISubscription): void {
  const before = client.subacks.length
  sendSubscribe(cluster, node, client.id, subscription)
  cluster.until(() => client.subacks.length > before)
}

function subscriber(cluster: TestCluster, node: string, id: string, qos: QoS, session?: SessionOptions): TestClient {
  const client = cluster.client(node, id, session)
  subscribe(cluster, node, client, { topic: 'plug/+', qos })
  return client
}

/** The payloads, with `R:` for the retain flag. */
function shown({ received }: TestClient): string[] {
  return received.map(({ text, retain }) => (retain ? `R:${text}` : text))
}

/** The plug on node a has retained `offline`. Then a has lost its links. */
function partitioned(others = ['b']): { cluster: TestCluster; plug: TestClient } {
  const cluster = new TestCluster(['a', ...others])
  const plug = cluster.client('a', 'plug')
  retain(cluster, plug, 'offline')
  cluster.partition(['a'], others)
  cluster.run(outageMs)
  return { cluster, plug }
}

function heal(cluster: TestCluster): void {
  cluster.heal()
  cluster.run(outageMs)
}

test.each(levels)('a message with QoS %i arrives once, whenever it is retained around a SUBSCRIBE', (qos) => {
  const cluster = new TestCluster(['a', 'b'], { networkConditions: slowLinks })
  const plug = cluster.client('a', 'plug')
  const home = cluster.client('b', 'home')
  for (let offsetMs = -8; offsetMs <= 8; offsetMs += 2) {
    const topic = `plug${offsetMs}/state`
    retain(cluster, plug, 'offline', 1, topic)
    cluster.time.after(10, () => sendSubscribe(cluster, 'b', 'home', { topic: `plug${offsetMs}/+`, qos }))
    cluster.time.after(10 + offsetMs, () => plug.publish(topic, 'online', qos, { retain: true }))
    cluster.run(300)
    const received = home.received.splice(0)
    expect(received.at(-1), `${offsetMs} ms`).toMatchObject({ text: 'online', qos })
    expect(received.filter(({ text }) => text === 'online')).toHaveLength(1)
    expect(received.slice(1).filter(({ retain }) => retain)).toEqual([])
  }
})

describe('after a partition', () => {
  test.each(coveringPairs(levels, ['online', '']))(
    'subscriptions that were made during it get the change with QoS %i to "%s"',
    (qos, text) => {
      const { cluster, plug } = partitioned()
      const homes = levels.map((level) => subscriber(cluster, 'b', `home${level}`, level))
      retain(cluster, plug, text, qos)
      heal(cluster)
      for (const home of homes) expect(shown(home)).toEqual(['R:offline', text])
    },
  )

  test.each(levels)('a subscription that all nodes knew gets a message with QoS %i once', (qos) => {
    for (const session of [undefined, lasting]) {
      const cluster = new TestCluster(['a', 'b', 'c'])
      const plug = cluster.client('a', 'plug')
      const home = subscriber(cluster, 'b', 'home', 2, session)
      cluster.partition(['a'], ['b', 'c'])
      cluster.run(outageMs)
      for (const text of ['1', '2']) retain(cluster, plug, text, qos)
      heal(cluster)
      expect(shown(home)).toEqual(session && qos > 0 ? ['1', '2'] : ['2'])
    }
  })

  test('the options of each subscription apply', () => {
    const { cluster, plug } = partitioned()
    const cases: [id: string, filter: string, options: SubscribeOptions[], expected: string[]][] = [
      ['as-published', 'plug/#', [{ rap: true }], ['R:offline', 'R:online']],
      ['if-new', 'plug/#', [{ rh: 1 }, { rh: 1 }], ['R:offline', 'online']],
      ['never', 'plug/#', [{ rh: 2 }], []],
      ['never-then-if-new', 'plug/#', [{ rh: 2 }, { rh: 1 }], []],
      ['never-then-always', 'plug/#', [{ rh: 2 }, { rh: 0 }], ['R:offline', 'online']],
      ['plug', 'plug/#', [{ nl: true }], []],
      ['not-local', 'plug/#', [{ nl: true }], ['R:offline', 'online']],
      ['shared', '$share/g/plug/#', [{}], []],
      ['elsewhere', 'lamp/#', [{}], []],
    ]
    retain(cluster, plug, 'online')
    plug.disconnect()
    const clients = cases.map(([id, filter, options]) => {
      const client = cluster.client('b', id)
      for (const one of options) subscribe(cluster, 'b', client, { topic: filter, qos: 1, ...one })
      return client
    })
    heal(cluster)
    expect(clients.map(shown)).toEqual(cases.map(([, , , expected]) => expected))
  })

  test('the deletion of a message that a node never had is not sent', () => {
    const { cluster, plug } = partitioned()
    const home = subscriber(cluster, 'b', 'home', 1)
    for (const text of ['x', '']) retain(cluster, plug, text, 1, 'plug/other')
    heal(cluster)
    expect(shown(home)).toEqual(['R:offline'])
  })

  test.each([
    ['is resumed', 'b', outageMs],
    ['has moved during it', 'c', -1],
    ['moves after it', 'a', outageMs],
    ['moves as it heals', 'a', 0],
  ] as const)('a persistent session that %s gets the message once', (_, node, afterMs) => {
    const { cluster, plug } = partitioned(['b', 'c'])
    const before = subscriber(cluster, 'b', 'home', 2, lasting)
    cluster.run(100)
    before.disconnect()
    retain(cluster, plug, 'online', 2)
    if (afterMs >= 0) {
      cluster.heal()
      // Before node a has the claim of the session, the client would get a second one, as during the partition.
      const { gossip } = cluster.node('a')
      const isAsNewAsAtB = () => gossip.replica('b')?.version === cluster.node('b').gossip.own.version
      cluster.until(() => [...cluster.node('a').reachable()].length === 2 && isAsNewAsAtB(), outageMs)
      cluster.run(afterMs)
    }
    const home = cluster.client(node, 'home', lasting)
    cluster.run(2000)
    heal(cluster)
    expect(shown(home)).toEqual(['online'])
  })

  test('only the clients of its tenant get a change', () => {
    const cluster = new TestCluster(['a', 'b'], { logIns: true })
    const plug = cluster.client('a', 'plug', { username: 'ann@north' })
    const homes = ['ann@north', 'ann@south', 'ann'].map((username) => cluster.client('b', 'home', { username }))
    for (const home of homes) cluster.subscribe(home, '#', 0)
    cluster.partition(['a'], ['b'])
    cluster.run(outageMs)
    retain(cluster, plug, 'online', 0)
    heal(cluster)
    expect(homes.map(({ received }) => received.map(({ topic }) => topic))).toEqual([['plug/state'], [], []])
  })

  test('a queue and a stream get each message once, also if an older one comes last', () => {
    const cluster = new TestCluster(['a', 'b'])
    const readers = ['$queue/jobs/plug/#', '$stream/log/plug/#'].map((filter, at) =>
      cluster.persistentSubscriber('b', `reader${at}`, filter, 1),
    )
    const [old, plug] = [cluster.client('a', 'old'), cluster.client('b', 'plug')]
    cluster.run(1000)
    cluster.partition(['a'], ['b'])
    cluster.run(outageMs)
    retain(cluster, old, 'offline')
    retain(cluster, plug, 'online')
    heal(cluster)
    for (const { texts } of readers) expect(texts.toSorted()).toEqual(['offline', 'online'])
  })

  test('many changes reach a subscriber whose queue is small', () => {
    const cluster = new TestCluster(['a', 'b'], { limits: { queueMessages: 5 } })
    const plug = cluster.client('a', 'plug')
    cluster.partition(['a'], ['b'])
    cluster.run(outageMs)
    const home = subscriber(cluster, 'b', 'home', 1, { receiveMaximum: 2 })
    for (let number = 0; number < 60; number++) retain(cluster, plug, 'on', 1, `plug/${number}`)
    heal(cluster)
    expect(new Set(home.received.map(({ topic }) => topic)).size).toBe(60)
  })
})

test('while only one link is down, a message comes through the third node, unless it could come twice with QoS 2', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const plug = cluster.client('a', 'plug')
  const homes = levels.map((qos) => subscriber(cluster, 'b', `home${qos}`, qos, lasting))
  cluster.partition(['a'], ['b'])
  cluster.run(outageMs)
  retain(cluster, plug, 'online', 2)
  cluster.run(30_000)
  expect(homes.map(shown)).toEqual([['online'], ['R:online'], []])
  heal(cluster)
  expect(homes.map(shown)).toEqual([['online', 'online'], ['R:online', 'online'], ['online']])
})

test('a node that has just started corrects new subscribers, but repeats nothing for sessions that move to it', () => {
  const cluster = new TestCluster(['a', 'b'], { networkConditions: slowLinks })
  const plug = cluster.client('a', 'plug')
  const count = 300
  const retainAll = (text: string): void => {
    for (let number = 0; number < count; number++) plug.publish(`plug/${number}`, text, 1, { retain: true })
    cluster.run(1000)
  }
  const before = subscriber(cluster, 'a', 'moved', 1, lasting)
  retainAll('offline')
  cluster.crash('b', 'kill')
  cluster.run(outageMs)
  retainAll('online')
  before.disconnect()
  cluster.restart('b')
  cluster.until(() => cluster.machine('b').ready)
  const moved = cluster.dial('b', 'moved', lasting)
  const home = subscriber(cluster, 'b', 'home', 0)
  cluster.run(outageMs)
  expect(home.texts).toContain('offline')
  const states = new Map(home.received.map(({ topic, text }) => [topic, text]))
  expect([...states.values()]).toEqual(Array.from({ length: count }, () => 'online'))
  expect([moved.present, moved.texts]).toEqual([true, []])
})

test.each([
  ['with QoS 0', 0, {}, ['online', 'offline', 'online']],
  ['with QoS 1', 1, {}, ['online', 'offline', 'R:online']],
  ['with QoS 2', 2, {}, ['online', 'offline']],
  ['that is a bridge', 1, { bridge: true, version: 4 }, ['R:online', 'R:offline']],
] as const)('an older message is forwarded after the retained one to a subscriber %s', (_, qos, session, expected) => {
  const cluster = new TestCluster(['a', 'b'])
  const old = cluster.client('a', 'plug')
  const home = subscriber(cluster, 'b', 'home', qos, { ...lasting, ...session })
  cluster.partition(['a'], ['b'])
  retain(cluster, old, 'offline')
  cluster.run(outageMs)
  retain(cluster, cluster.client('b', 'plug'), 'online', 2)
  heal(cluster)
  expect(shown(home)).toEqual(expected)
})

test('subscribers on all nodes end with the state that a connected client keeps against its late will', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const will = { topic: 'plug/state', payload: 'offline', retain: true }
  const old = cluster.client('a', 'plug', { will })
  const homes = ['a', 'b', 'c'].map((node) => subscriber(cluster, node, `home-${node}`, 1, lasting))
  const exact = ['b', 'c'].map((node) => subscriber(cluster, node, `exact-${node}`, 2, lasting))
  cluster.partition(['a'], ['b', 'c'])
  cluster.run(outageMs)
  retain(cluster, cluster.client('b', 'plug', { will }), 'online', 2)
  old.drop()
  heal(cluster)
  expect(homes.map(({ texts }) => texts.at(-1))).toEqual(['online', 'online', 'online'])
  for (const { texts } of exact) expect(texts).toEqual(['online'])
})

test('a subscription that all nodes know gets no further copy when a comparison overtakes the forwarded messages', () => {
  // With little credit and a slow disk, forwarding to b falls behind the replication to c.
  const networkConditions = { ...slowLinks, syncMs: [150, 150] } as const
  // Only some comparisons overtake the messages, so the publisher starts ever later until one does.
  const delaysMs = Array.from({ length: 40 }, (_, step) => step * 100)
  const wasOvertaken = delaysMs.some((delayMs) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { networkConditions, creditBytes: 100 })
    const plug = cluster.client('a', 'plug')
    const homes = levels.map((qos) => subscriber(cluster, 'b', `home${qos}`, qos, lasting))
    const texts = Array.from({ length: 200 }, (_, number) => String(number))
    cluster.run(delayMs)
    for (const text of texts) retain(cluster, plug, text, 2)
    cluster.run(outageMs)
    for (const home of homes) expect(home.texts).toEqual(texts)
    return cluster.node('c').retained.counts.repaired > 0
  })
  expect(wasOvertaken).toBe(true)
})

// After a crash of node a, its publisher would repeat the message, and subscribers would have got it as a correction before.
test('neither replication nor a comparison spreads a message with QoS 2 before it is durable', () => {
  const cluster = new TestCluster(['a', 'b'])
  const plug = cluster.client('a', 'plug')
  const replica = () => cluster.machine('b').broker.retained.get('plug/state')
  vi.spyOn(cluster, 'syncMs').mockReturnValue(9000)
  const id = plug.publish('plug/state', 'online', 2, { retain: true })
  cluster.run(8000)
  expect([plug.hasAck(id), replica()]).toEqual([false, undefined])
  cluster.until(() => replica() !== undefined)
  expect(cluster.node('a').retained.counts.sent).toBe(1)
})

test('the retained message follows an older one that has waited for a node with a lost relay', () => {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
  subscriber(cluster, 'a', 'home', 1, lasting).disconnect()
  const old = cluster.client('c', 'old')
  cluster.run(3000)
  cluster.partition(['c'], ['a', 'b'])
  cluster.run(outageMs)
  retain(cluster, old, 'offline')
  const home = cluster.client('b', 'home', lasting)
  retain(cluster, cluster.client('b', 'plug'), 'online')
  cluster.crash('a')
  cluster.machine('a').replaceDisk()
  heal(cluster)
  cluster.restart('a')
  cluster.run(outageMs)
  expect(shown(home)).toEqual(['online', 'offline', 'R:online'])
})

test('a merged session ends with the retained message after an older one came to its subscription with retain handling 2', () => {
  const cluster = new TestCluster(['a', 'b'], { settings: { absentOwner: 'fresh' } })
  const [old, plug] = [cluster.client('a', 'old'), cluster.client('b', 'plug')]
  const first = cluster.client('b', 'home', lasting)
  subscribe(cluster, 'b', first, { topic: 'plug/+', qos: 1, rh: 2 })
  first.disconnect()
  cluster.run(3000)
  cluster.partition(['a'], ['b'])
  cluster.run(outageMs)
  retain(cluster, old, 'offline')
  retain(cluster, plug, 'online')
  subscriber(cluster, 'a', 'home', 1, lasting).disconnect()
  heal(cluster)
  const home = cluster.client('a', 'home', lasting)
  cluster.run(outageMs)
  expect(home.texts.at(-1)).toBe('online')
})

test('a merged session ends with a change that its subscription with retain handling 2 has missed', () => {
  const cluster = new TestCluster(['a', 'b'], { settings: { absentOwner: 'fresh' } })
  const [old, plug] = [cluster.client('b', 'old'), cluster.client('a', 'plug')]
  cluster.partition(['a'], ['b'])
  cluster.run(outageMs)
  const first = cluster.client('b', 'home', lasting)
  subscribe(cluster, 'b', first, { topic: 'plug/+', qos: 1, rh: 2 })
  first.disconnect()
  retain(cluster, old, 'offline')
  const second = subscriber(cluster, 'a', 'home', 1, lasting)
  retain(cluster, plug, 'online')
  second.disconnect()
  heal(cluster)
  const home = cluster.client('a', 'home', lasting)
  cluster.run(outageMs)
  expect([...second.texts, ...home.texts].at(-1)).toBe('online')
})

test.each(levels)('a change with QoS %i has the retain flag if a later message has overtaken it', (qos) => {
  const cluster = new TestCluster(['a', 'b'], { networkConditions: slowLinks })
  const plug = cluster.client('a', 'plug')
  const home = cluster.client('b', 'home')
  cluster.time.after(8, () => sendSubscribe(cluster, 'b', 'home', { topic: 'plug/+', qos, rh: 2 }))
  cluster.time.after(10, () => plug.publish('plug/state', 'online', qos, { retain: true }))
  cluster.time.after(17, () => plug.publish('plug/state', 'busy', qos))
  cluster.run(300)
  expect(shown(home)).toEqual(['busy', 'R:online'])
})

test('a change does not wait for a node that cannot be dialled, and so survives a later crash', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const before = subscriber(cluster, 'b', 'home', 1, lasting)
  before.disconnect()
  const plug = cluster.client('a', 'plug')
  cluster.run(100)
  cluster.crash('b')
  retain(cluster, plug, 'online')
  cluster.crash('a')
  cluster.restart('b')
  cluster.until(() => cluster.node('b').corrections.pending > 0)
  cluster.run(3000)
  cluster.crash('b')
  cluster.restart('b')
  const home = cluster.client('b', 'home', lasting)
  cluster.run(outageMs)
  expect(shown(home)).toEqual(['R:online'])
})

test('a session that has just moved gets the retained message after an older one, before its node crashes', () => {
  const cluster = new TestCluster(['a', 'b', 'c'], { networkConditions: slowLinks })
  const [onA, onB] = [cluster.client('a', 'plug'), cluster.client('b', 'switch')]
  subscriber(cluster, 'a', 'home', 1, lasting).disconnect()
  // The session filters second copies until all nodes have answered.
  cluster.crash('c')
  const home = cluster.client('b', 'home', lasting)
  cluster.run(100)
  onA.publish('plug/state', 'older', 0, { retain: true })
  cluster.run(2)
  onB.publish('plug/state', 'newer', 1, { retain: true })
  cluster.run(1000)
  cluster.crash('b', 'power')
  expect(shown(home)).toEqual(['newer', 'older', 'R:newer'])
})

test('a session that has moved gets a change from a node that its previous node could not reach', () => {
  const { cluster, plug } = partitioned(['b', 'c'])
  subscriber(cluster, 'b', 'home', 1, lasting).disconnect()
  retain(cluster, plug, 'online')
  const home = cluster.dial('c', 'home', lasting)
  cluster.until(() => home.state !== 'new')
  // Node c does not learn which retained messages b had.
  cluster.crash('b')
  heal(cluster)
  expect([home.present, shown(home).at(-1)]).toEqual([true, 'R:online'])
})
