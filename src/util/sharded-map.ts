import { fnv } from './hash.ts'

/** V8 copies a full `Map` when it grows. Up to this size, that is fast. */
export const maxMapEntries = 8192
const partCount = 1024

/**
 * A map by name without long pauses. Growing a `Map` of a million names takes 0.2 s, so large maps are divided into
 * 1024 small ones.
 *
 *   parts[hash of name] ─▶ index ─▶ names[index], values[index]       in the order of insertion
 */
export class ShardedMap<V> implements ReadonlyMap<string, V> {
  readonly #names: string[] = []
  readonly #values: V[] = []
  #parts: Map<string, number>[] = [new Map<string, number>()]

  constructor(entries: Iterable<readonly [name: string, value: V]> = []) {
    for (const [name, value] of entries) this.set(name, value)
  }

  get size(): number {
    return this.#names.length
  }

  has(name: string): boolean {
    return this.#partOf(name).has(name)
  }

  get(name: string): V | undefined {
    return this.#values[this.#partOf(name).get(name) ?? -1]
  }

  nameAt(number: number): string | undefined {
    return this.#names[number]
  }

  set(name: string, value: V): void {
    const known = this.#partOf(name).get(name)
    if (known !== undefined) {
      this.#values[known] = value
      return
    }
    if (this.size === maxMapEntries) this.#divide()
    this.#partOf(name).set(name, this.size)
    this.#names.push(name)
    this.#values.push(value)
  }

  keys(): MapIterator<string> {
    return this.#names.values()
  }

  values(): MapIterator<V> {
    return this.#values.values()
  }

  *entries(): MapIterator<[string, V]> {
    for (const [at, name] of this.#names.entries()) yield [name, this.#values[at]!]
  }

  [Symbol.iterator](): MapIterator<[string, V]> {
    return this.entries()
  }

  forEach(visit: (value: V, name: string, map: ReadonlyMap<string, V>) => void): void {
    for (const [name, value] of this.entries()) visit(value, name, this)
  }

  #divide(): void {
    this.#parts = Array.from({ length: partCount }, () => new Map<string, number>())
    for (const [at, name] of this.#names.entries()) this.#partOf(name).set(name, at)
  }

  #partOf(name: string): Map<string, number> {
    if (this.#parts.length === 1) return this.#parts[0]!
    return this.#parts[fnv(name) & (partCount - 1)]!
  }
}
