import { asBuffer } from '../../base/message/bytes.ts'
import type { Value } from './expression.ts'

/** Integers keep all digits. Bytes become Base64, times RFC 3339, and NaN and infinities null. */
export function toJson(value: Value): string {
  if (typeof value === 'bigint') return String(value)
  if (typeof value !== 'object' || value === null || value instanceof Date) return JSON.stringify(value)
  if (value instanceof Uint8Array) return `"${asBuffer(value).toString('base64')}"`
  if (isList(value)) return `[${value.map(toJson).join()}]`
  return `{${Object.keys(value)
    .map((key) => `${toJson(key)}:${toJson(value[key]!)}`)
    .join()}}`
}

export const isList: (value: unknown) => value is readonly Value[] = Array.isArray
