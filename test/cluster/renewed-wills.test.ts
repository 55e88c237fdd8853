import { expect, test } from 'vitest'
import { TestCluster } from './support/test-cluster.ts'

test.each([
  [0, 'gone', []],
  [1000, 'gone', []],
  [0, 'other', ['gone']],
])(
  'a crashed node returns; the client with expiry %i has left the will "%s" elsewhere',
  (expirySeconds, payload, got) => {
    const cluster = new TestCluster(['a', 'b'])
    const watcher = cluster.client('b', 'watcher')
    cluster.subscribe(watcher, 't')
    const will = { topic: 't', payload: 'gone', retain: true }
    cluster.client('a', 'lamp', { expirySeconds, will })
    cluster.crash('a', 'kill')
    cluster.run(15_000)
    const lamp = cluster.client('b', 'lamp', { expirySeconds, will: { ...will, payload } })
    cluster.restart('a')
    cluster.run(10_000)
    expect(watcher.texts).toEqual(got)
    lamp.drop()
    cluster.run(1000)
    expect(watcher.texts).toEqual([...got, payload])
  },
)

test.each([
  ['crash', 'stays', 'b'],
  ['crash', 'leaves', 'b'],
  ['crash', 'was earlier', 'gone'],
  ['partition', 'stays', 'b'],
  ['loss in a partition', 'stays', 'b'],
  ['loss in a partition', 'is lost', 'gone'],
])('after a %s of a, with a connection to b that %s, "%s" is retained', (fault, onB, text) => {
  const cluster = new TestCluster(['a', 'b'])
  const will = { topic: 't', payload: 'gone', retain: true }
  const visit = () => {
    const client = cluster.client('b', 'lamp', { will })
    client.publish('t', 'b', 1, { retain: true })
    cluster.run(500)
    if (onB === 'leaves' || onB === 'was earlier') client.disconnect()
    return client
  }
  // With a subscriber, the will arrives in a publish frame.
  if (fault === 'partition') cluster.persistentSubscriber('b', 'watcher', 't')
  const earlier = onB === 'was earlier' ? visit() : undefined
  const old = cluster.client('a', 'lamp', { will })
  cluster.run(500)
  if (fault === 'crash') cluster.crash('a')
  else cluster.partition(['a'], ['b'])
  cluster.run(15_000)
  const lamp = earlier ?? visit()
  if (fault === 'loss in a partition') old.drop()
  if (fault === 'crash') cluster.restart('a')
  else cluster.heal()
  cluster.run(20_000)
  if (onB === 'is lost') lamp.drop()
  cluster.run(500)
  const readers = ['a', 'b'].map((node) => cluster.persistentSubscriber(node, `reader-${node}`, 't'))
  cluster.run(500)
  expect(readers.map(({ texts }) => texts)).toEqual([[text], [text]])
})
