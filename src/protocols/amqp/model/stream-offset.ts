import type { AttachRequest } from '../../../destinations/consumer.ts'
import { AmqpReader } from '../../../base/message/amqp/bytes.ts'
import { EncodedField, type FieldValue, timestampField } from '../../../base/message/amqp/field-table.ts'
import { invalid } from '../wire/errors.ts'
import { secondsOfAge } from './queue-arguments.ts'

export const streamOffsetName = 'x-stream-offset'

const timestampTag = 'T'.charCodeAt(0)

/** The value for the header of STOMP, which has `offset=N` and `timestamp=UNIX_SECONDS` in place of types. */
export function streamOffsetOfText(text: string | undefined): FieldValue | undefined {
  const [, seconds, offset] = /^(?:timestamp=(\d{1,12})|(?:offset=)?(\d+))$/.exec(text ?? '') ?? []
  if (seconds !== undefined) return timestampField(Number(seconds))
  return offset === undefined ? text : Number(offset)
}

/** Where a consumer with this `x-stream-offset` begins. @throws AmqpError 406 */
export function streamStartOf(
  value: FieldValue | undefined,
  wallMs: number,
): Pick<AttachRequest, 'start' | 'includesLast'> {
  if (value === undefined || value === 'next') return { start: 'latest' }
  if (value === 'first') return { start: 'earliest' }
  if (value === 'last') return { start: 'latest', includesLast: true }
  if (typeof value === 'number' && Number.isSafeInteger(value) && value >= 0) return { start: { offset: value } }
  if (value instanceof EncodedField && value.bytes[0] === timestampTag)
    return { start: { atMs: new AmqpReader(value.bytes, 1).u64() * 1000 } }
  const seconds = typeof value === 'string' ? secondsOfAge(value) : undefined
  if (seconds !== undefined) return { start: { atMs: Math.max(0, Math.floor(wallMs - seconds * 1000)) } }
  const rule = 'first, last, next, an offset, a timestamp, or an interval such as 30m'
  throw invalid(`invalid arg '${streamOffsetName}': it must be ${rule}`)
}
