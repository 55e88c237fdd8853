import { gather } from '../../../coordination/port/node-calls.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { partitionIndex } from '../../../destinations/address.ts'
import { inOrder } from '../../../base/util/in-order.ts'
import { type Api, type Call, type Handler, handler, type RequestOf } from '../api.ts'
import type { TopicItem } from '../records/leader.ts'
import { ErrorCode } from '../wire/errors.ts'
import { array, boolean, int16, int32, int64, nullableArray, nullableString, string, struct } from '../wire/fields.ts'
import type { Coordinator } from './coordinator.ts'
import { claimOf } from './membership.ts'
import { groupsReading } from './named-groups.ts'
import type { OffsetResult } from './offset-call.ts'
import { deniedTopics, topicOf } from './permissions.ts'
import { tryAgain } from './stored-offsets.ts'

const committed = struct({
  index: int32,
  offset: int64,
  leaderEpoch: int32.or(-1).from(6),
  atMs: int64.from(1).until(1),
  metadata: string,
})

export const offsetCommit = {
  key: 8,
  isForCoordinator: true,
  maxVersion: 8,
  flexibleFrom: 8,
  request: struct({
    group: string,
    generation: int32.or(-1).from(1),
    memberId: string.from(1),
    instanceId: nullableString.from(7),
    retentionMs: int64.from(2).until(4),
    topics: array(struct({ name: string, partitions: array(committed) })),
  }),
  response: struct({
    throttleMs: int32.from(3),
    topics: array(struct({ name: string, partitions: array(struct({ index: int32, errorCode: int16 })) })),
  }),
} satisfies Api

const askedTopics = nullableArray(struct({ name: string, partitions: array(int32) }))
const fetched = struct({
  index: int32,
  offset: int64.or(-1),
  leaderEpoch: int32.or(-1).from(5),
  metadata: string.or(''),
  errorCode: int16,
})
const fetchedTopics = array(struct({ name: string, partitions: array(fetched) }))
const fetchedGroup = struct({ group: string, topics: fetchedTopics, errorCode: int16 })

export const offsetFetch = {
  key: 9,
  maxVersion: 8,
  flexibleFrom: 6,
  request: struct({
    group: string.until(7),
    topics: askedTopics.until(7),
    groups: array(struct({ group: string, topics: askedTopics })).from(8),
    requiresStable: boolean.from(7),
  }),
  response: struct({
    throttleMs: int32.from(3),
    topics: fetchedTopics.until(7),
    errorCode: int16.from(2).until(7),
    groups: array(fetchedGroup).from(8),
  }),
} satisfies Api

type AskedGroup = RequestOf<typeof offsetFetch>['groups'][number] & { readonly isStable?: boolean | undefined }
type Committer = Omit<RequestOf<typeof offsetCommit>, 'retentionMs' | 'topics'> & {
  readonly topics: readonly TopicItem<unknown>[]
}
type PartitionResult = Omit<OffsetResult, 'error'> & { readonly index: number; readonly errorCode: ErrorCode }

interface FetchedGroup {
  readonly group: string
  readonly topics: TopicItem<PartitionResult>[]
  readonly errorCode: ErrorCode
}

/** RD_KAFKA_OFFSET_STORED. With -1 for a partition that it asks for again, librdkafka would apply `auto.offset.reset`. */
const storedOffset = -1000
const maxMetadataChars = 4096
/** Each can make all nodes visit their streams. */
const maxFetchedGroups = 1000

export function offsetHandlers(coordinator: Coordinator): Handler[] {
  let hasWarned = false
  return [
    handler(offsetCommit, (request, call) => {
      if (request.retentionMs > 0 && !hasWarned) {
        hasWarned = true
        coordinator.context.broker.parts.host.log.warn(
          call.client.logFields,
          'the retention time of an offset commit has no effect: offsets expire after limits.unusedSeconds',
        )
      }
      commit(coordinator, request, call)
    }),
    handler(offsetFetch, (request, { client, version, respond }) => {
      const isStable = version < 7 ? undefined : request.requiresStable
      const fetch = (asked: AskedGroup, then: (group: FetchedGroup) => void): void =>
        fetchGroup(coordinator, client, { ...asked, isStable }, (group) => {
          const mayBeUnstable = request.requiresStable && coordinator.group(client, asked.group) !== undefined
          then(version < 2 ? group : forRetry(group, mayBeUnstable))
        })
      if (version < 8) return fetch(request, respond)
      if (request.groups.length > maxFetchedGroups)
        return respond({
          groups: request.groups.map(({ group }) => ({ group, topics: [], errorCode: ErrorCode.invalidRequest })),
        })
      const groups: FetchedGroup[] = []
      // One at a time, to limit the memory.
      inOrder(
        [...new Map(request.groups.map((asked) => [asked.group, asked])).values()],
        (asked, next) =>
          fetch(asked, (group) => {
            groups.push(group)
            next()
          }),
        () => respond({ groups }),
      )
    }),
  ]
}

function commit(
  coordinator: Coordinator,
  sent: RequestOf<typeof offsetCommit>,
  { client, respond }: Call<typeof offsetCommit>,
): void {
  const { context } = coordinator
  const { group, topics } = sent
  client.allowance?.charge([group])
  const refusal = coordinator.refusal(client, group)
  deniedTopics(context, client, group, refusal ? [] : topics.map(({ name }) => name), 'use', (denied) => {
    const error = refusal ?? checkCommitter(coordinator, client, sent)
    const offsets = coordinator.offsetsOf(client, group)
    forPartitions(
      topics,
      (name, { index, offset, metadata }, answer) => {
        const address = context.topics.addressOf(client, name, index)
        const invalid = commitRefusal(offset, metadata)
        if (denied.has(name)) answer({ error: ErrorCode.groupAuthorizationFailed })
        else if (error !== ErrorCode.none) answer({ error })
        else if (address === undefined) answer({ error: ErrorCode.unknownTopicOrPartition })
        else if (invalid !== undefined) answer({ error: invalid })
        else offsets(address, { type: 'commit', offset, metadata }, answer)
      },
      (results) => respond({ topics: results }),
    )
  })
}

export function commitRefusal(offset: number, metadata: string): ErrorCode | undefined {
  if (metadata.length > maxMetadataChars) return ErrorCode.offsetMetadataTooLarge
  return Number.isSafeInteger(offset) ? undefined : ErrorCode.offsetOutOfRange
}

/** Whether other users read one of the topics under the name of the group, in which the client's user is no member. */
export function isReadByOthers(coordinator: Coordinator, client: Client, sent: Committer): boolean {
  const own = coordinator.group(client, sent.group)
  const others = coordinator.groups(client, sent.group).filter((each) => each !== own)
  const names = sent.topics.map(({ name }) => name)
  return groupsReading(others, names).length > 0
}

/** A client that selects its partitions itself has no generation. It may commit while the group has no members. */
export function checkCommitter(coordinator: Coordinator, client: Client, sent: Committer): ErrorCode {
  if (isReadByOthers(coordinator, client, sent)) return ErrorCode.unknownMemberId
  const group = coordinator.group(client, sent.group)
  if (group) return group.checkCommit(claimOf(client, sent), sent.generation)
  return sent.generation < 0 ? ErrorCode.none : ErrorCode.unknownMemberId
}

function fetchGroup(
  coordinator: Coordinator,
  client: Client,
  { group, topics, isStable }: AskedGroup,
  then: (fetched: FetchedGroup) => void,
): void {
  const { context } = coordinator
  const refusal = topics === null ? coordinator.refusal(client, group) : coordinator.fetchRefusal(client, group)
  if (topics === null && refusal === undefined) return fetchAll(coordinator, client, { group, topics, isStable }, then)
  const offsets = coordinator.offsetsOf(client, group)
  const asked = withoutRepetitions(topics ?? [])
  deniedTopics(context, client, group, refusal ? [] : asked.map(({ name }) => name), 'use', (denied) =>
    forPartitions(
      asked,
      (name, { index }, answer) => {
        const address = context.topics.addressOf(client, name, index)
        if (refusal !== undefined || denied.has(name)) answer({ error: refusal ?? ErrorCode.groupAuthorizationFailed })
        else if (address === undefined) answer(coordinator.knowsAllStreams ? { error: ErrorCode.none } : tryAgain)
        else
          offsets(address, { type: 'fetch', isStable }, (result) =>
            answer(result.error === ErrorCode.unstableOffsetCommit ? { ...result, offset: storedOffset } : result),
          )
      },
      (results) => {
        // From version 2 on, clients try again only after an error of the whole group, or for an unstable offset.
        const failed = results
          .flatMap(({ partitions }) => partitions)
          .find(({ errorCode }) => errorCode !== ErrorCode.none && errorCode !== ErrorCode.unstableOffsetCommit)
        then({ group, topics: results, errorCode: refusal ?? failed?.errorCode ?? ErrorCode.none })
      },
    ),
  )
}

/**
 * After a rebalance, librdkafka does not repeat an earlier request, and gives up the partitions that its failed answer lists. So that
 * lists none, as in Kafka. A cooperative member also needs a new request for the partitions that it has kept, which only
 * UNSTABLE_OFFSET_COMMIT causes.
 */
function forRetry(answer: FetchedGroup, mayBeUnstable: boolean): FetchedGroup {
  const { group, errorCode } = answer
  if (errorCode !== tryAgain.error && errorCode !== ErrorCode.notCoordinator) return answer
  const isUsable = ({ errorCode: error }: PartitionResult): boolean =>
    error === ErrorCode.none || error === tryAgain.error || error === ErrorCode.unstableOffsetCommit
  const all = answer.topics.flatMap(({ partitions }) => partitions)
  if (!mayBeUnstable || all.length === 0 || !all.every(isUsable)) return { group, errorCode, topics: [] }
  const unstable = { errorCode: ErrorCode.unstableOffsetCommit, offset: storedOffset }
  const topics = answer.topics.map(({ name, partitions }) => ({
    name,
    partitions: partitions.map((result) => (result.errorCode === ErrorCode.none ? result : { ...result, ...unstable })),
  }))
  return { group, errorCode: ErrorCode.none, topics }
}

function fetchAll(
  coordinator: Coordinator,
  client: Client,
  { group, isStable }: AskedGroup,
  then: (fetched: FetchedGroup) => void,
): void {
  coordinator.list(client, group, (rows) => {
    if (typeof rows === 'number') return then({ group, topics: [], errorCode: rows })
    const all = rows.map(([, address]) => ({
      name: topicOf(address),
      partitions: [partitionIndex(address)],
    }))
    const names = all.map(({ name }) => name)
    deniedTopics(coordinator.context, client, group, names, 'filter', (denied) =>
      fetchGroup(coordinator, client, { group, isStable, topics: all.filter(({ name }) => !denied.has(name)) }, then),
    )
  })
}

/** A repeated partition would multiply its metadata in the answer. */
export function withoutRepetitions(topics: readonly TopicItem<number>[]): TopicItem<{ index: number }>[] {
  const byName = new Map(topics.map(({ name }) => [name, new Set<number>()]))
  for (const { name, partitions } of topics) for (const index of partitions) byName.get(name)!.add(index)
  return Array.from(byName, ([name, indexes]) => ({ name, partitions: Array.from(indexes, (index) => ({ index })) }))
}

export function forPartitions<Partition extends { readonly index: number }>(
  topics: readonly TopicItem<Partition>[],
  ask: (name: string, partition: Partition, answer: (result: OffsetResult) => void) => void,
  then: (results: TopicItem<PartitionResult>[]) => void,
): void {
  const askTopic = (
    { name, partitions }: TopicItem<Partition>,
    done: (result: TopicItem<PartitionResult>) => void,
  ): void =>
    gather<Partition, PartitionResult>(
      partitions,
      (one, answer) => ask(name, one, (result) => answer({ ...result, index: one.index, errorCode: result.error })),
      (results) => done({ name, partitions: results }),
    )
  gather(topics, askTopic, then)
}
