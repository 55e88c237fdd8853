import { blankProperties, blankText, hasDisallowedProperty } from '../../base/message/disallowed-text.ts'
import { findDisallowed } from '../../base/message/text.ts'
import type { OutgoingMessage } from './batch.ts'

/**
 * Mosquitto disconnects on a control character or non-character, while other brokers accept it. After one such disconnect, the
 * bridge replaces these characters in the messages that it sends again. After two in a row, it replaces them in all messages.
 */
export class StrictRemote {
  #disconnects = 0
  /** The messages before this offset were in flight at the last such disconnect, or older. */
  #resentEnd = 0

  /** The remote broker has closed the connection. True: one of these messages in flight may be the cause. */
  disconnectedAt(messages: readonly OutgoingMessage[], version: 4 | 5): boolean {
    const last = messages.findLast((message) => isDisallowed(message, version))
    if (last === undefined) return false
    this.#resentEnd = last.offset + 1
    return ++this.#disconnects <= 2
  }

  accepted(message: OutgoingMessage, version: 4 | 5): void {
    if (this.#disconnects === 1 && isDisallowed(message, version)) this.#disconnects = 0
  }

  /** Changes only the copy in the batch. */
  adapt(message: OutgoingMessage): void {
    if (this.#disconnects === 0 || (this.#disconnects === 1 && message.offset >= this.#resentEnd)) return
    blankProperties(propertiesOf(message))
    if (hasDisallowedTopic(message)) message.topic = blankText(Uint8Array.from(message.topic))
  }
}

function isDisallowed(message: OutgoingMessage, version: 4 | 5): boolean {
  return hasDisallowedTopic(message) || (version === 5 && hasDisallowedProperty(propertiesOf(message)))
}

function hasDisallowedTopic({ topic }: OutgoingMessage): boolean {
  return findDisallowed(topic, 0, topic.length) >= 0
}

function propertiesOf({ batch, start, payloadStart }: OutgoingMessage): Uint8Array {
  return batch.bytes.subarray(start, payloadStart)
}
