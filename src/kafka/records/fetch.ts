import { checkClient, type Peer } from '../../connections/peer.ts'
import type { ReadEnd } from '../../destinations/consumers/offset-reader.ts'
import { usedOffsets } from '../../destinations/log/gaps.ts'
import type { PositionHolder } from '../../destinations/output/positions.ts'
import type { MessageStream } from '../../destinations/stream/stream.ts'
import { congestedBytes } from '../../mqtt/output.ts'
import type { Quota } from '../../store/quotas.ts'
import { MiB } from '../../util/units.ts'
import { type Api, type Call, handler, type KafkaContext, type KafkaService, type RequestOf } from '../api.ts'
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
import { authorizeReading, logStartOf, readablePartition } from './leader.ts'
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
/** Records up to this size need no quota, and are read also while memory is low. */
const smallBytes = 64 * 1024

/** What a connection keeps from one fetch to the next. */
interface FetchHistory {
  count: number
  /** The last answer had NOT_LEADER_OR_FOLLOWER. */
  wasRedirected?: boolean
  /** Offsets that had nothing for it. Some clients ask for the same offset until they get a record. */
  readonly gaps: WeakMap<MessageStream, { readonly from: number; readonly to: number; readonly rulesVersion: number }>
}

interface FetchedPartition extends Read<typeof partitionRequest> {
  /** Undefined: the id is not known. */
  readonly name: string | undefined
  errorCode: ErrorCode
  cursor?: Cursor
}

interface Cursor {
  readonly stream: MessageStream
  readonly batch: BatchWriter
  readonly maxBytes: number
  readonly first: number
  readonly end: number
  next: number
}

export function fetchService(context: KafkaContext): KafkaService {
  context.broker.destinations.partitions.returned.areCopied = true
  const histories = new WeakMap<Peer, FetchHistory>()
  const open = new Set<OpenFetch>()
  const { sessions, memory } = context.broker.parts
  const quota = sessions.quotas.unlisted('the records of waiting fetches', () => memory.tableBytes)
  const handle = (request: RequestOf<typeof fetch>, call: Call<typeof fetch>): void => {
    if (request.sessionEpoch > 0) return call.respond({ errorCode: ErrorCode.fetchSessionIdNotFound, topics: [] })
    const history = histories.get(call.peer) ?? { count: 0, gaps: new WeakMap() }
    histories.set(call.peer, history)
    new OpenFetch(context, request, call, history, { open, quota }).begin()
  }
  return { handlers: [handler(fetch, handle)], tick: (nowMs) => open.forEach((each) => each.tick(nowMs)) }
}

/** Reads its partitions in time slices, and again after each sync, until it has enough or its time is over. */
class OpenFetch implements PositionHolder {
  readonly onReadable: () => void
  readonly #context: KafkaContext
  readonly #request: RequestOf<typeof fetch>
  readonly #call: Call<typeof fetch>
  readonly #history: FetchHistory
  readonly #open: Set<OpenFetch>
  readonly #quota: Quota
  readonly #byTopic: readonly FetchedPartition[][]
  readonly #cursors: Cursor[] = []
  /** Index of the cursor that is read first. */
  #first = 0
  #dueMs: number
  #rulesVersion = 0
  #bytes = 0
  #kept: readonly [owner: string, bytes: number] | undefined

  constructor(
    context: KafkaContext,
    request: RequestOf<typeof fetch>,
    call: Call<typeof fetch>,
    history: FetchHistory,
    { open, quota }: { readonly open: Set<OpenFetch>; readonly quota: Quota },
  ) {
    const { broker, topics } = context
    this.#context = context
    this.#request = request
    this.#call = call
    this.#history = history
    this.#open = open
    this.#quota = quota
    this.#dueMs = broker.parts.now() + Math.min(request.maxWaitMs, maxWaitMs)
    this.onReadable = broker.destinations.tasks.create(() => checkClient(call.peer, () => this.#run()))
    this.#byTopic = request.topics.map((topic) => {
      const name = call.version < 13 ? topic.name : topics.nameOfId(call.peer, topic.id)
      return topic.partitions.map((partition) => ({ ...partition, name, errorCode: ErrorCode.none }))
    })
  }

  begin(): void {
    const names = this.#byTopic.flatMap(([first]) => first?.name ?? [])
    authorizeReading(this.#context, this.#call.peer, names, () => {
      this.#rulesVersion = this.#context.broker.parts.sessions.rulesVersion
      this.#open.add(this)
      this.#call.onClosed = () => this.#close()
      for (const partition of this.#byTopic.flat()) {
        partition.errorCode = this.#openCursor(partition)
        if (partition.errorCode !== ErrorCode.none) this.#dueMs = -Infinity
      }
      // The partitions take turns, because one of them can fill the response.
      this.#first = this.#history.count++
      this.#run()
    })
  }

  tick(nowMs: number): void {
    if (nowMs >= this.#dueMs) this.onReadable()
  }

  isBusy(): boolean {
    return false
  }

  interrupt(): void {
    this.#dueMs = -Infinity
    this.onReadable()
  }

  #openCursor(partition: FetchedPartition): ErrorCode {
    const { name, index, offset, maxBytes } = partition
    if (this.#call.version < fetch.recordsFrom) return ErrorCode.unsupportedVersion
    if (name === undefined) return ErrorCode.unknownTopicId
    const hosted = readablePartition(this.#context, this.#call.peer, name, index)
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
    if (offset < 0 || offset > log.end || isRemoved) return ErrorCode.offsetOutOfRange
    const gap = this.#history.gaps.get(stream)
    const next = gap?.from === offset && gap.rulesVersion === this.#rulesVersion ? gap.to : offset
    const first = Math.max(offset, Math.min(log.seek(next), log.durable - 1))
    partition.cursor = {
      stream,
      batch: new BatchWriter(first, stream.keyOf),
      maxBytes,
      first,
      end: first + batchOffsets,
      next,
    }
    this.#cursors.push(partition.cursor)
    outputs.readers.add(this)
    return ErrorCode.none
  }

  #run(): void {
    if (!this.#open.has(this)) return
    const cursors = this.#call.peer.hasSpace(this.onReadable) ? this.#cursors : []
    let isFull = false
    for (let left = cursors.length; left > 0; left--, this.#first++) {
      const end = this.#read(cursors[this.#first % cursors.length]!)
      if (end === 'slice') return this.onReadable()
      // Another round would load the segments of the full partitions again, which can evict each other for ever.
      if (end === 'disk' && isFull) break
      if (end === 'disk') return
      isFull ||= end === 'full'
    }
    const hasEnough = this.#bytes >= this.#request.minBytes
    if (!isFull && !hasEnough && this.#context.broker.parts.now() < this.#dueMs && this.#keepRecords()) return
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

  /** False: there is no memory to wait for more. */
  #keepRecords(): boolean {
    if (this.#bytes <= smallBytes) return true
    const { owner } = this.#call.peer.session!
    this.#releaseRecords()
    if (this.#quota.refusal(owner, this.#bytes)) return false
    this.#kept = [owner, this.#bytes]
    this.#quota.take(...this.#kept)
    return true
  }

  #releaseRecords(): void {
    if (this.#kept) this.#quota.release(...this.#kept)
    this.#kept = undefined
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
    const limit = parts.turn.lowMemory ? smallBytes : Math.min(parts.limits.unsentBytes, congestedBytes)
    const maxBytes = Math.min(cursor.maxBytes, Math.min(this.#request.maxBytes, limit) - others)
    // Otherwise each partition would read a segment, only to find that nothing fits.
    if (others > 0 && maxBytes - batch.bytes < Math.min(cursor.maxBytes, 1024)) return 'full'
    const reader = consuming.port.offsetReaderOf(this.#call.peer)
    // The first record is sent whatever its size is, so that the consumer can go on (KIP-74).
    const end = reader.read(stream.log, cursor, (entry) =>
      batch.add(entry, others + batch.count === 0 ? Infinity : maxBytes),
    )
    this.#bytes = others + batch.bytes
    return end
  }

  #answer({ name, index, offset, errorCode, cursor }: FetchedPartition): Written<typeof partitionAnswer> {
    if (cursor === undefined) return { index, errorCode }
    const { stream, batch, first, next } = cursor
    const hosted = readablePartition(this.#context, this.#call.peer, name!, index)
    if (typeof hosted === 'number') return { index, errorCode: hosted }
    if (hosted.destination !== stream) return { index, errorCode: ErrorCode.notLeaderOrFollower }
    const { durable } = stream.log
    const empty = {
      index,
      errorCode,
      highWatermark: durable,
      lastStableOffset: durable,
      logStartOffset: logStartOf(stream),
    }
    const { rulesVersion } = this.#context.broker.parts.sessions
    if (rulesVersion !== this.#rulesVersion || next <= first) return empty
    if (batch.count === 0) this.#history.gaps.set(stream, { from: offset, to: next, rulesVersion })
    // kafka-python 2.0, which uses this version, fails on a batch without records.
    return batch.count === 0 && this.#call.version === fetch.recordsFrom
      ? empty
      : { ...empty, records: batch.finish(next) }
  }

  #close(): void {
    this.#open.delete(this)
    this.#releaseRecords()
    for (const { stream } of this.#cursors) stream.outputs.readers.delete(this)
  }
}
