import type { WillPacket } from '../mqtt/packets.ts'
import { ownerOf, type Quota, type Quotas } from '../store/quotas.ts'
import { tenantOf } from './client-key.ts'
import type { Conditions } from './property-filters.ts'
import type { QueueQuotas } from './queue-limits.ts'
import type { Session } from './session.ts'
import {
  conditionsSize,
  filterSize,
  matrixSize,
  retainedFeedSize,
  sessionSize,
  subscriptionsSize,
} from './session-size.ts'
import type { Tenant } from './tenant.ts'
import { TenantShares } from './tenant-shares.ts'

interface ChargedQuotas {
  readonly quotas: Quotas
  readonly sessionQuota: Quota
  readonly queueQuotas: QueueQuotas
}

/** A known session gets a will of this size also when its owner's share is used up. */
const smallWillBytes = 1000

/** Below this, a session can repeat a subscription also when its owner's share is used up. */
const smallFeedBytes = 32 * retainedFeedSize

/**
 * Charges the memory, subscriptions and queue of each session to its owner and its tenant, and refuses what would exceed their
 * shares. A session is charged from `charge` to `release`, and its `keptBytes` are 0 at other times.
 */
export class SessionCharges {
  readonly tenantShares: TenantShares
  /** Of the sessions of clients. The subscription tree also has those of queues and streams, and lacks their consumers. */
  subscriptions = 0
  readonly #quotas: Quotas
  readonly #sessionQuota: Quota
  readonly #queueQuotas: QueueQuotas
  readonly #isClustered: boolean

  constructor({ quotas, sessionQuota, queueQuotas }: ChargedQuotas, isClustered: boolean) {
    this.tenantShares = new TenantShares(quotas)
    this.#quotas = quotas
    this.#sessionQuota = sessionQuota
    this.#queueQuotas = queueQuotas
    this.#isClustered = isClustered
  }

  /** See `Sessions.refuseSession`. @param known the session that has the key now */
  refuseSession(
    key: string,
    username: string | undefined,
    will: WillPacket | undefined,
    known: Session | undefined,
  ): string | undefined {
    const owner = this.#ownerOf(key, username)
    const ofTenant = known !== undefined ? undefined : this.tenantShares.refuseSession(owner)
    if (ofTenant !== undefined) return ofTenant
    const more = sessionSize(key, will) - (known === undefined ? 0 : sessionSize(key, known.will))
    // The will of a client that reconnects was published when it left, and other sessions may have taken its bytes since.
    return more <= (known === undefined ? 0 : smallWillBytes) ? undefined : this.#sessionQuota.refuse(owner, more)
  }

  /** Why a session cannot have a further subscription, larger conditions, or a further search for retained messages. */
  refuseSubscription(session: Session, filter: string, conditions: Conditions | undefined): string | undefined {
    const { subscriptions, filterBytes, propertyFilters } = session
    const added = subscriptions.has(filter) ? 0 : 1
    const hasMatrix = propertyFilters !== undefined
    const size = (count: number, bytes: number, withMatrix: boolean): number =>
      subscriptionsSize(count, bytes, this.#isClustered) + (withMatrix ? matrixSize(bytes) : 0)
    const before =
      size(subscriptions.size, filterBytes, hasMatrix) + conditionsSize(propertyFilters?.conditions.get(filter))
    const after =
      size(
        subscriptions.size + added,
        filterBytes + added * filterSize(filter),
        hasMatrix || conditions !== undefined,
      ) + conditionsSize(conditions)
    const more = after - before + (session.retainedFeedBytes < smallFeedBytes ? 0 : retainedFeedSize)
    return more > 0 ? this.#sessionQuota.refuse(session.owner, more) : undefined
  }

  /** Whether these bytes fit into the share of the session's owner in `limits.sessionBytes`. A refusal is counted. */
  mayGrow({ owner }: Session, bytes: number): boolean {
    return this.#sessionQuota.refuse(owner, bytes) === undefined
  }

  /** Charges a session that is new, or whose user may have changed. */
  charge(session: Session): void {
    if (session.keptBytes === 0) this.subscriptions += session.subscriptions.size
    this.#chargeTo(session, this.#ownerOf(session.clientId, session.username))
  }

  /** Also charges a new session to its tenant. */
  joinTenant(session: Session, tenant: Tenant): void {
    session.tenant = tenant
    tenant.subscriptions += session.subscriptions.size
    this.#countInTenant(session, session.owner, 1)
  }

  /** Updates the charge after the size of a session has changed. */
  resized(session: Session): void {
    if (session.keptBytes !== 0) this.#chargeTo(session, session.owner)
  }

  countSubscriptions({ keptBytes, tenant, owner }: Session, change: number): void {
    if (tenant !== undefined) tenant.subscriptions += change
    if (keptBytes === 0) return
    this.tenantShares.count(tenant, owner, 0, change)
    this.subscriptions += change
  }

  release(session: Session): void {
    if (session.keptBytes !== 0) {
      this.subscriptions -= session.subscriptions.size
      this.#sessionQuota.release(session.owner, session.keptBytes)
      this.#countInTenant(session, session.owner, -1)
    }
    session.keptBytes = 0
    session.outbox?.chargeTo(this.#queueQuotas, undefined)
  }

  #ownerOf(key: string, username: string | undefined): string {
    return ownerOf(tenantOf(key), this.#quotas.verifiesUsers() ? username : undefined)
  }

  #chargeTo(session: Session, owner: string): void {
    const { subscriptions, filterBytes, propertyFilters } = session
    const bytes =
      sessionSize(session.clientId, session.will) +
      subscriptionsSize(subscriptions.size, filterBytes, this.#isClustered) +
      (propertyFilters === undefined ? 0 : matrixSize(filterBytes) + propertyFilters.bytes) +
      session.retainedFeedBytes
    if (session.keptBytes !== 0 && owner !== session.owner) {
      this.#countInTenant(session, session.owner, -1)
      this.#countInTenant(session, owner, 1)
    }
    if (bytes !== session.keptBytes || owner !== session.owner) {
      const share = this.#sessionQuota.take(owner, bytes)
      if (session.keptBytes !== 0) this.#sessionQuota.release(session.owner, session.keptBytes)
      session.owner = share.owner
      session.keptBytes = bytes
    }
    session.outbox?.chargeTo(this.#queueQuotas, session.owner, !session.persistent)
  }

  #countInTenant({ tenant, subscriptions }: Session, owner: string, sessions: 1 | -1): void {
    this.tenantShares.count(tenant, owner, sessions, sessions * subscriptions.size)
  }
}
