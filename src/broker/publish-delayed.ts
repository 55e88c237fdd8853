import type { Message } from '../mqtt/message.ts'
import { MqttError, Reason } from '../mqtt/reason.ts'
import type { AddReceipt } from '../queues/receipts.ts'
import { isTransactional } from '../queues/transactions/topic.ts'
import { type Lsn, whyFull } from '../store/port.ts'
import type { Client } from './client.ts'
import type { BrokerParts } from './parts.ts'
import type { PublishOnce } from './publish-once.ts'
import type { PublishSteps } from './publish-steps.ts'

const nested = new MqttError(Reason.topicNameInvalid, 'godwit', 'a message of a transaction cannot be delayed')

/** Handles PUBLISH packets for `$delayed/SECONDS/TOPIC`. */
export class PublishDelayed {
  readonly #parts: BrokerParts
  readonly #steps: PublishSteps
  readonly #once: PublishOnce

  constructor(parts: BrokerParts, steps: PublishSteps, once: PublishOnce) {
    this.#parts = parts
    this.#steps = steps
    this.#once = once
  }

  /** The permissions of the client hold for the topic that the message will be published to. */
  publish(from: Client, message: Message, packetId: number): void {
    const { delayed } = this.#parts
    const { refusals } = this.#steps
    let target: Message
    let stored: Message
    try {
      target = delayed.target(message)
      stored = delayed.stored(message)
    } catch (fault) {
      if (fault instanceof MqttError) return refusals.deny(from, message, packetId, fault)
      throw fault
    }
    if (isTransactional(target.topic)) return refusals.deny(from, message, packetId, nested)
    this.#steps.authorize(from, target, (denied) => {
      if (denied) refusals.deny(from, target, packetId, denied)
      else this.#accept(from, target, stored, packetId)
    })
  }

  #accept(from: Client, target: Message, stored: Message, packetId: number): void {
    const { delayed, store, durabilityPolicy } = this.#parts
    const steps = this.#steps
    const key = this.#once.keyOf(from, target)
    if (key !== undefined && this.#once.answerDuplicate(from, target, packetId, key)) return
    const durability = key === undefined ? durabilityPolicy.rules.of(target.topic, from.durability) : 'fsync'
    stored.persistent = store.next !== 0 && durability !== 'memory'
    if (stored.persistent && store.full) return steps.refusals.reject(from, target, packetId, whyFull(store))
    if (delayed.full) return steps.refusals.reject(from, target, packetId, 'too many delayed messages')
    const keep = (addReceipt?: AddReceipt): Lsn => {
      if (!delayed.add(stored)) return 0
      addReceipt?.(stored)
      return steps.record(from, stored, packetId, durability, true)
    }
    if (key === undefined) steps.acknowledge(from, target, packetId, durability, keep())
    else this.#once.accept(from, target, packetId, key, keep)
  }
}
