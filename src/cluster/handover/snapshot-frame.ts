import {
  converted,
  f64,
  flag,
  flagged,
  i32,
  list,
  row,
  struct,
  text,
  type ValueOf,
  varint,
} from '../../coordination/port/wire/fields.ts'
import type { WillPacket } from '../../mqtt/packets.ts'
import { withSourcesAsField, withSourcesAsPair } from '../../sessions/property-entries.ts'
import type { Conditions } from '../../sessions/property-filters.ts'
import type { Session } from '../../sessions/session.ts'
import type { FeedProgress } from '../../sessions/stored-feeds.ts'
import { readWill, writeWill } from '../../store/records/records.ts'
import type { Codec } from '../../store/tables/table.ts'
import { longQueueBytes } from './disk-space.ts'
import type { NodeId } from '../transport/peers.ts'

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

const noConditions: ReadonlyMap<string, Conditions> = new Map()
const noFeeds: FeedProgress = { positions: [], updated: [] }

/** Filters with their grants. */
export const subscriptionList = list(row(text, i32))

/** The conditions of subscriptions, by their filter. */
export const conditionList: Codec<ReadonlyMap<string, Conditions>> = converted(
  list(row<[string, Conditions]>(text, struct({ properties: list(row(text, text)), partition: flagged(varint) }))),
  (conditions) => Array.from(conditions, ([filter, one]): [string, Conditions] => [filter, withSourcesAsPair(one)]),
  (entries) =>
    entries.length === 0 ? noConditions : new Map(entries.map(([filter, one]) => [filter, withSourcesAsField(one)])),
)

export function conditionsOf({ propertyFilters }: Session): ReadonlyMap<string, Conditions> {
  return propertyFilters?.conditions ?? noConditions
}

const will: Codec<WillPacket> = { write: (writer, packet) => writeWill(writer, packet, packet.left), read: readWill }
const textUnlessEmpty = converted(
  text,
  (value: string | undefined) => value ?? '',
  (value) => value || undefined,
)
const feeds = converted(
  struct({
    positions: list(struct({ id: varint, filter: text, grant: i32, after: text })),
    updated: list(row(text, varint)),
  }),
  (progress: FeedProgress | undefined) => progress ?? noFeeds,
  // The arrays were just read, so their new owner may change them.
  (progress) => (progress.positions.length > 0 ? (progress as FeedProgress) : undefined),
)

/** A session without its queue, as the exporting node sends it first. It includes a `ReceivedSummary`. */
export const snapshotFields = struct({
  epoch: varint,
  expirySeconds: f64,
  username: flagged(text),
  subscriptions: subscriptionList,
  /** QoS 2 packet ids that the client has sent and not released. */
  incoming: list(varint),
  /** The sequence number after the last entry of the queue. */
  queueNext: varint,
  /** Entries before this one may have been sent to the client. */
  perhapsSent: varint,
  /** Time until the session ends, and until its will is published; Infinity: never. */
  endLeftMs: f64,
  willLeftMs: f64,
  will: flagged(will),
  /** The session has received everything of these nodes up to these messages. */
  receivedUpTo: list(row(text, varint)),
  /** After these messages, everything of these nodes came directly to the exporting node. */
  directSince: list(row(text, varint)),
  ranges: list(row(text, varint, varint)),
  authName: textUnlessEmpty,
  account: textUnlessEmpty,
  /** Undefined: no retained messages are left to send. */
  feeds,
  /** The size of a long queue. 0: the queue is short. */
  queueBytes: varint,
  runs: list(row(text, text)),
  recordsDirect: flag,
  inherited: list(f64),
  /** For how long its client has been offline. */
  offlineMs: f64,
  conditions: conditionList,
})

export type SessionSnapshot = ValueOf<typeof snapshotFields>

/** Due times are sent as the time left, since the clocks of two nodes differ. */
export function snapshotOf(
  session: Session,
  receivedUpTo: Iterable<LastReceived>,
  directSince: Iterable<LastReceived>,
  { ranges, runs, inherited = [], recordsDirect = false }: ReceivedSummary,
  nowMs: number,
): SessionSnapshot {
  const { outbox } = session
  return {
    epoch: session.epoch,
    expirySeconds: session.expirySeconds,
    username: session.username,
    subscriptions: [...session.subscriptions],
    conditions: conditionsOf(session),
    incoming: [...session.incoming()],
    queueNext: outbox?.next ?? 0,
    // Entries sent since the queue was recovered are marked as sent themselves.
    perhapsSent: outbox ? Math.min(outbox.recoveredTo, outbox.sentTo) : 0,
    endLeftMs: session.endDueMs - nowMs,
    willLeftMs: session.willDueMs - nowMs,
    will: session.will,
    // Acknowledged messages are in no queue any more, but the new owner may still receive another copy of them.
    receivedUpTo: [...receivedUpTo],
    directSince: [...directSince],
    ranges,
    authName: session.authName,
    account: session.account,
    feeds: session.retainedFeeds?.progress,
    queueBytes: outbox && outbox.bytes >= longQueueBytes ? outbox.bytes : 0,
    runs,
    recordsDirect,
    inherited,
    offlineMs: nowMs - (session.offlineSinceMs ?? nowMs),
  }
}
