import type { ReservedQuota } from '../../../base/quotas/reserved-quota.ts'

/** The estimated memory of an entry. */
const entryBytes = 200

/**
 * The partitions whose stable offset a group has fetched without storing its epoch there, because it had no position yet or the copies
 * have answered. The members of another coordinator can then still commit a transaction, after which that offset is outdated.
 */
export class UnfencedReads {
  readonly #memory: ReservedQuota
  /** Who has fetched, by address. */
  readonly #owners = new Map<string, string>()
  /** An entry had no space, so all partitions count. */
  #isIncomplete = false

  constructor(memory: ReservedQuota) {
    this.#memory = memory
  }

  has(address: string): boolean {
    return this.#isIncomplete || this.#owners.has(address)
  }

  add(address: string, owner: string): void {
    if (this.has(address)) return
    if (this.#memory.refuse(owner, true, entryBytes)) this.#isIncomplete = true
    else this.#owners.set(address, this.#memory.take(owner, true, entryBytes))
  }

  delete(address: string): void {
    const owner = this.#owners.get(address)
    if (owner === undefined) return
    this.#owners.delete(address)
    this.#memory.release(owner, true, entryBytes)
  }

  clear(): void {
    for (const address of this.#owners.keys()) this.delete(address)
  }
}
