import { describe, expect, test } from 'vitest'
import { clusterControl } from '../../src/admin/cluster/cluster-control.ts'
import type { ClusterControl } from '../../src/admin/cluster/control.ts'
import { AdminProblem } from '../../src/admin/http/problem.ts'
import type { Verified } from '../../src/admin/api/cluster.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'

// The cluster routes of the admin API, with simulated nodes.

function controlOf(testCluster: TestCluster, name: string): { control: ClusterControl; left: () => boolean } {
  const { cluster, broker } = testCluster.machine(name)
  let left = false
  const control = clusterControl({
    cluster,
    clusterId: 'city',
    sessions: broker.sessions,
    left: () => (left = true),
  })
  return { control, left: () => left }
}

function refusal(run: () => unknown): string | undefined {
  try {
    run()
    return undefined
  } catch (fault) {
    if (fault instanceof AdminProblem) return fault.code
    throw fault
  }
}

/** Runs the simulation until the promise resolves. */
async function after<T>(testCluster: TestCluster, promise: Promise<T>): Promise<T> {
  testCluster.run(5000)
  return promise
}

describe('a cluster of three nodes', () => {
  test('status: lists the local node first, then by name, with the messages that wait for each', () => {
    const testCluster = new TestCluster(['b', 'c', 'a'])
    const { control } = controlOf(testCluster, 'b')
    testCluster.persistentSubscriber('c', 'keeper', 'demo/#')
    testCluster.subscribe(testCluster.client('c', 'passing'), 'passing')
    testCluster.crash('c')
    testCluster.until(() => testCluster.node('b').membership.state('c') === 'dead')
    const publisher = testCluster.client('b', 'publisher')
    testCluster.publish(publisher, 'demo/a', ['1', '2'])
    testCluster.publish(publisher, 'passing', ['nobody gets it'])
    const { nodes, ...rest } = control.status()
    expect(rest).toEqual({
      clusterId: 'city',
      state: 'serving',
      clients: 1,
      sessions: 1,
      evicted: 0,
      keptAtEvictions: 0,
      unserved: 0,
      merged: { sessions: 0, messages: 0 },
      lost: { offline: 1 },
    })
    expect(nodes.map(({ node, state }) => `${node} ${state}`)).toEqual(['b self', 'a alive', 'c dead'])
    expect(nodes[2]).toMatchObject({ queueMessages: 2, handoff: true, version: 0 })
  })

  test('status: a node that was evicted while it was cut off is shown as evicted until it restarts', () => {
    const testCluster = new TestCluster(['a', 'b'])
    testCluster.partition(['a'], ['b'])
    testCluster.until(() => testCluster.node('a').membership.state('b') === 'dead', 20_000)
    controlOf(testCluster, 'a').control.evict('b')
    expect(controlOf(testCluster, 'b').control.status().state).toBe('serving')
    testCluster.heal()
    testCluster.until(() => controlOf(testCluster, 'b').control.status().state === 'evicted', 20_000)
    testCluster.crash('b')
    testCluster.restart('b')
    testCluster.until(() => [...testCluster.node('a').reachable()].includes('b'), 20_000)
    expect(controlOf(testCluster, 'b').control.status().state).toBe('serving')
  })

  test('status: counts merged sessions and their messages', () => {
    const testCluster = new TestCluster(['a', 'b'], { settings: { absentOwner: 'fresh' } })
    testCluster.persistentSubscriber('b', 'keeper', 'demo/#').disconnect()
    testCluster.publish(testCluster.client('a', 'publisher'), 'demo/a', ['1', '2', '3'])
    testCluster.run(500)
    testCluster.crash('b')
    testCluster.until(() => testCluster.node('a').membership.state('b') === 'dead')
    testCluster.client('a', 'keeper', { clean: false, expirySeconds: 1000 })
    testCluster.restart('b')
    testCluster.run(5000)
    expect(controlOf(testCluster, 'a').control.status().merged).toEqual({ sessions: 1, messages: 3 })
    expect(controlOf(testCluster, 'b').control.status().merged).toEqual({ sessions: 0, messages: 0 })
  })

  test('routes: returns one table per node, which are equal on all nodes', async () => {
    const testCluster = new TestCluster(['a', 'b', 'c'])
    for (const node of ['a', 'b'] as const) testCluster.persistentSubscriber(node, `keeper ${node}`, `demo/${node}`)
    testCluster.run(1000)
    const { control } = controlOf(testCluster, 'b')
    const tables = control.routes()
    expect(tables.map(({ node }) => node)).toEqual(['b', 'a', 'c'])
    const other = controlOf(testCluster, 'c').control.routes()
    const sorted = (rows: typeof tables) => [...rows].sort((left, right) => (left.node < right.node ? -1 : 1))
    expect(sorted(other)).toEqual(sorted(tables))
    expect(tables[0]!.entries).toBeGreaterThan(0)
    const verified: Verified = { asked: ['a', 'c'], silent: [], differences: [] }
    const { asked, ...rest } = await after(testCluster, control.verify())
    expect({ asked: [...asked].sort(), ...rest }).toEqual(verified)
  })

  test('verify: names the nodes that do not answer', async () => {
    const testCluster = new TestCluster(['a', 'b', 'c'])
    testCluster.partition(['a'], ['c'])
    const { asked, silent } = await after(testCluster, controlOf(testCluster, 'a').control.verify())
    expect([asked, silent]).toEqual([['b'], ['c']])
  })

  test('evict: refuses a node that is still connected', () => {
    const testCluster = new TestCluster(['a', 'b', 'c'])
    const { control } = controlOf(testCluster, 'a')
    testCluster.persistentSubscriber('c', 'keeper', 'demo/#')
    expect(['a', 'b', 'nobody'].map((node) => refusal(() => control.evict(node)))).toEqual([
      'not-possible',
      'not-possible',
      'no-such-node',
    ])
    testCluster.crash('c')
    testCluster.until(() => testCluster.node('a').membership.state('c') === 'dead')
    testCluster.publish(testCluster.client('a', 'publisher'), 'demo/a', ['1', '2', '3'])
    const lost = control.evict('c')
    expect([lost, control.status().keptAtEvictions]).toEqual([{ messages: 0, bytes: 0 }, 3])
    testCluster.run(1000)
    for (const name of ['a', 'b'])
      expect(
        controlOf(testCluster, name)
          .control.status()
          .nodes.map(({ node }) => node),
      ).not.toContain('c')
  })

  test('leave: leaves sessions of offline clients behind, and the other nodes know that the node has left', async () => {
    const testCluster = new TestCluster(['a', 'b', 'c'])
    const { control, left } = controlOf(testCluster, 'c')
    expect(control.leftBehind()).toEqual({ sessions: 0, messages: 0, waiting: [] })
    testCluster.client('c', 'passing')
    const subscriber = testCluster.persistentSubscriber('c', 'keeper', 'demo/#')
    subscriber.drop()
    testCluster.publish(testCluster.client('a', 'publisher'), 'demo/a', ['1', '2'])
    expect(control.leftBehind()).toEqual({ sessions: 1, messages: 2, waiting: [] })
    await control.leave()
    expect([left(), control.status().state]).toEqual([true, 'left'])
    testCluster.run(1000)
    for (const name of ['a', 'b']) expect(testCluster.node(name).membership.state('c')).toBe('left')
  })

  test('leave: needs a drain while the cluster has another member, even one that is down', () => {
    const testCluster = new TestCluster(['a', 'b'])
    const { control } = controlOf(testCluster, 'a')
    expect(control.needsDrain()).toBe(true)
    testCluster.crash('b')
    testCluster.until(() => testCluster.node('a').membership.state('b') === 'dead')
    expect([control.needsDrain(), refusal(() => control.drain(100))]).toEqual([true, 'not-possible'])
    control.evict('b')
    expect(control.needsDrain()).toBe(false)
  })

  test('leave: leaves messages for an unreachable node behind', () => {
    const testCluster = new TestCluster(['a', 'b', 'c'])
    testCluster.persistentSubscriber('c', 'keeper', 'demo/#').disconnect()
    testCluster.crash('c')
    testCluster.until(() => testCluster.node('a').membership.state('c') === 'dead')
    testCluster.publish(testCluster.client('a', 'publisher'), 'demo/a', ['1', '2'])
    const { control } = controlOf(testCluster, 'a')
    expect(control.leftBehind()).toEqual({ sessions: 0, messages: 0, waiting: [{ node: 'c', messages: 2 }] })
    testCluster.restart('c')
    testCluster.run(5000)
    expect(control.leftBehind().waiting).toEqual([])
  })
})
