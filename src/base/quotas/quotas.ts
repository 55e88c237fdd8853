import type { Steps } from '../util/steps.ts'
import { HolderUses } from './holder-uses.ts'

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
  return `${ownerText(owner)} has used up its fair-share quota of ${key}`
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

/** The part by which the sessions and queues that exist may exceed the share of their owner, if they are small. */
const marginPart = 1 / 10
/** A queue is small while what is left of the margin has space for so many like it. Leaked queues keep growing, so it is high. */
const smallQueuesInMargin = 100
/** The same for the subscriptions of a session and the bindings of a queue, which grow only while their client is there. */
const smallItemsInMargin = 10

/** The most that a session may have of a limit. Its owner has `used`, of which the session has `own`. */
export function sessionShareOf(limit: number, used: number, own: number): number {
  return shareOf(limit, used, own, sessionPercent)
}

/** The reason for a refusal by `sessionShareOf`. @param key names the total limit */
export function sessionShareUsedUp(key: string): string {
  return `this client has used up its fair-share quota of ${key}`
}

/** Why an owner that has `used` of the `most` that it may have cannot take more. See `Quota.refusal`. */
function refusalInShare(
  key: string,
  owner: string,
  most: number,
  used: number,
  amount: number,
  ofSession = 0,
): string | undefined {
  if (used + amount > most) return shareUsedUp(owner, key)
  // The first item of a session may take the rest, or the last place in a share would stay empty.
  const isAllowed = ofSession === 0 || ofSession + amount <= sessionShareOf(most, used, ofSession)
  return isAllowed ? undefined : sessionShareUsedUp(key)
}

/** The part of a total that is always there for what ends with its connection, because stored items may have filled the total. */
const reservePart = 1 / 4

/** The quotas of a node. */
export class Quotas {
  /** False: all clients are anonymous, so they have nobody to leave space for. */
  readonly verifiesUsers: () => boolean
  readonly #all: Quota[] = []
  readonly #limits: { readonly sharePercent: number }

  constructor(limits: { readonly sharePercent: number }, verifiesUsers: () => boolean) {
    this.verifiesUsers = verifiesUsers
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

  /** The reserve of a total, for what ends with its connection. Such items must count in both. @param limit that of the total */
  createReserve(total: Quota, limit = () => total.limit): Quota {
    return (total.reserve = this.unlisted(total.key, () => Math.floor(limit() * reservePart)))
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
 * users of a tenant divide its share in the same way, as do the sessions of a user. So the number of owners need not be known, and
 * space is left for the next one.
 *
 *   limit 1000, 90%      ann takes all she can: 900      then bob: 90      then eve: 9
 *
 * Two things may exceed a share: small items that exist, within a margin, and what has space in the reserve. This excess does not
 * count against other owners.
 */
export class Quota {
  used = 0
  /** The sum of `Share.excess`. */
  excess = 0
  /** See `Quotas.createReserve`. */
  reserve: Quota | undefined = undefined
  /** Calls of `refuse` that found no space. */
  refused = 0
  /** The owner of the last of them. */
  lastRefused: string | undefined = undefined
  /** Frees a part of the quota for an owner whose request does not fit. False: nothing can be freed. */
  makeRoom: (owner: string, ofSession: number) => boolean = () => false
  /** Tells how much each client uses, by session key. It tells nothing for a quota that does not know its clients. */
  visitClients: (visit: (key: string, amount: number) => void) => Steps<void> = function* () {}
  /** The users of the quota that `visitClients` does not tell. */
  readonly holders = new HolderUses()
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
  take(owner: string, amount: number, holder?: string): Share {
    if (holder !== undefined) this.holders.add(owner, holder, amount)
    const share = this.#shares.get(owner) ?? this.#create(owner)
    share.items++
    share.add(amount)
    return share
  }

  /** Undoes `take`. */
  release(owner: string, amount: number, holder?: string): void {
    if (holder !== undefined) this.holders.add(owner, holder, -amount)
    const share = this.#shares.get(owner)!
    // Not -0, which would make V8 keep the counters as floating-point numbers.
    share.add(0 - amount)
    if (--share.items > 0) return
    this.#shares.delete(owner)
    if (share.tenant !== undefined) this.release(share.tenant.owner, 0)
  }

  /**
   * Why the owner may not take so much more. Undefined: it may.
   * @param ofSession what the session that asks has already; undefined: the item belongs to no session
   */
  refusal(owner: string, amount = 1, ofSession?: number): string | undefined {
    const { limit } = this
    if (limit === Infinity) return undefined
    const share = this.#shares.get(owner)
    if (this.used - this.excess + (share?.excess ?? 0) + amount > limit) return `${this.key} is reached`
    const most = share?.limit ?? this.#limitOfNewOwner(owner)
    return refusalInShare(this.key, owner, most, share?.used ?? 0, amount, ofSession)
  }

  /** The most for which `refusal` has no reason. */
  roomOf(owner: string): number {
    if (this.limit === Infinity) return Infinity
    const share = this.#shares.get(owner)
    const inTotal = this.limit - (this.used - this.excess + (share?.excess ?? 0))
    return Math.max(0, Math.min(inTotal, share ? share.limit - share.used : this.#limitOfNewOwner(owner)))
  }

  /** Why the shares would have no space for a request if the total had this lower limit, which `key` names. See `refusal`. */
  shareRefusalWithin(limit: number, key: string, owner: string, amount: number, ofSession: number): string | undefined {
    const percent = this.percentOf(owner)
    const used = this.of(owner)
    const ofTenant = this.ofTenant(owner)
    let most = shareOf(limit, this.used, ofTenant, percent)
    if (tenantOfOwner(owner) !== undefined) most = shareOf(most, ofTenant, used, percent)
    return refusalInShare(key, owner, most, used, amount, ofSession)
  }

  #limitOfNewOwner(owner: string): number {
    const name = tenantOfOwner(owner)
    const tenant = name === undefined ? undefined : (this.#shares.get(name) ?? new Share(this, name, undefined))
    return new Share(this, owner, tenant).limit
  }

  /**
   * `refusal` for a real request. Room is made for it if possible, and a refusal is counted.
   * @param ofCause what `makeRoom` attributes to the client that asks
   */
  refuse(owner: string, amount = 1, ofSession?: number, ofCause = ofSession ?? 0): string | undefined {
    let why = this.refusal(owner, amount, ofSession)
    while (why !== undefined && this.makeRoom(owner, ofCause)) why = this.refusal(owner, amount, ofSession)
    if (why !== undefined) this.countRefusal(owner)
    return why
  }

  /** `refuse` for a session or queue that exists and has `own`. A small one may use the margin. */
  refuseGrowth(owner: string, amount: number, own: number): string | undefined {
    if (this.refusal(owner, amount, own) === undefined) return undefined
    if (this.#shares.get(owner)?.useMargin((own + amount) * smallItemsInMargin)) return undefined
    return this.refuse(owner, amount, own)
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
  /** The part of `used` that is in the margin or the reserve. */
  excess = 0
  items = 0
  /** Both as of the last `allowExcess`. */
  #excessFrom = 0
  #maxExcess = 0

  constructor(
    readonly quota: Quota,
    readonly owner: string,
    readonly tenant: Share | undefined,
  ) {}

  /** The most that `used` may become while the others keep what they have. */
  get limit(): number {
    const { limit, used, excess } = this.tenant ?? this.quota
    return shareOf(limit, used - excess, this.used - this.excess, this.quota.percentOf(this.owner))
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

  /** Whether a queue that has `own` may use the margin. Call it if the share is full for the queue. */
  admitsSmallQueue(own: number): boolean {
    return this.useMargin(own * smallQueuesInMargin)
  }

  /** Whether more than `needed` is left of the share and its margin. If so, the excess is allowed. */
  useMargin(needed: number): boolean {
    const { limit } = this
    if (this.used + needed >= limit + this.#excessLimit(limit)) return false
    this.allowExcess()
    return true
  }

  /** From now on, what the owner has in the margin and the reserve does not reduce the shares of the others. */
  allowExcess(): void {
    this.#excessFrom = this.limit
    this.#maxExcess = this.#excessLimit(this.#excessFrom)
    this.#countExcess()
  }

  #excessLimit(limit: number): number {
    const { reserve } = this.quota
    return Math.floor(Math.max(0, limit) * marginPart) + (reserve ? Math.min(reserve.of(this.owner), reserve.limit) : 0)
  }

  #countExcess(): void {
    const more = Math.min(Math.max(0, this.used - this.#excessFrom), this.#maxExcess) - this.excess
    this.excess += more
    if (this.tenant !== undefined) this.tenant.excess += more
    this.quota.excess += more
  }

  hasSpace(amount: number): boolean {
    return this.used + amount <= this.limit
  }

  /** Changes the size of an item that was taken. */
  add(amount: number): void {
    this.used += amount
    if (this.tenant !== undefined) this.tenant.used += amount
    this.quota.used += amount
    if (this.#maxExcess !== 0) this.#countExcess()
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
