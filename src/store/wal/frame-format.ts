import { checksum as crc32 } from '../../base/platform/files/checksum.ts'
import type { Lsn } from '../port.ts'

// The format of the log. Numbers are little-endian.
//
//   segment  = head · frame · … · padding        one file, named by the lsn of its first byte
//   head     = magic 4 · crc 4 · version 4 · store id 4 · first f64 · end of the segment before f64 · first of that f64
//   frame    = magic 4 · crc 4 · length 4 · count 4 · lsn f64 · ms f64 · unsynced 4 · record · record · …
//   record   = length 4 · offset from its frame 4 · type 1 · content
//   padding  = zeros up to a multiple of 4096 bytes, or nothing; only in the newest file, see `padding.ts`
//
// Lsns count the bytes of frames, not of heads: the first frame of a segment has the lsn at which the previous segment
// ended. So the lsns of a head overlap with the last bytes of the previous segment.
//
// `ms` is the store's time when the frame was completed (`store-time.ts`; until format 2 the wall clock). `unsynced` is
// the number of bytes before the frame that were not synced at that time, plus 1; 0: not known.
//
// A crc covers the bytes behind it. The seed for a frame is the id of the store, and the frame contains its own lsn. So
// remains of other stores and of removed files on the disk are not mistaken for frames.
//
// Version 1 of the head has the slot size instead of `first of that`: its segments begin at multiples of this size.

export const segmentHead = 40
export const frameHead = 36
export const recordHead = 9
export const shortestFrame = frameHead + recordHead
/** Type of the record in a frame that replaces torn ones. Other types are defined in `records.ts`. */
const tornType = 0

const version = 2
const segmentMagic = 0x4c57_47f5
// The byte 0xf5 is not used in UTF-8, so a search for frames does not stop in text.
export const frameMagic = Buffer.from([0xf5, 0x47, 0x57, 0x46])
const frameMagicNumber = frameMagic.readUInt32LE(0)

/** Identifies the frames of one store. */
export interface FrameKey {
  readonly storeId: number
  readonly checksum: typeof crc32
}

export function keyOf({ storeId, checksum = crc32 }: Pick<FrameKey, 'storeId'> & Partial<FrameKey>): FrameKey {
  return { storeId, checksum }
}

/** The files are intact, but of another store or a newer version. */
export class LogFormatError extends Error {
  override readonly name = 'LogFormatError'
}

/** What the head of a segment contains about the segment before it. */
export interface SegmentHead {
  /** Its end. All of it was synced before this head was written. */
  readonly previous: Lsn
  /** Its first lsn. */
  readonly before: Lsn
}

/** Writes the head of the segment that begins at `first` to `buffer[0]`. */
export function writeSegmentHead(buffer: Buffer, first: Lsn, { previous, before }: SegmentHead, key: FrameKey): void {
  buffer.writeUInt32LE(segmentMagic, 0)
  buffer.writeUInt32LE(version, 8)
  buffer.writeUInt32LE(key.storeId, 12)
  buffer.writeDoubleLE(first, 16)
  buffer.writeDoubleLE(previous, 24)
  buffer.writeDoubleLE(before, 32)
  buffer.writeUInt32LE(key.checksum(buffer, 8, segmentHead, 0), 4)
}

/**
 * Reads the head of the segment that should begin at `first`. Undefined: it is damaged.
 * @throws LogFormatError when it is of another store or a newer version
 */
export function readSegmentHead(buffer: Buffer, first: Lsn, key: FrameKey): SegmentHead | undefined {
  if (buffer.length < segmentHead || buffer.readUInt32LE(0) !== segmentMagic) return undefined
  if (buffer.readUInt32LE(4) !== key.checksum(buffer, 8, segmentHead, 0)) return undefined
  const segmentVersion = buffer.readUInt32LE(8)
  if (segmentVersion > version)
    throw new LogFormatError(`a segment has version ${segmentVersion}; this release reads up to version ${version}`)
  if (buffer.readUInt32LE(12) !== key.storeId) throw new LogFormatError('a segment belongs to another data directory')
  if (buffer.readDoubleLE(16) !== first) return undefined
  const previous = buffer.readDoubleLE(24)
  if (segmentVersion === 2) return { previous, before: buffer.readDoubleLE(32) }
  const slotBytes = buffer.readUInt32LE(32)
  return { previous, before: Math.floor((previous - 1) / slotBytes) * slotBytes }
}

/**
 * Writes the fields that `isFrame` checks, so that the frame's records can be read from memory before it is complete.
 */
export function beginFrame(buffer: Buffer, at: number, lsn: Lsn): void {
  buffer.writeUInt32LE(frameMagicNumber, at)
  buffer.writeDoubleLE(lsn, at + 16)
}

/** Completes the frame `buffer[at, end)`. @param unsynced bytes before it that are not synced yet */
export function sealFrame(
  buffer: Buffer,
  at: number,
  end: number,
  count: number,
  atMs: number,
  unsynced: number,
  key: FrameKey,
): void {
  buffer.writeUInt32LE(end - at, at + 8)
  buffer.writeUInt32LE(count, at + 12)
  buffer.writeDoubleLE(atMs, at + 24)
  buffer.writeUInt32LE(unsynced < 0xffff_ffff ? unsynced + 1 : 0, at + 32)
  buffer.writeUInt32LE(key.checksum(buffer, at + 8, end, key.storeId), at + 4)
}

/** Makes a frame of `length` bytes that replaces records which a power failure has torn. */
export function tornFrame(length: number, lsn: Lsn, atMs: number, unsynced: number, key: FrameKey): Buffer {
  const buffer = Buffer.alloc(length)
  beginFrame(buffer, 0, lsn)
  buffer.writeUInt32LE(length - frameHead, frameHead)
  buffer.writeUInt32LE(frameHead, frameHead + 4)
  buffer[shortestFrame - 1] = tornType
  sealFrame(buffer, 0, length, 1, atMs, unsynced, key)
  return buffer
}

export function isTornFrame(buffer: Buffer, at: number): boolean {
  return buffer[at + shortestFrame - 1] === tornType
}

/** Does the frame of `lsn` begin at `at`? Checks only its magic and its lsn. */
export function isFrame(buffer: Buffer, at: number, lsn: Lsn): boolean {
  return buffer.readUInt32LE(at) === frameMagicNumber && buffer.readDoubleLE(at + 16) === lsn
}

export function frameLength(buffer: Buffer, at: number): number {
  return buffer.readUInt32LE(at + 8)
}

export function frameCount(buffer: Buffer, at: number): number {
  return buffer.readUInt32LE(at + 12)
}

export function frameMs(buffer: Buffer, at: number): number {
  return buffer.readDoubleLE(at + 24)
}

/** Everything before this lsn was synced when the frame was completed; 0: not known. */
export function frameSynced(buffer: Buffer, at: number, lsn: Lsn): Lsn {
  const unsynced = buffer.readUInt32LE(at + 32)
  return unsynced === 0 ? 0 : lsn - (unsynced - 1)
}

/** Verifies the frame at `at`. All of its `length` bytes must be in `buffer`. */
export function isWhole(buffer: Buffer, at: number, length: number, key: FrameKey): boolean {
  const end = at + length
  if (length < frameHead || buffer.readUInt32LE(at + 4) !== key.checksum(buffer, at + 8, end, key.storeId)) return false
  // In case a wrong checksum matches by chance, no record may reach beyond its frame.
  let record = at + frameHead
  let count = 0
  for (; end - record >= recordHead; count++) {
    const step = buffer.readUInt32LE(record)
    if (step < recordHead || buffer.readUInt32LE(record + 4) !== record - at) return false
    record += step
  }
  return record === end && count === frameCount(buffer, at)
}
