import { asBuffer, copyInto } from '../../base/message/bytes.ts'
import { encodeMessageProperties, noPropertyLimits } from '../../base/message/message-properties.ts'
import type { Message } from '../../base/message/message.ts'
import { withoutUserProperties } from '../../base/message/user-properties.ts'
import { checksum } from '../../base/platform/files/checksum.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'

type TaggedContent = Pick<Message, 'topic' | 'properties' | 'source' | 'payloadStart' | 'payloadEnd'>

const property = 'godwit-via'
const names = [Buffer.from(property)]
const digits = Buffer.from('0123456789abcdef')
const checksumDigits = 8
/** Prefixes can give a message a new topic in each round of a loop. */
const maxRounds = 4

export const circling = 'it is in a bridge loop that changes its topic'

/**
 * The user property `godwit-via: ID-PAYLOAD-TOPIC`, with the checksums of the payload and the local topic. A bridge adds it to each
 * message, and passes on no message that has it, so a loop through any number of brokers ends. A message that is published again with
 * its properties, but with another topic or payload, still passes.
 */
export class LoopTag {
  /** The size of the tag as an encoded property. */
  readonly bytes: number
  readonly #start: Uint8Array
  /** A remote broker can retain a message with the older tag `ID-PAYLOAD`, which has the stored id. */
  readonly #earlierStart: Uint8Array

  /** @param clientId tells apart the brokers from one disk image, which have the same `id` */
  constructor(id: string, clientId: string) {
    const own = Buffer.from(fingerprint(`${id}/${clientId}`), 'base64url').toString('hex', 0, 6)
    this.#start = startOf(own, 2 * checksumDigits + 1)
    this.#earlierStart = startOf(id, checksumDigits)
    this.bytes = this.#start.length + 2 * checksumDigits + 1
  }

  /** Writes the tag of a message. @returns the position behind it */
  write(to: Uint8Array, at: number, { topic, source, payloadStart, payloadEnd }: TaggedContent): number {
    copyInto(to, at, this.#start, 0, this.#start.length)
    at = writeChecksum(to, at + this.#start.length, source, payloadStart, payloadEnd)
    to[at] = 0x2d
    return writeChecksum(to, at + 1, topic.bytes, 0, topic.bytes.length)
  }

  /** The properties of a message with the tag. */
  addedTo(message: TaggedContent): Buffer {
    const { properties } = message
    const length = properties?.length ?? 0
    const all = Buffer.allocUnsafe(length + this.bytes)
    if (properties) all.set(properties)
    this.write(all, length, message)
    return all
  }

  isOn(message: TaggedContent): boolean {
    const block = blockWith(this.#start, message)
    return block !== undefined && block.includes(this.#of(message))
  }

  /** The payload has passed the bridge again and again, with other topics. */
  isCircling(message: TaggedContent): boolean {
    const block = blockWith(this.#start, message)
    if (block === undefined) return false
    const withoutTopic = this.#of(message).subarray(0, -checksumDigits)
    let rounds = 0
    for (let at = block.indexOf(withoutTopic); at >= 0; at = block.indexOf(withoutTopic, at + 1)) rounds++
    return rounds >= 2 * maxRounds
  }

  /** For retained messages, which may have the older tag. */
  wasEverOn(message: TaggedContent): boolean {
    const start = this.#earlierStart
    const block = blockWith(start, message)
    if (block === undefined) return this.isOn(message)
    const tag = Buffer.concat([start], start.length + checksumDigits)
    writeChecksum(tag, start.length, message.source, message.payloadStart, message.payloadEnd)
    return block.includes(tag) || this.isOn(message)
  }

  #of(message: TaggedContent): Buffer {
    const tag = Buffer.allocUnsafe(this.bytes)
    this.write(tag, 0, message)
    return tag
  }
}

export function withoutLoopTags(properties: Uint8Array | undefined): Uint8Array | undefined {
  return properties && withoutUserProperties(properties, names)
}

/** The encoded property up to its last `rest` bytes. */
function startOf(id: string, rest: number): Uint8Array {
  const userProperties = [[property, `${id}-${'0'.repeat(rest)}`] as const]
  return encodeMessageProperties({ userProperties }, noPropertyLimits)!.subarray(0, -rest)
}

function blockWith(start: Uint8Array, { properties }: TaggedContent): Buffer | undefined {
  if (properties === undefined || properties.length <= start.length) return undefined
  const block = asBuffer(properties)
  return block.indexOf(start) < 0 ? undefined : block
}

function writeChecksum(to: Uint8Array, at: number, source: Uint8Array, start: number, end: number): number {
  const sum = checksum(source, start, end, 0)
  for (let shift = 28; shift >= 0; shift -= 4) to[at++] = digits[(sum >>> shift) & 15]!
  return at
}
