import { anonymous, fitQuotas, type Quota } from '../base/quotas/quotas.ts'
import { type LetterCharge, LetterHolders, type LetterMeasure } from './letter-holders.ts'

export interface PoolCharge extends LetterCharge {
  /** The message has outlived the expiry that a client chose, so its letter only uses space that no other letter needs. */
  readonly isExpendable: boolean
}

interface PoolLimits {
  readonly countQuota: Quota
  readonly bytesQuota: Quota
}

/** Dead letters that share limits. It decides which of them a new one replaces. */
export class LetterPool {
  readonly countQuota: Quota
  readonly bytesQuota: Quota
  readonly #letters = new LetterHolders()
  readonly #expendable = new LetterHolders()
  readonly #drop: (seq: number) => void
  #largest = { owner: anonymous, calls: 0 }

  /** @param drop removes a letter that is replaced, and must lead to `delete` */
  constructor({ countQuota, bytesQuota }: PoolLimits, drop: (seq: number) => void) {
    this.countQuota = countQuota
    this.bytesQuota = bytesQuota
    this.#drop = drop
  }

  /** Of the letters that are not expendable. */
  get oldest(): number | undefined {
    return this.#letters.oldest
  }

  isExpendable(seq: number): boolean {
    return this.#expendable.has(seq)
  }

  /** Counts a letter, also above the limits. */
  add(seq: number, charge: PoolCharge): void {
    this.countQuota.take(charge.owner, 1)
    this.bytesQuota.take(charge.owner, charge.bytes)
    ;(charge.isExpendable ? this.#expendable : this.#letters).add(seq, charge)
  }

  /** Ignores a letter that is not in this pool. */
  delete(seq: number, bytes: number): void {
    const owner = this.#letters.delete(seq, bytes) ?? this.#expendable.delete(seq, bytes)
    if (owner === undefined) return
    this.countQuota.release(owner, 1)
    this.bytesQuota.release(owner, bytes)
  }

  /** Whether a letter would replace only expendable letters of its owner, if any. */
  hasRoomFor(owner: string, bytes: number): boolean {
    if (this.#expendable.useOf(owner, 'bytes') >= bytes) return true
    return !this.#lacks('messages', owner, 1) && !this.#lacks('bytes', owner, bytes)
  }

  /** Whether all these letters fit together. Expendable letters are removed until they do. */
  clearRoomFor(demands: readonly { readonly owner: string; readonly bytes: number }[]): boolean {
    while (!fitQuotas(this, demands)) {
      if (this.#expendable.oldest === undefined) return false
      for (const { owner } of demands) {
        const seq = this.#expendable.replaceable(owner, 'bytes') ?? this.#expendable.oldest
        if (seq !== undefined) this.#drop(seq)
      }
    }
    return true
  }

  /** Removes letters for a new one, but no more than it needs. */
  makeSpace(charge: PoolCharge): void {
    this.#makeSpace('messages', charge, 1)
    this.#makeSpace('bytes', charge, charge.bytes)
    if (charge.isExpendable) return
    // The limit was lowered.
    while (this.countQuota.used >= this.countQuota.limit) this.#drop(this.#expendable.oldest ?? this.#letters.oldest!)
  }

  #makeSpace(measure: LetterMeasure, charge: PoolCharge, amount: number): void {
    const quota = this.#quotaOf(measure)
    const target = quota.used - amount
    while (this.#lacks(measure, charge.owner, amount)) {
      const seq = this.#replaceable(measure, charge, amount, quota.used > target)
      if (seq === undefined) return
      this.#drop(seq)
    }
  }

  /**
   * Expendable letters go first, and then those of the owner. Only if it has none and the total is reached, those of the largest
   * owner are removed.
   * @param isNeeded less has been freed than the new letter takes
   */
  #replaceable(measure: LetterMeasure, charge: PoolCharge, amount: number, isNeeded: boolean): number | undefined {
    const { owner, holder, isExpendable } = charge
    const ownExpendable = this.#expendable.replaceable(owner, measure, holder)
    if (isExpendable) return isNeeded ? ownExpendable : undefined
    // The removal of another owner's letter adds only a part of its size to this owner's share, so one may not be enough.
    const expendable = ownExpendable ?? this.#expendable.oldest
    if (expendable !== undefined || !isNeeded) return expendable
    const quota = this.#quotaOf(measure)
    const own = this.#letters.replaceable(owner, measure, holder)
    return own ?? (quota.used > 0 && quota.used + amount > quota.limit ? this.#ofLargestOwner(measure) : undefined)
  }

  /** The search visits all owners, so its result is used for as many calls as there are owners. */
  #ofLargestOwner(measure: LetterMeasure): number | undefined {
    const quota = this.#quotaOf(measure)
    if (--this.#largest.calls < 0) this.#largest = { owner: quota.largest()!.owner, calls: quota.owners }
    const { owner } = this.#largest
    return quota.of(owner) > quota.used / quota.owners ? this.#letters.replaceable(owner, measure) : this.oldest
  }

  #lacks(measure: LetterMeasure, owner: string, amount: number): boolean {
    return this.#quotaOf(measure).refusal(owner, amount) !== undefined
  }

  #quotaOf(measure: LetterMeasure): Quota {
    return measure === 'messages' ? this.countQuota : this.bytesQuota
  }
}
