import {
  checked,
  converted,
  f64,
  flag,
  flagged,
  list,
  row,
  struct,
  text,
  trailing,
  u16,
  u8,
  type ValueOf,
  varint,
} from '../../coordination/port/wire/fields.ts'
import type { Codec } from '../../store/tables/table.ts'
import { LinkFrame } from '../transport/link-frame.ts'
import { FrameType, WireError } from '../transport/wire.ts'
import type { RequiredOwner } from './owner-field.ts'
import { conditionList, snapshotFields, subscriptionList } from './snapshot-frame.ts'

// `handover.ts` shows the order of the frames. Each one begins with the id of its transfer.
const id = varint

/** This field is left out if clients need not log in. */
const owner: Codec<RequiredOwner> = trailing(
  struct({ user: flagged(text), account: trailing(text, undefined) }),
  undefined,
)

/** See `HeldId`. */
const heldIds = checked(list(row(u16, varint)), (ids) => {
  if (ids.some(([packetId]) => packetId === 0)) throw new WireError('a session holds the packet id 0')
})

/** The receiver has space for so many more bytes. Only the progress of a merge has this field. */
const spaceBytes = converted(
  trailing(varint, undefined),
  (bytes: number) => (bytes === Infinity ? undefined : bytes),
  (bytes) => bytes ?? Infinity,
)

/** The nodes that the exporting node could not reach. A `complete` without a session leaves the field out. */
const unreachable = trailing(
  converted(
    struct({ hasAny: flag, nodes: list(text) }),
    (nodes: readonly string[]) => ({ hasAny: nodes.length > 0, nodes }),
    ({ nodes }) => nodes,
  ),
  undefined,
)

/** What a session brings into a merge besides its queue. */
const offeredState = struct({
  subscriptions: subscriptionList,
  expirySeconds: f64,
  endLeftMs: f64,
  heldIds,
  /** The epoch of the session, and those that it has inherited. */
  epochs: list(f64),
  conditions: conditionList,
})
export type OfferedState = ValueOf<typeof offeredState>

const progress = struct({
  id,
  entries: varint,
  bytes: varint,
  /** All nodes that the receiver can reach know the subscriptions of its new session. */
  confirmed: flag,
  /** Nodes that the receiver could not reach, and so may not know them. */
  uninformed: list(text),
  spaceBytes,
})
export type ExportProgress = ValueOf<typeof progress>

export const handoverFrames = {
  invite: new LinkFrame(FrameType.invite, struct({ id, clientId: text })),
  sessionRequest: new LinkFrame(FrameType.sessionRequest, struct({ id, clientId: text, clean: flag, owner })),
  /** `isRelayed`: the queue contains late messages for the session of the receiver. */
  offer: new LinkFrame(FrameType.offer, struct({ id, clientId: text, isRelayed: flag, owner })),
  snapshot: new LinkFrame(FrameType.snapshot, struct({ id, snapshot: snapshotFields })),
  heldIds: new LinkFrame(FrameType.heldIds, struct({ id, heldIds })),
  offeredState: new LinkFrame(FrameType.offeredState, struct({ id, state: offeredState })),
  progress: new LinkFrame(FrameType.progress, progress),
  complete: new LinkFrame(FrameType.complete, struct({ id, unreachable })),
  /** `isKnown`: all nodes know the claim of the new owner. */
  committed: new LinkFrame(FrameType.committed, struct({ id, isKnown: flag })),
  released: new LinkFrame(FrameType.released, struct({ id })),
  /** The reason is a `HandoverRefusal`. */
  refused: new LinkFrame(FrameType.refused, struct({ id, reason: u8 })),
}
