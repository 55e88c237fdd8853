import { expect, test } from 'vitest'
import type { TestClient } from '../../cluster/support/client.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { bySize } from '../../support/size.ts'
import { coveringPairs } from '../../support/selection.ts'

// Regression tests for bugs that random seeds found. A scenario that depends on timing tries each delay, so it still
// reaches the critical step of a protocol after a change.

const persistent = { clean: false, expirySeconds: 10_000 }
const upTo = (count: number) => Array.from({ length: count }, (_, at) => at)
const textsOf = (clients: readonly TestClient[]) => clients.flatMap(({ texts }) => texts)
const ownersOf = (cluster: TestCluster) =>
  ['a', 'b', 'c'].filter((node) => cluster.machine(node).broker.sessions.get('s'))

/** Blocks all data between two nodes, and waits until their link has ended. */
function separate(cluster: TestCluster, one: string, other: string): void {
  cluster.partition([one], [other])
  cluster.run(8000)
}

/** Three nodes, with the offline session `s` on node a. */
function withSession(options: TestClusterOptions = {}, seed?: number): TestCluster {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true, ...options }, seed)
  cluster.persistentSubscriber('a', 's', 't').disconnect()
  cluster.run(200)
  return cluster
}

test('a third node finds a session at each moment of its move, and creates no new one', { tags: ['slow'] }, () => {
  for (const ms of upTo(30).filter((ms) => ms % bySize(4, 1) === 0)) {
    // With unequal latencies, a node can hear that the session has left before it hears where it is.
    const cluster = withSession(
      { temporaryRefusals: 'code', networkConditions: { latencyMs: [0.2, 4], syncMs: [1, 1], spikeProbability: 0.05 } },
      ms,
    )
    cluster.dial('b', 's', persistent)
    cluster.run(ms)
    const third = cluster.dial('c', 's', persistent)
    cluster.until(() => third.state !== 'new')
    expect(third.present || third.reason !== 0, `after ${ms} ms`).toBe(true)
    cluster.run(1000)
    expect(ownersOf(cluster)).toHaveLength(1)
  }
})

test('a message that the client has acknowledged on the old node is not delivered again when it reaches the new node late', () => {
  const cluster = withSession()
  const first = cluster.client('a', 's', persistent)
  cluster.persistentSubscriber('b', 'other', 't')
  const publisher = cluster.client('c', 'p')
  cluster.partition(['c'], ['b'])
  publisher.publish('t', 'once', 2)
  cluster.until(() => first.received.length === 1)
  cluster.run(50)
  const second = cluster.dial('b', 's', persistent)
  cluster.run(50)
  cluster.heal()
  cluster.run(3000)
  expect([second.present, textsOf([first, second])]).toEqual([true, ['once']])
})

test('messages of a restarted node whose clock is years behind are not taken for duplicates', () => {
  const cluster = withSession({ skewMs: -5e11 })
  const first = cluster.client('a', 's', persistent)
  cluster.publish(cluster.client('c', 'p'), 't', upTo(40).map(String), 2)
  cluster.run(200)
  first.disconnect()
  cluster.crash('c')
  cluster.run(3000)
  const second = cluster.client('b', 's', persistent)
  cluster.restart('c')
  cluster.until(() => cluster.machine('c').ready)
  cluster.publish(cluster.client('c', 'p'), 't', ['after the start'], 2)
  cluster.run(3000)
  expect(second.texts).toEqual(['after the start'])
})

test('a client that waits for a slow handover gets a reason code before the connect timeout', () => {
  const reasons = [1000, 2000, 3000, 4000].map((syncMs) => {
    const cluster = withSession({ temporaryRefusals: 'code' })
    cluster.publish(cluster.client('a', 'p'), 't', ['queued'])
    cluster.syncMs = () => syncMs
    cluster.latencyMs = () => 200
    const client = cluster.dial('b', 's', persistent)
    // The connect timeout is 10 s.
    cluster.until(() => client.state !== 'new', 9000)
    return client.reason
  })
  expect(reasons).toContain(0x88)
})

test('a shared message reaches another member when the reply that a node has no member is lost with its link', () => {
  for (const step of upTo(8)) {
    const cluster = new TestCluster(['a', 'b', 'c'])
    const leaving = cluster.persistentSubscriber('b', 'leaving', '$share/g/t')
    const staying = cluster.persistentSubscriber('c', 'staying', '$share/g/t')
    const publisher = cluster.client('a', 'p')
    cluster.run(200)
    leaving.unsubscribe('$share/g/t')
    const texts = upTo(4).map(String)
    for (const text of texts) publisher.publish('t', text, 2)
    cluster.run(step / 2)
    cluster.breakLinks('a', 'b')
    cluster.run(5000)
    expect(textsOf([leaving, staying]).sort(), `after ${step / 2} ms`).toEqual(texts)
  }
})

test('a node that hears of a move from the old owner first creates no new session', () => {
  const cluster = withSession({ settings: { absentOwner: 'fresh' } })
  cluster.dial('b', 's', persistent)
  cluster.until(() => ownersOf(cluster).includes('b'))
  cluster.cut('b', 'c')
  cluster.run(100)
  const third = cluster.dial('c', 's', persistent)
  cluster.run(100)
  cluster.heal()
  cluster.until(() => third.state !== 'new')
  expect([third.present, ownersOf(cluster)]).toEqual([true, ['c']])
})

test('a session that moves to a node which knows of a newer one has one owner', () => {
  for (const ms of upTo(8)) {
    const cluster = withSession()
    separate(cluster, 'a', 'c')
    cluster.dial('b', 's', persistent)
    cluster.run(ms)
    cluster.dial('c', 's', { ...persistent, clean: true })
    cluster.run(1000)
    cluster.heal()
    cluster.run(5000)
    expect(ownersOf(cluster), `after ${ms} ms`).toHaveLength(1)
  }
})

test('a restarted node waits for a node that it remembers, although it has a link to another one', () => {
  const cluster = withSession()
  cluster.run(3000)
  for (const node of ['a', 'b']) cluster.crash(node)
  cluster.client('c', 'new', { ...persistent, clean: true }).disconnect()
  cluster.partition(['a', 'b'], ['c'])
  for (const node of ['a', 'b']) cluster.restart(node)
  cluster.run(2000)
  expect(cluster.machine('b').ready).toBe(false)
  cluster.heal()
  cluster.until(() => cluster.machine('b').ready)
  expect(cluster.client('b', 'new', persistent).present).toBe(true)
})

test('a previous owner keeps late messages while it has no link to the node where the session has moved on', () => {
  const cluster = withSession()
  cluster.add('d')
  cluster.run(2000)
  separate(cluster, 'a', 'd')
  cluster.publish(cluster.client('d', 'p'), 't', ['late'], 2)
  cluster.client('b', 's', persistent).disconnect()
  separate(cluster, 'a', 'c')
  const client = cluster.client('c', 's', persistent)
  cluster.heal()
  cluster.partition(['a'], ['c'])
  cluster.run(15_000)
  cluster.heal()
  cluster.run(5000)
  expect(client.texts).toEqual(['late'])
})

test('a client that waits for its session gets the one that a draining node sends to the same node meanwhile', () => {
  for (const step of upTo(10)) {
    const cluster = withSession()
    // After the restart, the timers of b and c run at different times.
    cluster.crash('b')
    cluster.run(50)
    cluster.restart('b')
    cluster.run(2000 + step * 10)
    cluster.syncMs = () => 30
    const first = cluster.dial('b', 's', persistent)
    cluster.until(() => ownersOf(cluster).includes('b'))
    first.drop()
    for (const node of ['a', 'b']) cluster.node(node).drain(1000, () => {})
    // Until this move has ended, c is refused and tries again.
    const second = cluster.dial('c', 's', persistent)
    cluster.until(() => second.state !== 'new')
    expect([second.present, cluster.machine('c').broker.tree.size], `step ${step}`).toEqual([true, 1])
  }
})

test('a group keeps its member on a node that hears late from the new node of the session', () => {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
  cluster.persistentSubscriber('a', 's', '$share/g/t').disconnect()
  const publisher = cluster.client('c', 'p')
  cluster.run(5000)
  const client = cluster.dial('b', 's', persistent)
  cluster.until(() => ownersOf(cluster).includes('b'))
  cluster.cut('b', 'c')
  cluster.run(50)
  publisher.publish('t', 'meanwhile', 2)
  cluster.run(50)
  cluster.heal()
  cluster.run(5000)
  expect([client.texts, ownersOf(cluster)]).toEqual([['meanwhile'], ['b']])
})

/** Node c has merged its session `s` into that of b, and relays late messages of a, which can reach only b. */
function withRelayAfterMerge(): { cluster: TestCluster; client: TestClient } {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true, settings: { absentOwner: 'fresh' } })
  for (const id of ['s', 'other']) cluster.persistentSubscriber('c', id, 't').disconnect()
  cluster.run(200)
  cluster.partition(['a'], ['c'])
  separate(cluster, 'b', 'c')
  const client = cluster.client('b', 's', persistent)
  cluster.heal()
  separate(cluster, 'a', 'c')
  expect(ownersOf(cluster)).toEqual(['b'])
  return { cluster, client }
}

test('a message is delivered once if its direct copy arrives after the relay of a merged session has ended', () => {
  const { cluster, client } = withRelayAfterMerge()
  separate(cluster, 'a', 'b')
  cluster.publish(cluster.client('a', 'p'), 't', ['once'], 2)
  cluster.heal()
  separate(cluster, 'a', 'b')
  cluster.heal()
  cluster.run(5000)
  expect(client.texts).toEqual(['once'])
})

test('a merged session gets no second copy after it has moved to a node that does not know of the relay', () => {
  const { cluster, client } = withRelayAfterMerge()
  client.disconnect()
  for (const node of ['a', 'b', 'c']) cluster.crash(node)
  cluster.heal()
  for (const node of ['a', 'b']) cluster.restart(node)
  cluster.run(8000)
  const moved = cluster.client('a', 's', persistent)
  cluster.publish(cluster.client('a', 'p'), 't', ['once'], 2)
  cluster.run(200)
  cluster.restart('c')
  cluster.run(8000)
  expect(moved.texts).toEqual(['once'])
})

test.each(coveringPairs(['a', 'd'], [false, true]).map(([node, subscribes]) => ({ node, subscribes })))(
  'a second session on the old node of a moved one does not end its relay: %o',
  { tags: ['slow'] },
  ({ node, subscribes }) => {
    const cluster = new TestCluster(['a', 'b', 'c', 'd'], { joinsAll: true, settings: { absentOwner: 'fresh' } })
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    cluster.run(200)
    cluster.partition(['b'], ['a', 'c', 'd'])
    cluster.run(8000)
    cluster.publish(cluster.client('b', 'p'), 't', ['late'], 2)
    cluster.client('c', 's', persistent).disconnect()
    cluster.run(500)
    cluster.partition(['c'], ['a', 'd'])
    cluster.run(8000)
    const second = subscribes ? cluster.persistentSubscriber('a', 's', 't') : cluster.client('a', 's', persistent)
    cluster.run(500)
    second.disconnect()
    const client = cluster.client(node, 's', persistent)
    cluster.run(500)
    cluster.heal()
    cluster.partition(['c'], ['a', 'b', 'd'])
    cluster.run(8000)
    cluster.heal()
    cluster.run(8000)
    expect(client.texts).toEqual(['late'])
  },
)
