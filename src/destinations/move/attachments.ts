import { type Attachment, type Consumer, Detached } from '../consumer.ts'

/** The attachments of a destination, so that a move can end all of them at once. */
export class OpenAttachments {
  /** Since the destination came to this process. */
  hadConsumer = false
  readonly #open = new Map<Attachment, Consumer>()
  /** Those that get messages: they have not unsubscribed, and do not ask for single ones. */
  readonly #consumers = new Set<Attachment>()

  get consumers(): number {
    return this.#consumers.size
  }

  /** @param left called when it unsubscribes or closes, but not after `interrupt`. Undefined: it does not count in `consumers` */
  add(consumer: Consumer, inner: Attachment, left?: () => void): Attachment {
    let isClosed = false
    const leave = (): void => {
      if (this.#consumers.delete(attachment)) left?.()
    }
    const attachment: Attachment = {
      ...inner,
      // The message may be on the new node already, so a late acknowledgement must not be confirmed.
      settle: (ticket, outcome, confirmed, error) =>
        isClosed ? confirmed?.(false) : inner.settle(ticket, outcome, confirmed, error),
      cancel: () => {
        inner.cancel()
        leave()
      },
      close: (...how) => {
        isClosed = true
        if (this.#open.delete(attachment)) inner.close(...how)
        leave()
      },
    }
    this.#open.set(attachment, consumer)
    if (left !== undefined) this.#consumers.add(attachment)
    this.hadConsumer ||= left !== undefined
    return attachment
  }

  /** Returns the messages in flight. The consumers attach again. */
  interrupt(): void {
    this.#consumers.clear()
    for (const [attachment, consumer] of this.#open) {
      attachment.close()
      consumer.detached(Detached.interrupted)
    }
  }
}
