import type { Client } from '../../../clients/connections/client.ts'
import { gather } from '../../../coordination/port/node-calls.ts'
import { topicOfAddress } from '../../../destinations/address.ts'
import type { StreamDefinition } from '../../../destinations/definition.ts'
import { asBuffer } from '../../../base/message/bytes.ts'
import { Reason } from '../../../base/message/reason.ts'
import type { Topic } from '../../../base/message/topic.ts'
import type { Batch } from '../../../broker/publish/publish-batch.ts'
import { outcomeUnknown } from '../../../store/replica-outage.ts'
import { inOrder } from '../../../base/util/in-order.ts'
import { MiB } from '../../../base/util/units.ts'
import { type Call, handler, type KafkaContext, type KafkaService, type RequestOf } from '../api.ts'
import type { KafkaConnection } from '../connection.ts'
import type { PartitionHolder } from '../holders.ts'
import { type partitionAnswer, produce } from '../tables/produce.ts'
import { ErrorCode, malformedRequest } from '../wire/errors.ts'
import type { Written } from '../wire/fields.ts'
import { BatchField } from './batch-format.ts'
import { Budget } from './bounded.ts'
import { HookMemory } from './hook-memory.ts'
import { type HostedStream, ledPartition, logStartOf, takesMqttTopics } from './leader.ts'
import { readBatch } from './read-batch.ts'
import { RefusedBatch } from './refused-batch.ts'
import { ResumedProducers } from './resumed-producers.ts'
import { TemporaryRefusals } from './temporary-refusals.ts'
import { remedies } from '../../../base/message/remedies.ts'

const errorCodes = {
  checksum: ErrorCode.corruptMessage,
  'old-format': ErrorCode.unsupportedForMessageFormat,
  invalid: ErrorCode.invalidRecord,
  timestamp: ErrorCode.invalidTimestamp,
  'too-large': ErrorCode.messageTooLarge,
  'batch-too-large': ErrorCode.messageTooLarge,
  denied: ErrorCode.topicAuthorizationFailed,
  'not-here': ErrorCode.notLeaderOrFollower,
  // Clients of all versions try again after it, and know that nothing was stored.
  full: ErrorCode.notEnoughReplicas,
  'unknown-producer': ErrorCode.unknownProducerId,
  'old-epoch': ErrorCode.invalidProducerEpoch,
  'transaction-state': ErrorCode.invalidTxnState,
  'out-of-order': ErrorCode.outOfOrderSequenceNumber,
} as const

const unconfirmed = {
  outage: { errorCode: ErrorCode.notEnoughReplicasAfterAppend, errorMessage: outcomeUnknown },
  ended: { errorCode: ErrorCode.notLeaderOrFollower },
} as const

const holdsBackDevices =
  'a transaction cannot write to a stream that captures MQTT topics, because it would hold back device messages'

/** The records of a request may expand to this multiple of `limits.packetBytes`, but exceed it by no more than these bytes. */
const maxExpansion = { factor: 8, bytes: 14 * MiB }
/** The heap of a decoded record. */
const messageBytes = 256
/** The default of `message.timestamp.after.max.ms` in Kafka 4. */
const usualFutureMs = 3_600_000

interface ProducedPartition {
  readonly name: string
  readonly records: Uint8Array
  readonly answer: Written<typeof partitionAnswer> & { index: number }
}

/** The answer for a partition that is valid only when the store of its holder has confirmed a write. */
interface PendingAnswer {
  readonly holder: PartitionHolder
  readonly wait: (done: () => void) => void
  /** Replaces the answer with an error after which clients repeat the batch. */
  readonly withdraw: (outcome: keyof typeof unconfirmed) => void
}

/** Serves Produce. */
export class Producers implements KafkaService {
  readonly handlers = [
    handler(produce, (request, call) =>
      this.#context.gate.pass(call.client, request.acks !== 0, () => this.#produce(request, call)),
    ),
  ]
  readonly #context: KafkaContext
  readonly #hookMemory: HookMemory
  readonly #resumed = new ResumedProducers()
  readonly #refusals = new TemporaryRefusals()
  /** The partitions for which the log has named a timestamp in the future. */
  readonly #warned = new WeakSet<object>()

  constructor(context: KafkaContext) {
    this.#context = context
    this.#hookMemory = new HookMemory(context.broker.parts)
  }

  closed(client: Client): void {
    this.#hookMemory.release(client)
  }

  #produce({ acks, topics }: RequestOf<typeof produce>, { client, respond }: Call<typeof produce>): void {
    const packetBytes = Math.max(MiB, this.#context.broker.parts.limits.packetBytes)
    const budget = new Budget(Math.min(maxExpansion.factor * packetBytes, packetBytes + maxExpansion.bytes))
    const byTopic = topics.map(({ name, partitions }) =>
      partitions.map(({ index, records }): ProducedPartition => ({ name, records, answer: { index } })),
    )
    const all = byTopic.flat()
    const response = {
      topics: topics.map(({ name }, at) => ({ name, partitions: byTopic[at]!.map(({ answer }) => answer) })),
    }
    if (Math.abs(acks) > 1) {
      for (const { answer } of all) answer.errorCode = ErrorCode.invalidRequiredAcks
      return respond(response)
    }
    const pending: PendingAnswer[] = []
    const finish = (): void => {
      if (acks !== 0) return gather(pending, confirm, () => respond(response))
      const failed = all.find(({ answer }) => answer.errorCode !== undefined)?.answer
      if (failed === undefined) return respond(undefined)
      // Without an answer, only this makes the client look for the leader again.
      client.fail(
        malformedRequest(`records with acks=0 were rejected: error ${failed.errorCode}`, Reason.unspecifiedError),
      )
    }
    inOrder(
      all,
      (partition, next) =>
        this.#hookMemory.admit(client, () =>
          this.#append(client, partition, budget, (answer) => {
            this.#hookMemory.release(client)
            if (answer) pending.push(answer)
            if (client.state !== 'closed') next()
          }),
        ),
      finish,
    )
  }

  /** Fills in the answer. @param then gets nothing if the answer is final */
  #append(
    client: KafkaConnection,
    partition: ProducedPartition,
    budget: Budget,
    then: (pending?: PendingAnswer) => void,
  ): void {
    const { name, answer, records } = partition
    const { broker, topics, holders, replaced } = this.#context
    const address = topics.addressOf(client, name, answer.index)
    const base = topics.baseOf(client, name)
    const place = base === undefined ? undefined : placeOf(client, base, partition)
    const setError = (cause: ErrorCode, why?: string): void => {
      const errorCode = address === undefined ? cause : this.#refusals.errorFor(client, address, cause)
      answer.errorCode = place
        ? this.#resumed.errorFor(place.key, place.first, errorCode, broker.parts.now())
        : errorCode
      answer.errorMessage = why
    }
    const refuse = (cause: ErrorCode, why?: string): void => {
      setError(cause, why)
      then()
    }
    if (base === undefined) return refuse(ErrorCode.invalidTopic)
    const holder = holders.of(address ?? base)
    const { store } = holder.broker.parts
    const topic = broker.parts.topics.named(topicOfAddress(base))
    const find = (): HostedStream | ErrorCode => ledPartition(this.#context, client, name, answer.index)
    // A client learns nothing about streams that it may not use. The port counts its refusal.
    const hosted = client.session!.mayPublish(topic) ? find() : undefined
    if (typeof hosted === 'number') return refuse(hosted)
    const definition = hosted?.destination.definition
    const nowMs = Math.floor(broker.parts.clock.wall())
    const batch = this.#read(client, topic, definition, nowMs, records, budget)
    const refuseRecords = ({ refusal, message, records: recordErrors }: RefusedBatch, remedy: string): void => {
      const isTooLarge = refusal === 'too-large'
      const reason = isTooLarge ? Reason.packetTooLarge : Reason.payloadFormatInvalid
      const facts = { remedy: isTooLarge ? remedies.kafkaSizes : remedy }
      broker.parts.refusals.message(
        client,
        topic.shown,
        { reason, message, facts },
        isTooLarge ? 'quota-exceeded' : 'invalid-records',
      )
      answer.recordErrors = recordErrors
      refuse(errorCodeOf(refusal, records), message)
    }
    if (batch instanceof RefusedBatch) return refuseRecords(batch, remedies.kafkaRecords)
    if (batch.sequence?.isTransactional && hosted && takesMqttTopics(hosted))
      return refuseRecords(new RefusedBatch('invalid', holdsBackDevices), remedies.kafkaDeviceStream)
    // A late batch of an aborted transaction can have the sequence number that the partition expects.
    if (
      batch.sequence?.isTransactional &&
      replaced.closeIfReplaced(client, 'records', batch.sequence.producer, batch.sequence.epoch)
    )
      return then()
    answer.logStartOffset = hosted && logStartOf(hosted.destination)
    const mayResume = place !== undefined && this.#resumed.mayResume(place.key, place.first)
    const sequence = batch.sequence && { ...batch.sequence, mayResume }
    broker.publishing.batches.publish(
      client,
      { ...batch, sequence, store, target: () => (find() === hosted ? hosted : undefined) },
      (result) => {
        if ('refusal' in result) {
          const { refusal, why, index } = result
          if (index !== undefined) answer.recordErrors = [{ index, message: why ?? null }]
          setError(errorCodes[refusal], why)
          const isMissing = answer.errorCode === ErrorCode.outOfOrderSequenceNumber || refusal === 'transaction-state'
          if (!isMissing || store.replica === undefined) return then()
          // A process that has replaced this one may have the batches or the transaction. A write to the replica shows that there is none.
          return then({
            holder,
            wait: (done) => store.whenDurable(store.sync(), done),
            withdraw: () => setError(ErrorCode.notLeaderOrFollower),
          })
        }
        this.#refusals.end(client, result.stream.address)
        if (place) this.#resumed.accepted(place.key)
        answer.baseOffset = result.offset
        if (definition?.kafka?.usesAppendTime) answer.logAppendTimeMs = nowMs
        else if (definition?.kafka?.maxFutureMs === undefined) this.#warnOfFuture(client, result.stream, records, nowMs)
        then({
          holder,
          wait: (done) => result.stream.log.whenDurable(done),
          withdraw: (outcome) => Object.assign(answer, unconfirmed[outcome], { baseOffset: -1 }),
        })
      },
    )
  }

  #warnOfFuture(
    client: KafkaConnection,
    stream: { readonly address: string },
    records: Uint8Array,
    nowMs: number,
  ): void {
    const timestamp = Number(asBuffer(records).readBigInt64BE(BatchField.maxTimestamp))
    if (timestamp - nowMs <= usualFutureMs || this.#warned.has(stream)) return
    this.#warned.add(stream)
    this.#context.broker.parts.host.log.warn(
      { ...client.logFields, address: stream.address, timestamp },
      'a record is more than an hour in the future: check the clocks, and that the producer sends milliseconds; ' +
        'set message.timestamp.after.max.ms to reject such records',
    )
  }

  #read(
    client: Client,
    topic: Topic,
    definition: StreamDefinition | undefined,
    nowMs: number,
    records: Uint8Array,
    budget: Budget,
  ): Omit<Batch, 'store' | 'target'> | RefusedBatch {
    const { limits, store, memory } = this.#context.broker.parts
    const { leftBytes } = budget
    try {
      const batch = readBatch(asBuffer(records), {
        topic,
        publisher: client.session,
        limits,
        budget,
        areKept: !store.hasDisk,
        needsKeys: definition?.compact === true,
        rules: definition?.kafka,
        nowMs,
      })
      this.#hookMemory.take(
        client,
        records.length + leftBytes - budget.leftBytes + messageBytes * batch.messages.length,
      )
      return batch
    } catch (error) {
      if (error instanceof RefusedBatch) return error
      throw error
    } finally {
      // A decoder's buffer grows by copying.
      memory.countGarbage(2 * (leftBytes - Math.max(0, budget.leftBytes)))
    }
  }
}

function confirm({ holder, wait, withdraw }: PendingAnswer, done: (result: void) => void): void {
  holder.awaitStore(wait, (outcome) => {
    if (outcome !== 'stored') withdraw(outcome)
    done()
  })
}

/** After MESSAGE_TOO_LARGE, the Java producer splits a batch only down to its `batch.size`, and sends that for ever. */
function errorCodeOf(refusal: keyof typeof errorCodes, records: Uint8Array): ErrorCode {
  const couldSplit = refusal === 'too-large' && asBuffer(records).readInt32BE(BatchField.count) > 1
  return errorCodes[couldSplit ? 'invalid' : refusal]
}

/** Reads only the header, because a batch can be refused before it is decoded. Undefined: it is not idempotent. */
function placeOf(
  client: Client,
  base: string,
  { records, answer }: ProducedPartition,
): { key: string; first: number } | undefined {
  const batch = asBuffer(records)
  if (batch.length < BatchField.records || batch.readInt8(BatchField.producerId) < 0) return undefined
  const producerAndEpoch = batch.toString('hex', BatchField.producerId, BatchField.baseSequence)
  return {
    key: `${base}/${answer.index}/${producerAndEpoch}/${client.session!.owner}`,
    first: batch.readInt32BE(BatchField.baseSequence),
  }
}
