import { Message } from '../base/message/message.ts'
import type { Stamp } from '../base/message/stamp.ts'
import type { QoS, Topic } from '../base/message/topic.ts'
import { ExpiryHeap, type HeapItem } from './expiry.ts'
import { OrderedItems, type ItemPosition } from '../base/util/ordered-items.ts'
import { tenantNameOf } from './owners.ts'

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
    /** The owner of the message that was removed. Undefined: there was none. */
    readonly owner: string | undefined,
  ) {}

  /** An estimate of its memory. */
  get bytes(): number {
    return 150 + 2 * this.name.length
  }
}

/** An empty message, which clears a topic. Without a stamp it leaves no tombstone. */
export function clearingMessage(topic: Topic, stamp: Stamp | undefined, qos: QoS = 0): Message {
  const message = new Message(topic, qos, true, emptyPayload)
  message.stamp = stamp
  return message.keep()
}

const emptyPayload = new Uint8Array(0)
const longTopicLength = 1024
/** More than the age of any tombstone. */
const dropFirstMs = 2 ** 48

/** Tombstones ordered by name, with one per topic at most. */
export class Tombstones {
  readonly #all = new OrderedItems<Tombstone>()
  readonly #tenants = new TombstoneGroup([({ name }) => tenantNameOf(name), ({ owner }) => owner])

  get bytes(): number {
    return this.#tenants.bytes
  }

  get size(): number {
    return this.#all.size
  }

  find(name: string): Tombstone | undefined {
    return this.#all.find(name)
  }

  all(): Iterable<Tombstone> {
    return this.#all.all()
  }

  /** The one to drop when there are too many. It is of the tenant that has most, and there of the owner that has most. */
  firstToDrop(): Tombstone | undefined {
    return this.#tenants.firstToDrop()
  }

  add(tombstone: Tombstone): void {
    this.#all.insert(tombstone)
    this.#tenants.change(tombstone, 1)
  }

  remove(tombstone: Tombstone): void {
    this.#all.remove(tombstone)
    this.#tenants.change(tombstone, -1)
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

/** Tombstones in the order in which they are dropped: of the largest subgroup, those of expired messages and long topics, then the oldest. */
class TombstoneGroup implements HeapItem {
  heapIndex = -1
  bytes = 0
  readonly #order = new ExpiryHeap<Tombstone | TombstoneGroup>()
  readonly #groups = new Map<string | undefined, TombstoneGroup>()

  /** @param keys one for each level of subgroups */
  constructor(readonly keys: readonly ((tombstone: Tombstone) => string | undefined)[]) {}

  firstToDrop(): Tombstone | undefined {
    const first = this.#order.firstExpired(Infinity)
    return first instanceof TombstoneGroup ? first.firstToDrop() : first
  }

  change(tombstone: Tombstone, sign: 1 | -1): void {
    const { name, stamp, expired, bytes } = tombstone
    this.bytes += sign * bytes
    if (this.keys.length > 0) this.#changeGroup(tombstone, sign)
    else if (sign < 0) this.#order.remove(tombstone)
    else this.#order.add(tombstone, stamp.ms - (expired || name.length > longTopicLength ? dropFirstMs : 0))
  }

  #changeGroup(tombstone: Tombstone, sign: 1 | -1): void {
    const key = this.keys[0]!(tombstone)
    const group = this.#groups.getOrInsertComputed(key, () => new TombstoneGroup(this.keys.slice(1)))
    group.change(tombstone, sign)
    this.#order.remove(group)
    if (group.bytes > 0) this.#order.add(group, -group.bytes)
    else this.#groups.delete(key)
  }
}
