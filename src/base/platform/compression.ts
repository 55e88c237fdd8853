import { deflateRawSync, gunzipSync, gzipSync, inflateRawSync, unzipSync, zstdDecompressSync } from 'node:zlib'

/** Results up to this size need no second copy. */
const chunkSize = 272 * 1024

/** The fastest level: 256 KiB take a few milliseconds. */
export function compress(bytes: Uint8Array): Buffer {
  return deflateRawSync(bytes, { level: 1, chunkSize })
}

export function decompress(bytes: Uint8Array): Buffer {
  return inflateRawSync(bytes, { chunkSize })
}

export function gzip(bytes: Uint8Array): Buffer {
  return gzipSync(bytes)
}

type Expanded = Buffer | 'too-large' | 'malformed'

export function gunzip(bytes: Uint8Array, maxOutputLength: number): Expanded {
  return expanded(() => gunzipSync(bytes, { maxOutputLength }))
}

/** For the formats gzip and zlib. */
export function unzip(bytes: Uint8Array, maxOutputLength: number): Expanded {
  return expanded(() => unzipSync(bytes, { maxOutputLength }))
}

export function unzstd(bytes: Uint8Array, maxOutputLength: number): Expanded {
  return expanded(() => zstdDecompressSync(bytes, { maxOutputLength }))
}

function expanded(expand: () => Buffer): Expanded {
  try {
    return expand()
  } catch (error) {
    return error instanceof RangeError ? 'too-large' : 'malformed'
  }
}
