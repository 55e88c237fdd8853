import { describe, expect, test } from 'vitest'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'
import { bySize } from '../../support/size.ts'

// One of the two nodes is killed while a session moves between them.

const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, i) => String(from + i))
const persistent = { clean: false, expirySeconds: 10_000 }
// The latency between nodes is much longer than that between client and node.
const slowLinks: TestClusterOptions = {
  networkConditions: { latencyMs: [50, 50], syncMs: [1, 1], spikeProbability: 0 },
}

/** The session of client `s` with 52 messages moves from a to b, and the client acknowledges all of them there. */
function movedAndConfirmed(cluster: TestCluster) {
  cluster.persistentSubscriber('a', 's', 't').disconnect()
  cluster.publish(cluster.client('a', 'p'), 't', numbers(52), 2)
  const client = cluster.client('b', 's', persistent)
  cluster.until(() => client.texts.length === 52 && cluster.machine('b').broker.sessions.get('s')!.pending === 0)
  return client
}

/** Kills a node. Data that it has sent to the others is lost. */
function loses(cluster: TestCluster, node: string): void {
  for (const other of cluster.machines.keys()) if (other !== node) cluster.breakLinks(node, other)
  cluster.crash(node)
  cluster.run(1000)
}

describe('the new node of a session is killed as soon as its client has acknowledged everything there', () => {
  test.each(['a', 'c'])('the client gets no duplicates when it connects to %s', (node) => {
    const cluster = new TestCluster(['a', 'b', 'c'], slowLinks)
    const client = movedAndConfirmed(cluster)
    loses(cluster, 'b')
    const early = cluster.dial(node, 's', persistent)
    cluster.run(5000)
    cluster.restart('b')
    cluster.run(5000)
    const late = cluster.client(node, 's', persistent)
    cluster.run(1000)
    expect([client.texts, early.texts, late.texts]).toEqual([numbers(52), [], []])
    cluster.audit()
  })
})

test(
  'when the new node is killed before the old one has released the session, the client continues at the old one',
  { tags: ['slow'], timeout: 600_000 },
  () => {
    for (let atMs = 0; atMs < 700; atMs += bySize(90, 10)) {
      const cluster = new TestCluster(['a', 'b', 'c'], slowLinks)
      cluster.persistentSubscriber('a', 's', 't').disconnect()
      const publisher = cluster.client('a', 'p')
      cluster.publish(publisher, 't', numbers(20), 2)
      const first = cluster.dial('b', 's', persistent)
      cluster.run(atMs)
      if (first.state === 'connected') break
      loses(cluster, 'b')
      const second = cluster.dial('a', 's', persistent)
      cluster.until(() => second.state !== 'new')
      cluster.publish(publisher, 't', ['while b is away'], 2)
      cluster.run(1000)
      cluster.restart('b')
      cluster.run(10_000)
      const third = cluster.client('c', 's', persistent)
      cluster.run(1000)
      const texts = [...first.texts, ...second.texts, ...third.texts]
      expect({ atMs, texts }).toEqual({ atMs, texts: [...numbers(20), 'while b is away'] })
      cluster.audit()
    }
  },
)

test('when the old node is killed during the handover, late messages are not lost', () => {
  let late = 0
  for (let atMs = 300; atMs < 900; atMs += 10) {
    // Both nodes have the session at about 400 ms. Below the full size, the other moments are 100 ms apart.
    if (bySize(Math.abs(atMs - 400) > 20 && atMs % 100 !== 0, false)) continue
    const cluster = new TestCluster(['a', 'b', 'c'], slowLinks)
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    const publisher = cluster.client('c', 'p')
    // Messages from c go only to a, because c does not learn that the session is on b.
    cluster.partition(['b'], ['c'])
    cluster.run(10_000)
    const client = cluster.dial('b', 's', persistent)
    cluster.run(atMs)
    cluster.publish(publisher, 't', ['late'], 2)
    const isHere = cluster.machine('a').broker.sessions.get('s') !== undefined
    if (isHere && cluster.machine('b').broker.sessions.get('s')) late++
    loses(cluster, 'a')
    cluster.restart('a')
    cluster.run(5000)
    cluster.heal()
    cluster.run(15_000)
    const last = client.state === 'connected' ? client : cluster.client('b', 's', persistent)
    cluster.run(1000)
    expect({ atMs, texts: [...(last === client ? [] : client.texts), ...last.texts] }).toEqual({
      atMs,
      texts: ['late'],
    })
    cluster.audit()
  }
  // Checks that enough of the kills happened between the two events.
  expect(late).toBeGreaterThan(2)
}, 600_000)

test.each([1, 2, 3])(
  'when the old node is killed during the handover, and the session moves %i times, the client gets the newest one',
  (moves) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { ...slowLinks, temporaryRefusals: 'code' })
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    const first = cluster.dial('b', 's', persistent)
    cluster.until(() => cluster.machine('b').broker.sessions.get('s') !== undefined)
    loses(cluster, 'a')
    cluster.until(() => first.state === 'connected')
    first.disconnect()
    for (let move = 2; move <= moves; move++) cluster.client(move % 2 ? 'b' : 'c', 's', persistent).disconnect()
    cluster.run(1000)
    cluster.partition(['a'], ['b', 'c'])
    cluster.restart('a')
    cluster.run(15_000)
    const early = cluster.dial('a', 's', persistent)
    cluster.until(() => early.state !== 'new')
    expect(early.reason).toBe(0x88)
    cluster.publish(cluster.client('a', 'p'), 't', ['at a'], 2)
    cluster.publish(cluster.client('b', 'q'), 't', ['at b'], 2)
    cluster.heal()
    cluster.run(20_000)
    const last = cluster.client('c', 's', persistent)
    cluster.run(1000)
    expect([...last.texts].sort()).toEqual(['at a', 'at b'])
    cluster.audit()
  },
)

test.each(['kill', 'power'] as const)(
  'a session that started while the owner was down: after a %s it still knows the acknowledged messages',
  (how) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { settings: { absentOwner: 'fresh' } })
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    const publisher = cluster.client('a', 'p')
    cluster.run(500)
    cluster.crash('b')
    cluster.run(5000)
    const first = cluster.persistentSubscriber('c', 's', 't')
    // Each message goes to c and to the queue for b.
    cluster.publish(publisher, 't', numbers(30), 2)
    cluster.until(() => first.texts.length === 30 && cluster.machine('c').broker.sessions.get('s')!.pending === 0)
    cluster.run(10)
    cluster.crash('c', how)
    cluster.run(1000)
    cluster.restart('c')
    cluster.run(1000)
    const second = cluster.client('c', 's', persistent)
    cluster.restart('b')
    cluster.run(15_000)
    expect([first.texts, second.texts]).toEqual([numbers(30), []])
    expect(cluster.machine('b').broker.sessions.get('s')).toBeUndefined()
    cluster.audit()
  },
)
