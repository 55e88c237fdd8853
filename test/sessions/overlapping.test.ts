import { expect, test } from 'vitest'
import type { QoS } from '../../src/base/message/topic.ts'
import type { UserProperties } from '../cluster/support/client.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'

type Subscription = readonly [filter: string, qos: QoS, id?: number | undefined, conditions?: UserProperties]

const persistent = { clean: false, expirySeconds: 10_000 }
const overlapping: Subscription[] = [
  ['t/#', 1, 1],
  ['t/+', 2, 2],
  ['+/a', 2, 3],
]
const copiesOf = (text: string): string[] => [`${text} id 1 q1`, `${text} id 2 q2`, `${text} id 3 q2`]

function start(nodes: string): TestCluster {
  const cluster = new TestCluster(nodes.split(''), { joinsAll: true })
  cluster.run(500)
  return cluster
}

/** Connects the subscriber. `copies` gives what it has received on this connection. */
function connect(cluster: TestCluster, node: string, subscriptions: readonly Subscription[] = []) {
  const client = cluster.client(node, 's', persistent)
  for (const [filter, qos, id, conditions] of subscriptions) client.subscribe(filter, qos, conditions, id)
  cluster.run(3000)
  const copies = (): string[] => {
    cluster.run(5000)
    return client.received.map(({ text, qos, ids }) => `${text} id ${ids?.join() ?? 'none'} q${qos}`).sort()
  }
  return { client, copies }
}

const send = (cluster: TestCluster, node: string, text: string) =>
  cluster.publish(cluster.client(node, `p-${node}`), 't/a', [text], 2)

const red = { 'match:color': 'red' }
const blue = { 'match:color': 'blue' }

// prettier-ignore
test.for<[string, Subscription[], string[]]>([
  ['an identifier each', [['t/#', 1, 1], ['t/+', 2, 2], ['t/a', 0, 3]], ['1 q1', '2 q2', '3 q0']],
  ['no identifiers', [['t/#', 1], ['t/+', 2]], ['none q2']],
  ['the same identifier', [['t/#', 1, 7], ['t/+', 2, 7]], ['7 q2']],
  ['one identifier', [['t/#', 1, 7], ['t/+', 2]], ['7 q2']],
  ['two identifiers in four', [['t/#', 0, 1], ['t/+', 1, 2], ['t/a', 2, 1], ['#', 0]], ['1 q2', '2 q1']],
  ['conditions', [['t/#', 1, 1, red], ['t/+', 1, 2, blue], ['t/a', 1, 3]], ['1 q1', '3 q1']],
  ['conditions that all fail', [['t/#', 1, 1, blue], ['t/+', 1, 2, blue], ['u', 1, 1]], []],
])('the copies for overlapping subscriptions with %s', ([, subscriptions, expected]) => {
  const cluster = start('ab')
  const { copies } = connect(cluster, 'a', subscriptions)
  for (const node of 'ab') cluster.client(node, `p-${node}`).publish('t/a', node, 2, { userProperties: { color: 'red' } })
  expect(copies()).toEqual(['a', 'b'].flatMap((text) => expected.map((copy) => `${text} id ${copy}`)))
  cluster.audit()
})

test.for(['a', 'b'])('queued copies survive a power failure, and the client gets them on node %s', (node) => {
  const cluster = start('ab')
  connect(cluster, 'a', overlapping).client.disconnect()
  for (const from of 'ab') send(cluster, from, from)
  cluster.run(500)
  cluster.crash('a', 'power')
  send(cluster, 'b', 'c')
  cluster.restart('a')
  cluster.run(5000)
  expect(connect(cluster, node).copies()).toEqual(['a', 'b', 'c'].flatMap(copiesOf))
})

test.for(['a', 'b'])('a message that is late for a session that has moved to node %s has all its copies', (node) => {
  const cluster = start('abc')
  connect(cluster, 'a', overlapping).client.disconnect()
  cluster.partition(['c'], ['a', 'b'])
  cluster.run(8000)
  send(cluster, 'c', 'late')
  connect(cluster, 'b').client.disconnect()
  const { copies } = connect(cluster, node)
  cluster.heal()
  cluster.run(15_000)
  expect(copies()).toEqual(copiesOf('late'))
  cluster.audit()
})

test('a merge of two sessions keeps each copy once', () => {
  const cluster = start('ab')
  cluster.partition(['a'], ['b'])
  cluster.run(10_000)
  for (const node of 'ab') connect(cluster, node, overlapping).client.disconnect()
  for (const node of 'ab') send(cluster, node, node)
  cluster.heal()
  cluster.run(15_000)
  expect(connect(cluster, 'a').copies()).toEqual(['a', 'b'].flatMap(copiesOf))
  cluster.audit()
})
