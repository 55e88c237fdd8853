// @run slow
import { expect, test } from 'vitest'
import type { TestClient } from '../../cluster/support/client.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'

// Regression tests for bugs that random seeds found. A scenario that depends on timing tries each delay, so it still
// reaches the critical step of a protocol after a change.

const lasting = { clean: false, expirySeconds: 10_000 }
const upTo = (count: number) => Array.from({ length: count }, (_, at) => at)
const textsOf = (clients: readonly TestClient[]) => clients.flatMap(({ texts }) => texts)

/** Three nodes, with the offline session `s` on node a. */
function withSession(options: TestClusterOptions = {}, seed?: number): TestCluster {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true, ...options }, seed)
  cluster.keeper('a', 's', 't').disconnect()
  cluster.run(200)
  return cluster
}

test('a third node finds a session at each moment of its move, and creates no new one', () => {
  for (const ms of upTo(30)) {
    // With unequal latencies, a node can hear that the session has left before it hears where it is.
    const cluster = withSession(
      { networkConditions: { latencyMs: [0.2, 4], syncMs: [1, 1], spikeProbability: 0.05 } },
      ms,
    )
    cluster.dial('b', 's', lasting)
    cluster.run(ms)
    const third = cluster.dial('c', 's', lasting)
    cluster.until(() => third.state !== 'new')
    expect(third.present || third.reason !== 0, `after ${ms} ms`).toBe(true)
    cluster.run(1000)
    expect(['a', 'b', 'c'].filter((node) => cluster.machine(node).broker.sessions.get('s'))).toHaveLength(1)
  }
})

test('a message that the client has acknowledged on the old node is not delivered again when it reaches the new node late', () => {
  const cluster = withSession()
  const first = cluster.client('a', 's', lasting)
  cluster.keeper('b', 'other', 't')
  const publisher = cluster.client('c', 'p')
  cluster.part(['c'], ['b'])
  publisher.publish('t', 'once', 2)
  cluster.until(() => first.came.length === 1)
  cluster.run(50)
  const second = cluster.dial('b', 's', lasting)
  cluster.run(50)
  cluster.heal()
  cluster.run(3000)
  expect([second.present, textsOf([first, second])]).toEqual([true, ['once']])
})

test('messages of a restarted node whose clock is years behind are not taken for duplicates', () => {
  const cluster = withSession({ skewMs: -5e11 })
  const first = cluster.client('a', 's', lasting)
  cluster.publish(cluster.client('c', 'p'), 't', upTo(40).map(String), 2)
  cluster.run(200)
  first.disconnect()
  cluster.crash('c')
  cluster.run(3000)
  const second = cluster.client('b', 's', lasting)
  cluster.restart('c')
  cluster.until(() => cluster.machine('c').ready)
  cluster.publish(cluster.client('c', 'p'), 't', ['after the start'], 2)
  cluster.run(3000)
  expect(second.texts).toEqual(['after the start'])
})

test('a client that waits for a slow handover gets a reason code before the connect timeout', () => {
  const reasons = [1000, 2000, 3000, 4000].map((syncMs) => {
    const cluster = withSession()
    cluster.publish(cluster.client('a', 'p'), 't', ['queued'])
    cluster.syncMs = () => syncMs
    cluster.latencyMs = () => 200
    const client = cluster.dial('b', 's', lasting)
    // The connect timeout is 10 s.
    cluster.until(() => client.state !== 'new', 9000)
    return client.reason
  })
  expect(reasons).toContain(0x88)
})

test('a shared message reaches another member when the reply that a node has no member is lost with its link', () => {
  for (const step of upTo(8)) {
    const cluster = new TestCluster(['a', 'b', 'c'])
    const leaving = cluster.keeper('b', 'leaving', '$share/g/t')
    const staying = cluster.keeper('c', 'staying', '$share/g/t')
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
