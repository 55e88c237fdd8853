// What two nodes send over their link:
//
//   length (u32, of the rest) · hello                     once in each direction, see `frames.ts`
//   length (u32, of the rest) · type (u8) · body          then frames; the first one is `welcome` or `goodbye`
//
// A node sends further frames only after it has received `welcome`, so a refused node never counts as linked on either side.
// Numbers and texts are encoded as in records of the store (`RecordWriter`): little-endian, LEB128 varints, texts with their length.
// A large frame is sent with its length as the bodies of `part` frames, so that urgent frames can pass between them.
// Frames of unknown types, and bytes after the known fields, are ignored. Newer versions use this to add frames and fields.

/** Wire versions of this release. Two nodes use the newest version that both support; if there is none, they do not connect. */
export const wireVersions = { oldest: 6, newest: 6 } as const

/** The oldest release that can be in a cluster with this one. */
const oldestRelease = '0.9.0'

/** Whether a hello is that of 0.7.0. It supports wire version 6, but no later release offers version 5. */
export function isRelease070({ oldest, newest }: { readonly oldest: number; readonly newest: number }): boolean {
  return oldest === 5 && newest === 6
}

/** Why a node of an older release is refused, and what the operator can do. */
export function releaseRefusal(node: string): string {
  return (
    `${node} runs a release older than ${oldestRelease}. Upgrade all nodes to ${oldestRelease} first, one at a time, ` +
    'or stop all nodes and start them with the new release'
  )
}

/** The high nibble selects the module that handles the frame (`ClusterModule.family`). */
export const FrameType = {
  // links
  credit: 0x01,
  welcome: 0x02,
  goodbye: 0x03,
  part: 0x04,
  // membership
  ping: 0x10,
  ack: 0x11,
  pingRequest: 0x12,
  leaving: 0x13,
  // gossip
  tableChanges: 0x20,
  tableDigest: 0x21,
  tableRequest: 0x22,
  tableSnapshot: 0x23,
  tableConfirmation: 0x24,
  // forwarding
  streams: 0x30,
  publish: 0x31,
  acknowledged: 0x32,
  unserved: 0x33,
  barrier: 0x35,
  barrierPassed: 0x36,
  fullSubscriptions: 0x37,
  stalled: 0x38,
  // retained messages
  retained: 0x40,
  retainedDigest: 0x41,
  retainedBucket: 0x42,
  retainedRequest: 0x43,
  retainedApplied: 0x44,
  retainedRestamped: 0x45,
  // handover of sessions
  sessionRequest: 0x50,
  offer: 0x51,
  snapshot: 0x52,
  entry: 0x53,
  complete: 0x54,
  committed: 0x55,
  refused: 0x56,
  progress: 0x57,
  invite: 0x58,
  released: 0x59,
  heldIds: 0x5a,
  offeredState: 0x5b,
  // 0x60 and 0x61 were used up to wire version 3
  // queues and other features of the broker
  channel: 0x70,
  // leases for outputs
  leaseRequest: 0xb0,
  leaseGrant: 0xb1,
} as const

export type FrameType = (typeof FrameType)[keyof typeof FrameType]

/** Whether a frame overtakes those that wait for the link. Urgent frames have short time limits, and depend on no earlier frame. */
export function isUrgent(type: number): boolean {
  return (
    type === FrameType.credit ||
    type === FrameType.ping ||
    type === FrameType.ack ||
    type === FrameType.pingRequest ||
    type === FrameType.leaseRequest ||
    type === FrameType.leaseGrant
  )
}

/** A peer has sent a malformed frame. Its link is closed. */
export class WireError extends Error {
  override readonly name = 'WireError'
}
