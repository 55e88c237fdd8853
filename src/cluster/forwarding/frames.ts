import {
  flag,
  list,
  remaining,
  row,
  struct,
  text,
  trailing,
  u8,
  type ValueOf,
  variants,
  varint,
} from '../../coordination/port/wire/fields.ts'
import { LinkFrame } from '../transport/link-frame.ts'
import { FrameType } from '../transport/wire.ts'

const streamList = list(struct({ id: varint, resendFrom: varint }))

export type StreamList = ValueOf<typeof streamList>

export const forwardingFrames = {
  /** The first frame of a link: all streams of the sender. Other frames name a stream by its index in this list. */
  streams: new LinkFrame(FrameType.streams, streamList),
  /** Returns a message, because its shared subscription has no member left on the sender. */
  unserved: new LinkFrame(FrameType.unserved, struct({ index: varint, seq: varint, group: text })),
  /** The flags stand for a `BarrierExtent`. */
  barrier: new LinkFrame(
    FrameType.barrier,
    struct({ id: varint, isOfSent: flag, isMove: trailing(flag, undefined), isOfTable: trailing(flag, undefined) }),
  ),
  barrierPassed: new LinkFrame(FrameType.barrierPassed, struct({ id: varint, serial: varint })),
  /** Filters with their `Rejects`; 0: the subscription has space again. A link begins with all full subscriptions. */
  fullSubscriptions: new LinkFrame(FrameType.fullSubscriptions, remaining(row(text, u8))),
  /** Whether the sender cannot store messages. */
  stalled: new LinkFrame(FrameType.stalled, flag),
}

/** The session has replaced the one of `epoch`, and its duplicate filter has recorded all that it received for these filters. */
const recordedFilters = struct({ epoch: varint, filters: list(text) })

/** The channel of `LostSubscribers`. A session is named by the key of its claim. */
export const lostSubscriberFrames = variants({
  question: [0, struct({ claim: text })],
  filters: [1, struct({ claim: text, filters: list(text), recorded: trailing(recordedFilters, undefined) })],
  /** A part of the sessions and routes that the sender still waits for, for a node that has not seen their loss. */
  wait: [2, struct({ node: text, leftMs: varint, claims: list(text), routes: list(row(text, flag)) })],
})

/** The version of the table of a third node that the sender has stored. */
const storedTable = { node: text, version: struct({ incarnation: varint, version: varint }) }

/** The channel of `AbsentSubscriptions`. It has no calls: each link begins with a stream of rows, which are applied as they arrive. */
export const absentSubscriptionFrames = variants({
  versions: [0, struct({ tables: list(struct(storedTable)) })],
  subscription: [1, struct({ ...storedTable, key: text, value: varint })],
  end: [2, struct({})],
  /** The address is empty if it is not known. */
  member: [3, struct({ ...storedTable, address: text })],
})
