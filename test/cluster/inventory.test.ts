import { expect, test } from 'vitest'
import { clusterControl } from '../../src/admin/cluster/cluster-control.ts'
import { clusterRoutes } from '../../src/admin/routes/cluster.ts'
import { Message } from '../../src/base/message/message.ts'
import { DestinationCluster, persistent, queue, stream } from '../destinations/destination-cluster.ts'

function controlOf(cluster: DestinationCluster, node: string) {
  const { cluster: member, broker } = cluster.machine(node)
  return clusterControl({ cluster: member, clusterId: 'city', sessions: broker.sessions, left() {} })
}

function post(cluster: DestinationCluster, node: string, action: string, body: object): unknown {
  // Only a stand-in or the last node gives up its state when it leaves. Others drain first.
  const control = { ...controlOf(cluster, node), needsDrain: () => false }
  const route = clusterRoutes(control).find(({ path }) => path.endsWith(action))!
  return route.handle({ body } as never)
}

function textsOf(cluster: DestinationCluster, node: string, of?: string): string[] {
  return controlOf(cluster, node).inventory!(of).map(({ text }) => text)
}

/** Node b has state of each kind. */
function filled(): DestinationCluster {
  const cluster = new DestinationCluster('abc')
  cluster.configure(queue, { node: 'b' }, 0).configure(stream, { node: 'b' }, 1000)
  cluster.persistentSubscriber('b', 'device', 't/#').disconnect()
  cluster.persistentSubscriber('b', 'member', '$share/g/jobs').disconnect()
  cluster.client('b', 'lamp', { will: { topic: 'gone', payload: '' } })
  cluster.send('b', ['1', '2', '3'])
  for (const topic of ['jobs', '$delayed/900/later', '$tx/open/x']) cluster.send('b', ['1', '2'], undefined, topic)
  const { deadLetters, topics } = cluster.machine('b').broker.parts
  deadLetters.add('expired', queue, new Message(topics.named('x'), 1, false, Buffer.from('x')), 1)
  cluster.run(1500)
  return cluster
}

const stored = [
  '2 persistent sessions',
  '3 messages queued for sessions',
  '2 messages queued for members of shared subscriptions',
  '1 will',
  '3 messages in the queue $queue/q',
  '3 messages in the stream $stream/s',
  '2 delayed messages',
  '1 dead letter',
  '1 open transaction',
]

test('a leave without a drain names each kind of state before it is forced, and in its answer', async () => {
  const cluster = filled()
  expect(textsOf(cluster, 'b')).toEqual(stored)
  const refusal = await (post(cluster, 'b', 'leave', { force: false }) as Promise<unknown>).catch(String)
  for (const text of ['2 sessions with 5 messages', ...stored.slice(2)]) expect(refusal).toContain(text)
  expect(await post(cluster, 'b', 'leave', { force: true })).toMatchObject({
    givenUp: stored.map((text) => ({ text })),
  })
})

test('a leave without a drain asks also if only a delayed message would stay', async () => {
  const cluster = new DestinationCluster('ab')
  cluster.send('b', ['1'], undefined, '$delayed/900/later')
  await expect(post(cluster, 'b', 'leave', { force: false })).rejects.toMatchObject({ code: 'would-lose' })
})

test('evict names what the lost node stored and what waits for it on all nodes, also after a restart', () => {
  const cluster = filled()
  cluster.crash('b')
  cluster.run(3000)
  cluster.send('a', ['4'])
  cluster.send('c', ['5', '6'])
  cluster.powerCycle('a')
  const waiting = ['1 message waiting on node a for node b', '2 messages waiting on node c for node b']
  const all = stored.toSpliced(4, 0, ...waiting)
  expect(textsOf(cluster, 'a', 'b')).toEqual(all)
  expect(post(cluster, 'a', 'evict', { node: 'b' })).toMatchObject({ givenUp: all.map((text) => ({ text })) })
  expect(() => textsOf(cluster, 'a', 'b')).toThrow('no node is named b')
})

test.each([
  ['a', 1],
  ['c', 1],
  ['c', 2],
] as const)('what waits for a group on an evicted node goes to a member on node %s, with QoS %i', (node, qos) => {
  const cluster = new DestinationCluster('abc')
  cluster.persistentSubscriber('b', 'lost', '$share/g/jobs').disconnect()
  cluster.run(500)
  cluster.crash('b')
  cluster.run(3000)
  cluster.publish(cluster.client('a', 'publisher'), 'jobs', ['1', '2'], qos)
  const member = cluster.consume(node, '$share/g/jobs', persistent)
  cluster.node('c').evict('b')
  cluster.run(2000)
  expect([member.texts, cluster.node('a').forwarding.evicted]).toEqual([['1', '2'], 0])
  cluster.audit()
})
