import { hash } from 'node:crypto'
import { expect, test } from 'vitest'
import { groupSummaryOf } from '../../../src/admin/destinations/stats.ts'
import type { Hooks } from '../../../src/clients/connections/hooks.ts'
import { compileRules } from '../../../src/clients/access/rules/rules.ts'
import { streamContract } from '../../../src/admin/api/destinations.ts'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import { describeGroups, listGroups } from '../../../src/protocols/kafka/groups/administration.ts'
import { findCoordinator, leaveGroup, syncGroup } from '../../../src/protocols/kafka/groups/membership.ts'
import { offsetDelete } from '../../../src/protocols/kafka/groups/offset-delete.ts'
import { offsetFetch } from '../../../src/protocols/kafka/groups/offsets.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import type { TestCluster } from '../../cluster/support/test-cluster.ts'
import { Consumer, first, host, nodes, second, start, streamOf } from './support/consumer.ts'
import { fetched } from './support/record-batches.ts'
import { subscription } from './support/subscription.ts'

test('a member that joins during a rebalance starts another one, and all get their assignment', () => {
  const cluster = start()
  const [ann, bob, eve] = [new Consumer(cluster).lead(), new Consumer(cluster), new Consumer(cluster)]
  const joined = bob.join()
  expect([ann.beat(), ann.commit(0)]).toEqual([ErrorCode.rebalanceInProgress, ErrorCode.none])
  expect([ann.join()().members.length, joined().members.length]).toEqual([2, 0])
  expect(ann.commit(0)).toBe(ErrorCode.rebalanceInProgress)
  const waiting = bob.send(syncGroup, bob.claim)
  const answers = [eve.join(subscription('s', ['sticky', 'range'])), bob.join(), ann.join()].map((wait) => wait())
  expect(waiting.response?.errorCode).toBe(ErrorCode.rebalanceInProgress)
  for (const answer of answers) expect(answer).toMatchObject({ generation: 3, protocol: 'range' })
  expect([ann.sync(ann, bob, eve), bob.sync(), eve.sync()]).toEqual(['part 0', 'part 1', 'part 2'])
  bob.claim.generation--
  expect(bob.commit(0)).toBe(ErrorCode.illegalGeneration)
  eve.call(leaveGroup, eve.claim, 0)
  expect([eve.beat(), ann.beat()]).toEqual([ErrorCode.unknownMemberId, ErrorCode.rebalanceInProgress])
})

test('a rebalance ends without members that are late, or have disconnected before they got an id', () => {
  const cluster = start()
  const late = new Consumer(cluster).lead({ sessionMs: 600_000, rebalanceMs: 1000 })
  const gone = new Consumer(cluster)
  gone.join()
  gone.close()
  expect(new Consumer(cluster).join()().members).toHaveLength(1)
  expect(late.commit(0)).toBe(ErrorCode.unknownMemberId)
})

test('a static member keeps its assignment across a restart, and fences its former instance', () => {
  const cluster = start()
  const [former, later] = [new Consumer(cluster), new Consumer(cluster)]
  former.claim.instanceId = later.claim.instanceId = 'one'
  former.lead()
  expect(later.join()()).toMatchObject({ generation: 1, leader: former.claim.memberId })
  expect([later.sync(), former.commit(0)]).toEqual(['part 0', ErrorCode.fencedInstanceId])
  former.claim.memberId = 'from another coordinator'
  expect(former.beat()).toBe(ErrorCode.unknownMemberId)
  former.call(leaveGroup, { group: 'g', members: [{ instanceId: 'one' }] })
  expect(later.beat()).toBe(ErrorCode.unknownMemberId)
})

test.each([
  ['invalidGroupId', { group: '' }],
  ['invalidSessionTimeout', { sessionMs: 1 }],
  ['unknownMemberId', { memberId: 'x' }],
  ['inconsistentGroupProtocol', subscription('s', ['other'])],
  ['inconsistentGroupProtocol', { protocolType: 'connect' }],
  ['inconsistentGroupProtocol', { protocols: [{ name: 'range', metadata: Buffer.of(0, 0, 0, 0, 0, 1, 0) }] }],
] as const)('a join is refused with %s, and the group goes on (%#)', (error, changes) => {
  const member = new Consumer(start()).lead()
  expect(new Consumer(member.cluster).join(changes)().errorCode).toBe(ErrorCode[error])
  expect(member.beat()).toBe(ErrorCode.none)
})

test('a commit is the position of the group, and survives a power failure', () => {
  const cluster = start(nodes)
  cluster.publish(cluster.client(host, 'p'), '$stream/s', ['0', '1', '2'])
  const elsewhere = new Consumer(cluster, second)
  expect([elsewhere.call(findCoordinator, { key: 'g' }, 0).host, elsewhere.commit(1)]).toEqual([
    first,
    ErrorCode.notCoordinator,
  ])
  const client = new Consumer(cluster, first)
  expect(client.fetch()).toMatchObject({ errorCode: 0, offset: -1 })
  expect(client.commit(2, 'x'.repeat(5000))).toBe(ErrorCode.offsetMetadataTooLarge)
  expect(client.commit(2, '', 'none')).toBe(ErrorCode.unknownTopicOrPartition)
  expect(client.commit(2, 'note')).toBe(ErrorCode.none)
  cluster.crash(host, 'power')
  expect(client.delete()).toBe(ErrorCode.coordinatorLoadInProgress)
  cluster.restart(host)
  cluster.run(5000)
  expect(client.call(offsetFetch, { groups: [{ group: 'g', topics: null }] }).groups).toMatchObject([
    { topics: [{ name: 's', partitions: [{ index: 0, offset: 2, metadata: 'note' }] }] },
  ])
  expect([streamOf(cluster).group('g')?.offset, client.commit(50), client.fetch().offset]).toEqual([2, 0, 50])
  streamOf(cluster).seekGroup('g', 'earliest')
  expect(client.fetch().offset).toBe(0)
  expect(client.call(listGroups, {}).groups).toMatchObject([{ group: 'g', state: 'Empty' }])
  expect([client.delete(), client.delete(), client.fetch().offset]).toEqual([0, ErrorCode.groupIdNotFound, -1])
})

test('only version 1 of a failed fetch lists the partitions', () => {
  const cluster = start([first, host])
  const client = new Consumer(cluster, first)
  cluster.crash(host, 'power')
  const asked = { group: 'g', topics: [{ name: 's', partitions: [0] }] }
  const errorCode = ErrorCode.coordinatorLoadInProgress
  expect(client.call(offsetFetch, asked, 1).topics).toMatchObject([{ partitions: [{ errorCode }] }])
  for (const version of [2, 7])
    expect(client.call(offsetFetch, asked, version)).toMatchObject({ errorCode, topics: [] })
  expect(client.call(offsetFetch, { groups: [asked] }, 8).groups).toMatchObject([{ errorCode, topics: [] }])
})

test('a member that takes only stable offsets is told to ask again for an unreachable partition', () => {
  const member = new Consumer(start([first, host]), first).lead({ sessionMs: 600_000 })
  member.cluster.crash(host, 'power')
  const asked = { group: 'g', topics: [{ name: 's', partitions: [0] }] }
  const partitions = [{ errorCode: ErrorCode.unstableOffsetCommit, offset: -1000 }]
  const answer = { errorCode: ErrorCode.none, topics: [{ partitions }] }
  expect(member.call(offsetFetch, { ...asked, requiresStable: true }, 7)).toMatchObject(answer)
  expect(member.call(offsetFetch, { groups: [asked], requiresStable: true }, 8).groups).toMatchObject([answer])
  expect(member.fetch().errorCode).toBe(ErrorCode.coordinatorLoadInProgress)
})

test('each node answers a fetch with the last commit, and the members go on', () => {
  const member = new Consumer(start(nodes), first).lead()
  for (const [offset, node] of [second, host].entries()) {
    expect(member.commit(offset)).toBe(ErrorCode.none)
    expect(new Consumer(member.cluster, node).fetch()).toEqual({ errorCode: ErrorCode.none, offset })
  }
  expect(member.beat()).toBe(ErrorCode.none)
})

test.each([0, -3_600_000])(
  'a coordinator that was cut off cannot overwrite later commits (clocks differ by %i)',
  (ms) => {
    const cluster = start(nodes)
    cluster.machine(second).stepClock(ms)
    const former = new Consumer(cluster, first).lead({ sessionMs: 600_000 })
    former.commit(1)
    cluster.partition([first], [second, host])
    cluster.run(30_000)
    const later = new Consumer(cluster, second).lead()
    expect(later.fetch().errorCode).toBe(ms < 0 ? ErrorCode.notCoordinator : ErrorCode.none)
    if (ms < 0) later.lead({ memberId: '' })
    expect(later.commit(9)).toBe(ErrorCode.none)
    cluster.heal()
    cluster.run(30_000)
    expect([former.commit(2), former.beat(), former.fetch().offset]).toEqual([
      ErrorCode.notCoordinator,
      ErrorCode.unknownMemberId,
      9,
    ])
  },
)

test.each([true, false])('members cannot overwrite the reset of an operator (earlier commit: %s)', (hasCommitted) => {
  const member = new Consumer(start()).lead()
  fetched(member)
  if (hasCommitted) member.commit(5)
  streamOf(member.cluster).seekGroup('g', 'earliest')
  expect([member.commit(6), member.beat()]).toEqual([ErrorCode.notCoordinator, ErrorCode.unknownMemberId])
  expect([member.lead({ memberId: '' }).fetch().offset, member.commit(1)]).toEqual([0, ErrorCode.none])
})

test.each([[[host]], [[host, first]]])('operators see the members of a group on the nodes %j', (names) => {
  const member = new Consumer(start(names), names.at(-1)).lead()
  const shown = (afterMs: number): number => {
    member.cluster.run(afterMs)
    const stream = streamOf(member.cluster)
    return groupSummaryOf(stream, stream.group('g')!).consumers
  }
  member.commit(0)
  expect([shown(1000), shown(12_000)]).toEqual([1, 0])
})

test('a group that MQTT clients read takes no commits', () => {
  const cluster = start()
  cluster.subscribe(cluster.client(host, 'm'), '$share/g/$stream/s', 1)
  const client = new Consumer(cluster)
  expect([client.commit(0), client.delete()]).toEqual([ErrorCode.inconsistentGroupProtocol, ErrorCode.nonEmptyGroup])
})

test('offsets expire only while the group has no members, and then all its memory is free', () => {
  const cluster = start([host], { limits: { unusedSeconds: 4 } })
  const { sessionQuota } = cluster.machine(host).broker.parts.sessions
  const member = new Consumer(cluster)
  member.fetch()
  const { used } = sessionQuota
  member.lead().commit(0, 'note')
  cluster.run(8000)
  expect([member.fetch().offset, member.delete()]).toEqual([0, ErrorCode.nonEmptyGroup])
  cluster.run(8000)
  expect(member.fetch().offset).toBe(-1)
  cluster.run(120_000)
  expect(sessionQuota.used).toBe(used)
})

test('offsets do not expire while their node cannot tell whether the group has members', () => {
  const cluster = start([host, first], { limits: { unusedSeconds: 4 } })
  new Consumer(cluster, first).lead({ sessionMs: 60_000 }).commit(0)
  cluster.partition([host], [first])
  cluster.run(20_000)
  expect(streamOf(cluster).group('g')).toBeDefined()
})

test('requests for more than 1,000 members or groups are refused', () => {
  const client = new Consumer(start())
  const many = Array.from({ length: 1001 }, () => client.claim)
  expect(client.call(leaveGroup, { group: 'g', members: many }).errorCode).toBe(ErrorCode.invalidRequest)
  expect(client.call(offsetFetch, { groups: many }).groups[0]!.errorCode).toBe(ErrorCode.invalidRequest)
})

test('tenants have their own groups', () => {
  const cluster = start([host], { logIns: true })
  const [ann, bob] = [new Consumer(cluster, host, 'ann').lead(), new Consumer(cluster, host, 'bob@north')]
  ann.commit(1)
  expect(bob.call(listGroups, {}).groups).toEqual([])
  bob.lead().commit(2)
  expect([ann.beat(), ann.fetch().offset, bob.fetch().offset]).toEqual([0, 1, 2])
})

test('a user without the permission for its streams cannot see or change a group', () => {
  const cluster = start([host], { logIns: true })
  const [ann, eve] = [new Consumer(cluster, host, 'ann').lead(), new Consumer(cluster, host, 'eve')]
  ann.commit(1)
  expect(eve.call(leaveGroup, ann.claim, 0).errorCode).toBe(ErrorCode.unknownMemberId)
  const policy = compileRules([
    { effect: 'allow', who: { everybody: true }, actions: ['subscribe', 'shared'], topics: ['$stream/open'] },
  ])
  cluster.machine(host).broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  expect(eve.call(listGroups, {}).groups).toEqual([])
  const answers = [eve.join()(), eve.fetch(), ...eve.call(describeGroups, { groups: ['g'] }).groups]
  const errors = [...answers.map(({ errorCode }) => errorCode), eve.commit(0), eve.delete(), ann.beat()]
  expect(new Set(errors)).toEqual(new Set([ErrorCode.groupAuthorizationFailed]))
  eve.lead(subscription('open'))
})

test('members use the share of their user', () => {
  const cluster = start([host], { logIns: true, limits: { sessionBytes: 400_000 } })
  const eve = new Consumer(cluster, host, 'eve')
  const errors = Array.from(
    { length: 60 },
    (_, at) => eve.join({ group: `g${at}`, memberId: '', sessionMs: 600_000 })().errorCode,
  )
  expect([errors[0], errors.at(-1)]).toEqual([ErrorCode.none, ErrorCode.groupMaxSizeReached])
  new Consumer(cluster, host, 'ann').lead()
})

function allowOnly(cluster: TestCluster, user: string): void {
  const policy = compileRules([
    { effect: 'allow', who: { users: [user] }, actions: ['subscribe', 'shared'], topics: ['$stream/s'] },
  ])
  cluster.machine(host).broker.replacePermissions({ policies: [policy], named: (name) => ({ user: name }) })
}

test.each([
  { protocolType: 'connect' },
  { protocols: [{ name: 'range', metadata: Buffer.alloc(6) }] },
  subscription('no/name'),
])('a member without topics needs the permission for some topic (%#)', (changes) => {
  const cluster = start([host], { logIns: true })
  allowOnly(cluster, 'ann')
  expect(new Consumer(cluster, host, 'eve').join(changes)().errorCode).toBe(ErrorCode.groupAuthorizationFailed)
  const ann = new Consumer(cluster, host, 'ann').lead(changes)
  cluster.run(2000)
  expect(ann.beat()).toBe(ErrorCode.none)
})

test.each(['ban', 'rule'])('a %s removes a member that has disconnected', (how) => {
  const cluster = start([host], { logIns: true })
  new Consumer(cluster, host, 'eve').lead({ sessionMs: 1_800_000 }).close()
  cluster.run(2000)
  if (how === 'ban') cluster.machine(host).broker.bans.add({ user: 'eve', reason: 'test', createdMs: 0 })
  else allowOnly(cluster, 'ann')
  expect(new Consumer(cluster, host, 'ann').join()().members).toHaveLength(1)
})

test('each of many topics gets its own verdict', () => {
  const cluster = start([host], { logIns: true })
  allowOnly(cluster, 'ann')
  const topics = Array.from({ length: 50 }, (_, at) => ({ name: at === 37 ? 's' : `t${at}`, partitions: [0] }))
  const answers = new Consumer(cluster, host, 'ann').call(offsetFetch, { group: 'g', topics }, 7).topics
  expect(answers.filter(({ partitions }) => partitions[0]!.errorCode === 0)).toMatchObject([{ name: 's' }])
})

test('a negative offset is stored and returned', () => {
  const cluster = start()
  cluster.publish(cluster.client(host, 'p'), '$stream/s', ['0', '1', '2'])
  const client = new Consumer(cluster)
  for (const [offset, position] of [
    [-2, 0],
    [2, 2],
    [-1, 2],
    [-2, 0],
    [1, 1],
  ] as const)
    expect([client.commit(offset), client.fetch().offset, streamOf(cluster).group('g')?.offset]).toEqual([
      0,
      offset,
      position,
    ])
})

test('a group whose offset was lost with its stream begins at the oldest new record', () => {
  const cluster = start()
  const { destinations } = cluster.machine(host).broker
  const [client, publisher] = [new Consumer(cluster), cluster.client(host, 'p')]
  cluster.publish(publisher, '$stream/s', ['0', '1'])
  client.commit(1)
  destinations.delete('$stream/s')
  destinations.declare('$stream/s', streamDefaults, 'configuration')
  cluster.publish(publisher, '$stream/s', ['new'])
  const oldest = streamOf(cluster).log.end - 1
  expect([client.fetch().offset, client.commit(1), client.fetch().offset]).toEqual([oldest, 0, oldest])
  expect(fetched(client, 1).records).toMatchObject([{ offset: oldest, value: 'new' }])
})

test.each(['leaves', 'loses its coordinator'])('a node that returns gets a group only when its member %s', (how) => {
  const cluster = start(nodes)
  const coordinators = () =>
    nodes.map((node) => new Consumer(cluster, node).call(findCoordinator, { key: 'g' }, 0).host)
  new Consumer(cluster, first).lead()
  cluster.run(2000)
  cluster.crash(first)
  cluster.run(30_000)
  const member = new Consumer(cluster, second).lead({ sessionMs: 600_000 })
  cluster.restart(first)
  cluster.run(10_000)
  expect([member.beat(), member.commit(0), ...coordinators()]).toEqual([0, 0, second, second, second])
  if (how === 'leaves') member.call(leaveGroup, member.claim, 0)
  else {
    cluster.crash(second)
    cluster.restart(second)
  }
  cluster.run(10_000)
  expect(coordinators()).toEqual([first, first, first])
})

test('an absent static member stays until its session ends, and does not lead', () => {
  const cluster = start()
  new Consumer(cluster).lead({ instanceId: 'one', sessionMs: 6000, rebalanceMs: 1000 }).close()
  const other = new Consumer(cluster)
  expect(other.join({ rebalanceMs: 1000 })().members).toHaveLength(2)
  expect([other.sync(other), other.beat()]).toEqual(['part 0', ErrorCode.none])
  // The session ends in five seconds, and the rebalance one second later.
  cluster.run(5500)
  expect(other.beat()).toBe(ErrorCode.rebalanceInProgress)
  expect(other.join()().members).toHaveLength(1)
})

test('a user sees and deletes its part of an idle group', () => {
  const cluster = start([host], { logIns: true })
  const ann = new Consumer(cluster, host, 'ann')
  expect([ann.commit(0), new Consumer(cluster, host, 'eve').commit(0, '', 'open')]).toEqual([0, 0])
  allowOnly(cluster, 'ann')
  const { groups } = ann.call(describeGroups, { groups: ['g'], includesOperations: true })
  expect(groups).toMatchObject([{ state: 'Empty', authorizedOperations: 328 }])
  expect([ann.delete(), ann.fetch().offset, ann.delete()]).toEqual([0, -1, ErrorCode.groupAuthorizationFailed])
})

test('a group begins an added partition at its oldest record', () => {
  const cluster = start()
  const grow = (partitions: number): void => {
    cluster.machine(host).broker.destinations.declare('$stream/p', { ...streamDefaults, partitions }, 'api')
    cluster.run(2000)
  }
  const client = new Consumer(cluster)
  grow(2)
  client.commit(0, '', 'p')
  grow(3)
  const { topics } = client.call(offsetFetch, { group: 'g', topics: [{ name: 'p', partitions: [0, 1, 2] }] }, 7)
  expect(topics[0]!.partitions.map(({ offset }) => offset)).toEqual([0, -1, 0])
})

function startWithOwnTopics(others = {}) {
  const cluster = start([host], { logIns: true })
  const rules = Object.entries({ ann: '$stream/s', eve: '$stream/open', bob: '$stream/#', ...others }).map(
    ([user, topic]) =>
      ({ effect: 'allow', who: { users: [user] }, actions: ['subscribe', 'shared'], topics: [topic] }) as const,
  )
  cluster.machine(host).broker.replacePermissions({ policies: [compileRules(rules)], named: (user) => ({ user }) })
  const connect = (user: string): Consumer => new Consumer(cluster, host, user)
  return { ann: connect('ann'), eve: connect('eve'), bob: connect('bob') }
}

test.each([subscription('open'), subscription([], ['other']), { protocolType: 'connect' }])(
  'a user of another topic cannot block a group (%#)',
  (changes) => {
    const { ann, eve } = startWithOwnTopics()
    ann.commit(1)
    eve.lead({ ...changes, sessionMs: 1_800_000 }).commit(0, '', 'open')
    expect([ann.commit(2), ann.lead().commit(3), ann.fetch().offset]).toEqual([0, 0, 3])
    ann.call(leaveGroup, ann.claim, 0)
    expect(ann.call(listGroups, {}).groups).toMatchObject([{ group: 'g' }])
    expect([ann.delete(), eve.beat(), eve.commit(0, '', 'open')]).toEqual([0, 0, 0])
  },
)

test('users with a common topic rebalance together', () => {
  const { ann, eve, bob } = startWithOwnTopics({ ann: '$stream/+', eve: '$stream/+' })
  ann.lead().commit(0)
  eve.lead(subscription('open'))
  const seenBy = (user: Consumer): number => user.call(describeGroups, { groups: ['g'] }).groups[0]!.members.length
  expect(seenBy(bob)).toBe(2)
  expect([bob.commit(0), bob.delete()]).toEqual([ErrorCode.unknownMemberId, ErrorCode.nonEmptyGroup])
  bob.lead(subscription([]))
  const both = subscription(['s', 'open'])
  expect(bob.join(both)().errorCode).toBe(ErrorCode.unknownMemberId)
  bob.join({ ...both, memberId: '' })
  bob.cluster.run(100)
  expect([ann.beat(), eve.beat()]).toEqual([ErrorCode.rebalanceInProgress, ErrorCode.unknownMemberId])
  expect(ann.join()().members).toHaveLength(2)
})

test('users with separate topics see only their own members, and a third user cannot unite them', () => {
  const { ann, eve, bob } = startWithOwnTopics()
  ann.lead()
  eve.lead(subscription('open'))
  const seenBy = (user: Consumer): number => user.call(describeGroups, { groups: ['g'] }).groups[0]!.members.length
  expect([ann, eve, bob].map(seenBy)).toEqual([1, 1, 2])
  expect(bob.join(subscription(['s', 'open']))().errorCode).toBe(ErrorCode.groupAuthorizationFailed)
  expect([ann.beat(), eve.beat()]).toEqual([ErrorCode.none, ErrorCode.none])
})

test.each(['rules', 'hook'])('a newcomer is refused if the %s would deny its topics to a member', (by) => {
  const { ann, bob } = startWithOwnTopics(by === 'hook' ? { ann: '$stream/+' } : {})
  const authorizeSubscribe: Hooks['authorizeSubscribe'] = ({ username }, { filter }) =>
    username === 'bob' || filter === '$stream/s'
  if (by === 'hook') Object.assign(ann.cluster.machine(host).broker.parts.hooks, { authorizeSubscribe })
  ann.lead({ instanceId: 'one' })
  const intrude = (): number => bob.join(subscription(['s', 'open']))().errorCode
  expect([intrude(), ann.beat(), ann.lead().beat()]).toEqual([ErrorCode.groupAuthorizationFailed, 0, 0])
  ann.close()
  expect(intrude()).toBe(ErrorCode.groupAuthorizationFailed)
})

/** @returns the error of the group, or else those of the topics */
function deleteOffsets(client: Consumer, ...names: string[]): number | number[] {
  const topics = names.map((name) => ({ name, partitions: [0] }))
  const { errorCode, topics: results } = client.call(offsetDelete, { group: client.claim.group, topics })
  return errorCode || results.map(({ partitions }) => partitions[0]!.errorCode)
}

test('OffsetDelete removes the offsets of topics that no member reads', () => {
  const { none, groupSubscribedToTopic: subscribed, unknownTopicOrPartition: unknown } = ErrorCode
  const cluster = start()
  const member = new Consumer(cluster)
  expect(deleteOffsets(member, 's')).toBe(ErrorCode.groupIdNotFound)
  expect([member.commit(0, '', 'open'), member.lead().commit(0)]).toEqual([none, none])
  expect(deleteOffsets(member, 's', 'open', 'none')).toEqual([subscribed, none, unknown])
  expect(member.call(offsetFetch, { group: 'g', topics: null }, 7).topics).toMatchObject([{ name: 's' }])
  member.call(leaveGroup, member.claim, 0)
  cluster.subscribe(cluster.client(host, 'm'), '$share/g/$stream/open', 1)
  expect([deleteOffsets(member, 's', 'open'), member.fetch().offset]).toEqual([[none, subscribed], -1])
  expect(deleteOffsets(member.lead({ memberId: '', protocolType: 'connect' }), 's')).toBe(ErrorCode.nonEmptyGroup)
})

test('OffsetDelete needs the permission for each topic', () => {
  const { ann, eve } = startWithOwnTopics()
  expect([ann.commit(0), eve.commit(0, '', 'open')]).toEqual([0, 0])
  expect([deleteOffsets(eve, 's', 'open'), ann.fetch().offset]).toEqual([[ErrorCode.groupAuthorizationFailed, 0], 0])
})

test('OffsetDelete needs the coordinator and the node of the partition', () => {
  const cluster = start(nodes)
  const client = new Consumer(cluster, first)
  client.commit(0)
  expect(deleteOffsets(new Consumer(cluster, second), 's')).toBe(ErrorCode.notCoordinator)
  cluster.crash(host)
  expect(deleteOffsets(client, 's')).toBe(ErrorCode.coordinatorLoadInProgress)
})

test.each([
  { pausesMs: [200], rebalanceMs: 60_000, members: 2, endMs: 3200 },
  { pausesMs: [2500, 2500, 2500], rebalanceMs: 60_000, members: 4, endMs: 10_500 },
  { pausesMs: [2500, 2500], rebalanceMs: 6000, members: 3, endMs: 6000 },
])('members that start together rebalance once: %j', ({ pausesMs, rebalanceMs, members, endMs }) => {
  const cluster = start()
  const startMs = cluster.time.now()
  const joined = new Consumer(cluster).join({ rebalanceMs })
  for (const ms of pausesMs) {
    cluster.run(ms)
    new Consumer(cluster).join({ rebalanceMs })
  }
  expect(joined()).toMatchObject({ generation: 1, members: { length: members } })
  expect(cluster.time.now() - startMs).toBeCloseTo(endMs, -3)
})

test.each([
  ['billing', null, 'billing-'],
  ['billing', 'pod/7', 'pod/7-'],
  [`x${'😀'.repeat(8191)}`, null, `x${'😀'.repeat(500)}`],
])('a member id begins with the client id, or with the instance id (%#)', (clientId, instanceId, beginning) => {
  const member = new Consumer(start())
  member.clientId = clientId
  member.lead({ instanceId })
  expect([member.claim.memberId.slice(0, beginning.length), member.beat()]).toEqual([beginning, ErrorCode.none])
  expect(member.call(describeGroups, { groups: ['g'] }).groups[0]!.members).toMatchObject([{ clientId }])
})

const longId = 'ü'.repeat(16_383)

test.each(['a/b', '+', '#', '$stream:open', '$x', 'a\0\n', longId])('any text is a group id (%#)', (group) => {
  const cluster = start([host], { logIns: true })
  const [ann, bob] = [new Consumer(cluster, host, 'ann'), new Consumer(cluster, host, 'bob@north')]
  ann.claim.group = bob.claim.group = group
  expect([ann.lead().commit(1), bob.fetch().offset, bob.commit(2), ann.beat()]).toEqual([0, -1, 0, 0])
  expect(ann.call(listGroups, {}).groups).toMatchObject([{ group, state: 'Stable' }])
  expect(streamContract.resetGroup.body.safeParse({ group, to: 'earliest' }).success).toBe(true)
  cluster.crash(host, 'power')
  cluster.restart(host)
  cluster.run(3000)
  const later = new Consumer(cluster, host, 'ann')
  later.claim.group = group
  expect([later.fetch().offset, later.delete(), later.fetch().offset]).toEqual([1, 0, -1])
})

test.each(['g/$stream/open', 'g/$stream/open/', '$stream:open', '$queue:open'])(
  'the group id %s gives no access to another topic',
  (group) => {
    const { eve } = startWithOwnTopics()
    eve.claim.group = group
    const errors = [eve.commit(0), eve.fetch().errorCode, eve.join()().errorCode]
    expect(new Set(errors)).toEqual(new Set([ErrorCode.groupAuthorizationFailed]))
    expect(eve.lead(subscription('open')).commit(0, '', 'open')).toBe(ErrorCode.none)
  },
)

test.each([
  ['$x 100%', '$x 100%'],
  ['a/b+#', 'a%2Fb%2B%23'],
  ['$stream:open', '%24stream:open'],
  [longId, hash('sha256', longId)],
])('a hook is asked about the stream, with a name that is one level of a filter (%#)', (group, name) => {
  const client = new Consumer(start())
  const asked: object[] = []
  const authorizeSubscribe: Hooks['authorizeSubscribe'] = (_, question) => asked.push(question) > 0
  Object.assign(client.cluster.machine(host).broker.parts.hooks, { authorizeSubscribe })
  client.claim.group = group
  expect([client.commit(0), asked]).toMatchObject([0, [{ filter: '$stream/s', group: name }]])
})
