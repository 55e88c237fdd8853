// The frames of STOMP 1.0 to 1.2:   COMMAND EOL · (NAME:VALUE EOL)* · EOL · body · NUL · EOL*
import { isUtf8 } from 'node:buffer'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { InputBuffer } from '../../base/util/input-buffer.ts'

export type StompVersion = '1.0' | '1.1' | '1.2'
export type Headers = ReadonlyMap<string, string>

/** The body is `source[bodyStart, bodyEnd)`. Of a repeated header, the first value counts. */
export interface StompFrame {
  readonly command: string
  readonly headers: Headers
  readonly source: Buffer
  readonly bodyStart: number
  readonly bodyEnd: number
}

/** Each limit is checked as soon as a frame is known to exceed it. */
export interface FrameLimits {
  readonly frameBytes: number
  /** The setting that `frameBytes` comes from. */
  readonly frameKey: string
  readonly bodyBytes: number
}

/** The headers become the properties of AMQP, which must fit into one of its frames. */
const maxHeadBytes = 64 * 1024
const maxHeaders = 1000
const [nul, lf, cr] = [0, 10, 13]
const escapes: Readonly<Record<string, string>> = { '\\': '\\\\', '\n': '\\n', '\r': '\\r', ':': '\\c' }
const unescapes = new Map(Object.entries(escapes).map(([plain, escaped]) => [escaped, plain]))

/** Splits the input into frames. It examines each byte once, however the frame is divided into chunks. */
export class StompFrames extends InputBuffer {
  version: StompVersion = '1.0'
  /** Of the frame that is arriving, as soon as its headers are complete. */
  head: Pick<StompFrame, 'command' | 'headers'> | undefined = undefined
  // These count from the start of the frame.
  #searchedBytes = 0
  #headBytes = 0
  /** -1: the body ends at the first NUL. */
  #contentLength = -1

  /** Undefined: the frame is incomplete. @throws MqttError */
  next(limits: FrameLimits): StompFrame | undefined {
    if (this.head === undefined && !this.#readsHead(limits)) return undefined
    const { buffer: source, start, end } = this
    const bodyStart = start + this.#headBytes
    const bodyEnd = this.#contentLength < 0 ? this.#find(nul) : bodyStart + this.#contentLength
    if (bodyEnd - bodyStart > limits.bodyBytes) throw tooLarge('the body', limits.bodyBytes, 'limits.payloadBytes')
    if (bodyEnd - start >= limits.frameBytes) throw tooLarge('the frame', limits.frameBytes, limits.frameKey)
    if (bodyEnd >= end) return undefined
    if (source[bodyEnd] !== nul) throw malformed('the body does not end with NUL after content-length bytes')
    const { command, headers } = this.head!
    this.head = undefined
    this.#searchedBytes = 0
    this.#skip(bodyEnd + 1)
    return { command, headers, source, bodyStart, bodyEnd }
  }

  protected override get announcedBytes(): number {
    return this.head === undefined ? 0 : this.#headBytes + this.#contentLength + 1
  }

  #readsHead({ frameBytes, frameKey }: FrameLimits): boolean {
    if (this.#searchedBytes === 0) this.#skip(this.start)
    if (this.unreadBytes === 0) return false
    const { buffer, start, end } = this
    if (buffer[start]! < 0x41) throw malformed(whyNoCommand(buffer[start]!))
    for (;;) {
      const at = this.#find(lf)
      if (at - start > maxHeadBytes) throw tooLarge('the header section', maxHeadBytes, 'a fixed limit')
      if (at - start > frameBytes) throw tooLarge('the frame', frameBytes, frameKey)
      if (at === end) {
        // The client would wait for an answer to a frame that it has ended too early.
        if (buffer[end - 1] === nul) throw malformed('the frame has no empty line after its headers')
        return false
      }
      this.#searchedBytes++
      const before = buffer[at - 1] === cr ? at - 2 : at - 1
      if (buffer[before] !== lf) continue
      this.#headBytes = this.#searchedBytes
      this.#parseHead(start, before)
      return true
    }
  }

  #parseHead(start: number, end: number): void {
    const text = this.buffer.toString('utf8', start, end)
    if (text.includes('\0')) throw malformed('a header contains NUL, or the frame has no empty line after its headers')
    if (text.includes('\ufffd') && !isUtf8(this.buffer.subarray(start, end))) throw malformed('a header is not UTF-8')
    const lines = text.split('\n', maxHeaders + 2)
    if (lines.length > maxHeaders + 1) throw malformed(`the frame has more than ${maxHeaders} headers`)
    // Before 1.2, CR is part of a value, unless the client also ends its command with it.
    const hasCrLf = this.version === '1.2' || lines[0]!.endsWith('\r') || this.buffer[end + 1] === cr
    const command = withoutCr(lines[0]!)
    const isEscaped = this.version !== '1.0' && text.includes('\\')
    const headers = new Map<string, string>()
    this.head = { command, headers }
    for (let at = 1; at < lines.length; at++) {
      const line = hasCrLf ? withoutCr(lines[at]!) : lines[at]!
      const colon = line.indexOf(':')
      if (colon < 1) throw malformed(`header ${at} does not have the form NAME:VALUE`)
      const name = isEscaped ? unescaped(line.slice(0, colon)) : line.slice(0, colon)
      if (!headers.has(name)) headers.set(name, isEscaped ? unescaped(line.slice(colon + 1)) : line.slice(colon + 1))
    }
    const length = headers.get('content-length')
    if (length !== undefined && !/^ *\d+ *$/.test(length)) throw malformed('content-length must be a number of bytes')
    this.#contentLength = length === undefined ? -1 : Number(length)
  }

  /** Continues the search. @returns the position of the byte, or `end` */
  #find(byte: number): number {
    const { buffer, start, end } = this
    // The buffer can have unused memory behind `end`.
    const at = (end === buffer.length ? buffer : buffer.subarray(0, end)).indexOf(byte, start + this.#searchedBytes)
    this.#searchedBytes = (at < 0 ? end : at) - start
    return start + this.#searchedBytes
  }

  /** Removes the bytes before `at`, and the heartbeats that follow. */
  #skip(at: number): void {
    while (at < this.end && (this.buffer[at] === lf || this.buffer[at] === cr)) at++
    this.start = at
    if (at === this.end) this.clear()
  }
}

/** A name or a value as the version writes it. What a version cannot express becomes a space, so that it cannot end the header. */
function escapeHeader(text: string, version: StompVersion): string {
  if (!/[\\\n\r:\0]/.test(text)) return text
  if (version === '1.0') return text.replace(/[\n\r\0]/g, ' ')
  return text.replace(version === '1.1' ? /[\\\n:\0]/g : /[\\\n\r:\0]/g, (plain) => escapes[plain] ?? ' ')
}

export function lineOf(name: string, value: string, version: StompVersion): string {
  // STOMP 1.0 cannot express such a name.
  if (version === '1.0' && name.includes(':')) return ''
  return `${escapeHeader(name, version)}:${escapeHeader(value, version)}\n`
}

/** Adds no `content-length`. */
export function encodeFrame(
  version: StompVersion,
  command: string,
  headers: Iterable<readonly [string, string]>,
  body?: Uint8Array,
): Buffer {
  let head = `${command}\n`
  for (const [name, value] of headers) if (name !== '') head += lineOf(name, value, version)
  return body === undefined ? Buffer.from(`${head}\n\0`) : Buffer.concat([Buffer.from(`${head}\n`), body, frameEnd])
}

const frameEnd = Uint8Array.of(nul)

/** @throws MqttError if the frame lacks the header */
export function requiredHeader({ command, headers }: StompFrame, name: string): string {
  const value = headers.get(name)
  if (value === undefined) throw protocolError(`${command} needs the header ${name}`)
  return value
}

export function protocolError(why: string): MqttError {
  return new MqttError(Reason.protocolError, 'godwit', why)
}

function withoutCr(line: string): string {
  return line.endsWith('\r') ? line.slice(0, -1) : line
}

function unescaped(text: string): string {
  return text.replace(/\\.?/gs, (escaped) => {
    const plain = unescapes.get(escaped)
    if (plain === undefined) throw malformed('a header has an undefined escape sequence: write a backslash twice')
    return plain
  })
}

function whyNoCommand(firstByte: number): string {
  if (firstByte === 0x16) return 'the client uses TLS, which needs a stomps:// listener'
  if (firstByte === 0x10) return 'the client uses MQTT, but this connection is for STOMP'
  return 'a frame does not begin with a command: a body with NUL needs content-length'
}

function malformed(why: string): MqttError {
  return new MqttError(Reason.malformedPacket, 'godwit', why)
}

function tooLarge(what: string, maxBytes: number, key: string): MqttError {
  return new MqttError(Reason.packetTooLarge, 'godwit', `${what} is larger than ${maxBytes} bytes (${key})`)
}
