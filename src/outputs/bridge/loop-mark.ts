import { copyInto } from '../../mqtt/bytes.ts'
import { encodeMessageProperties, noPropertyLimits } from '../../mqtt/message-properties.ts'
import type { Message } from '../../mqtt/message.ts'
import { checksum } from '../../platform/files/checksum.ts'

const digits = Buffer.from('0123456789abcdef')
const checksumDigits = 8

/**
 * The user property `godwit-via: ID-CHECKSUM`. A bridge adds it to each message, and passes on no message that has it, so a loop
 * through any number of brokers ends after one round. With the checksum of the payload, an answer that copies the properties of its
 * request still passes.
 */
export class LoopMark {
  /** Its size as an encoded property. */
  readonly bytes: number
  readonly #start: Uint8Array

  constructor(id: string) {
    const userProperties = [['godwit-via', `${id}-${'0'.repeat(checksumDigits)}`] as const]
    const encoded = encodeMessageProperties({ userProperties }, noPropertyLimits)!
    this.bytes = encoded.length
    this.#start = encoded.subarray(0, -checksumDigits)
  }

  /** Writes the mark for the payload `source[start, end)`. @returns the position behind it */
  write(to: Uint8Array, at: number, source: Uint8Array, start: number, end: number): number {
    copyInto(to, at, this.#start, 0, this.#start.length)
    at += this.#start.length
    const sum = checksum(source, start, end, 0)
    for (let shift = 28; shift >= 0; shift -= 4) to[at++] = digits[(sum >>> shift) & 15]!
    return at
  }

  /** `Message.properties` with the mark. */
  addedTo(properties: Uint8Array | undefined, source: Uint8Array, start: number, end: number): Uint8Array {
    const length = properties?.length ?? 0
    const all = Buffer.allocUnsafe(length + this.bytes)
    if (properties) all.set(properties)
    this.write(all, length, source, start, end)
    return all
  }

  isOn(message: Pick<Message, 'properties' | 'source' | 'payloadStart' | 'payloadEnd'>): boolean {
    const { properties, source, payloadStart, payloadEnd } = message
    if (properties === undefined || properties.length < this.bytes) return false
    const block = Buffer.from(properties.buffer, properties.byteOffset, properties.length)
    if (block.indexOf(this.#start) < 0) return false
    return block.indexOf(this.addedTo(undefined, source, payloadStart, payloadEnd)) >= 0
  }
}
