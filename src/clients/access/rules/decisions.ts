import type { PermissionKey, Topic } from '../../../base/message/topic.ts'

/** The number of a topic in one cache. Several brokers in a process can share topics, but not caches. */
class Key implements PermissionKey {
  constructor(
    readonly owner: Decisions,
    readonly number: number,
  ) {}
}

/** Entries that are compared for each pair. */
const ways = 2
const minSize = 1024

/**
 * Caches the permissions of pairs of client and topic, in typed arrays. A new pair replaces an old one. To invalidate
 * the entries of a client, give it another number.
 *
 *   hash(client, topic) ─▶ [newer entry][older entry]     both numbers are compared, so collisions are harmless
 */
export class Decisions {
  /** Lookups that found no entry and had to be decided by the rules. */
  misses = 0
  readonly #limit: number
  #numbers = 0
  #mask = 0
  #clients = new Float64Array(0)
  #topics = new Float64Array(0)
  #bits = new Uint8Array(0)
  #kept = 0

  /** @param limit maximum number of entries, a power of two; each needs 17 bytes */
  constructor(limit = 262_144) {
    this.#limit = limit
    this.#resize(Math.min(minSize, limit))
  }

  /** Current capacity. */
  get size(): number {
    return this.#mask + ways
  }

  /** The cached permission bits of the pair; -1: not cached. */
  find(client: number, topic: Topic): number {
    const number = this.#numberOf(topic)
    if (number === 0) return -1
    const at = slotOf(client, number) & this.#mask
    if (this.#topics[at] === number && this.#clients[at] === client) return this.#bits[at]!
    if (this.#topics[at + 1] === number && this.#clients[at + 1] === client) return this.#bits[at + 1]!
    return -1
  }

  /** @param client above 0 */
  keep(client: number, topic: Topic, bits: number): void {
    let number = this.#numberOf(topic)
    if (number === 0) topic.permissionKey = new Key(this, (number = ++this.#numbers))
    this.misses++
    // Grow when half of the entries are used, or when pairs replace each other often.
    if (++this.#kept * 2 > this.size && this.size < this.#limit) this.#resize(this.size * 2)
    const at = slotOf(client, number) & this.#mask
    this.#clients[at + 1] = this.#clients[at]!
    this.#topics[at + 1] = this.#topics[at]!
    this.#bits[at + 1] = this.#bits[at]!
    this.#clients[at] = client
    this.#topics[at] = number
    this.#bits[at] = bits
  }

  /** 0: the topic has no number in this cache. */
  #numberOf({ permissionKey }: Topic): number {
    return permissionKey instanceof Key && permissionKey.owner === this ? permissionKey.number : 0
  }

  /** Starts with an empty table: deciding again is cheaper than copying the entries. */
  #resize(size: number): void {
    this.#mask = size - ways
    this.#clients = new Float64Array(size)
    this.#topics = new Float64Array(size)
    this.#bits = new Uint8Array(size)
    this.#kept = 0
  }
}

/** Both numbers are sequential, so the hash must spread adjacent ones. */
function slotOf(client: number, topic: number): number {
  let mixed = Math.imul(client | 0, 0x9e3779b1) + (topic | 0)
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85ebca6b)
  return mixed ^ (mixed >>> 13)
}
