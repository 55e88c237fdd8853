import { describe, expect, test } from 'vitest'
import type { AbsentOwnerPolicy } from '../../../src/cluster/options.ts'
import { clusterWarnings } from '../../../src/node/config/cluster.ts'
import { needsRestart } from '../../../src/node/config/settings.ts'
import { redefine, parseConfig } from '../support/node.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'

const persistent = { clean: false, expirySeconds: 10_000 }
const wait: AbsentOwnerPolicy = { absentOwner: 'wait', freshAfterSeconds: 20 }
const fresh: AbsentOwnerPolicy = { absentOwner: 'fresh', freshAfterSeconds: 20 }
const member = { node: 'b', listen: '127.0.0.1:7001', directory: '/cluster' }

/** Node a has just crashed with the session `s`, in which the message `old` is queued. */
function afterCrash(options: TestClusterOptions): TestCluster {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true, limits: { connectSeconds: 120 }, ...options })
  cluster.persistentSubscriber('a', 's', 't').disconnect()
  cluster.publish(cluster.client('b', 'p'), 't', ['old'])
  cluster.run(1000)
  cluster.crash('a')
  cluster.run(500)
  return cluster
}

describe.each([
  [4, 'auto'],
  [5, 'auto'],
  [5, 'close'],
] as const)('a CONNECT with protocol level %i and temporaryRefusals: %s', (version, temporaryRefusals) => {
  test.each([
    [wait, 10, { state: 'connected', present: true, texts: ['old'] }],
    [wait, 30, { state: 'connected', present: true, texts: ['old'] }],
    [wait, 50, { state: 'closed', reason: 0 }],
    [fresh, 10, { state: 'connected', present: true, texts: ['old'] }],
    [fresh, 30, { state: 'connected', present: false, texts: ['old'] }],
  ])('is held with %j during an outage of %i s', (settings, seconds, outcome) => {
    const cluster = afterCrash({ settings, temporaryRefusals })
    const client = cluster.dial('b', 's', { ...persistent, version })
    cluster.run(seconds * 1000)
    cluster.restart('a')
    cluster.run(10_000)
    expect(client).toMatchObject(outcome)
    cluster.audit()
  })
})

test('the delay counts from the loss of the node, and starts over after its return', () => {
  const cluster = afterCrash({ settings: fresh, temporaryRefusals: 'code' })
  const answerAfter = (ms: number, node: string): number => {
    cluster.run(ms)
    const client = cluster.dial(node, 's', persistent)
    cluster.until(() => client.state !== 'new', 500)
    return client.reason
  }
  expect(answerAfter(15_000, 'b')).toBe(0x88)
  cluster.restart('a')
  cluster.run(5000)
  cluster.crash('a')
  expect([answerAfter(1000, 'b'), answerAfter(18_000, 'b'), answerAfter(2000, 'c')]).toEqual([0x88, 0x88, 0])
})

test('a CONNECT that its client has abandoned is closed, and does not fetch the session later', () => {
  const cluster = afterCrash({ settings: wait })
  const abandoned = cluster.dial('b', 's', persistent)
  cluster.run(1000)
  abandoned.drop()
  const client = cluster.dial('c', 's', persistent)
  cluster.run(1000)
  cluster.restart('a')
  cluster.run(10_000)
  expect(client).toMatchObject({ state: 'connected', present: true, texts: ['old'] })
  expect(cluster.node('b').handover.counts.arrived).toBe(0)
})

test('a client that connects repeatedly has only its last CONNECT held, and gets no error code', () => {
  const cluster = afterCrash({ settings: wait })
  const attempts = [1, 2, 3].map(() => cluster.dial('b', 's', persistent))
  cluster.run(1000)
  expect(attempts.map(({ state, reason }) => `${state} ${reason}`)).toEqual(['closed 0', 'closed 0', 'new 0'])
})

test('a reload during the outage admits the waiting clients', () => {
  const cluster = afterCrash({ settings: wait })
  const client = cluster.dial('b', 's', persistent)
  cluster.run(25_000)
  const { broker, process } = cluster.machine('b')
  process.enter(() => redefine(broker, parseConfig({ cluster: { ...member, ...fresh } })))
  cluster.run(1000)
  expect(client).toMatchObject({ state: 'connected', present: false })
  expect(Object.keys(fresh).filter((key) => needsRestart(`cluster.${key}`))).toEqual([])
})

test('the policy alone does not make a broker a cluster node', () => {
  expect(parseConfig({ cluster: fresh }).cluster).toBeUndefined()
})

test.each([
  [fresh, true, 1],
  [fresh, false, 0],
  [wait, true, 0],
])('%j with a replica: %s has %i warnings', (policy, hasReplica, count) => {
  const { cluster } = parseConfig({ cluster: { ...member, ...policy } })
  expect(clusterWarnings({ cluster, replica: hasReplica ? {} : undefined })).toHaveLength(count)
})
