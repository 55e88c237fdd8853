import { checksum } from '../../platform/files/checksum.ts'
import type { RetainedReplay } from './replay.ts'

const maxTopics = 200_000

/** What earlier connections have shown about the retained messages of the remote broker. All keys are local topics. */
export class RetainedMemory {
  /** The remote broker retains what the bridge sends there, and lets it read that. So a missing message was deleted. */
  readonly readable = new BoundedMap<true>()
  /** The bridge has sent a missing message again, and it was still missing. So the remote broker denies or hides it. */
  readonly hidden = new BoundedMap<true>()
  /** Plain MQTT 3.1.1 removes the retain flag from live messages: the checksum of the last one. */
  readonly delivered = new BoundedMap<number>()
  /** The `incomingChecksum` of retained messages that have become dead letters. */
  readonly tooLarge = new BoundedMap<number>()
  /** Its retained messages may not all have arrived. If the connection ends, the rest waits in the remote session. */
  openReplay: RetainedReplay | undefined = undefined
  /** The retained messages of a subscription have all come before the answer to a later PINGREQ. MQTT does not promise that. */
  isPrompt = false
  /** Series of checks that were not answered. A broker may end the connection at a subscription that it does not allow. */
  unansweredChecks = 0
}

class BoundedMap<T> extends Map<string, T> {
  override set(topic: string, value: T): this {
    return (this.size < maxTopics && topic.length <= 1024) || this.has(topic) ? super.set(topic, value) : this
  }
}

export function payloadChecksum(payload: Uint8Array): number {
  return checksum(payload, 0, payload.length, 0)
}
