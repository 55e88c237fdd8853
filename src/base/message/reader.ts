import { MqttError, Reason } from './reason.ts'
import { checkText, readText, shownText } from './text.ts'

/** Reads the fields of a packet. Each method throws MqttError 0x81 when the packet is too short. */
export class ByteReader {
  at = 0
  end = 0
  bytes: Uint8Array = empty

  /** Starts to read `bytes[start, end)`. One reader serves all packets. */
  over(bytes: Uint8Array, start: number, end: number): this {
    this.bytes = bytes
    this.at = start
    this.end = end
    return this
  }

  get left(): number {
    return this.end - this.at
  }

  u8(): number {
    this.#require(1)
    return this.bytes[this.at++]!
  }

  u16(): number {
    this.#require(2)
    const value = (this.bytes[this.at]! << 8) | this.bytes[this.at + 1]!
    this.at += 2
    return value
  }

  u32(): number {
    return this.u16() * 0x10000 + this.u16()
  }

  /** A variable byte integer, which must have its shortest form [MQTT-1.5.5-1]. */
  varint(): number {
    let value = 0
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = this.u8()
      value |= (byte & 0x7f) << shift
      if (byte < 0x80) {
        if (byte === 0 && shift > 0) throw malformed('MQTT-1.5.5-1', 'a variable byte integer is longer than needed')
        return value
      }
    }
    throw malformed('MQTT-1.5.5-1', 'a variable byte integer has more than four bytes')
  }

  text(): string {
    const start = this.skipPrefixed()
    return readText(this.bytes, start, this.at)
  }

  /** As `text`, for a topic or a filter. An error names it. */
  topic(): string {
    return this.#topicFrom(this.skipPrefixed())
  }

  /** Checks a name as `text` does, but creates no string for the usual ASCII name. */
  skipName(): void {
    const start = this.skipPrefixed()
    if (!isPrintableAscii(this.bytes, start, this.at)) readText(this.bytes, start, this.at)
  }

  /** As `skipName`, for a topic or a filter. Returns where its content starts. */
  skipTopic(): number {
    const start = this.skipPrefixed()
    if (!isPrintableAscii(this.bytes, start, this.at)) this.#topicFrom(start)
    return start
  }

  /** Checks a string that is only forwarded. It may contain control characters. */
  skipText(): void {
    const start = this.skipPrefixed()
    checkText(this.bytes, start, this.at)
  }

  /** Skips a two-byte length and its content. Returns where the content starts. */
  skipPrefixed(): number {
    const length = this.u16()
    this.#require(length)
    this.at += length
    return this.at - length
  }

  /** Binary data with a two-byte length: a view, not a copy. */
  binary(): Uint8Array {
    const start = this.skipPrefixed()
    return this.bytes.subarray(start, this.at)
  }

  #topicFrom(start: number): string {
    try {
      return readText(this.bytes, start, this.at)
    } catch (error) {
      const topic = shownText(this.bytes.subarray(start, this.at))
      throw error instanceof MqttError ? error.with({ topic }) : error
    }
  }

  #require(count: number): void {
    if (this.end - this.at < count) throw malformed('MQTT-4.13.1-1', 'the packet is shorter than its fields require')
  }
}

export function malformed(clause: string, what: string): MqttError {
  return new MqttError(Reason.malformedPacket, clause, what)
}

export function protocolError(clause: string, what: string): MqttError {
  return new MqttError(Reason.protocolError, clause, what)
}

function isPrintableAscii(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end; at++) if (bytes[at]! < 0x20 || bytes[at]! > 0x7e) return false
  return true
}

const empty = new Uint8Array(0)
