/** Sends messages that it keeps itself through an outbox: the queues and streams of a client, or the commands for a device. */
export interface Borrower {
  holds(packetId: number): boolean
  /** The window has space again, although no acknowledgement has come. */
  wake(): void
}

/**
 * The packet ids that an outbox has lent, for one connection. A client may acknowledge these messages in any order, so an old one
 * leaves the ring before the ids wrap around, and new messages skip its id. The store knows nothing of them.
 *
 *   ring [ 7 · 8 gone · … · 4 gone · 5 ]    ─▶    aside { 7, 5 }    ring [ 6 · 7 gone · 8 · … ]
 */
export class LentIds {
  borrowers: readonly Borrower[] = []
  /** The `Entry` bits of the messages that have left the ring or were sent ahead of it, by packet id, the oldest first. */
  readonly aside = new Map<number, number>()
  /** The ring has no lent id before this sequence number. */
  searchedTo = 0

  isLent(packetId: number): boolean {
    return this.borrowers.some((borrower) => borrower.holds(packetId))
  }

  wake(): void {
    for (const borrower of this.borrowers) borrower.wake()
  }
}
