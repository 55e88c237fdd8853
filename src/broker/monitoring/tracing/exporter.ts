import type { Clock, HttpService, Log } from '../../../host.ts'

/** A finished span. Times are monotonic milliseconds. */
export interface Span {
  readonly traceId: string
  readonly spanId: string
  readonly parentId: string | undefined
  readonly state: string | undefined
  readonly name: string
  readonly kind: SpanKind
  readonly startMs: number
  readonly endMs: number
  readonly attributes: Attributes
  /** Why it failed. */
  readonly error: string | undefined
}

export type Attributes = Readonly<Record<string, string | number>>

/** Numbers of OTLP. */
export const SpanKind = { internal: 1, server: 2, producer: 4 } as const
export type SpanKind = (typeof SpanKind)[keyof typeof SpanKind]

export interface ExporterOptions {
  readonly collector: HttpService
  readonly clock: Clock
  readonly log: Log
  /** Describes this node. */
  readonly resource: Attributes
}

const periodMs = 1000
const batchSpans = 512
/** More spans are dropped, so that a slow collector costs a limited amount of memory. */
export const maxWaitingSpans = 8192

/** Sends spans to a collector, as JSON by OTLP/HTTP. */
export class SpanExporter {
  readonly #options: ExporterOptions
  readonly #stopTimer: () => void
  #waiting: Span[] = []
  #sending: Promise<void> | undefined
  #dropped = 0
  #isFailing = false

  constructor(options: ExporterOptions) {
    this.#options = options
    this.#stopTimer = options.clock.every(periodMs, () => void this.flush())
  }

  add(span: Span): void {
    if (this.#waiting.length < maxWaitingSpans) this.#waiting.push(span)
    else this.#dropped++
  }

  /** Sends all waiting spans. Never rejects. */
  flush(): Promise<void> {
    return (this.#sending ??= this.#send().finally(() => (this.#sending = undefined)))
  }

  async close(): Promise<void> {
    this.#stopTimer()
    await this.#sending
    await this.flush()
  }

  async #send(): Promise<void> {
    const { collector, log } = this.#options
    while (this.#waiting.length > 0) {
      const batch = this.#waiting.splice(0, batchSpans)
      const failure = await collector.post(this.#encode(batch)).then(
        ({ status }) => (status >= 200 && status < 300 ? undefined : `it answered ${status}`),
        (error: Error) => error.message,
      )
      if (failure !== undefined) {
        // What comes next would fail, too.
        this.#dropped += batch.length + this.#waiting.splice(0).length
        if (!this.#isFailing) log.warn({ reason: failure }, 'the collector of tracing does not accept spans')
      } else if (this.#dropped > 0) {
        log.warn({ dropped: this.#dropped }, 'spans were dropped because the collector of tracing did not accept them')
        this.#dropped = 0
      }
      this.#isFailing = failure !== undefined
    }
  }

  #encode(spans: readonly Span[]): string {
    const { clock, resource } = this.#options
    const offsetMs = clock.wall() - clock.now()
    const nanoseconds = (atMs: number) => BigInt(Math.round((atMs + offsetMs) * 1000)) * 1000n
    return JSON.stringify({
      resourceSpans: [
        {
          resource: { attributes: attributesOf(resource) },
          scopeSpans: [
            {
              scope: { name: 'godwit' },
              spans: spans.map((span) => ({
                traceId: span.traceId,
                spanId: span.spanId,
                parentSpanId: span.parentId,
                traceState: span.state,
                name: span.name,
                kind: span.kind,
                startTimeUnixNano: String(nanoseconds(span.startMs)),
                endTimeUnixNano: String(nanoseconds(span.endMs)),
                attributes: attributesOf(span.attributes),
                ...(span.error !== undefined && { status: { code: 2, message: span.error } }),
              })),
            },
          ],
        },
      ],
    })
  }
}

function attributesOf(attributes: Attributes): object[] {
  return Object.entries(attributes).map(([key, value]) => ({
    key,
    value: typeof value === 'number' ? { intValue: String(value) } : { stringValue: value },
  }))
}
