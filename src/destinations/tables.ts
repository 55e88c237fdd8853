import { remaining, row, varint } from '../coordination/port/wire/fields.ts'
import {
  array,
  boolean,
  number,
  objectWith,
  type ObjectWith,
  optional,
  record,
  string,
  tuple,
  type TypeOf,
} from '../coordination/port/wire/shapes.ts'
import { internalQueues } from '../sessions/stored/stored-sessions.ts'
import type { Store } from '../store/port.ts'
import { jsonCodec } from '../store/tables/codecs.ts'
import type { Codec } from '../store/tables/table.ts'
import type { ExchangeBinding } from './bindings/binding.ts'
import { type Definition, definitionShape } from './definition.ts'
import type { StoredState } from './life/codec.ts'
import { offsetPageCodec } from './log/offset-set.ts'
import { offsetRanges, originShape, quantity, storedField } from './shapes.ts'
import { transactionOffsetsShape } from './stream/pending-offsets.ts'

// What the store has of a queue or stream. The client id of an internal session is `destinationPrefix` and the key.
//
//   key                      row of           internal session
//   ADDRESS                  destinations                               its definition
//   ADDRESS/log/N/tail                        many messages             the newest messages of priority N
//   ADDRESS/log/N/OFFSET     segments         one message: the content  a segment
//   ADDRESS/held/…                                                      a log of what is published during a move to this node
//   ADDRESS/HASH             known-readers                              the stream that a group or reader has read
//   ADDRESS/HASH/NAME        offset-copies                              the copy of a group's offset that all nodes have
//   ADDRESS/group/NAME       stream-offsets                             the offset of a consumer group
//   ADDRESS/log/N            delivery-counts                            the failures of the messages of a queue
//   ADDRESS/group/NAME       delivery-counts                            the failures of the messages of a consumer group
//   ADDRESS/client/KEY       stream-offsets                             the offset of a reader with a persistent session
//   ADDRESS/output/NAME      output-positions                           the position of an output
//   ADDRESS/producer/ID/…    producer-sequences                         the last batches of an idempotent producer
//   ADDRESS/transaction/…    stream-transactions                        the last Kafka transaction of a producer
//   ADDRESS/transaction/…/N  transaction-offsets                        a page of the offsets of its records, while it is open
//   ADDRESS/log/0/hidden/N   transaction-offsets                        a page of the offsets of markers and aborted records
//   ADDRESS/[EXCHANGE,…]     queue-bindings                             a binding of AMQP

export const destinationPrefix = internalQueues.destination.prefix

export function keyOfSession({ clientId }: { readonly clientId: string }): string {
  return clientId.slice(destinationPrefix.length)
}

export function addressOfKey(key: string): string {
  return key.split('/', 2).join('/')
}

export function isHeldSession(session: { readonly clientId: string }): boolean {
  return keyOfSession(session).split('/', 3)[2] === 'held'
}

/** One attempt to move a destination. */
export interface MoveAttempt {
  /** The other node. */
  readonly node: string
  readonly id: string
}

/** A move to this node that has not ended. */
export interface ArrivalState extends MoveAttempt {
  /** Applies when the copy is complete. */
  readonly definition: Definition
  /** The held messages before this offset were appended. */
  readonly next: number
}

/** See `FormerFilters`. */
export type FormerFilter = TypeOf<typeof formerFilterShape>
const formerFilterShape = objectWith({
  filter: string,
  /** The nodes that have no more messages for it. */
  done: array(string),
})

/** What a stream has copied from its earlier parts. See `ReturnedParts`. */
export type PartCopies = TypeOf<typeof partCopiesShape>
const partCopiesShape = objectWith({
  /** The next offset in each of them, by its identity. */
  next: record(number),
  /** The copies are before this offset. */
  end: number,
  messages: number,
  bytes: number,
})

/** Who has defined a destination. */
export type DestinationOrigin = 'configuration' | 'api' | 'client'

/** What is stored of a part besides its `Life`. */
export interface DestinationState extends ObjectWith<typeof stateFields> {
  readonly arrival?: ArrivalState | undefined
  /** The move that was decided, and that the new node has not confirmed yet. */
  readonly departure?: MoveAttempt | undefined
}
export const stateFields = {
  definition: definitionShape('queue', 'stream', 'buffer'),
  origin: originShape,
  /** The user of the client that has created it. Earlier releases did not store it. */
  owner: optional(string),
  /** Unix time. */
  createdSeconds: storedField(quantity),
  /** Differs from that of an earlier destination with the same address. A move keeps it. */
  id: optional(string),
  /** For a stream: how often one with this address was created before, and its first offset. Both are 0 if absent. */
  generation: optional(number),
  first: optional(number),
  /** For a stream or a buffer: see `gaps.ts`. */
  gaps: optional(offsetRanges),
  /** For a deleted partition: for each log, the offset before which `DeletedPartitions` has passed the messages on. */
  passedOn: optional(array(number)),
  /** For `transactionsAddress`: the records before this offset come from a restore, which may have lost later ones. */
  staleBefore: optional(quantity),
  /** See `MessageStream.trimmedTo`. */
  trimmedTo: optional(quantity),
  /** See `storedUnusedMs`. */
  unusedMs: optional(number),
  /** The operator has declared this queue with `x-expires`. It does not expire until it has had a consumer. */
  isReserved: optional(boolean),
  copies: optional(partCopiesShape),
  /** The id of the move that has brought it here, and the next offset of each log at that time. */
  lastMove: optional(string),
  firstOffsets: optional(array(number)),
  /** For a partition: the revision of its first layout, which tells it from the partitions of a later destination with this address. */
  layoutRevision: optional(number),
  formerFilters: optional(array(formerFilterShape)),
  /** For the buffer of a stored output: see `BufferDefinition.lineage`. */
  lineage: optional(string),
  /** For a buffer: see `OutputBuffer.beginRun`. */
  runs: optional(array(objectWith({ first: number, id: string }))),
}

/** What a Kafka client has last committed for a group. */
export type OffsetCommit = TypeOf<typeof offsetCommitShape>
const offsetCommitShape = objectWith({
  /** The epoch of the group at its coordinator. Commits with a lower one are refused. */
  epoch: quantity,
  metadata: storedField(string),
  /** The committed offset, if it is negative or the stream had not reached it. */
  ahead: optional(quantity),
  transactions: optional(transactionOffsetsShape),
})

export type StoredOffset = TypeOf<typeof storedOffsetShape>
export const storedOffsetShape = objectWith({
  offset: quantity,
  commit: optional(offsetCommitShape),
  /** See `StreamReader.copyId`. */
  copyId: optional(string),
  /** For a client: how long the offset is kept after it has left. */
  keepSeconds: optional(quantity),
  /** See `storedUnusedMs`. */
  unusedMs: optional(number),
  /** See `StreamReader.creationId`. This key is on disk. */
  birth: optional(quantity),
  owner: optional(string),
})

export type ProducerRow = TypeOf<typeof producerRowShape>
export const producerRowShape = objectWith({
  owner: string,
  epoch: number,
  batches: array(tuple<[sequence: number, count: number, offset: number]>(number, number, number)),
})

/** Names a Kafka transaction. `epoch` and then `number` order those of one producer. */
export type TransactionRef = ObjectWith<typeof transactionRef>
const transactionRef = {
  owner: string,
  /** The producer id in decimal digits. */
  producer: string,
  epoch: number,
  number,
}

export type TransactionRow = TypeOf<typeof transactionRowShape>
export const transactionRowShape = objectWith({
  ...transactionRef,
  /** The transactional id, and the Unix time of the join. Undefined: it has ended. */
  open: optional(objectWith({ id: string, timeoutMs: number, sinceMs: number })),
  /** Its epoch has ended with it. */
  isFenced: optional(boolean),
})

/** The offsets [from, to). */
export type OffsetRange = readonly [from: number, to: number]

/** A time in which an output has written to one target that stores the position. */
export type OutputPeriod = TypeOf<typeof outputPeriodShape>
const outputPeriodShape = objectWith({
  generation: number,
  /** Names the target. */
  place: string,
  /** The target got the offsets [from, to). `to` is undefined while the period lasts. */
  from: quantity,
  to: optional(quantity),
  /** What it had lost of earlier periods, and got again first. */
  refill: array(tuple<OffsetRange>(quantity, quantity)),
})

/** The last restore of the store. Its next offsets may have been used for other messages. */
const outputRestoreShape = objectWith({
  /** The generation in which the lost store has continued. */
  generation: number,
  /** Both stores have the same messages before this offset. */
  end: number,
  /** The restored store writes no position below this generation. It is the time of the restore, so that no other copy uses it. */
  nextGeneration: number,
})

export type OutputRow = TypeOf<typeof outputRowShape>
export const outputRowShape = objectWith({
  /** All messages before it are done. */
  offset: quantity,
  /** Arrival time of the last of them; 0: not known. */
  atMs: storedField(quantity),
  /** The end of the last batch that the target has confirmed. */
  sent: storedField(quantity),
  /** Grows with each rewind and each period. */
  generation: storedField(number),
  /** The last ones, the oldest first. Rows of earlier releases have none. */
  periods: optional(array(outputPeriodShape)),
  /** The last rewind. Messages before `end` are sent even if another source has given them to the output. */
  rewind: optional(objectWith({ generation: number, from: optional(quantity), end: quantity })),
  restore: optional(outputRestoreShape),
  /** The target of the last period may have messages from `offset` on. The flag is durable before a batch is sent. */
  isSending: optional(boolean),
  isPaused: storedField(boolean),
  /** Later messages that have become dead letters. */
  rejected: storedField(array(number)),
  /** The messages before `offset` that are still to be sent: the first offset, and their number. */
  deferred: optional(objectWith({ from: quantity, count: quantity })),
  /** Messages that a limit has removed before they were done. */
  dropped: storedField(number),
})

/** What is known of a segment without reading it. */
export interface SegmentSummary {
  /** The offsets [first, end). */
  readonly first: number
  readonly end: number
  /** The number of the messages that are not removed. */
  messages: number
  bytes: number
  /** Arrival time of the last message. */
  readonly lastMs: number
  /** No message expires before this second of the store's time; 0: none expires. */
  nextExpiry: number
  /** No message has a later `timestampOf`. Default: `lastMs`. */
  latestMs?: number
}

interface SegmentRow {
  readonly summary: Readonly<SegmentSummary>
  /** One bit for each offset. */
  readonly present: Uint8Array
}

export const segmentCodec: Codec<SegmentRow> = {
  write(writer, { summary: { first, end, messages, bytes, lastMs, nextExpiry, latestMs = lastMs }, present }) {
    // `bytes` can fall below 0, because the size of a very large message is capped when it is added.
    for (const value of [first, end, messages, Math.max(0, bytes), lastMs, nextExpiry]) writer.varint(value)
    writer.block(present, 0, present.length)
    if (latestMs !== lastMs) writer.varint(latestMs)
  },
  read(reader) {
    const next = (): number => reader.varint()
    const summary = { first: next(), end: next(), messages: next(), bytes: next(), lastMs: next(), nextExpiry: next() }
    const present = new Uint8Array(reader.block())
    return { summary: reader.left > 0 ? { ...summary, latestMs: next() } : summary, present }
  },
}

export type FailureRow = readonly (readonly [offset: number, failures: number])[]

const failureCodec: Codec<FailureRow> = remaining(row(varint, varint))

export type DestinationTables = Readonly<ReturnType<typeof openDestinationTables>>

export function openDestinationTables(store: Store) {
  return {
    states: store.table('destinations', jsonCodec<StoredState>()),
    offsets: store.table('stream-offsets', jsonCodec<StoredOffset>()),
    failures: store.table('delivery-counts', failureCodec),
    segments: store.table('segments', segmentCodec),
    outputs: store.table('output-positions', jsonCodec<OutputRow>()),
    producers: store.table('producer-sequences', jsonCodec<ProducerRow>()),
    transactions: store.table('stream-transactions', jsonCodec<TransactionRow>()),
    offsetPages: store.table('transaction-offsets', offsetPageCodec),
    bindings: store.table('queue-bindings', jsonCodec<ExchangeBinding>()),
  }
}
