// `zlib.crc32c` of Node.js 26 is faster for a single small record, but takes 23% longer for a batch of 16 KiB, and 37% for 1 MiB.

import { crc32c as checksum } from '@node-rs/crc32'

/** CRC-32C (RFC 3720) of the bytes from `start` on. */
export function crc32c(bytes: Buffer, start: number): number {
  return checksum(bytes.subarray(start))
}
