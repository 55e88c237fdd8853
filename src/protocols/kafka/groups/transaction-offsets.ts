import type { Client } from '../../../clients/connections/client.ts'
import { type Api, type Call, type Handler, handler, type RequestOf } from '../api.ts'
import { ErrorCode } from '../wire/errors.ts'
import { array, int16, int32, int64, nullableString, string, struct } from '../wire/fields.ts'
import type { Coordinator } from './coordinator.ts'
import { checkCommitter, commitRefusal, forPartitions, isReadByOthers } from './offsets.ts'
import { deniedTopics } from './permissions.ts'

const sentOffset = struct({ index: int32, offset: int64, leaderEpoch: int32.or(-1).from(2), metadata: string })

export const txnOffsetCommit = {
  key: 28,
  maxVersion: 3,
  flexibleFrom: 3,
  request: struct({
    transactionalId: string,
    group: string,
    producerId: int64,
    producerEpoch: int16,
    generation: int32.or(-1).from(3),
    memberId: string.from(3),
    instanceId: nullableString.from(3),
    topics: array(struct({ name: string, partitions: array(sentOffset) })),
  }),
  response: struct({
    throttleMs: int32.or(0),
    topics: array(struct({ name: string, partitions: array(struct({ index: int32, errorCode: int16 })) })),
  }),
} satisfies Api

type Request = RequestOf<typeof txnOffsetCommit>

/**
 * Adds the offsets of a group to a transaction. The transaction's coordinator first records their partitions, so that its end reaches
 * them. Then the node of each partition stores its offset as pending.
 */
export function txnOffsetCommitHandler(coordinator: Coordinator): Handler {
  return handler(txnOffsetCommit, (request, call) => {
    const { group, topics } = request
    const { client } = call
    client.allowance?.charge([group])
    const refusal = coordinator.refusal(client, group)
    if (refusal !== undefined) return refuse(request, call, refusal)
    const names = topics.map(({ name }) => name)
    deniedTopics(coordinator.context, client, group, names, 'use', (denied) => {
      const error = denied.size > 0 ? ErrorCode.groupAuthorizationFailed : checkSender(coordinator, client, request)
      if (error === ErrorCode.none) prepare(coordinator, request, call)
      else refuse(request, call, error)
    })
  })
}

function prepare(coordinator: Coordinator, request: Request, call: Call<typeof txnOffsetCommit>): void {
  const { context } = coordinator
  const { client, respond } = call
  const topics = request.topics.map(({ name, partitions }) => ({
    name,
    partitions: partitions.map((sent) => ({ ...sent, address: context.topics.addressOf(client, name, sent.index) })),
  }))
  const addresses = new Set(topics.flatMap(({ partitions }) => partitions.flatMap(({ address }) => address ?? [])))
  const isLate = (): boolean =>
    context.replaced.closeIfReplaced(client, 'offsets', request.producerId, request.producerEpoch)
  if (isLate()) return
  context.transactions.addOffsets(client, request, [...addresses], (transaction) => {
    // A call that was delayed between two nodes may have found the next transaction.
    if (client.state === 'closed' || isLate()) return
    if (typeof transaction === 'number') return refuse(request, call, transaction)
    const before = checkSender(coordinator, client, request)
    if (before !== ErrorCode.none) return refuse(request, call, before)
    const offsets = coordinator.offsetsOf(client, request.group)
    forPartitions(
      topics,
      (_, { address, offset, metadata }, answer) => {
        const error = commitRefusal(offset, metadata)
        if (address === undefined) answer({ error: ErrorCode.unknownTopicOrPartition })
        else if (error !== undefined) answer({ error })
        else offsets(address, { type: 'prepare', transaction, offset, metadata }, answer)
      },
      (results) => {
        if (client.state === 'closed') return
        // After a rebalance, the next member may have fetched before these offsets were pending.
        const after = checkSender(coordinator, client, request)
        if (after === ErrorCode.none) respond({ topics: results })
        else refuse(request, call, after)
      },
    )
  })
}

/** Before KIP-447, and in KafkaJS, a producer names no member. Only its transactional id fences it. */
function checkSender(coordinator: Coordinator, client: Client, request: Request): ErrorCode {
  const refusal = coordinator.refusal(client, request.group)
  if (refusal !== undefined) return refusal
  if (request.generation < 0 && request.memberId === '' && !request.instanceId)
    return isReadByOthers(coordinator, client, request) ? ErrorCode.unknownMemberId : ErrorCode.none
  const error = checkCommitter(coordinator, client, request)
  // The member has the new generation, and waits for its assignment. Kafka accepts that, and the error would be fatal in Java.
  return error === ErrorCode.rebalanceInProgress ? ErrorCode.none : error
}

function refuse({ topics }: Request, { respond }: Call<typeof txnOffsetCommit>, error: ErrorCode): void {
  forPartitions(
    topics,
    (_name, _partition, answer) => answer({ error }),
    (results) => respond({ topics: results }),
  )
}
