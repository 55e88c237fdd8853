import type { Message } from '../../message/message.ts'
import type { TopicTable } from '../../message/topic.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { MessageReader, writeBody } from '../../store/records/message.ts'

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
  /** It stays open: a queue or the disk is too full for the commit. */
  noCapacity: 5,
  /** It stays open: it can only be committed with the number of its messages. */
  needsCount: 6,
  // This request has aborted it.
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

export function writeRequest(writer: RecordWriter, request: TransactionRequest, nowMs: number): void {
  writer.u8(request.action)
  for (const text of [request.scope, request.id, request.client, request.checkTopic]) writer.text(text)
  writer.varint(request.count)
  if (request.action !== Action.add) return
  // The expiry is relative, because the clocks of nodes differ.
  writeBody(writer, request.message!, -nowMs)
  writer.text(request.publisher ?? '')
  writer.text(request.checkPublisher ?? '')
}

/** @throws CorruptRecordError */
export function readRequest(reader: RecordReader, topics: TopicTable, nowMs: number): TransactionRequest {
  const action = reader.u8()
  const [scope, id, client, checkTopic] = [reader.text(), reader.text(), reader.text(), reader.text()]
  const count = reader.varint()
  const body = action === Action.add ? new MessageReader().overBody(reader.buffer, reader.at, reader.end) : undefined
  const request = { action, scope, id, client, checkTopic, count, message: body?.message(topics, -nowMs) }
  if (body === undefined) return request
  reader.at = body.payloadEnd
  return { ...request, publisher: reader.text() || undefined, checkPublisher: reader.text() || undefined }
}
