import { copyBytes } from '../../base/message/bytes.ts'
import {
  type FirstArrival,
  noOrigin,
  type Origin,
  type OriginParts,
  partDefaults,
  type PublisherFacts,
  publisherFactsIn,
} from '../../base/message/origin.ts'
import { assert } from '../../base/message/reason.ts'
import { attempt } from '../../base/util/attempt.ts'
import type { WillSource } from '../../mqtt/packets.ts'
import { CorruptRecordError, RecordReader, RecordWriter } from './codec.ts'

// The encoding of an `Origin`, on disk and between nodes:
//
//   origin   length varint · 0xff · field…
//   field    tag varint · length varint · value
//
// A field with its default value is left out, and a reader skips tags that it does not know. So a new field needs neither a new
// store format nor a new wire version, as long as an older node may ignore it.

type Fields<Facts> = { readonly [Name in keyof Facts]: Field<NonNullable<Facts[Name]>> }

// Each tag is on disk, and is never reused. A new field takes the highest tag of both tables plus one.
const fields: Fields<Omit<Origin, keyof OriginParts>> = {
  client: text(1),
  user: text(2),
  aboutUser: text(3),
  output: text(4),
  partitioned: texts(6),
  firstArrival: arrival(7),
  retainedOwner: text(8),
  wasRetained: flag(9),
  isDeletion: flag(10),
  isRetainOnly: flag(11),
  isOutdated: flag(12),
  isUnretained: flag(13),
  refusedBy: texts(21),
  fingerprint: text(27),
  willVerdict: text(28),
  isBacklog: flag(29),
}

/** The encoding is flat: a decoded origin has a part if one of the part's tags is present. */
const partFields: { readonly [Part in keyof OriginParts]: Fields<NonNullable<OriginParts[Part]>> } = {
  amqp: {
    properties: bytes(15),
    firstExchange: text(16),
    hasDeaths: flag(20),
    routingKeys: texts(22),
    earlierTopics: texts(23),
    isOfDelayedExchange: flag(24),
  },
  kafka: { isCopy: flag(14), isTransactionMarker: flag(25) },
  sparkplug: { birth: text(5) },
  command: { latestMs: float(26) },
}

/** Formats before 10 have a text in place of the origin, and no text in UTF-8 contains this byte. */
const firstByte = 0xff

export function writeOrigin(writer: RecordWriter, origin: Origin): void {
  if (origin !== lastOrigin) encode(origin)
  writer.block(lastBytes.buffer, 0, lastBytes.at)
}

/**
 * @param readOlder reads the text that older formats have in this place, and what follows it
 * @throws CorruptRecordError
 */
export function readOrigin(reader: RecordReader, readOlder: (text: string, reader: RecordReader) => Origin): Origin {
  const start = reader.skipBlock()
  const { buffer, at: end } = reader
  if (!isOrigin(buffer, start, end)) return readOlder(buffer.toString('utf8', start, end), reader)
  if (!isLast(buffer, start, end)) decode(buffer, start, end)
  return lastOrigin
}

/** Writes the facts about the client of a will as an origin, so that they have the same tags. */
export function writePublisherFacts(writer: RecordWriter, facts: PublisherFacts, source: WillFacts): void {
  const { fingerprint, grant, wasDenied } = source
  const willVerdict = grant || wasDenied ? JSON.stringify({ grant, wasDenied }) : undefined
  writeOrigin(writer, { ...noOrigin, ...facts, fingerprint, willVerdict })
}

type WillFacts = Pick<WillSource, 'fingerprint' | 'grant' | 'wasDenied'>

/** @throws CorruptRecordError */
export function readPublisherFacts(reader: RecordReader): { facts: PublisherFacts } & WillFacts {
  const origin = readOrigin(reader, refuseText)
  const { fingerprint, willVerdict } = origin
  return {
    facts: publisherFactsIn(origin),
    ...(fingerprint !== undefined && { fingerprint }),
    ...(willVerdict !== undefined && parseWillVerdict(willVerdict)),
  }
}

function parseWillVerdict(json: string): WillFacts {
  const { grant, wasDenied } = attempt(() => JSON.parse(json) as WillFacts | null) ?? {}
  if (wasDenied === true) return { wasDenied }
  const { groups = [], granted = 0 } = grant ?? {}
  if (grant && Array.isArray(groups) && groups.every((group) => typeof group === 'string') && Number.isInteger(granted))
    return { grant: { groups: grant.groups, granted: grant.granted } }
  throw new CorruptRecordError('the verdict of a will is not valid')
}

function refuseText(): never {
  throw new CorruptRecordError('the facts about a publisher are not an origin')
}

/** Whether the content of a block is an origin, and not a text. */
export function isOrigin(bytes: Uint8Array, start: number, end: number): boolean {
  return start < end && bytes[start] === firstByte
}

// Messages come in runs from one client, and each is written and read several times. So the last origin is kept in both forms.
let lastOrigin = noOrigin
const lastBytes = new RecordWriter()
lastBytes.u8(firstByte)

/** An origin or one of its parts. */
type Values = Record<string, unknown>

interface Row {
  /** Undefined: a field of the origin itself. */
  readonly part: keyof OriginParts | undefined
  readonly name: string
  readonly field: Field<unknown>
  readonly defaultValue: unknown
}

function rowsOf(part: Row['part'], table: Record<string, Field<unknown>>, defaults: object): Row[] {
  return Object.entries(table).map(([name, field]) => ({ part, name, field, defaultValue: (defaults as Values)[name] }))
}

const partNames = Object.keys(partFields) as (keyof OriginParts)[]
/** In the order in which they are written. */
const rows = [
  ...rowsOf(undefined, fields, noOrigin),
  ...partNames.flatMap((part) => rowsOf(part, partFields[part], partDefaults[part])),
].toSorted((a, b) => a.field.tag - b.field.tag)
const rowOfTag = new Map(rows.map((row) => [row.field.tag, row]))
assert(rowOfTag.size === rows.length, 'two fields of an origin have one tag')
const fieldReader = new RecordReader()
const valueReader = new RecordReader()
const listWriter = new RecordWriter()

function encode(origin: Origin): void {
  lastBytes.clear()
  lastBytes.u8(firstByte)
  for (const { part, name, field, defaultValue } of rows) {
    const values: object | undefined = part === undefined ? origin : origin[part]
    if (values === undefined) continue
    const value = (values as Values)[name]
    if (value === defaultValue) continue
    lastBytes.varint(field.tag)
    field.write(lastBytes, value)
  }
  lastOrigin = origin
}

function decode(bytes: Buffer, start: number, end: number): void {
  const origin: Record<keyof Origin, unknown> = { ...noOrigin }
  const reader = fieldReader.over(bytes, start + 1, end)
  while (reader.left > 0) {
    const row = rowOfTag.get(reader.varint())
    const valueStart = reader.skipBlock()
    if (row === undefined) continue
    const { part, name, field } = row
    const values = (part === undefined ? origin : (origin[part] ??= { ...partDefaults[part] })) as Values
    values[name] = field.read(valueReader.over(bytes, valueStart, reader.at))
  }
  lastBytes.clear()
  lastBytes.bytes(bytes, start, end)
  lastOrigin = origin as Origin
}

function isLast(bytes: Buffer, start: number, end: number): boolean {
  const { buffer, at: length } = lastBytes
  if (end - start !== length) return false
  for (let i = 0; i < length; i++) if (buffer[i] !== bytes[start + i]) return false
  return true
}

// ── types of fields ──────────────────────────────────────────────────────────────────────────────────────────────

interface Field<Value> {
  readonly tag: number
  /** Writes the length and the value. */
  write(writer: RecordWriter, value: Value): void
  /** @param reader ends with the value */
  read(reader: RecordReader): Value
}

function text(tag: number): Field<string> {
  return {
    tag,
    write: (writer, value) => writer.text(value),
    read: ({ buffer, at, end }) => buffer.toString('utf8', at, end),
  }
}

function bytes(tag: number): Field<Uint8Array> {
  return {
    tag,
    write: (writer, value) => writer.block(value, 0, value.length),
    read: ({ buffer, at, end }) => copyBytes(buffer, at, end),
  }
}

/** Its default must be false. */
function flag(tag: number): Field<boolean> {
  return { tag, write: (writer) => writer.varint(0), read: () => true }
}

function float(tag: number): Field<number> {
  return {
    tag,
    write(writer, value) {
      writer.varint(Float64Array.BYTES_PER_ELEMENT)
      writer.f64(value)
    },
    read: (reader) => reader.f64(),
  }
}

function texts(tag: number): Field<readonly string[]> {
  return {
    tag,
    write(writer, values) {
      listWriter.clear()
      for (const value of values) listWriter.text(value)
      writer.block(listWriter.buffer, 0, listWriter.at)
    },
    read(reader) {
      const values: string[] = []
      while (reader.left > 0) values.push(reader.text())
      return values
    },
  }
}

function arrival(tag: number): Field<FirstArrival> {
  return {
    tag,
    write(writer, { atMs, offset }) {
      writer.varint(2 * Float64Array.BYTES_PER_ELEMENT)
      writer.f64(atMs)
      writer.f64(offset)
    },
    read: (reader) => ({ atMs: reader.f64(), offset: reader.f64() }),
  }
}
