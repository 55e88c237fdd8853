// This uses node:http. undici 8 needs half the CPU time, but fails each request to a server that sends `100 Continue` unasked, so an
// output would repeat its messages for ever.
import { Agent as HttpAgent, type ClientRequest, type IncomingMessage, request as httpRequest } from 'node:http'
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https'
import type { Bytes, PostAnswer, HttpSender, HttpService } from '../../host.ts'
import { readWhole } from '../files/read-whole.ts'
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
const jsonHeaders = { 'content-type': 'application/json', accept: 'application/json' }

const minVersion = 'TLSv1.2'

/** Trusts the authorities that the system has when a connection is opened. */
class SystemAgent extends HttpsAgent {
  override createConnection(...[options, done]: Parameters<HttpsAgent['createConnection']>) {
    return super.createConnection(
      { ...options, secureContext: trustingContext({ minVersion }) } as typeof options,
      done,
    )
  }
}

/** Sends requests to one server. It follows no redirects, which could send the token to another server. */
export class HttpClient implements HttpService, HttpSender {
  readonly #options: HttpClientOptions
  readonly #agent: HttpAgent | HttpsAgent
  /** Opens a new connection for each request, without keep-alive. */
  readonly #singleUseAgent: HttpAgent | HttpsAgent
  /** Connections that were used before. Node's `reusedSocket` is not set when a request had to wait for the connection. */
  readonly #used = new WeakSet<object>()
  readonly #url: URL
  #closed = false

  constructor(options: HttpClientOptions) {
    this.#options = options
    this.#url = new URL(options.url)
    const kept = { keepAlive: true, maxSockets: options.sockets, maxFreeSockets: options.sockets }
    const SecureAgent = options.ca === undefined ? SystemAgent : HttpsAgent
    const tls = { minVersion, ...(options.ca !== undefined && { ca: options.ca }) } as const
    const isSecure = this.#url.protocol === 'https:'
    this.#agent = isSecure ? new SecureAgent({ ...kept, ...tls }) : new HttpAgent(kept)
    this.#singleUseAgent = isSecure ? new SecureAgent(tls) : new HttpAgent()
  }

  post(json: string): Promise<PostAnswer> {
    return this.#exchange(Buffer.from(json), { ...jsonHeaders, ...this.#options.headers }, wholeBody)
  }

  /** Rejects when the answer is late or too large. */
  get(): Promise<PostAnswer> {
    return this.#exchange(undefined, { accept: 'application/json, application/jwk-set+json' }, wholeBody)
  }

  /** @param path with its query, in place of those of the URL */
  send(body: Bytes, headers: Headers, path?: string): Promise<PostAnswer> {
    return this.#exchange(body, headers, startOfBody, path)
  }

  /** Closes all connections, and aborts requests. */
  close(): void {
    this.#closed = true
    this.#agent.destroy()
    this.#singleUseAgent.destroy()
  }

  #exchange(
    body: Bytes | undefined,
    headers: Headers,
    read: (response: IncomingMessage) => Promise<Bytes>,
    path = this.#url.pathname + this.#url.search,
  ): Promise<PostAnswer> {
    return new Promise((resolve, reject) => {
      let request: ClientRequest
      let late: Error | undefined
      // A timer of its own, because a socket timeout restarts with each byte.
      const timer = setTimeout(() => {
        late = new Error(`no response within ${this.#options.timeoutMs} ms`)
        request.destroy(late)
      }, this.#options.timeoutMs)
      const failed = (error: Error): void => {
        clearTimeout(timer)
        // An attempt at several addresses of one name fails without a message.
        if (error instanceof AggregateError) error.message ||= error.errors.map((one: Error) => one.message).join(', ')
        reject(late ?? error)
      }
      const ask = (agent: HttpAgent): void => {
        request = this.#request(path, body?.length, headers, agent)
        let isAnswered = false
        let isUsed = false
        request.once('socket', (socket) => (isUsed = this.#used.has(socket)))
        request.on('error', (error: Error & { readonly code?: string }) => {
          // From here on, `read` decides.
          if (isAnswered) return
          // The service may have closed an idle connection while the request was sent. It was not processed, so repeat it.
          const isStale = isUsed && (error.code === 'ECONNRESET' || error.code === 'EPIPE')
          if (isStale && late === undefined && !this.#closed) ask(this.#singleUseAgent)
          else failed(error)
        })
        // Without a listener, Node.js ends the request with neither a response nor an error.
        request.once('upgrade', (_, socket) => {
          socket.destroy()
          failed(new Error('HTTP 101: the server has switched to another protocol'))
        })
        request.once('response', (response) => {
          isAnswered = true
          this.#used.add(response.socket)
          read(response).then(
            (body) => {
              clearTimeout(timer)
              // The server has answered before it has read the request, and may never read the rest.
              if (!request.writableFinished) request.destroy()
              resolve({ status: response.statusCode ?? 0, body, retryAfterMs: retryAfterMs(response.headers) })
            },
            (error: Error) => {
              failed(error)
              request.destroy()
            },
          )
        })
        request.end(body)
      }
      ask(this.#agent)
    })
  }

  /** @param length of the body; undefined: a GET */
  #request(path: string, length: number | undefined, own: Headers, agent: HttpAgent): ClientRequest {
    const { token } = this.#options
    const headers = {
      ...this.#options.headers,
      ...own,
      ...(length !== undefined && { 'content-length': length }),
      ...(token !== undefined && { authorization: `Bearer ${token}` }),
    }
    const send = this.#url.protocol === 'https:' ? httpsRequest : httpRequest
    return send(this.#url, { method: length === undefined ? 'GET' : 'POST', path, agent, headers })
  }
}

function wholeBody(response: IncomingMessage): Promise<Bytes> {
  return readWhole(response, maxBytes, () => new Error(`a response of more than ${maxBytes} bytes`))
}

/** What arrives of a body that may be endless, slow or cut off. */
function startOfBody(response: IncomingMessage): Promise<Bytes> {
  return new Promise((resolve) => {
    const chunks: Buffer[] = []
    let bytes = 0
    const timer = setTimeout(() => response.destroy(), bodyMs)
    response.on('data', (chunk: Buffer) => {
      chunks.push(chunk)
      bytes += chunk.length
      if (bytes > maxBytes) response.destroy()
    })
    response.on('error', () => {})
    response.once('close', () => {
      clearTimeout(timer)
      resolve(Buffer.concat(chunks, Math.min(bytes, maxBytes)))
    })
  })
}
