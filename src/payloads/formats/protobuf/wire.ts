import { checkDepth, exactInteger, FormatError, shortFloat, utf8Of } from '../decoded.ts'

export const Wire = { varint: 0, fixed64: 1, block: 2, group: 3, groupEnd: 4, fixed32: 5 } as const

/** A payload has only the wire type of a field, which several types of a schema share. */
export const wireNames: ReadonlyMap<number, string> = new Map([
  [Wire.varint, 'an integer, bool or enum'],
  [Wire.fixed64, 'a double or fixed64'],
  [Wire.block, 'a string, bytes, message or packed list'],
  [Wire.group, 'a group'],
  [Wire.fixed32, 'a float or fixed32'],
])

/** Reads the encoding of Protobuf. All methods throw FormatError. */
export class ProtobufReader {
  readonly buffer: Buffer
  at = 0
  /** The end of the current message. */
  end: number
  /** The upper half of the last varint. */
  #high = 0

  constructor(buffer: Buffer) {
    this.buffer = buffer
    this.end = buffer.length
  }

  /** 8 times the number of a field, plus its wire type. */
  tag(): number {
    const tag = this.uint32()
    if (tag < 8 || this.#high !== 0) throw new FormatError(`no field begins at byte ${this.at}`)
    return tag
  }

  /** The lower half of a varint. */
  uint32(): number {
    let low = 0
    this.#high = 0
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.buffer[this.take(1)]!
      const bits = byte & 0x7f
      if (shift < 32) low |= bits << shift
      if (shift >= 28) this.#high |= shift === 28 ? bits >> 4 : bits << (shift - 32)
      if (byte < 0x80) return low >>> 0
    }
    throw new FormatError(`the number before byte ${this.at} is too long`)
  }

  uint64(): number | bigint {
    const low = this.uint32()
    const high = this.#high >>> 0
    return high < 2 ** 21 ? high * 2 ** 32 + low : (BigInt(high) << 32n) | BigInt(low)
  }

  float(): number {
    return shortFloat(this.buffer.readFloatLE(this.take(4)))
  }

  double(): number {
    return this.buffer.readDoubleLE(this.take(8))
  }

  text(decode: (bytes: Buffer, start: number, end: number) => string = utf8Of): string {
    return decode(this.buffer, this.#block(), this.at)
  }

  bytes(): Buffer {
    return this.buffer.subarray(this.#block(), this.at)
  }

  /** Limits reading to the next block. @returns the `end` to restore after it */
  enter(): number {
    const { end } = this
    const start = this.#block()
    this.end = this.at
    this.at = start
    return end
  }

  skip(tag: number, depth = 0): void {
    switch (tag & 7) {
      case Wire.varint:
        return void this.uint32()
      case Wire.fixed64:
        return void this.take(8)
      case Wire.block:
        return void this.#block()
      case Wire.fixed32:
        return void this.take(4)
      case Wire.group:
        checkDepth(depth)
        for (let inner = this.tag(); inner !== tag + 1; inner = this.tag()) this.skip(inner, depth + 1)
        return
      default:
        throw new FormatError(`no field begins at byte ${this.at}`)
    }
  }

  /** @returns where these bytes begin */
  take(length: number): number {
    if (length > this.end - this.at) throw new FormatError('it is truncated inside a field')
    return (this.at += length) - length
  }

  #block(): number {
    return this.take(Number(this.uint64()))
  }
}

export function signed64(value: number | bigint): number | bigint {
  return typeof value === 'number' ? value : exactInteger(BigInt.asIntN(64, value))
}

function fromZigzag(value: number | bigint): number | bigint {
  if (typeof value === 'number') return value % 2 === 0 ? value / 2 : -(value + 1) / 2
  return exactInteger((value >> 1n) ^ -(value & 1n))
}

type ScalarValue = number | bigint | boolean | string | Buffer

export interface ScalarType {
  readonly name: string
  readonly wire: number
  readonly zero: ScalarValue
  readonly read: (reader: ProtobufReader) => ScalarValue
}

function scalar(name: string, wire: number, read: ScalarType['read'], zero: ScalarValue = 0): ScalarType {
  return { name, wire, read, zero }
}

export const scalarTypes = {
  double: scalar('double', Wire.fixed64, (reader) => reader.double()),
  float: scalar('float', Wire.fixed32, (reader) => reader.float()),
  int32: scalar('int32', Wire.varint, (reader) => reader.uint32() | 0),
  uint32: scalar('uint32', Wire.varint, (reader) => reader.uint32()),
  sint32: scalar('sint32', Wire.varint, (reader) => fromZigzag(reader.uint32())),
  int64: scalar('int64', Wire.varint, (reader) => signed64(reader.uint64())),
  uint64: scalar('uint64', Wire.varint, (reader) => reader.uint64()),
  sint64: scalar('sint64', Wire.varint, (reader) => fromZigzag(reader.uint64())),
  fixed32: scalar('fixed32', Wire.fixed32, (reader) => reader.buffer.readUInt32LE(reader.take(4))),
  sfixed32: scalar('sfixed32', Wire.fixed32, (reader) => reader.buffer.readInt32LE(reader.take(4))),
  fixed64: scalar('fixed64', Wire.fixed64, (reader) => exactInteger(reader.buffer.readBigUInt64LE(reader.take(8)))),
  sfixed64: scalar('sfixed64', Wire.fixed64, (reader) => exactInteger(reader.buffer.readBigInt64LE(reader.take(8)))),
  bool: scalar('bool', Wire.varint, (reader) => reader.uint64() !== 0, false),
  string: scalar('string', Wire.block, (reader) => reader.text(), ''),
  bytes: scalar('bytes', Wire.block, (reader) => reader.bytes(), Buffer.alloc(0)),
} as const
