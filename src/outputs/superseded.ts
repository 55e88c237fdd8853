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
  readonly isReplay: boolean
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

export function originOf({ atMs, offset, firstOffset }: OutputRecord): RetainedOrigin {
  return { atMs, offset: firstOffset ?? offset, isReplay: firstOffset !== undefined }
}

/** From which messages an output has computed the retained values of its topics. Where it is not known, no replay is retained. */
export class RetainedOrigins {
  readonly #latest = new Map<string, RetainedOrigin>()

  /** Whether a message may be retained on a topic. If so, it becomes the latest one there. */
  admit(topic: string, origin: RetainedOrigin): boolean {
    if (topic.length > maxTopicLength) return !origin.isReplay
    if (origin.isReplay && !this.#isLatest(topic, origin)) return false
    if (this.#latest.size < maxTopics || this.#latest.has(topic)) this.#latest.set(topic, origin)
    return true
  }

  #isLatest(topic: string, { atMs, offset }: RetainedOrigin): boolean {
    const latest = this.#latest.get(topic)
    return latest !== undefined && (atMs - latest.atMs || offset - latest.offset) >= 0
  }
}
