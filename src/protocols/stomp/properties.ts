// The headers of SEND as the properties of an AMQP message.
import { maxShortTextBytes } from '../../base/message/amqp/bytes.ts'
import { encodeContentProperties } from '../../base/message/amqp/content-properties.ts'
import { encodeTable } from '../../base/message/amqp/field-table.ts'
import { DeliveryMode } from '../../base/message/amqp/mqtt-properties.ts'
import { groupProperty } from '../../base/message/group.ts'
import { copyBytes } from '../../base/message/bytes.ts'
import { type Headers, protocolError } from './frames.ts'
import { flagOf } from './queue-headers.ts'

/** These headers describe the frame or a delivery, and not the message. */
const frameHeaders = new Set([
  'destination',
  'receipt',
  'transaction',
  'content-length',
  'message-id',
  'subscription',
  'ack',
  'redelivered',
])
/** Unix milliseconds, as Artemis takes them. */
const timeHeaders = ['AMQ_SCHEDULED_TIME', '_AMQ_SCHED_DELIVERY']
const delayHeader = 'AMQ_SCHEDULED_DELAY'
/** The year 2100. */
const maxDueMs = 4_102_444_800_000
/** The longest expiration that AMQP accepts. */
const maxLifetimeMs = 315_360_000_000

/** Whether two frames give their messages the same properties. */
export function haveSameProperties(one: Headers, other: Headers): boolean {
  if (one.size !== other.size) return false
  for (const [name, value] of one) {
    const otherValue = other.get(name)
    if (otherValue !== value && (otherValue === undefined || !frameHeaders.has(name))) return false
  }
  return true
}

/** @param replyQueue replaces the header `reply-to` @returns encoded, in memory of their own @throws MqttError */
export function propertiesOfHeaders(headers: Headers, replyQueue: string | undefined, unixMs: number): Uint8Array {
  const rest = new Map([...headers].filter(([name]) => !frameHeaders.has(name)))
  if (replyQueue !== undefined) rest.set('reply-to', replyQueue)
  const take = (name: string): Buffer | undefined => {
    const value = rest.get(name)
    rest.delete(name)
    return value === undefined ? undefined : shortText(value, `the header ${name}`)
  }
  const properties = {
    contentType: take('content-type'),
    contentEncoding: take('content-encoding'),
    correlationId: take('correlation-id'),
    replyTo: take('reply-to'),
    messageId: take('amqp-message-id'),
    type: take('type'),
    userId: take('user-id'),
    appId: take('app-id'),
    expiration: take('expiration') ?? lifetimeOf(headers, unixMs),
    deliveryMode: flagOf(headers, 'persistent') ? DeliveryMode.persistent : DeliveryMode.transient,
    priority: numberOf(headers, 'priority', 255),
    timestamp: timestampOf(headers.get('timestamp') ?? ''),
  }
  if (properties.timestamp) rest.delete('timestamp')
  rest.delete('persistent')
  rest.delete('priority')
  // A subscriber that passes the message on with its headers must not delay it again.
  for (const name of [delayHeader, ...timeHeaders]) rest.delete(name)
  const group = rest.get('_AMQ_GROUP_ID')
  if (group !== undefined && !rest.has(groupProperty)) rest.set(groupProperty, group)
  for (const name of rest.keys()) shortText(name, 'a header name')
  const encoded = encodeContentProperties({ ...properties, headers: rest.size > 0 ? encodeTable(rest) : undefined })
  return copyBytes(encoded, 0, encoded.length)
}

/** The number in `$delayed/SECONDS/TOPIC`: a delay or a Unix time, rounded up. 0: the message is due. @throws MqttError */
export function delaySecondsOf(headers: Headers, unixMs: number): number {
  const name = timeHeaders.find((one) => headers.has(one))
  if (name === undefined) return Math.ceil((numberOf(headers, delayHeader, maxLifetimeMs) ?? 0) / 1000)
  const dueMs = numberOf(headers, name, maxDueMs)!
  return dueMs <= unixMs ? 0 : Math.ceil(dueMs / 1000)
}

/** ActiveMQ's `expires` is a Unix time, and 0 stands for never. */
function lifetimeOf(headers: Headers, unixMs: number): Buffer | undefined {
  const endMs = numberOf(headers, 'expires', 2 ** 63)
  if (!endMs) return undefined
  return Buffer.from(String(Math.min(Math.max(0, Math.round(endMs - unixMs)), maxLifetimeMs)))
}

/** Any other text stays a header of the application. */
function timestampOf(text: string): Buffer | undefined {
  if (!/^[1-9]\d{0,17}$/.test(text)) return undefined
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64BE(BigInt(text))
  return bytes
}

function numberOf(headers: Headers, name: string, most: number): number | undefined {
  const text = headers.get(name)
  if (text === undefined) return undefined
  if (/^\d+$/.test(text) && Number(text) <= most) return Number(text)
  throw protocolError(`the header ${name} must be a whole number from 0 to ${most}`)
}

function shortText(text: string, what: string): Buffer {
  const bytes = Buffer.from(text)
  if (bytes.length > maxShortTextBytes) throw protocolError(`${what} must not exceed ${maxShortTextBytes} bytes`)
  return bytes
}
