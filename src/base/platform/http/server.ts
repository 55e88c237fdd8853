import { createHash, timingSafeEqual } from 'node:crypto'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Bytes, Log } from '../../host.ts'
import { listening } from '../net/sockets.ts'
import { eventStream, type EventStream } from './event-stream.ts'

/** A request without its body. */
export interface HttpRequest {
  readonly method: string
  /** Path and query, unchanged. */
  readonly target: string
  /** Address and port of the client. */
  readonly remote: string
  /** Takes names in lower case. */
  readonly header: (name: string) => string | undefined
}

/** A request whose body is still to be read. */
export interface OpenHttpRequest<Answer = HttpAnswer> {
  /** Largest body. */
  readonly bodyBytes: number
  /** Never rejects. */
  answer(body: Bytes): Promise<Answer>
}

export interface HttpAnswer {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly body: string | Bytes
  /** Keeps the answer open after `body`. */
  readonly events?: ((stream: EventStream) => void) | undefined
}

export interface HttpOptions {
  readonly host: string
  /** 0: any free port. */
  readonly port: number
  /** Time limit for receiving a request. */
  readonly requestSeconds: number
  /** Most connections at the same time; further ones are closed. */
  readonly connections: number
  readonly log: Log
  /** Called before the body is read. Never throws or rejects. */
  readonly open: (request: HttpRequest) => OpenHttpRequest | Promise<OpenHttpRequest>
  /** Creates the answer to an invalid request. */
  readonly malformed: (status: number, reason: string) => HttpAnswer & { readonly body: string }
}

export interface OpenHttp {
  /** The actual port. */
  readonly port: number
  /** Replaces `HttpOptions.connections`. */
  limitConnections(count: number): void
  /** Stops listening. Requests in progress have up to `graceMs` to complete. */
  close(graceMs: number): Promise<void>
}

/** Serves HTTP/1.1. @throws the system's error, with `code`, when it cannot listen. */
export async function openHttp(options: HttpOptions): Promise<OpenHttp> {
  const { host, port, requestSeconds, connections, log, malformed } = options
  const server = createServer({ maxHeaderSize: 8192, keepAliveTimeout: 5000, connectionsCheckingInterval: 1000 })
  server.headersTimeout = server.requestTimeout = requestSeconds * 1000
  server.maxHeadersCount = 50
  server.maxConnections = connections
  server.on('request', (request, response) => {
    void openRequest(request, options).then((open) => serve(request, response, open, options))
  })
  server.on('checkContinue', (request: IncomingMessage, response: ServerResponse) => {
    // Expect: 100-continue. A body that is too large is refused before it is sent.
    void openRequest(request, options).then((open) => {
      if (declaredBytes(request) <= open.bodyBytes) response.writeContinue()
      serve(request, response, open, options)
    })
  })
  server.on('clientError', (error: Error & { code?: string }, socket) => {
    if (!socket.writable || error.code === 'ECONNRESET') return void socket.destroy()
    const status = { HPE_HEADER_OVERFLOW: 431, ERR_HTTP_REQUEST_TIMEOUT: 408 }[error.code ?? ''] ?? 400
    const { headers, body } = malformed(status, status === 400 ? 'this is not an HTTP request' : error.message)
    const lines = Object.entries({ ...headers, 'content-length': Buffer.byteLength(body), connection: 'close' })
    const head = lines.map(([name, value]) => `${name}: ${value}\r\n`).join('')
    socket.once('finish', () => socket.destroy())
    socket.end(`HTTP/1.1 ${status} Refused\r\n${head}\r\n${body}`)
  })
  await listening(server, { host, port })
  server.on('error', (err) => log.error({ err }, 'the REST API listener could not accept a connection'))
  return {
    port: (server.address() as AddressInfo).port,
    limitConnections: (count) => void (server.maxConnections = count),
    close: (graceMs) =>
      new Promise((resolve) => {
        const cut = setTimeout(() => server.closeAllConnections(), graceMs)
        server.close(() => {
          clearTimeout(cut)
          resolve()
        })
        server.closeIdleConnections()
      }),
  }
}

async function openRequest(request: IncomingMessage, { open }: HttpOptions): Promise<OpenHttpRequest> {
  const { method = '', url = '', headers } = request
  const { remoteAddress = 'unknown', remotePort = 0 } = request.socket
  const header = (name: string): string | undefined => {
    const value = headers[name]
    return typeof value === 'string' ? value : value?.join(', ')
  }
  return open({ method, target: url, header, remote: `${remoteAddress}:${remotePort}` })
}

function serve(
  request: IncomingMessage,
  response: ServerResponse,
  opened: OpenHttpRequest,
  { malformed }: HttpOptions,
): void {
  const { bodyBytes } = opened
  // Copies chunks, because a slice would keep its whole buffer in memory: many tiny chunks could use much more than `bodyBytes`.
  let body: Buffer = Buffer.alloc(0)
  let bytes = 0
  let refused = false
  const send = (answer: HttpAnswer) => sendAnswer(response, answer)
  const tooLarge = `the request body must not exceed ${bodyBytes} bytes`
  const refuse = (status: number, reason: string) => {
    refused = true
    response.setHeader('connection', 'close')
    // Discards the rest of the body.
    response.once('finish', () => request.destroy())
    send(malformed(status, reason))
  }
  request.on('error', () => {})
  response.on('error', () => {})
  if (declaredBytes(request) > bodyBytes) return refuse(413, tooLarge)
  // Node uses the first one, but a proxy may have used the last.
  if (hosts(request) > 1) return refuse(400, 'a request must have one Host header')
  request.on('data', (chunk: Buffer) => {
    if (refused) return
    if (bytes + chunk.length > bodyBytes) return refuse(413, tooLarge)
    if (bytes + chunk.length > body.length) body = grown(body, bytes + chunk.length, bodyBytes)
    bytes += chunk.copy(body, bytes)
  })
  request.on('end', () => {
    if (!refused) void opened.answer(body.subarray(0, bytes)).then(send)
  })
}

function sendAnswer(response: ServerResponse, answer: HttpAnswer): void {
  const { status, headers, body, events } = answer
  if (events === undefined)
    return void response.writeHead(status, { ...headers, 'content-length': Buffer.byteLength(body) }).end(body)
  // A pipelined answer has no socket yet, and no `close` event if it never gets one.
  if (!response.socket) return void response.once('socket', () => queueMicrotask(() => sendAnswer(response, answer)))
  if (response.socket.destroyed) return
  // nginx would buffer the events.
  response.writeHead(status, { ...headers, connection: 'close', 'x-accel-buffering': 'no' }).write(body)
  events(eventStream(response))
}

function grown(body: Buffer, needed: number, maxBytes: number): Buffer {
  const larger = Buffer.allocUnsafe(Math.min(maxBytes, Math.max(needed, 2 * body.length, 4096)))
  body.copy(larger)
  return larger
}

function declaredBytes(request: IncomingMessage): number {
  return Number(request.headers['content-length'] ?? 0)
}

function hosts({ rawHeaders }: IncomingMessage): number {
  return rawHeaders.filter((name, at) => at % 2 === 0 && name.toLowerCase() === 'host').length
}

/** Compares secrets in constant time. */
export function sameSecret(a: string, b: string): boolean {
  const digest = (text: string) => createHash('sha256').update(text).digest()
  return timingSafeEqual(digest(a), digest(b))
}
