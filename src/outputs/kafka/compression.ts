import { lz4Compress, snappyCompress } from '@platformatic/wasm-utils/bundled'
import { gzip } from '../../base/platform/compression.ts'

/** Snappy has no framing here, which Kafka does not require. The library's memory stays as large as its largest batch has needed. */
export const compressors = { gzip, snappy: snappyCompress, lz4: lz4Compress }
