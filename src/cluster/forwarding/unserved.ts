import type { NodeQueue } from './node-queue.ts'
import type { OutgoingStream } from './stream.ts'

/** A message for a shared subscription that has no member on the node that it was sent to. */
export interface Unserved {
  readonly to: NodeQueue
  readonly stream: OutgoingStream
  readonly seq: number
}

interface HeldMessage extends Unserved {
  readonly untilMs: number
}

/**
 * Messages for shared subscriptions without a known member. The member may have moved to a node whose table has not arrived yet, so each
 * message stays in its queue until a member is known or a timeout is over.
 */
export class UnservedMessages {
  readonly #now: () => number
  readonly #move: (unserved: Unserved, group: string) => boolean
  readonly #lost: () => void
  /** By shared subscription, oldest first. */
  readonly #held = new Map<string, HeldMessage[]>()

  /**
   * @param move gives a message to another member; returns false when none is known
   * @param lost called when a message is discarded
   */
  constructor(now: () => number, move: (unserved: Unserved, group: string) => boolean, lost: () => void) {
    this.#now = now
    this.#move = move
    this.#lost = lost
  }

  /** @param timeoutMs how long to wait for a member */
  add(unserved: Unserved, group: string, timeoutMs: number): void {
    if (this.#move(unserved, group)) return
    if (timeoutMs === 0) return this.#lost()
    unserved.stream.hold(unserved.seq)
    const message = { ...unserved, untilMs: this.#now() + timeoutMs }
    const others = this.#held.get(group)
    if (others) others.push(message)
    else this.#held.set(group, [message])
  }

  tick(): void {
    for (const [group, messages] of this.#held) {
      // If there is no member for the first one, there is none for the others.
      const left = messages.findIndex((message) => !this.#end(message, group))
      if (left < 0) this.#held.delete(group)
      else messages.splice(0, left)
    }
  }

  /** Returns false if the message must wait longer. */
  #end(message: HeldMessage, group: string): boolean {
    const isMoved = this.#move(message, group)
    if (!isMoved && message.untilMs > this.#now()) return false
    if (!isMoved) this.#lost()
    message.stream.release(message.seq)
    message.to.pump()
    return true
  }
}
