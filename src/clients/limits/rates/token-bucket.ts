/** Tokens per second, and the capacity of the bucket. Positive integers. */
export interface Rate {
  readonly perSecond: number
  readonly burst: number
}

/**
 * A token bucket that counts thousandths of a token as integers: `perSecond` of them are added per millisecond. It can
 * have a debt, because data that was read from a socket cannot be given back. The caller then stops reading for some
 * time.
 *
 *   level:  −debt … 0 … burst
 */
export class TokenBucket {
  readonly #perMs: number
  readonly #capacity: number
  readonly #msToFull: number
  #level: number
  #atMs: number
  /** What each borrower owes. Undefined: nothing. */
  #loans: Map<string, number> | undefined = undefined

  constructor({ perSecond, burst }: Rate, nowMs: number) {
    this.#perMs = perSecond
    this.#capacity = burst * 1000
    // After this time the bucket is full, whatever its debt was. This limit keeps all products within safe integers.
    this.#msToFull = Math.ceil((this.#capacity - minLevel) / perSecond)
    this.#level = this.#capacity
    this.#atMs = Math.floor(nowMs)
  }

  /** Takes `cost`, even if that creates a debt. @returns milliseconds until the debt is gone; 0: no debt */
  spend(cost: number, nowMs: number): number {
    this.#refill(nowMs)
    this.#level = Math.max(minLevel, this.#level - cost * 1000)
    return this.#debtMs()
  }

  /**
   * Takes `cost`, and lends what is missing. Unlike a debt, a loan does not stop the others who use the bucket: it is repaid from
   * half of the new tokens, and from those that they leave.
   */
  lend(cost: number, borrower: string, nowMs: number): void {
    this.#refill(nowMs)
    const taken = Math.min(cost * 1000, Math.max(0, this.#level))
    this.#level -= taken
    if (taken === cost * 1000) return
    this.#loans ??= new Map()
    this.#loans.set(borrower, (this.#loans.get(borrower) ?? 0) + cost * 1000 - taken)
  }

  hasLoan(borrower: string, nowMs: number): boolean {
    this.#refill(nowMs)
    return this.#loans?.has(borrower) === true
  }

  /** Takes `cost` if there are enough tokens. A cost above the capacity is accepted when the bucket is full. */
  take(cost: number, nowMs: number): boolean {
    if (!this.has(cost, nowMs)) return false
    this.#level -= cost * 1000
    return true
  }

  /** Whether `take` would succeed. */
  has(cost: number, nowMs: number): boolean {
    this.#refill(nowMs)
    return this.#level >= Math.min(cost * 1000, this.#capacity)
  }

  /** Milliseconds until the debt is gone. */
  waitMs(nowMs: number): number {
    this.#refill(nowMs)
    return this.#debtMs()
  }

  /** Whether the bucket is full, and so equal to a new one. */
  full(nowMs: number): boolean {
    this.#refill(nowMs)
    return this.#level === this.#capacity && this.#loans === undefined
  }

  #debtMs(): number {
    return this.#level >= 0 ? 0 : Math.ceil(-this.#level / this.#perMs)
  }

  /** The loans take turns. @param added is about to be added to the level */
  #repay(loans: Map<string, number>, added: number): void {
    let left = Math.max(added / 2, this.#level + added - this.#capacity)
    for (const [borrower, owed] of loans) {
      const paid = Math.min(owed, left)
      this.#level -= paid
      left -= paid
      loans.delete(borrower)
      if (paid < owed) loans.set(borrower, owed - paid)
      if (left === 0) break
    }
    if (loans.size === 0) this.#loans = undefined
  }

  #refill(nowMs: number): void {
    const elapsedMs = Math.floor(nowMs) - this.#atMs
    // Ignore a clock that goes back.
    if (elapsedMs <= 0) return
    this.#atMs += elapsedMs
    if (this.#loans) this.#repay(this.#loans, elapsedMs * this.#perMs)
    this.#level =
      elapsedMs >= this.#msToFull ? this.#capacity : Math.min(this.#capacity, this.#level + elapsedMs * this.#perMs)
  }
}

/** The largest debt, in thousandths of a token. */
const minLevel = -1e15
