// A replayed dead letter follows newer messages. It is delivered, but must not replace what they have retained.

import { Message } from '../base/message/message.ts'
import type { Origin } from '../base/message/origin.ts'
import type { OutputRecord } from '../payloads/expressions/record.ts'
import type { OutputState } from './states.ts'
import { ownText } from '../base/message/own-text.ts'

interface RetainedValues {
  get(topicName: string): Message | undefined
}

/** How a message has first reached an output. */
export interface RetainedOrigin {
  readonly atMs: number
  readonly offset: number
  readonly isReplay: boolean
  /** The message is the replay of a retained message that its own topic no longer has. */
  readonly isOutdated: boolean
}

/** In the `OutputState`: the output has deleted a retained value at some time. */
const hasDeletedKey = 'has-deleted'
const maxTopics = 50_000
const maxTopicLength = 256

/** Whether the retained value or deletion of this message is no longer the state of its topic. */
export function isSuperseded(message: Message, retained: RetainedValues): boolean {
  const current = retained.get(message.topic.name)
  return current ? Buffer.compare(current.payload(), message.payload()) !== 0 : message.payloadLength > 0
}

export const withoutRetain = (message: Message): Message => copyWith(message, false, message.origin)

/** A message with the same content. */
export function copyWith(message: Message, retain: boolean, origin: Origin): Message {
  const { topic, qos, source, payloadStart, payloadEnd, properties, expiresAtMs } = message
  const copy = new Message(topic, qos, retain, source, payloadStart, payloadEnd, properties, expiresAtMs)
  copy.origin = origin
  return copy
}

export function originOf(
  { atMs, offset, firstOffset, message }: OutputRecord,
  retained: RetainedValues,
): RetainedOrigin {
  const isReplay = firstOffset !== undefined
  const isOutdated = isReplay && message.retain && isSuperseded(message, retained)
  return { atMs, offset: firstOffset ?? offset, isReplay, isOutdated }
}

/** From which messages an output has computed the retained values of its topics. Where that is not known, a replay replaces no value. */
export class RetainedOrigins {
  readonly #latest = new Map<string, RetainedOrigin>()
  /** Whether `#latest` may lack a deletion; undefined before the first message. */
  #lacksDeletions: boolean | undefined = undefined

  /** Whether a message may be retained on a topic. If so, it becomes the latest one there. */
  admit(
    message: Message,
    origin: RetainedOrigin,
    retained: RetainedValues,
    state: Pick<OutputState, 'get' | 'set'>,
  ): boolean {
    const topic = message.topic.name
    this.#lacksDeletions ??= state.get(hasDeletedKey) === true
    if (origin.isReplay && !this.#isLatest(topic, origin, retained)) return false
    const fits = this.#latest.size < maxTopics && topic.length <= maxTopicLength
    if (fits || this.#latest.has(topic)) this.#latest.set(ownText(topic), origin)
    if (message.payloadLength > 0) return true
    this.#lacksDeletions ||= !this.#latest.has(topic)
    if (state.get(hasDeletedKey) !== true) state.set(hasDeletedKey, true)
    return true
  }

  #isLatest(topic: string, { atMs, offset, isOutdated }: RetainedOrigin, retained: RetainedValues): boolean {
    const latest = this.#latest.get(topic)
    if (latest === undefined) return !isOutdated && !this.#lacksDeletions && retained.get(topic) === undefined
    return (atMs - latest.atMs || offset - latest.offset) >= 0
  }
}
