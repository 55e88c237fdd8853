import { compileExpression, type Expression, type Value } from '../expression.ts'
import { isList } from '../json.ts'
import { NothingToSend, type OutputRecord, RecordError, type Sink } from '../sink.ts'
import { instantOf } from '../time-value.ts'
import { type HttpTarget, type Failure, HttpSink } from './http-sink.ts'
import { fieldValueOf, isScalar, measurementOf, nameOf, type Scalar, textOf, timestampOf } from './line-protocol.ts'

/** How a message becomes a point. */
export interface PointSettings {
  readonly measurement: Expression
  readonly tags: ReadonlyMap<string, Expression>
  /** Undefined: those of the payload. */
  readonly fields: ReadonlyMap<string, Expression> | undefined
  readonly integers: ReadonlySet<string>
  /** Undefined: the arrival time. */
  readonly timestamp: Expression | undefined
}

/** Each field of a point repeats the names of its parents, so a payload must not have any number and depth of them. */
const maxFields = 1000
const maxNameLength = 256
const wholePayload = compileExpression('payload')

export function influxdbSink(target: HttpTarget, settings: PointSettings): Sink {
  return new HttpSink(target, {
    part: (record) => ({ content: pointOf(record, settings) }),
    request: (parts) => ({
      headers: { 'content-type': 'text/plain; charset=utf-8' },
      body: Buffer.from(parts.map(({ content }) => content).join('')),
    }),
    failure,
  })
}

/** InfluxDB answers 400 to a bad point and to a bad URL. The first kind of answer quotes the point, so it is recognised first. */
function failure(status: number, text: string): Failure | undefined {
  if (status === 500 && /field type conflict/.test(text)) return 'rejected'
  if (status !== 400) return text.startsWith('{"error":"retention policy not found') ? 'blocked' : undefined
  if (/partial write|unable to parse|parsing failed|type conflict|line protocol/i.test(text)) return 'rejected'
  return !text.startsWith('{') || /\b(database|db|bucket|org|organization)\b/i.test(text) ? 'blocked' : 'rejected'
}

/** An empty payload deletes a retained message, so it is no error if it gives no point. */
function pointOf(record: OutputRecord, settings: PointSettings): string {
  try {
    return lineOf(record, settings)
  } catch (error) {
    if (!(error instanceof RecordError) || record.message.payloadLength > 0) throw error
    throw new NothingToSend('the payload is empty, and gives no point')
  }
}

function lineOf(record: OutputRecord, settings: PointSettings): string {
  let line = measurementOf(labelOf(settings.measurement.evaluate(record), 'the measurement'))
  const tags = new Map<string, string>()
  for (const [name, expression] of settings.tags) {
    const what = `the tag "${name}"`
    const text = labelOf(expression.evaluate(record), what)
    if (text === '') continue
    tags.set(name, text)
    line += `,${nameOf(name, what)}=${nameOf(text, what)}`
  }
  let separator = ' '
  for (const [name, value] of fieldsOf(record, settings.fields, tags)) {
    line += `${separator}${nameOf(name, 'the name of a field')}=${fieldValueOf(name, value, settings.integers.has(name))}`
    separator = ','
  }
  if (separator === ' ') throw new RecordError('the message gives no field, and a point needs one')
  return `${line} ${timestampOf(timeOf(record, settings.timestamp), record.offset)}\n`
}

function labelOf(value: Value | undefined, what: string): string {
  if (value === undefined || value === null) return ''
  if (!isScalar(value)) throw new RecordError(`${what} is a list or map`)
  return textOf(value)
}

function fieldsOf(
  record: OutputRecord,
  given: PointSettings['fields'],
  tags: ReadonlyMap<string, string>,
): Map<string, Scalar> {
  const fields = new Map<string, Scalar>()
  if (given) {
    for (const [name, expression] of given) addField(fields, name, expression.evaluate(record))
    return fields
  }
  if (record.message.payloadLength === 0) return fields
  const payload = wholePayload.evaluate(record) ?? null
  if (payload === null || isScalar(payload) || isList(payload)) {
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

/** Topics with plain payloads of different types share a measurement, so each type has a field of its own. */
const plainNames: Readonly<Record<string, string>> = { number: 'value', bigint: 'value', boolean: 'flag' }

/** Lists and maps give a field for each member. */
function addField(fields: Map<string, Scalar>, name: string, value: Value | undefined): void {
  if (value === undefined || value === null) return
  if (name.length > maxNameLength)
    throw new RecordError(`the name of a field has more than ${maxNameLength} characters`)
  if (isList(value)) value.forEach((member, index) => addField(fields, `${name}_${index}`, member))
  else if (!isScalar(value))
    for (const [key, member] of Object.entries(value)) addField(fields, `${name}_${key}`, member)
  else if (fields.has(name)) throw new RecordError(`the message gives the field ${JSON.stringify(name)} twice`)
  else if (fields.set(name, value).size > maxFields)
    throw new RecordError(`the message gives more than ${maxFields} fields`)
}

/** Unix milliseconds. */
function timeOf(record: OutputRecord, expression: Expression | undefined): number {
  const value = expression?.evaluate(record) ?? null
  return value === null ? record.atMs : instantOf(value, expression!.timezone, record.atMs).ms
}
