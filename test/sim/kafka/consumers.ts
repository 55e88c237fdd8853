import assert from 'node:assert/strict'
import { fetch } from '../../../src/protocols/kafka/records/fetch.ts'
import { offsetCommit, offsetFetch } from '../../../src/protocols/kafka/groups/offsets.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { decodeBatch } from '../../protocols/kafka/support/record-batches.ts'
import { type Environment, SimulatedClient, type Steps, topic } from './client.ts'
import type { Log } from './history.ts'
import { type Consume, coordinatorOf, group, mustJoin, retriable } from './member.ts'

/** Reads from the committed offsets, and commits what it has read. */
export function consumer(environment: Environment): Consume {
  return function* (member, index, positions) {
    const { history, random, isEnding } = environment
    let offset = positions.get(index) ?? (yield* committedOffset(environment, member.client, member.coordinator, index))
    if (offset === undefined) return
    for (const [at, value] of (yield* read(member.client, index, offset)) ?? []) {
      history.consumed(index, at, value)
      offset = at + 1
    }
    positions.set(index, offset)
    // A partition need not begin at 0, so the member has no position to commit before its first record.
    if (offset === 0) return
    if (!isEnding && random.chance(0.005)) yield 8000
    const metadata = history.beginCommit(index, offset, `${member.claim.memberId}/${member.claim.generation}`)
    const topics = [{ name: topic, partitions: [{ index, offset, metadata }] }]
    const result = (yield* member.client.call(member.coordinator, offsetCommit, { ...member.claim, topics }))
      ?.topics[0]!.partitions[0]
    if (result && mustJoin.includes(result.errorCode)) history.refuseCommit(metadata)
    if (member.accepts(result)) history.confirmCommit(metadata)
  }
}

/** Members commit again soon after a failure or a move, which would hide a lost offset. */
export function* watchOffset(environment: Environment, index: number): Steps {
  const client = new SimulatedClient(environment)
  for (;;) {
    yield environment.random.below(300)
    yield* committedOffset(environment, client, yield* coordinatorOf(client), index)
  }
}

/** Adds the log of each partition, and checks its committed offset. */
export function* readAll(environment: Environment, logs: Log[]): Steps {
  const client = new SimulatedClient(environment)
  for (let index = 0; index < environment.history.partitions; index++) {
    const log: Log = new Map()
    for (let more: Log | undefined; more?.size !== 0; yield 50) {
      more = yield* read(client, index, Math.max(-1, ...log.keys()) + 1)
      for (const entry of more ?? []) log.set(...entry)
    }
    while ((yield* committedOffset(environment, client, yield* coordinatorOf(client), index)) === undefined) yield 100
    logs.push(log)
  }
}

function* committedOffset(
  { history }: Environment,
  client: SimulatedClient,
  node: string | undefined,
  index: number,
): Steps<number | undefined> {
  const check = history.beginOffsetFetch()
  const response = yield* client.call(node, offsetFetch, {
    groups: [{ group, topics: [{ name: topic, partitions: [index] }] }],
  })
  const result = response?.groups[0]!.topics[0]?.partitions[0]
  if (result?.errorCode !== ErrorCode.none) return undefined
  check(index, result.offset, result.metadata)
  return Math.max(0, result.offset)
}

/** Undefined: the leader has failed or changed. */
function* read(client: SimulatedClient, index: number, offset: number): Steps<Log | undefined> {
  const topics = [{ name: topic, partitions: [{ index, offset, maxBytes: 20_000 }] }]
  const request = { maxWaitMs: 100, minBytes: 1, maxBytes: 20_000, topics }
  const result = (yield* client.call(yield* client.leaderOf(index), fetch, request, 12))?.topics[0]!.partitions[0]
  if (result === undefined || retriable.includes(result.errorCode)) return void client.leaders.delete(index)
  assert(result.errorCode === ErrorCode.none, `offset ${offset} of partition ${index} has error ${result.errorCode}`)
  return new Map(decodeBatch(result.records).records.map((record) => [record.offset, String(record.value)]))
}
