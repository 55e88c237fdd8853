import { type Rate, TokenBucket } from './token-bucket.ts'
import { shortKey } from '../../../base/platform/fingerprint.ts'

/** Limits for what is published; undefined: no limit. */
export interface SendingRates {
  readonly messages?: Rate
  readonly bytes?: Rate
}

export interface MessageRateLimits {
  /** For each client id of a user. */
  readonly client: SendingRates
  /** For all clients of a user together. Does not apply to anonymous clients. */
  readonly user: SendingRates
}

/** A tenant with the limits for all its clients together. */
export interface TenantRates {
  readonly name: string
  readonly rates: SendingRates
}

/**
 * The token buckets of a client, user or tenant. They are kept after a disconnect, so that reconnecting does not reset
 * a limit.
 */
interface RateAccount {
  readonly key: string
  readonly buckets: readonly Bucket[]
  /** Connections that use the account. */
  holders: number
}

interface Bucket {
  readonly counts: 'messages' | 'bytes'
  readonly bucket: TokenBucket
}

/** Accounts without connections that are checked for removal each time one is opened. */
const checksPerOpen = 2

/**
 * Limits messages and bytes per second by client, user and tenant.
 *
 * in use by connections ⇄ unused ─▶ removed when its buckets are full; if there are too many, the oldest is removed
 * early
 */
export class MessageRates {
  readonly #limits: MessageRateLimits
  readonly #maxUnused: number
  readonly #inUse = new Map<string, RateAccount>()
  readonly #unused = new Map<string, RateAccount>()

  /** @param maxUnused maximum number of unused accounts */
  constructor(limits: MessageRateLimits, maxUnused = 100_000) {
    this.#limits = limits
    this.#maxUnused = maxUnused
  }

  get size(): number {
    return this.#inUse.size + this.#unused.size
  }

  /** @returns undefined when the client has no limits; else call `release` when its connection ends */
  open(user: string | undefined, clientId: string, nowMs: number, tenant?: TenantRates): MessageRate | undefined {
    const { client, user: ofUser } = this.#limits
    const accounts: RateAccount[] = []
    // Names do not contain NUL, so the keys are unique.
    const tenantName = tenant?.name ?? ''
    if (isLimited(client)) accounts.push(this.#hold(`c${tenantName}\0${user ?? ''}\0${clientId}`, client, nowMs))
    if (user && isLimited(ofUser)) accounts.push(this.#hold(`u${tenantName}\0${user}`, ofUser, nowMs))
    if (tenant && isLimited(tenant.rates)) accounts.push(this.#hold(`t${tenantName}`, tenant.rates, nowMs))
    if (this.#unused.size > 0) this.#forgetSome(nowMs)
    return accounts.length === 0 ? undefined : new MessageRate(accounts, this.#release)
  }

  #hold(name: string, rates: SendingRates, nowMs: number): RateAccount {
    const key = shortKey(name)
    const account = this.#inUse.get(key) ??
      this.#unused.get(key) ?? { key, buckets: bucketsOf(rates, nowMs), holders: 0 }
    if (account.holders++ === 0) {
      this.#unused.delete(key)
      this.#inUse.set(key, account)
    }
    return account
  }

  readonly #release = (account: RateAccount): void => {
    if (--account.holders > 0) return
    this.#inUse.delete(account.key)
    this.#unused.set(account.key, account)
    if (this.#unused.size > this.#maxUnused) this.#unused.delete(this.#unused.keys().next().value!)
  }

  /** Checks the oldest unused accounts. Those that are still in debt move to the end. */
  #forgetSome(nowMs: number): void {
    for (let times = 0; times < checksPerOpen; times++) {
      const account = this.#unused.values().next().value
      if (account === undefined) return
      this.#unused.delete(account.key)
      if (!account.buckets.every(({ bucket }) => bucket.full(nowMs))) this.#unused.set(account.key, account)
    }
  }
}

function isLimited({ messages, bytes }: SendingRates): boolean {
  return Boolean(messages || bytes)
}

/** The limits of one connection. */
export class MessageRate {
  readonly #accounts: readonly RateAccount[]
  readonly #buckets: readonly Bucket[]
  readonly #released: (account: RateAccount) => void
  #inUse = true

  constructor(accounts: readonly RateAccount[], released: (account: RateAccount) => void) {
    this.#accounts = accounts
    this.#released = released
    this.#buckets = accounts.flatMap(({ buckets }) => buckets)
  }

  /** Counts messages that were received. @returns how many milliseconds to stop reading; 0: continue */
  spend(bytes: number, nowMs: number, messages = 1): number {
    let waitMs = 0
    for (let at = 0; at < this.#buckets.length; at++) {
      const { counts, bucket } = this.#buckets[at]!
      const ms = bucket.spend(counts === 'bytes' ? bytes : messages, nowMs)
      if (ms > waitMs) waitMs = ms
    }
    return waitMs
  }

  /** Counts a batch. See `TokenBucket.lend`. */
  lend(bytes: number, messages: number, borrower: string, nowMs: number): void {
    for (const { counts, bucket } of this.#buckets) bucket.lend(counts === 'bytes' ? bytes : messages, borrower, nowMs)
  }

  hasLoan(borrower: string, nowMs: number): boolean {
    return this.#buckets.some(({ bucket }) => bucket.hasLoan(borrower, nowMs))
  }

  /** Counts a message if it is within all limits. Otherwise nothing is counted. */
  take(bytes: number, nowMs: number): boolean {
    for (let at = 0; at < this.#buckets.length; at++) {
      const { counts, bucket } = this.#buckets[at]!
      if (!bucket.has(counts === 'bytes' ? bytes : 1, nowMs)) return false
    }
    for (let at = 0; at < this.#buckets.length; at++) {
      const { counts, bucket } = this.#buckets[at]!
      bucket.take(counts === 'bytes' ? bytes : 1, nowMs)
    }
    return true
  }

  /** How many milliseconds to stop reading. Other clients of the user may have used the limit meanwhile. */
  waitMs(nowMs: number): number {
    return Math.max(...this.#buckets.map(({ bucket }) => bucket.waitMs(nowMs)))
  }

  /** Call it when the connection ends. Further calls have no effect. */
  release(): void {
    if (!this.#inUse) return
    this.#inUse = false
    this.#accounts.forEach(this.#released)
  }
}

function bucketsOf({ messages, bytes }: SendingRates, nowMs: number): readonly Bucket[] {
  const list: Bucket[] = []
  if (messages) list.push({ counts: 'messages', bucket: new TokenBucket(messages, nowMs) })
  if (bytes) list.push({ counts: 'bytes', bucket: new TokenBucket(bytes, nowMs) })
  return list
}
