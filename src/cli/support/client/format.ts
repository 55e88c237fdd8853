import strftime from 'strftime'
import { parseJson } from '../../../base/util/attempt.ts'
import { compactJson } from './json-text.ts'
import { userProperties, type ReceivedMessage } from './message.ts'
import { conversions } from './strftime.ts'
import { flagName } from '../../../admin/api/units.ts'

// mosquitto_sub's -F: `%t %p\n`. It is parsed once into parts: literal texts, and fields of the message.

/** Formats a message. Undefined: the payload is not what the part needs, such as JSON. */
type FormatField = (message: ReceivedMessage) => string | Buffer | undefined

interface FormatPart {
  readonly format: FormatField
  /** Whether it has text from clients. */
  readonly isFromClient: boolean
  /** The letter after %; undefined for other parts. */
  readonly field?: string
}

/** A parsed format. */
export interface Format {
  readonly parts: readonly FormatPart[]
}

/** What the payload must be for a field, whose part is undefined otherwise. */
export const payloadNeeds: Record<string, string> = {
  J: 'valid JSON',
  f: 'a 4-byte floating-point number',
  d: 'an 8-byte floating-point number',
}

const property =
  (name: string): FormatField =>
  ({ packet }) => {
    const value = (packet.properties as Record<string, unknown> | undefined)?.[name]
    if (Buffer.isBuffer(value)) return value
    if (typeof value === 'boolean') return value ? '1' : '0'
    return Array.isArray(value) ? value.join(' ') : ((value as string | number | undefined)?.toString() ?? '')
  }

const fields: Record<string, FormatField> = {
  t: ({ topic }) => topic,
  p: ({ payload }) => payload,
  q: ({ packet }) => String(packet.qos),
  r: ({ packet }) => (packet.retain ? '1' : '0'),
  l: ({ payload }) => String(payload.length),
  m: ({ packet }) => String(packet.messageId ?? 0),
  x: ({ payload }) => payload.toString('hex'),
  X: ({ payload }) => payload.toString('hex').toUpperCase(),
  I: ({ at }) => strftime('%FT%T%z', at),
  U: ({ at }) => strftime('%s.%L000000', at),
  j: (message) =>
    jsonRecord(message, message.payload.length === 0 ? 'null' : JSON.stringify(message.payload.toString())),
  J: (message) => {
    const payload = message.payload.length === 0 ? 'null' : message.payload.toString()
    return parseJson(payload) !== undefined ? jsonRecord(message, compactJson(payload)) : undefined
  },
  A: property('topicAlias'),
  C: property('contentType'),
  D: property('correlationData'),
  E: property('messageExpiryInterval'),
  F: property('payloadFormatIndicator'),
  P: (message) =>
    userProperties(message)
      .map(([name, value]) => `${name}:${value}`)
      .join(' '),
  R: property('responseTopic'),
  S: property('subscriptionIdentifier'),
  f: float(4, 6),
  d: float(8, 6),
}
const clientFields = new Set('tpjJCDPR')
// The fields for which mosquitto_sub supports the flag 0, a width, and a maximum width.
const zeroPadded = new Set('AEFdflmSxX')
const padding = new Set('ACEFIdflmpRStxX')
const truncated = new Set('CIRt')

const escapes: Record<string, string> = {
  '\\': '\\',
  '0': '\0',
  a: '\x07',
  e: '\x1b',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
}

// A field: flags, width, precision with a separator for hexadecimal digits, and letter.
const piece = /%([-0]*)([0-9]*)(?:\.([0-9]+)([ -/:-@[-`{-~](?=[xX]))?)?(.)|@(.)|\\(.)|[^%@\\]+|(.)/gsu

/** Parses a format. @throws Error that names the unknown part */
export function parseFormat(text: string): Format {
  const parts: FormatPart[] = []
  const fixed = (literal: string): void => void parts.push({ format: () => literal, isFromClient: false })
  for (const [source, flags = '', width, precision, separator, field, timeField, escape, trailing] of text.matchAll(
    piece,
  )) {
    if (trailing !== undefined) throw new Error(`"${trailing}" at the end is incomplete`)
    if (escape !== undefined) fixed(lookUp(escapes, escape, source))
    else if (timeField === '@') fixed('@')
    else if (timeField !== undefined) {
      const format = lookUp(conversions, timeField, source)
      parts.push({ format: ({ at }) => format(at), isFromClient: false })
    } else if (field === '%') fixed('%')
    else if (field !== undefined) {
      const maxWidth = precision === undefined ? undefined : Number(precision)
      const format =
        maxWidth === undefined ? lookUp(fields, field, source) : withPrecision(field, maxWidth, separator, source)
      const fit = padded(
        padding.has(field) ? Number(width) : 0,
        truncated.has(field) && maxWidth !== undefined ? maxWidth : Infinity,
        flags.includes('-'),
        flags.includes('0') && zeroPadded.has(field),
      )
      const hasWidth = width || maxWidth !== undefined
      const isFromClient = clientFields.has(field)
      parts.push({ format: hasWidth ? (message) => fit(format(message)) : format, isFromClient, field })
    } else fixed(source)
  }
  return { parts }
}

/** A field with a precision, which is a number of decimals, or the length of groups of hexadecimal digits. */
function withPrecision(field: string, precision: number, separator = ' ', source: string): FormatField {
  const format = lookUp(fields, field, source)
  if (field === 'f' || field === 'd') return float(field === 'f' ? 4 : 8, precision)
  if ((field !== 'x' && field !== 'X') || precision === 0) return format
  return (message) => {
    const digits = format(message) as string
    const groups = Array.from({ length: Math.ceil(digits.length / precision) }, (_, at) =>
      digits.slice(at * precision, (at + 1) * precision),
    )
    return groups.join(separator)
  }
}

function float(bytes: 4 | 8, decimals: number): FormatField {
  return ({ payload }) => {
    if (payload.length !== bytes) return undefined
    return (bytes === 4 ? payload.readFloatLE() : payload.readDoubleLE()).toFixed(decimals)
  }
}

function lookUp<T>(table: Record<string, T>, key: string, source: string): T {
  const entry = Object.hasOwn(table, key) ? table[key] : undefined
  if (entry === undefined) throw new Error(`"${source}" is unknown`)
  return entry
}

// Payloads without padding stay bytes, because they may not be UTF-8.
function padded(
  minWidth: number,
  maxWidth: number,
  left: boolean,
  zero: boolean,
): (value: string | Buffer | undefined) => string | Buffer | undefined {
  return (value) => {
    if (value === undefined || (value.length >= minWidth && value.length <= maxWidth)) return value
    const text = value.toString().slice(0, maxWidth)
    return left ? text.padEnd(minWidth) : text.padStart(minWidth, zero ? '0' : ' ')
  }
}

function jsonRecord(message: ReceivedMessage, payload: string): string {
  const { topic, packet, at } = message
  const properties = Object.entries(packet.properties ?? {}).flatMap(([key, value]) => {
    // mosquitto_sub leaves these out.
    if (key === 'topicAlias' || key === 'subscriptionIdentifier') return []
    const name = flagName(key)
    if (key === 'userProperties') return [[name, Object.fromEntries(userProperties(message))]]
    return [[name, Buffer.isBuffer(value) ? value.toString() : typeof value === 'boolean' ? Number(value) : value]]
  })
  const head = {
    tst: strftime('%FT%T.%L000%z', at),
    topic,
    qos: packet.qos,
    retain: packet.retain ? 1 : 0,
    payloadlen: message.payload.length,
    mid: packet.messageId || undefined,
    properties: properties.length > 0 ? (Object.fromEntries(properties) as object) : undefined,
  }
  return `${JSON.stringify(head).slice(0, -1)},"payload":${payload}}`
}
