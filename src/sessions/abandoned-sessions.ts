import { type Quota, tenantOfOwner } from '../base/quotas/quotas.ts'
import type { Overflow } from './outbox-context.ts'
import type { SessionEffects } from './session-context.ts'
import type { Session } from './session.ts'
import type { TimingWheel } from './wheel.ts'

/** A search visits all sessions, so its result is used for up to this time. */
const searchSeconds = 60

/** A limit in which sessions take space. */
export interface SessionTotal {
  /** Its key in the configuration. */
  readonly key: string
  useOf(session: Session): number
}

/** Who uses how much of a total that is too full for a request. Each figure includes the one before it. */
export interface Demand {
  readonly owner: string
  readonly ofSession: number
  readonly ofOwner: number
  readonly ofTenant: number
  readonly used: number
  readonly limit: number
}

interface AbandonedParts {
  readonly limits: { readonly overflow: Overflow; readonly abandonedSeconds: number }
  readonly effects: Pick<SessionEffects, 'hasRunFor'>
  readonly wheel: TimingWheel
  /** Monotonic seconds. */
  readonly seconds: number
  values(): Iterable<Session>
  /** Frees the shares of a session at once, and ends it at the next tick. @param key of the limit that it gives way in */
  removeAbandoned(session: Session, key: string): void
}

/** The scope of all sessions. Any other scope is an owner or the name of a tenant. */
const everybody = ''

/**
 * Removes abandoned sessions when a total has no room for a request, the oldest first. Only sessions that use the total are
 * removed, and only if the client that asks is not the cause (see `scopeOf`).
 */
export class AbandonedSessions {
  /** Sessions that are on their way to another node, and must not end here meanwhile. */
  readonly moving = new WeakSet<Session>()
  readonly #parts: AbandonedParts
  /** The result of the last search, the oldest last. Undefined: it is out of date. */
  #found: Session[] | undefined = undefined
  /** The parts of `#found` that are left for each total and scope. */
  readonly #candidates = new Map<SessionTotal, Map<string, Session[]>>()

  constructor(parts: AbandonedParts) {
    this.#parts = parts
  }

  /** Lets abandoned sessions give way in a quota. */
  giveWayIn(quota: Quota, useOf: SessionTotal['useOf']): void {
    const total: SessionTotal = { key: quota.key, useOf }
    quota.makeRoom = (owner, ofSession) => {
      if (!this.#hasAny()) return false
      const { used, limit } = quota
      const demand = { owner, ofSession, ofOwner: quota.of(owner), ofTenant: quota.ofTenant(owner), used, limit }
      return this.removeOne(total, demand) !== undefined
    }
  }

  /** @returns the session that was removed; undefined: none may give way */
  removeOne(total: SessionTotal, demand: Demand): Session | undefined {
    const scope = this.#hasAny() ? scopeOf(demand) : undefined
    if (scope === undefined) return undefined
    const candidates = this.#candidatesOf(total, scope)
    for (let session = candidates.pop(); session !== undefined; session = candidates.pop()) {
      if (!this.#isAbandoned(session) || total.useOf(session) === 0) continue
      this.#parts.removeAbandoned(session, total.key)
      return session
    }
    return undefined
  }

  #hasAny(): boolean {
    const { overflow, abandonedSeconds } = this.#parts.limits
    return overflow !== 'reject' && abandonedSeconds !== 0 && (this.#found ??= this.#search()).length > 0
  }

  #search(): Session[] {
    const { wheel, seconds, limits } = this.#parts
    wheel.at((seconds + Math.min(searchSeconds, limits.abandonedSeconds)) * 1000, () => {
      this.#found = undefined
      this.#candidates.clear()
    })
    const found = [...Iterator.from(this.#parts.values()).filter((session) => this.#isAbandoned(session))]
    // Sessions of the same second stay in the order of their creation.
    return found.sort((a, b) => a.sinceSeconds - b.sinceSeconds).reverse()
  }

  #candidatesOf(total: SessionTotal, scope: string): Session[] {
    const byScope = this.#candidates.getOrInsertComputed(total, () => new Map())
    const isInScope = ({ owner, tenant }: Session): boolean =>
      scope === everybody || scope === owner || scope === tenant?.name
    return byScope.getOrInsertComputed(scope, () => this.#found!.filter(isInScope))
  }

  #isAbandoned(session: Session): boolean {
    // A session that has ended or was removed is no longer charged.
    if (session.online || session.keptBytes === 0 || this.moving.has(session)) return false
    const { abandonedSeconds } = this.#parts.limits
    const offlineSeconds = this.#parts.seconds - session.sinceSeconds
    // No client could return while the broker was down.
    return (
      offlineSeconds > abandonedSeconds && this.#parts.effects.hasRunFor(abandonedSeconds * 1000, offlineSeconds * 1000)
    )
  }
}

/**
 * Whose sessions give way. A session, user or tenant that has filled the total itself must not cost the others their sessions, so
 * each wider scope applies only if it uses more than the narrower one. Undefined: the session that asks is the cause.
 */
function scopeOf({ owner, ofSession, ofOwner, ofTenant, used, limit }: Demand): string | undefined {
  if (used - ofTenant > limit / 2) return everybody
  if (ofTenant - ofOwner > ofOwner) return tenantOfOwner(owner)
  return ofOwner - ofSession > ofSession ? owner : undefined
}
