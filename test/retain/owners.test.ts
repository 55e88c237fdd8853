import { expect, test, vi } from 'vitest'
import { LimitAlarms } from '../../src/admin/alarms/limits.ts'
import { adminServices } from '../../src/admin/services.ts'
import { Message } from '../../src/base/message/message.ts'
import { TopicTable } from '../../src/base/message/topic.ts'
import { noOrigin, type Origin } from '../../src/base/message/origin.ts'
import { relayedOwner } from '../../src/retain/owners.ts'
import { RetainedStore } from '../../src/retain/retained.ts'
import { anonymous, ownerOf, Quotas } from '../../src/base/quotas/quotas.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'

const topics = new TopicTable()
const eve = ownerOf(undefined, 'eve')
const limits = { retainedMessages: 20, sharePercent: 50 }

function retainedMessage(topic: string, clientId?: string, origin = noOrigin): Message {
  const publisher = clientId === undefined ? undefined : { clientId }
  const message = new Message(topics.named(topic), 1, true, Buffer.from('x'), 0, 1, undefined, Infinity, publisher)
  message.origin = origin
  return message
}

function originOf(output: string, client: string, user: string): Origin {
  return { ...noOrigin, output, client, user }
}

function usedBy(cluster: TestCluster, node: string, owner: string): number {
  const { quotas } = cluster.machine(node).broker.parts.sessions
  return quotas.all.find(({ key }) => key === 'limits.retainedMessages')!.of(owner)
}

/** @returns how many are accepted */
function retain(cluster: TestCluster, node: string, username: string, prefix: string): number {
  const client = cluster.client(node, prefix, { username })
  for (let at = 0; at < 20; at++) client.publish(`t/${prefix}/${at}`, 'x', 1, { retain: true })
  cluster.until(() => client.acked.length === 20)
  cluster.run(500)
  return client.acked.filter(({ reason }) => reason < 0x80).length
}

test.for([
  ['the user of the original message', 't', undefined, originOf('o', 'c', 'eve'), eve],
  ['an anonymous client with the id of a bridge', 't', undefined, originOf('o', '$bridge/o', ''), anonymous],
  ['an output that reads a stream', 't', undefined, originOf('o', '', ''), '$output/o'],
  ['a bridge', 't', '$bridge/b', originOf('b', '$bridge/b', ''), '$bridge/b'],
  ['a bridge of a tenant', '$tenant/n/t', '$bridge/b', originOf('b', '$bridge/b', ''), ownerOf('n', '$bridge/b')],
  ['no output', 't', undefined, originOf('', 'c', 'eve'), undefined],
] as const)('the owner of a relayed message: %s', ([, topic, clientId, origin, owner]) => {
  expect(relayedOwner(retainedMessage(topic, clientId, origin), () => true)).toBe(owner)
})

test.for([
  ['output', undefined, originOf('o', 'c', 'eve'), eve],
  ['bridge', '$bridge/b', originOf('b', '$bridge/b', ''), '$bridge/b'],
] as const)('above the share, the %s goes on and retains nothing more', ([producer, clientId, origin, owner]) => {
  const cluster = new TestCluster(['a'], { logIns: true, limits })
  const { broker, process } = cluster.machine('a')
  for (let at = 0; at < 20; at++)
    process.enter(() =>
      expect(broker.publishing.submit(producer, retainedMessage(`r/${at}`, clientId, origin))).toBeTypeOf('number'),
    )
  expect([usedBy(cluster, 'a', owner), broker.ledger.notRetained]).toEqual([10, 10])
  expect(retain(cluster, 'a', 'ann', 'ann')).toBe(5)
})

const checkpoints = { checkpointBytes: 1 }

test.for([
  ['no subscriber', {}],
  ['a subscriber', checkpoints],
  ['a subscriber, and is down', {}],
  ['no subscriber, and is down', checkpoints],
] as const)('the share holds on a node that has %s, and after a restart', ([kind, keeps]) => {
  const cluster = new TestCluster(['a', 'b'], { logIns: true, limits, keeps })
  if (kind.startsWith('a '))
    cluster.subscribe(cluster.client('b', 's', { username: 's', clean: false, expirySeconds: 999 }), 't/#')
  cluster.run(500)
  if (kind.endsWith('down')) cluster.crash('b')
  cluster.run(kind.endsWith('down') ? 10_000 : 0)
  expect([retain(cluster, 'a', 'eve', 'first'), retain(cluster, 'a', 'eve', 'rest')]).toEqual([9, 1])
  if (kind.endsWith('down')) cluster.restart('b')
  cluster.run(5000)
  expect(retain(cluster, 'b', 'eve', 'second')).toBe(0)
  for (const node of ['a', 'b']) cluster.crash(node)
  for (const node of ['a', 'b']) cluster.restart(node)
  cluster.run(3000)
  expect([usedBy(cluster, 'a', eve), usedBy(cluster, 'b', eve)]).toEqual([10, 10])
  expect(retain(cluster, 'b', 'ann', 'ann')).toBe(5)
})

test('a user that fills its share on both sides of a partition leaves room for others', () => {
  const cluster = new TestCluster(['a', 'b'], { limits: { ...limits, sharePercent: 90 } })
  for (const node of ['a', 'b'])
    vi.spyOn(cluster.machine(node).broker.sessions.quotas, 'verifiesUsers').mockReturnValue(true)
  cluster.partition(['a'], ['b'])
  for (const node of ['a', 'b']) retain(cluster, node, 'eve', node)
  cluster.heal()
  cluster.until(() => ['a', 'b'].every((node) => cluster.node(node).retained.counts.noSpace > 0))
  retain(cluster, 'a', 'kim', 'k')
  for (const node of ['a', 'b'])
    expect([usedBy(cluster, node, eve), usedBy(cluster, node, ownerOf(undefined, 'kim'))]).toEqual([20, 2])
})

test.each([
  ['another tenant', '$tenant/south/', (at: number) => ownerOf('south', `u${at}`)],
  ['another user', '$tenant/north/', () => ownerOf('north', 'eve')],
  ['topics without a message', '$tenant/north/', () => undefined],
])('deletions of %s do not displace a tombstone', (_, prefix, ownerAt) => {
  const store = new RetainedStore({ messages: 20, bytes: Infinity }, 5)
  store.share(new Quotas(limits, () => true), { ...limits, retainedBytes: Infinity }, [1, 2])
  const remove = (name: string, owner: string | undefined, ms: number): void => {
    if (owner !== undefined) store.set(retainedMessage(name, undefined, { ...noOrigin, retainedOwner: owner }))
    store.clear({ name }, { ms, count: 0, node: 'a' })
  }
  remove('$tenant/north/door', ownerOf('north', 'kim'), 0)
  for (let at = 1; at < 20; at++) remove(prefix + at, ownerAt(at), at)
  expect([store.tombstones, store.stampOf('$tenant/north/door')?.ms]).toEqual([5, 0])
})

test('dropped tombstones raise an alarm only while a node can miss them', () => {
  const cluster = new TestCluster(['a', 'b'])
  const { broker } = cluster.machine('a')
  const alarms = new LimitAlarms(adminServices(broker))
  const drop = () => {
    broker.parts.retained.droppedTombstones++
    return [...alarms.problems(cluster.time.now())].map(({ reason }) => reason)
  }
  expect(drop()).toEqual([])
  cluster.crash('b')
  cluster.run(1000)
  expect(drop()).toEqual(['tombstones-full'])
})
