import type { Value } from './expression.ts'
import { addWork, pauseIfDue } from './pausable.ts'

/** Integers with fewer digits are exact as doubles. */
const longDigits = 16
/** The time to convert a `bigint` grows faster than its length. */
const maxDigits = 100
/** Far below the limits of PostgreSQL for levels and digits, which depend on its settings. */
const jsonbLimit = 1000
const tokensPerStep = 1024
const charactersPerPiece = 32_768
/** An object of V8 that is much larger takes up to 100 ms to grow, or to list its keys. A `Map` does not. */
const manyKeys = 2000

const numberToken = /-?(?:0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?/y
/** As C, Python, JavaScript and Arduino print them. */
const nonFiniteToken = /[+-]?(?:nan|inf(?:inity)?|ovf)\b/iy
const literals = new Map<number, boolean | null>([
  [0x74, true],
  [0x66, false],
  [0x6e, null],
])

const listedKeys = new WeakMap<object, readonly string[]>()

/** As `Object.keys`, but takes no time for a large object of a payload. */
export function keysIn(map: object): readonly string[] {
  return listedKeys.get(map) ?? Object.keys(map)
}

/** A read-only object whose members are in a map. */
function objectOver(members: ReadonlyMap<string | symbol, Value>, keys: readonly string[]): Value {
  const object = new Proxy(Object.create(null) as Record<string, Value>, {
    get: (_, key) => members.get(key),
    has: (_, key) => members.has(key),
    ownKeys: () => keys,
    getOwnPropertyDescriptor: (_, key) =>
      members.has(key) ? { value: members.get(key), enumerable: true, configurable: true } : undefined,
  })
  listedKeys.set(object, keys)
  return object
}

export class JsonSyntaxError extends Error {}

export class JsonDepthError extends Error {}

/** What is made of the text. For `jsonb`, characters outside of ASCII are not escaped, as a database in SQL_ASCII needs it. */
export type JsonGoal = 'value' | 'json' | 'jsonb'

interface OpenContainer {
  /** The code of `]` or `}`. */
  readonly closer: number
  value: Value[] | Record<string, Value> | Map<string, Value> | undefined
  readonly keys: string[] | undefined
  key: string
}

/** Without values, all levels can share two objects. */
const unbuilt = (closer: number): OpenContainer => ({ closer, value: undefined, keys: undefined, key: '' })
const [unbuiltList, unbuiltMap] = [unbuilt(0x5d), unbuilt(0x7d)]

/** Reads JSON. Unlike `JSON.parse`, it can pause, keeps long integers exact, and accepts `nan` and `inf`. */
export class JsonReader {
  /** With the goal `value`. */
  value: Value = null
  /** The most levels. */
  depth = 0
  /** With the goal `jsonb`: that type refuses `\u0000`, half a surrogate pair, numbers beyond `numeric`, and deep nesting. */
  fitsJsonb = true
  /** It has `nan` or `inf`. */
  isRepaired = false
  readonly #text: string
  readonly #goal: JsonGoal
  readonly #maxDepth: number
  readonly #open: OpenContainer[] = []
  #at = 0
  #expects: 'value' | 'key' | 'separator' | 'nothing' = 'value'
  /** The text before `#copied`, with its replacements. */
  readonly #pieces: string[] = []
  readonly #replaced: string[] = []
  #copied = 0
  /** The beginning of a long string, whose quote is at `start`. */
  #partial: { readonly start: number; readonly value: string; readonly hasUnicodeEscapes: boolean } | undefined =
    undefined

  constructor(text: string, goal: JsonGoal, maxDepth = Infinity) {
    this.#text = text
    this.#goal = goal
    this.#maxDepth = maxDepth
  }

  /** Valid JSON: the text as it is written, with `null` for `nan` and `inf`. */
  get json(): string {
    return this.#copied === 0 ? this.#text : this.#pieces.join('') + this.#text.slice(this.#copied)
  }

  /** Continues after a pause. @throws JsonSyntaxError or JsonDepthError */
  read(): void {
    while (this.#expects !== 'nothing') {
      const start = this.#at
      let tokens = 0
      while (tokens++ < tokensPerStep && this.#at - start < charactersPerPiece && this.#token());
      if (this.#replaced.length > 0) this.#pieces.push(this.#replaced.splice(0).join(''))
      addWork(tokens * 2 + (this.#at - start) / 8)
      pauseIfDue()
    }
  }

  /** False: the text is complete. */
  #token(): boolean {
    const code = this.#partial === undefined ? this.#skipSpace() : 0x22
    const open = this.#open[this.#open.length - 1]
    if (this.#expects === 'value') this.#readValue(code)
    else if (open === undefined) {
      if (this.#at < this.#text.length) throw this.#unexpected()
      this.#expects = 'nothing'
      return false
    } else if (this.#expects === 'key') {
      if (code !== 0x22) throw this.#unexpected()
      const key = this.#string()
      if (key === undefined) return true
      open.key = key
      if (this.#skipSpace() !== 0x3a) throw this.#unexpected()
      this.#at++
      this.#expects = 'value'
    } else if (code === 0x2c) {
      this.#at++
      this.#expects = open.closer === 0x7d ? 'key' : 'value'
    } else if (code === open.closer) this.#close()
    else throw this.#unexpected()
    return true
  }

  #readValue(code: number): void {
    if (code === 0x22) {
      const text = this.#string()
      return text === undefined ? undefined : this.#add(text)
    }
    if (code !== 0x5b && code !== 0x7b) return this.#add(this.#scalar(code))
    const isMap = code === 0x7b
    const depth = this.#open.push(
      this.#goal === 'value'
        ? { closer: code + 2, value: isMap ? {} : [], keys: isMap ? [] : undefined, key: '' }
        : isMap
          ? unbuiltMap
          : unbuiltList,
    )
    if (depth > this.#maxDepth) throw new JsonDepthError()
    if (depth > this.depth) this.depth = depth
    if (depth > jsonbLimit) this.fitsJsonb = false
    this.#at++
    if (this.#skipSpace() === code + 2) this.#close()
    else this.#expects = isMap ? 'key' : 'value'
  }

  #close(): void {
    const { value, keys } = this.#open.pop()!
    this.#at++
    if (value instanceof Map) return this.#add(objectOver(value, keys!))
    // A list that has grown by `push` has room for 16 more elements.
    this.#add(Array.isArray(value) && value.length > 0 && value.length < 16 ? value.slice() : (value ?? null))
  }

  #add(member: Value): void {
    this.#expects = 'separator'
    const open = this.#open[this.#open.length - 1]
    if (open === undefined) return void (this.value = member)
    const { value, keys, key } = open
    if (value === undefined) return
    if (Array.isArray(value)) return void value.push(member)
    if (value instanceof Map) {
      if (value.set(key, member).size > keys!.length) keys!.push(key)
      return
    }
    if (!Object.hasOwn(value, key)) keys!.push(key)
    if (key !== '__proto__') value[key] = member
    else Object.defineProperty(value, key, { value: member, enumerable: true, writable: true, configurable: true })
    if (keys!.length === manyKeys) open.value = new Map(Object.entries(value))
  }

  #scalar(code: number): Value {
    const start = this.#at
    const literal = literals.get(code)
    if (literal !== undefined && this.#text.startsWith(String(literal), start)) {
      this.#at += String(literal).length
      return literal
    }
    const number = this.#match(numberToken)
    if (number !== null) {
      const [token, fraction, exponent] = number
      if (token.length > jsonbLimit || /\d{4}/.test(exponent ?? '')) this.fitsJsonb = false
      if (this.#goal !== 'value') return null
      const value = Number(token)
      const isLong = token.length >= longDigits && token.length <= maxDigits && !fraction && !exponent
      return isLong && !Number.isSafeInteger(value) ? BigInt(token) : value
    }
    const [token] = this.#match(nonFiniteToken) ?? []
    if (token === undefined) throw this.#unexpected()
    this.isRepaired = true
    if (this.#goal !== 'value') this.#replace(start, 'null')
    return /inf/i.test(token) ? (code === 0x2d ? -Infinity : Infinity) : NaN
  }

  /** Undefined: it has read one piece of a long string. */
  #string(): string | undefined {
    const text = this.#text
    const partial = this.#partial
    const start = partial?.start ?? this.#at++
    const from = this.#at
    let hasEscapes = false
    let hasUnicodeEscapes = partial?.hasUnicodeEscapes ?? false
    let at = from
    for (
      let code = text.charCodeAt(at);
      code !== 0x22 && at - from < charactersPerPiece;
      code = text.charCodeAt(++at)
    ) {
      if (!(code >= 0x20)) throw this.#unexpected(at)
      if (code !== 0x5c) continue
      hasEscapes = true
      if (text.charCodeAt(++at) !== 0x75) continue
      hasUnicodeEscapes = true
      at += 4
    }
    let value = text.slice(from, at)
    try {
      if (hasEscapes) value = JSON.parse(`"${value}"`) as string
    } catch {
      throw new JsonSyntaxError(`the text at character ${start + 1} has an invalid escape`)
    }
    if (partial !== undefined) value = partial.value + value
    const isComplete = text.charCodeAt(at) === 0x22
    this.#partial = isComplete ? undefined : { start, value, hasUnicodeEscapes }
    this.#at = isComplete ? at + 1 : at
    if (!isComplete) return undefined
    if (this.#goal !== 'jsonb' || !hasUnicodeEscapes) return value
    if (/[\0\p{Cs}]/u.test(value)) this.fitsJsonb = false
    else if (/[^\0-\x7f]/.test(value)) this.#replace(start, JSON.stringify(value))
    return value
  }

  #match(token: RegExp): RegExpExecArray | null {
    token.lastIndex = this.#at
    const found = token.exec(this.#text)
    if (found !== null) this.#at = token.lastIndex
    return found
  }

  #replace(start: number, replacement: string): void {
    this.#replaced.push(this.#text.slice(this.#copied, start), replacement)
    this.#copied = this.#at
  }

  /** @returns the next character, or NaN at the end */
  #skipSpace(): number {
    for (; ; this.#at++) {
      const code = this.#text.charCodeAt(this.#at)
      if (code !== 0x20 && code !== 0x0a && code !== 0x0d && code !== 0x09) return code
    }
  }

  #unexpected(at = this.#at): JsonSyntaxError {
    return new JsonSyntaxError(at >= this.#text.length ? 'it ends too early' : `character ${at + 1} is not expected`)
  }
}
