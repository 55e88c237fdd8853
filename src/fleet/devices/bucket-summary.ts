import type { Standing } from './device.ts'

/** All that a scan needs of a settled row. */
export interface Settlement {
  /** Undefined: the row is no listed device. */
  readonly standing: Standing | undefined
  /** The number of the user for whom the list shows this device, or -1. */
  readonly user: number
  readonly untilMs: number
}

/** The rows of adjacent buckets of the table: counts of those that are settled, and the keys of the others. */
export class BucketSummary {
  counts: readonly { readonly standing: Standing; count: number }[] = []
  /** One for each settled row that has a user. */
  users: number[] = []
  unsettled: Set<string> | undefined = undefined
  settledRows = 0
  /** False: some rows are still to be read. */
  isComplete = false
  /** The counts hold between these times. The wall clock can also go back. */
  #fromMs = -Infinity
  #untilMs = Infinity

  holdsAt(nowMs: number): boolean {
    return this.isComplete && this.#fromMs <= nowMs && nowMs < this.#untilMs
  }

  /** The next scan reads all rows again. A running one can still use the counts. */
  expire(): void {
    this.#untilMs = -Infinity
  }

  settle(key: string, { standing, user, untilMs }: Settlement, nowMs: number): void {
    this.forget(key)
    this.#fromMs = Math.max(this.#fromMs, nowMs)
    this.#untilMs = Math.min(this.#untilMs, untilMs)
    this.#count(standing, 1)
    if (user >= 0) this.users.push(user)
  }

  /** Reverses `settle`. */
  subtract({ standing, user }: Settlement): void {
    this.#count(standing, -1)
    if (user >= 0) this.users.splice(this.users.indexOf(user), 1)
  }

  addUnsettled(key: string): void {
    this.unsettled ??= new Set()
    this.unsettled.add(key)
  }

  /** For an unsettled row. */
  forget(key: string): void {
    if (this.unsettled?.delete(key) && this.unsettled.size === 0) this.unsettled = undefined
  }

  #count(standing: Standing | undefined, count: number): void {
    this.settledRows += count
    if (standing === undefined) return
    const known = this.counts.find((one) => one.standing === standing)
    if (known) known.count += count
    // Unlike `push`, this reserves no room for more.
    else this.counts = this.counts.concat({ standing, count })
  }
}
