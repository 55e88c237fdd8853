import type { Bytes } from '../../base/host.ts'
import { digests } from '../../base/platform/passwords/digests.ts'
import type { SinkContext } from '../definition.ts'
import type { Splitter } from '../../payloads/expressions/each.ts'
import type { Expression } from '../../payloads/expressions/expression.ts'
import type { Sink } from '../sink.ts'
import { type HttpTarget, type OutgoingRequest, HttpSink, type Part } from './http-sink.ts'
import { type Content, types, webhookConverter, type WebhookPart } from './webhook-content.ts'

export interface WebhookSettings {
  /** Undefined: the whole message as JSON. */
  readonly body: Expression | undefined
  readonly each: Splitter | undefined
  /** Most messages or elements in a request. Above 1, the body is a JSON array, also if it has one. */
  readonly batch: number
  readonly concurrency: number
  /** A request has a signature for each. */
  readonly keys: readonly Bytes[]
}

export function webhookSink(target: HttpTarget, settings: WebhookSettings, { host, buffer }: SinkContext): Sink {
  const { each, batch, concurrency, keys } = settings
  return new HttpSink<WebhookPart & Part>(target, buffer, {
    each,
    concurrency,
    partsPerRequest: batch,
    content: webhookConverter(settings.body, batch > 1),
    request: (parts) => requestOf(batch > 1 ? joined(parts) : parts[0]!, keys, host.clock.wall()),
  })
}

/** A receiver may drop a request whose id it knows. So a batch has the id of an earlier one only if it has the same messages. */
function joined(parts: readonly WebhookPart[]): WebhookPart {
  const digest = digests.sha256(Buffer.from(parts.map(({ id }) => id).join('.')))
  return {
    id: `batch_${Buffer.from(digest).toString('base64url', 0, 18)}`,
    type: types.json,
    content: listOf(parts.map(({ content }) => content)),
  }
}

function listOf(contents: readonly Content['content'][]): Content['content'] {
  if (contents.every((content) => typeof content === 'string')) return `[${contents.join()}]`
  const pieces = [...contents.flatMap((content, at) => [at === 0 ? '[' : ',', content]), ']']
  return Buffer.concat(pieces.map((piece) => (typeof piece === 'string' ? Buffer.from(piece) : piece)))
}

/** With the headers of Standard Webhooks 1.0. The timestamp is that of the attempt. */
function requestOf({ id, type, content }: WebhookPart, keys: readonly Bytes[], wallMs: number): OutgoingRequest {
  const body = typeof content === 'string' ? Buffer.from(content) : content
  const timestamp = String(Math.floor(wallMs / 1000))
  const sign = (key: Bytes): string => {
    const signed = Buffer.concat([Buffer.from(`${id}.${timestamp}.`), body])
    return `v1,${Buffer.from(digests.hmacSha256(key, signed)).toString('base64')}`
  }
  const signature = keys.length > 0 && { 'webhook-signature': keys.map(sign).join(' ') }
  return { body, headers: { 'content-type': type, 'webhook-id': id, 'webhook-timestamp': timestamp, ...signature } }
}
