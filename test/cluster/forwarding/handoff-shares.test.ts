import { describe, expect, test } from 'vitest'
import { Message } from '../../../src/base/message/message.ts'
import { bufferDefinition, SimulatedOutputs } from '../../sim/outputs.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'

/** An output and a session of a tenant are on b, and messages are published on a. */
function setUp(options: TestClusterOptions) {
  const outputs = new SimulatedOutputs([bufferDefinition('out', { node: 'b' })])
  const cluster = new TestCluster(['a', 'b'], { joinsAll: true, logIns: true, withBroker: outputs.attach, ...options })
  cluster.until(() => outputs.reader(cluster.machine('b'), 'out') !== undefined)
  cluster.subscribe(cluster.client('b', 's', { username: 'kim@north', clean: false, expirySeconds: 1000 }), 't/#')
  cluster.run(200)
  return {
    cluster,
    stop: (): void => {
      cluster.crash('b')
      cluster.run(3000)
    },
    /** @returns how many have entered the queue */
    send: (username: string, count: number, qos: 0 | 1 = 1, more = {}): number => {
      const queue = cluster.node('a').forwarding.queueTo('b')
      const client = cluster.client('a', username, { username })
      const before = queue.messages
      for (let sent = 0; sent < count; sent++) {
        client.publish('t/a', 'x'.repeat(877), qos, more)
        cluster.run(1)
      }
      cluster.run(20)
      return queue.messages - before
    },
  }
}

describe.for([{ handoffMessages: 100 }, { handoffBytes: 100_000 }])('with %o', (settings) => {
  test.for([0, 1] as const)('a user leaves room for others in each outage, with QoS %i', (qos) => {
    const { cluster, stop, send } = setUp({ settings })
    for (const user of ['eve', 'bob']) {
      stop()
      expect([send(user, 110, qos), send('ann', 2, qos), send('kim@north', 2), send(user, 1)]).toEqual([90, 2, 2, 0])
      cluster.restart('b')
      cluster.until(() => cluster.node('a').forwarding.queueTo('b').messages === 0)
    }
  })
})

test('others have room if the limit was exceeded before the node became unreachable', () => {
  const { cluster, send } = setUp({ settings: { handoffMessages: 100 } })
  cluster.partition(['a'], ['b'])
  cluster.run(1)
  send('eve', 110, 0)
  cluster.run(15_000)
  expect(send('eve', 20)).toBe(10)
  expect(send('ann', 2)).toBe(2)
})

test('a full queue whose node has returned pauses its publishers, and refuses or drops nothing', () => {
  const { cluster, stop } = setUp({ settings: { handoffMessages: 20 } })
  const { forwarding } = cluster.node('a')
  const queue = forwarding.queueTo('b')
  stop()
  // More than the link takes at once.
  cluster.publish(cluster.client('a', 'early', { username: 'eve' }), 't/a', Array<string>(18).fill('x'.repeat(300_000)))
  const client = cluster.client('a', 'burst', { username: 'eve' })
  cluster.restart('b')
  for (let ms = 0; ms < 10_000 && !(queue.linked && queue.reachable && !queue.isPaused); ms++) cluster.run(1)
  expect([queue.messages, queue.storing]).toEqual([18, true])
  const { publishing, parts } = cluster.machine('a').broker
  for (let wills = 0; wills < 5; wills++)
    publishing.submit('will', new Message(parts.topics.named('t/a'), 1, false, Buffer.from('gone')))
  for (let sent = 0; sent < 100; sent++) client.publish('t/a', 'x', 1)
  let longest = 0
  for (let ms = 0; ms < 10_000 && client.acked.length < 100; ms++) {
    cluster.run(1)
    if (queue.storing) longest = Math.max(longest, queue.messages)
  }
  expect(client.acked.map(({ reason }) => reason)).toEqual(Array(100).fill(0))
  expect(forwarding.ledger.lost['queue-full']).toBe(0)
  expect(longest).toBeLessThan(40)
})

test('a low share holds, and many users cannot exceed twice the limit', () => {
  const { stop, send } = setUp({ settings: { handoffMessages: 20 }, limits: { sharePercent: 40 } })
  stop()
  const accepted = Array.from({ length: 12 }, (_, user) => send(`user-${user}`, 9))
  expect(accepted[0]).toBe(8)
  expect(accepted.reduce((sum, count) => sum + count)).toBeLessThanOrEqual(40)
})

test.for(['will', 'presence'] as const)('a %s above its share is counted as lost, and others have room', (origin) => {
  const { cluster, stop, send } = setUp({ settings: { handoffMessages: 100 } })
  stop()
  const { publishing, parts } = cluster.machine('a').broker
  for (let wills = 0; wills < 210; wills++)
    publishing.submit(origin, new Message(parts.topics.named('t/a'), 1, false, Buffer.from('gone')))
  const { forwarding } = cluster.node('a')
  expect([forwarding.queueTo('b').messages, forwarding.ledger.lost['queue-full']]).toEqual([90, 120])
  expect(send('ann', 2)).toBe(2)
})

test('others have room after restarts', () => {
  const { cluster, stop, send } = setUp({ settings: { handoffMessages: 100 } })
  stop()
  send('eve', 110)
  for (let starts = 0; starts < 2; starts++) {
    cluster.crash('a')
    cluster.restart('a')
    expect(send('eve', 20)).toBe(10)
    expect(send('ann', 2)).toBe(2)
  }
})

test('messages that expire behind an older one free the bytes of their user', () => {
  const { cluster, stop, send } = setUp({ settings: { handoffBytes: 100_000 } })
  stop()
  send('ann', 1)
  const accepted = send('eve', 110, 1, { expiry: 2 })
  cluster.run(4000)
  expect([accepted, send('eve', 110)]).toEqual([90, 90])
})
