import {
  bits,
  checked,
  i32,
  list,
  struct,
  text,
  type ValueOf,
  variants,
  varint,
} from '../../coordination/port/wire/fields.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import type { Codec } from '../../store/tables/table.ts'
import { LinkFrame } from '../transport/link-frame.ts'
import { FrameType, WireError } from '../transport/wire.ts'
import type { RemoteTable } from './remote-tables.ts'
import { positions } from './table.ts'

/** The highest incarnation is refused, because a node must always be able to choose a higher one. */
const incarnation = checked(varint, (value) => {
  if (value === Number.MAX_SAFE_INTEGER) throw new WireError('the highest incarnation is not allowed')
})

/** The hash of a table, or of all tables; 0 for an empty one. */
const hashFields = { low: i32, high: i32 }

const digestFields = {
  /** A hash of the name of the table's owner. */
  nodeHash: varint,
  incarnation,
  /** 0: the table of this incarnation is missing or incomplete. */
  version: varint,
  ...hashFields,
}
const digest = struct(digestFields)

/** The digests of all tables whose `nodeHash` is in (after, until]. `round` is that of a verification, or else 0. */
const digestRange = checked(
  struct({ round: varint, after: varint, until: varint, digests: list(digest) }),
  ({ digests }) => {
    if (digests.some(({ nodeHash }, at) => at > 0 && nodeHash <= digests[at - 1]!.nodeHash))
      throw new WireError('digests are out of order')
  },
)

const request = struct({
  ...digestFields,
  /** For an interrupted snapshot: keys below this position are complete, with all changes up to `changes`. 0: there is none. */
  position: varint,
  changes: varint,
})

const ownerFields = {
  node: checked(text, (node) => {
    if (node === '') throw new WireError('a table without an owner')
  }),
  incarnation: checked(incarnation, (value) => {
    if (value === 0) throw new WireError('a table without an incarnation')
  }),
}

const changesHeader = checked(struct({ ...ownerFields, since: varint, count: varint }), ({ since, count }) => {
  if (since + count > Number.MAX_SAFE_INTEGER) throw new WireError('a version of more than 53 bits')
})

const snapshotHeader = checked(
  struct({
    ...ownerFields,
    version: varint,
    /** `begins`: the first frame, which replaces earlier snapshots of the sender. */
    flags: bits(['begins']),
    /** The number of keys in the whole table. */
    size: varint,
    /** The positions in this frame. */
    start: varint,
    end: varint,
    hash: struct(hashFields),
    count: varint,
  }),
  ({ start, end }) => {
    if (start > end || end > positions) throw new WireError('invalid positions in a snapshot')
  },
)

/**
 * `count` of these follow the header of `changes` and `snapshot`. The value 0 removes the key. A table may have millions, for which
 * `struct` is too slow.
 */
export const tableEntry: Codec<{ readonly key: string; readonly value: number }> = {
  write(writer, { key, value }) {
    text.write(writer, key)
    writer.varint(value)
  },
  read: (reader) => ({ key: text.read(reader), value: reader.varint() }),
}

/** Which version of a node's table a replica has: about 30 bytes in a frame. */
export type TableDigest = ValueOf<typeof digest>
export type DigestRange = ValueOf<typeof digestRange>
/** A node asks for the changes that follow the version that it has. */
export type TableRequest = ValueOf<typeof request>
export type ChangesHeader = ValueOf<typeof changesHeader>
export type SnapshotHeader = ValueOf<typeof snapshotHeader>

export const gossipFrames = {
  changes: new LinkFrame(FrameType.tableChanges, changesHeader),
  snapshot: new LinkFrame(FrameType.tableSnapshot, snapshotHeader),
  digest: new LinkFrame(
    FrameType.tableDigest,
    variants({
      /** The checksum over all tables. */
      checksum: [0, struct(hashFields)],
      /** The answer to a checksum that differs. The receiver answers with `newer`. */
      all: [1, digestRange],
      /** Tables of which the sender has a newer version. */
      newer: [2, struct({ digests: list(digest) })],
      /** Requests all digests to verify them. */
      verify: [3, struct({ round: varint })],
      verified: [4, digestRange],
    }),
  ),
  request: new LinkFrame(FrameType.tableRequest, request),
  /** The sender has handled so many frames, and has this version now. The incarnation 0 tells the receiver to stop. */
  confirmation: new LinkFrame(
    FrameType.tableConfirmation,
    struct({ nodeHash: varint, incarnation, version: varint, frames: varint }),
  ),
}

/**
 * Checks the entries after a header without decoding their keys, so that no part of a malformed frame is applied. The reader stays
 * where it is. @throws WireError, CorruptRecordError
 */
export function checkEntries(reader: RecordReader, header: ChangesHeader | SnapshotHeader): void {
  const start = reader.at
  const isSnapshot = !('since' in header)
  for (let left = header.count; left > 0; left--) {
    reader.skipBlock()
    if (reader.varint() === 0 && isSnapshot) throw new WireError('an absent key in a snapshot')
  }
  reader.at = start
}

export function digestOf(replica: RemoteTable): TableDigest {
  const { nodeHash, version, table } = replica
  return { nodeHash, incarnation: replica.incarnation, version, low: table.low, high: table.high }
}
