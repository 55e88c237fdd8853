import { parseSenderNote } from '../mqtt/sender-note.ts'
import { topicMatches } from '../mqtt/topic.ts'
import { outputOfAddress, topicOfAddress } from './address.ts'

/** The queues of all nodes that are full and reject new messages. */
export class FullQueues {
  /** A field, because each PUBLISH reads it. */
  any = false
  /** True while a message is routed that cannot be refused: a full queue or stream drops it. */
  dropsAll = false
  readonly #queues = new Map<string, { readonly address: string; readonly filter: string }>()

  set(node: string, address: string, filter: string, isFull: boolean): void {
    const key = `${node}\0${address}\0${filter}`
    if (isFull) this.#queues.set(key, { address, filter })
    else this.#queues.delete(key)
    this.any = this.#queues.size > 0
  }

  /**
   * The address of a full queue that would get a message on this topic.
   * @param sender as in `Message`. An output does not get its own messages, and must not wait for its own buffer.
   */
  matching(topic: string, sender?: string): string | undefined {
    for (const { address, filter } of this.#queues.values()) {
      const output = outputOfAddress(address)
      if (output === undefined && topic === topicOfAddress(address)) return address
      if (topicMatches(filter, topic) && (output === undefined || output !== parseSenderNote(sender).output))
        return address
    }
    return undefined
  }
}
