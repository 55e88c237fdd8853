import type * as Protobuf from 'protobufjs'
import { asBuffer } from '../../../base/message/bytes.ts'
import { loadPackage } from '../../../base/platform/load-package.ts'
import { exactInteger, FormatError, shortFloat, utf8Of } from '../decoded.ts'

export const Wire = { varint: 0, fixed64: 1, block: 2, group: 3, fixed32: 5 } as const

/** A payload has only the wire type of a field, which several types of a schema share. */
export const wireNames: ReadonlyMap<number, string> = new Map([
  [Wire.varint, 'an integer, bool or enum'],
  [Wire.fixed64, 'a double or fixed64'],
  [Wire.block, 'a string, bytes, message or packed list'],
  [Wire.group, 'a group'],
  [Wire.fixed32, 'a float or fixed32'],
])

let library: typeof Protobuf | undefined

/** The part of protobufjs that reads payloads. */
export const wireLibrary = (): typeof Protobuf => (library ??= loadPackage('protobufjs/minimal') as typeof Protobuf)

/** The library's errors for an invalid encoding are plain ones. */
export function wireError(error: unknown): FormatError {
  if (error instanceof FormatError) return error
  return new FormatError(error instanceof RangeError ? 'it is truncated inside a field' : (error as Error).message)
}

/** Limits reading to the next block. @returns the `len` to restore after it */
export function enterBlock(reader: Protobuf.Reader): number {
  const [outer, size] = [reader.len, reader.size()]
  if (size > outer - reader.pos) throw new RangeError('index out of range')
  reader.len = reader.pos + size
  return outer
}

export function readText(
  reader: Protobuf.Reader,
  decode: (bytes: Buffer, start: number, end: number) => string,
): string {
  const size = reader.size()
  return decode(asBuffer(reader.buf), reader.pos, reader.skip(size).pos)
}

export function signed64(value: number | bigint): number | bigint {
  return typeof value === 'number' ? value : exactInteger(BigInt.asIntN(64, value))
}

function fromLong({ low, high, unsigned }: Protobuf.Long): number | bigint {
  const upper = unsigned ? high >>> 0 : high
  const value = upper * 2 ** 32 + (low >>> 0)
  return Number.isSafeInteger(value) ? value : (BigInt(upper) << 32n) + BigInt(low >>> 0)
}

type ScalarValue = number | bigint | boolean | string | Buffer

export interface ScalarType {
  readonly name: string
  readonly wire: number
  readonly zero: ScalarValue
  readonly read: (reader: Protobuf.Reader) => ScalarValue
}

function scalar(name: string, wire: number, read: ScalarType['read'], zero: ScalarValue = 0): ScalarType {
  return { name, wire, read, zero }
}

export const scalarTypes = {
  double: scalar('double', Wire.fixed64, (reader) => reader.double()),
  float: scalar('float', Wire.fixed32, (reader) => shortFloat(reader.float())),
  int32: scalar('int32', Wire.varint, (reader) => reader.int32()),
  uint32: scalar('uint32', Wire.varint, (reader) => reader.uint32()),
  sint32: scalar('sint32', Wire.varint, (reader) => reader.sint32()),
  int64: scalar('int64', Wire.varint, (reader) => fromLong(reader.int64())),
  uint64: scalar('uint64', Wire.varint, (reader) => fromLong(reader.uint64())),
  sint64: scalar('sint64', Wire.varint, (reader) => fromLong(reader.sint64())),
  fixed32: scalar('fixed32', Wire.fixed32, (reader) => reader.fixed32()),
  sfixed32: scalar('sfixed32', Wire.fixed32, (reader) => reader.sfixed32()),
  fixed64: scalar('fixed64', Wire.fixed64, (reader) => fromLong(reader.fixed64())),
  sfixed64: scalar('sfixed64', Wire.fixed64, (reader) => fromLong(reader.sfixed64())),
  bool: scalar('bool', Wire.varint, (reader) => reader.bool(), false),
  string: scalar('string', Wire.block, (reader) => readText(reader, utf8Of), ''),
  bytes: scalar('bytes', Wire.block, (reader) => asBuffer(reader.bytes()), Buffer.alloc(0)),
} as const
