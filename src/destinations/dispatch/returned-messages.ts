import type { OpenMessage } from './lane.ts'

/** The messages of a lane that consumers have given back without a delay. They are delivered again in their original order. */
export class ReturnedMessages {
  /** The oldest is last. It may contain closed messages. */
  #messages: OpenMessage[] = []
  #isSorted = true

  get first(): OpenMessage | undefined {
    const messages = this.#messages
    if (messages.length === 0) return undefined
    if (!this.#isSorted) messages.sort((a, b) => b.offset - a.offset)
    this.#isSorted = true
    while (messages.at(-1)?.isOpen === false) messages.pop()
    return messages.at(-1)
  }

  add(open: OpenMessage): void {
    this.#isSorted &&= open.offset < (this.#messages.at(-1)?.offset ?? Infinity)
    this.#messages.push(open)
  }

  /** Removes `first`. */
  shift(): void {
    this.#messages.pop()
  }

  removeClosed(): void {
    this.#messages = this.#messages.filter(({ isOpen }) => isOpen)
  }
}
