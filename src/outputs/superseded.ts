// A replayed dead letter follows newer messages. It is delivered, but must not replace what they have retained.

import { Message } from '../mqtt/message.ts'
import type { OutputRecord } from './sink.ts'

interface RetainedValues {
  get(topicName: string): Message | undefined
}

/** How a message has first reached an output. */
export interface RetainedOrigin {
  readonly atMs: number
  readonly offset: number
  /** The message in the buffer, if it is a replay. */
  readonly replayed: Message | undefined
}

const maxTopics = 50_000
const maxTopicLength = 256

/** Whether the retained value or deletion of this message is no longer the state of its topic. */
export function isSuperseded(message: Message, retained: RetainedValues): boolean {
  const current = retained.get(message.topic.name)
  return current ? Buffer.compare(current.payload(), message.payload()) !== 0 : message.payloadLength > 0
}

export function withoutRetain(message: Message): Message {
  const { topic, qos, source, payloadStart, payloadEnd, properties, expiresAtMs } = message
  const copy = new Message(topic, qos, false, source, payloadStart, payloadEnd, properties, expiresAtMs)
  copy.sender = message.sender
  return copy
}

export function originOf({ atMs, offset, firstOffset, message }: OutputRecord): RetainedOrigin {
  return { atMs, offset: firstOffset ?? offset, replayed: firstOffset === undefined ? undefined : message.keep() }
}

/** From which messages an output has computed the retained values of its topics. */
export class RetainedOrigins {
  readonly #latest = new Map<string, RetainedOrigin>()

  /** Whether a message may be retained on a topic. If so, it becomes the latest one there. */
  admit(topic: string, origin: RetainedOrigin, retained: RetainedValues): boolean {
    if (!this.#isLatest(topic, origin, retained)) return false
    if (this.#latest.size >= maxTopics) this.#latest.clear()
    if (topic.length <= maxTopicLength)
      this.#latest.set(topic, origin.replayed ? { ...origin, replayed: undefined } : origin)
    return true
  }

  #isLatest(topic: string, { atMs, offset, replayed }: RetainedOrigin, retained: RetainedValues): boolean {
    if (replayed === undefined) return true
    const latest = this.#latest.get(topic)
    if (latest) return (atMs - latest.atMs || offset - latest.offset) >= 0
    // After a restart, only the retained messages tell the order.
    if (replayed.retain && !isSuperseded(replayed, retained)) return true
    const isDeleted = replayed.retain && retained.get(replayed.topic.name) === undefined
    return !isDeleted && retained.get(topic) === undefined
  }
}
