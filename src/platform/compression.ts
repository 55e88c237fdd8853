import { deflateRawSync, gunzipSync, inflateRawSync } from 'node:zlib'

/** Results up to this size need no second copy. */
const chunkSize = 272 * 1024

/** The fastest level: 256 KiB take a few milliseconds. */
export function compress(bytes: Uint8Array): Buffer {
  return deflateRawSync(bytes, { level: 1, chunkSize })
}

export function decompress(bytes: Uint8Array): Buffer {
  return inflateRawSync(bytes, { chunkSize })
}

export function gunzip(bytes: Uint8Array, maxOutputLength: number): Buffer | 'too-large' | 'malformed' {
  try {
    return gunzipSync(bytes, { maxOutputLength })
  } catch (error) {
    return error instanceof RangeError ? 'too-large' : 'malformed'
  }
}
