import { isPlain, plainGrantCount } from './delivery.ts'
import { HashIndex, pairHash } from './hash-index.ts'
import { RecordPages } from './record-pages.ts'

// An entry:   list (0: not in the hash table) · owner · grant · previous · next
const listField = 0
const ownerField = 1
const grantField = 2
const previousField = 3
const nextField = 4

const inlineGrantBits = Math.log2(plainGrantCount)
const maxInlineOwner = 2 ** (31 - inlineGrantBits) - 1

export function fitsInline(owner: number, grant: number): boolean {
  return owner > 0 && owner <= maxInlineOwner && isPlain(grant)
}

/** A list of one entry that `fitsInline`. */
export function inlineEntry(owner: number, grant: number): number {
  return ~((owner << inlineGrantBits) | grant)
}

/**
 * The subscriptions of each filter, as a doubly linked list. One hash table for all lists, (list, owner) → entry, makes
 * finding, adding and removing an entry equally fast in long lists. The head of a list is not in the table, as it is
 * found without it: most lists have one entry.
 *
 *   head ─ group ⇄ subscriber ⇄ subscriber ⇄ group      owner: number of a subscriber (above 0),
 *    ╰──── previous ─────────────────────────╯            or of a group (below 0)
 *
 * A list of one subscriber without a subscription id needs no record. Its entry is inline: the negative number
 * ~(owner · grant).
 *
 * Invariant: `previous` of the head is the tail.
 */
export class SubscriptionLists {
  readonly #entries = new RecordPages(5)
  readonly #index = new HashIndex()
  readonly #secret: number

  constructor(secret: number) {
    this.#secret = secret
  }

  get bytes(): number {
    return this.#entries.bytes + this.#index.bytes
  }

  /** The entry of `owner` in the list that starts at `head`; 0 when there is none. */
  find(head: number, list: number, owner: number): number {
    const entries = this.#entries
    if (head === 0 || this.ownerOf(head) === owner) return head
    if (this.nextOf(head) === 0) return 0
    for (let id = this.#index.first(pairHash(this.#secret, list, owner)); id !== 0; id = this.#index.next())
      if (entries.get(id, listField) === list && entries.get(id, ownerField) === owner) return id
    return 0
  }

  ownerOf(entry: number): number {
    return entry < 0 ? ~entry >> inlineGrantBits : this.#entries.get(entry, ownerField)
  }

  /** A subscriber's packed grant, or the index of a group. */
  grant(entry: number): number {
    return entry < 0 ? ~entry & (plainGrantCount - 1) : this.#entries.get(entry, grantField)
  }

  /** Changes an entry of the list that starts at `head`. Returns the new head. */
  setGrant(head: number, entry: number, grant: number): number {
    if (entry < 0) return this.#newList(this.ownerOf(entry), grant)
    this.#entries.set(entry, grantField, grant)
    return head
  }

  nextOf(entry: number): number {
    return entry < 0 ? 0 : this.#entries.get(entry, nextField)
  }

  /** Adds an entry to the list that starts at `head` (0: empty list). Returns the new head. */
  add(head: number, list: number, owner: number, grant: number): number {
    if (head === 0) return this.#newList(owner, grant)
    if (head < 0) head = this.#newRecord(this.ownerOf(head), this.grant(head))
    const entries = this.#entries
    const entry = this.#newRecord(owner, grant)
    entries.set(entry, listField, list)
    this.#index.insert(pairHash(this.#secret, list, owner), entry)
    const tail = entries.get(head, previousField)
    entries.set(entry, previousField, tail)
    entries.set(head, previousField, entry)
    entries.set(tail, nextField, entry)
    return head
  }

  /** Removes an entry from the list that starts at `head`. Returns the new head. */
  remove(head: number, entry: number): number {
    if (entry < 0) return 0
    const entries = this.#entries
    const previous = entries.get(entry, previousField)
    const following = entries.get(entry, nextField)
    if (entry !== head) entries.set(previous, nextField, following)
    const newHead = entry === head ? following : head
    if (following !== 0) entries.set(following, previousField, previous)
    else if (newHead !== 0) entries.set(newHead, previousField, previous)
    const list = entries.get(entry, listField)
    if (list !== 0) this.#index.remove(pairHash(this.#secret, list, entries.get(entry, ownerField)), entry)
    entries.free(entry)
    return newHead
  }

  #newList(owner: number, grant: number): number {
    return fitsInline(owner, grant) ? inlineEntry(owner, grant) : this.#newRecord(owner, grant)
  }

  /** An entry that is a list of its own. */
  #newRecord(owner: number, grant: number): number {
    const entries = this.#entries
    const entry = entries.allocate()
    entries.set(entry, ownerField, owner)
    entries.set(entry, grantField, grant)
    entries.set(entry, previousField, entry)
    return entry
  }
}
