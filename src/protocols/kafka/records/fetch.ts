import { checkClient } from '../../../clients/connections/client.ts'
import type { ReadEnd, ReadRange } from '../../../destinations/consumers/offset-reader.ts'
import { usedOffsets } from '../../../destinations/log/gaps.ts'
import type { PositionHolder } from '../../../destinations/output/positions.ts'
import type { MessageStream } from '../../../destinations/stream/stream.ts'
import { congestedBytes } from '../../../mqtt/send-buffer.ts'
import { largeMessageBytes } from '../../../sessions/message-memory.ts'
import { MiB } from '../../../base/util/units.ts'
import type { AnswerMemory } from '../answer-memory.ts'
import { type Api, type Call, handler, type KafkaContext, type KafkaService, type RequestOf } from '../api.ts'
import type { KafkaConnection } from '../connection.ts'
import { ErrorCode } from '../wire/errors.ts'
import {
  array,
  bytes,
  int16,
  int32,
  int64,
  int8,
  type Read,
  string,
  struct,
  uuid,
  type Written,
} from '../wire/fields.ts'
import { authorizeReading, logStartOf, readablePartition, readCommitted } from './leader.ts'
import { batchOffsets, BatchWriter } from './write-batch.ts'

const topicFields = { name: string.until(12), id: uuid.from(13) }
const partitionRequest = struct({
  index: int32,
  leaderEpoch: int32.or(-1).from(9),
  offset: int64,
  lastEpoch: int32.or(-1).from(12),
  logStartOffset: int64.or(-1).from(5),
  maxBytes: int32.or(MiB),
})
const partitionAnswer = struct({
  index: int32,
  errorCode: int16,
  highWatermark: int64.or(-1),
  lastStableOffset: int64.or(-1).from(4),
  logStartOffset: int64.or(-1).from(5),
  /** Always empty, because the broker leaves out the aborted records itself. */
  abortedTransactions: array(struct({ producerId: int64, firstOffset: int64 })).from(4),
  preferredReplica: int32.or(-1).from(11),
  records: bytes.or(new Uint8Array(0)),
})

export const fetch = {
  key: 1,
  maxVersion: 13,
  recordsFrom: 4,
  flexibleFrom: 12,
  request: struct({
    replicaId: int32,
    maxWaitMs: int32,
    minBytes: int32,
    maxBytes: int32.or(2 ** 31 - 1).from(3),
    isolationLevel: int8.from(4),
    sessionId: int32.from(7),
    sessionEpoch: int32.or(-1).from(7),
    topics: array(struct({ ...topicFields, partitions: array(partitionRequest) })),
    forgottenTopics: array(struct({ ...topicFields, partitions: array(int32) })).from(7),
    rackId: string.from(11),
  }),
  response: struct({
    throttleTimeMs: int32.from(1),
    errorCode: int16.from(7),
    sessionId: int32.from(7),
    topics: array(struct({ ...topicFields, partitions: array(partitionAnswer) })),
  }),
} satisfies Api

const maxWaitMs = 60_000
/** The size of an answer while the memory of the process is low. */
const lowMemoryBytes = 64 * 1024

/** What a connection keeps from one fetch to the next. */
interface FetchHistory {
  count: number
  /** The last answer had NOT_LEADER_OR_FOLLOWER. */
  wasRedirected?: boolean
  /** The first record that had no memory. Its partition is read first, and only when `bytes` are reserved. */
  deferred?: { readonly address: string; readonly offset: number; readonly bytes: number } | undefined
  /** Offsets that had nothing for it. Some clients ask for the same offset until they get a record. */
  readonly gaps: WeakMap<MessageStream, Gap>
}

interface Gap {
  readonly from: number
  readonly to: number
  readonly rulesVersion: number
  readonly isCommittedOnly: boolean
}

interface FetchedPartition extends Read<typeof partitionRequest> {
  /** Undefined: the id is not known. */
  readonly name: string | undefined
  errorCode: ErrorCode
  cursor?: Cursor
}

interface Cursor extends ReadRange {
  readonly stream: MessageStream
  readonly batch: BatchWriter
  readonly maxBytes: number
  readonly first: number
  /** It has stopped at a record for which no rule allows or denies `receive`. */
  lacksRule: boolean
  /** Only for the partition of a stand-in. */
  readonly stopListening: (() => void) | undefined
}

export function fetchService(context: KafkaContext): KafkaService {
  context.broker.destinations.partitions.returned.areCopied = true
  const histories = new Map<KafkaConnection, FetchHistory>()
  const open = new Set<OpenFetch>()
  const handle = (request: RequestOf<typeof fetch>, call: Call<typeof fetch>): void => {
    if (request.sessionEpoch > 0) return call.respond({ errorCode: ErrorCode.fetchSessionIdNotFound, topics: [] })
    const history = histories.getOrInsertComputed(call.client, () => ({ count: 0, gaps: new WeakMap() }))
    new OpenFetch(context, request, call, history, open).begin()
  }
  return {
    handlers: [handler(fetch, handle)],
    tick: (nowMs) => {
      for (const each of open) each.tick(nowMs)
      for (const { answerMemory } of histories.keys()) answerMemory.tick(nowMs)
    },
    closed: (client) => histories.delete(client),
  }
}

/** Reads its partitions in time slices, and again after each sync, until it has enough or its time is over. */
class OpenFetch implements PositionHolder {
  readonly onReadable: () => void
  readonly #context: KafkaContext
  readonly #request: RequestOf<typeof fetch>
  readonly #call: Call<typeof fetch>
  readonly #history: FetchHistory
  readonly #open: Set<OpenFetch>
  readonly #memory: AnswerMemory
  readonly #byTopic: readonly FetchedPartition[][]
  readonly #cursors: Cursor[] = []
  /** Index of the cursor that is read first. */
  #first = 0
  #dueMs: number
  #rulesVersion = 0
  #bytes = 0
  #isAbandoned = false

  constructor(
    context: KafkaContext,
    request: RequestOf<typeof fetch>,
    call: Call<typeof fetch>,
    history: FetchHistory,
    open: Set<OpenFetch>,
  ) {
    const { broker, topics } = context
    this.#context = context
    this.#request = request
    this.#call = call
    this.#history = history
    this.#open = open
    this.#memory = call.client.answerMemory
    this.#dueMs = broker.parts.now() + Math.min(request.maxWaitMs, maxWaitMs)
    this.onReadable = broker.destinations.tasks.create(() => checkClient(call.client, () => this.#run()))
    this.#byTopic = request.topics.map((topic) => {
      const name = call.version < 13 ? topic.name : topics.nameOfId(call.client, topic.id)
      return topic.partitions.map((partition) => ({ ...partition, name, errorCode: ErrorCode.none }))
    })
  }

  begin(): void {
    const names = this.#byTopic.flatMap(([first]) => first?.name ?? [])
    authorizeReading(this.#context, this.#call.client, names, () => {
      this.#rulesVersion = this.#context.broker.parts.sessions.rulesVersion
      this.#open.add(this)
      this.#memory.beginFetch(this.onReadable)
      this.#call.onClosed = () => this.#close()
      this.#call.onStopping = () => this.interrupt()
      for (const partition of this.#byTopic.flat()) {
        partition.errorCode = this.#openCursor(partition)
        if (partition.errorCode !== ErrorCode.none) this.#dueMs = -Infinity
      }
      // The partitions take turns, because one of them can fill the response.
      const turn = this.#history.count++
      const deferred = this.#cursors.findIndex((cursor) => this.#deferredBytes(cursor) > 0)
      this.#first = deferred < 0 ? turn : deferred
      if (deferred < 0) this.#history.deferred = undefined
      this.#run()
    })
  }

  tick(nowMs: number): void {
    if (this.#isDue(nowMs)) this.onReadable()
  }

  isBusy(): boolean {
    return false
  }

  interrupt(): void {
    this.#dueMs = -Infinity
    this.onReadable()
  }

  /** Answers without further reading, because the store of a stand-in is being closed. */
  #abandon(): void {
    this.#isAbandoned = true
    this.interrupt()
  }

  #openCursor(partition: FetchedPartition): ErrorCode {
    const { name, index, offset, maxBytes } = partition
    if (this.#call.version < fetch.recordsFrom) return ErrorCode.unsupportedVersion
    if (name === undefined) return ErrorCode.unknownTopicId
    const hosted = readablePartition(this.#context, this.#call.client, name, index)
    if (typeof hosted === 'number') return hosted
    const stream: MessageStream = hosted.destination
    const { log, outputs, definition } = stream
    if (outputs.readers.has(this)) return ErrorCode.invalidRequest
    hosted.markUsed()
    stream.isFetched = true
    // What compaction has removed at the start is a gap like any other, and must not reset a consumer.
    // So are the offsets of a lost partition, and those that a restore has skipped.
    const start = logStartOf(stream)
    const lowest = definition.compact ? Math.min(stream.trimmedTo, start) : start
    const isRemoved = usedOffsets(log.gaps, Math.max(offset, hosted.state.first ?? 0), lowest) > 0
    const { holders } = this.#context
    const holder = holders.of(stream.address)
    const isStandIn = holder !== holders.own
    // The offset may come from a process that has replaced this one without its knowledge. The consumer must not be reset.
    const mayBeReplaced = isStandIn || holder.broker.parts.store.replica?.mayFailOver === true
    if (mayBeReplaced && offset > log.end) return ErrorCode.notLeaderOrFollower
    if (offset < 0 || offset > log.end || isRemoved) return ErrorCode.offsetOutOfRange
    stream.fetched(this.#history, offset)
    const gap = this.#history.gaps.get(stream)
    const isCommittedOnly = this.#request.isolationLevel === readCommitted
    const isSameView = gap?.rulesVersion === this.#rulesVersion && gap.isCommittedOnly === isCommittedOnly
    const next = isSameView && gap.from === offset ? gap.to : offset
    const end = isCommittedOnly ? log.committed.stableEnd : log.durable
    const first = Math.max(offset, Math.min(log.seek(next), end - 1))
    partition.cursor = {
      stream,
      batch: new BatchWriter(first, stream.keyOf, stream.definition.kafka?.usesAppendTime),
      maxBytes,
      first,
      lacksRule: false,
      end: first + batchOffsets,
      next,
      isCommittedOnly,
      stopListening: isStandIn ? holder.onEnd(() => this.#abandon()) : undefined,
    }
    this.#cursors.push(partition.cursor)
    outputs.readers.add(this)
    return ErrorCode.none
  }

  #run(): void {
    if (!this.#open.has(this)) return
    const cursors = this.#call.client.ended || this.#isAbandoned ? [] : this.#cursors
    let isFull = false
    for (let left = cursors.length; left > 0; left--, this.#first++) {
      const end = this.#read(cursors[this.#first % cursors.length]!)
      if (end === 'slice') return this.onReadable()
      // Another round would load the segments of the full partitions again, which can evict each other for ever.
      if (end === 'disk' && isFull) break
      if (end === 'disk') return
      // Without a record, it has lacked the memory for the first one, and waits for its turn.
      isFull ||= end === 'full' && this.#bytes > 0
    }
    this.#memory.keepOnly(this.#bytes)
    const hasEnough = this.#bytes >= this.#request.minBytes
    if (!isFull && !hasEnough && !this.#isDue(this.#context.broker.parts.now())) return
    this.#close()
    const topics = this.#request.topics.map(({ name, id }, at) => ({
      name,
      id,
      partitions: this.#byTopic[at]!.map((partition) => this.#answer(partition)),
    }))
    this.#endRepetition(topics.flatMap(({ partitions }) => partitions))
    this.#call.respond({ topics })
    const next = cursors[this.#history.count % cursors.length]
    if (isFull && this.#bytes >= MiB / 2) next?.stream.log.readAhead(next.next)
  }

  /** It does not wait for more records with memory that others need. */
  #isDue(nowMs: number): boolean {
    return nowMs >= this.#dueMs || (this.#bytes > 0 && this.#memory.delaysOthers)
  }

  /**
   * After any error, @platformatic/kafka repeats its request on the same node until it gives up. It looks for the leaders only after
   * an answer without errors. So for requests like its own, a moved partition is empty in every second answer.
   */
  #endRepetition(answers: readonly Written<typeof partitionAnswer>[]): void {
    if (this.#call.version < 13 || this.#request.sessionEpoch !== 0) return
    const history = this.#history
    const moved = answers.filter(({ errorCode }) => errorCode === ErrorCode.notLeaderOrFollower)
    if (history.wasRedirected) for (const answer of moved) answer.errorCode = ErrorCode.none
    history.wasRedirected = moved.length > 0 && !history.wasRedirected
  }

  #read(cursor: Cursor): ReadEnd {
    const { consuming, parts } = this.#context.broker
    const { batch, stream } = cursor
    const others = this.#bytes - batch.bytes
    const limit = parts.turn.lowMemory ? lowMemoryBytes : Math.min(parts.limits.unsentBytes, congestedBytes)
    const answerBytes = Math.min(this.#request.maxBytes, limit)
    const maxBytes = Math.min(cursor.maxBytes, answerBytes - others)
    const isFilled = (): boolean => this.#bytes > 0 && maxBytes - batch.bytes < Math.min(cursor.maxBytes, 1024)
    // Otherwise each partition would read a segment, only to find that nothing fits.
    if (isFilled() || !this.#memory.reserve(this.#deferredBytes(cursor))) return 'full'
    const reader = consuming.port.offsetReaderOf(this.#call.client)
    let isAnswerReserved = false
    const end = reader.read(stream, cursor, (entry) => {
      if (isAnswerReserved) return batch.add(entry, maxBytes)
      const usedBytes = others + batch.bytes
      const { bytes, payloadLength } = entry.message
      // The first record is sent whatever its size is, so that the consumer can go on (KIP-74).
      if (usedBytes === 0) return this.#reserveFirst(cursor, bytes) && batch.add(entry, Infinity)
      if (batch.bytes + payloadLength > maxBytes) return false
      if (usedBytes + bytes < largeMessageBytes) return batch.add(entry, maxBytes)
      isAnswerReserved = this.#memory.reserve(answerBytes)
      return isAnswerReserved && batch.add(entry, maxBytes)
    })
    this.#bytes = others + batch.bytes
    cursor.lacksRule = end === 'missing-rule'
    return end === 'disk' && isFilled() ? 'full' : end
  }

  #reserveFirst({ stream: { address }, next: offset }: Cursor, bytes: number): boolean {
    const isReserved = this.#memory.reserve(bytes)
    if (!isReserved) this.#history.deferred ??= { address, offset, bytes }
    return isReserved
  }

  /** 0: the next record of the cursor is not the one that has lacked memory. */
  #deferredBytes({ stream, next }: Cursor): number {
    const { deferred } = this.#history
    return deferred?.address === stream.address && stream.log.seek(next) === deferred.offset ? deferred.bytes : 0
  }

  #answer({ name, index, offset, errorCode, cursor }: FetchedPartition): Written<typeof partitionAnswer> {
    if (cursor === undefined) return { index, errorCode }
    const { stream, batch, first, next, isCommittedOnly } = cursor
    const hosted = readablePartition(this.#context, this.#call.client, name!, index)
    if (typeof hosted === 'number') return { index, errorCode: hosted }
    if (hosted.destination !== stream) return { index, errorCode: ErrorCode.notLeaderOrFollower }
    const { durable, committed } = stream.log
    const empty = {
      index,
      errorCode,
      highWatermark: durable,
      lastStableOffset: committed.stableEnd,
      logStartOffset: logStartOf(stream),
    }
    const { rulesVersion } = this.#context.broker.parts.sessions
    if (rulesVersion !== this.#rulesVersion) return empty
    if (cursor.lacksRule && batch.count === 0) return { index, errorCode: ErrorCode.topicAuthorizationFailed }
    if (next <= first) return empty
    if (batch.count === 0) this.#history.gaps.set(stream, { from: offset, to: next, rulesVersion, isCommittedOnly })
    // kafka-python 2.0, which uses this version, fails on a batch without records.
    return batch.count === 0 && this.#call.version === fetch.recordsFrom
      ? empty
      : { ...empty, records: batch.finish(next) }
  }

  #close(): void {
    this.#open.delete(this)
    this.#memory.endFetch()
    for (const { stream, stopListening } of this.#cursors) {
      stream.outputs.readers.delete(this)
      stopListening?.()
    }
  }
}
