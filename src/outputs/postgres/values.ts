// Values as the text that the input function of a column's type reads. PostgreSQL checks them.

import { isUtf8 } from 'node:buffer'
import { conversionText } from './conversion-text.ts'
import { typeOfValue } from '../../payloads/formats/value-type.ts'
import { asBuffer } from '../../base/message/bytes.ts'
import { type Instant, isInYearRange, parseTime } from '../../base/platform/text/parse-time.ts'
import type { TimeZone } from '../../base/platform/text/time-zone.ts'
import type { Expression, Value } from '../../payloads/expressions/expression.ts'
import { isList, toJson } from '../../payloads/expressions/json.ts'
import { isNanText, Payload, payloadOf } from '../../payloads/expressions/payload.ts'
import { readPaths } from '../../payloads/expressions/read-paths.ts'
import { type OutputRecord, RecordError, unlessFailing } from '../../payloads/expressions/record.ts'
import { checkZone, instantOf } from '../../payloads/expressions/time-value.ts'
import { type FieldPath, fieldText } from '../proposal/paths.ts'
import { fixedType } from '../proposal/types.ts'
import { extraColumn } from './alter-table.ts'
import { quoted } from './array-literal.ts'
import { type StoredFields, storedFields } from './stored-fields.ts'

/** `zoned`: other types whose texts have times with a zone, such as `timetz`. `unknown`: in a preview without the table. */
type ColumnKind = 'json' | 'jsonb' | 'integer' | 'number' | 'bytes' | 'time' | 'zoned' | 'text' | 'other' | 'unknown'

export interface ColumnType {
  /** As SQL writes it. Undefined in a preview without the table. */
  readonly typeName?: string | undefined
  /** For an array, that of the elements. */
  readonly kind: ColumnKind
  readonly isArray: boolean
  /** It is `timestamptz`, so a local time needs a zone. */
  readonly isInstant?: boolean | undefined
  /** For each field of a composite type or a range: whether it is a timestamp or a date. Null: none is. */
  readonly timeFields?: readonly boolean[] | null | undefined
  /** The database reads `05.12.2026` as a day in May, and nobody has chosen that for the role, the database or the connection. */
  readonly isMonthFirst?: boolean | undefined
}

/** Null: NULL. */
export type Cell = string | null

/** A field that a column reads without `.orValue(null)`. */
export interface NeededField extends FieldPath {
  /** As `fieldText` gives it. */
  readonly text: string
  readonly column: number
}

/** The columns that an output fills. */
export interface RowShape {
  /** Whether all columns that read the payload are NULL in a message's only row, although one is not declared optional. */
  readonly lacksPayload?: (cells: readonly Cell[]) => boolean
  readonly needed?: readonly NeededField[]
  readonly columns: readonly {
    readonly name: string
    /** The type in `CREATE TABLE`. */
    readonly definition: string
    readonly isArrivalTime: boolean
    readonly expression?: Expression
  }[]
  /** The fields that the columns take. Undefined: the output needs no extra column, or fills a column of that name itself. */
  readonly stored?: StoredFields | undefined
  /** @param types one for each column @throws RecordError */
  row(record: OutputRecord, types: readonly ColumnType[]): Cell[]
}

export const defaultShape: RowShape = {
  columns: [
    { name: 'time', definition: 'timestamptz not null', isArrivalTime: true },
    { name: 'topic', definition: 'text not null', isArrivalTime: false },
    { name: 'payload', definition: 'jsonb', isArrivalTime: false },
    { name: 'payload_bytes', definition: 'bytea', isArrivalTime: false },
  ],
  row: (record) =>
    record.decoded ? decodedRow(record, record.decoded.value(record)) : defaultRow(record, payloadOf(record)),
}

/** With the bytes, because decoding leaves out unknown fields. */
function decodedRow(record: OutputRecord, value: Value): Cell[] {
  const json = new Payload(Buffer.from(toJson(value)))
  return defaultRow(record, json).with(3, hexOf(asBuffer(record.message.payload())))
}

/** JSON that needed a repair is also kept as it was published. @param bytes those of `payload`, if the message has others */
export function defaultRow({ message, atMs }: OutputRecord, payload: Payload, bytes?: Uint8Array): Cell[] {
  const found = unlessFailing(() => payload.json('jsonb'))
  const json = found?.fits ? found.json : null
  return [
    timeOf(atMs),
    message.topic.shown,
    json,
    json === null || found!.isRepaired ? hexOf(asBuffer(bytes ?? message.payload())) : null,
  ]
}

const optional = /\.orValue\(\s*null\s*\)\s*$/

/** @param each the expression whose elements become rows */
export function shapeOf(expressions: ReadonlyMap<string, Expression>, each?: string): RowShape {
  const columns = [...expressions].map(([name, expression]) => {
    const source = expression.source.trim()
    const isArrivalTime = source === 'time'
    const definition = fixedType(expression) ?? 'jsonb'
    return { name, expression, definition, isArrivalTime, isPayload: source === 'payload' }
  })
  const stored = storedFields(
    columns.map(({ expression }) => expression.source),
    each,
  )
  const takesAll = stored.payload === 'whole' && (each === undefined || stored.item === 'whole')
  const ofPayload = columns.map(({ expression }) => readPaths(expression.source).some(([root]) => root === 'payload'))
  const isRequired = columns.some(({ expression }, at) => ofPayload[at] && !optional.test(expression.source))
  return {
    columns,
    needed: columns.flatMap(({ expression }, at) => neededBy(expression.source, at)),
    lacksPayload: (cells) =>
      each === undefined && isRequired && cells.every((cell, at) => cell === null || !ofPayload[at]),
    stored: takesAll || columns.some(({ name }) => name.toLowerCase() === extraColumn) ? undefined : stored,
    row: (record, types) =>
      columns.map(({ name, expression, isPayload }, at) => {
        const type = types[at]!
        try {
          const cell = isPayload && payloadCell(record, type)
          if (cell) return cell
          const value = expression.evaluate(record) ?? null
          if (isPayload && isNanText(value)) return null
          return convertedCell(value, expression, type, record.atMs)
        } catch (error) {
          if (!(error instanceof RecordError)) throw error
          throw new RecordError(`column ${name}: ${error.message}`, error.summary && `column ${name}: ${error.summary}`)
        }
      }),
  }
}

function neededBy(source: string, column: number): NeededField[] {
  return (optional.test(source) ? [] : readPaths(source)).flatMap(([root, ...path]) =>
    (root === 'payload' || root === 'item') && path.length > 0
      ? { root, path, text: fieldText({ root, path }), column }
      : [],
  )
}

/** @throws RecordError, with the expression and both types */
function convertedCell(value: Value, { source, timezone }: Expression, type: ColumnType, arrivalMs: number): Cell {
  try {
    if (type.isInstant) for (const one of isList(value) ? value.flat() : [value]) checkZone(one, timezone)
    if (type.timeFields) return cellOf(fieldTimesOf(value, type, timezone, arrivalMs), type)
    const text = cellOf(type.kind === 'time' ? timesOf(value, type.isArray, timezone, arrivalMs) : value, type)
    return text !== null && hasZone(type.kind) ? checkedDates(text, type) : text
  } catch (error) {
    if (!(error instanceof RecordError) || type.typeName === undefined) throw error
    const conversion = conversionText(source, typeOfValue(value), type.typeName)
    throw new RecordError(`${conversion}: ${error.message}`, conversion)
  }
}

/** The payload as it was published, because parsing would round numbers. Undefined: the parsed one is needed. */
function payloadCell(record: OutputRecord, { kind, isArray }: ColumnType): string | undefined {
  const bytes = asBuffer(record.message.payload())
  if (isArray || kind === 'time' || kind === 'integer') return undefined
  if (kind === 'bytes') return hexOf(bytes)
  if (record.decoded) return undefined
  const payload = payloadOf(record)
  const { plainText } = payload
  if (isJson(kind)) return payload.json(kind)?.json ?? toJson(plainText ?? textOf(bytes))
  if (kind !== 'text') return plainText !== undefined && /^-?\d[\d.]*$/.test(plainText) ? plainText : undefined
  if (plainText === undefined) return payload.json('json')?.json
  // Only `text` lacks a byte order mark.
  const hasBom = bytes[0] === 0xef && plainText.length === payload.text!.length
  return hasBom ? textOf(bytes) : plainText
}

const isJson = (kind: ColumnKind): kind is 'json' | 'jsonb' => kind === 'json' || kind === 'jsonb'

/** Without the digits that PostgreSQL reads as a date, such as `260131`, `2026031` and `2026.031`. */
const unixText = /^(?!\d{6,8}$|\d{4}\.\d{3}$)-?\d+(\.\d+)?$/

/** A sensor that has failed reports `nan`. In a column, it would make each sum and average NaN. */
const isNull = (value: Value, kind: ColumnKind): value is null =>
  value === null || Number.isNaN(value) || ((kind === 'number' || kind === 'integer') && isNanText(value))

/**
 * Replaces times by their texts. With a zone, these are local times with their offsets, so that `timestamp` and `date` get the local
 * time. Without one, the database reads texts without an offset itself, in its own zone.
 */
function timesOf(value: Value, isArray: boolean, zone: TimeZone | undefined, arrivalMs: number): Value {
  if (isNull(value, 'time')) return null
  if (isArray && isList(value)) return value.map((item) => timesOf(item, isList(item), zone, arrivalMs))
  if (typeof value === 'string' && isArray) return value
  if (typeof value === 'string' && zone === undefined && !unixText.test(value))
    return isoTimeOf(value, zone, arrivalMs) ?? value
  // Only as a text does a number keep its digits below a millisecond.
  const isFine = typeof value === 'number' && (value > 1e14 || value % 1 !== 0) && unixText.test(String(value))
  return localTimeOf(instantOf(isFine ? String(value) : value, zone, arrivalMs), zone)
}

/** Undefined: the database reads the text. It must not get an offset of another zone, which `timestamp` and `date` ignore. */
function isoTimeOf(text: string, zone: TimeZone | undefined, arrivalMs: number): string | undefined {
  if (text.length > 100 || !/^\s*\d{4}([-/]|\d{4})/.test(text)) return undefined
  const instant = (zone !== undefined || /\d[T\s]\d.*[+-]/i.test(text)) && parseTime(text, zone, arrivalMs)
  return instant && isInYearRange(instant.ms) ? localTimeOf(instant, zone) : undefined
}

/** The same for the fields in a text such as `(a,"2030-01-31 12:00")`. The database reads other forms, such as `infinity`. */
function fieldTimesOf(value: Value, type: ColumnType, zone: TimeZone | undefined, arrivalMs: number): Value {
  if (isList(value)) return value.map((item) => fieldTimesOf(item, type, zone, arrivalMs))
  if (typeof value !== 'string' || !/[)\]]$/.test(value.trim())) return value
  return mapFields(
    value.trim(),
    type.timeFields!,
    (field) => isoTimeOf(field, zone, arrivalMs) ?? withIsoOffsets(checkedDates(field, type)),
  )
}

/** Changes the chosen fields between the brackets of `text`, unless they are NULL. They lose their quotes and backslashes. */
function mapFields(text: string, isChosen: readonly boolean[], change: (field: string) => string): string {
  let changed = text[0]!
  let start = 1
  let isQuoted = false
  for (let at = 1, index = 0; at < text.length && index < isChosen.length; at++) {
    if (text[at] === '\\') at++
    else if (text[at] === '"') isQuoted = !isQuoted
    else if (!isQuoted && (text[at] === ',' || at === text.length - 1)) {
      const field = text.slice(start, at)
      changed += (isChosen[index++] && field !== '' ? `"${change(field.replace(/["\\]/g, ''))}"` : field) + text[at]!
      start = at + 1
    }
  }
  return changed + text.slice(start)
}

export function localTimeOf({ ms, nanos }: Instant, zone: TimeZone | undefined): string {
  if (zone === undefined && nanos === 0) return timeOf(ms)
  const offsetMs = zone?.offsetMs(ms) ?? 0
  const offset = new Date(Math.abs(offsetMs)).toISOString().slice(11, offsetMs % 60_000 === 0 ? 16 : 19)
  const fraction = nanos === 0 ? '' : String(nanos).padStart(6, '0')
  return `${timeOf(ms + offsetMs).slice(0, -1)}${fraction}${offsetMs < 0 ? '-' : '+'}${offset}`
}

function cellOf(value: Value, { kind, isArray }: ColumnType): Cell {
  if (isNull(value, kind)) return null
  if (!isArray) return scalarOf(value, kind)
  return isList(value) ? arrayOf(value, kind) : scalarOf(value, hasZone(kind) ? kind : 'other')
}

function scalarOf(value: NonNullable<Value>, kind: ColumnKind): string {
  if (isJson(kind)) return toJson(value)
  if (value instanceof Uint8Array)
    return kind === 'bytes' || (kind === 'unknown' && !isUtf8(value)) ? hexOf(asBuffer(value)) : textOf(asBuffer(value))
  if (kind === 'bytes') return hexOf(Buffer.from(scalarOf(value, 'text')))
  if (value instanceof Date) return timeOf(value.getTime())
  if (typeof value === 'object') return toJson(value)
  return typeof value === 'string' && hasZone(kind) ? withIsoOffsets(value) : String(value)
}

const hasZone = (kind: ColumnKind): boolean => kind === 'time' || kind === 'zoned'

/** A date with dots usually begins with the day, and one without a century may begin with any of its parts. */
const unorderedDate = /(?<![\d.:])\d\d?\. ?\d\d?\. ?\d{2,4}|(?<![\d/:-])\d\d?([/-])\d\d?\1\d\d(?!\d)/
/** Before a full year, day and month can be in either order, unless the second number is too large for a month. */
const unorderedDayAndMonth = /(?<![\d.:/_+-])\d\d?[ /_-]{1,3}(?:0?\d|1[0-2])[ /_-]{1,3}\d{4}(?!\d)/
/** The clock of a modem (`AT+CCLK`, 3GPP TS 27.007) counts its offset in quarter hours. */
const modemOffset = /\d\/\d\d?,\d\d:\d\d:\d\d([+-](?:0?[1-9]|[1-9]\d))(?![\d:])/

/** @throws RecordError */
function checkedDates(text: string, { isMonthFirst }: ColumnType): string {
  const date = isMonthFirst && (unorderedDate.exec(text) ?? unorderedDayAndMonth.exec(text))?.[0]
  if (date)
    throw new RecordError(
      `the database would read "${date}" month first: use ISO 8601, or name the order (DMY, MDY or YMD), as in alter role current_user set DateStyle = 'ISO, DMY'`,
    )
  const offset = modemOffset.exec(text)?.[1]
  if (offset) throw new RecordError(`the database would read a modem's offset "${offset}" as hours: use ISO 8601`)
  return text
}

/** A month in a date, a zone of the tz database, or one of POSIX with a name for summer time. */
const unambiguous = /^((jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*-|etc\/gmt)|\d[a-z]{3}$/i
/** Here the name shows that the sign is that of POSIX. */
const commonPosixZone = /^(([CEM]ES?T|MSK|[IJK]ST|A[CEW][SD]T|NZ[SD]T)-\d\d?(:30)?|CST-8|[ECMP][SD]T\+0?[4-7])$/i

/**
 * PostgreSQL reads letters with an offset as a zone of POSIX, in which `UTC+02:00` is west of Greenwich, and `GMT+0100` is 100 hours.
 * @throws RecordError
 */
function withIsoOffsets(text: string): string {
  if (!/[a-z][+-]\d/i.test(text)) return text
  const iso = text.replace(/(?<![a-z/])(?:UTC?|GMT|Z|([AP]M))(?=[+-]\d)/gi, '$1 ')
  const zone = iso
    .match(/(?<![a-z/_])[a-z/_]{1,255}[+-]\d[\d:]{0,8}[a-z]{0,3}/gi)
    ?.find((one) => !unambiguous.test(one) && !commonPosixZone.test(one))
  if (zone !== undefined) throw new RecordError(`the zone "${zone}" is ambiguous: give only its name or its offset`)
  return iso
}

function arrayOf(values: readonly Value[], kind: ColumnKind): string {
  const elements = values
    .map((value) => {
      if (isNull(value, kind)) return 'NULL'
      if (isList(value) && !isJson(kind)) return arrayOf(value, kind)
      return quoted(scalarOf(value, kind))
    })
    .join()
  return `{${elements}}`
}

/** Consecutive messages mostly have the same time, and formatting it costs as much as the rest of a row. */
const lastTime = { ms: NaN, text: '' }

function timeOf(ms: number): string {
  if (ms === lastTime.ms) return lastTime.text
  lastTime.ms = ms
  return (lastTime.text = new Date(ms).toISOString())
}

function hexOf(bytes: Buffer): string {
  // The text has twice the size, and strings of V8 are limited.
  if (bytes.length > 120 * 2 ** 20) throw new RecordError('the bytes exceed 120 MiB')
  return `\\x${bytes.toString('hex')}`
}

function textOf(bytes: Buffer): string {
  if (!isUtf8(bytes)) throw new RecordError('the bytes are not UTF-8, so they need a bytea column')
  return bytes.toString()
}
