import type { Bytes, PostAnswer } from '../../base/host.ts'
import { HttpClient } from '../../base/platform/http/client.ts'
import type { SinkContext } from '../definition.ts'
import { type ElementConversion, convert, elementLabel, type Splitter } from '../../payloads/expressions/each.ts'
import type { SharedTarget } from '../shared-target.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import type { Batch, OpenResult, Position, Rejection, SendResult, Sink } from '../sink.ts'
import { AnsweredParts, type PartPlace } from './answered-parts.ts'
import { type AnswerRules, resultOfAnswer, resultOfError } from './answers.ts'
import { requestBytes, RequestLanes, requestsOf } from './requests.ts'

export interface HttpTarget extends Omit<AnswerRules, 'failure'> {
  readonly url: string
  /** `url` without secrets. */
  readonly shownUrl: string
  /** With names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  readonly ca: string | undefined
  readonly timeoutMs: number
  readonly strictOrder?: boolean | undefined
}

export interface OutgoingRequest {
  readonly headers: Readonly<Record<string, string>>
  readonly body: Bytes
}

/** What a message or one of its elements adds to a request. */
export interface Part {
  readonly bytes: number
}

interface Posted {
  readonly result: SendResult
  /** Undefined: there was no answer. */
  readonly status?: number
  /** The text of an answer that is no success. */
  readonly refusal?: string
}

/** Sends one request. @param path with its query, in place of those of the target */
export type PostParts<P> = (parts: readonly P[], path?: string) => Promise<Posted>

/** How one kind of target wants its messages. */
export interface HttpFormat<P extends Part> extends Pick<AnswerRules, 'failure'> {
  readonly each: Splitter | undefined
  readonly partsPerRequest: number
  /** Most open requests. Above 1, only each topic keeps its order. */
  readonly concurrency: number
  /** As in `ElementConversion`. */
  readonly content: (record: OutputRecord) => P
  request(parts: readonly P[]): OutgoingRequest
  /** In place of one `post`, for a target whose answer can ask for other requests. */
  deliver?(parts: readonly P[], post: PostParts<P>): Promise<SendResult>
  /** See `Sink.forgetTarget`. */
  forgetTarget?(): void
}

interface PlacedPart<P> extends PartPlace, Part {
  readonly lane: string
  /** Names the element in an error. */
  readonly label: string
  readonly content: P
}

/** For each open request, so many batches are read in advance to find messages with other topics. */
const batchesAhead = 32
const bytesAhead = 8 * 1024 * 1024

/** Posts batches, most of them as one request. */
export class HttpSink<P extends Part> implements Sink {
  readonly #target: HttpTarget
  readonly #buffer: SinkContext['buffer']
  readonly #shared: SharedTarget | undefined
  readonly #format: HttpFormat<P>
  readonly #answered: AnsweredParts
  #client: HttpClient | undefined
  #lanes: RequestLanes<PlacedPart<P>> | undefined
  #isSettling = false

  constructor(target: HttpTarget, buffer: SinkContext['buffer'], format: HttpFormat<P>) {
    this.#target = target
    this.#buffer = buffer
    this.#shared = buffer?.shared
    this.#format = format
    this.#answered = new AnsweredParts(buffer)
  }

  get window(): number {
    const { concurrency } = this.#format
    return concurrency === 1 || (this.#lanes?.bytes ?? 0) >= bytesAhead ? 1 : concurrency * batchesAhead
  }

  get strictOrder(): boolean {
    return this.#target.strictOrder === true
  }

  get defersTopics(): boolean {
    return !this.strictOrder
  }

  open(done: (result: OpenResult) => void): void {
    const { url, ca, timeoutMs } = this.#target
    const client = (this.#client = new HttpClient({ url, ca, timeoutMs, sockets: this.#format.concurrency }))
    const mayStart = (): boolean => client === this.#client && !this.#isSettling && this.#buffer?.mayRun() !== false
    this.#lanes = new RequestLanes(this.#format, mayStart)
    this.#isSettling = false
    void Promise.resolve().then(() => {
      if (client === this.#client) done({ type: 'open' })
    })
  }

  batch(): Batch {
    const format = this.#format
    const { each, concurrency, partsPerRequest } = format
    const parts: PlacedPart<P>[] = []
    let bytes = 0
    const conversion: ElementConversion<P, PlacedPart<P>> = {
      skipsDeletions: true,
      each,
      content: format.content,
      part(content, { offset, atMs, message }, element) {
        const lane = concurrency > 1 ? message.topic.name : ''
        const label = element ? elementLabel(each!, element.key) : ''
        return { offset, atMs, index: element?.index ?? 0, lane, label, content, bytes: content.bytes }
      },
      keep(added) {
        for (const part of added) {
          parts.push(part)
          bytes += part.bytes
        }
      },
    }
    return {
      get isFull() {
        return bytes >= Math.min(requestBytes * concurrency, bytesAhead)
      },
      add: (record) => convert(record, conversion),
      send: (end, done) => this.#send(parts, end, done),
      preview: () =>
        requestsOf(parts, partsPerRequest).map((taken) =>
          this.#preview(format.request(taken.map(({ content }) => content))),
        ),
    }
  }

  settle(): void {
    this.#isSettling = true
  }

  close(): void {
    this.#client?.close()
    this.#client = undefined
    this.#lanes = undefined
  }

  forgetTarget(): void {
    this.#format.forgetTarget?.()
  }

  #send(parts: PlacedPart<P>[], end: Position, done: (result: SendResult) => void): void {
    const client = this.#client!
    const answered = this.#answered
    answered.begin(JSON.stringify([end.stream, end.generation, this.#target.shownUrl, this.#format.each?.source]))
    let isAccepted = false
    this.#lanes!.add({
      parts: parts.filter((part) => !answered.has(part)),
      post: async (taken) => {
        const contents = taken.map(({ content }) => content)
        const result = await this.#post(client, contents)
        const isAlone = result.type === 'rejected' && taken.every(({ offset }) => offset === taken[0]!.offset)
        if (client !== this.#client || (result.type !== 'confirmed' && !isAlone)) return result
        isAccepted ||= !isAlone
        const label = taken.length === 1 ? taken[0]!.label : ''
        const rejection = isAlone ? { why: label + result.why, summary: result.summary } : undefined
        for (const part of taken) answered.add(part, rejection)
        if (this.#isSettling) answered.save()
        return { type: 'confirmed' }
      },
      done: (result) => {
        if (client !== this.#client) return
        if (result?.type === 'confirmed') return done(this.#finish(parts, isAccepted))
        answered.save()
        if (result !== undefined) done(result)
        else if (!this.#isSettling) done({ type: 'retry', why: 'another node may have taken over' })
      },
    })
  }

  /** All parts have their answers. @param isAccepted the target has accepted one in this attempt */
  #finish(parts: readonly PlacedPart<P>[], isAccepted: boolean): SendResult {
    const rejected: Rejection[] = []
    for (const part of parts) {
      const rejection = this.#answered.take(part)
      if (rejection) rejected.push({ ...rejection, offset: part.offset })
    }
    const [first] = rejected
    // After `rejected`, the output closes the sink, which would end the open requests of later batches.
    if (first && this.#format.concurrency === 1 && parts.every(({ offset }) => offset === first.offset))
      return { type: 'rejected', why: first.why, summary: first.summary }
    return { type: 'confirmed', ...(first && { rejected }), ...(!isAccepted && { isRemembered: true }) }
  }

  async #post(client: HttpClient, parts: readonly P[]): Promise<SendResult> {
    const format = this.#format
    const post: PostParts<P> = async (taken, path) => {
      if (client !== this.#client) return { result: { type: 'retry', why: 'the output was closed' } }
      const delay = this.#shared?.delayOf(this)
      if (delay !== undefined) return { result: delay }
      const { body, headers } = format.request(taken)
      let answer: PostAnswer
      try {
        answer = await client.send(body, { ...headers, ...this.#target.headers }, path)
      } catch (error) {
        return { result: resultOfError(error as Error) }
      }
      const result = resultOfAnswer(answer, { ...this.#target, failure: format.failure })
      if (result.type === 'retry') this.#shared?.delayOthers(this, result)
      const { status } = answer
      return result.type === 'confirmed'
        ? { result, status }
        : { result, status, refusal: Buffer.from(answer.body).toString() }
    }
    return format.deliver ? format.deliver(parts, post) : (await post(parts)).result
  }

  #preview({ headers, body }: OutgoingRequest): string {
    const shown = new Map(Object.entries(headers))
    for (const [name, value] of Object.entries(this.#target.headers))
      shown.set(name, /^(content-type|user-agent)$/.test(name) ? value : '(hidden)')
    // With a signature, anyone could have a sample accepted as a real message.
    if (shown.has('webhook-signature')) shown.set('webhook-signature', '(hidden)')
    const text = Buffer.from(body).toString()
    const lines = [...shown].map(([name, value]) => `${name}: ${value}`)
    const content = Buffer.from(text).equals(body) ? text : `(${body.length} bytes of binary data)`
    return [`POST ${this.#target.shownUrl}`, ...lines, '', content].join('\n')
  }
}
