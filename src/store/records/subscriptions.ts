import { ownText } from '../../base/message/own-text.ts'
import type { RecordReader } from './codec.ts'
import { readGrant } from './records.ts'

/** With more subscriptions, a map is faster than a linear search. */
export const maxPacked = 32

/** Recently seen templates, by their parts. It only decides how much memory is saved. */
const templates = new Map<string, SubscriptionTemplate>()
const maxTemplates = 1024
const maxTemplateLength = 1024
let lastTemplate: SubscriptionTemplate | undefined = undefined

/** Subscriptions without the client ID in them. The devices of a fleet mostly differ only in that, and then share one template. */
export class SubscriptionTemplate {
  /** @param parts the packed text, split at the client ID */
  constructor(
    readonly parts: readonly string[],
    readonly size: number,
  ) {}

  /** A change of the result does not affect the template. */
  expand(clientId: string): PackedSubscriptions {
    return new PackedSubscriptions(this.parts.join(clientId), this.size)
  }

  compact(): this {
    return this
  }
}

export type CompactSubscriptions = PackedSubscriptions | SubscriptionTemplate

/**
 * The packed grants of a session, by the filter of the SUBSCRIBE packet. Up to `maxPacked` of them are in one string,
 * which takes half the memory of separate strings and is one object for the garbage collector.
 *
 *   before              3 · grant · a/#
 *   after set("x", g)   3 · grant · a/# · 1 · g · x          length, grant, filter; numbers have seven bits in each character
 */
export class PackedSubscriptions implements Iterable<readonly [filter: string, grant: number]> {
  #few: string
  /** Contains all subscriptions once there were more than `maxPacked`; then `#few` is empty. */
  #many: Map<string, number> | undefined = undefined
  /** Number of subscriptions in `#few`. */
  #size: number

  constructor(few = '', size = 0) {
    this.#few = few
    this.#size = size
  }

  /** @param grants without duplicate filters */
  static of(grants: readonly (readonly [filter: string, grant: number])[]): PackedSubscriptions {
    const subscriptions = new PackedSubscriptions()
    if (grants.length > maxPacked) subscriptions.#useMap(grants)
    else {
      // With repeated concatenation, V8 would keep all parts in memory.
      subscriptions.#few = grants.map(([filter, grant]) => entryOf(filter, grant)).join('')
      subscriptions.#size = grants.length
    }
    return subscriptions
  }

  /** Reads a list of what `writeSubscription` has written. @throws CorruptRecordError */
  static read(reader: RecordReader): PackedSubscriptions {
    const start = reader.at
    const size = reader.varint()
    const few = size <= maxPacked ? readPlainEntries(reader, size) : undefined
    if (few === undefined) {
      reader.at = start
      return PackedSubscriptions.of(reader.list(() => [reader.text(), readGrant(reader)] as const))
    }
    return new PackedSubscriptions(few, size)
  }

  /** The template that another client has had recently, or else this object. */
  compact(clientId: string): CompactSubscriptions {
    const few = this.#few
    if (few === '' || few.length > maxTemplateLength || clientId === '') return this
    // The client ID can also equal a length or a grant, so equal parts do not imply an equal size.
    if (lastTemplate?.size === this.#size && lastTemplate.parts.join(clientId) === few) return lastTemplate
    const parts = few.split(clientId)
    const key = JSON.stringify([this.#size, parts])
    const known = templates.get(key)
    if (known !== undefined) return (lastTemplate = known)
    if (templates.size === maxTemplates) templates.clear()
    templates.set(key, new SubscriptionTemplate(parts, this.#size))
    return this
  }

  /** See `SubscriptionTemplate.expand`. */
  expand(): this {
    return this
  }

  get size(): number {
    return this.#many?.size ?? this.#size
  }

  get(filter: string): number | undefined {
    if (this.#many !== undefined) return this.#many.get(filter)
    const entry = new SubscriptionCursor(this.#few)
    return entry.find(filter) ? entry.grant : undefined
  }

  has(filter: string): boolean {
    return this.get(filter) !== undefined
  }

  set(filter: string, grant: number): void {
    if (this.#many !== undefined) return void this.#many.set(filter, grant)
    const entry = new SubscriptionCursor(this.#few)
    const known = entry.find(filter)
    if (known || this.#size < maxPacked) {
      this.#few = entry.replacedBy(entryOf(filter, grant))
      if (!known) this.#size++
      return
    }
    this.#useMap([...this, [filter, grant]])
  }

  #useMap(grants: readonly (readonly [filter: string, grant: number])[]): void {
    this.#many = new Map(grants)
    this.#few = ''
    this.#size = 0
  }

  delete(filter: string): boolean {
    if (this.#many !== undefined) return this.#many.delete(filter)
    const entry = new SubscriptionCursor(this.#few)
    if (!entry.find(filter)) return false
    this.#few = ownText(entry.replacedBy(''))
    this.#size--
    return true
  }

  clear(): void {
    this.#few = ''
    this.#many = undefined
    this.#size = 0
  }

  /** With more than `maxPacked` subscriptions, `clear` does not affect the iterator. */
  keys(): IterableIterator<string> {
    return this.#many?.keys() ?? Iterator.from(this).map(([filter]) => filter)
  }

  /** Faster than the iterator, because it copies no filter. Use `ownText` for one that is kept. */
  forEach(visit: (grant: number, filter: string) => void): void {
    if (this.#many !== undefined) return this.#many.forEach(visit)
    const entry = new SubscriptionCursor(this.#few)
    while (entry.next()) visit(entry.grant, entry.filter)
  }

  *[Symbol.iterator](): Generator<readonly [filter: string, grant: number], void, void> {
    if (this.#many) return yield* this.#many
    const entry = new SubscriptionCursor(this.#few)
    while (entry.next()) yield [ownText(entry.filter), entry.grant]
  }
}

/** Iterates over the entries of `PackedSubscriptions`. */
class SubscriptionCursor {
  grant = 0
  readonly #text: string
  /** Start of the current entry, start of its filter, and its end. */
  #start = 0
  #filter = 0
  #end = 0

  constructor(text: string) {
    this.#text = text
  }

  get filter(): string {
    return this.#text.slice(this.#filter, this.#end)
  }

  /** Moves to the next entry. False: it is at the end of the text. */
  next(): boolean {
    this.#start = this.#filter = this.#end
    if (this.#start === this.#text.length) return false
    const length = this.#number()
    this.grant = this.#number() | 0
    this.#end = this.#filter + length
    return true
  }

  /** Moves to the entry of a filter. False: it is at the end of the text. */
  find(filter: string): boolean {
    while (this.next())
      if (this.#end - this.#filter === filter.length && this.#text.startsWith(filter, this.#filter)) return true
    return false
  }

  /** The text with `entry` instead of the current one. */
  replacedBy(entry: string): string {
    return this.#text.slice(0, this.#start) + entry + this.#text.slice(this.#end)
  }

  #number(): number {
    let value = 0
    for (let scale = 1; ; scale *= 128) {
      const code = this.#text.charCodeAt(this.#filter++)
      value += (code & 0x7f) * scale
      if (code < 0x80) return value
    }
  }
}

/** The length of such a filter takes one character, and a grant takes up to five. */
const maxPlainLength = 0x7f
const plainEntries = Buffer.alloc(maxPacked * (6 + maxPlainLength))

/** The entries of stored subscriptions, without a string for each. Undefined: a filter is long, or is not ASCII. */
function readPlainEntries(reader: RecordReader, count: number): string | undefined {
  const { buffer } = reader
  let length = 0
  let bits = 0
  for (let left = count; left > 0; left--) {
    const start = reader.skipBlock()
    const end = reader.at
    if (end - start > maxPlainLength) return undefined
    plainEntries[length++] = end - start
    let grant = reader.u32()
    for (; grant > 0x7f; grant >>>= 7) plainEntries[length++] = grant | 0x80
    plainEntries[length++] = grant
    for (let at = start; at < end; at++) bits |= plainEntries[length++] = buffer[at]!
  }
  return bits < 0x80 ? plainEntries.toString('latin1', 0, length) : undefined
}

function entryOf(filter: string, grant: number): string {
  return characters(filter.length) + characters(grant >>> 0) + filter
}

/** A number as `SubscriptionCursor` reads it. */
function characters(value: number): string {
  let text = ''
  for (; value > 0x7f; value = Math.floor(value / 128)) text += String.fromCharCode((value & 0x7f) | 0x80)
  return text + String.fromCharCode(value)
}
