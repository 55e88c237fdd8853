import type { OpenMessage } from './lane.ts'
import type { Member } from './member.ts'

/** The requests of consumers for a single message. They come before the members. See `Attachment.pull`. */
export class Pulls {
  /** Since the start of the broker. */
  count = 0
  readonly #waiting = new Set<Member>()

  get isAnyWaiting(): boolean {
    return this.#waiting.size > 0
  }

  add(member: Member): void {
    this.count++
    this.#waiting.add(member)
  }

  /** False: it has no request. */
  remove(member: Member): boolean {
    return this.#waiting.delete(member)
  }

  /** @param open undefined for a new message */
  pick(open: OpenMessage | undefined): Member | undefined {
    if (this.#waiting.size === 0) return undefined
    for (const member of this.#waiting) if (open === undefined ? member.ready : member.accepts(open)) return member
    return undefined
  }

  /** There is no message for those that could have taken one. */
  answerEmpty(): void {
    for (const member of [...this.#waiting])
      if (member.consumer.ready && this.#waiting.delete(member)) member.consumer.foundEmpty?.()
  }
}
