// The header with which a message asks an exchange of the type `x-delayed-message` to route it later.
import { asBuffer, copyBytes } from '../bytes.ts'
import { decodeContentProperties, encodeContentProperties } from './content-properties.ts'
import { EncodedField, encodeTable, type FieldValue, splitTable } from './field-table.ts'

const delayHeader = 'x-delay'
const delayHeaderBytes = Buffer.from(delayHeader)
const decimalTag = 'D'.charCodeAt(0)
/** An unsigned type cannot hold a negative number, so the next larger signed type replaces it. */
const signedTags = new Map([
  ['B', 's'],
  ['u', 'I'],
  ['i', 'l'],
])
/** Ten years, as for `expiration`. */
const maxDelayMs = 315_360_000_000

export const invalidDelay = `the header '${delayHeader}' must be a whole number of milliseconds, at most ${maxDelayMs}`

/** @param headers an encoded table @returns 0: no delay; NaN: see `invalidDelay` */
export function delayMsOf(headers: Buffer | undefined): number {
  if (headers?.includes(delayHeaderBytes) !== true) return 0
  const delayMs = Math.trunc(numberOf(splitTable(headers).get(delayHeader)?.decode()))
  return delayMs > maxDelayMs ? NaN : Math.max(0, delayMs)
}

/** The delay, and the properties for consumers. As in RabbitMQ, the header becomes negative, so that no further exchange delays the message. */
export function spendDelay(sent: Uint8Array): { readonly delayMs: number; readonly amqpProperties: Uint8Array } {
  const properties = decodeContentProperties(sent)
  const delayMs = delayMsOf(properties.headers)
  const fields = splitTable(properties.headers!)
  const headers = new Map<string, FieldValue>(fields).set(delayHeader, negated(fields.get(delayHeader)!))
  const encoded = encodeContentProperties({ ...properties, headers: encodeTable(headers) })
  return { delayMs, amqpProperties: copyBytes(encoded, 0, encoded.length) }
}

/** Keeps the type, because consumers in typed languages cast the header to that of their publisher. @param field a positive delay */
function negated(field: EncodedField): FieldValue {
  const value = field.decode()
  if (typeof value === 'string') return `-${value.replace('+', '')}`
  const tag = String.fromCharCode(field.bytes[0]!)
  const signedTag = signedTags.get(tag)
  const bytes = signedTag === undefined ? Buffer.from(field.bytes) : Buffer.alloc(2 * field.bytes.length - 1)
  bytes.write(signedTag ?? tag)
  if (tag === 'D') bytes.writeInt32BE(-bytes.readInt32BE(2), 2)
  else if (tag === 'f') bytes.writeFloatBE(-Number(value), 1)
  else if (tag === 'd') bytes.writeDoubleBE(-Number(value), 1)
  else if (bytes.length > 8) bytes.writeBigInt64BE(BigInt(-Number(value)), 1)
  else bytes.writeIntBE(-Number(value), 1, bytes.length - 1)
  return new EncodedField(bytes)
}

/** RabbitMQ does not delay a message whose header has another type. */
function numberOf(value: FieldValue | undefined): number {
  if (typeof value === 'number' || typeof value === 'bigint') return Number(value)
  if (typeof value === 'string') return /^[+-]?\d+$/.test(value) ? Number(value) : NaN
  if (!(value instanceof EncodedField) || value.bytes[0] !== decimalTag) return 0
  return asBuffer(value.bytes).readInt32BE(2) / 10 ** value.bytes[1]!
}
