// The socket and the payloads of the clients in this folder. They use no client libraries, so that a message costs the load
// generator little, and about the same in every protocol. Each protocol exports:
//
//   create(target)                creates the queue or stream; `target` is { port, kind, name, prefetch, qos }
//   producer(target, confirmed)   returns send(firstId, count), and calls confirmed(count)
//   consumer(target, received)    calls received(bytes, start, end) with each payload
import { randomBytes } from 'node:crypto'
import net from 'node:net'

export const payloadBytes = Number(process.env.PAYLOAD_BYTES ?? 64)
// Hexadecimal digits compress to about half. Equal payloads would favor a broker that compresses.
const texts = Array.from({ length: 8192 }, () => Buffer.from(randomBytes(payloadBytes / 2).toString('hex')))

export class Wire {
  #socket
  #out = Buffer.allocUnsafe(1 << 20)
  #length = 0
  #answered

  /** @param parse (bytes, start) handles one frame and returns its end, or 0 if it is incomplete */
  constructor(port, parse) {
    let rest = Buffer.alloc(0)
    this.#socket = net.connect({ port, host: '127.0.0.1', noDelay: true })
    this.#socket.on('data', (chunk) => {
      const bytes = rest.length > 0 ? Buffer.concat([rest, chunk]) : chunk
      let at = 0
      for (let end; at < bytes.length && (end = parse(bytes, at)) > 0;) at = end
      rest = bytes.subarray(at)
    })
    this.#socket.on('close', () => {
      throw new Error('the broker closed the connection')
    })
  }

  /** Copies the bytes. All writes of one event leave in one system call. */
  write(bytes) {
    if (this.#length === 0) process.nextTick(() => this.#flush())
    this.#out.set(bytes, this.#length)
    this.#length += bytes.length
  }

  /** A payload begins with the id of its message. */
  writePayload(id) {
    this.write(texts[id % texts.length])
    this.#out.writeUInt32BE(id, this.#length - payloadBytes)
  }

  /** @returns a promise for the next value that the parser gives to `answer` */
  ask(bytes) {
    this.write(bytes)
    return new Promise((resolve) => (this.#answered = resolve))
  }

  answer(value) {
    this.#answered(value)
  }

  #flush() {
    this.#socket.write(Buffer.from(this.#out.subarray(0, this.#length)))
    this.#length = 0
  }
}

/** Joins buffers, strings and arrays of bytes. */
export const join = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)))
export const u16 = (value) => [(value >> 8) & 255, value & 255]
export const u32 = (value) => [...u16(value >>> 16), ...u16(value)]
