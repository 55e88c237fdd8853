import type { Message } from '../../message/message.ts'
import { MqttError, Reason } from '../../message/reason.ts'
import type { DurabilityPolicy } from '../../durability/durability.ts'
import type { DueMessage } from './delayed-schedule.ts'
import type { Lsn } from '../../store/port.ts'
import type { Address } from '../admission/address.ts'
import { addressed } from '../admission/admission.ts'
import type { Client } from '../../clients/client.ts'
import type { PublishOnce } from '../deduplication/publish-once.ts'
import type { PublishSteps } from '../publish-steps.ts'
import type { DelayedMessages } from './delayed.ts'

export interface PublishDelayedParts {
  readonly delayed: DelayedMessages
  readonly durabilityPolicy: DurabilityPolicy
  readonly collections: { readonly isCurrent: boolean }
}

/** Handles PUBLISH packets for `$delayed/SECONDS/TOPIC`, and publishes their messages when they are due. */
export class PublishDelayed {
  readonly #parts: PublishDelayedParts
  readonly #steps: PublishSteps
  readonly #once: PublishOnce

  constructor(parts: PublishDelayedParts, steps: PublishSteps, once: PublishOnce) {
    this.#parts = parts
    this.#steps = steps
    this.#once = once
    steps.admission.sweeps.push(() =>
      parts.delayed.removeWhere((publisher, message) => {
        const why = steps.admission.withdrawal(publisher)
        if (why) steps.refusals.refuseLater('delayed', publisher, message(), why)
        return why !== undefined
      }),
    )
    parts.delayed.target = {
      isReady: () => parts.collections.isCurrent,
      authorize: (publisher, message, then) => steps.admission.authorizeStored('delayed', publisher, message, then),
      publish: (due) => this.#publishDue(due),
    }
  }

  publish(from: Client, message: Message, packetId: number, address: Address): void {
    const { admission, refusals } = this.#steps
    const target = addressed(message, address)
    admission.authorize('publish', admission.publishers.connected(from), address, message, (denied) => {
      if (denied) refusals.deny(from, target, packetId, denied)
      else this.#accept(from, message, target, packetId)
    })
  }

  #accept(from: Client, message: Message, target: Message, packetId: number): void {
    const { delayed, durabilityPolicy } = this.#parts
    const steps = this.#steps
    const key = this.#once.keyOf(from, target)
    if (key !== undefined && this.#once.answerDuplicate(from, target, packetId, key)) return
    const durability =
      key === undefined ? durabilityPolicy.rules.of(target.topic, from.durability) : steps.highestDurability
    const publisher = steps.admission.publishers.remember(from, target.topic)
    const stored = steps.admission.delayable(message, publisher, durability)
    if (stored instanceof MqttError) return steps.refusals.reject(from, target, packetId, stored.message, stored.reason)
    const keep = (): Lsn =>
      delayed.add(stored, publisher) ? steps.record(from, stored, packetId, durability, true) : 0
    if (key === undefined) steps.acknowledge(from, target, packetId, durability, keep())
    else this.#once.accept(from, target, packetId, key, keep)
  }

  /** False: it was acknowledged, so it waits until its recipients have room. */
  #publishDue({
    message,
    publisher = { client: '', username: undefined, remote: '', version: 5 },
  }: DueMessage): boolean {
    const refusal = this.#steps.admission.submit('delayed', message)
    if (refusal?.reason === Reason.quotaExceeded) return false
    if (refusal) this.#steps.refusals.refuseLater('delayed', publisher, message, refusal)
    return true
  }
}
