// The messages of a queue are on disk, but each one in its tail and each segment takes memory. Many queues that nobody reads would
// therefore fill the memory long before the disk. Segments stay until they are consumed, so they can make a queue full. Packing frees
// the tails, so they only pause publishers: see `LogPacking`.
import type { Quota, Quotas, Share } from '../../base/quotas/quotas.ts'
import type { MessageLog } from '../log/message-log.ts'

/** It fits into the memory that `limits.clientQueues` assumes for a queue. */
export const shortTail = { offsets: 900, bytes: Infinity }
/** With the free slots of a tail that has just grown, and the blocks that it has left as garbage. */
const tailEntryBytes = 48
/** A segment with its session and its row in the store. */
const segmentMemoryBytes = 2048

/** The memory for the backlogs of all queues of a node. */
export class BacklogMemory {
  /** For the segments of the queues that clients have created. */
  readonly quota: Quota
  tailEntries = 0
  readonly #memory: { readonly tableBytes: number }

  constructor(quotas: Quotas, memory: { readonly tableBytes: number }) {
    this.#memory = memory
    this.quota = quotas.create('the part of memory.limitBytes for backlogs', () => memory.tableBytes)
  }

  get allowsLongTails(): boolean {
    return this.tailEntries * tailEntryBytes < this.#memory.tableBytes / 4
  }

  /** By how many entries all tails together may grow while they wait for their packing. */
  get burstEntries(): number {
    return this.#memory.tableBytes / 4 / tailEntryBytes
  }
}

/** What one queue has of the `BacklogMemory`. */
export class BacklogCharge {
  /** The queue must refuse messages. One with only a short tail goes on, so consumers that keep up notice nothing. */
  isFull = false
  readonly #memory: BacklogMemory
  readonly #share: Share | undefined
  readonly #holder: string
  #tailEntries = 0
  #bytes = 0

  /** @param owner undefined: the operator has defined the queue */
  constructor(memory: BacklogMemory, owner: string | undefined, holder: string) {
    this.#memory = memory
    this.#share = owner === undefined ? undefined : memory.quota.take(owner, 0)
    this.#holder = holder
  }

  /** Call it regularly. */
  update(logs: readonly MessageLog[]): void {
    let [tailEntries, bytes] = [0, 0]
    for (const { tail, segments } of logs) {
      tailEntries += tail.next - tail.head
      bytes += segments.length * segmentMemoryBytes
    }
    this.#memory.tailEntries += tailEntries - this.#tailEntries
    this.#tailEntries = tailEntries
    const share = this.#share
    if (share === undefined) return
    share.add(bytes - this.#bytes)
    share.quota.holders.add(share.owner, this.#holder, bytes - this.#bytes)
    this.#bytes = bytes
    const isFull = bytes > 0 && share.isFullFor(bytes) && !share.admitsSmallQueue(bytes)
    if (isFull && !this.isFull) share.quota.countRefusal(share.owner)
    this.isFull = isFull
  }

  release(): void {
    this.update([])
    this.#share?.quota.release(this.#share.owner, 0)
  }
}
