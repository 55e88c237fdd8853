import type { WillPacket } from '../../mqtt/packets.ts'
import { splitPropertyEntries, withPropertyEntries } from '../../sessions/property-entries.ts'
import type { Conditions } from '../../sessions/property-filters.ts'
import type { Session } from '../../sessions/session.ts'
import type { FeedProgress } from '../../sessions/stored-feeds.ts'
import type { SessionHead } from '../../store/port.ts'
import { readGrant, readWill, writeSubscription, writeWill } from '../../store/records/records.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { readPublisherFacts, writePublisherFacts } from '../../store/records/origin.ts'
import { longQueueBytes } from './disk-space.ts'
import type { NodeId } from '../transport/peers.ts'
import { encodeRuns } from './serial-set.ts'

/** The serial of the last message of a node that was received. Each node numbers the messages that are published there. */
export type LastReceived = readonly [node: NodeId, serial: number]

/** Serials of single messages of a node, see `encodeRuns`. */
export type ReceivedRuns = readonly [node: NodeId, text: string]

/** All messages of a node with `after` < serial <= `upTo`. */
export type SerialRange = readonly [node: NodeId, after: number, upTo: number]

/** The messages that a session has received on earlier nodes. */
export interface ReceivedSummary {
  readonly ranges: readonly SerialRange[]
  /** Messages outside the ranges. */
  readonly runs: readonly ReceivedRuns[]
  /** See `ReceivedMessages.inherited`. */
  readonly inherited?: readonly number[]
  /** See `ReceivedMessages.recordsDirect`. The next node may not know of the other session or its relay. */
  readonly recordsDirect?: boolean
}

/** A session without its queue, as the exporting node sends it first. */
export interface SessionSnapshot
  extends ReceivedSummary, Pick<SessionHead, 'epoch' | 'expirySeconds' | 'username' | 'authName' | 'account' | 'will'> {
  readonly subscriptions: readonly (readonly [filter: string, grant: number])[]
  /** By the filter of their subscription. */
  readonly conditions: ReadonlyMap<string, Conditions>
  /** Undefined: no retained messages are left to send. */
  readonly feeds?: FeedProgress | undefined
  /** The size of a long queue. 0: it is short. */
  readonly queueBytes: number
  /** QoS 2 packet ids that the client has sent and not released. */
  readonly incoming: readonly number[]
  /** The sequence number after the last entry of the queue. */
  readonly queueNext: number
  /** Entries before this one may have been sent to the client. */
  readonly perhapsSent: number
  /** Time until the session ends, and until its will is published; Infinity: never. */
  readonly endLeftMs: number
  readonly willLeftMs: number
  /** For how long its client has been offline. 0 also from a node of 0.5.0, which does not send it. */
  readonly offlineMs: number
  /** The session has received everything of these nodes up to these messages. */
  readonly receivedUpTo: readonly LastReceived[]
  /** After these messages, everything of these nodes came directly to the exporting node. */
  readonly directSince: readonly LastReceived[]
}

/** A byte of the frame that has no meaning. */
const unusedField = 0
const noFeeds: FeedProgress = { positions: [], updated: [] }

/** Due times are sent as the time left, since the clocks of two nodes differ. */
export function writeSessionSnapshot(
  writer: RecordWriter,
  session: Session,
  receivedUpTo: Iterable<LastReceived>,
  directSince: Iterable<LastReceived>,
  received: ReceivedSummary,
  nowMs: number,
): void {
  const { outbox, will } = session
  writeSubscriptions(writer, session)
  const incoming = [...session.incoming()]
  writer.list(incoming, (packetId) => writer.varint(packetId))
  writer.varint(outbox?.next ?? 0)
  // Entries sent since the queue was recovered are marked as sent themselves.
  writer.varint(outbox ? Math.min(outbox.recoveredTo, outbox.sentTo) : 0)
  writer.f64(session.endDueMs - nowMs)
  writer.f64(session.willDueMs - nowMs)
  writer.u8(will ? 1 : 0)
  // A node of 0.5.0 cannot skip the facts inside a will, so they are at the end of the frame.
  if (will) writeWill(writer, will, will.left && { ...will.left, facts: undefined })
  // Acknowledged messages are in no queue any more, but the new owner may still receive another copy of them.
  writeLastReceived(writer, [...receivedUpTo])
  writeLastReceived(writer, [...directSince])
  writer.u8(unusedField)
  writeRanges(writer, received.ranges)
  writer.text(session.authName ?? '')
  writer.text(session.account ?? '')
  writeFeeds(writer, session.retainedProgress ?? noFeeds)
  writer.varint(outbox && outbox.bytes >= longQueueBytes ? outbox.bytes : 0)
  writeRuns(writer, received)
  writer.u8(received.recordsDirect === true ? 1 : 0)
  writer.f64(nowMs - (session.offlineSinceMs ?? nowMs))
  writeWillFacts(writer, will)
}

function writeWillFacts(writer: RecordWriter, will: WillPacket | undefined): void {
  const facts = will?.left?.facts
  writer.u8(facts ? 1 : 0)
  if (facts) writePublisherFacts(writer, facts)
}

/** Returns the will with its facts, unless the frame is from a node of 0.5.0 and ends before them. */
function readWillFacts(reader: RecordReader, will: WillPacket | undefined): WillPacket | undefined {
  const facts = reader.left > 0 && reader.u8() === 1 ? readPublisherFacts(reader) : undefined
  return facts && will?.left ? { ...will, left: { ...will.left, facts } } : will
}

function writeFeeds(writer: RecordWriter, { positions, updated }: FeedProgress): void {
  writer.list(positions, ({ id, filter, grant, after }) => {
    writer.varint(id)
    writeSubscription(writer, filter, grant)
    writer.text(after)
  })
  writer.list(updated, ([topic, lastId]) => {
    writer.text(topic)
    writer.varint(lastId)
  })
}

function readFeeds(reader: RecordReader): FeedProgress | undefined {
  const feeds: FeedProgress = {
    positions: reader.list(() => ({
      id: reader.varint(),
      filter: reader.text(),
      grant: readGrant(reader),
      after: reader.text(),
    })),
    updated: reader.list(() => [reader.text(), reader.varint()]),
  }
  return feeds.positions.length > 0 ? feeds : undefined
}

function writeSubscriptions(writer: RecordWriter, session: Session): void {
  const { epoch, expirySeconds, username } = session
  const subscriptions = withPropertyEntries(session)
  writer.varint(epoch)
  writer.f64(expirySeconds)
  writer.u8(username === undefined ? 0 : 1)
  if (username !== undefined) writer.text(username)
  writer.list(subscriptions, ([filter, grant]) => writeSubscription(writer, filter, grant))
}

function writeLastReceived(writer: RecordWriter, all: readonly LastReceived[]): void {
  writer.list(all, ([node, serial]) => {
    writer.text(node)
    writer.varint(serial)
  })
}

function readLastReceived(reader: RecordReader): LastReceived[] {
  return reader.list(() => [reader.text(), reader.varint()] as const)
}

/** The list of runs also has an item for each inherited epoch: this prefix and the epoch in place of a node, and the serial 1. */
const inheritedPrefix = '\0inherited/'

/** Undefined: it is the name of a node. */
export function inheritedEpochOf(node: string): number | undefined {
  return node.startsWith(inheritedPrefix) ? Number(node.slice(inheritedPrefix.length)) : undefined
}

function writeRuns(writer: RecordWriter, { runs, inherited = [] }: ReceivedSummary): void {
  const epochs = inherited.map((epoch): ReceivedRuns => [inheritedPrefix + epoch, encodeRuns([1, 1])])
  writer.list([...runs, ...epochs], ([node, text]) => {
    writer.text(node)
    writer.text(text)
  })
}

function readRuns(reader: RecordReader): Pick<ReceivedSummary, 'runs' | 'inherited'> {
  const all = reader.list(() => [reader.text(), reader.text()] as const)
  return {
    runs: all.filter(([node]) => inheritedEpochOf(node) === undefined),
    inherited: all.flatMap(([node]) => inheritedEpochOf(node) ?? []),
  }
}

function writeRanges(writer: RecordWriter, all: readonly SerialRange[]): void {
  writer.list(all, ([node, after, upTo]) => {
    writer.text(node)
    writer.varint(after)
    writer.varint(upTo)
  })
}

function readRanges(reader: RecordReader): SerialRange[] {
  return reader.list(() => [reader.text(), reader.varint(), reader.varint()] as const)
}

/** @throws CorruptRecordError */
export function readSessionSnapshot(reader: RecordReader): SessionSnapshot {
  const head = {
    epoch: reader.varint(),
    expirySeconds: reader.f64(),
    username: reader.u8() === 1 ? reader.text() : undefined,
    ...splitPropertyEntries(reader.list(() => [reader.text(), readGrant(reader)] as const)),
    incoming: reader.list(() => reader.varint()),
    queueNext: reader.varint(),
    perhapsSent: reader.varint(),
    endLeftMs: reader.f64(),
    willLeftMs: reader.f64(),
    will: reader.u8() === 1 ? readWill(reader) : undefined,
    receivedUpTo: readLastReceived(reader),
    directSince: readLastReceived(reader),
  }
  // `unusedField`
  reader.u8()
  // A literal that begins with a spread would leave new hidden classes in the old generation for each session.
  return Object.assign(head, {
    ranges: readRanges(reader),
    authName: reader.text() || undefined,
    account: reader.text() || undefined,
    feeds: readFeeds(reader),
    queueBytes: reader.varint(),
    ...readRuns(reader),
    recordsDirect: reader.u8() === 1,
    offlineMs: reader.left > 0 ? reader.f64() : 0,
    will: readWillFacts(reader, head.will),
  })
}
