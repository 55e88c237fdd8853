import { contentBytesOf, decodedPayload } from '../../payloads/expressions/decoded-payload.ts'
import type { Expression, Value } from '../../payloads/expressions/expression.ts'
import { type OutputRecord, RecordError } from '../../payloads/expressions/record.ts'
import type { Formats } from '../../payloads/formats/formats.ts'
import type { ReportedValue } from './reported-types.ts'
import type { PayloadAttribute } from './settings.ts'
import { attributeLimits } from './states.ts'

/** Larger payloads are not read, because a PUBLISH cannot pause for them as an output does. */
export const maxAttributePayloadBytes = 64 * 1024

/** @param expression must not use `time`, `item` or `key` @param formats of binary payloads */
export function attributeReader(expression: Expression, formats: Formats): PayloadAttribute['valueOf'] {
  return (message) => {
    if (message.payloadLength > maxAttributePayloadBytes) return undefined
    const record: OutputRecord = { message, decoded: decodedPayload(formats, message), offset: 0, atMs: 0, id: noId }
    try {
      return contentBytesOf(record) > maxAttributePayloadBytes ? undefined : scalarOf(expression.evaluate(record))
    } catch (error) {
      if (error instanceof RecordError) return undefined
      throw error
    }
  }
}

const noId = (): string => ''

function scalarOf(value: Value | undefined): ReportedValue | undefined {
  if (value instanceof Date) return value.toISOString()
  if (typeof value === 'object' || value === undefined) return undefined
  if (typeof value === 'number') return Number.isFinite(value) ? value : undefined
  if (typeof value !== 'string') return value
  // An empty payload deletes a retained message, and says nothing about the device.
  if (value === '' || value.length > attributeLimits.valueChars) return undefined
  // The copy frees the payload that the text may be a part of, and replaces half a surrogate pair.
  return Buffer.from(value).toString()
}
