// "A retained update is lost in a crash" in docs/reference/known-limits.md. Seed 496010983 of test/sim/cluster has found it.
import { describe, expect, test } from 'vitest'
import type { QoS } from '../../../src/base/message/topic.ts'
import { TestCluster } from '../support/test-cluster.ts'

function retain(cluster: TestCluster, text: string): void {
  const publisher = cluster.client('a', 'publisher')
  const id = publisher.publish('state', text, 1, { retain: true })
  cluster.until(() => publisher.hasAck(id))
  cluster.run(1000)
}

/** What a new subscriber gets on each node. */
function retainedTexts(cluster: TestCluster): string[][] {
  return ['a', 'b'].map((node) => {
    const client = cluster.client(node, `new-${node}`)
    cluster.subscribe(client, 'state')
    cluster.run(1000)
    return client.texts
  })
}

/** Node a crashes before a retained change has reached its disk or node b. Then the subscriber resumes its session. */
function loseChange(qos: QoS) {
  const cluster = new TestCluster(['a', 'b'], { joinsAll: true })
  const before = cluster.persistentSubscriber('a', 'subscriber', 'state', qos)
  retain(cluster, 'earlier')
  const publisher = cluster.client('a', 'publisher')
  cluster.run(100)
  // A crash can keep a write that is not synced, so another message keeps the disk from beginning that of the change.
  cluster.syncMs = () => 1000
  publisher.publish('other', 'slow', 1, { retain: true })
  cluster.run(20)
  cluster.partition(['a'], ['b'])
  const id = publisher.publish('state', 'lost', 2, { retain: true })
  cluster.run(20)
  expect(publisher.hasAck(id)).toBe(false)

  cluster.breakLinks('a', 'b')
  cluster.crash('a', 'power')
  cluster.syncMs = () => 1
  cluster.heal()
  cluster.restart('a')
  cluster.until(() => cluster.machine('a').ready)
  const subscriber = cluster.client('a', 'subscriber', { clean: false, expirySeconds: 10_000 })
  cluster.run(10_000)
  expect(subscriber.present).toBe(true)
  return { cluster, subscriber, received: () => [...before.texts, ...subscriber.texts] }
}

describe.each([0, 1] as const)('a subscriber with QoS %i', (qos) => {
  test('keeps the lost value until it subscribes again, while the topic has its earlier one', () => {
    const { cluster, subscriber, received } = loseChange(qos)
    expect(retainedTexts(cluster)).toEqual([['earlier'], ['earlier']])
    expect(received()).toEqual(['earlier', 'lost'])
    cluster.subscribe(subscriber, 'state', qos)
    cluster.run(1000)
    expect(received()).toEqual(['earlier', 'lost', 'earlier'])
  })

  test('gets the next change of the topic', () => {
    const { cluster, received } = loseChange(qos)
    retain(cluster, 'next')
    expect(retainedTexts(cluster)).toEqual([['next'], ['next']])
    expect(received()).toEqual(['earlier', 'lost', 'next'])
  })
})

test('a subscriber with QoS 2 never gets the lost value', () => {
  const { cluster, received } = loseChange(2)
  expect(retainedTexts(cluster)).toEqual([['earlier'], ['earlier']])
  expect(received()).toEqual(['earlier'])
})
