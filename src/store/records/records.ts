import type { Message } from '../../base/message/message.ts'
import type { WillPacket, WillSource } from '../../mqtt/packets.ts'
import type { QoS } from '../../base/message/topic.ts'
import { Entry, type SessionHead } from '../port.ts'
import type { RecordReader, RecordWriter } from './codec.ts'
import { readPublisherFacts, writePublisherFacts } from './origin.ts'

// The format of the log's records, except for messages (`message.ts`). Times are those of the store (`store-time.ts`).
// `offsetMs` is their difference to the monotonic clock.
//
//   qos2Held       number varint · packet id u16           QoS 2 PUBLISH from a client, for no stored session
//   pubrel         number varint · packet id u16           PUBREL from a client
//   pubrec         number varint · seq varint              PUBREC from a client
//   settled        ( number · head · ranges ( start - head, length )… )…      all of them varints
//   session        head, below
//   ended          number varint
//   subscribed     number varint · filter text · grant u32
//   unsubscribed   number varint · filter text
//   alive          empty: its frame contains the time
//   clock          lead of the wall clock f64              from format 3 on
//   row            see `tables/tables.ts`                  from format 5 on

/** Types of records. The numbers are on disk and are never reused. */
export const RecordType = {
  message: 1,
  /** A message that the compaction has copied, with the recipients that still need it. */
  moved: 2,
  qos2Held: 3,
  pubrel: 4,
  pubrec: 5,
  settled: 6,
  session: 7,
  ended: 8,
  subscribed: 9,
  unsubscribed: 10,
  /** Clients were connected at this time. */
  alive: 11,
  /** The wall clock was set. */
  clock: 12,
  /** A row of a table was set or deleted. */
  row: 13,
} as const

/** `SessionHead` on disk: its times are those of the store. Format 6 added `authName`, 7 `account`, and 11 the offline time. */
export interface HeadRecord extends Omit<SessionHead, 'endDueMs' | 'willDueMs' | 'offlineSinceMs'> {
  readonly endDueStoreMs: number
  readonly willDueStoreMs: number
  readonly offlineSinceStoreMs?: number | undefined
}

const Has = { username: 1, will: 2, online: 4, sentTo: 8, authName: 16, account: 32, offlineSince: 64 } as const
const WillHas = { qos: 3, retain: 4, properties: 8, expiry: 16, left: 32, facts: 64 } as const

export function writeHead(writer: RecordWriter, head: SessionHead, offsetMs: number): void {
  const { username, will, authName, account, offlineSinceMs } = head
  // While a session is online, sent messages are not recorded.
  const sentTo = head.online ? undefined : head.sentTo
  const state = (head.online ? Has.online : 0) | (sentTo === undefined ? 0 : Has.sentTo)
  writer.varint(head.number)
  const names = (username === undefined ? 0 : Has.username) | (authName === undefined ? 0 : Has.authName)
  const since = offlineSinceMs === undefined ? 0 : Has.offlineSince
  writer.u8(names | (account === undefined ? 0 : Has.account) | (will ? Has.will : 0) | state | since)
  writer.text(head.clientId)
  writer.varint(head.epoch)
  writer.f64(head.expirySeconds)
  writer.f64(head.endDueMs + offsetMs)
  writer.f64(head.willDueMs + offsetMs)
  if (username !== undefined) writer.text(username)
  if (will) writeWill(writer, will, will.left)
  if (sentTo !== undefined) writer.varint(sentTo)
  if (authName !== undefined) writer.text(authName)
  if (account !== undefined) writer.text(account)
  if (offlineSinceMs !== undefined) writer.f64(offlineSinceMs + offsetMs)
}

/** @throws CorruptRecordError */
export function readHead(reader: RecordReader): HeadRecord {
  const number = reader.varint()
  const has = reader.u8()
  return {
    number,
    clientId: reader.text(),
    epoch: reader.varint(),
    expirySeconds: reader.f64(),
    endDueStoreMs: reader.f64(),
    willDueStoreMs: reader.f64(),
    username: has & Has.username ? reader.text() : undefined,
    will: has & Has.will ? readWill(reader) : undefined,
    online: (has & Has.online) !== 0,
    sentTo: has & Has.sentTo ? reader.varint() : undefined,
    authName: has & Has.authName ? reader.text() : undefined,
    account: has & Has.account ? reader.text() : undefined,
    offlineSinceStoreMs: has & Has.offlineSince ? reader.f64() : undefined,
  }
}

/** @param left is written in place of `will.left`. Store format 7 added it, and format 11 its facts. */
export function writeWill(writer: RecordWriter, will: WillPacket, left: WillSource | undefined): void {
  const { payload, properties, expirySeconds } = will
  const source = (left ? WillHas.left : 0) | (left?.facts ? WillHas.facts : 0)
  const has = (will.retain ? WillHas.retain : 0) | (properties ? WillHas.properties : 0)
  writer.u8(will.qos | has | (expirySeconds >= 0 ? WillHas.expiry : 0) | source)
  writer.text(will.topic)
  writer.f64(will.delaySeconds)
  if (expirySeconds >= 0) writer.f64(expirySeconds)
  if (properties) writer.block(properties, 0, properties.length)
  writer.block(payload, 0, payload.length)
  if (!left) return
  writer.text(left.remote)
  writer.f64(left.atMs)
  if (left.facts) writePublisherFacts(writer, left.facts, left)
}

export function readWill(reader: RecordReader): WillPacket {
  const has = reader.u8()
  return {
    qos: (has & WillHas.qos) as QoS,
    retain: (has & WillHas.retain) !== 0,
    topic: reader.text(),
    delaySeconds: reader.f64(),
    expirySeconds: has & WillHas.expiry ? reader.f64() : -1,
    properties: has & WillHas.properties ? ownBlock(reader) : undefined,
    payload: ownBlock(reader),
    left: has & WillHas.left ? readWillSource(reader, has) : undefined,
  }
}

function readWillSource(reader: RecordReader, has: number): WillSource {
  return {
    remote: reader.text(),
    atMs: reader.f64(),
    ...(has & WillHas.facts ? readPublisherFacts(reader) : { facts: undefined }),
  }
}

/** A copy, because a view would keep the whole frame in memory. */
function ownBlock(reader: RecordReader): Uint8Array {
  return Uint8Array.from(reader.block())
}

/** Grants use all 32 bits, so they may be negative. */
export function writeSubscription(writer: RecordWriter, filter: string, grant: number): void {
  writer.text(filter)
  writer.u32(grant >>> 0)
}

export function readGrant(reader: RecordReader): number {
  return reader.u32() | 0
}

/**
 * Writes the new head of a queue, and the settled messages above it as ranges.
 *
 *   head 5, gone [9, 7, 8, 12]      5 · 2 ranges · 2, 3 · 7, 1
 *
 * @param gone may be in any order, with duplicates and numbers below `head`. It is sorted in place.
 */
export function writeSettled(writer: RecordWriter, number: number, head: number, gone: number[] | undefined): void {
  writer.varint(number)
  writer.varint(head)
  if (gone === undefined) return writer.varint(0)
  // The head has usually passed most of them.
  gone = gone.filter((seq) => seq >= head).sort((a, b) => a - b)
  let ranges = 0
  forRanges(gone, () => ranges++)
  writer.varint(ranges)
  forRanges(gone, (start, length) => {
    writer.varint(start - head)
    writer.varint(length)
  })
}

/** Calls `range` for each sequence of consecutive numbers in `sorted`. */
function forRanges(sorted: readonly number[], range: (start: number, length: number) => void): void {
  for (let at = 0; at < sorted.length;) {
    const start = sorted[at++]!
    let end = start + 1
    while (at < sorted.length && sorted[at]! <= end) end = Math.max(end, sorted[at++]! + 1)
    range(start, end - start)
  }
}

/** Client id of the publisher, for the option No Local [MQTT-3.8.3-3]. */
export function publisherOf(message: Message): string | undefined {
  return message.publisher?.clientId
}

/** The bits of an `Entry` that are stored with the recipient. */
export const recipientFlags = Entry.qos2 | Entry.retain | Entry.shared
