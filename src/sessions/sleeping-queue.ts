import { Entry, isAlive, type QueueView } from '../store/port.ts'
import type { QueueContents } from './queue-limits.ts'
import { earlierExpiry } from '../store/store-time.ts'

// A queue sleeps while it stays as the store has read it, without an `Outbox`. That takes a quarter of the memory.

/** The totals of a sleeping queue are counted at each use, so it must be short. */
const maxEntries = 32

interface SleepingContents extends QueueContents {
  /** See `DeliveryQueue.nextExpiry`. */
  readonly nextExpiry: number
}

/** Whether all messages just wait. One with QoS 2 may count as sent, and one of a shared subscription may move to another member. */
export function canSleep(queue: QueueView): boolean {
  if (queue.next - queue.head > maxEntries) return false
  for (let seq = queue.head; seq < queue.next; seq++)
    if ((queue.entryOf(seq) & (Entry.qos2 | Entry.shared)) !== 0) return false
  return true
}

/** The totals that an outbox would have. */
export function contentsOf(queue: QueueView): SleepingContents {
  let bytes = 0
  let storedMessages = 0
  let nextExpiry = 0
  for (let seq = queue.head; seq < queue.next; seq++) {
    const entry = queue.entryOf(seq)
    if (!isAlive(entry)) continue
    bytes += entry >>> Entry.bytesShift
    storedMessages++
    nextExpiry = earlierExpiry(nextExpiry, queue.expiryOf(seq))
  }
  return { bytes, storedBytes: bytes, storedMessages, memoryMessages: 0, nextExpiry }
}
