import { asBuffer } from '../../base/message/bytes.ts'
import type { Message } from '../../base/message/message.ts'
import type { QoS } from '../../base/message/topic.ts'
import { deletesRetained } from '../../base/message/origin.ts'

/** A copy of a message for operators. Bytes are kept as Latin-1 text, which takes far less memory than a buffer. */
export interface SeenValue {
  /** Unix milliseconds. */
  readonly atMs: number
  readonly qos: QoS
  readonly retain: boolean
  /** Size of the whole payload. */
  readonly bytes: number
  /** The first bytes of the payload; undefined: there was no space. */
  readonly start: string | undefined
  readonly properties: string | undefined
  /** `Origin.sparkplug.birth`, if the whole payload is kept. */
  readonly birthNote: string | undefined
  /** A session key. */
  readonly publisher: string | undefined
}

/** @param mostBytes of the payload; 0: neither the payload nor the publisher is kept */
export function seenValue(message: Message, atMs: number, mostBytes: number, withProperties = false): SeenValue {
  const { qos, source, payloadStart, payloadLength: bytes } = message
  const properties = withProperties ? message.properties : undefined
  const hasSpace = mostBytes > 0
  return {
    atMs,
    qos,
    retain: message.retain || deletesRetained(message),
    bytes,
    start: hasSpace ? latin1(source, payloadStart, Math.min(bytes, mostBytes)) : undefined,
    properties: properties && properties.length <= mostBytes ? latin1(properties, 0, properties.length) : undefined,
    birthNote: hasSpace && bytes <= mostBytes ? message.origin.sparkplug?.birth : undefined,
    publisher: hasSpace ? message.publisher?.clientId : undefined,
  }
}

/** The memory of a value in addition to its fixed part. */
export function valueBytes(value: SeenValue | undefined): number {
  return (
    (value?.start?.length ?? 0) +
    (value?.properties?.length ?? 0) +
    (value?.birthNote?.length ?? 0) +
    2 * (value?.publisher?.length ?? 0)
  )
}

function latin1(bytes: Uint8Array, start: number, length: number): string {
  const buffer = asBuffer(bytes)
  return buffer.toString('latin1', start, start + length)
}

/** The most bytes of one payload on the page of a topic. */
export const followedPayloadBytes = 64 * 1024
const maxRecentValues = 100
const maxRecentBytes = 256 * 1024
const maxPublishers = 25

/** The recent messages and publishers of a topic whose page is open. */
export class FollowedTopic {
  readMs = 0
  /** The oldest first. */
  readonly values: SeenValue[] = []
  /** Including those that are no longer kept. */
  messages = 0
  /** By session key, the most recent one last. */
  readonly publishers = new Map<string, { messages: number; atMs: number }>()
  #bytes = 0

  add(value: SeenValue): void {
    const { values } = this
    this.messages++
    values.push(value)
    this.#bytes += valueBytes(value)
    while (values.length > maxRecentValues || (this.#bytes > maxRecentBytes && values.length > 1))
      this.#bytes -= valueBytes(values.shift())
    if (value.publisher !== undefined) this.#countPublisher(value.publisher, value.atMs)
  }

  #countPublisher(key: string, atMs: number): void {
    const { publishers } = this
    const messages = (publishers.get(key)?.messages ?? 0) + 1
    publishers.delete(key)
    publishers.set(key, { messages, atMs })
    if (publishers.size > maxPublishers) publishers.delete(publishers.keys().next().value!)
  }
}
