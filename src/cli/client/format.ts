import { compactJson } from './json-text.ts'
import { userProperties, type ReceivedMessage } from './message.ts'
import { conversions, several } from './strftime.ts'

// mosquitto_sub's -F: `%t %p\n`. Parsed once into parts; a part is a fixed text, or makes one out of each message.

/** Formats a message. Undefined: the payload is not what the part needs, such as JSON. */
type Make = (message: ReceivedMessage) => string | Buffer | undefined

interface FormatPart {
  readonly make: Make
  /** Whether it has text from clients. */
  readonly foreign: boolean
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
  f: 'a floating point number of 4 bytes',
  d: 'a floating point number of 8 bytes',
}

const property =
  (name: string): Make =>
  ({ packet }) => {
    const value = (packet.properties as Record<string, unknown> | undefined)?.[name]
    if (Buffer.isBuffer(value)) return value
    if (typeof value === 'boolean') return value ? '1' : '0'
    return Array.isArray(value) ? value.join(' ') : ((value as string | number | undefined)?.toString() ?? '')
  }

const fields: Record<string, Make> = {
  t: ({ topic }) => topic,
  p: ({ payload }) => payload,
  q: ({ packet }) => String(packet.qos),
  r: ({ packet }) => (packet.retain ? '1' : '0'),
  l: ({ payload }) => String(payload.length),
  m: ({ packet }) => String(packet.messageId ?? 0),
  x: ({ payload }) => payload.toString('hex'),
  X: ({ payload }) => payload.toString('hex').toUpperCase(),
  I: ({ at }) => `${several('F', '', at)}T${several('T z', '', at)}`,
  U: ({ at }) => several('s N', '.', at),
  j: (message) => record(message, message.payload.length === 0 ? 'null' : JSON.stringify(message.payload.toString())),
  J: (message) => {
    const payload = message.payload.length === 0 ? 'null' : message.payload.toString()
    return isJson(payload) ? record(message, compactJson(payload)) : undefined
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
const chosenByClient = new Set('tpjJCDPR')
// What mosquitto_sub pads with zeros, pads at all, and cuts.
const zeroPadded = new Set('AEFdflmSxX')
const wide = new Set('ACEFIdflmpRStxX')
const cut = new Set('CIRt')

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
  const fixed = (literal: string): void => void parts.push({ make: () => literal, foreign: false })
  for (const [whole, flags = '', width, precision, separator, field, timeField, escape, trailing] of text.matchAll(
    piece,
  )) {
    if (trailing !== undefined) throw new Error(`"${trailing}" at the end is incomplete`)
    if (escape !== undefined) fixed(found(escapes, escape, whole))
    else if (timeField === '@') fixed('@')
    else if (timeField !== undefined) {
      const format = found(conversions, timeField, whole)
      parts.push({ make: ({ at }) => format(at), foreign: false })
    } else if (field === '%') fixed('%')
    else if (field !== undefined) {
      const most = precision === undefined ? undefined : Number(precision)
      const make = most === undefined ? found(fields, field, whole) : precise(field, most, separator, whole)
      const fit = padded(
        wide.has(field) ? Number(width) : 0,
        cut.has(field) && most !== undefined ? most : Infinity,
        flags.includes('-'),
        flags.includes('0') && zeroPadded.has(field),
      )
      const shaped = width || most !== undefined
      const foreign = chosenByClient.has(field)
      parts.push({ make: shaped ? (message) => fit(make(message)) : make, foreign, field })
    } else fixed(whole)
  }
  return { parts }
}

/** A field with a precision, which is a number of decimals, or the length of groups of hexadecimal digits. */
function precise(field: string, precision: number, separator = ' ', whole: string): Make {
  const make = found(fields, field, whole)
  if (field === 'f' || field === 'd') return float(field === 'f' ? 4 : 8, precision)
  if ((field !== 'x' && field !== 'X') || precision === 0) return make
  return (message) => {
    const digits = make(message) as string
    const groups = Array.from({ length: Math.ceil(digits.length / precision) }, (_, at) =>
      digits.slice(at * precision, (at + 1) * precision),
    )
    return groups.join(separator)
  }
}

function float(bytes: 4 | 8, decimals: number): Make {
  return ({ payload }) => {
    if (payload.length !== bytes) return undefined
    return (bytes === 4 ? payload.readFloatLE() : payload.readDoubleLE()).toFixed(decimals)
  }
}

function found<T>(table: Record<string, T>, key: string, whole: string): T {
  const entry = Object.hasOwn(table, key) ? table[key] : undefined
  if (entry === undefined) throw new Error(`"${whole}" is unknown`)
  return entry
}

// Payloads without padding stay bytes, because they may not be UTF-8.
function padded(
  least: number,
  most: number,
  left: boolean,
  zero: boolean,
): (value: string | Buffer | undefined) => string | Buffer | undefined {
  return (value) => {
    if (value === undefined || (value.length >= least && value.length <= most)) return value
    const text = value.toString().slice(0, most)
    return left ? text.padEnd(least) : text.padStart(least, zero ? '0' : ' ')
  }
}

// mosquitto_sub's names, in the order in which the properties came.
const recorded = new Map([
  ['contentType', 'content-type'],
  ['userProperties', 'user-properties'],
  ['correlationData', 'correlation-data'],
  ['responseTopic', 'response-topic'],
  ['payloadFormatIndicator', 'payload-format-indicator'],
  ['messageExpiryInterval', 'message-expiry-interval'],
])

function record(message: ReceivedMessage, payload: string): string {
  const { topic, packet, at } = message
  const properties = Object.entries(packet.properties ?? {}).flatMap(([key, value]) => {
    const name = recorded.get(key)
    if (name === undefined) return []
    if (key === 'userProperties') return [[name, Object.fromEntries(userProperties(message))]]
    return [[name, Buffer.isBuffer(value) ? value.toString() : typeof value === 'boolean' ? Number(value) : value]]
  })
  const head = {
    tst: `${several('F', '', at)}T${several('T', '', at)}.${several('N', '', at).slice(0, 6)}${several('z', '', at)}`,
    topic,
    qos: packet.qos,
    retain: packet.retain ? 1 : 0,
    payloadlen: message.payload.length,
    mid: packet.messageId || undefined,
    properties: properties.length > 0 ? (Object.fromEntries(properties) as object) : undefined,
  }
  return `${JSON.stringify(head).slice(0, -1)},"payload":${payload}}`
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}
