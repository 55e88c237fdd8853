// Line protocol from a message is parsed and written again. So it can neither break the other points of a request, nor mean something
// else in another version of InfluxDB.

import { maxElements, type Splitter } from '../../payloads/expressions/each.ts'
import { type Expression, whyNoValue } from '../../payloads/expressions/expression.ts'
import { NothingToSend, RecordError } from '../../payloads/expressions/record.ts'
import { type Field, fieldOf } from './line-protocol.ts'
import { portable } from '../../payloads/formats/portable.ts'

const nsPerUnit = { ns: 1n, us: 1000n, ms: 1_000_000n, s: 1_000_000_000n }
export type Precision = keyof typeof nsPerUnit

/** The names and tags are without escapes. */
interface ParsedLine {
  readonly measurement: string
  readonly tags: Map<string, string>
  readonly fields: Map<string, Field>
  /** Unix nanoseconds. */
  readonly time: bigint | undefined
}

/** InfluxDB has this limit for a text and for the key of a series. A line is parsed in one step. */
const maxLineLength = 4 * 65_536
const maxMembers = 1000
const maxNs = 2n ** 63n - 2n
const yearNs = 365n * 86_400n * nsPerUnit.s

/** The key of a line is its number. */
export const linesOf = portable('linesOf', (expression: Expression): Splitter => {
  return {
    noun: 'line',
    source: expression.source,
    entries(record) {
      const text = expression.evaluate(record)
      if (text === undefined) throw new RecordError(`lines: ${whyNoValue(expression, record)}`)
      if (typeof text !== 'string') throw new RecordError(`lines: ${expression.source} is not a string`)
      return split(text)
    },
  }
})

// A text field can contain a line feed, and begins only after the first space.
const linePattern = /[ \t]*(?:#[^\n]*|(?:\\[^\n]|[^ \n])*(?:\\[^\n]|="(?:\\[^]|[^"\\])*"|[^\n])*)/y

function* split(text: string): Generator<[bigint, string]> {
  for (let at = 0, number = 1n; at < text.length; number++) {
    if (number > maxElements) throw new RecordError(`the message has more than ${maxElements} lines`)
    linePattern.lastIndex = 0
    const [line] = linePattern.exec(text.slice(at, at + maxLineLength + 1))!
    if (line.length > maxLineLength) throw new RecordError(`line ${number} has more than ${maxLineLength} characters`)
    at += line.length + 1
    yield [number, line]
  }
}

const measurementPattern = /(?:\\.|[^, \\])+/sy
const tagPattern = /,((?:\\.|[^,= \\])+)=((?:\\.|[^,= \\])+)/sy
const fieldPattern = /((?:\\.|[^,= \\])+)=("(?:\\.|[^"\\])*"|[^, ]*)/sy
const spaces = / +/y
const comma = /,/y
const end = /(?: +(-?\d{1,19}))?$/y

/** @throws RecordError */
export function parseLine(written: string, precision: Precision): ParsedLine {
  // Some devices send the zero byte that ends a text in C.
  const line = (written.endsWith('\0') ? written.slice(0, -1) : written).trim()
  if (line === '' || line.startsWith('#')) throw new NothingToSend('the message has only empty lines and comments')
  let at = 0
  const take = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = at
    const found = pattern.exec(line)
    if (found) at = pattern.lastIndex
    return found
  }
  const need = (pattern: RegExp, what: string): RegExpExecArray => {
    const found = take(pattern)
    if (found) return found
    throw new RecordError(`invalid line protocol: ${what} must follow at column ${at + 1}`)
  }
  const measurement = need(measurementPattern, 'a measurement')[0].replace(/\\([, ])/g, '$1')
  const tags = new Map<string, string>()
  while (line[at] === ',') {
    const [, name, value] = need(tagPattern, 'a tag like name=value')
    addOnce(tags, 'tag', unescaped(name!), unescaped(value!))
  }
  need(spaces, 'a space and a field')
  const fields = new Map<string, Field>()
  do {
    const [, escapedName, value] = need(fieldPattern, 'a field like name=1.5')
    const name = unescaped(escapedName!)
    // As printf writes a missing reading.
    if (!/^-?nan$/i.test(value!)) addOnce(fields, 'field', name, parseField(name, value!))
  } while (take(comma))
  const digits = need(end, 'a whole number for the time, or the end of the line,')[1]
  const time = digits === undefined ? undefined : BigInt(digits) * nsPerUnit[precision]
  if (time !== undefined && (time > maxNs || time < -maxNs))
    throw new RecordError(`the time is not between the years 1678 and 2262 with precision: ${precision}`)
  if (Number(digits) >= 1e9 && time! < yearNs)
    throw new RecordError(`the time is in 1970 with precision: ${precision}, so it probably has a larger unit`)
  return { measurement, tags, fields, time }
}

const unescaped = (name: string): string => name.replace(/\\([,= ])/g, '$1')

function addOnce<T>(map: Map<string, T>, what: string, name: string, value: T): void {
  if (name === 'time') throw new RecordError(`InfluxDB does not allow a ${what} named "time"`)
  if (map.has(name)) throw new RecordError(`it has the ${what} ${JSON.stringify(name.slice(0, 100))} twice`)
  if (map.set(name, value).size > maxMembers) throw new RecordError(`it has more than ${maxMembers} ${what}s`)
}

function parseField(name: string, text: string): Field {
  if (/^"(?:\\.|[^"\\])*"$/s.test(text)) return fieldOf(name, text.slice(1, -1).replace(/\\(["\\])/g, '$1'), false)
  if (/^-?\d{1,20}i$/.test(text)) return fieldOf(name, BigInt(text.slice(0, -1)), true)
  if (/^\d{1,20}u$/.test(text) && BigInt(text.slice(0, -1)) < 2n ** 64n)
    return { kind: 'number', text: `${BigInt(text.slice(0, -1))}u` }
  if (/^-?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(text)) return fieldOf(name, Number(text), false)
  if (/^(t|T|true|True|TRUE|f|F|false|False|FALSE)$/.test(text)) return fieldOf(name, /^t/i.test(text), false)
  throw new RecordError(
    `the field ${JSON.stringify(name.slice(0, 100))} is not a number, boolean or double-quoted string`,
  )
}
