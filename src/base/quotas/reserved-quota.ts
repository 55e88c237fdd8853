import type { Quota, Quotas } from './quotas.ts'

/**
 * A total with a reserve for what ends with its connection, such as clean sessions, consumers and temporary queues. These count
 * in both, and need space in only one, so stored items cannot lock them out.
 */
export class ReservedQuota {
  readonly total: Quota
  readonly #reserve: Quota

  /** See `Quotas.create`. */
  constructor(quotas: Quotas, key: string, limit: () => number) {
    this.total = quotas.create(key, limit)
    this.#reserve = quotas.createReserve(this.total)
  }

  /** See `Quota.refuse`. */
  refuse(owner: string, usesReserve: boolean, amount: number, ofSession = 0): string | undefined {
    if (!usesReserve) return this.total.refuse(owner, amount, ofSession)
    if (this.fitsReserve(owner, amount, ofSession)) return undefined
    // All connections of the owner count as the cause, so that leaked ones do not remove the sessions of a few sleeping devices.
    return this.total.refuse(owner, amount, ofSession, Math.max(ofSession, this.#reserve.of(owner)))
  }

  fitsReserve(owner: string, amount: number, ofSession = 0): boolean {
    return this.#reserve.refusal(owner, amount, ofSession) === undefined
  }

  /** `refuse` for a session or queue that exists and has `own`. */
  refuseGrowth(owner: string, usesReserve: boolean, amount: number, own: number): string | undefined {
    return usesReserve ? this.refuse(owner, true, amount, own) : this.total.refuseGrowth(owner, amount, own)
  }

  /** @returns the text of `owner` that all its items share */
  take(owner: string, usesReserve: boolean, amount: number, holder?: string): string {
    const share = this.total.take(owner, amount, holder)
    if (usesReserve) {
      this.#reserve.take(owner, amount)
      share.allowExcess()
    }
    return share.owner
  }

  release(owner: string, usesReserve: boolean, amount: number, holder?: string): void {
    if (usesReserve) this.#reserve.release(owner, amount)
    this.total.release(owner, amount, holder)
  }
}
