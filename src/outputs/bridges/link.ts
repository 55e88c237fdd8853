import mqttPacket, { type IConnackPacket, type IConnectPacket, type Packet } from 'mqtt-packet'
import type { Bytes, ByteStream, Clock, StreamEvents } from '../../base/host.ts'
import { FrameDecoder, type FrameSink } from '../../mqtt/frame-decoder.ts'
import { tooManyProperties } from '../../base/message/properties.ts'
import { protocolError } from '../../base/message/reader.ts'
import { MqttError, Reason, reasonName } from '../../base/message/reason.ts'

/** First bytes of packets. */
export const First = { puback: 0x40, pubrec: 0x50, pubrel: 0x62, pubcomp: 0x70, unsuback: 0xb0 } as const

/** Packet ids up to this one are for messages, those above it for the bridge itself. */
export const maxMessageId = 65_000

export interface BridgeLinkEnd {
  readonly why: string
  /** The remote broker or the network has closed the connection; otherwise the bridge has. */
  readonly isByRemote: boolean
  /** The reason code of a DISCONNECT. */
  readonly reason?: number | undefined
}

export interface BridgeLinkEvents {
  /** The return code of MQTT 3.1.1 is in `reasonCode` too. */
  connack(packet: IConnackPacket): void
  /** PUBLISH or PUBREL: `chunk[start, end)` with its content from `body`. */
  incoming(chunk: Uint8Array, start: number, body: number, end: number): void
  /** PUBACK, PUBREC or PUBCOMP. */
  acknowledged(first: number, packetId: number, reason: number): void
  /** SUBACK, with the highest of its codes, or UNSUBACK. */
  subscribed(reason: number): void
  /** @param count PINGRESP packets so far */
  pinged(count: number): void
  /** Not called after `close`. */
  ended(end: BridgeLinkEnd): void
}

const pageBytes = 64 * 1024
const noPage = Buffer.alloc(0)

/** The client's side of one MQTT connection. Output is collected, and written at the end of the turn. */
export class BridgeLink implements StreamEvents, FrameSink {
  readonly version: 4 | 5
  /** PINGREQ packets so far. */
  pings = 0
  /** `reserve` gives positions in it. */
  page: Buffer = noPage
  readonly #stream: ByteStream
  readonly #clock: Clock
  readonly #events: BridgeLinkEvents
  readonly #frames = new FrameDecoder(this)
  #state: 'connecting' | 'connected' | 'leaving' | 'closed' = 'connecting'
  #keepAliveMs: number
  #pongs = 0
  #pingedMs: number
  /** When data last arrived, or no PINGREQ was unanswered. */
  #aliveMs: number
  #flushed = 0
  #used = 0
  #delay: ((then: () => void) => void) | undefined = undefined
  /** Output that waits, in its order. Undefined in place of bytes: the end of the stream. */
  readonly #delayed: { readonly bytes: Uint8Array | undefined; isDue: boolean }[] = []

  constructor(stream: ByteStream, connect: IConnectPacket, clock: Clock, events: BridgeLinkEvents) {
    this.version = connect.protocolVersion as 4 | 5
    this.#stream = stream
    this.#clock = clock
    this.#events = events
    this.#keepAliveMs = (connect.keepalive ?? 0) * 1000
    this.#pingedMs = this.#aliveMs = clock.now()
    this.send(connect)
  }

  send(packet: Packet): void {
    const bytes = mqttPacket.generate(packet, { protocolVersion: this.version })
    const at = this.reserve(bytes.length)
    this.page.set(bytes, at)
  }

  /** @param first one of `First` */
  acknowledge(first: number, packetId: number, reason = 0): void {
    const hasReason = reason !== 0 && this.version === 5
    const at = this.reserve(hasReason ? 5 : 4)
    const { page } = this
    page[at] = first
    page[at + 1] = hasReason ? 3 : 2
    page[at + 2] = packetId >> 8
    page[at + 3] = packetId
    if (hasReason) page[at + 4] = reason
  }

  ping(): void {
    this.pings++
    this.#pingedMs = this.#clock.now()
    this.send({ cmd: 'pingreq' })
  }

  /** Reserves space for a packet. @returns its position in `page`, which this call may replace */
  reserve(bytes: number): number {
    if (this.#used + bytes > this.page.length) {
      this.#flush()
      this.page = Buffer.allocUnsafeSlow(Math.max(pageBytes, bytes))
      this.#flushed = this.#used = 0
    }
    if (this.#used === this.#flushed) this.#clock.endOfTurn(this.#flush)
    this.#used += bytes
    return this.#used - bytes
  }

  /** The output of this turn is written when `wait` calls back. Later output follows it. */
  delayOutput(wait: (then: () => void) => void): void {
    this.#delay = wait
  }

  pause(isPaused: boolean): void {
    this.#stream.pause(isPaused)
  }

  /** Sends PINGREQ when it is due, and ends a connection on which nothing arrives. */
  tick(nowMs: number, timeoutMs: number): void {
    if (this.pings === this.#pongs) this.#aliveMs = nowMs
    if (nowMs - this.#aliveMs > timeoutMs)
      return this.fail(`the remote broker has not responded for ${timeoutMs / 1000} s`)
    if (this.#keepAliveMs > 0 && nowMs - this.#pingedMs >= this.#keepAliveMs * 0.75) this.ping()
  }

  /** Ends the events. Packets can be sent until `leave`. */
  ignoreInput(): void {
    if (this.#state !== 'closed') this.#state = 'leaving'
    this.#frames.close()
  }

  /** Closes after all output is written. @param saysDisconnect discards the will */
  leave(saysDisconnect: boolean): void {
    if (this.#state === 'closed') return
    if (saysDisconnect) this.send({ cmd: 'disconnect' })
    this.#flush()
    this.#state = 'closed'
    this.#write(undefined)
  }

  close(): void {
    if (this.#state === 'closed') return
    this.#flush()
    this.#state = 'closed'
    this.#frames.close()
    this.#delayed.length = 0
    this.#stream.destroy()
  }

  fail(why: string): void {
    this.#end({ why, isByRemote: false })
  }

  data(chunk: Bytes): void {
    if (this.#state === 'closed' || this.#state === 'leaving') return
    this.#aliveMs = this.#clock.now()
    try {
      this.#frames.receive(chunk)
    } catch (error) {
      if (!(error instanceof MqttError)) throw error
      this.fail(`the remote broker violated the protocol: ${error.message}`)
    }
  }

  closed(error?: Error): void {
    this.#end({ why: error?.message ?? 'the remote broker has closed the connection', isByRemote: true })
  }

  checkHeader(first: number): void {
    if (this.#state === 'connecting' && first !== 0x20 && first !== 0xe0)
      throw protocolError('MQTT-3.2.0-1', "its response is not a CONNACK. Check the URL's scheme and port")
  }

  frame(chunk: Uint8Array, start: number, body: number, end: number): void {
    const first = chunk[start]!
    const type = first >> 4
    if (type === 3 || first === First.pubrel) return this.#events.incoming(chunk, start, body, end)
    if ((first === First.puback || first === First.pubrec || first === First.pubcomp) && end - body >= 2)
      return this.#events.acknowledged(
        first,
        (chunk[body]! << 8) | chunk[body + 1]!,
        end - body > 2 ? chunk[body + 2]! : 0,
      )
    // The bridge does not use the reason codes of UNSUBACK, and mqtt-packet would reject a packet that lacks them.
    if (first === First.unsuback && end - body >= 2) return this.#events.subscribed(0)
    // A broker without MQTT 5 refuses it with a CONNACK of 3.1.1.
    const packet = decode(chunk.subarray(start, end), type === 2 && end - body === 2 ? 4 : this.version)
    if (packet.cmd === 'connack' && this.#state === 'connecting') {
      const reasonCode = packet.reasonCode ?? packet.returnCode ?? 0
      if (reasonCode === 0) this.#state = 'connected'
      const seconds = packet.properties?.serverKeepAlive
      if (seconds !== undefined) this.#keepAliveMs = seconds * 1000
      this.#events.connack({ ...packet, reasonCode })
    } else if (packet.cmd === 'pingresp') this.#events.pinged(++this.#pongs)
    else if (packet.cmd === 'suback') this.#events.subscribed(highestCode(packet.granted as number[]))
    else if (packet.cmd === 'disconnect') {
      const hasTooMany = packet.properties?.reasonString === tooManyProperties
      const reason = hasTooMany ? Reason.packetTooLarge : (packet.reasonCode ?? 0)
      const cause = hasTooMany ? tooManyProperties : reasonName(reason)
      this.#end({ why: `the remote broker has disconnected: ${cause}`, isByRemote: true, reason })
    } else throw protocolError('MQTT-4.13.1-1', `it has sent ${packet.cmd}`)
  }

  #end(end: BridgeLinkEnd): void {
    if (this.#state === 'closed' || this.#state === 'leaving') return
    this.close()
    this.#events.ended(end)
  }

  readonly #flush = (): void => {
    const bytes = this.page.subarray(this.#flushed, this.#used)
    this.#flushed = this.#used
    if (bytes.length > 0 && this.#state !== 'closed') this.#write(bytes)
  }

  #write(bytes: Uint8Array | undefined): void {
    const wait = this.#delay ?? ((then) => then())
    const output = { bytes, isDue: false }
    this.#delay = undefined
    this.#delayed.push(output)
    wait(() => {
      output.isDue = true
      while (this.#delayed[0]?.isDue === true) {
        const { bytes: next } = this.#delayed.shift()!
        if (next === undefined) this.#stream.end()
        else this.#stream.write(next, () => {})
      }
    })
  }
}

function highestCode(codes: readonly number[]): number {
  return codes.reduce((highest, code) => Math.max(highest, code), codes[0] ?? 0x80)
}

function decode(frame: Uint8Array, protocolVersion: 4 | 5): Packet {
  let packet: Packet | undefined
  let why = 'a packet is incomplete'
  const parser = mqttPacket.parser({ protocolVersion })
  parser.on('packet', (parsed: Packet) => (packet = parsed))
  parser.on('error', (error: Error) => (why = error.message))
  parser.parse(Buffer.from(frame))
  if (packet === undefined) throw protocolError('MQTT-4.13.1-1', why)
  return packet
}
