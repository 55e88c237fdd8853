import { gunzip, unzstd } from '../../../base/platform/compression.ts'
import { type BoundedInput, BoundedOutput, type Budget, malformedRecords } from './bounded.ts'

// The decoders for Snappy and LZ4 are our own, because one producer could stop the broker with those on npm: the LZ4 packages have no
// limit for their output, snappyjs loops forever on eight damaged bytes, and the WebAssembly of @platformatic/wasm-utils stops working
// after some thousand damaged blocks. The native package snappy would add 1.3 MB to the installation.
// They skip the checksums of frames: the CRC of the batch covers the same bytes.

export const Compression = { none: 0, gzip: 1, snappy: 2, lz4: 3, zstd: 4 } as const

const javaSnappyMagic = Buffer.from('\x82SNAPPY\0', 'latin1')
const javaSnappyHeaderBytes = 16
const lz4Magic = 0x184d2204
const Lz4Flag = { dictionary: 1, checksum: 4, size: 8, blockChecksums: 16 } as const
const lz4Uncompressed = 2 ** 31

/** @throws MqttError if the data is malformed, or exceeds the budget */
export function decompressRecords(compression: number, input: BoundedInput, budget: Budget): Buffer {
  if (compression === Compression.none) return input.bytes
  if (compression === Compression.gzip) return expand(gunzip, 'gzip', input, budget)
  if (compression === Compression.zstd) return expand(unzstd, 'Zstandard', input, budget)
  const output = new BoundedOutput(budget)
  while (input.left > 0) {
    if (compression === Compression.snappy) readSnappy(input, output)
    else if (compression === Compression.lz4) readLz4Frame(input, output)
    else throw malformedRecords(`unknown compression ${compression}`)
  }
  return output.bytes
}

function expand(decompress: typeof gunzip, format: string, input: BoundedInput, budget: Budget): Buffer {
  const result = decompress(input.bytes, budget.leftBytes + 1)
  if (result === 'too-large') budget.spend(Infinity)
  if (typeof result === 'string') throw malformedRecords(`not ${format}`)
  budget.spend(result.length)
  return result
}

/** One block, or the framing of snappy-java: a header, and blocks after their lengths. */
function readSnappy(input: BoundedInput, output: BoundedOutput): void {
  if (!javaSnappyMagic.equals(input.bytes.subarray(0, javaSnappyMagic.length))) return readSnappyBlock(input, output)
  input.skip(javaSnappyHeaderBytes)
  while (input.left > 0) readSnappyBlock(input.part(input.bytes.readInt32BE(input.skip(4))), output)
}

function readSnappyBlock(input: BoundedInput, output: BoundedOutput): void {
  const end = output.length + input.varint()
  while (input.left > 0) {
    const tag = input.byte()
    const kind = tag & 3
    const size = tag >> 2
    if (kind === 0) output.literal(input, 1 + (size < 60 ? size : input.littleEndian(size - 59)))
    else if (kind === 1) output.repeat(((size >> 3) << 8) | input.byte(), 4 + (size & 7))
    else output.repeat(input.littleEndian(kind === 2 ? 2 : 4), 1 + size)
  }
  if (output.length !== end) throw malformedRecords('a Snappy block has the wrong length')
}

function readLz4Frame(input: BoundedInput, output: BoundedOutput): void {
  const magic = input.littleEndian(4)
  const flags = input.byte()
  if (magic !== lz4Magic || flags >> 6 !== 1 || flags & Lz4Flag.dictionary) throw malformedRecords('not an LZ4 frame')
  input.skip(flags & Lz4Flag.size ? 10 : 2)
  for (let size = input.littleEndian(4); size !== 0; size = input.littleEndian(4)) {
    if (size >= lz4Uncompressed) output.literal(input, size - lz4Uncompressed)
    else readLz4Block(input.part(size), output)
    if (flags & Lz4Flag.blockChecksums) input.skip(4)
  }
  if (flags & Lz4Flag.checksum) input.skip(4)
}

function readLz4Block(input: BoundedInput, output: BoundedOutput): void {
  while (input.left > 0) {
    const token = input.byte()
    output.literal(input, lz4Length(input, token >> 4))
    if (input.left > 0) output.repeat(input.littleEndian(2), 4 + lz4Length(input, token & 15))
  }
}

function lz4Length(input: BoundedInput, length: number): number {
  for (let more = length === 15 ? 255 : 0; more === 255; length += more) more = input.byte()
  return length
}
