import { Reason, type Refusal } from '../../../base/message/reason.ts'
import { noCapacity, remedies } from '../../../base/message/remedies.ts'
import { topicOfAddress } from '../../../destinations/address.ts'
import { type Call, handler, type KafkaContext, type KafkaService, type RequestOf } from '../api.ts'
import type { KafkaConnection } from '../connection.ts'
import { initProducerId } from '../tables/init-producer-id.ts'
import { ErrorCode } from '../wire/errors.ts'
import { addOffsetsToTxn, addPartitionsToTxn, endTxn } from './apis.ts'
import type { Answer, CallTo, CoordinatorCall } from './calls.ts'
import { newProducerId } from './coordinator.ts'
import { callerOf, type ProducerFields } from './transactions.ts'

/** Kafka's `transaction.max.timeout.ms`. */
const maxTimeoutMs = 15 * 60_000
/** Each transaction stores its id several times, and once in each partition. */
const maxIdChars = 1000
/** The first versions that have the error PRODUCER_FENCED. */
const fencedFrom = { init: 4, add: 2, end: 2 } as const

/** InitProducerId, and the other requests to the coordinator of transactions. */
export function transactionService(context: KafkaContext): KafkaService {
  return {
    handlers: [
      handler(initProducerId, (request, call) => init(context, request, call)),
      handler(addPartitionsToTxn, (request, call) => addPartitions(context, request, call)),
      // The rules for a group depend on its topics, so TxnOffsetCommit checks them.
      handler(addOffsetsToTxn, (request, call) =>
        ask(context, call, beginning(call.client, request, []), ({ error }) => call.respond({ errorCode: error })),
      ),
      handler(endTxn, (request, call) =>
        ask(context, call, { ...callerOf(call.client, request), type: 'end', commits: request.commits }, ({ error }) =>
          call.respond({ errorCode: error }),
        ),
      ),
    ],
    tick(nowMs) {
      const { transactions, replaced } = context
      transactions.tick(nowMs)
      if (transactions.node !== undefined) replaced.followCoordinator(servesCoordinator(context))
    },
  }
}

/** The node that FindCoordinator names for transactions. Undefined: the client must ask again. */
export function transactionServer({ brokers, transactions: { node } }: KafkaContext): string | undefined {
  return node !== undefined && brokers.nodesAndStandIns().includes(node) ? brokers.serverOf(node) : undefined
}

function servesCoordinator({ brokers, transactions: { node } }: KafkaContext): boolean {
  return node !== undefined && brokers.serverOf(node) === brokers.self
}

function init(
  context: KafkaContext,
  request: RequestOf<typeof initProducerId>,
  call: Call<typeof initProducerId>,
): void {
  const { transactionalId, timeoutMs } = request
  const { client, respond } = call
  const answer: Answer = ({ error, producer }) =>
    respond({ errorCode: error, producerId: BigInt(producer?.producerId ?? -1), producerEpoch: producer?.epoch ?? -1 })
  const refuse = (error: ErrorCode, message: string): void => {
    report(context, client, { reason: Reason.protocolError, message, facts: { remedy: remedies.kafkaProducer } })
    answer({ error })
  }
  if (!transactionalId) {
    const producerId = newProducerId(context.broker.parts.host.random)
    return answer({ error: ErrorCode.none, producer: { producerId, epoch: 0 } })
  }
  if (transactionalId.length > maxIdChars)
    return refuse(ErrorCode.invalidRequest, `transactional.id has more than ${maxIdChars} characters`)
  if (timeoutMs < 1 || timeoutMs > maxTimeoutMs)
    return refuse(ErrorCode.invalidTransactionTimeout, `transaction.timeout.ms must be from 1 to ${maxTimeoutMs}`)
  const caller = callerOf(client, { ...request, transactionalId })
  ask(context, call, { ...caller, type: 'init', timeoutMs }, answer)
}

function addPartitions(
  context: KafkaContext,
  request: RequestOf<typeof addPartitionsToTxn>,
  call: Call<typeof addPartitionsToTxn>,
): void {
  const { client, respond } = call
  const found = request.topics.map(({ name, partitions }) => writablePartitions(context, client, name, partitions))
  const answer: Answer = ({ error }) => {
    const errorOf = (result: string | ErrorCode): ErrorCode => (typeof result === 'number' ? result : error)
    const topics = request.topics.map(({ name, partitions }, topic) => ({
      name,
      partitions: partitions.map((index, at) => ({ index, errorCode: errorOf(found[topic]![at]!) })),
    }))
    respond({ topics })
  }
  const partitions = [...new Set(found.flat())]
  if (!partitions.every((result) => typeof result === 'string'))
    return answer({ error: ErrorCode.operationNotAttempted })
  ask(context, call, beginning(client, request, partitions), answer)
}

function beginning(client: KafkaConnection, producer: ProducerFields, partitions: readonly string[]): CallTo<'add'> {
  const { account } = client.session!
  return { ...callerOf(client, producer), type: 'add', mayBegin: true, account, partitions, offsetPartitions: [] }
}

/** The address or the error of each partition. A client learns nothing about a stream to which it may not write. */
function writablePartitions(
  context: KafkaContext,
  client: KafkaConnection,
  name: string,
  indexes: readonly number[],
): (string | ErrorCode)[] {
  const { topics, broker } = context
  const base = topics.baseOf(client, name)
  if (base === undefined) return indexes.map(() => ErrorCode.invalidTopic)
  const topic = broker.parts.topics.named(topicOfAddress(base))
  if (client.session!.mayPublish(topic))
    return indexes.map((index) => topics.addressOf(client, name, index) ?? ErrorCode.unknownTopicOrPartition)
  const message = 'the ACL rules do not allow the client to write to this stream'
  report(context, client, { reason: Reason.notAuthorized, message, facts: { remedy: remedies.publish } }, topic.shown)
  return indexes.map(() => ErrorCode.topicAuthorizationFailed)
}

function ask(
  context: KafkaContext,
  { client, version }: Pick<Call<typeof endTxn>, 'client' | 'version'>,
  call: Exclude<CoordinatorCall, { type: 'check' }>,
  answer: Answer,
): void {
  const { transactions, replaced, gate } = context
  gate.pass(client, true, () => {
    // Requests do not name their transaction. One that is delayed between two nodes could end the next one.
    if (!servesCoordinator(context)) return answer({ error: ErrorCode.notCoordinator })
    // An InitProducerId that names its epoch changes nothing when it comes again.
    if (call.type === 'init' && call.producerId < 0 && replaced.refusesStart(client, call.id))
      return answer({ error: ErrorCode.notCoordinator })
    if (call.type !== 'init' && replaced.closeIfReplaced(client, 'coordinator', call.producerId, call.epoch)) return
    client.allowance?.lend(1, 0)
    transactions.call(call, (result) => {
      if (result.why !== undefined && client.state === 'connected') report(context, client, noCapacity(result.why))
      const isUnknown = result.error === ErrorCode.producerFenced && version < fencedFrom[call.type]
      answer(isUnknown ? { error: ErrorCode.invalidProducerEpoch } : result)
    })
  })
}

function report({ broker }: KafkaContext, client: KafkaConnection, refusal: Refusal, topic = ''): void {
  broker.parts.refusals.message(client, topic, refusal, 'transaction-failed')
}
