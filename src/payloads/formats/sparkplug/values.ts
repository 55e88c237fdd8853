import { type Decoded, exactInteger, FormatError, shortFloat, type ValueBudget, withoutFinalZeros } from '../decoded.ts'
import { signed64 } from '../protobuf/wire.ts'
import type { SentValue } from './schema.ts'
import { textOf } from './texts.ts'
import { dateTimeOf } from './times.ts'

/** Undefined: the field for this type is missing. */
export function plainValue(type: string, sent: SentValue): Decoded | undefined {
  // Libraries disagree on the field for UInt32.
  const integer = sent.int ?? sent.long
  switch (type) {
    case 'Int8':
      return integer && signed(integer, 8, type)
    case 'Int16':
      return integer && signed(integer, 16, type)
    case 'Int32':
      return integer && signed(integer, 32, type)
    case 'Int64':
      return sent.long === undefined ? (sent.int! < 2 ** 31 ? sent.int : undefined) : signed64(sent.long)
    case 'UInt8':
      return integer && (signed(integer, 8, type) >>> 0) % 2 ** 8
    case 'UInt16':
      return integer && (signed(integer, 16, type) >>> 0) % 2 ** 16
    case 'UInt32':
      return integer && (signed(integer, 32, type) >>> 0) % 2 ** 32
    case 'UInt64':
      return integer
    case 'DateTime':
      return sent.long === undefined ? undefined : dateTimeOf(signed64(sent.long))
    case 'Float':
    case 'Double':
      return sent.float ?? sent.double
    case 'Boolean':
      return sent.boolean
    case 'String':
    case 'Text':
    case 'UUID':
      return sent.string && withoutFinalZeros(sent.string)
    case 'Bytes':
    case 'File':
      return sent.bytes
    default:
      return undefined
  }
}

/** The fields for a value, with their names in the specification. */
const valueFields: readonly (readonly [keyof SentValue, string])[] = [
  ['int', 'an int_value'],
  ['long', 'a long_value'],
  ['float', 'a float_value'],
  ['double', 'a double_value'],
  ['boolean', 'a boolean_value'],
  ['string', 'a string_value'],
  ['bytes', 'a bytes_value'],
  ['dataSet', 'a dataset_value'],
  ['template', 'a template_value'],
]

/** For a value that is in the field of another data type. */
export function typeMismatch(type: string, sent: SentValue): FormatError {
  const [, found = 'another value'] = valueFields.find(([field]) => sent[field] !== undefined) ?? []
  const text = `the data type is ${type}, but the payload has ${found}`
  return new FormatError(text, text)
}

/** Libraries send a negative number as its two's complement in its own width, or in that of the field. */
function signed(sent: number | bigint, bits: number, type: string): number {
  const whole = Number(signed64(sent))
  const value = (whole << (32 - bits)) >> (32 - bits)
  if (whole === value || whole === value >>> 0 || (value < 0 && whole === value + 2 ** bits)) return value
  throw new FormatError(`the integer ${sent} is not a valid ${type}`, `an integer is out of the range of ${type}`)
}

const elements = new Map<string, readonly [bytes: number, read: (bytes: Buffer, at: number) => Decoded]>([
  ['Int8Array', [1, (bytes, at) => bytes.readInt8(at)]],
  ['Int16Array', [2, (bytes, at) => bytes.readInt16LE(at)]],
  ['Int32Array', [4, (bytes, at) => bytes.readInt32LE(at)]],
  ['Int64Array', [8, (bytes, at) => exactInteger(bytes.readBigInt64LE(at))]],
  ['UInt8Array', [1, (bytes, at) => bytes.readUInt8(at)]],
  ['UInt16Array', [2, (bytes, at) => bytes.readUInt16LE(at)]],
  ['UInt32Array', [4, (bytes, at) => bytes.readUInt32LE(at)]],
  ['UInt64Array', [8, (bytes, at) => exactInteger(bytes.readBigUInt64LE(at))]],
  ['FloatArray', [4, (bytes, at) => shortFloat(bytes.readFloatLE(at))]],
  ['DoubleArray', [8, (bytes, at) => bytes.readDoubleLE(at)]],
  ['DateTimeArray', [8, (bytes, at) => dateTimeOf(bytes.readBigInt64LE(at))]],
])

export function arrayValue(type: string, bytes: Buffer, budget: ValueBudget): Decoded[] {
  const list: Decoded[] = []
  for (const element of bytes.length === 0 ? [] : elementsIn(type, bytes)) {
    list.push(budget.member(element))
    budget.spend()
  }
  return list
}

function* elementsIn(type: string, bytes: Buffer): Generator<Decoded> {
  const check = (isWhole: boolean): void => {
    if (!isWhole) throw new FormatError(`its ${type} ends inside an element`)
  }
  if (type === 'BooleanArray') {
    const count = bytes.length < 4 ? Infinity : bytes.readUInt32LE(0)
    check(count <= 8 * (bytes.length - 4))
    const reversal = beginsAtLowestBit(bytes, count) ? 7 : 0
    for (let at = 0; at < count; at++) yield (bytes[4 + (at >> 3)]! & (0x80 >> ((at & 7) ^ reversal))) !== 0
  } else if (type === 'StringArray') {
    check(bytes.at(-1) === 0)
    for (let at = 0; at < bytes.length; at++) yield textOf(bytes, at, (at = bytes.indexOf(0, at)))
  } else {
    const [size, read] = elements.get(type)!
    check(bytes.length % size === 0)
    for (let at = 0; at < bytes.length; at += size) yield read(bytes, at)
  }
}

/**
 * The specification begins at the highest bit, and old versions of Tahu's Python packer at the lowest. Both fill the last byte with
 * zeros, so that byte may fit only one of them. With up to four elements it always does.
 * @throws FormatError for a longer array in the order of Python, so that it is noticed: other values of it would be read wrongly
 */
function beginsAtLowestBit(bytes: Buffer, count: number): boolean {
  const used = count % 8
  const last = used === 0 ? 0 : bytes[4 + (count >> 3)]!
  const isReversed = (last & (0xff >> used)) !== 0 && last >> used === 0
  if (isReversed && count > 4)
    throw new FormatError('its BooleanArray begins at the lowest bit, but must begin at the highest')
  return isReversed
}
