import type { Stamp } from '../../message/stamp.ts'
import { readStamp, writeStamp } from '../../store/records/message.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { bucketCount } from './buckets.ts'
import { WireError } from '../transport/wire.ts'

// Frames for the replication of retained messages:
//
//   retained          a message as in a record of the store, with its stamp; its expiry is the remaining time in ms
//   retainedDigest    flags u8 · number of topics varint · root (2 × u32) · [hashes of all buckets] · `LinkReceipt` (2 varints)
//   retainedBucket    bucket u16 · flags u8 (`ListFlags`) · ( topic · stamp )…
//   retainedRequest   bucket u16 · topics…
//   retainedApplied   bytes of `retained` frames on this link that were handled, varint
//   retainedRestamped topic: its last `retained` frame has only given a new stamp to a message

const Flags = { wantsAnswer: 1, durable: 2, wantsBuckets: 4, buckets: 8 } as const

/** What a node has done with the `retained` frames of a link. Both are positions in the bytes of their messages. */
export interface LinkReceipt {
  readonly handled: number
  /** The end of the last one that it had no space for. */
  readonly refused: number
}

/** The retained messages of a node. */
export interface RetainedDigest {
  /** Requests an answer. */
  readonly wantsAnswer: boolean
  /** The answer must contain the hashes of the buckets. */
  readonly wantsBuckets: boolean
  /** Everything is on disk. */
  readonly durable: boolean
  readonly topics: number
  readonly root: ArrayLike<number>
  readonly buckets: ArrayLike<number> | undefined
  /** Undefined: the sender has no state for the link yet. */
  readonly receipt: LinkReceipt | undefined
}

export function writeDigest(
  writer: RecordWriter,
  { wantsAnswer, wantsBuckets, durable, topics, root, buckets, receipt }: RetainedDigest,
): void {
  writer.u8(
    (wantsAnswer ? Flags.wantsAnswer : 0) |
      (durable ? Flags.durable : 0) |
      (wantsBuckets ? Flags.wantsBuckets : 0) |
      (buckets ? Flags.buckets : 0),
  )
  writer.varint(topics)
  for (let i = 0; i < 2; i++) writer.u32(root[i]!)
  if (buckets) for (let i = 0; i < 2 * bucketCount; i++) writer.u32(buckets[i]!)
  if (receipt) for (const bytes of [receipt.handled, receipt.refused]) writer.varint(bytes)
}

/** @throws CorruptRecordError */
export function readDigest(reader: RecordReader): RetainedDigest {
  const flags = reader.u8()
  const topics = reader.varint()
  const root = words(reader, 2)
  return {
    wantsAnswer: (flags & Flags.wantsAnswer) !== 0,
    wantsBuckets: (flags & Flags.wantsBuckets) !== 0,
    durable: (flags & Flags.durable) !== 0,
    topics,
    root,
    buckets: flags & Flags.buckets ? words(reader, 2 * bucketCount) : undefined,
    receipt: reader.left > 0 ? { handled: reader.varint(), refused: reader.varint() } : undefined,
  }
}

function words(reader: RecordReader, count: number): Int32Array {
  const all = new Int32Array(count)
  for (let i = 0; i < count; i++) all[i] = reader.u32()
  return all
}

/** @throws CorruptRecordError, WireError */
export function readBucket(reader: RecordReader): number {
  const bucket = reader.u16()
  if (bucket >= bucketCount) throw new WireError(`there is no bucket ${bucket}`)
  return bucket
}

/** `last`: the list of the bucket is complete. `full`: the sender has no space for further topics. */
export const ListFlags = { last: 1, full: 2 } as const

/** Longest list in one frame: about 32 KiB. */
export const topicsPerFrame = 512
const maxTopicsPerBucket = 4_000_000

/** The topics that another node has in a bucket. Received in several frames. */
export class BucketListing {
  readonly stamps = new Map<string, Stamp>()

  constructor(readonly bucket: number) {}

  /** @throws CorruptRecordError, WireError */
  read(reader: RecordReader): void {
    while (reader.left > 0) this.stamps.set(reader.text(), readStamp(reader))
    if (this.stamps.size > maxTopicsPerBucket) throw new WireError('too many topics in a bucket')
  }
}

export function writeListed(writer: RecordWriter, name: string, stamp: Stamp): void {
  writer.text(name)
  writeStamp(writer, stamp)
}

export function readNames(reader: RecordReader): string[] {
  const names: string[] = []
  while (reader.left > 0) names.push(reader.text())
  return names
}
