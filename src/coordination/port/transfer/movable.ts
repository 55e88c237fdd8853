import type { Message } from '../../../base/message/message.ts'
import type { TopicTable } from '../../../base/message/topic.ts'
import type { HoldingKind } from '../holdings.ts'
import type { RecordReader, RecordWriter } from '../../../store/records/codec.ts'
import { MessageReader, writeBody } from '../../../store/records/message.ts'

/** The numbers are on the wire and on disk. A drain moves the kinds in this order. */
export const MovableKind = { transactions: 0, delayed: 1, deadLetters: 2, outcomes: 3, messageIds: 4 } as const

/** By `MovableKind`. */
export const movableHoldings: readonly HoldingKind[] = [
  'transactions',
  'delayed-messages',
  'dead-letters',
  'transaction-outcomes',
  'message-ids',
]

export interface MovableItem {
  /** For `StateTransfer.isMoving`. */
  readonly key?: string
  /** Times are written in the store's time. A damaged item writes nothing. */
  write(writer: RecordWriter): void
  remove(): void
}

export interface ArrivingItems {
  /** For items that will be published: their number, and their keys for `StateTransfer.isMoving`. */
  readonly unpublished?: { readonly count: number; readonly keys?: readonly string[] }
  /** Whether the limits of this node allow all of them. */
  fit(): boolean
  /** Stores them, also above the limits. */
  add(): void
}

/** One kind of state that `StateTransfer` moves to other nodes. */
export interface MovableState {
  /** Singular and plural, for the operator. */
  readonly nouns: readonly [string, string]
  /** The settings that limit it. */
  readonly limits: string
  left(): number
  /** The times of the items may move later, but never earlier. */
  readonly hasDueTimes?: boolean
  /** The items that can be moved now. The first ones are written, and then none or all of those are removed. */
  next(): Iterable<MovableItem>
  /**
   * Reads all items. The reader stays valid until `add`.
   * @param shiftMs turns a written time into the store's time of this node
   */
  read(reader: RecordReader, shiftMs: number): ArrivingItems
}

export interface AnnotatedMessage {
  readonly message: Message
  readonly annotation: string | undefined
}

export function writeAnnotated(
  writer: RecordWriter,
  { message, annotation }: AnnotatedMessage,
  offsetMs: number,
): void {
  writer.text(annotation ?? '')
  writeBody(writer, message, offsetMs)
}

/** @throws CorruptRecordError, or MqttError for a topic that this node does not allow */
export function readAnnotated(reader: RecordReader, topics: TopicTable, offsetMs: number): AnnotatedMessage {
  const annotation = reader.text() || undefined
  const body = new MessageReader().overBody(reader.buffer, reader.at, reader.end)
  reader.at = body.payloadEnd
  return { message: body.message(topics, offsetMs).keep(), annotation }
}
