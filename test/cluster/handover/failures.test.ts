import { expect, test, vi } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'
import { caseCount } from '../../support/size.ts'

// The session of client `s` moves while several nodes or links fail. The cluster has no replica.

const persistent = { clean: false, expirySeconds: 10_000 }

function withSession() {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true, temporaryRefusals: 'code' })
  const first = cluster.persistentSubscriber('a', 's', 't')
  cluster.run(3000)
  const reboot = (node: string) => {
    cluster.run(200)
    cluster.crash(node)
    cluster.restart(node)
    cluster.until(() => cluster.machine(node).ready)
  }
  const publish = (node: string, text: string) => {
    cluster.publish(cluster.client(node, `p${node}`), 't', [text], 2)
    cluster.run(200)
  }
  /** What the client still receives when all links work. */
  const rest = (node: string) => {
    cluster.heal()
    cluster.run(8000)
    const client = cluster.client(node, 's', persistent)
    cluster.audit()
    expect(client.present).toBe(true)
    return client.texts
  }
  return { cluster, first, reboot, publish, rest }
}

test('no duplicate when the old owner fails at the end of the handover, and the new one restarts', () => {
  const { cluster, reboot, publish, rest } = withSession()
  const client = cluster.dial('b', 's', persistent)
  cluster.until(() => cluster.machine('b').broker.sessions.get('s') !== undefined)
  cluster.crash('a')
  publish('c', 'once')
  reboot('b')
  cluster.partition(['a'], ['c'])
  cluster.restart('a')
  cluster.run(1000)
  expect([client.texts, rest('b')]).toEqual([['once'], []])
})

test.each([false, true])("no duplicate when the publisher's node reaches neither owner; restart: %s", (restarts) => {
  const { cluster, first, reboot, publish, rest } = withSession()
  cluster.persistentSubscriber('b', 'other', 't')
  cluster.partition(['c'], ['b'])
  publish('c', 'once')
  cluster.partition(['c'], ['a'])
  publish('c', 'late')
  if (restarts) reboot('a')
  cluster.run(8000)
  cluster.client('b', 's', persistent).disconnect()
  expect([first.texts, rest('b')]).toEqual([['once'], ['late']])
})

test('a session that stays after an interrupted move still gets the messages of a node that missed its earlier move', () => {
  const { cluster, publish, rest } = withSession()
  cluster.persistentSubscriber('b', 'other', 'u')
  cluster.publish(cluster.client('c', 'early'), 'u', ['gives b a serial of c'])
  cluster.run(200)
  cluster.partition(['c'], ['a', 'b'])
  publish('c', 'late')
  cluster.run(8000)
  cluster.client('b', 's', persistent).disconnect()
  cluster.run(1000)
  cluster.dial('a', 's', persistent)
  cluster.until(() => cluster.machine('a').broker.sessions.get('s') !== undefined)
  cluster.crash('a', 'power')
  cluster.restart('a')
  cluster.run(8000)
  cluster.client('b', 's', persistent).disconnect()
  expect(rest('b')).toEqual(['late'])
})

test.each([false, true])('a node that has missed the move waits for the new owner; alone: %s', (isAlone) => {
  const { cluster, reboot, publish, rest } = withSession()
  cluster.crash('c')
  cluster.run(100)
  cluster.client('b', 's', persistent).disconnect()
  cluster.run(200)
  cluster.crash('b')
  reboot('a')
  cluster.restart('c')
  cluster.run(12_000)
  if (isAlone) {
    cluster.partition(['a'], ['c'])
    reboot('c')
  }
  const early = cluster.dial('c', 's', persistent)
  cluster.until(() => early.state !== 'new')
  publish('c', 'kept')
  cluster.restart('b')
  expect([early.reason, rest('c')]).toEqual([0x88, ['kept']])
})

test.each(['alive', 'dead'])(
  'a session moves only when its owner, which counts as %s, has stored its messages',
  (state) => {
    const { cluster, first } = withSession()
    cluster.persistentSubscriber('a', 'other', 'u')
    cluster.persistentSubscriber('b', 'same filter', 't')
    cluster.run(200)
    const slow = vi.spyOn(cluster, 'syncMs').mockReturnValue(5000)
    const id = first.publish('u', 'text', 2)
    cluster.run(20)
    slow.mockRestore()
    cluster.dial('b', 's', persistent)
    cluster.until(() => first.state === 'closed')
    if (state === 'dead') vi.spyOn(cluster.node('b'), 'reachable').mockReturnValue(['c'])
    cluster.run(1000)
    // With the packet id, b would acknowledge the repeated PUBLISH, which a may still lose.
    expect([first.hasAck(id), cluster.machine('b').broker.sessions.get('s')?.clientId]).toEqual([false, undefined])
  },
)

test('limits the log lines for clients whose node is not reachable', () => {
  const { cluster } = withSession()
  cluster.crash('a')
  cluster.run(100)
  const clients = Array.from({ length: 20 }, () => cluster.dial('b', 's', persistent))
  cluster.run(100)
  expect(new Set(clients.map(({ reason }) => reason))).toEqual(new Set([0x88]))
  const lines = cluster.machine('b').log.filter(({ level, fields }) => level !== 'debug' && 'client' in fields)
  expect(lines).toHaveLength(1)
})

test('messages are not lost when their node returns at any moment of a handover', { tags: 'slow' }, () => {
  /** Node c has stored a message for the session on node a, and its link to a is about to come up. */
  const prepared = (seed: number) => {
    const networkConditions = { latencyMs: [0.5, 3], syncMs: [5, 20], spikeProbability: 0 } as const
    const cluster = new TestCluster(['a', 'b', 'c'], { networkConditions }, seed)
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    const local = cluster.client('a', 'local')
    cluster.partition(['a'], ['c'])
    cluster.run(8000)
    cluster.publish(cluster.client('c', 'remote'), 't', ['late'], 2)
    cluster.heal()
    return { cluster, local }
  }
  for (let seed = 1; seed <= caseCount(20, 40); seed++) {
    const { cluster: first } = prepared(seed)
    first.until(() => [...first.node('a').reachable()].includes('c'))
    const { cluster, local } = prepared(seed)
    cluster.run(first.time.now() - cluster.time.now() - (seed % 20))
    const client = cluster.dial('b', 's', { clean: false, expirySeconds: 10_000 })
    // Each of these messages causes another report of progress.
    for (let ms = 0; ms < 20; ms++) {
      local.publish('t', 'early', 1)
      cluster.run(1)
    }
    cluster.run(3000)
    expect([seed, client.texts.filter((text) => text === 'late')]).toEqual([seed, ['late']])
  }
})
