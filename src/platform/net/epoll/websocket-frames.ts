// Complete binary frames (RFC 6455, 5.2) are read and written here, because the streams of Node.js below `ws` cost more than the rest of
// a message. All other frames, and all errors, are left to `ws`.

import type { WebSocket } from 'ws'
import type { Bytes } from '../../../host.ts'
import { copyInto } from '../../../message/bytes.ts'

/** Longer payloads have another header. */
export const maxFrameBytes = 65_535
const finalBinary = 0x82
const masked = 0x80
const hasTwoLengthBytes = 126

/** Writes a frame without a mask, and returns its length. */
export function writeFrame(frame: Buffer, payload: Bytes, length: number): number {
  frame[0] = finalBinary
  frame[1] = Math.min(length, hasTwoLengthBytes)
  const start = length < hasTwoLengthBytes ? 2 : frame.writeUInt16BE(length, 2)
  copyInto(frame, start, payload, 0, length)
  return start + length
}

/** Private fields of `ws`. If a version lacks one, `mayBypass` is false, and a test fails. */
interface Receiver {
  readonly writableLength: number
  readonly _state: number
  readonly _bufferedBytes: number
  readonly _fragmented: number
  readonly _maxPayload: number
}

/** Whether `ws` has delivered all that it got, expects a new message, and allows one of this length. */
export function mayBypass(socket: WebSocket, length: number): boolean {
  const { _receiver: receiver } = socket as WebSocket & { readonly _receiver?: Receiver }
  if (socket.readyState !== socket.OPEN || receiver?.writableLength !== 0) return false
  const isIdle = receiver._state === 0 && receiver._bufferedBytes === 0 && receiver._fragmented === 0
  return isIdle && length <= receiver._maxPayload
}

/** The joined payloads of a chunk that has only complete binary frames; they overwrite it. Any other chunk is unchanged. */
export function readFrames(chunk: Bytes): Bytes | undefined {
  let at = 0
  while (at + 6 <= chunk.length && isPlainFrame(chunk, at)) at = payloadStart(chunk, at) + payloadLength(chunk, at)
  if (at !== chunk.length) return undefined
  const words = new DataView(chunk.buffer, chunk.byteOffset, chunk.length)
  let length = 0
  for (at = 0; at < chunk.length;) {
    const end = payloadStart(chunk, at) + payloadLength(chunk, at)
    at = payloadStart(chunk, at)
    let mask = words.getInt32(at - 4, true)
    for (; at + 4 <= end; at += 4, length += 4) words.setInt32(length, words.getInt32(at, true) ^ mask, true)
    for (; at < end; mask >>= 8) chunk[length++] = chunk[at++]! ^ mask
  }
  return chunk.subarray(0, length)
}

function isPlainFrame(chunk: Bytes, at: number): boolean {
  return chunk[at] === finalBinary && chunk[at + 1]! >= masked && chunk[at + 1]! <= masked + hasTwoLengthBytes
}

function payloadStart(chunk: Bytes, at: number): number {
  return at + (chunk[at + 1] === masked + hasTwoLengthBytes ? 8 : 6)
}

function payloadLength(chunk: Bytes, at: number): number {
  const short = chunk[at + 1]! - masked
  return short < hasTwoLengthBytes ? short : (chunk[at + 2]! << 8) | chunk[at + 3]!
}
