import { type Quotas, sessionShareOf, sessionShareUsedUp, shareUsedUp } from '../base/quotas/quotas.ts'
import type { Demand, SessionTotal } from './abandoned-sessions.ts'
import type { Tenant } from './tenant.ts'

interface TenantUsage {
  readonly tenant: Tenant
  sessions: number
  subscriptions: number
}

type TenantKey = 'sessions' | 'subscriptions'

/** Ends an abandoned session. False: none may give way. */
type MakeRoom = (total: SessionTotal, demand: Demand) => boolean

const totals: Readonly<Record<TenantKey, SessionTotal>> = {
  sessions: { key: 'the limit of its tenant for sessions', useOf: () => 1 },
  subscriptions: { key: 'the limit of its tenant for subscriptions', useOf: ({ subscriptions }) => subscriptions.size },
}

/** Gives each user of a tenant a share of the tenant's limits for sessions and subscriptions. */
export class TenantShares {
  readonly #quotas: Quotas
  readonly #byOwner = new Map<string, TenantUsage>()
  readonly #makeRoom: MakeRoom

  constructor(quotas: Quotas, makeRoom: MakeRoom) {
    this.#makeRoom = makeRoom
    this.#quotas = quotas
  }

  /** Changes the counts of an owner. Does nothing without a tenant. */
  count(tenant: Tenant | undefined, owner: string, sessions: number, subscriptions: number): void {
    if (tenant === undefined) return
    const usage = this.#byOwner.getOrInsertComputed(owner, () => ({ tenant, sessions: 0, subscriptions: 0 }))
    usage.sessions += sessions
    usage.subscriptions += subscriptions
    if (usage.sessions === 0) this.#byOwner.delete(owner)
  }

  /** Why an owner may not have one more. An owner without sessions is limited only by the total, which is not checked here. */
  #refusal(owner: string, key: TenantKey, ofSession: number): string | undefined {
    const usage = this.#byOwner.get(owner)
    if (usage === undefined) return undefined
    const { tenant } = usage
    const most = this.#quotas.shareInTenant(tenant.limits[key], tenant[key], usage[key])
    if (usage[key] >= most) return shareUsedUp(owner, `tenants.${tenant.name}.${key}`)
    if (ofSession < sessionShareOf(most, usage[key], ofSession)) return undefined
    return sessionShareUsedUp(`tenants.${tenant.name}.${key}`)
  }

  /** Ends abandoned sessions of the tenant until the owner may have one more, or none may give way. */
  makeRoom(tenant: Tenant, owner: string, key: TenantKey, ofSession = 0): void {
    const limit = tenant.limits[key]
    if (limit === Infinity) return
    while (tenant[key] >= limit || this.#refusal(owner, key, ofSession) !== undefined) {
      const [ofOwner, used] = [this.#byOwner.get(owner)?.[key] ?? 0, tenant[key]]
      if (!this.#makeRoom(totals[key], { owner, ofSession, ofOwner, ofTenant: used, used, limit })) return
    }
  }

  /** Why a session that has `ofSession` subscriptions may not have one more in its tenant. */
  subscriptionRefusal(
    { tenant, owner }: { tenant: Tenant | undefined; owner: string },
    ofSession: number,
  ): string | undefined {
    if (tenant === undefined) return undefined
    this.makeRoom(tenant, owner, 'subscriptions', ofSession)
    const most = tenant.limits.subscriptions
    return tenant.subscriptions < most
      ? this.#refusal(owner, 'subscriptions', ofSession)
      : `the tenant is limited to ${most} subscriptions`
  }

  /** Why an owner may not have one more session. A refusal is counted for the tenant. */
  refuseSession(owner: string): string | undefined {
    const why = this.#refusal(owner, 'sessions', 0)
    if (why !== undefined) this.#byOwner.get(owner)!.tenant.refused++
    return why
  }
}
