import { heapCost, maxValueBytes, mayBeIndex, memberBytes, needsMoreHeap, setMember } from '../formats/heap-cost.ts'
import type { Value } from './expression.ts'
import { LargeObject, manyKeys } from './large-object.ts'
import { addWork, pauseIfDue } from './pausable.ts'

/** Integers with fewer digits are exact as doubles. */
const longDigits = 16
/** The time to convert a `bigint` grows faster than its length. */
const maxDigits = 100
/** Far below the limits of PostgreSQL for levels and digits, which depend on its settings. */
const jsonbLimit = 1000
/** V8 shares a hidden class between objects with the same keys, but only for so many keys and classes. */
const sharing = { keys: 16, classes: 500 }
const tokensPerStep = 1024
const charactersPerPiece = 32_768
/** In place of a character: the white space continues. */
const moreSpace = -1

const numberToken = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y
/** As C, Python, JavaScript and Arduino print them. */
const nonFiniteToken = /[+-]?(?:nan|inf(?:inity)?|ovf)\b/iy
const literals = new Map<number, boolean | null>([
  [0x74, true],
  [0x66, false],
  [0x6e, null],
])

/** The second half of a surrogate pair is at this place, as it is or escaped. */
const endsPair = (text: string, at: number): boolean =>
  /^(?:[\udc00-\udfff]|\\u[dD][c-fC-F])/.test(text.slice(at, at + 4))

export class JsonSyntaxError extends Error {}

export class JsonLimitError extends Error {}

/** A sequence of keys, with those that have followed it. */
type KeySequence = Map<string, KeySequence>

/** What is made of the text. For `jsonb`, characters outside of ASCII are not escaped, as a database in SQL_ASCII needs it. */
export type JsonGoal = 'value' | 'json' | 'jsonb'

interface OpenContainer {
  /** The code of `]` or `}`. */
  readonly closer: number
  /** The members that were read, if it is a map. */
  value: Record<string, Value> | LargeObject | undefined
  /** Where its elements or keys begin in `#members`. */
  readonly start: number
  key: string
  /** Undefined: its keys need memory of their own. */
  sequence: KeySequence | undefined
}

/** Without values, all levels can share two objects. */
const opened = (closer: number): OpenContainer => ({ closer, value: undefined, start: 0, key: '', sequence: undefined })
const [unbuiltList, unbuiltMap] = [opened(0x5d), opened(0x7d)]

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
  readonly #limitBytes: number
  #heldBytes = 0
  readonly #noKeys: KeySequence | undefined
  #sequences = 0
  readonly #open: OpenContainer[] = []
  /**
   * The elements of all open lists, and the keys of small maps. So each list is allocated once and has no spare capacity. After the `null`, V8 stores no list as plain
   * doubles, all of which it would convert in one turn when other code reads them.
   */
  readonly #members: Value[] = [null]
  #at = 0
  /** `member`: the first one of a container, or its end. */
  #expects: 'value' | 'member' | 'key' | 'colon' | 'separator' | 'nothing' = 'value'
  /** The text before `#copied`, with its replacements. */
  readonly #pieces: string[] = []
  readonly #replaced: string[] = []
  #copied = 0
  #json: string | undefined = undefined
  /** The beginning of a long string, whose quote is at `start`. */
  #partial: { readonly start: number; readonly value: string } | undefined = undefined

  constructor(text: string, goal: JsonGoal, maxDepth = Infinity, limitBytes = maxValueBytes) {
    this.#text = text
    this.#goal = goal
    this.#maxDepth = maxDepth
    this.#limitBytes = limitBytes
    // A short text fits even if all its keys are new.
    this.#noKeys = text.length * heapCost.newKey > limitBytes ? new Map() : undefined
  }

  /** Valid JSON: the text as it is written, with `null` for `nan` and `inf`. */
  get json(): string {
    return (this.#json ??= [...this.#pieces.splice(0), this.#text.slice(this.#copied)].join(''))
  }

  /** Continues after a pause. @throws JsonSyntaxError or JsonLimitError */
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
    if (code === moreSpace) return true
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
      this.#expects = 'colon'
    } else if (this.#expects === 'colon') {
      if (code !== 0x3a) throw this.#unexpected()
      this.#at++
      this.#expects = 'value'
    } else if (this.#expects === 'member' && code !== open.closer) {
      this.#expects = open.closer === 0x7d ? 'key' : 'value'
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
        ? {
            closer: code + 2,
            value: isMap ? {} : undefined,
            start: this.#members.length,
            key: '',
            sequence: this.#noKeys,
          }
        : isMap
          ? unbuiltMap
          : unbuiltList,
    )
    if (depth > this.#maxDepth) throw new JsonLimitError(`JSON with more than ${this.#maxDepth} levels ${notParsed}`)
    if (depth > this.depth) this.depth = depth
    if (depth > jsonbLimit) this.fitsJsonb = false
    this.#at++
    this.#expects = 'member'
  }

  #close(): void {
    const { value, start } = this.#open.pop()!
    this.#at++
    if (this.#goal !== 'value') return this.#add(null)
    addWork(8)
    this.#hold(heapCost.object)
    const members = this.#members.splice(start)
    this.#add(value instanceof LargeObject ? value.view() : (value ?? members))
  }

  #add(member: Value): void {
    this.#expects = 'separator'
    const open = this.#open[this.#open.length - 1]
    if (open === undefined) return void (this.value = member)
    if (this.#goal !== 'value') return
    const { value, key } = open
    this.#hold(memberBytes(member) + (value === undefined ? 0 : this.#keyBytes(open)))
    if (value === undefined) return void this.#members.push(member)
    addWork(8)
    if (value instanceof LargeObject) return value.set(key, member)
    setMember(value, key, member)
    if (this.#members.push(key) - open.start < manyKeys) return
    const large = (open.value = new LargeObject())
    for (const name of this.#members.splice(open.start) as string[]) large.set(name, value[name]!)
    addWork(4 * manyKeys)
  }

  #keyBytes(open: OpenContainer): number {
    const { key, sequence, start } = open
    open.sequence = sequence?.get(key)
    if (open.sequence !== undefined) return 0
    const isShared = sequence !== undefined && !mayBeIndex(key) && this.#members.length - start < sharing.keys
    if (isShared && this.#sequences++ < sharing.classes) sequence.set(key, (open.sequence = new Map()))
    return heapCost.newKey + 2 * key.length
  }

  #hold(bytes: number): void {
    this.#heldBytes += bytes
    if (this.#heldBytes > this.#limitBytes)
      throw new JsonLimitError(`the JSON ${notParsed}: ${needsMoreHeap(this.#limitBytes)}`)
  }

  #scalar(code: number): Value {
    const start = this.#at
    const literal = literals.get(code)
    if (literal !== undefined && this.#text.startsWith(String(literal), start)) {
      this.#at += String(literal).length
      return literal
    }
    if (this.#match(numberToken)) {
      const token = this.#text.slice(start, this.#at)
      if (this.#goal !== 'value') {
        if (token.length > jsonbLimit || (token.length > 5 && /e[+-]?\d{4}/i.test(token))) this.fitsJsonb = false
        return null
      }
      const value = Number(token)
      const isLong = token.length >= longDigits && token.length <= maxDigits && !/[.e]/i.test(token)
      return isLong && !Number.isSafeInteger(value) ? BigInt(token) : value
    }
    if (!this.#match(nonFiniteToken)) throw this.#unexpected()
    addWork(4)
    this.isRepaired = true
    if (this.#goal !== 'value') this.#replace(start, 'null')
    return /inf/i.test(this.#text.slice(start, this.#at)) ? (code === 0x2d ? -Infinity : Infinity) : NaN
  }

  /** Undefined: it has read one piece of a long string. */
  #string(): string | undefined {
    const text = this.#text
    const partial = this.#partial
    const start = partial?.start ?? this.#at++
    const from = this.#at
    let hasEscapes = false
    let hasUnicodeEscapes = false
    let at = from
    for (
      let code = text.charCodeAt(at);
      code !== 0x22 && (at - from < charactersPerPiece || (at - from < charactersPerPiece + 12 && endsPair(text, at)));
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
      throw new JsonSyntaxError(`the string at character ${start + 1} has an invalid escape`)
    }
    this.#at = at
    if (this.#goal === 'jsonb' && hasUnicodeEscapes) {
      addWork(10 + value.length / 2)
      if (/[\0\p{Cs}]/u.test(value)) this.fitsJsonb = false
      else if (/[^\0-\x7f]/.test(value)) this.#replace(from, JSON.stringify(value).slice(1, -1))
    }
    if (partial !== undefined && this.#goal === 'value') value = partial.value + value
    const isComplete = text.charCodeAt(at) === 0x22
    this.#partial = isComplete ? undefined : { start, value }
    if (!isComplete) return undefined
    this.#at++
    return value
  }

  #match(token: RegExp): boolean {
    token.lastIndex = this.#at
    const isFound = token.test(this.#text)
    if (isFound) this.#at = token.lastIndex
    return isFound
  }

  #replace(start: number, replacement: string): void {
    this.#replaced.push(this.#text.slice(this.#copied, start), replacement)
    this.#copied = this.#at
  }

  /** @returns the next character, `moreSpace`, or NaN at the end */
  #skipSpace(): number {
    for (const end = this.#at + charactersPerPiece; this.#at < end; this.#at++) {
      const code = this.#text.charCodeAt(this.#at)
      if (code !== 0x20 && code !== 0x0a && code !== 0x0d && code !== 0x09) return code
    }
    return moreSpace
  }

  #unexpected(at = this.#at): JsonSyntaxError {
    return new JsonSyntaxError(
      at >= this.#text.length ? 'unexpected end of input' : `unexpected character at position ${at + 1}`,
    )
  }
}

/** In each error for JSON that is above a limit. */
export const notParsed = 'is not parsed'
