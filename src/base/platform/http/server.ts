import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Bytes, Log } from '../../host.ts'
import { listening } from '../net/sockets.ts'
import { HttpConnections } from './connections.ts'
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
  /** Most connections with a request in progress. Further requests get `overloaded`. */
  readonly connections: () => number
  /** Most memory for the large bodies of requests in progress. A single body may exceed it. */
  readonly bodiesBytes: number
  /** Such a request is served beyond `connections`. */
  readonly isHealthCheck: (request: HttpRequest) => boolean
  readonly log: Log
  /** Called before the body is read. Never throws or rejects. */
  readonly open: (request: HttpRequest) => OpenHttpRequest | Promise<OpenHttpRequest>
  /** Creates the answer to an invalid request. */
  readonly malformed: (status: number, reason: string) => TextAnswer
  /** Creates the answer to a request for which there is no room. */
  readonly overloaded: () => TextAnswer
}

type TextAnswer = HttpAnswer & { readonly body: string }

export interface OpenHttp {
  /** The actual port. */
  readonly port: number
  /** The number of open connections. */
  readonly sockets: number
  /** Stops listening. Requests in progress have up to `graceMs` to complete. */
  close(graceMs: number): Promise<void>
}

/** What the requests of one server share. */
interface Shared {
  readonly options: HttpOptions
  readonly connections: HttpConnections<Duplex>
  /** The memory of the bodies above `smallBodyBytes`. */
  bodiesBytes: number
}

/** The limit of connections bounds the memory of such bodies, and any client may send them. */
const smallBodyBytes = 65_536
const noBytes = Buffer.alloc(0)

/** With Node's default of 511, a burst overflows the kernel's queue, and a health check must repeat its SYN after a second. */
const backlog = 4096

/** Serves HTTP/1.1. @throws the system's error, with `code`, when it cannot listen. */
export async function openHttp(options: HttpOptions): Promise<OpenHttp> {
  const { host, port, requestSeconds, log, malformed, overloaded } = options
  const server = createServer({ maxHeaderSize: 8192, keepAliveTimeout: 5000, connectionsCheckingInterval: 1000 })
  const connections = new HttpConnections<Duplex>(options.connections, (socket) => {
    // A request may be on its way, and its client must learn that it had no effect.
    if (socket.writable) socket.write(lastAnswerText(overloaded()))
    socket.destroy()
  })
  const shared: Shared = { options, connections, bodiesBytes: 0 }
  server.headersTimeout = server.requestTimeout = requestSeconds * 1000
  server.maxHeadersCount = 50
  server.on('connection', (socket) => {
    connections.accepted(socket)
    socket.once('close', () => connections.closed(socket))
  })
  server.on('request', (request, response) => void admit(request, response, shared, false))
  server.on('checkContinue', (request, response) => void admit(request, response, shared, true))
  server.on('clientError', (error: Error & { code?: string }, socket) => {
    if (!socket.writable || error.code === 'ECONNRESET') return void socket.destroy()
    const status = { HPE_HEADER_OVERFLOW: 431, ERR_HTTP_REQUEST_TIMEOUT: 408 }[error.code ?? ''] ?? 400
    socket.once('finish', () => socket.destroy())
    socket.end(lastAnswerText(malformed(status, status === 400 ? 'this is not an HTTP request' : error.message)))
  })
  await listening(server, { host, port, backlog })
  server.on('error', (err) => log.error({ err }, 'the REST API listener could not accept a connection'))
  return {
    port: (server.address() as AddressInfo).port,
    get sockets(): number {
      return connections.size
    },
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

/** An answer that is written directly to a socket, which then closes. */
function lastAnswerText({ status, headers, body }: TextAnswer): string {
  const lines = Object.entries({ ...headers, 'content-length': Buffer.byteLength(body), connection: 'close' })
  const head = lines.map(([name, value]) => `${name}: ${value}\r\n`).join('')
  return `HTTP/1.1 ${status} Refused\r\n${head}\r\n${body}`
}

/** @param awaitsContinue the request has `Expect: 100-continue`, so it can be refused before its body is sent */
async function admit(
  request: IncomingMessage,
  response: ServerResponse,
  shared: Shared,
  awaitsContinue: boolean,
): Promise<void> {
  const { options, connections } = shared
  const { socket } = request
  const head = headOf(request)
  request.on('error', () => {})
  response.on('error', () => {})
  connections.requested(socket)
  if (connections.serve(socket)) response.once('close', () => connections.finished(socket))
  else {
    response.setHeader('connection', 'close')
    if (!options.isHealthCheck(head)) {
      const reject = (): void => sendAnswer(response, options.overloaded())
      // Closing a socket with an unread body resets it, and the client would miss the answer.
      return awaitsContinue ? reject() : void request.once('end', reject).resume()
    }
  }
  const opened = await options.open(head)
  if (awaitsContinue && declaredBytes(request) <= opened.bodyBytes) response.writeContinue()
  serve(request, response, opened, shared)
}

function headOf(request: IncomingMessage): HttpRequest {
  const { method = '', url = '', headers } = request
  const { remoteAddress = 'unknown', remotePort = 0 } = request.socket
  const header = (name: string): string | undefined => {
    const value = headers[name]
    return typeof value === 'string' ? value : value?.join(', ')
  }
  return { method, target: url, header, remote: `${remoteAddress}:${remotePort}` }
}

function serve(request: IncomingMessage, response: ServerResponse, opened: OpenHttpRequest, shared: Shared): void {
  const { options, connections } = shared
  const { bodyBytes } = opened
  // Copies chunks, because a slice would keep its whole buffer in memory: many tiny chunks could use much more than `bodyBytes`.
  let body: Buffer = noBytes
  let bytes = 0
  let countedBytes = 0
  let state: 'reading' | 'refused' | 'overloaded' | 'answering' = 'reading'
  const count = (heldBytes: number): void => {
    shared.bodiesBytes += heldBytes - countedBytes
    countedBytes = heldBytes
  }
  const send = (answer: HttpAnswer): void => {
    count(0)
    if (connections.isCrowded) response.setHeader('connection', 'close')
    sendAnswer(response, answer)
  }
  const refuseLarge = (): void => refuse(413, `the request body must not exceed ${bodyBytes} bytes`)
  const refuse = (status: number, reason: string): void => {
    state = 'refused'
    response.setHeader('connection', 'close')
    // Discards the rest of the body.
    response.once('finish', () => request.destroy())
    send(options.malformed(status, reason))
  }
  if (declaredBytes(request) > bodyBytes) return refuseLarge()
  // Node uses the first one, but a proxy may have used the last.
  if (hosts(request) > 1) return refuse(400, 'a request must have one Host header')
  if (request.destroyed) return
  request.on('data', (chunk: Buffer) => {
    if (state === 'refused') return
    const at = bytes
    bytes += chunk.length
    if (bytes > bodyBytes) return refuseLarge()
    if (state === 'overloaded') return
    if (bytes > body.length) body = grown(body, bytes, declaredBytes(request) || bodyBytes)
    chunk.copy(body, at)
    if (body.length <= smallBodyBytes) return
    count(body.length)
    if (shared.bodiesBytes <= Math.max(options.bodiesBytes, countedBytes)) return
    state = 'overloaded'
    body = noBytes
    count(0)
  })
  request.on('end', () => {
    if (state === 'overloaded') send(options.overloaded())
    if (state !== 'reading') return
    state = 'answering'
    void opened.answer(body.subarray(0, bytes)).then((answer) => {
      // A stream begins at once, so that it misses no event.
      if (answer.events) return send(answer)
      // Writing the answers of a turn together takes less CPU time than writing each between two requests.
      setImmediate(send, answer)
    })
  })
  request.on('close', () => state === 'answering' || count(0))
}

function sendAnswer(response: ServerResponse, answer: HttpAnswer): void {
  const { status, headers, body, events } = answer
  if (events === undefined)
    return void response.writeHead(status, { 'content-length': Buffer.byteLength(body), ...headers }).end(body)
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
  return rawHeaders.filter((name, at) => at % 2 === 0 && name.length === 4 && name.toLowerCase() === 'host').length
}
