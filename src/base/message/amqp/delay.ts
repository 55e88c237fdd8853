// The header with which a message asks an exchange of the type `x-delayed-message` to route it later.
import { asBuffer, copyBytes } from '../bytes.ts'
import { decodeContentProperties, encodeContentProperties } from './content-properties.ts'
import { EncodedField, encodeTable, type FieldValue, splitTable } from './field-table.ts'

const delayHeader = 'x-delay'
const delayHeaderBytes = Buffer.from(delayHeader)
const decimalTag = 'D'.charCodeAt(0)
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
  const headers = new Map<string, FieldValue>(splitTable(properties.headers!)).set(delayHeader, -delayMs)
  const encoded = encodeContentProperties({ ...properties, headers: encodeTable(headers) })
  return { delayMs, amqpProperties: copyBytes(encoded, 0, encoded.length) }
}

/** RabbitMQ does not delay a message whose header has another type. */
function numberOf(value: FieldValue | undefined): number {
  if (typeof value === 'number' || typeof value === 'bigint') return Number(value)
  if (typeof value === 'string') return /^[+-]?\d+$/.test(value) ? Number(value) : NaN
  if (!(value instanceof EncodedField) || value.bytes[0] !== decimalTag) return 0
  return asBuffer(value.bytes).readInt32BE(2) / 10 ** value.bytes[1]!
}
