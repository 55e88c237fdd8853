import { Entry, type Lsn, type QueueView } from '../../src/store/port.ts'
import { dropSeconds } from '../../src/store/store-time.ts'

/** Difference between the monotonic clock and the time of the store. The model uses the same for all processes. */
export const offsetMs = 1_700_000_000_000

/** An entry in a queue of the model. */
export interface ModelEntry {
  lsn: Lsn
  entry: number
  readonly payload: string
  readonly topic: string
  readonly expiresAtMs: number
  readonly ids: readonly number[] | undefined
  readonly shared: string | undefined
}

/** The expected entries of a queue. */
export class Queue implements QueueView {
  head = 0
  next = 0
  readonly entries = new Map<number, ModelEntry>()

  lsnOf(seq: number): Lsn {
    return this.entries.get(seq)?.lsn ?? 0
  }

  entryOf(seq: number): number {
    return this.entries.get(seq)?.entry ?? Entry.gone
  }

  expiryOf(seq: number): number {
    const at = this.entries.get(seq)?.expiresAtMs ?? Infinity
    return dropSeconds(at + offsetMs)
  }

  trim(): void {
    while (this.head < this.next && !this.entries.has(this.head)) this.head++
  }
}
