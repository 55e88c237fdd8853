import { Message } from '../message/message.ts'
import type { Stamp } from '../message/stamp.ts'
import type { Topic } from '../message/topic.ts'
import { ExpiryHeap, type HeapItem } from './expiry.ts'
import { OrderedItems, type ItemPosition } from './ordered.ts'

/** Records that the message of a topic was cleared or has expired, with the stamp of that change. */
export class Tombstone implements HeapItem {
  heapIndex = -1
  /**
   * Used by the garbage collection of tombstones: when it stopped sending this one to other nodes; 0: it still does.
   */
  retiredAt = 0

  constructor(
    readonly name: string,
    readonly stamp: Stamp,
    readonly expired: boolean,
  ) {}
}

/** An empty message, which clears a topic. Without a stamp it leaves no tombstone. */
export function clearingMessage(topic: Topic, stamp: Stamp | undefined): Message {
  const message = new Message(topic, 0, true, emptyPayload)
  message.stamp = stamp
  return message.keep()
}

const emptyPayload = new Uint8Array(0)

/** Tombstones ordered by name, with one per topic at most. */
export class Tombstones {
  readonly #all = new OrderedItems<Tombstone>()
  readonly #cleared = new ExpiryHeap<Tombstone>()
  readonly #expired = new ExpiryHeap<Tombstone>()

  get size(): number {
    return this.#all.size
  }

  find(name: string): Tombstone | undefined {
    return this.#all.find(name)
  }

  all(): Iterable<Tombstone> {
    return this.#all.all()
  }

  /** The one to drop when there are too many: the oldest for an expired message, or else the oldest. */
  firstToDrop(): Tombstone | undefined {
    return this.#expired.firstExpired(Infinity) ?? this.#cleared.firstExpired(Infinity)
  }

  add(tombstone: Tombstone): void {
    this.#all.insert(tombstone)
    this.#heapOf(tombstone).add(tombstone, tombstone.stamp.ms)
  }

  remove(tombstone: Tombstone): void {
    this.#all.remove(tombstone)
    this.#heapOf(tombstone).remove(tombstone)
  }

  #heapOf({ expired }: Tombstone): ExpiryHeap<Tombstone> {
    return expired ? this.#expired : this.#cleared
  }

  /** Up to `maxCount` tombstones after `name`. */
  after(name: string, maxCount: number): Tombstone[] {
    const batch: Tombstone[] = []
    const position: ItemPosition = { version: -1, leaf: 0, index: 0 }
    let next = this.#all.seek(position, name)
    if (next?.name === name) next = this.#all.after(position, name)
    for (; next !== undefined && batch.length < maxCount; next = this.#all.after(position, next.name)) batch.push(next)
    return batch
  }
}
