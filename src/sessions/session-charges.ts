import type { WillPacket } from '../mqtt/packets.ts'
import { ownerOf, type Quotas } from '../base/quotas/quotas.ts'
import type { ReservedQuota } from '../base/quotas/reserved-quota.ts'
import type { AbandonedSessions } from './abandoned-sessions.ts'
import { tenantOf } from './client-key.ts'
import type { ClusterRoom } from './cluster-room.ts'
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
  readonly sessionMemory: ReservedQuota
  readonly clusterRoom: ClusterRoom
  readonly abandoned: AbandonedSessions
  due(session: Session, nowMs: number): void
  now(): number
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
  readonly #memory: ReservedQuota
  readonly #clusterRoom: ClusterRoom
  readonly #queueQuotas: QueueQuotas
  readonly #isClustered: boolean

  constructor(parts: ChargedQuotas, isClustered: boolean) {
    const { quotas, sessionMemory, queueQuotas, abandoned } = parts
    this.tenantShares = new TenantShares(quotas, (total, demand) => {
      const removed = abandoned.removeOne(total, demand)
      // A tenant counts a session until it has ended.
      if (removed !== undefined) parts.due(removed, parts.now())
      return removed !== undefined
    })
    this.#quotas = quotas
    this.#memory = sessionMemory
    this.#clusterRoom = parts.clusterRoom
    this.#queueQuotas = queueQuotas
    this.#isClustered = isClustered
  }

  /** See `Sessions.refuseSession`. @param known the session that has the key now */
  refuseSession(
    key: string,
    username: string | undefined,
    will: WillPacket | undefined,
    isClean: boolean,
    known: Session | undefined,
  ): string | undefined {
    const owner = this.#ownerOf(key, username)
    const ofTenant = known !== undefined ? undefined : this.tenantShares.refuseSession(owner)
    if (ofTenant !== undefined) return ofTenant
    const more = sessionSize(key, will) - (known === undefined ? 0 : sessionSize(key, known.will))
    // The will of a client that reconnects was published when it left, and other sessions may have taken its bytes since.
    if (more <= (known === undefined ? 0 : smallWillBytes)) return undefined
    return this.#memory.refuse(owner, isClean, more)
  }

  /**
   * Why the cluster has no room for a client that has no session here.
   * @param isElsewhere whether another node has its session. It is asked only if there is no room
   */
  refuseInCluster(
    key: string,
    username: string | undefined,
    isClean: boolean,
    isElsewhere: () => boolean,
  ): string | undefined {
    const owner = this.#ownerOf(key, username)
    const bytes = sessionSize(key, undefined)
    if (this.#clusterRoom.sessionRefusal(owner, bytes) === undefined) return undefined
    if ((isClean && this.#memory.fitsReserve(owner, bytes)) || isElsewhere()) return undefined
    return this.#clusterRoom.refuseSession(owner, bytes, isClean)
  }

  /** Lets abandoned sessions give way to a new session in the tenant's limit. */
  makeRoomInTenant(tenant: Tenant, username: string | undefined): void {
    const owner = ownerOf(tenant.name, this.#quotas.verifiesUsers() ? username : undefined)
    this.tenantShares.makeRoom(tenant, owner, 'sessions')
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
    const more = after - before + ((session.retainedFeeds?.bytes ?? 0) < smallFeedBytes ? 0 : retainedFeedSize)
    if (more <= 0) return undefined
    // Only a further filter takes memory on other nodes.
    return this.#refuse(session, more) ?? (added ? this.#refuseRoute(session, more) : undefined)
  }

  /** Whether these bytes fit into the session's share of `limits.sessionBytes`. A refusal is counted. */
  mayGrow(session: Session, bytes: number): boolean {
    return this.#refuse(session, bytes) === undefined
  }

  /** Charges a session that is new, or whose user may have changed. */
  charge(session: Session): void {
    if (session.keptBytes === 0) this.subscriptions += session.subscriptionCount
    this.#chargeTo(session, this.#ownerOf(session.clientId, session.username))
  }

  /** Also charges a new session to its tenant. */
  joinTenant(session: Session, tenant: Tenant): void {
    session.tenant = tenant
    tenant.subscriptions += session.subscriptionCount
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
      this.subscriptions -= session.subscriptionCount
      this.#releaseMemory(session)
      this.#countInTenant(session, session.owner, -1)
    }
    session.keptBytes = 0
    session.outbox?.chargeTo(this.#queueQuotas, undefined)
  }

  #releaseMemory({ owner, usesCleanReserve, keptBytes }: Session): void {
    this.#memory.release(owner, usesCleanReserve, keptBytes)
  }

  #refuse({ owner, usesCleanReserve, keptBytes }: Session, bytes: number): string | undefined {
    return this.#memory.refuseGrowth(owner, usesCleanReserve, bytes, keptBytes)
  }

  #refuseRoute({ owner, usesCleanReserve, keptBytes }: Session, bytes: number): string | undefined {
    if (!this.#isClustered || (usesCleanReserve && this.#memory.fitsReserve(owner, bytes, keptBytes))) return undefined
    return this.#clusterRoom.refuseGrowth(owner, bytes, keptBytes)
  }

  #ownerOf(key: string, username: string | undefined): string {
    return ownerOf(tenantOf(key), this.#quotas.verifiesUsers() ? username : undefined)
  }

  #chargeTo(session: Session, owner: string): void {
    // A sleeping queue must wake before its owner changes.
    const outbox = session.isQueueAsleep && owner === session.owner ? undefined : session.outbox
    const { subscriptionCount, filterBytes, propertyFilters } = session
    const bytes =
      sessionSize(session.clientId, session.will) +
      subscriptionsSize(subscriptionCount, filterBytes, this.#isClustered) +
      (propertyFilters === undefined ? 0 : matrixSize(filterBytes) + propertyFilters.bytes) +
      (session.retainedFeeds?.bytes ?? 0)
    if (session.keptBytes !== 0 && owner !== session.owner) {
      this.#countInTenant(session, session.owner, -1)
      this.#countInTenant(session, owner, 1)
    }
    const isClean = !session.persistent
    if (bytes !== session.keptBytes || owner !== session.owner || isClean !== session.usesCleanReserve) {
      const ownerText = this.#memory.take(owner, isClean, bytes)
      if (session.keptBytes !== 0) this.#releaseMemory(session)
      session.owner = ownerText
      session.usesCleanReserve = isClean
      session.keptBytes = bytes
    }
    outbox?.chargeTo(this.#queueQuotas, session.owner, isClean)
  }

  #countInTenant({ tenant, subscriptionCount }: Session, owner: string, sessions: 1 | -1): void {
    this.tenantShares.count(tenant, owner, sessions, sessions * subscriptionCount)
  }
}
