import type { Message } from '../mqtt/message.ts'
import { Entry } from '../store/port.ts'
import { StoredMessages } from '../services/stored/stored-messages.ts'

/** Adds a recipient to the store's record of a message, so that after a crash both are there or neither. */
export type AddReceipt = (message: Message) => void

/** A stored queue whose entries can also be receipts: they say that a message was published, and count in no limit. */
export class Receipts extends StoredMessages {
  /** The session must be saved before, and the caller must complete the record with `store.message`. */
  addReceipt(message: Message, text?: string): void {
    const { store } = this.context
    const seq = this.next
    const slot = this.append(Entry.waiting)
    this.page.setLsn(slot, store.next)
    this.size++
    store.recipient(message, this.number, seq, 0, undefined, text)
  }

  /** Reads the text of a receipt from the disk. Undefined: it is damaged. */
  textOf(seq: number): string | undefined {
    return this.context.store.readNow(this.lsnOf(seq), this.number, seq)?.shared
  }
}
