import { copyInto } from '../../../base/message/bytes.ts'
import { MqttError, Reason } from '../../../base/message/reason.ts'

// Reading and decompressing what a producer has sent. Each error here closes its connection.

export function malformedRecords(why: string): MqttError {
  return new MqttError(Reason.malformedPacket, 'Kafka', `malformed records: ${why}`)
}

/** Limits the memory and the time that the records of one request take. */
export class Budget {
  constructor(public leftBytes: number) {}

  spend(bytes: number): void {
    this.leftBytes -= bytes
    if (this.leftBytes < 0)
      throw new MqttError(
        Reason.packetTooLarge,
        'Kafka',
        'the decompressed records are too large for limits.packetBytes',
      )
  }
}

export class BoundedInput {
  at = 0

  constructor(readonly bytes: Buffer) {}

  get left(): number {
    return this.bytes.length - this.at
  }

  /** @returns where the skipped bytes begin */
  skip(length: number): number {
    const { at } = this
    if (length < 0 || length > this.left) throw malformedRecords('a length does not fit the data')
    this.at += length
    return at
  }

  part(length: number): BoundedInput {
    return new BoundedInput(this.bytes.subarray(this.skip(length), this.at))
  }

  byte(): number {
    return this.bytes[this.skip(1)]!
  }

  /** @param length 1 to 6 bytes */
  littleEndian(length: number): number {
    return this.bytes.readUIntLE(this.skip(length), length)
  }

  /** Not exact above 2^53, which is no valid length or timestamp. */
  varint(): number {
    let byte = this.byte()
    let value = byte & 0x7f
    for (let factor = 128; byte > 0x7f; factor *= 128) {
      byte = this.byte()
      value += (byte & 0x7f) * factor
      if (factor > 2 ** 63) throw malformedRecords('a number is too large')
    }
    return value
  }

  zigzag(): number {
    const { at } = this
    const value = this.varint()
    if (value < 2 ** 30) return (value >> 1) ^ -(value & 1)
    // A number above 2^53 has lost its lowest bit, which is the sign.
    return (this.bytes.readUInt8(at) & 1) === 0 ? value / 2 : -(value + 1) / 2
  }
}

/** What Snappy and LZ4 decode to: literal bytes, and repetitions of earlier output. */
export class BoundedOutput {
  length = 0
  readonly #budget: Budget
  #bytes = Buffer.allocUnsafe(1024)

  constructor(budget: Budget) {
    this.#budget = budget
  }

  get bytes(): Buffer {
    return this.#bytes.subarray(0, this.length)
  }

  literal(input: BoundedInput, length: number): void {
    const start = input.skip(length)
    const at = this.#extend(length)
    copyInto(this.#bytes, at, input.bytes, start, start + length)
  }

  repeat(distance: number, length: number): void {
    if (distance < 1 || distance > this.length) throw malformedRecords('a match begins before the data')
    const start = this.#extend(length)
    const bytes = this.#bytes
    for (let at = start; at < start + length; at++) bytes[at] = bytes[at - distance]!
  }

  #extend(length: number): number {
    this.#budget.spend(length)
    const at = this.length
    this.length += length
    if (this.length > this.#bytes.length)
      this.#bytes = Buffer.concat([this.#bytes], this.length + Math.min(this.length, this.#budget.leftBytes))
    return at
  }
}
