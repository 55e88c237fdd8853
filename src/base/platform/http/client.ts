import type { Socket } from 'node:net'
import type { Readable } from 'node:stream'
import type { SecureContext } from 'node:tls'
import type { buildConnector, Dispatcher } from 'undici'
import type { Bytes, PostAnswer, HttpSender, HttpService } from '../../host.ts'
import { lazyModule } from '../process/descriptors.ts'
import { trustingContext } from '../tls/trust.ts'
import { retryAfterMs } from './retry-after.ts'

export interface HttpClientOptions {
  /** http: or https:. */
  readonly url: string
  /** For the whole request, from the DNS lookup to the last byte of the answer. */
  readonly timeoutMs: number
  /** Goes into the Authorization header. */
  readonly token?: string | undefined
  readonly headers?: Readonly<Record<string, string>>
  /** Authorities (PEM) that replace those of the system. */
  readonly ca?: string | undefined
  /** Most connections. */
  readonly sockets: number
}

type Headers = Readonly<Record<string, string>>

const maxBytes = 65_536
/** How long `send` waits for the body after the status. */
const bodyMs = 1000
/** A larger request may not fit into the buffer of the socket. */
const streamedBytes = 65_536
/** For a server that announces no `Keep-Alive` timeout. */
const idleMs = 60_000
const minVersion = 'TLSv1.2'
const jsonHeaders = { 'content-type': 'application/json', accept: 'application/json' }

const loadUndici = lazyModule(() =>
  Promise.all([import('undici/lib/dispatcher/pool.js'), import('undici/lib/core/connect.js')]),
)

/**
 * Sends requests to one server with undici's `dispatch`, its interface with the lowest CPU cost. It follows no redirects, which
 * could send the token to another server.
 */
export class HttpClient implements HttpService, HttpSender {
  readonly #options: HttpClientOptions
  readonly #url: URL
  readonly #closer = new AbortController()
  /** The errors of connections that had already received something. */
  readonly #errorsAfterUse = new WeakSet<Error>()
  /** The first keeps its connections, and the second opens one for each request. */
  #pools: Promise<[kept: Dispatcher, singleUse: Dispatcher]> | undefined

  constructor(options: HttpClientOptions) {
    this.#options = options
    this.#url = new URL(options.url)
  }

  post(json: string): Promise<PostAnswer> {
    return this.#exchange(Buffer.from(json), jsonHeaders, 'whole')
  }

  /** Rejects when the answer is late or too large. */
  get(): Promise<PostAnswer> {
    return this.#exchange(undefined, { accept: 'application/json, application/jwk-set+json' }, 'whole')
  }

  /** @param path with its query, in place of those of the URL */
  send(body: Bytes, headers: Headers, path?: string): Promise<PostAnswer> {
    return this.#exchange(body, headers, 'start', path)
  }

  /** Closes all connections, and aborts requests. */
  close(): void {
    void this.#pools?.then((pools) => pools.forEach((pool) => void pool.destroy())).catch(() => {})
    this.#closer.abort()
  }

  /** @param wanted `start` accepts a response body that is endless, slow or cut off */
  async #exchange(
    body: Bytes | undefined,
    own: Headers,
    wanted: 'whole' | 'start',
    path = this.#url.pathname + this.#url.search,
  ): Promise<PostAnswer> {
    const [kept, singleUse] = await (this.#pools ??= this.#open())
    this.#closer.signal.throwIfAborted()
    const { token, timeoutMs } = this.#options
    const headers = {
      ...this.#options.headers,
      ...own,
      ...(body && { 'content-length': String(body.length) }),
      ...(token !== undefined && { authorization: `Bearer ${token}` }),
    }
    const { promise, resolve, reject } = Promise.withResolvers<PostAnswer>()
    const chunks: Buffer[] = []
    let bytes = 0
    let head: Omit<PostAnswer, 'body'> | undefined
    let request: Dispatcher.DispatchController | undefined
    let failure: Error | undefined
    let isAnswered = false
    const end = (error?: Error): void => {
      clearTimeout(timer)
      clearTimeout(bodyTimer)
      if (head && (!error || wanted === 'start'))
        resolve({ ...head, body: Buffer.concat(chunks, Math.min(bytes, maxBytes)) })
      else reject(error)
    }
    const abort = (error = new Error(`no response within ${timeoutMs} ms`)): void => {
      end((failure = error))
      request?.abort(error)
    }
    // A timer of its own, because undici's body timeout restarts with each byte.
    const timer = setTimeout(abort, timeoutMs)
    let bodyTimer: NodeJS.Timeout | undefined
    const ask = (pool: Dispatcher): void => {
      // A server may answer early and never read the rest. undici discards such a connection only for an iterable body.
      const content = body && body.length > streamedBytes ? ([body] as unknown as Readable) : (body ?? null)
      pool.dispatch(
        { method: body ? 'POST' : 'GET', path, headers, body: content },
        {
          onRequestStart: (controller) => (failure ? controller.abort(failure) : (request = controller)),
          onResponseStarted: () => (isAnswered = true),
          onResponseStart(_, status, fields) {
            if (status < 200) return
            head = { status, retryAfterMs: retryAfterMs(fields) }
            if (wanted === 'start') bodyTimer = setTimeout(abort, bodyMs)
          },
          onResponseData(_, chunk) {
            chunks.push(chunk)
            bytes += chunk.length
            if (bytes > maxBytes) abort(new Error(`a response of more than ${maxBytes} bytes`))
          },
          onResponseEnd: () => end(),
          onResponseError: (_, error) => {
            // The service may have closed an idle connection while the request was sent. It was not processed, so repeat it.
            const isStale = !isAnswered && this.#errorsAfterUse.has(error)
            if (isStale && !failure && !this.#closer.signal.aborted) ask(singleUse)
            else end(error)
          },
        },
      )
    }
    ask(kept)
    return promise
  }

  async #open(): Promise<[Dispatcher, Dispatcher]> {
    const [{ default: Pool }, { default: build }] = await loadUndici().catch((error: unknown) => {
      this.#pools = undefined
      throw error
    })
    const { origin } = this.#url
    const options = { connect: this.#connector(build), allowH2: false, headersTimeout: 0, bodyTimeout: 0 }
    return [
      new Pool(origin, { ...options, connections: this.#options.sockets, keepAliveTimeout: idleMs }),
      new Pool(origin, { ...options, pipelining: 0 }),
    ]
  }

  #connector(build: typeof buildConnector): buildConnector.connector {
    const { ca, timeoutMs } = this.#options
    const options = { ca, minVersion, timeout: 0, signal: this.#closer.signal } as const
    const usesSystem = this.#url.protocol === 'https:' && ca === undefined
    let connect = build(options)
    let trusted: SecureContext | undefined
    return (target, done) => {
      // The authorities of the system can change. A connector is kept otherwise, because it has the TLS sessions.
      const secureContext = usesSystem ? trustingContext({ minVersion }) : undefined
      if (secureContext !== trusted) connect = build({ ...options, secureContext: (trusted = secureContext) })
      const socket = connect(target, (...result) => {
        const [error] = result
        clearTimeout(timer)
        // An attempt at several addresses of one name fails without a message.
        if (error instanceof AggregateError) error.message ||= error.errors.map((one: Error) => one.message).join(', ')
        done(...result)
      }) as unknown as Socket
      // undici's own timer is up to a second late, so expired requests would accumulate in the pool during an outage.
      const timer = setTimeout(() => socket.destroy(new Error(`no response within ${timeoutMs} ms`)), timeoutMs)
      socket.prependListener('error', (error) => socket.bytesRead > 0 && this.#errorsAfterUse.add(error))
    }
  }
}
