import { HashIndex } from './hash-index.ts'
import { type TopicPath, wordAt } from './path.ts'
import { RecordPages } from './record-pages.ts'

// A level:   hash · uses · length in bytes · its first 16 bytes · first cell with further bytes · the owner's fields
const hashed = 0
const uses = 1
const length = 2
const text = 3
const words = 4
const rest = text + words
const firstOwnField = rest + 1
// A cell:    next cell · 16 bytes of text
const next = 0

/**
 * Stores each distinct level once, outside of V8's heap, and numbers it, from 1.
 *
 *   "sensor"                 level 7:  hash · 2 uses · 6 · "sensor"
 *   "temperature-outdoor"    level 8:  hash · 1 use · 19 · "temperature-outd" · cell 3 ─▶ "oor"
 */
export class LevelTable {
  readonly #levels: RecordPages
  readonly #cells = new RecordPages(1 + words)
  readonly #index = new HashIndex()

  /** @param ownFields number of 32-bit fields that the owner needs in each level; they begin as 0 */
  constructor(ownFields: number) {
    this.#levels = new RecordPages(firstOwnField + ownFields)
  }

  get size(): number {
    return this.#index.size
  }

  get bytes(): number {
    return this.#levels.bytes + this.#cells.bytes + this.#index.bytes
  }

  /** The number of level `at` of `path`; 0 when it is not stored. */
  find(path: TopicPath, at: number): number {
    const hash = path.hashOf(at)
    for (let id = this.#index.first(hash); id !== 0; id = this.#index.next())
      if (this.#equals(id, path.bytes, path.starts[at]!, path.ends[at]!)) return id
    return 0
  }

  /** As `find`, but stores a new level. The caller must then `hold` it. */
  intern(path: TopicPath, at: number): number {
    return this.find(path, at) || this.#store(path.hashOf(at), path.bytes, path.starts[at]!, path.ends[at]!)
  }

  /** Counts one use more. */
  hold(id: number): void {
    this.#levels.add(id, uses, 1)
  }

  /** Counts one use less. A level without uses is freed. */
  release(id: number): void {
    if (this.#levels.add(id, uses, -1) > 0) return
    this.#index.remove(this.#levels.get(id, hashed), id)
    for (let cell = this.#levels.get(id, rest); cell !== 0;) {
      const after = this.#cells.get(cell, next)
      this.#cells.free(cell)
      cell = after
    }
    this.#levels.free(id)
  }

  uses(id: number): number {
    return this.#levels.get(id, uses)
  }

  has(id: number): boolean {
    return this.#levels.hasPageOf(id) && this.uses(id) > 0
  }

  text(id: number): string {
    const size = this.#levels.get(id, length)
    const bytes = Buffer.allocUnsafe(size + words * 4)
    let at = 0
    for (let field = text; field < rest; field++) at = bytes.writeInt32LE(this.#levels.get(id, field), at)
    for (let cell = this.#levels.get(id, rest); cell !== 0; cell = this.#cells.get(cell, next))
      for (let word = 1; word <= words; word++) at = bytes.writeInt32LE(this.#cells.get(cell, word), at)
    return bytes.toString('utf8', 0, size)
  }

  get(id: number, ownField: number): number {
    return this.#levels.get(id, firstOwnField + ownField)
  }

  set(id: number, ownField: number, value: number): void {
    this.#levels.set(id, firstOwnField + ownField, value)
  }

  #equals(id: number, bytes: Uint8Array, start: number, end: number): boolean {
    const levels = this.#levels
    if (levels.get(id, length) !== end - start) return false
    let at = start
    for (let field = text; field < rest && at < end; field++, at += 4)
      if (levels.get(id, field) !== wordAt(bytes, at, end)) return false
    for (let cell = levels.get(id, rest); at < end; cell = this.#cells.get(cell, next))
      for (let word = 1; word <= words && at < end; word++, at += 4)
        if (this.#cells.get(cell, word) !== wordAt(bytes, at, end)) return false
    return true
  }

  #store(hash: number, bytes: Uint8Array, start: number, end: number): number {
    const levels = this.#levels
    const id = levels.allocate()
    levels.set(id, hashed, hash)
    levels.set(id, length, end - start)
    let at = start
    for (let field = text; field < rest; field++, at += 4) levels.set(id, field, wordAt(bytes, at, end))
    for (let last = 0; at < end;) {
      const cell = this.#cells.allocate()
      if (last === 0) levels.set(id, rest, cell)
      else this.#cells.set(last, next, cell)
      for (let word = 1; word <= words; word++, at += 4) this.#cells.set(cell, word, wordAt(bytes, at, end))
      last = cell
    }
    this.#index.insert(hash, id)
    return id
  }
}
