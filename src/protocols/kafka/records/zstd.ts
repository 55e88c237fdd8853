import { BoundedInput, type BoundedOutput } from './bounded.ts'
import {
  BackwardBits,
  checkZstd,
  type CodeTable,
  fseTable,
  readFseTable,
  readHuffmanStream,
  readHuffmanTable,
} from './zstd-entropy.ts'

// Frames of Zstandard without a dictionary (RFC 8878, section 3). The decoder of Node.js can limit only its output, and
// not the time that a frame of many small blocks takes.

const magic = 0xfd2fb528
const Flag = { dictionary: 3, checksum: 4, reserved: 8, singleSegment: 32 } as const
/** The modes of a block, of its literals and of its tables. A table that is `raw` is the predefined one. */
const Mode = { raw: 0, oneSymbol: 1, compressed: 2, asBefore: 3 } as const
const maxBlockBytes = 128 * 1024
/** Building the tables of a block takes about as long as this much output. */
const tableCostBytes = 4096

/** One of the three numbers of a sequence. Its value is the base of a symbol plus some more bits. */
interface SequenceField {
  readonly maxLog: number
  readonly predefined: CodeTable
  readonly bits: readonly number[]
  readonly bases: readonly number[]
}

/** What a block takes over from those before it. */
interface FrameState {
  huffman?: CodeTable
  readonly tables: Map<SequenceField, CodeTable>
  /** The last three, the latest first. */
  readonly distances: [number, number, number]
}

const times = (count: number, value: number): number[] => new Array<number>(count).fill(value)
const range = (first: number, last: number): number[] => times(last - first + 1, first).map((value, at) => value + at)

function sequenceField(maxLog: number, lowest: number, bits: number[], predefined: CodeTable): SequenceField {
  const bases = [lowest]
  for (const count of bits) bases.push(bases.at(-1)! + 2 ** count)
  return { maxLog, predefined, bits, bases }
}

const literalLengths = sequenceField(
  9,
  0,
  [...times(16, 0), 1, 1, 1, 1, 2, 2, 3, 3, 4, ...range(6, 16)],
  fseTable(6, [4, 3, ...times(11, 2), 1, 1, 1, ...times(9, 2), 3, 2, ...times(5, 1), ...times(4, -1)]),
)
const matchLengths = sequenceField(
  9,
  3,
  [...times(32, 0), 1, 1, 1, 1, 2, 2, 3, 3, 4, 4, 5, ...range(7, 16)],
  fseTable(6, [1, 4, 3, ...times(6, 2), ...times(37, 1), ...times(7, -1)]),
)
const offsets = sequenceField(
  8,
  1,
  range(0, 31),
  fseTable(5, [...times(6, 1), 2, 2, 2, ...times(15, 1), ...times(5, -1)]),
)

export function readZstdFrame(input: BoundedInput, output: BoundedOutput): void {
  checkZstd(input.littleEndian(4) === magic)
  const flags = input.byte()
  checkZstd((flags & (Flag.dictionary | Flag.reserved)) === 0)
  // The sizes of the window and the content are not needed, because all output stays in memory.
  input.skip((flags & Flag.singleSegment ? [1, 2, 4, 8] : [1, 3, 5, 9])[flags >> 6]!)
  const state: FrameState = { tables: new Map(), distances: [1, 4, 8] }
  for (let header = 0; (header & 1) === 0;) {
    header = input.littleEndian(3)
    const mode = (header >> 1) & 3
    const size = header >> 3
    checkZstd(mode !== Mode.asBefore && size <= maxBlockBytes)
    if (mode === Mode.compressed) readBlock(input.part(size), output, state)
    else output.literal(mode === Mode.raw ? input : repeatedByte(input, size), size)
  }
  if (flags & Flag.checksum) input.skip(4)
}

function readBlock(input: BoundedInput, output: BoundedOutput, state: FrameState): void {
  output.budget.spend(tableCostBytes)
  const literals = readLiterals(input, state)
  let count = input.byte()
  if (count === 255) count = 0x7f00 + input.littleEndian(2)
  else if (count > 127) count = ((count - 128) << 8) + input.byte()
  if (count > 0) {
    const modes = input.byte()
    const literalTable = readTable(input, literalLengths, modes >> 6, state)
    const offsetTable = readTable(input, offsets, (modes >> 4) & 3, state)
    const matchTable = readTable(input, matchLengths, (modes >> 2) & 3, state)
    const bits = new BackwardBits(input)
    let literalEntry = bits.firstEntry(literalTable)
    let offsetEntry = bits.firstEntry(offsetTable)
    let matchEntry = bits.firstEntry(matchTable)
    for (;;) {
      const offset = readField(bits, offsets, offsetEntry)
      const matchLength = readField(bits, matchLengths, matchEntry)
      const literalLength = readField(bits, literalLengths, literalEntry)
      output.literal(literals, literalLength)
      output.repeat(nextDistance(state, offset, literalLength), matchLength)
      if (--count === 0) break
      literalEntry = bits.nextEntry(literalTable, literalEntry)
      matchEntry = bits.nextEntry(matchTable, matchEntry)
      offsetEntry = bits.nextEntry(offsetTable, offsetEntry)
    }
    checkZstd(bits.left === 0)
  }
  output.literal(literals, literals.left)
}

function readLiterals(input: BoundedInput, state: FrameState): BoundedInput {
  const first = input.byte()
  const mode = first & 3
  const format = (first >> 2) & 3
  if (mode === Mode.raw || mode === Mode.oneSymbol) {
    const size = format & 1 ? (first >> 4) + 16 * input.littleEndian(format === 1 ? 1 : 2) : first >> 3
    return mode === Mode.raw ? input.part(size) : repeatedByte(input, size)
  }
  // Two sizes of 10, 14 or 18 bits: before and after compression.
  const sizeBytes = Math.max(2, format + 1)
  const sizes = (first >> 4) + 16 * input.littleEndian(sizeBytes)
  const limit = 1 << (4 * sizeBytes + 2)
  const literals = Buffer.alloc(sizes % limit)
  const part = input.part(Math.floor(sizes / limit))
  if (mode === Mode.compressed) state.huffman = readHuffmanTable(part)
  checkZstd(state.huffman !== undefined)
  const lengths = format === 0 ? [] : [part.littleEndian(2), part.littleEndian(2), part.littleEndian(2)]
  const each = Math.ceil(literals.length / (lengths.length + 1))
  for (let at = 0; at <= lengths.length; at++)
    readHuffmanStream(part.part(lengths[at] ?? part.left), state.huffman, literals.subarray(at * each, (at + 1) * each))
  return new BoundedInput(literals)
}

function repeatedByte(input: BoundedInput, size: number): BoundedInput {
  return new BoundedInput(Buffer.alloc(size, input.byte()))
}

function readTable(input: BoundedInput, field: SequenceField, mode: number, { tables }: FrameState): CodeTable {
  if (mode === Mode.raw) tables.set(field, field.predefined)
  else if (mode === Mode.compressed) tables.set(field, readFseTable(input, field.maxLog, field.bits.length))
  else if (mode === Mode.oneSymbol) {
    const symbol = input.byte()
    checkZstd(symbol < field.bits.length)
    tables.set(field, { log: 0, entries: [symbol] })
  }
  const table = tables.get(field)
  checkZstd(table !== undefined)
  return table
}

function readField(bits: BackwardBits, field: SequenceField, entry: number): number {
  return field.bases[entry & 255]! + bits.read(field.bits[entry & 255]!)
}

/** The offsets 1 to 3 stand for recent distances. */
function nextDistance({ distances }: FrameState, offset: number, literalLength: number): number {
  const index = literalLength === 0 ? offset : offset - 1
  const distance = offset > 3 ? offset - 3 : index === 3 ? distances[0] - 1 : distances[index]!
  if (index > 1) distances[2] = distances[1]
  if (index > 0) distances[1] = distances[0]
  return (distances[0] = distance)
}
