import { describe, expect, test } from 'vitest'
import { Reason } from '../../src/base/message/reason.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'

const large = 'x'.repeat(20_000)

describe.each([[['a']], [['a', 'b', 'c']]])('at the retained limit of the nodes %j', (nodes) => {
  function setUp() {
    const cluster = new TestCluster(nodes, { stores: 'disk', limits: { retainedBytes: 10_000 } })
    // On three nodes, `b` gets the message for its subscriber, and `c` only by replication.
    const watcher = cluster.persistentSubscriber(nodes[1] ?? 'a', 'watcher', 'valve', 1)
    cluster.client('a', 'owner').publish('valve', 'old', 1, { retain: true })
    cluster.run(500)
    const values = () => nodes.map((node) => cluster.machine(node).broker.retained.get('valve')?.payloadLength)
    return { cluster, watcher, values }
  }

  test.each([1, 2] as const)('an MQTT 5 message with QoS %i is rejected, and changes nothing', (qos) => {
    const { cluster, watcher, values } = setUp()
    const client = cluster.client('a', 'device')
    for (const topic of ['valve', 'other']) client.publish(topic, large, qos, { retain: true })
    cluster.run(500)
    expect(client.acked.map(({ reason }) => reason)).toEqual([Reason.quotaExceeded, Reason.quotaExceeded])
    expect([watcher.texts, values()]).toEqual([['old'], nodes.map(() => 3)])
  })

  test.each([
    [5, 0],
    [4, 0],
    [4, 1],
    [4, 2],
  ] as const)('with protocol level %i and QoS %i, it is delivered, and deletes the old value', (version, qos) => {
    const { cluster, watcher, values } = setUp()
    const client = cluster.client('a', 'device', { version })
    client.publish('valve', large, qos, { retain: true })
    cluster.run(10_000)
    expect([client.state, watcher.texts, values()]).toEqual(['connected', ['old', large], nodes.map(() => undefined)])
    expect(cluster.machine('a').broker.ledger.notRetained).toBe(1)
    client.publish('valve', 'small', qos, { retain: true })
    cluster.run(500)
    expect(values()).toEqual(nodes.map(() => 5))
  })

  test('the old value does not return after a power failure that follows the acknowledgement', () => {
    const { cluster, watcher, values } = setUp()
    watcher.unsubscribe('valve')
    cluster.run(500)
    const client = cluster.client('a', 'device', { version: 4 })
    const id = client.publish('valve', large, 1, { retain: true })
    cluster.until(() => client.hasAck(id))
    for (const machine of cluster.machines.values()) machine.crash('power')
    for (const machine of cluster.machines.values()) machine.start()
    cluster.run(15_000)
    expect(values()).toEqual(nodes.map(() => undefined))
  })
})

test('a node with a lower limit keeps no outdated value', () => {
  const cluster = new TestCluster(['a', 'b'])
  Object.assign(cluster.machine('b').broker.parts.limits, { retainedBytes: 10_000 })
  const client = cluster.client('a', 'device')
  const values = () => ['a', 'b'].map((node) => cluster.machine(node).broker.retained.get('valve')?.payloadLength)
  for (const [text, expected] of [
    ['old', [3, 3]],
    [large, [large.length, undefined]],
    ['small', [5, 5]],
  ] as const) {
    client.publish('valve', text, 1, { retain: true })
    cluster.run(10_000)
    expect(values()).toEqual(expected)
  }
})
