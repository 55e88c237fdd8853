/** A count that falls by one in each period. */
export class FallingCount {
  readonly #periodMs: number
  #zeroAtMs = -Infinity

  constructor(periodMs: number) {
    this.#periodMs = periodMs
  }

  at(nowMs: number): number {
    return Math.ceil(Math.max(0, this.#zeroAtMs - nowMs) / this.#periodMs)
  }

  add(change: number, nowMs: number): void {
    this.#zeroAtMs = Math.max(this.#zeroAtMs, nowMs) + change * this.#periodMs
  }
}

/** The different passwords that are being checked, by a key. Many clients with the same password count once. */
export class RunningChecks {
  readonly #clients = new Map<string, Map<unknown, number>>()

  count(key: string): number {
    return this.#clients.get(key)?.size ?? 0
  }

  begin(key: string, password: unknown): void {
    const clients = this.#clients.getOrInsertComputed(key, () => new Map())
    clients.set(password, (clients.get(password) ?? 0) + 1)
  }

  end(key: string, password: unknown): void {
    const clients = this.#clients.get(key)
    const count = clients?.get(password) ?? 0
    if (count > 1) clients?.set(password, count - 1)
    else if (clients?.delete(password) && clients.size === 0) this.#clients.delete(key)
  }
}

/** Makes the entry the last one of the map. @returns true if the first entry was removed because of `maxEntries` */
export function setLatest<T>(map: Map<string, T>, key: string, value: T, maxEntries: number): boolean {
  map.delete(key)
  map.set(key, value)
  if (map.size <= maxEntries) return false
  const [first = key] = map.keys()
  return map.delete(first)
}
