import type { KeyedHash } from '../../base/util/keyed-hash.ts'
import { HashIndex } from '../../routing/hash-index.ts'
import { RecordReader, RecordWriter } from '../records/codec.ts'

/** A key has a value in each column; 0: none. */
export const Column = { current: 1, stored: 2, routed: 4 } as const
export type Column = (typeof Column)[keyof typeof Column]

// An entry:   flags u8 · key text · one varint for all columns, or with `valuePerColumn` one for each
//
// The flags include each `Column` that has a value. Without one, the entry is removed.
const anyColumn = Column.current | Column.stored | Column.routed
const valuePerColumn = 8
/** The key has a later entry. */
const moved = 16

/** The upper bits of the hash of a key are its position. */
export const positionBits = 10

/** The id of an entry:   number of its page · offset */
const offsetBits = 14
const maxPageBytes = 1 << offsetBits
const minPageBytes = 128
/** A cluster may have many nodes with few keys. */
const firstSlots = 8
/** A page with a smaller part in use is vacated when an entry is appended, so that a table of constant size does not grow. */
const sparsePart = 2 / 3
/** Without appends it is vacated at this part, so that emptying a table moves few entries. */
const nearlyEmptyPart = 1 / 8
/** `RecordWriter` needs this space for any varint. */
const spareBytes = 8
/** The objects of a page, on the heap. */
const pageObjectBytes = 256

/** Entries are only appended to a page, and keep their size. */
interface Page {
  readonly number: number
  /** Grows with each page. */
  readonly serial: number
  readonly bytes: Buffer
  end: number
  /** Of the entries that are neither moved nor removed. */
  usedBytes: number
}

const reader = new RecordReader()
const writer = new RecordWriter(0)

/**
 * Maps texts to three integers in [0, 2^53), outside of V8's heap. A key takes its own bytes and about 18 more. No change rehashes or
 * copies the whole table.
 *
 *   key ─▶ `HashIndex` ─▶ page 1 [ entry │ removed │ entry … ]   page 2 [ entry │ entry │ free ]
 *
 * The entries of a sparse page move to the last page.
 */
export class PackedKeys {
  #hash: KeyedHash
  #index = new HashIndex(firstSlots)
  /** By number, from 1. */
  readonly #pages: (Page | undefined)[] = [undefined]
  readonly #freeNumbers: number[] = []
  /** From the oldest to `#last`. */
  readonly #ordered = new Set<Page>()
  readonly #sparse = new Set<Page>()
  #last: Page | undefined = undefined
  #pageBytes = 0
  /** By column. */
  readonly #sizes = new Array<number>(Column.routed + 1).fill(0)
  #changes = 0
  // Where the last page ended at the last `clearRecent`.
  #recentSerial = 0
  #recentFrom = 0
  // The key that was last passed to a method, because most are used several times in a row. The id 0: it has no entry.
  #key: string | undefined = undefined
  readonly #keyHash = { low: 0, high: 0 }
  #isHashed = false
  #id = 0
  #entryBytes = 0
  #current = 0
  #stored = 0
  #routed = 0

  constructor(hash: KeyedHash) {
    this.#hash = hash
  }

  /** On the heap and outside of it. */
  get bytes(): number {
    return this.#pageBytes + this.#ordered.size * pageObjectBytes + this.#index.bytes
  }

  /** The hash of the key that was last passed to a method. */
  get keyHash(): Pick<KeyedHash, 'low' | 'high'> {
    if (this.#isHashed) return this.#keyHash
    this.#isHashed = true
    this.#hash.update(this.#key!)
    this.#keyHash.low = this.#hash.low
    this.#keyHash.high = this.#hash.high
    return this.#keyHash
  }

  size(column: Column): number {
    return this.#sizes[column]!
  }

  get(key: string, column: Column): number {
    this.#find(key)
    return column === Column.current ? this.#current : column === Column.stored ? this.#stored : this.#routed
  }

  /** As `get`, for the ASCII key in the first `length` bytes. It allocates nothing. */
  getAscii(key: Uint8Array, length: number, column: Column): number {
    this.#hash.updateAscii(key, length)
    for (let id = this.#index.first(indexHash(this.#hash)); id !== 0; id = this.#index.next()) {
      const { bytes } = this.#pageOf(id)
      if (hasKeyBytes(bytes, offsetOf(id), key, length)) return readValue(bytes[offsetOf(id)]!, column)
    }
    return 0
  }

  /** Returns the previous value. @param key well-formed */
  set(key: string, column: Column, value: number): number {
    const before = this.get(key, column)
    if (before === value) return before
    this.#changes++
    this.#sizes[column]! += Number(value !== 0) - Number(before !== 0)
    if (column === Column.current) this.#current = value
    else if (column === Column.stored) this.#stored = value
    else this.#routed = value
    this.#update(key)
    return before
  }

  /** In about the order of insertion. It misses no key that keeps a value, but a change may make a key appear again. */
  *entries(column: Column): Generator<[key: string, value: number], void, void> {
    for (const page of this.#ordered)
      for (let at = 0; at < page.end; at = endOfEntry(page.bytes, at)) {
        if ((page.bytes[at]! & (column | moved)) !== column) continue
        // The caller can change this entry without a search.
        const key = (this.#key = keyAt(page.bytes, at))
        this.#isHashed = false
        this.#id = (page.number << offsetBits) | at
        this.#readValues(page.bytes, at)
        yield [key, this.get(key, column)]
      }
  }

  /** Each key once, including all that get a value before the end. @param position undefined: all */
  *entriesAt(position: number | undefined, column: Column): Generator<[key: string, value: number], void, void> {
    const passed: string[] = []
    for (let changes = -1; changes !== this.#changes;) {
      changes = this.#changes
      const known = passed.length > 0 ? new Set(passed) : undefined
      const entries = position === undefined ? [...this.entries(column)] : this.#readAt(position, column, entryAt)
      for (const entry of entries) {
        const key = entry[0]
        if (changes !== this.#changes) entry[1] = this.get(key, column)
        if (entry[1] === 0 || known?.has(key)) continue
        passed.push(key)
        yield entry
      }
    }
  }

  keysAt(position: number, column: Column): string[] {
    return this.#readAt(position, column, keyAt)
  }

  /** Includes each key that has a value now and keeps it. It ends even if keys are added. A key may be repeated, or be removed already. */
  presentKeys(column: Column): Iterable<string> {
    return this.#keysFrom(column, () => 0)
  }

  /** As `presentKeys`, for the entries that were appended since the last `clearRecent`. */
  recentKeys(column: Column): Iterable<string> {
    return this.#keysFrom(column, (page) => this.#firstRecent(page))
  }

  /** Includes each key that has a value now, even after its removal. */
  allKeys(): Iterable<string> {
    return this.#keysFrom(undefined, () => 0)
  }

  /** True: `recentKeys` includes the key until `clearRecent`, if it keeps a value. */
  isRecent(key: string, column: Column): boolean {
    return this.get(key, column) !== 0 && offsetOf(this.#id) >= this.#firstRecent(this.#pageOf(this.#id))
  }

  clearRecent(): void {
    this.#recentSerial = this.#last?.serial ?? 0
    this.#recentFrom = this.#last?.end ?? 0
  }

  /** Builds the index again, in one call. */
  rehash(hash: KeyedHash): void {
    this.#hash = hash
    this.#index = new HashIndex(firstSlots)
    this.#key = undefined
    for (const { number, bytes, end } of this.#ordered)
      for (let at = 0; at < end; at = endOfEntry(bytes, at))
        if (isUsed(bytes, at)) this.#index.insert(this.#indexHashAt(bytes, at), (number << offsetBits) | at)
  }

  #readAt<T>(position: number, column: Column, read: (bytes: Buffer, at: number, column: Column) => T): T[] {
    const results: T[] = []
    for (const id of this.#index.idsEndingIn(position, positionBits)) {
      const { bytes } = this.#pageOf(id)
      if (bytes[offsetOf(id)]! & column) results.push(read(bytes, offsetOf(id), column))
    }
    return results
  }

  #firstRecent({ serial, end }: Page): number {
    if (serial === this.#recentSerial) return this.#recentFrom
    return serial > this.#recentSerial ? 0 : end
  }

  /** It can be iterated several times. An entry that moves meanwhile counts at its old place. */
  #keysFrom(column: Column | undefined, startOf: (page: Page) => number): Iterable<string> {
    const ranges = Array.from(this.#ordered, (page) => ({ bytes: page.bytes, start: startOf(page), end: page.end }))
    return {
      *[Symbol.iterator]() {
        for (const { bytes, start, end } of ranges)
          for (let at = start; at < end; at = endOfEntry(bytes, at))
            if (column === undefined || bytes[at]! & column) yield keyAt(bytes, at)
      },
    }
  }

  #indexHashAt(bytes: Buffer, at: number): number {
    this.#hash.update(keyAt(bytes, at))
    return indexHash(this.#hash)
  }

  #pageOf(id: number): Page {
    return this.#pages[id >>> offsetBits]!
  }

  #find(key: string): void {
    if (key === this.#key) return
    this.#key = key
    this.#isHashed = false
    for (this.#id = this.#index.first(indexHash(this.keyHash)); this.#id !== 0; this.#id = this.#index.next()) {
      const { bytes } = this.#pageOf(this.#id)
      if (hasKey(bytes, offsetOf(this.#id), key)) return this.#readValues(bytes, offsetOf(this.#id))
    }
    this.#current = this.#stored = this.#routed = 0
  }

  /** `reader` must stand at the values. */
  #readValues(bytes: Buffer, at: number): void {
    const flags = bytes[at]!
    const first = reader.varint()
    const second = flags & valuePerColumn ? reader.varint() : first
    const third = flags & valuePerColumn ? reader.varint() : first
    this.#current = flags & Column.current ? first : 0
    this.#stored = flags & Column.stored ? second : 0
    this.#routed = flags & Column.routed ? third : 0
    this.#entryBytes = reader.at - at
  }

  /** Writes the values of the key that was found. */
  #update(key: string): void {
    const id = this.#id
    const current = this.#current
    const stored = this.#stored
    const routed = this.#routed
    const first = current || stored || routed
    const differ = (stored || first) !== first || (routed || first) !== first
    const columns = (current && Column.current) | (stored && Column.stored) | (routed && Column.routed)
    const flags = differ ? columns | valuePerColumn : columns
    const valueBytes = differ ? varintBytes(current) + varintBytes(stored) + varintBytes(routed) : varintBytes(first)
    if (id !== 0) {
      const page = this.#pageOf(id)
      const { bytes } = page
      const at = offsetOf(id)
      reader.over(bytes, at + 1, bytes.length).skipBlock()
      if (first !== 0 && reader.at + valueBytes === at + this.#entryBytes) {
        bytes[at] = flags
        writer.buffer = bytes
        writer.at = reader.at
        return this.#writeValues(flags)
      }
      bytes[at] = first === 0 ? bytes[at]! & valuePerColumn : bytes[at]! | moved
      page.usedBytes -= this.#entryBytes
      this.#index.remove(indexHash(this.keyHash), id)
      this.#id = 0
      if (page !== this.#last) this.#noteIfSparse(page)
      if (first === 0 && page !== this.#last && page.usedBytes < page.end * nearlyEmptyPart) this.#vacate(page)
    }
    if (first === 0) return
    const keyBytes = Buffer.byteLength(key)
    this.#entryBytes = 1 + varintBytes(keyBytes) + keyBytes + valueBytes
    this.#id = this.#append(indexHash(this.keyHash), this.#entryBytes)
    writer.u8(flags)
    writer.text(key)
    this.#writeValues(flags)
    if (this.#sparse.size > 0) this.#vacate(this.#sparse.values().next().value!)
  }

  #writeValues(flags: number): void {
    if ((flags & valuePerColumn) === 0) return writer.varint(this.#current || this.#stored || this.#routed)
    writer.varint(this.#current)
    writer.varint(this.#stored)
    writer.varint(this.#routed)
  }

  /** Adds an entry, and positions `writer` at it. Returns its id. */
  #append(hash: number, entryBytes: number): number {
    let page = this.#last
    if (page === undefined || page.end + entryBytes + spareBytes > page.bytes.length) page = this.#addPage(entryBytes)
    const id = (page.number << offsetBits) | page.end
    writer.buffer = page.bytes
    writer.at = page.end
    page.end += entryBytes
    page.usedBytes += entryBytes
    this.#index.insert(hash, id)
    return id
  }

  /** Pages grow with the table. An entry that is larger than a page has its own. */
  #addPage(entryBytes: number): Page {
    const usual = Math.min(maxPageBytes, Math.max(minPageBytes, this.#index.size * 8))
    const bytes = Buffer.allocUnsafeSlow(Math.max(usual, entryBytes + spareBytes))
    const number = this.#freeNumbers.pop() ?? this.#pages.length
    const page = { number, serial: (this.#last?.serial ?? 0) + 1, bytes, end: 0, usedBytes: 0 }
    if (this.#last) this.#noteIfSparse(this.#last)
    this.#pageBytes += bytes.length
    this.#ordered.add(page)
    return (this.#pages[number] = this.#last = page)
  }

  #noteIfSparse(page: Page): void {
    if (page.usedBytes < page.end * sparsePart) this.#sparse.add(page)
  }

  /** The bytes of the page are not used again, because iterators may still read them. */
  #vacate(page: Page): void {
    const { bytes, number } = page
    for (let at = 0, end: number; page.usedBytes > 0; at = end) {
      end = endOfEntry(bytes, at)
      if (!isUsed(bytes, at)) continue
      const hash = this.#indexHashAt(bytes, at)
      this.#index.remove(hash, (number << offsetBits) | at)
      const id = this.#append(hash, end - at)
      if (this.#id === ((number << offsetBits) | at)) this.#id = id
      writer.bytes(bytes, at, end)
      bytes[at]! |= moved
      page.usedBytes -= end - at
    }
    this.#pages[number] = undefined
    this.#freeNumbers.push(number)
    this.#pageBytes -= bytes.length
    this.#ordered.delete(page)
    this.#sparse.delete(page)
  }
}

/** The position is in the lowest bits, by which the index groups its entries. */
function indexHash({ low, high }: Pick<KeyedHash, 'low' | 'high'>): number {
  return (low << positionBits) | (high >>> (32 - positionBits))
}

function offsetOf(id: number): number {
  return id & (maxPageBytes - 1)
}

function isUsed(bytes: Buffer, at: number): boolean {
  return (bytes[at]! & moved) === 0 && (bytes[at]! & anyColumn) !== 0
}

/** Leaves `reader` at the values. */
function keyAt(bytes: Buffer, at: number): string {
  return reader.over(bytes, at + 1, bytes.length).text()
}

function entryAt(bytes: Buffer, at: number, column: Column): [key: string, value: number] {
  return [keyAt(bytes, at), readValue(bytes[at]!, column)]
}

/** `reader` must stand at the values. */
function readValue(flags: number, column: Column): number {
  if ((flags & column) === 0) return 0
  if (flags & valuePerColumn) for (let earlier = 1; earlier < column; earlier *= 2) reader.varint()
  return reader.varint()
}

/** As `keyAt(bytes, at) === key`, but creates no string for an ASCII key. */
function hasKey(bytes: Buffer, at: number, key: string): boolean {
  const start = reader.over(bytes, at + 1, bytes.length).skipBlock()
  if (reader.at - start !== key.length) return keyAt(bytes, at) === key
  for (let i = 0; i < key.length; i++)
    if (bytes[start + i] !== key.charCodeAt(i) || bytes[start + i]! >= 0x80) return false
  return true
}

/** Leaves `reader` at the values. */
function hasKeyBytes(bytes: Buffer, at: number, key: Uint8Array, length: number): boolean {
  const start = reader.over(bytes, at + 1, bytes.length).skipBlock()
  if (reader.at - start !== length) return false
  for (let i = 0; i < length; i++) if (bytes[start + i] !== key[i]) return false
  return true
}

function endOfEntry(bytes: Buffer, at: number): number {
  reader.over(bytes, at + 1, bytes.length).skipBlock()
  for (let values = bytes[at]! & valuePerColumn ? 3 : 1; values > 0; values--) reader.varint()
  return reader.at
}

function varintBytes(value: number): number {
  let bytes = 1
  for (let limit = 128; value >= limit; limit *= 128) bytes++
  return bytes
}
