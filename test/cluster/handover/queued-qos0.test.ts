import { expect, test } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'

test.for([0, 1] as const)('QoS 0 messages from all nodes move with a session that subscribes with QoS %i', (qos) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { stores: 'disk', keeping: { queueQos0Messages: true } })
  cluster.persistentSubscriber('a', 's', 't', qos).disconnect()
  const expected = ['a', 'b', 'c'].flatMap((node) => {
    const publisher = cluster.client(node, `p${node}`)
    publisher.publish('t', `${node}0`, 0)
    cluster.run(50)
    cluster.publish(publisher, 't', [`${node}1`], 1)
    cluster.run(50)
    return [`${node}0 0`, `${node}1 ${qos}`]
  })
  const moved = cluster.client('b', 's', { clean: false, expirySeconds: 10_000 })
  cluster.run(200)
  expect(moved.received.map(({ text, qos }) => `${text} ${qos}`)).toEqual(expected)
  cluster.audit()
})
