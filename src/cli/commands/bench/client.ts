import { parser } from 'mqtt-packet'
import { type BenchVersion, disconnectFrame, type Login } from './frames.ts'
import type { PayloadChecker } from './payload-checker.ts'
import type { BenchSender, BenchSocket } from './sender.ts'
import { type BenchCounters, nowUs } from './counters.ts'

/** What the clients of a run share, and their events. */
export interface ClientContext {
  readonly login: Login
  readonly counters: BenchCounters
  /** The client is connected and subscribed, or has disconnected if that is its role. */
  ready(): void
  /** The client could not connect, or lost its connection. */
  lost(client: BenchClient, why: string): void
  /** The client has received data, so more messages may be allowed in flight. */
  onActivity(client: BenchClient): void
}

export interface ClientRole {
  /** Encoded packets: CONNECT, and the SUBSCRIBE that follows CONNACK. */
  readonly connect: Uint8Array
  readonly subscribe?: Uint8Array
  /** Resumes a session, which already has the subscription. */
  readonly resumes?: boolean
  /** Disconnects when it is ready, without reading messages, so that they stay in the queue of its session. */
  readonly leaves?: boolean
  readonly checker?: PayloadChecker | undefined
}

/** Acknowledgements for the chunk that is being processed. All clients share the buffer. */
let acks = Buffer.allocUnsafeSlow(1 << 18)

/**
 * A minimal MQTT client: it counts frames by their headers. Of a PUBLISH it reads only the packet id, and with a checker
 * the payload.   connecting → (subscribing →) ready | leaving → closed
 */
export class BenchClient {
  phase: 'connecting' | 'subscribing' | 'ready' | 'leaving' | 'closed' = 'connecting'
  /** Set for a publisher. */
  sender: BenchSender | undefined = undefined
  /** Receive maximum of the broker, from CONNACK (5.0). */
  receiveMaximum = 65_535
  readonly #counters: BenchCounters
  readonly #version: BenchVersion
  #acked = 0

  constructor(
    readonly role: ClientRole,
    readonly socket: BenchSocket,
    readonly context: ClientContext,
  ) {
    this.#counters = context.counters
    this.#version = context.login.version
  }

  /** The socket is open. */
  open(): void {
    this.socket.write(this.role.connect)
  }

  /** The socket was closed, or could not be opened. */
  closed(why: string): void {
    if (this.phase === 'closed') return
    if (this.phase === 'leaving') this.context.ready()
    else this.context.lost(this, why)
    this.phase = 'closed'
  }

  /** Closes the connection; this does not count as a loss. */
  end(): void {
    this.phase = 'closed'
    this.socket.close()
  }

  /** Processes the complete frames in bytes[from … to). @returns the position of the first incomplete one */
  receive(bytes: Buffer, from: number, to: number): number {
    this.#counters.lastUs = nowUs()
    if (acks.length < to - from) acks = Buffer.allocUnsafeSlow(to - from)
    let at = from
    while (to - at >= 2) {
      let body = at + 2
      let length = bytes[at + 1]!
      if (length > 127) {
        length &= 127
        for (let scale = 128, more = true; more; scale *= 128) {
          if (body >= to) length = Number.POSITIVE_INFINITY
          const byte = body < to ? bytes[body++]! : 0
          length += (byte & 127) * scale
          more = byte > 127
        }
      }
      const end = body + length
      if (end > to) break
      const head = bytes[at]!
      if (head >> 4 === 3) this.#published(bytes, head, body, end)
      else this.#control(bytes, at, body, end)
      at = end
    }
    if (this.#acked > 0) {
      this.socket.write(Buffer.from(acks.subarray(0, this.#acked)))
      this.#acked = 0
    }
    this.context.onActivity(this)
    return at
  }

  #published(bytes: Buffer, head: number, body: number, end: number): void {
    if (this.role.leaves) return
    this.#counters.received++
    if (head & 8) this.#counters.duplicates++
    const qos = (head >> 1) & 3
    const checker = this.role.checker
    if (qos === 0 && !checker) return
    let at = body + 2 + ((bytes[body]! << 8) | bytes[body + 1]!)
    if (qos > 0) {
      this.#acknowledge(qos === 1 ? 0x40 : 0x50, bytes, at)
      at += 2
    }
    if (!checker) return
    if (this.#version === 5) at = afterProperties(bytes, at)
    checker.check(bytes, at, end)
  }

  #acknowledge(head: number, bytes: Buffer, idAt: number): void {
    const at = this.#acked
    acks[at] = head
    acks[at + 1] = 2
    acks[at + 2] = bytes[idAt]!
    acks[at + 3] = bytes[idAt + 1]!
    this.#acked = at + 4
  }

  #control(bytes: Buffer, at: number, body: number, end: number): void {
    const type = bytes[at]! >> 4
    switch (type) {
      case 4:
      case 5:
      case 7: {
        const id = (bytes[body]! << 8) | bytes[body + 1]!
        if (this.sender?.acknowledged(type, id, end - body > 2 ? bytes[body + 2]! : 0))
          this.#acknowledge(0x62, bytes, body)
        return
      }
      case 6:
        return this.#acknowledge(0x70, bytes, body)
      case 13:
        this.#counters.pongs++
        return
      default:
        return this.#decode(bytes.subarray(at, end))
    }
  }

  /** Decodes the rare packets CONNACK, SUBACK and DISCONNECT with mqtt-packet. */
  #decode(frame: Buffer): void {
    const reader = parser({ protocolVersion: this.#version })
    reader.on('error', (error: Error) => this.#fail(`it sent invalid MQTT: ${error.message}`))
    reader.on('packet', (packet) => {
      if (packet.cmd === 'connack') {
        const code = (this.#version === 5 ? packet.reasonCode : packet.returnCode) ?? 0
        if (code !== 0) return this.#fail(`it rejected the connection with code ${code}`)
        this.receiveMaximum = packet.properties?.receiveMaximum ?? 65_535
        if (!this.role.subscribe || (this.role.resumes && packet.sessionPresent)) return this.#ready()
        this.phase = 'subscribing'
        this.socket.write(this.role.subscribe)
      } else if (packet.cmd === 'suback') {
        const code = packet.granted[0]
        if (typeof code === 'number' && code >= 0x80)
          return this.#fail(`it rejected the subscription with code ${code}`)
        this.#ready()
      } else if (packet.cmd === 'disconnect') this.#fail(`it disconnected with reason ${packet.reasonCode ?? 0}`)
    })
    reader.parse(frame)
  }

  #ready(): void {
    if (this.role.leaves) {
      this.phase = 'leaving'
      return this.socket.end(disconnectFrame(this.#version))
    }
    this.phase = 'ready'
    this.context.ready()
  }

  #fail(why: string): void {
    this.closed(why)
    this.socket.close()
  }
}

function afterProperties(bytes: Buffer, at: number): number {
  let length = 0
  for (let scale = 1; ; scale *= 128) {
    const byte = bytes[at++]!
    length += (byte & 127) * scale
    if (byte < 128) return at + length
  }
}
