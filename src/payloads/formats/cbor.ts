// CBOR (RFC 8949). cborg reads the tokens. Its `decode` rejects strings in chunks, has no limit for depth or memory, and does not
// name the field in an error.

import type { Token, Tokenizer } from 'cborg'
import { asBuffer } from '../../base/message/bytes.ts'
import { loadModule } from '../../base/platform/load-package.ts'
import { parseTime } from '../../base/platform/text/parse-time.ts'
import {
  checkDepth,
  checkKeyCount,
  dateOf,
  type Decoded,
  type DecodedMap,
  exactInteger,
  FormatError,
  quoted,
  shortFloat,
  utf8Of,
  type ValueBudget,
} from './decoded.ts'
import { inField } from './field-error.ts'
import { heapCost } from './heap-cost.ts'
import { typeOfValue } from './value-type.ts'

const Initial = { byteChunks: 0x5f, textChunks: 0x7f, float32: 0xfa, end: 0xff } as const
const Tag = { timeText: 0, unixTime: 1, bignum: 2, negativeBignum: 3, decimal: 4, selfDescribed: 55_799 } as const
const maxBignumBytes = 64
/** The most digits of an integer with 64 bits. */
const maxIntegerDigits = 20
/** For each known tag: the type of its value, and what else the value needs. */
const tagContents: ReadonlyMap<number | bigint, readonly [type: string, need: string]> = new Map([
  [Tag.timeText, ['text', 'a valid time string like 2030-01-31T12:00:00Z']],
  [Tag.unixTime, ['integer', 'a number of Unix seconds in the years 1 to 9999']],
  [Tag.bignum, ['bytes', `at most ${maxBignumBytes} bytes`]],
  [Tag.negativeBignum, ['bytes', `at most ${maxBignumBytes} bytes`]],
  [Tag.decimal, ['list', 'a list of two integers']],
])

/** Loads the library. */
export function cborDecoder(): (bytes: Buffer, budget: ValueBudget) => Decoded {
  const library = loadModule('cborg', 'cborg.js') as { Tokenizer: typeof Tokenizer }
  const options = { allowBigInt: true, coerceUndefinedToNull: true, retainStringBytes: true }
  return (bytes, budget) => {
    const tokens = new library.Tokenizer(bytes, options)
    const value = new CborReader(tokens, budget).item(0)
    if (!tokens.done()) throw new FormatError(`more data follows after byte ${tokens.pos()}`)
    return value
  }
}

class CborReader {
  readonly #tokens: Tokenizer
  readonly #budget: ValueBudget

  constructor(tokens: Tokenizer, budget: ValueBudget) {
    this.#tokens = tokens
    this.#budget = budget
  }

  item(depth: number): Decoded {
    checkDepth(depth)
    this.#budget.spend()
    if (this.#takes(Initial.byteChunks)) return this.#chunks('bytes')
    if (this.#takes(Initial.textChunks)) return utf8Of(this.#chunks('string'))
    const isFloat32 = this.#tokens.data[this.#tokens.pos()] === Initial.float32
    const token = this.#next()
    switch (token.type.name) {
      case 'array': {
        this.#budget.hold(heapCost.container)
        const list: Decoded[] = []
        try {
          while (this.#hasMore(list.length, token)) list.push(this.#budget.member(this.item(depth + 1)))
        } catch (error) {
          throw inField(error, list.length)
        }
        return list
      }
      case 'map':
        return this.#map(token, depth)
      case 'tag':
        this.#budget.hold(heapCost.object)
        return tagged(token.value as number | bigint, this.#budget.member(this.item(depth + 1)))
      case 'string':
        return utf8Of(bytesOf(token))
      case 'break':
        throw new FormatError(`unexpected break code at byte ${this.#tokens.pos()}`)
      default:
        return isFloat32 ? float32(token.value as number) : (token.value as Decoded)
    }
  }

  #map(token: Token, depth: number): DecodedMap {
    const map = this.#budget.emptyMap()
    for (let count = 0; this.#hasMore(count, token);) {
      checkKeyCount(++count)
      const key = this.#budget.member(keyText(this.item(depth + 1)))
      if (key in map) throw new FormatError(`a map has the key ${quoted(key)} twice`)
      try {
        this.#budget.set(map, key, this.#budget.member(this.item(depth + 1)))
      } catch (error) {
        throw inField(error, key)
      }
    }
    return map
  }

  #chunks(type: 'bytes' | 'string'): Buffer {
    const chunks: Buffer[] = []
    while (!this.#takes(Initial.end)) {
      const token = this.#next()
      if (token.type.name !== type) throw typeMismatch(`a chunk of a string needs the type ${type}`, token.type.name)
      chunks.push(this.#budget.member(bytesOf(token)))
      this.#budget.spend(8)
    }
    return Buffer.concat(chunks)
  }

  #hasMore(count: number, head: Token): boolean {
    return head.value === Infinity ? !this.#takes(Initial.end) : count < head.value
  }

  #takes(initial: number): boolean {
    if (this.#tokens.data[this.#tokens.pos()] !== initial) return false
    this.#tokens._pos++
    return true
  }

  #next(): Token {
    try {
      return this.#tokens.next()
    } catch (error) {
      throw new FormatError((error as Error).message.replace('CBOR decode error: ', ''))
    }
  }
}

function bytesOf(token: Token): Buffer {
  return token.value === '' ? Buffer.alloc(0) : asBuffer(token.byteValue ?? (token.value as Uint8Array))
}

function typeMismatch(need: string, found: string): FormatError {
  const text = `${need}, but the payload has the type ${found}`
  return new FormatError(text, text)
}

function keyText(key: Decoded): string {
  if (key instanceof Uint8Array) return asBuffer(key).toString('base64')
  if (typeof key === 'object') throw typeMismatch('a key must be a string, number, boolean or bytes', typeOfValue(key))
  return String(key)
}

const isInteger = (value: unknown): value is number | bigint => typeof value === 'bigint' || Number.isSafeInteger(value)

/** Another tag stays visible, because it may change the meaning of its value. */
function tagged(tag: number | bigint, value: Decoded): Decoded {
  switch (tag) {
    case Tag.selfDescribed:
      return value
    case Tag.timeText: {
      if (typeof value !== 'string' || !/^\d{4}-\d\d-\d\dT[\d:.]{8,30}(Z|[+-]\d\d:\d\d)$/.test(value)) break
      const time = parseTime(value)
      if (time === undefined) break
      return dateOf(time.ms, time.nanos)
    }
    case Tag.unixTime: {
      if (typeof value !== 'number') break
      const micros = Math.round((value - Math.floor(value)) * 1e6)
      return dateOf(Math.floor(value) * 1000 + Math.floor(micros / 1000), (micros % 1000) * 1000)
    }
    case Tag.bignum:
    case Tag.negativeBignum: {
      if (!(value instanceof Uint8Array) || value.length > maxBignumBytes) break
      const magnitude = BigInt(`0x0${asBuffer(value).toString('hex')}`)
      return exactInteger(tag === Tag.bignum ? magnitude : -1n - magnitude)
    }
    case Tag.decimal:
      if (!Array.isArray(value) || value.length !== 2 || !value.every(isInteger)) break
      return decimal(BigInt(value[1]!), BigInt(value[0]!))
    default:
      return { tag, value }
  }
  const [type, content] = tagContents.get(tag) ?? []
  const need = `tag ${tag} needs ${content}`
  throw typeOfValue(value) === type ? new FormatError(need, need) : typeMismatch(need, typeOfValue(value))
}

/** A value that a double would change is an integer or a text, which a `numeric` column reads exactly. */
function decimal(mantissa: bigint, exponent: bigint): number | bigint | string {
  if (mantissa === 0n) return 0
  const digits = String(mantissa < 0n ? -mantissa : mantissa)
  const significant = digits.replace(/0+$/, '')
  const wholeDigits = BigInt(digits.length) + exponent
  if (wholeDigits >= significant.length && wholeDigits <= maxIntegerDigits)
    return exactInteger((mantissa < 0n ? -1n : 1n) * BigInt(significant.padEnd(Number(wholeDigits), '0')))
  const text = `${mantissa}e${exponent}`
  const number = Number(text)
  const [shortest] = Math.abs(number).toExponential().split('e')
  return shortest!.replace('.', '') === significant ? number : text
}

/** Encoders also write a double in 32 bits if that is exact (RFC 8949, 4.1), so a short exact decimal is kept. */
function float32(value: number): number {
  return Number(value.toPrecision(12)) === value ? value : shortFloat(value)
}
