import type { Message } from '../../../base/message/message.ts'
import type { TopicTable } from '../../../base/message/topic.ts'
import type { RecordReader, RecordWriter } from '../../../store/records/codec.ts'
import { MessageReader, writeBody } from '../../../store/records/message.ts'
import { checkedPublisher } from '../../../clients/access/authorization/stored-publisher.ts'
import { struct, text, u8, varint } from '../../../coordination/port/wire/fields.ts'

/** The numbers are on the wire. */
export const Action = {
  status: 0,
  add: 1,
  commit: 2,
  abort: 3,
  /** A message was refused. Unlike `abort`, it also ends a transaction that has no message yet. */
  fail: 4,
} as const

/** The state of a transaction after a request. The numbers are on the wire. */
export const TransactionOutcome = {
  unknown: 0,
  open: 1,
  committed: 2,
  aborted: 3,
  /** A node that has or may have the transaction does not answer. */
  unavailable: 4,
  /** The transaction stays open: a queue or the disk is too full for the commit. */
  noCapacity: 5,
  /** The transaction stays open: it can only be committed with the number of its messages. */
  needsCount: 6,
  // This request has aborted the transaction.
  tooMany: 7,
  tooLarge: 8,
  storeFull: 9,
  incomplete: 10,
  /** A producer may no longer publish one of its messages. */
  forbidden: 11,
  /** Only for `status`: a drain is moving it to another node. */
  moved: 12,
  /** Another node has stored the commit, and has not reported that the messages are published. */
  inDoubt: 13,
} as const
export type TransactionOutcome = (typeof TransactionOutcome)[keyof typeof TransactionOutcome]

export interface TransactionRequest {
  readonly action: number
  /** Tenant and user. */
  readonly scope: string
  readonly id: string
  /** The session key of the producer. */
  readonly client: string
  /** For `commit`: the number of messages that the producer has sent; 0: not given. */
  readonly count: number
  /** For `add`: the topic for checks, with the prefix of the tenant; empty: none. */
  readonly checkTopic: string
  /** For `add`. */
  readonly message: Message | undefined
  /** For `add`: a `StoredPublisher` as JSON, for the message and for the checks. */
  readonly publisher?: string | undefined
  readonly checkPublisher?: string | undefined
}

// A request is its head. For `add`, the message and the publishers follow.
const head = struct({ action: u8, scope: text, id: text, client: text, checkTopic: text, count: varint })
const publishers = struct({ publisher: text, checkPublisher: text })

export function writeRequest(writer: RecordWriter, request: TransactionRequest, nowMs: number): void {
  head.write(writer, request)
  if (request.action !== Action.add) return
  // The expiry is relative, because the clocks of nodes differ.
  writeBody(writer, request.message!, -nowMs)
  publishers.write(writer, { publisher: request.publisher ?? '', checkPublisher: request.checkPublisher ?? '' })
}

/** @throws CorruptRecordError */
export function readRequest(reader: RecordReader, topics: TopicTable, nowMs: number): TransactionRequest {
  const request = head.read(reader)
  if (request.action !== Action.add) return { ...request, message: undefined }
  const body = new MessageReader().overBody(reader.buffer, reader.at, reader.end)
  const message = body.message(topics, -nowMs)
  reader.at = body.payloadEnd
  const { publisher, checkPublisher } = publishers.read(reader)
  checkedPublisher(publisher)
  checkedPublisher(checkPublisher)
  return { ...request, message, publisher: publisher || undefined, checkPublisher: checkPublisher || undefined }
}
