import { expect, test } from 'vitest'
import type { DrainProgress } from '../../../src/cluster/drain.ts'
import { TestCluster } from '../support/test-cluster.ts'

function retain(cluster: TestCluster, node: string, topics: readonly string[], text: string, more = {}): void {
  const client = cluster.client(node, `p-${node}`)
  for (const topic of topics) client.publish(topic, text, 0, { retain: true, ...more })
  cluster.run(300)
  client.disconnect()
}

/** Stops node a at the moment at which its drain succeeds. */
function drain(cluster: TestCluster, meanwhile = () => {}): DrainProgress {
  let report: DrainProgress | undefined
  cluster.until(() => cluster.node('a').nodes.drainTargets().length > 0)
  cluster.node('a').drain(1000, (told) => (report = told))
  const stop = cluster.time.every(2, meanwhile)
  cluster.until(() => report !== undefined)
  stop()
  if (report!.done) {
    cluster.node('a').leave()
    cluster.crash('a')
  }
  return report!
}

const numbered = (count: number) => Array.from({ length: count }, (_, at) => `r/${at}`)
const countAt = (cluster: TestCluster, node: string) => cluster.node(node).broker.retained.userMessages

test('a node that has just returned has all retained messages on disk when a drain ends', () => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.crash('b')
  retain(cluster, 'a', numbered(1500), 'x')
  cluster.latencyMs = () => 20
  cluster.restart('b')
  expect(drain(cluster).done).toBe(true)
  cluster.crash('b', 'power')
  cluster.restart('b')
  expect(countAt(cluster, 'b')).toBe(1500)
})

test('a drained node warns that it rejoins, at its next start only', () => {
  const cluster = new TestCluster(['a', 'b'])
  drain(cluster)
  for (let count = 0; count < 2; count++) {
    cluster.restart('a')
    cluster.run(2000)
    cluster.crash('a')
  }
  expect(cluster.machine('a').log.filter(({ message }) => message.includes('rejoins'))).toHaveLength(1)
})

test('a drain ends while other nodes keep changing a retained topic', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const clients = ['b', 'c'].map((node) => cluster.client(node, node))
  const change = () => clients.forEach((client) => client.publish('t', 'x', 0, { retain: true }))
  expect(drain(cluster, change).done).toBe(true)
})

test('a drain fails until another node has room for the retained messages', () => {
  const cluster = new TestCluster(['a', 'b'], { limits: { retainedMessages: 1 } })
  cluster.partition(['a'], ['b'])
  for (const node of ['a', 'b']) retain(cluster, node, [node], 'x')
  cluster.heal()
  expect(drain(cluster)).toMatchObject({ done: false, unmoved: ['retained messages, for which there is no room on b'] })
  retain(cluster, 'b', ['b'], '')
  expect(drain(cluster).done).toBe(true)
  expect(cluster.node('b').broker.retained.get('a')).toBeDefined()
})

test.each([
  ['deleted', 120, '', {}],
  ['replaced by one that has expired', 80, 'y', { expiry: 1 }],
])('a drained node does not bring back a message that was %s, after %i s', (_, seconds, text, more) => {
  const cluster = new TestCluster(['a', 'b'], { joinsAll: true, settings: { tombstoneSeconds: 100 } })
  retain(cluster, 'a', ['gone', 'kept'], 'x')
  drain(cluster)
  retain(cluster, 'b', ['gone'], text, more)
  cluster.run(seconds * 1000)
  for (let starts = 0; starts < 2; starts++) {
    cluster.restart('a')
    cluster.run(5000)
    expect([countAt(cluster, 'a'), countAt(cluster, 'b')]).toEqual([1, 1])
    cluster.crash('a')
  }
})
