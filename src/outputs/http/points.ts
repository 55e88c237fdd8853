// How a message, an element or a line becomes a point of InfluxDB.

import { compileExpression, type Expression, type Value } from '../../payloads/expressions/expression.ts'
import { isList } from '../../payloads/expressions/json.ts'
import { isNanText } from '../../payloads/expressions/payload.ts'
import { copyOfText } from '../../payloads/expressions/payload-text.ts'
import { NothingToSend, type OutputRecord, RecordError } from '../../payloads/expressions/record.ts'
import { checkZone, instantOf } from '../../payloads/expressions/time-value.ts'
import {
  type Field,
  fieldOf,
  isScalar,
  measurementOf,
  nameOf,
  type Scalar,
  textOf,
  timestampOf,
} from './line-protocol.ts'
import { parseLine, type Precision } from './lines.ts'
import { portable } from '../../payloads/formats/portable.ts'

export interface PointSettings {
  readonly measurement: Expression
  /** Undefined: the topic, and the key of an entry of a map. Lines have their own. */
  readonly tags: ReadonlyMap<string, Expression> | undefined
  /** Undefined: those of the payload or element. */
  readonly fields: ReadonlyMap<string, Expression> | undefined
  readonly integers: ReadonlySet<string>
  /** The name of the output, if that is a tag because other outputs may write to its measurement. */
  readonly output?: string | undefined
  /** Undefined: the arrival time. */
  readonly timestamp: Expression | undefined
  /** Defined if the elements are lines of line protocol. */
  readonly precision: Precision | undefined
}

export interface Point {
  readonly measurement: string
  /** The measurement and the tags, as they are written. */
  readonly series: string
  readonly fields: readonly (Field & { readonly name: string; readonly escapedName: string })[]
  readonly time: string
  /** About the length of its line. */
  readonly bytes: number
}

/** Each field of a point repeats the names of its parents, so a payload must not have any number and depth of them. */
const maxFields = 1000
const maxNameLength = 256
/** Most fields in all points of a message. A field takes far more memory than its text. */
const maxMessageFields = 100_000
const wholePayload = compileExpression('payload')
/** As printf writes one, which JSON does not allow. */
const paddedNumber = /^\s*[+-]?(\d+(\.\d*)?|\.\d+)\s*$/

export const pointConverter = portable(
  'pointConverter',
  (settings: PointSettings) => (record: OutputRecord) => pointOf(record, settings),
)

/** @throws RecordError */
export function pointOf(record: OutputRecord, settings: PointSettings): Point {
  try {
    const point = settings.precision ? linePoint(record, settings, settings.precision) : valuePoint(record, settings)
    if (record.element && count(record, 'fields', point.fields.length) > maxMessageFields)
      throw new RecordError(`the message produces more than ${maxMessageFields} fields`)
    return point
  } catch (error) {
    if (!(error instanceof RecordError) || record.message.payloadLength > 0) throw error
    // An empty payload deletes a retained message.
    throw new NothingToSend('the payload is empty, so it produces no point')
  }
}

function valuePoint(record: OutputRecord, settings: PointSettings): Point {
  const tags = settings.tags ? tagsOf(record, settings.tags) : defaultTags(record)
  const values = valuesOf(record, settings.fields, tags)
  const fields = new Map(
    [...values].map(([name, value]): [string, Field] => {
      const isInteger = settings.integers.has(name)
      if (isInteger || typeof value !== 'bigint' || Number.isSafeInteger(Number(value)))
        return [name, fieldOf(name, value, isInteger)]
      // A float would round it.
      const exact = `${name}_text`
      if (values.has(exact)) throw new RecordError(`the message produces the field ${JSON.stringify(exact)} twice`)
      return [exact, fieldOf(exact, String(value), false)]
    }),
  )
  const measurement = labelOf(settings.measurement.evaluate(record), 'the measurement')
  return assemble(measurement, tags, fields, (series) => {
    const ms = timeOf(record, settings.timestamp)
    const repeats = record.element ? count(record, `${series} ${Math.floor(ms)}`, 1) - 1 : 0
    const time = timestampOf(ms, record.firstOffset ?? record.offset, repeats)
    return { time, repeats, partition: record.partition, output: settings.output }
  })
}

function linePoint(record: OutputRecord, settings: PointSettings, precision: Precision): Point {
  const { measurement, tags, fields, time } = parseLine(record.element!.item as string, precision)
  for (const [name, text] of tagsOf(record, settings.tags ?? new Map())) tags.set(name, text)
  for (const name of fields.keys()) checkName(name)
  const sorted = new Map([...tags].sort(([a], [b]) => (a < b ? -1 : 1)))
  return assemble(measurement, sorted, fields, (series) => {
    if (time !== undefined) return { time: String(time), repeats: 0 }
    // Lines with different fields are one point, as in a request without times.
    const { shared } = record.element!
    const counts = shared.getOrInsertComputed(`${series}\n`, () => new Map()) as Map<string, number>
    const repeats = Math.max(...[...fields.keys()].map((name) => counts.get(name) ?? 0))
    for (const name of fields.keys()) counts.set(name, repeats + 1)
    return {
      time: timestampOf(record.atMs, record.firstOffset ?? record.offset, repeats),
      repeats,
      partition: record.partition,
      output: settings.output,
    }
  })
}

/** Adds to a sum over the elements of a message, and returns it. */
function count({ element }: OutputRecord, key: string, added: number): number {
  const sum = ((element!.shared.get(key) as number | undefined) ?? 0) + added
  element!.shared.set(key, sum)
  return sum
}

function assemble(
  measurement: string,
  tags: ReadonlyMap<string, string>,
  values: ReadonlyMap<string, Field>,
  placeOf: (series: string) => {
    readonly time: string
    readonly repeats: number
    readonly partition?: number | undefined
    readonly output?: string | undefined
  },
): Point {
  if (values.size === 0) throw new NothingToSend('it produces no fields: its values are null')
  measurement = copyOfText(measurement)
  let series = measurementOf(measurement)
  for (const [name, text] of tags) {
    const what = `the tag ${JSON.stringify(name.slice(0, 100))}`
    series += `,${nameOf(name, what)}=${nameOf(text, what)}`
  }
  const { time, repeats, partition = 0, output } = placeOf(series)
  // Another output or partition has the same offsets, and so the same nanoseconds.
  if (output !== undefined) series += `,godwit_output=${nameOf(output, 'the name of the output')}`
  if (partition > 0) series += `,godwit_partition=${partition}`
  // Each nanosecond belongs to some offset, so in the same series this point could replace that of another message.
  if (repeats > 0) series += `,godwit_repeat=${repeats}`
  let bytes = Buffer.byteLength(series) + time.length + 2
  const fields = []
  for (const [given, { kind, text }] of values) {
    const name = copyOfText(given)
    const escapedName = nameOf(name, 'a field name')
    fields.push({ name, escapedName, kind, text })
    bytes += Buffer.byteLength(escapedName) + (kind === 'text' ? Buffer.byteLength(text) : text.length) + 2
  }
  return { measurement, series, fields, time, bytes }
}

function tagsOf(record: OutputRecord, expressions: ReadonlyMap<string, Expression>): Map<string, string> {
  const tags = new Map<string, string>()
  for (const [name, expression] of expressions) {
    const text = labelOf(expression.evaluate(record), `the tag "${name}"`)
    if (text !== '') tags.set(name, text)
  }
  return tags
}

function defaultTags({ message, element }: OutputRecord): Map<string, string> {
  const tags = new Map<string, string>()
  if (typeof element?.key === 'string' && element.key !== '') tags.set('key', element.key)
  return tags.set('topic', message.topic.shown)
}

function labelOf(value: Value | undefined, what: string): string {
  if (value === undefined || value === null) return ''
  if (!isScalar(value)) throw new RecordError(`${what} is a list or map`)
  return textOf(value)
}

function valuesOf(
  record: OutputRecord,
  given: PointSettings['fields'],
  tags: ReadonlyMap<string, string>,
): Map<string, Scalar> {
  const fields = new Map<string, Scalar>()
  if (given) {
    let isFound = false
    for (const [name, expression] of given) {
      const value = expression.evaluate(record)
      isFound ||= value !== undefined
      addField(fields, name, value)
    }
    // The names may be misspelled, so the values are kept as a dead letter.
    if (!isFound && hasValue(contentOf(record)))
      throw new RecordError('it produces no fields, and a point needs at least one')
    return fields
  }
  if (record.message.payloadLength === 0 && !record.element) return fields
  const payload = contentOf(record)
  if (isNanText(payload)) return fields
  if (payload === null || isScalar(payload) || isList(payload)) {
    // The text stays too, because it may be a serial number.
    if (typeof payload === 'string' && payload.length < 100 && paddedNumber.test(payload))
      addField(fields, 'value', Number(payload))
    addField(fields, plainNames[typeof payload] ?? (isList(payload) ? 'value' : 'text'), payload)
    return fields
  }
  for (const [name, value] of Object.entries(payload)) {
    if (value !== null && isScalar(value) && tags.has(name) && tags.get(name) === textOf(value)) continue
    // InfluxDB drops a field named "time", and version 3 refuses one with the name of a tag.
    addField(fields, name === 'time' || tags.has(name) ? `payload_${name}` : name, value)
  }
  return fields
}

function contentOf(record: OutputRecord): Value {
  return record.element ? record.element.item : (wholePayload.evaluate(record) ?? null)
}

function hasValue(value: Value): boolean {
  if (value === null) return false
  if (isScalar(value)) return !Number.isNaN(value)
  return Object.values(value).some(hasValue)
}

/** Topics with plain payloads of different types share a measurement, so each type has a field of its own. */
const plainNames: Readonly<Record<string, string>> = { number: 'value', bigint: 'value', boolean: 'flag' }

/** Lists and maps give a field for each member. */
function addField(fields: Map<string, Scalar>, name: string, value: Value | undefined): void {
  if (value === undefined || value === null || Number.isNaN(value)) return
  checkName(name)
  if (isList(value)) for (const [at, member] of value.entries()) addField(fields, `${name}_${at}`, member)
  else if (!isScalar(value)) for (const key of Object.keys(value)) addField(fields, `${name}_${key}`, value[key])
  else if (fields.has(name)) throw new RecordError(`the message produces the field ${JSON.stringify(name)} twice`)
  else if (fields.set(name, value).size > maxFields)
    throw new RecordError(`the message produces more than ${maxFields} fields`)
}

function checkName(name: string): void {
  if (name.length > maxNameLength) throw new RecordError(`a field name has more than ${maxNameLength} characters`)
}

/** Unix milliseconds. */
function timeOf(record: OutputRecord, expression: Expression | undefined): number {
  const value = expression?.evaluate(record) ?? null
  if (value === null) return record.atMs
  checkZone(value, expression!.timezone)
  return instantOf(value, expression!.timezone, record.atMs).ms
}
