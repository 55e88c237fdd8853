import { expect, test } from 'vitest'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import { compileRules } from '../../../src/clients/access/rules/rules.ts'
import { createTopics, describeConfigs } from '../../../src/protocols/kafka/admin/apis.ts'
import { findCoordinator } from '../../../src/protocols/kafka/groups/membership.ts'
import { deleteRecords } from '../../../src/protocols/kafka/records/delete-records.ts'
import { fetch } from '../../../src/protocols/kafka/records/fetch.ts'
import { listOffsets } from '../../../src/protocols/kafka/records/list-offsets.ts'
import { metadata } from '../../../src/protocols/kafka/tables/metadata.ts'
import { produce } from '../../../src/protocols/kafka/tables/produce.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { kafkaOf } from '../../protocols/kafka/support/client.ts'
import { Consumer, first, nodes, second } from '../../protocols/kafka/support/consumer.ts'
import { encodeBatch, fetched, produced, produceRequest } from '../../protocols/kafka/support/record-batches.ts'
import { Deployment } from './deployment.ts'

const batch = (sequence: number): Buffer =>
  encodeBatch([{ value: `v${sequence}` }], { producer: 7, epoch: 0, sequence })

/** The first node has the topics `s` of ann and of the tenant north, and coordinates the group. */
function start() {
  const destinations = new Map([['$stream/s@north', { ...streamDefaults, node: first }]])
  const site = new Deployment(nodes, { destinations, withBroker: kafkaOf, logIns: true })
  site.devices.length = 0
  // A node must be able to return before its stand-in reports an outage of the database.
  site.settings = { ...site.settings, timeoutSeconds: 4 }
  site.begin()
  const connect = (node: string, user = 'ann'): Consumer => new Consumer(site, node, user)
  const client = connect(first)
  client.call(createTopics, { topics: [{ name: 's', partitions: 1, replicationFactor: 3 }] })
  const { baseOffset } = produced(client, batch(0))
  expect(client.commit(baseOffset + 1)).toBe(ErrorCode.none)
  site.run(2000)
  return { site, connect, baseOffset }
}

function takeOver(how: 'kill' | 'stop' = 'kill') {
  const started = start()
  const { site, connect } = started
  if (how === 'kill') site.crash(first)
  else site.machine(first).stop()
  site.run(2000)
  const runner = site.database.rows.get(first)!.standIn!
  return { ...started, runner, client: connect(runner) }
}

function leaderFor(client: Consumer): string | undefined {
  const { brokers, topics } = client.call(metadata, { topics: [{ name: 's' }] })
  return brokers.find(({ nodeId }) => nodeId === topics[0]!.partitions[0]!.leaderId)?.host
}

function valuesFrom(client: Consumer, offset: number): string[] {
  const { errorCode, records } = fetched(client, offset)
  expect(errorCode).toBe(ErrorCode.none)
  if (records.length === 0) return []
  return [...records.map(({ value }) => String(value)), ...valuesFrom(client, records.at(-1)!.offset + 1)]
}

test.each(['kill', 'stop'] as const)('two seconds after a %s, the node of the stand-in serves its partition', (how) => {
  const { site, connect, runner, client, baseOffset } = takeOver(how)
  for (const { name } of site.ready) {
    expect(leaderFor(connect(name))).toBe(runner)
    expect(connect(name).call(findCoordinator, { keys: ['g'] }).coordinators[0]!.host).toBe(second)
    const { resources } = connect(name).call(describeConfigs, { resources: [{ type: 2, name: 's' }] })
    expect(resources[0]!.errorCode).toBe(ErrorCode.none)
  }
  expect(produced(client, batch(0))).toMatchObject({ errorCode: ErrorCode.none, baseOffset })
  const offset = produced(client, batch(1)).baseOffset
  expect(valuesFrom(client, baseOffset)).toEqual(['v0', 'v1'])
  const topics = [{ name: 's', partitions: [{ index: 0, timestamp: -1, offset }] }]
  expect(client.call(listOffsets, { topics }).topics[0]!.partitions[0]!.offset).toBe(offset + 1)
  expect(client.call(deleteRecords, { topics }).topics[0]!.partitions[0]!.lowWatermark).toBe(offset)
  const member = connect(second)
  expect(member.fetch().offset).toBe(baseOffset + 1)
  expect(member.commit(offset + 1)).toBe(ErrorCode.none)
  expect(site.machine(runner).broker.destinations.directory.nodesOf('$stream/s')).toEqual([first])

  site.boot(first)
  site.run(500)
  expect(leaderFor(client)).toBe(first)
  expect(valuesFrom(connect(first), offset)).toEqual(['v1'])
  expect(member.fetch().offset).toBe(offset + 1)
})

test('tenants and permissions apply to the partitions of a stand-in', () => {
  const { site, connect, runner, client, baseOffset } = takeOver()
  const tenant = connect(runner, 'bob@north')
  expect(valuesFrom(tenant, produced(tenant, encodeBatch([{ value: 'north' }])).baseOffset)).toEqual(['north'])
  expect(valuesFrom(client, baseOffset)).toEqual(['v0'])
  const policy = compileRules([{ effect: 'allow', who: { everybody: true }, actions: ['publish'], topics: ['other'] }])
  site.machine(runner).broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  expect(produced(client, batch(1)).errorCode).toBe(ErrorCode.topicAuthorizationFailed)
  expect(fetched(client, baseOffset).errorCode).toBe(ErrorCode.topicAuthorizationFailed)
})

test('a stand-in that is fenced confirms nothing, and its waiting requests are sent to the new leader', () => {
  const { site, connect, runner, client, baseOffset } = takeOver()
  const offset = produced(client, batch(1)).baseOffset + 1
  const topics = [{ name: 's', partitions: [{ index: 0, offset }] }]
  const reading = connect(runner).send(fetch, { maxWaitMs: 60_000, minBytes: 1, topics }, 12)
  expect(fetched(client, offset + 1000).errorCode).toBe(ErrorCode.notLeaderOrFollower)
  site.database.cut.add(runner)
  const writing = client.send(produce, produceRequest(batch(2)))
  site.run(100)
  expect([reading, writing]).toEqual([{}, {}])
  site.restart(first)
  site.until(() => site.database.rows.get(first)!.standIn === undefined)
  site.database.cut.clear()
  site.run(1500)
  for (const { response } of [reading, writing])
    expect(response?.topics[0]!.partitions[0]!.errorCode).toBe(ErrorCode.notLeaderOrFollower)
  site.until(() => site.machine(first).ready)
  site.run(500)
  const returned = connect(first)
  expect(produced(returned, batch(2)).errorCode).toBe(ErrorCode.none)
  expect(valuesFrom(returned, baseOffset)).toEqual(['v0', 'v1', 'v2'])
})

test('an isolated node redirects the clients that have continued on its stand-in', () => {
  const { site, connect, baseOffset } = start()
  const others = nodes.filter((node) => node !== first)
  site.database.cut.add(first)
  site.partition([first], others)
  site.run(5000)
  const current = connect(site.database.rows.get(first)!.standIn!)
  const offset = produced(current, batch(1)).baseOffset
  const replaced = connect(first)
  expect([produced(replaced, batch(2)).errorCode, fetched(replaced, offset + 1).errorCode]).toEqual([
    ErrorCode.notLeaderOrFollower,
    ErrorCode.notLeaderOrFollower,
  ])
  expect(produced(current, batch(2)).errorCode).toBe(ErrorCode.none)
  expect(valuesFrom(current, baseOffset)).toEqual(['v0', 'v1', 'v2'])
})

test('an isolated stand-in and its runner are no majority for offsets after the node has returned', () => {
  const { site, connect, runner, client } = takeOver()
  const member = connect(second)
  member.call(createTopics, { topics: [{ name: 't', partitions: 1, replicationFactor: 3 }] })
  expect(site.machine(second).broker.destinations.directory.nodesOf('$stream/t')).toEqual([second])
  site.run(1000)
  expect(member.commit(1, '', 't')).toBe(ErrorCode.none)
  site.run(100)
  site.database.cut.add(runner)
  site.partition([runner], [first, second])
  site.restart(first)
  site.until(() => site.machine(first).ready)
  site.run(6000)
  expect(connect(first).commit(2, '', 't')).toBe(ErrorCode.none)
  expect(client.fetch('t')).toEqual({ errorCode: ErrorCode.coordinatorLoadInProgress, offset: undefined })
})

test.each([
  ['batch', batch(3)],
  ['transaction', encodeBatch([{ value: 'v' }], { producer: 8, sequence: 0, attributes: 0x10 })],
])('an isolated stand-in reports no missing %s after its node has returned', (_what, records) => {
  const { site, runner, client } = takeOver()
  expect(produced(client, batch(1)).errorCode).toBe(ErrorCode.none)
  const others = nodes.filter((node) => node !== runner)
  site.database.cut.add(runner)
  site.partition([runner], others)
  site.restart(first)
  site.until(() => site.database.rows.get(first)!.standIn === undefined)
  // The lease of the stand-in has not ended, but the node may already have batch 2 or the transaction.
  expect(produced(client, records).errorCode).toBe(ErrorCode.notLeaderOrFollower)
})

test('a node that holds its replica reports a missing batch and an offset after the end', () => {
  const { connect, baseOffset } = start()
  const client = connect(first)
  expect(produced(client, batch(2)).errorCode).toBe(ErrorCode.outOfOrderSequenceNumber)
  expect(fetched(client, baseOffset + 2).errorCode).toBe(ErrorCode.offsetOutOfRange)
})

test.each([
  { back: 2, pauseMs: 50, seconds: 0 },
  { back: 2, pauseMs: 3000, seconds: 0 },
  { back: 1, pauseMs: 3000, seconds: 3 },
])(
  '$back of 2 members join $pauseMs ms after the loss of their coordinator, and wait $seconds s',
  ({ back, pauseMs, seconds }) => {
    const { site, connect } = start()
    for (const answer of [connect(first).join(), connect(first).join()]) answer()
    site.crash(first)
    site.run(pauseMs)
    const members = Array.from({ length: back }, () => connect(second))
    const sinceMs = site.time.now()
    for (const answer of members.map((member) => member.join())) expect(answer().generation).toBe(1)
    expect(Math.round((site.time.now() - sinceMs) / 1000)).toBe(seconds)
    // Until the stand-in's table has arrived, the others still have the claim of its node.
    site.run(3000)
    for (const member of members) expect(member.beat()).toBe(ErrorCode.none)
  },
)

test('clients are no longer sent to a node that begins to stop', () => {
  const { site, connect } = start()
  site.machine(first).broker.drain()
  site.run(50)
  const client = connect(second)
  expect(leaderFor(client)).toBeUndefined()
  expect(client.call(findCoordinator, { keys: ['g'] }).coordinators[0]!.host).toBe(second)
})
