import type { Bytes } from '../../base/host.ts'
import { type Expression, whyNoValue } from '../../payloads/expressions/expression.ts'
import { toJson } from '../../payloads/expressions/json.ts'
import { largeSize } from '../../payloads/expressions/payload.ts'
import { type OutputRecord, RecordError } from '../../payloads/expressions/record.ts'
import { portable } from '../../payloads/formats/portable.ts'
import { messageJson } from '../message-json.ts'

export interface Content {
  readonly content: string | Bytes
  readonly type: string
}

export interface WebhookPart extends Content {
  readonly id: string
}

export const types = { json: 'application/json', text: 'text/plain; charset=utf-8', bytes: 'application/octet-stream' }

/** @param body undefined: the whole message as JSON @param isBatched the body of a request is a JSON array */
export const webhookConverter = portable(
  'webhookConverter',
  (body: Expression | undefined, isBatched: boolean) =>
    (record: OutputRecord): WebhookPart & { bytes: number } => {
      const { type, content } = contentOf(record, body, isBatched)
      // A request is made in one turn, so a long text is encoded here.
      const encoded = typeof content === 'string' && content.length >= largeSize ? Buffer.from(content) : content
      return { id: record.id(), type, content: encoded, bytes: Buffer.byteLength(encoded) }
    },
)

function contentOf(record: OutputRecord, body: Expression | undefined, isBatched: boolean): Content {
  if (body === undefined) return { type: types.json, content: messageJson(record) }
  const value = body.evaluate(record)
  if (value === undefined) throw new RecordError(`body: ${whyNoValue(body, record)}`)
  if (isBatched) return { type: types.json, content: `{"id":"${record.id()}","body":${toJson(value)}}` }
  if (value instanceof Uint8Array) return { type: types.bytes, content: Buffer.from(value) }
  // The text may be a slice, which would keep the whole payload in memory.
  if (typeof value === 'string') return { type: types.text, content: Buffer.from(value) }
  return { type: types.json, content: toJson(value) }
}
