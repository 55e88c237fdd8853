import { asBuffer, RepeatedCopy } from '../../base/message/bytes.ts'

// Fields of records. Numbers are little-endian. A varint is LEB128: seven bits in each byte, the lowest first.

/** The content of a record does not match its type. */
export class CorruptRecordError extends Error {
  override readonly name = 'CorruptRecordError'
}

/** A varint is handled in two parts that are small integers, because floating-point arithmetic for each byte is several times slower. */
const lowBits = 28
const lowScale = 2 ** lowBits

const copy = new RepeatedCopy()

/** Writes fields to a buffer that grows. Does not check whether numbers fit their field. */
export class RecordWriter {
  /** Replaced by a larger one when it has to grow. The old one is not changed. */
  buffer: Buffer
  /** Position of the next field. */
  at = 0
  /** Start of the current record's content. */
  start = 0
  /** A larger buffer gets a copy of `buffer[keep, at)`. Invariant: keep <= at. */
  keep = 0

  readonly #allocate: (bytes: number) => Buffer

  /** @param allocate returns a buffer of at least `bytes` bytes */
  constructor(capacity = 256, allocate = (bytes: number): Buffer => Buffer.allocUnsafeSlow(bytes)) {
    this.#allocate = allocate
    this.buffer = Buffer.allocUnsafeSlow(capacity)
  }

  /** Size of the current record's content so far. */
  get length(): number {
    return this.at - this.start
  }

  /** Starts again at the beginning of the buffer. */
  clear(): void {
    this.at = this.start = this.keep = 0
  }

  /** A view of the content so far. It is valid until fields are written after the next `clear`. */
  view(): Buffer {
    return this.buffer.subarray(this.start, this.at)
  }

  u8(value: number): void {
    this.need(1)
    this.buffer[this.at++] = value
  }

  u16(value: number): void {
    this.need(2)
    const { buffer } = this
    buffer[this.at++] = value
    buffer[this.at++] = value >>> 8
  }

  u32(value: number): void {
    this.need(4)
    this.setU32(this.at, value)
    this.at += 4
  }

  /** Overwrites 4 bytes at `at`. */
  setU32(at: number, value: number): void {
    const { buffer } = this
    buffer[at] = value
    buffer[at + 1] = value >>> 8
    buffer[at + 2] = value >>> 16
    buffer[at + 3] = value >>> 24
  }

  /** An integer in [0, 2^53). */
  varint(value: number): void {
    this.need(8)
    const { buffer } = this
    let { at } = this
    let rest = value & (lowScale - 1)
    if (value >= lowScale) {
      for (let shift = 0; shift < lowBits; shift += 7) buffer[at++] = (rest >> shift) | 0x80
      rest = (value / lowScale) | 0
    }
    for (; rest > 0x7f; rest >>= 7) buffer[at++] = rest | 0x80
    buffer[at] = rest
    this.at = at + 1
  }

  f64(value: number): void {
    this.need(8)
    this.at = this.buffer.writeDoubleLE(value, this.at)
  }

  /** `from[start, end)` without its length. */
  bytes(from: Uint8Array, start: number, end: number): void {
    this.need(end - start)
    copy.into(this.buffer, this.at, from, start, end)
    this.at += end - start
  }

  /** `from[start, end)` after its length as a varint. */
  block(from: Uint8Array, start: number, end: number): void {
    this.varint(end - start)
    this.bytes(from, start, end)
  }

  /** The counterpart of `RecordReader.list`. */
  list<T>(values: readonly T[], write: (value: T) => void): void {
    this.varint(values.length)
    for (const value of values) write(value)
  }

  /** UTF-8 after its length in bytes as a varint. */
  text(text: string): void {
    if (text.length <= shortText && this.#ascii(text)) return
    const length = Buffer.byteLength(text)
    this.varint(length)
    this.need(length)
    this.at += this.buffer.write(text, this.at, length, 'utf8')
  }

  /** Writes a short ASCII text, twice as fast as `Buffer.write`. Returns false if it has other characters. */
  #ascii(text: string): boolean {
    const { length } = text
    this.need(1 + length)
    const { buffer } = this
    const start = this.at + 1
    for (let i = 0; i < length; i++) {
      const code = text.charCodeAt(i)
      if (code >= 0x80) return false
      buffer[start + i] = code
    }
    buffer[this.at] = length
    this.at = start + length
    return true
  }

  /** Ensures that there is space for `count` more bytes. */
  need(count: number): void {
    if (this.at + count > this.buffer.length) this.#grow(count)
  }

  #grow(count: number): void {
    const { keep } = this
    const buffer = this.#allocate(Math.ceil((this.at - keep + count) * 1.5))
    buffer.set(this.buffer.subarray(keep, this.at))
    this.buffer = buffer
    this.at -= keep
    this.start -= keep
    this.keep = 0
  }
}

const shortText = 64

/** Reads fields. Each method throws CorruptRecordError if the record ends too early. */
export class RecordReader {
  at = 0
  end = 0
  buffer: Buffer = empty

  /** Starts to read `bytes[start, end)`. */
  over(bytes: Uint8Array, start: number, end: number): this {
    if (bytes !== this.buffer) this.buffer = asBuffer(bytes)
    this.at = start
    this.end = end
    return this
  }

  get left(): number {
    return this.end - this.at
  }

  u8(): number {
    this.#need(1)
    return this.buffer[this.at++]!
  }

  u16(): number {
    this.#need(2)
    return this.buffer[this.at++]! | (this.buffer[this.at++]! << 8)
  }

  u32(): number {
    return this.u16() + this.u16() * 0x1_0000
  }

  varint(): number {
    const first = this.u8()
    return first < 0x80 ? first : this.#longVarint(first & 0x7f)
  }

  #longVarint(low: number): number {
    for (let shift = 7; shift < lowBits; shift += 7) {
      const byte = this.u8()
      low |= (byte & 0x7f) << shift
      if (byte < 0x80) return low
    }
    return this.#highVarint() * lowScale + low
  }

  #highVarint(): number {
    let high = 0
    for (let shift = 0; shift < lowBits; shift += 7) {
      const byte = this.u8()
      high |= (byte & 0x7f) << shift
      if (byte < 0x80 && high >> (53 - lowBits) === 0) return high
    }
    throw new CorruptRecordError('a number in a record has more than 53 bits')
  }

  f64(): number {
    this.#need(8)
    this.at += 8
    return this.buffer.readDoubleLE(this.at - 8)
  }

  /** The next `length` bytes: a view, not a copy. */
  bytes(length: number): Uint8Array {
    this.#need(length)
    this.at += length
    return this.buffer.subarray(this.at - length, this.at)
  }

  /** The counterpart of `RecordWriter.block`: a view, not a copy. */
  block(): Uint8Array {
    return this.bytes(this.varint())
  }

  /** Passes over a block without creating a view. Returns where its content begins. */
  skipBlock(): number {
    const length = this.varint()
    this.#need(length)
    this.at += length
    return this.at - length
  }

  /**
   * A list after its length as a varint. Each value must take at least one byte, so a wrong length cannot fill the
   * memory.
   */
  list<T>(read: () => T): T[] {
    const values: T[] = []
    for (let left = this.varint(); left > 0; left--) values.push(read())
    return values
  }

  text(): string {
    const length = this.varint()
    this.#need(length)
    this.at += length
    return this.buffer.toString('utf8', this.at - length, this.at)
  }

  #need(count: number): void {
    if (this.end - this.at < count) throw new CorruptRecordError('a record is shorter than its fields say')
  }
}

const empty = Buffer.alloc(0)
