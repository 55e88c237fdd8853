import { checksum } from '../../base/platform/files/checksum.ts'
import { fingerprint, shortKey } from '../../base/platform/fingerprint.ts'
import { KeyQueue } from '../../base/util/key-queue.ts'
import type { OutputState } from '../states.ts'
import type { RetainedReplay } from './replay.ts'
import { BridgeKey } from './state.ts'

const maxTopics = 200_000

/** What earlier connections have shown about the retained messages of the remote broker. All keys are local topics. */
export class RetainedMemory {
  /** The remote broker retains what the bridge sends there, and lets it read that. So a missing message was deleted. */
  readonly readable = new BoundedMap<true>()
  /** The bridge has sent a missing message again, and it was still missing. So the remote broker denies or hides it. */
  readonly hidden = new BoundedMap<true>()
  readonly delivered: DeliveredPayloads
  /** The `incomingChecksum` of retained messages that have become dead letters. */
  readonly tooLarge = new BoundedMap<number>()
  /** A replay whose retained messages may not all have arrived. If the connection ends, the rest waits in the remote session. */
  openReplay: RetainedReplay | undefined = undefined
  /** The retained messages of a subscription have all come before the answer to a later PINGREQ. MQTT does not promise that. */
  isPrompt = false
  /** Series of checks that were not answered. A broker may end the connection at a subscription that it does not allow. */
  unansweredChecks = 0

  constructor(state: OutputState) {
    this.delivered = new DeliveredPayloads(state)
  }
}

/**
 * The checksum of the last message of each topic that was delivered here without being retained: a limit was reached, or plain MQTT 3.1.1
 * has removed the retain flag.
 */
class DeliveredPayloads {
  warning: string | undefined = undefined
  readonly #state: OutputState
  readonly #keys: KeyQueue

  constructor(state: OutputState) {
    this.#state = state
    this.#keys = new KeyQueue(state.under(BridgeKey.delivered).map(([key]) => key))
  }

  has(topic: string, payload: Uint8Array): boolean {
    return this.#keys.size > 0 && this.#state.get(BridgeKey.delivered + fingerprint(topic)) === payloadChecksum(payload)
  }

  set(topic: string, payload: Uint8Array): void {
    const key = fingerprint(topic)
    this.#state.set(BridgeKey.delivered + key, payloadChecksum(payload))
    this.#keys.add(key)
    if (this.#keys.size <= maxTopics) return
    this.warning = `more than ${maxTopics} topics arrive with plain MQTT 3.1.1 or above a retained limit, so retained messages can repeat`
    this.#remove(this.#keys.oldest!)
  }

  delete(topic: string): void {
    if (this.#keys.size > 0) this.#remove(fingerprint(topic))
  }

  #remove(key: string): void {
    if (this.#keys.delete(key)) this.#state.set(BridgeKey.delivered + key, undefined)
  }
}

class BoundedMap<T> {
  readonly #values = new Map<string, T>()

  get(topic: string): T | undefined {
    return this.#values.get(shortKey(topic))
  }

  has(topic: string): boolean {
    return this.get(topic) !== undefined
  }

  set(topic: string, value: T): void {
    if (this.#values.size < maxTopics || this.has(topic)) this.#values.set(shortKey(topic), value)
  }

  delete(topic: string): void {
    this.#values.delete(shortKey(topic))
  }
}

export function payloadChecksum(payload: Uint8Array): number {
  return checksum(payload, 0, payload.length, 0)
}
