import { Agent as HttpAgent, type ClientRequest, type IncomingMessage, request as httpRequest } from 'node:http'
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https'
import type { HttpService } from '../../host.ts'
import { readWhole } from '../read-whole.ts'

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

const maxBytes = 65_536

/** Posts JSON to one URL. It follows no redirects, which could send the token to another server. */
export class HttpClient implements HttpService {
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
    const tls = { minVersion: 'TLSv1.2', ...(options.ca !== undefined && { ca: options.ca }) } as const
    const isSecure = this.#url.protocol === 'https:'
    this.#agent = isSecure ? new HttpsAgent({ ...kept, ...tls }) : new HttpAgent(kept)
    this.#singleUseAgent = isSecure ? new HttpsAgent(tls) : new HttpAgent()
  }

  post(json: string): Promise<{ readonly status: number; readonly body: Uint8Array }> {
    const body = Buffer.from(json)
    return new Promise((resolve, reject) => {
      let request: ClientRequest
      let late: Error | undefined
      // A timer of its own, because a socket timeout restarts with each byte.
      const timer = setTimeout(() => {
        late = new Error(`no answer within ${this.#options.timeoutMs} ms`)
        request.destroy(late)
      }, this.#options.timeoutMs)
      const failed = (error: Error): void => {
        clearTimeout(timer)
        reject(late ?? error)
      }
      const ask = (agent: HttpAgent): void => {
        request = this.#request(body.length, agent)
        let isAnswered = false
        let isUsed = false
        request.once('socket', (socket) => (isUsed = this.#used.has(socket)))
        request.once('error', (error: Error & { readonly code?: string }) => {
          // The service may have closed an idle connection while the request was sent. It was not processed, so repeat it.
          const isStale = !isAnswered && isUsed && (error.code === 'ECONNRESET' || error.code === 'EPIPE')
          if (isStale && late === undefined && !this.#closed) ask(this.#singleUseAgent)
          else failed(error)
        })
        request.once('response', (response) => {
          isAnswered = true
          this.#used.add(response.socket)
          collect(response).then(
            (answer) => {
              clearTimeout(timer)
              resolve(answer)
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

  /** Closes all connections, and aborts requests. */
  close(): void {
    this.#closed = true
    this.#agent.destroy()
    this.#singleUseAgent.destroy()
  }

  #request(length: number, agent: HttpAgent): ClientRequest {
    const { token } = this.#options
    const headers = {
      ...this.#options.headers,
      'content-type': 'application/json',
      accept: 'application/json',
      'content-length': length,
      ...(token !== undefined && { authorization: `Bearer ${token}` }),
    }
    const send = this.#url.protocol === 'https:' ? httpsRequest : httpRequest
    return send(this.#url, { method: 'POST', agent, headers })
  }
}

async function collect(response: IncomingMessage): Promise<{ status: number; body: Uint8Array }> {
  const body = await readWhole(response, maxBytes, () => new Error(`an answer of more than ${maxBytes} bytes`))
  return { status: response.statusCode ?? 0, body }
}
