import { SeriesUses } from './series.ts'

/** A tenant and a verified user name, as one text. It is stored with transactions and message ids. */
export function ownerOf(tenant: string | undefined, user: string | undefined): string {
  return tenant === undefined && user === undefined ? anonymous : JSON.stringify([tenant, user])
}

/** Clients without a tenant and a verified user name. Also the owner of what was stored without one. */
export const anonymous = '[null,null]'

/** Empty: the owner is no user. */
export function userOfOwner(owner: string): string {
  return owner.startsWith('$') ? '' : (namesOf(owner)[1] ?? '')
}

export function tenantOfOwner(owner: string): string | undefined {
  return owner.startsWith('["') ? namesOf(owner)[0]! : undefined
}

function namesOf(owner: string): readonly [tenant: string | null, user: string | null] {
  return JSON.parse(owner) as [string | null, string | null]
}

/** For example `user "ann" of tenant "north"`. A queue or stream of the operator is its own owner, named by its address. */
export function ownerText(owner: string): string {
  if (owner.startsWith('$')) return owner
  const [tenant, user] = namesOf(owner)
  const who = user === null ? 'anonymous clients' : `user ${JSON.stringify(user)}`
  return tenant === null ? who : `${who} of tenant ${JSON.stringify(tenant)}`
}

/** The reason for a refusal. @param key names the total limit */
export function shareUsedUp(owner: string, key: string): string {
  return `the share of ${ownerText(owner)} in ${key} is used up`
}

/** The most that an owner may have of a limit while the others keep what they have. `used` includes `own`. */
function shareOf(limit: number, used: number, own: number, percent: number): number {
  return Math.ceil(((limit - used + own) * percent) / 100)
}

/**
 * How much one session may take of what the other sessions of its owner leave. It does not follow `sharePercent`, because a low
 * value would apply twice to a user with one client.
 */
const sessionPercent = 90

const smallItemsInFreeSpace = 100

/** The most that a session may have of a limit. Its owner has `used`, of which the session has `own`. */
export function sessionShareOf(limit: number, used: number, own: number): number {
  return shareOf(limit, used, own, sessionPercent)
}

/** The reason for a refusal by `sessionShareOf`. @param key names the total limit */
export function sessionShareUsedUp(key: string, holder = 'this client'): string {
  return `the share of ${holder} in ${key} is used up`
}

/** The part of a total that clean sessions can always use, because sessions that are offline may have filled the total. */
export const cleanReservePart = 1 / 4

/** The quotas of a node. */
export class Quotas {
  /** False: all clients are anonymous, so they have nobody to leave space for. */
  verifiesUsers: () => boolean = () => true
  readonly #all: Quota[] = []
  readonly #limits: { readonly sharePercent: number }

  constructor(limits: { readonly sharePercent: number }) {
    this.#limits = limits
  }

  get all(): readonly Quota[] {
    return this.#all
  }

  /**
   * @param key names the total limit in the configuration
   * @param limit its current value
   */
  create(key: string, limit: () => number): Quota {
    const quota = this.unlisted(key, limit)
    this.#all.push(quota)
    return quota
  }

  /** As `create`, for a quota that is not in `all`: being full is its normal state, or it is not one of the whole node. */
  unlisted(key: string, limit: () => number): Quota {
    return new Quota(key, limit, this.#percentOf)
  }

  /** The most that a user may have of a limit of its tenant. The tenant has `used`, of which the user has `own`. */
  shareInTenant(limit: number, used: number, own: number): number {
    return shareOf(limit, used, own, this.#percentOf(anonymous))
  }

  readonly #percentOf = (owner: string): number =>
    owner === anonymous && !this.verifiesUsers() ? 100 : this.#limits.sharePercent
}

/**
 * A resource with a total limit, and its use by each owner. An owner may use `sharePercent` of what the others leave, and the
 * users of a tenant divide its share in the same way, as do the sessions and series of a user. So the number of owners need not be known, and
 * space is left for the next one.
 *
 *   limit 1000, 90%      ann takes all she can: 900      then bob: 90      then eve: 9
 */
export class Quota {
  used = 0
  /** Calls of `refuse` that found no space. */
  refused = 0
  /** The owner of the last of them. */
  lastRefused: string | undefined = undefined
  /** Frees a part of the quota for an owner whose request does not fit. False: nothing can be freed. */
  makeRoom: (owner: string, ofSession: number) => boolean = () => false
  /** Tells how much each client uses, by session key. It tells nothing for a quota that does not know its clients. */
  visitClients: (visit: (key: string, amount: number) => void) => void = () => {}
  readonly series = new SeriesUses()
  readonly #limit: () => number
  /** By owner; the share of a tenant is under its name, which is never the text of an owner. */
  readonly #shares = new Map<string, Share>()

  constructor(
    readonly key: string,
    limit: () => number,
    readonly percentOf: (owner: string) => number,
  ) {
    this.#limit = limit
  }

  get limit(): number {
    return this.#limit()
  }

  /** Owners and tenants that have items. */
  get owners(): number {
    return this.#shares.size
  }

  get shares(): Iterable<Share> {
    return this.#shares.values()
  }

  of(owner: string): number {
    return this.#shares.get(owner)?.used ?? 0
  }

  /** The use of the owner's tenant, or of the owner if it has no tenant. */
  ofTenant(owner: string): number {
    return this.of(tenantOfOwner(owner) ?? owner)
  }

  /**
   * Counts one item, also above the limit: what was acknowledged or restored is kept.
   * @returns its share, for `release`
   */
  take(owner: string, amount: number, series?: string): Share {
    if (series !== undefined) this.series.add(owner, series, amount)
    const share = this.#shares.get(owner) ?? this.#create(owner)
    share.holders++
    share.add(amount)
    return share
  }

  /** Undoes `take`. */
  release(owner: string, amount: number, series?: string): void {
    if (series !== undefined) this.series.add(owner, series, -amount)
    const share = this.#shares.get(owner)!
    // Not -0, which would make V8 keep the counters as floating-point numbers.
    share.add(0 - amount)
    if (--share.holders > 0) return
    this.#shares.delete(owner)
    if (share.tenant !== undefined) this.release(share.tenant.owner, 0)
  }

  /**
   * Why the owner may not take so much more. Undefined: it may.
   * @param ofSession what the session that asks has already; undefined: the item belongs to no session
   * @param series the series of the item. With it, `ofSession` is what one connection or queue has of the series
   */
  refusal(owner: string, amount = 1, ofSession?: number, series?: string): string | undefined {
    const { limit } = this
    if (limit === Infinity) return undefined
    if (this.used + amount > limit) return `${this.key} is reached`
    const share = this.#shares.get(owner)
    let most = share?.limit ?? this.#limitOfNewOwner(owner)
    let used = share?.used ?? 0
    if (used + amount > most) return shareUsedUp(owner, this.key)
    const ofSeries = this.series.of(owner, series)
    if (ofSeries > 0) {
      most = sessionShareOf(most, used, ofSeries)
      used = ofSeries
      if (used + amount > most) return sessionShareUsedUp(this.key, series)
    }
    // The first item of a session may take the rest, or the last place in a share would stay empty.
    const isAllowed = !ofSession || ofSession + amount <= sessionShareOf(most, used, ofSession)
    return isAllowed ? undefined : sessionShareUsedUp(this.key)
  }

  #limitOfNewOwner(owner: string): number {
    const { limit } = this.take(owner, 0)
    this.release(owner, 0)
    return limit
  }

  /**
   * `refusal` for a real request. Room is made for it if possible, and a refusal is counted.
   * @param ofCause what `makeRoom` attributes to the client that asks; undefined: all that its session or series has
   */
  refuse(owner: string, amount = 1, ofSession?: number, series?: string, ofCause?: number): string | undefined {
    let why = this.refusal(owner, amount, ofSession, series)
    while (
      why !== undefined &&
      this.makeRoom(owner, ofCause ?? Math.max(ofSession ?? 0, this.series.of(owner, series)))
    )
      why = this.refusal(owner, amount, ofSession, series)
    if (why !== undefined) this.countRefusal(owner)
    return why
  }

  countRefusal(owner: string): void {
    this.refused++
    this.lastRefused = owner
  }

  /** The owner that uses most; of a tenant, its largest user. Visits all owners. */
  largest(): Share | undefined {
    const top = this.#largestIn(undefined)
    return top && (this.#largestIn(top) ?? top)
  }

  #largestIn(tenant: Share | undefined): Share | undefined {
    let largest: Share | undefined
    for (const share of this.#shares.values())
      if (share.tenant === tenant && share.used > (largest?.used ?? 0)) largest = share
    return largest
  }

  #create(owner: string): Share {
    const tenant = tenantOfOwner(owner)
    const share = new Share(this, owner, tenant === undefined ? undefined : this.take(tenant, 0))
    this.#shares.set(owner, share)
    return share
  }
}

/** What one owner or tenant uses of a quota. It is valid from `Quota.take` until `Quota.release`. */
export class Share {
  used = 0
  holders = 0

  constructor(
    readonly quota: Quota,
    readonly owner: string,
    readonly tenant: Share | undefined,
  ) {}

  /** The most that `used` may become while the others keep what they have. */
  get limit(): number {
    const { limit, used } = this.tenant ?? this.quota
    return shareOf(limit, used, this.used, this.quota.percentOf(this.owner))
  }

  /**
   * For items that cannot always be refused, such as messages in flight, so that others may be above their limit. Whatever
   * they use, each owner has an equal part of what the first owner must leave, but no more than its share.
   */
  get isFull(): boolean {
    if (this.hasSpace(1)) return false
    const { quota } = this
    const percent = quota.percentOf(this.owner)
    return this.used >= Math.floor((quota.limit * Math.min(percent, 100 - percent)) / 100 / quota.owners)
  }

  /** `isFull` for a session that has `ofSession` of the share. */
  isFullFor(ofSession: number): boolean {
    const { limit, used } = this
    return used < limit ? ofSession >= sessionShareOf(limit, used, ofSession) : this.isFull
  }

  /** `isFull` for an item that has `own` of a series. */
  isFullIn(series: string, own: number): boolean {
    return this.isFullWithin(this.quota.series.of(this.owner, series), own)
  }

  /** `isFullIn` for a caller that counts the series itself. */
  isFullWithin(ofSeries: number, own: number): boolean {
    const { limit, used } = this
    if (used >= limit) return this.isFull
    // An item that is small beside the free space is probably in use, whereas the rest of its series may be forgotten.
    if (own * smallItemsInFreeSpace < limit - used) return false
    return own >= sessionShareOf(sessionShareOf(limit, used, ofSeries), ofSeries, own)
  }

  hasSpace(amount: number): boolean {
    return this.used + amount <= this.limit
  }

  /** Changes the size of an item that was taken. */
  add(amount: number): void {
    this.used += amount
    if (this.tenant !== undefined) this.tenant.used += amount
    this.quota.used += amount
  }
}

interface QuotaDemand {
  readonly owner: string
  readonly bytes: number
}

/** Whether two quotas have space for all items together. */
export function fitQuotas(
  { countQuota, bytesQuota }: { readonly countQuota: Quota; readonly bytesQuota: Quota },
  demands: readonly QuotaDemand[],
): boolean {
  let taken = 0
  for (const { owner, bytes } of demands) {
    if ((countQuota.refusal(owner) ?? bytesQuota.refusal(owner, bytes)) !== undefined) break
    countQuota.take(owner, 1)
    bytesQuota.take(owner, bytes)
    taken++
  }
  for (const { owner, bytes } of demands.slice(0, taken)) {
    countQuota.release(owner, 1)
    bytesQuota.release(owner, bytes)
  }
  return taken === demands.length
}
