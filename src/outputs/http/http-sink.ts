import type { Bytes } from '../../host.ts'
import { HttpClient } from '../../platform/http/client.ts'
import type { Batch, OpenResult, OutputRecord, SendResult, Sink } from '../sink.ts'
import { type AnswerRules, resultOfAnswer, resultOfError } from './answers.ts'

export type { Failure } from './answers.ts'

export interface HttpTarget extends Omit<AnswerRules, 'failure'> {
  readonly url: string
  /** `url` without secrets. */
  readonly shownUrl: string
  /** With names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  readonly ca: string | undefined
  readonly timeoutMs: number
}

export interface OutgoingRequest {
  readonly headers: Readonly<Record<string, string>>
  readonly body: Bytes
}

/** The part of a request that belongs to one message. */
export interface Part {
  readonly content: string | Bytes
}

/** How one kind of destination wants its messages. */
export interface HttpFormat<P extends Part> extends Pick<AnswerRules, 'failure'> {
  /** @throws RecordError */
  part(record: OutputRecord): P
  request(parts: readonly P[]): OutgoingRequest
}

/** The default limit of nginx is 1 MiB. */
const batchBytes = 512 * 1024

/** Posts each batch as one request. Only one is under way, because a receiver may handle parallel ones in any order. */
export class HttpSink<P extends Part> implements Sink {
  readonly window = 1
  readonly #target: HttpTarget
  readonly #format: HttpFormat<P>
  #client: HttpClient | undefined

  constructor(target: HttpTarget, format: HttpFormat<P>) {
    this.#target = target
    this.#format = format
  }

  open(done: (result: OpenResult) => void): void {
    const { url, ca, timeoutMs } = this.#target
    const client = (this.#client = new HttpClient({ url, ca, timeoutMs, sockets: 1 }))
    void Promise.resolve().then(() => {
      if (client === this.#client) done({ type: 'open' })
    })
  }

  batch(): Batch {
    const parts: P[] = []
    let bytes = 0
    return {
      get isFull() {
        return bytes >= batchBytes
      },
      add: (record) => {
        const part = this.#format.part(record)
        parts.push(part)
        bytes += Buffer.byteLength(part.content)
      },
      send: (_end, done) => this.#send(this.#format.request(parts), done),
      preview: () => (parts.length === 0 ? [] : [this.#preview(this.#format.request(parts))]),
    }
  }

  close(): void {
    this.#client?.close()
    this.#client = undefined
  }

  #send({ body, headers }: OutgoingRequest, done: (result: SendResult) => void): void {
    const client = this.#client!
    void client
      .send(body, { ...headers, ...this.#target.headers })
      .then((answer) => resultOfAnswer(answer, { ...this.#target, failure: this.#format.failure }), resultOfError)
      .then((result) => {
        if (client === this.#client) done(result)
      })
  }

  #preview({ headers, body }: OutgoingRequest): string {
    const shown = new Map(Object.entries(headers))
    for (const [name, value] of Object.entries(this.#target.headers))
      shown.set(name, /^(content-type|user-agent)$/.test(name) ? value : '(hidden)')
    // With a signature, anyone could have a sample accepted as a real message.
    if (shown.has('webhook-signature')) shown.set('webhook-signature', '(hidden)')
    const text = Buffer.from(body).toString()
    const lines = [...shown].map(([name, value]) => `${name}: ${value}`)
    const content = Buffer.from(text).equals(body) ? text : `(${body.length} bytes that are no text)`
    return [`POST ${this.#target.shownUrl}`, ...lines, '', content].join('\n')
  }
}
