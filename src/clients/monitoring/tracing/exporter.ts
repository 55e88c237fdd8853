// The OpenTelemetry SDK encodes the spans. Its own exporter is not used, because it discards a batch after five retries: of the
// spans of a collector outage of 30 s, half were lost.

import { JsonTraceSerializer } from '@opentelemetry/otlp-transformer'
import type { ReadableSpan } from '@opentelemetry/sdk-trace'
import type { Bytes, Clock, HttpSender, Log, Random } from '../../../base/host.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { backOff } from '../../../base/util/back-off.ts'

export interface ExporterOptions {
  readonly collector: HttpSender
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

const periodMs = 1000
const batchSpans = 512
const maxBackOffMs = 30_000
/** The statuses after which OTLP/HTTP allows a retry. */
const retryable = new Set([429, 502, 503, 504])
/** More spans are dropped, so that a slow collector costs a limited amount of memory. */
export const maxWaitingSpans = 8192

/** Sends spans to a collector, as JSON by OTLP/HTTP. */
export class SpanExporter {
  readonly #options: ExporterOptions
  readonly #stopTimer: () => void
  #waiting: ReadableSpan[] = []
  #sending: Promise<void> | undefined
  #dropped = 0
  /** Requests in a row that have failed. */
  #failures = 0
  #retryAtMs = -Infinity
  #isRejectingSome = false

  constructor(options: ExporterOptions) {
    this.#options = options
    this.#stopTimer = options.clock.every(periodMs, () => {
      if (options.clock.now() >= this.#retryAtMs) void this.flush()
    })
  }

  add(span: ReadableSpan): void {
    if (this.#waiting.length < maxWaitingSpans) this.#waiting.push(span)
    else this.#dropped++
  }

  /** Sends the waiting spans, until a request fails. Never rejects. */
  flush(): Promise<void> {
    return (this.#sending ??= this.#send().finally(() => (this.#sending = undefined)))
  }

  async close(): Promise<void> {
    this.#stopTimer()
    await this.#sending
    await this.flush()
    this.#dropped += this.#waiting.splice(0).length
    this.#reportDropped()
  }

  async #send(): Promise<void> {
    const { collector, clock, random, log } = this.#options
    while (this.#waiting.length > 0) {
      const batch = this.#waiting.slice(0, batchSpans)
      const answer = await collector
        .send(JsonTraceSerializer.serializeRequest(batch)!, { 'content-type': 'application/json' })
        .catch((error: Error) => error.message)
      const isAnswered = typeof answer !== 'string'
      if (isAnswered && answer.status >= 200 && answer.status < 300) {
        this.#waiting.splice(0, batch.length)
        this.#accepted(answer.body)
        continue
      }
      const reason = isAnswered ? `it responded with status ${answer.status}` : answer
      if (this.#failures++ === 0) log.warn({ reason }, 'the trace collector does not accept spans')
      if (isAnswered && !retryable.has(answer.status)) {
        // What comes next would fail, too.
        this.#dropped += this.#waiting.splice(0).length
        return
      }
      const backOffMs = backOff(periodMs, maxBackOffMs, this.#failures - 1)
      const askedMs = isAnswered ? answer.retryAfterMs : undefined
      this.#retryAtMs = clock.now() + (askedMs ?? backOffMs - random.below(backOffMs / 2))
      return
    }
  }

  #accepted(body: Bytes): void {
    this.#failures = 0
    // These spans must not be sent again. Only the first of a series of such answers is logged.
    const partial = attempt(() => JsonTraceSerializer.deserializeResponse(body).partialSuccess)
    const rejected = Number(partial?.rejectedSpans ?? 0)
    const reason = typeof partial?.errorMessage === 'string' ? partial.errorMessage.slice(0, 200) : undefined
    if (rejected > 0 && !this.#isRejectingSome)
      this.#options.log.warn({ rejected, reason }, 'the trace collector has rejected some spans')
    this.#isRejectingSome = rejected > 0
    this.#reportDropped()
  }

  #reportDropped(): void {
    const dropped = this.#dropped
    this.#dropped = 0
    if (dropped > 0)
      this.#options.log.warn({ dropped }, 'spans were dropped because the trace collector did not accept them')
  }
}
