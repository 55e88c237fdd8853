import { expect, test, vi } from 'vitest'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import type { MessageStream } from '../../../src/destinations/stream/stream.ts'
import { compileRules } from '../../../src/clients/access/rules/rules.ts'
import { findCoordinator, leaveGroup } from '../../../src/protocols/kafka/groups/membership.ts'
import { offsetCommit, offsetFetch } from '../../../src/protocols/kafka/groups/offsets.ts'
import { txnOffsetCommit } from '../../../src/protocols/kafka/groups/transaction-offsets.ts'
import { initProducerId } from '../../../src/protocols/kafka/tables/init-producer-id.ts'
import { addOffsetsToTxn, endTxn } from '../../../src/protocols/kafka/transactions/apis.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import type { TestCluster, TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { kafkaOf } from './support/client.ts'
import { Consumer, first, host, nodes, second, start, streamOf } from './support/consumer.ts'

const { none, coordinatorLoadInProgress: tryAgain, unknownMemberId } = ErrorCode
const patient = { sessionMs: 600_000 }

const nameOf = (producerId: number) => ({ owner: '', id: `t${producerId}`, producerId, epoch: 0, number: 1 })

/** The test takes the place of the transactions' coordinator, so that it decides when each end arrives. Each producer has one. */
function startScripted(names = [host], options?: TestClusterOptions): TestCluster {
  const cluster = start(names, {
    joinsAll: true,
    ...options,
    withBroker: (broker) => {
      const { transactions } = kafkaOf(broker)
      vi.spyOn(transactions, 'addOffsets').mockImplementation((_peer, { producerId }, _addresses, then) =>
        then(nameOf(producerId)),
      )
      vi.spyOn(transactions.participants, 'tick').mockReturnValue()
    },
  })
  if (!options?.logIns) cluster.publish(cluster.client(host, 'p'), '$stream/s', ['0', '1', '2', '3', '4'])
  return cluster
}

const topicsWith = (offset: number, metadata = '', name = 's') => [
  { name, partitions: [{ index: 0, offset, metadata }] },
]

function prepare(client: Consumer, producerId: number, offset: number, changes: object = {}, version = 3): number {
  const request = { ...client.claim, producerId, topics: topicsWith(offset), ...changes }
  return client.call(txnOffsetCommit, request, version).topics[0]!.partitions[0]!.errorCode
}

function end(cluster: TestCluster, producerId: number, outcome: 'commit' | 'abort', node = host): void {
  const { broker, process } = cluster.machine(node)
  const stream = broker.destinations.hosted.get('$stream/s')!.destination as MessageStream
  const { offsets } = kafkaOf(broker).transactions.participants
  process.enter(() => offsets!.end(stream, nameOf(producerId), outcome === 'commit'))
  cluster.run(100)
}

const asked = { group: 'g', topics: [{ name: 's', partitions: [0] }] }

/** The offset, or the name of the error. */
function stable(client: Consumer): number | string | undefined {
  const { errorCode, topics } = client.call(offsetFetch, { ...asked, requiresStable: true }, 7)
  const error = errorCode || topics[0]!.partitions[0]!.errorCode
  return error ? Object.entries(ErrorCode).find(([, code]) => code === error)?.[0] : topics[0]!.partitions[0]!.offset
}

test('a producer commits and aborts offsets, and its successor drops the pending one', () => {
  const cluster = start()
  const member = new Consumer(cluster).lead(patient)
  const init = () => {
    member.call(findCoordinator, { key: 't', keyType: 1 }, 3)
    cluster.run(1000)
    const { producerId, producerEpoch } = member.call(initProducerId, { transactionalId: 't', timeoutMs: 60_000 })
    return { transactionalId: 't', producerId: Number(producerId), producerEpoch }
  }
  const producer = init()
  const send = (offset: number): number => {
    member.call(addOffsetsToTxn, { ...producer, group: 'g' })
    return prepare(member, 0, offset, producer)
  }
  expect(prepare(member, 0, 1, producer)).toBe(ErrorCode.invalidTxnState)
  for (const commits of [true, false]) {
    expect(send(commits ? 1 : 2)).toBe(none)
    cluster.run(10_000)
    expect(stable(member)).toBe('unstableOffsetCommit')
    expect([member.call(endTxn, { ...producer, commits }).errorCode, stable(member)]).toEqual([none, 1])
  }
  expect(send(3)).toBe(none)
  init()
  expect([send(4), stable(member), streamOf(cluster).log.end]).toEqual([ErrorCode.invalidProducerEpoch, 1, 0])
})

test.each([
  [-1, 'commit', 3],
  [-1, 'abort', -1],
  [1, 'commit', 3],
  [1, 'abort', 1],
] as const)(
  'after the offset %i, a pending one outlasts a power failure, and its %s gives %i',
  (before, outcome, after) => {
    const cluster = startScripted()
    if (before >= 0) new Consumer(cluster).commit(before)
    for (const offset of [2, 3]) expect(prepare(new Consumer(cluster), 1, offset)).toBe(none)
    cluster.crash(host, 'power')
    cluster.restart(host)
    cluster.run(3000)
    const client = new Consumer(cluster)
    expect([stable(client), client.fetch().offset]).toEqual(['unstableOffsetCommit', before])
    end(cluster, 1, outcome)
    expect([stable(client), streamOf(cluster).group('g')?.offset]).toEqual([after, Math.max(0, after)])
  },
)

test('a fetch of all offsets names only the unstable partition, and the metadata comes with the commit', () => {
  const client = new Consumer(startScripted())
  client.commit(0, '', 'open')
  prepare(client, 1, 0, { topics: topicsWith(2, 'note') })
  const all = () =>
    client.call(offsetFetch, { groups: [{ group: 'g', topics: null }], requiresStable: true }).groups[0]!
  const of = (topic: string) => all().topics.find(({ name }) => name === topic)!.partitions[0]!
  expect([all().errorCode, of('open').errorCode, of('s').errorCode]).toEqual([0, 0, ErrorCode.unstableOffsetCommit])
  end(client.cluster, 1, 'commit')
  expect(of('s')).toMatchObject({ errorCode: none, offset: 2, metadata: 'note' })
})

test.each<[string, number | string, (client: Consumer) => unknown]>([
  ['an open transaction', 'unstableOffsetCommit', (client) => prepare(client, 2, 4)],
  ['a committed transaction', 4, (client) => [prepare(client, 2, 4), end(client.cluster, 2, 'commit')]],
  ['an aborted transaction', 2, (client) => [prepare(client, 2, 4), end(client.cluster, 2, 'abort')]],
  ['a plain commit', 4, (client) => client.commit(4)],
  ['a reset', 0, ({ cluster }) => streamOf(cluster).seekGroup('g', 'earliest')],
  ['a deletion', -1, (client) => client.delete()],
  ['a pause longer than unusedSeconds', 2, ({ cluster }) => cluster.run(30_000)],
])('with %s between the offset 2 and its commit, a fetch gives %s', (_, expected, between) => {
  const client = new Consumer(startScripted([host], { limits: { unusedSeconds: 10 } }))
  prepare(client, 1, 2)
  between(client)
  end(client.cluster, 1, 'commit')
  expect(stable(client)).toBe(expected)
})

test('a delayed offset and a repeated end do not move the position back', () => {
  const client = new Consumer(startScripted())
  for (const producer of [1, 2, 1]) {
    prepare(client, producer, producer)
    end(client.cluster, producer, 'commit')
  }
  expect(stable(client)).toBe(2)
})

test.each([
  ['unknownMemberId', { memberId: 'x' }],
  ['illegalGeneration', { generation: 0 }],
  ['invalidGroupId', { group: '' }],
  ['groupAuthorizationFailed', { topics: topicsWith(1, '', 'open') }],
  ['unknownTopicOrPartition', { topics: topicsWith(1, '', 'none') }],
  ['offsetMetadataTooLarge', { topics: topicsWith(1, 'x'.repeat(5000)) }],
  ['offsetOutOfRange', { topics: topicsWith(2 ** 60) }],
] as const)('an offset is refused with %s, and nothing is pending', (error, changes) => {
  const cluster = startScripted([host], { logIns: true })
  const topics = ['$stream/s', '$stream/none']
  const policy = compileRules([{ effect: 'allow', who: { users: ['ann'] }, actions: ['subscribe', 'shared'], topics }])
  cluster.machine(host).broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  const member = new Consumer(cluster, host, 'ann').lead()
  expect([prepare(member, 1, 1, changes), stable(member)]).toEqual([ErrorCode[error], -1])
})

test('a producer that names no member may send offsets for the members of its own user', () => {
  const cluster = startScripted([host], { logIns: true })
  new Consumer(cluster, host, 'ann').lead()
  const errors = ['eve', 'ann'].map((user) => prepare(new Consumer(cluster, host, user), 1, 0, {}, 1))
  expect(errors).toEqual([unknownMemberId, none])
})

test('a member may send offsets while it waits for its assignment', () => {
  const member = new Consumer(startScripted())
  member.join()()
  expect([member.commit(1), prepare(member, 1, 1)]).toEqual([ErrorCode.rebalanceInProgress, none])
})

test('a member that loses its partitions while its offset is on the way must abort', () => {
  const cluster = startScripted(nodes)
  const [member, other] = [new Consumer(cluster, first).lead(), new Consumer(cluster, first)]
  const sent = member.send(txnOffsetCommit, { ...member.claim, topics: topicsWith(2) })
  cluster.until(() => streamOf(cluster).group('g') !== undefined)
  other.call(leaveGroup, member.claim, 0)
  cluster.until(() => sent.response !== undefined)
  expect(sent.response!.topics).toMatchObject([{ partitions: [{ errorCode: unknownMemberId }] }])
})

test('pending offsets use the share of their user until they end, which a full share does not prevent', () => {
  const client = new Consumer(startScripted([host], { limits: { sessionBytes: 200_000 } }))
  const { sessionQuota } = client.cluster.machine(host).broker.parts.sessions
  prepare(client, 0, 1)
  end(client.cluster, 0, 'commit')
  const { used } = sessionQuota
  prepare(client, 1, 2)
  const others = Array.from({ length: 30 }, (_, at) => at + 2)
  const errors = others.map((producer) => prepare(client, producer, 0, { topics: topicsWith(3, 'x'.repeat(4000)) }))
  expect(new Set(errors)).toEqual(new Set([none, ErrorCode.invalidCommitOffsetSize]))
  end(client.cluster, 1, 'commit')
  for (const producer of others) end(client.cluster, producer, 'abort')
  expect([stable(client), sessionQuota.used]).toEqual([2, used])
})

test('a pending offset moves with its partition', () => {
  const cluster = startScripted(nodes, { destinations: new Map([['$stream/s', { ...streamDefaults }]]) })
  const hostedOn = (node: string) => cluster.machine(node).broker.destinations.hosted.get('$stream/s')
  const [from, to] = [nodes.find(hostedOn)!, nodes.find((node) => !hostedOn(node))!]
  const client = new Consumer(cluster, first)
  expect(prepare(client, 1, 3)).toBe(none)
  const { process, broker } = cluster.machine(from)
  process.enter(() => broker.destinations.moves.follow(hostedOn(from)!, to))
  cluster.run(8000)
  expect([hostedOn(from), stable(client)]).toEqual([undefined, 'unstableOffsetCommit'])
  end(cluster, 1, 'commit', to)
  expect(stable(client)).toBe(3)
})

test('while the node of a partition is down, only tools get the offset of a group with transactions', () => {
  const cluster = startScripted(nodes)
  const client = new Consumer(cluster, first)
  expect([client.commit(1), prepare(client, 1, 3)]).toEqual([none, none])
  cluster.crash(host, 'power')
  cluster.run(2000)
  expect([stable(client), client.fetch().offset]).toEqual(['coordinatorLoadInProgress', 1])
  const errors = [client.call(offsetFetch, asked, 4).errorCode, client.commit(2), prepare(client, 2, 2)]
  expect(errors).toEqual([tryAgain, tryAgain, tryAgain])
  cluster.restart(host)
  cluster.run(8000)
  end(cluster, 1, 'commit')
  expect([stable(client), client.commit(3)]).toEqual([3, none])
  // The group no longer uses transactions.
  cluster.crash(host, 'power')
  cluster.run(2000)
  expect([stable(client), client.commit(4)]).toEqual([3, none])
})

test.each(['before', 'after'])(
  'an unconfirmed commit in the copies arrives %s the end of a later transaction',
  (when) => {
    const cluster = startScripted(nodes)
    const former = new Consumer(cluster, first)
    former.commit(1)
    cluster.crash(host)
    cluster.run(2000)
    const { store } = cluster.machine(first).broker.parts
    const { next } = store
    former.send(offsetCommit, { group: 'g', topics: topicsWith(2) })
    cluster.until(() => store.next > next)
    cluster.partition([first], [second, host])
    cluster.breakLinks(first, second)
    cluster.restart(host)
    cluster.run(30_000)
    const later = new Consumer(cluster, second)
    expect([stable(later), prepare(later, 1, 4)]).toEqual([1, none])
    if (when === 'after') end(cluster, 1, 'commit')
    cluster.heal()
    cluster.run(30_000)
    expect(later.fetch().offset).toBe(when === 'after' ? 4 : 2)
    end(cluster, 1, 'commit')
    expect(stable(later)).toBe(4)
  },
)

test.each([-1, 1])('of two coordinators whose members have both fetched the offset %i, only one commits', (offset) => {
  const cluster = startScripted(nodes)
  const isolate = (node: string): void => {
    cluster.heal()
    cluster.partition(
      [node],
      nodes.filter((other) => other !== node),
    )
    cluster.run(30_000)
  }
  const former = new Consumer(cluster, first).lead(patient)
  if (offset >= 0) former.commit(offset)
  expect(stable(former)).toBe(offset)
  isolate(first)
  const later = new Consumer(cluster, second).lead(patient)
  expect(stable(later)).toBe(offset)
  isolate(second)
  const errors = [prepare(former, 1, 3)]
  end(cluster, 1, 'commit')
  isolate(first)
  errors.push(prepare(later, 2, 3))
  expect(errors.toSorted()).toEqual([none, unknownMemberId])
  end(cluster, 2, 'commit')
  later.call(leaveGroup, later.claim, 0)
  expect([stable(later.lead({ memberId: '' })), prepare(later, 3, 4)]).toEqual([3, none])
})

test('a group that has only fetched frees its memory when it ends', () => {
  const cluster = startScripted(nodes)
  const { sessionQuota } = cluster.machine(first).broker.parts.sessions
  const member = new Consumer(cluster, first)
  member.fetch()
  const { used } = sessionQuota
  expect(stable(member.lead())).toBe(-1)
  member.call(leaveGroup, member.claim, 0)
  expect(sessionQuota.used).toBe(used)
})
