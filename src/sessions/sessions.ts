import type { Clock } from '../base/host.ts'
import type { Connection } from '../mqtt/connection.ts'
import type { Slab } from '../base/message/message.ts'
import type { WillPacket } from '../mqtt/packets.ts'
import { Reason } from '../base/message/reason.ts'
import { PagedArray } from '../store/paged-array.ts'
import { QueueEntryPages } from '../store/queue-entry-pages.ts'
import { type Lsn, type RecoveredSession, skipsWaiting, type StateSource, type Store } from '../store/port.ts'
import { type Quota, Quotas } from '../base/quotas/quotas.ts'
import { ReservedQuota } from '../base/quotas/reserved-quota.ts'
import { visitInSteps } from '../base/util/steps.ts'
import { AbandonedSessions } from './abandoned-sessions.ts'
import { Backpressure } from './backpressure.ts'
import { ClusterRoom } from './cluster-room.ts'
import type { Ledger } from './ledger.ts'
import { QueueScheduler } from './queue-scheduler.ts'
import { memoryOfQueue, QueueQuotas } from './queue-limits.ts'
import { longestExpirySeconds, Session } from './session.ts'
import { type RetainedSource, type SessionContext, type SessionEffects, type SessionLimits } from './session-context.ts'
import { SessionCharges } from './session-charges.ts'
import { SessionListeners } from './session-listeners.ts'
import { StoredConditions } from './stored-conditions.ts'
import type { FeedTotals } from './held-traffic.ts'
import { StoredFeeds } from './stored-feeds.ts'
import type { TimingWheel } from './wheel.ts'
import { MessageMemory } from './message-memory.ts'

export interface SessionsOptions extends Pick<SessionContext, 'ledger' | 'slab' | 'store' | 'limits' | 'effects'> {
  readonly clock: Clock
  readonly wheel: TimingWheel
  /** Shared with the store, so that queue entries that it has read are not in memory twice. */
  readonly entryPages?: QueueEntryPages | undefined
  /** The memory limit of the process; Infinity: it is not known. */
  readonly memoryLimitBytes: () => number
  readonly retainedBytes: () => number
  /** The buffer of a large message has lost its last holder. */
  readonly onReleased: (bytes: number) => void
  /** False: all clients are anonymous. */
  readonly verifiesUsers: () => boolean
  readonly isClustered?: boolean
}

/** Interval for trying again to publish wills while `canRouteWills` is false. */
const willRetryMs = 100
/** A whole fleet may have kept wills, for days. */
const keptWillRetryMs = 10_000
const maxRemovedPerTick = 1000
const maxSleepsPerTick = 1000
/** An owner that has no sessions, so those of all users give way to it. */
const memoryGuardOwner = '$memory'

/** All sessions of a broker by client id. Each client id has one session, and each session one connection at most. */
export class Sessions implements SessionContext, Pick<StateSource, 'session' | 'moved'> {
  readonly ledger: Ledger
  readonly slab: Slab
  readonly store: Store
  readonly entryPages: QueueEntryPages
  readonly queued = { bytes: 0 }
  readonly quotas: Quotas
  /** Sessions with their subscriptions and wills, and the offsets in streams. */
  readonly sessionMemory: ReservedQuota
  readonly clusterRoom: ClusterRoom
  /** The queues of clients. */
  readonly queueQuotas: QueueQuotas
  readonly charges: SessionCharges
  readonly abandoned = new AbandonedSessions(this)
  readsLost = false
  readonly listeners = new SessionListeners()
  readonly limits: SessionLimits
  readonly backpressure: Backpressure
  readonly messageMemory: MessageMemory
  readonly effects: SessionEffects
  readonly conditions: StoredConditions
  readonly feeds: StoredFeeds
  readonly feedTotals: FeedTotals = { sessions: 0, heldBytes: 0 }
  readonly now: () => number
  readonly scheduler: QueueScheduler
  readonly #byId = new Map<string, Session>()
  readonly #byNumber = new PagedArray<Session>()
  /** Sessions that are not persistent, and whose will is only in memory because the disk is full. */
  readonly #unrecorded = new Set<Session>()
  /** Offline sessions that may have something to free. */
  readonly #dueToSleep = new Set<Session>()
  readonly wheel: TimingWheel
  /** The session whose messages are being reported as lost, after it was removed. */
  #ending: Session | undefined = undefined
  rulesVersion = 1
  seconds: number
  /** Sessions with a connection. */
  online = 0
  /** Statistics since the start. */
  readonly counts = {
    /** The most that `online` has been. */
    mostOnline: 0,
    /** Sessions that ended because their expiry interval was over. */
    expired: 0,
    /** Connections that were closed because another client connected with the same client id. */
    takenOver: 0,
  }

  constructor(options: SessionsOptions) {
    const { ledger, slab, store, limits, clock, wheel, effects, entryPages = new QueueEntryPages() } = options
    this.entryPages = entryPages
    this.ledger = ledger
    this.slab = slab
    this.store = store
    this.limits = limits
    this.quotas = new Quotas(limits, options.verifiesUsers)
    this.sessionMemory = new ReservedQuota(this.quotas, 'limits.sessionBytes', () => limits.sessionBytes)
    this.clusterRoom = new ClusterRoom(this.sessionQuota)
    const usedByOthers = (): number => this.sessionQuota.used + this.clusterRoom.routeBytes + options.retainedBytes()
    this.queueQuotas = new QueueQuotas(this.quotas, limits, store, options.memoryLimitBytes, usedByOthers)
    this.charges = new SessionCharges(this, options.isClustered === true)
    const { memory, size, disk } = this.queueQuotas
    this.#countSessionsIn(this.sessionQuota, ({ keptBytes }) => keptBytes)
    this.#countSessionsIn(memory, ({ queueContents }) =>
      queueContents === undefined ? 0 : memoryOfQueue(queueContents),
    )
    this.#countSessionsIn(size, ({ queueContents }) => queueContents?.bytes ?? 0)
    this.#countSessionsIn(disk, ({ queueContents }) => queueContents?.storedBytes ?? 0)
    this.now = () => clock.now()
    this.seconds = Math.floor(clock.now() / 1000)
    this.scheduler = new QueueScheduler(clock, wheel, store)
    this.wheel = wheel
    this.messageMemory = new MessageMemory(() => options.memoryLimitBytes() / 8, options.onReleased)
    this.backpressure = new Backpressure(wheel, this.now)
    this.effects = effects
    this.conditions = new StoredConditions(store)
    this.feeds = new StoredFeeds(store)
    store.onProgress(() => {
      // The record of a message may be open now.
      if (this.#unrecorded.size > 0 && !store.full) clock.endOfTurn(this.#recordWills.bind(this))
    })
  }

  #countSessionsIn(quota: Quota, useOf: (session: Session) => number): void {
    quota.visitClients = (visit) =>
      visitInSteps(this.values(), this.size, (session) => visit(session.clientId, useOf(session)))
    this.abandoned.giveWayIn(quota, useOf)
  }

  /** The total of `sessionMemory`. */
  get sessionQuota(): Quota {
    return this.sessionMemory.total
  }

  changed(session: Session): void {
    this.charges.resized(session)
    this.listeners.changed(session.clientId)
  }

  sleepSoon(session: Session): void {
    this.#dueToSleep.add(session)
  }

  tick(): void {
    let left = maxSleepsPerTick
    for (const session of this.#dueToSleep) {
      if (left-- === 0) return
      this.#dueToSleep.delete(session)
      if (!this.abandoned.moving.has(session)) session.sleep()
    }
  }

  /** Whose quotas the session with this key uses. Undefined: there is none. */
  ownerOf(key: string): string | undefined {
    return (this.#ending?.clientId === key ? this.#ending : this.#byId.get(key))?.owner
  }

  /** Why a client cannot have its session and will. A session that does not grow is always accepted. */
  refuseSession(
    key: string,
    username: string | undefined,
    will: WillPacket | undefined,
    isClean: boolean,
  ): string | undefined {
    return this.charges.refuseSession(key, username, will, isClean, this.#byId.get(key))
  }

  /** Writes that a subscription was added, replaced or removed, atomically with its conditions. */
  recordSubscription(session: Session, filter: string): Lsn {
    const { store } = this
    const { number, persistent, subscriptions } = session
    if (number === 0) return 0
    return store.atomically(() => {
      this.conditions.save(session, filter)
      if (!persistent) return 0
      const grant = subscriptions.get(filter)
      return grant === undefined ? store.unsubscribed(number, filter) : store.subscribed(number, filter, grant)
    })
  }

  /** The session with this number in the store. */
  session(number: number): Session | undefined {
    return this.#byNumber.get(number)
  }

  moved(number: number, seq: number, lsn: Lsn): void {
    this.#byNumber.get(number)?.moved(seq, lsn)
  }

  /** Writes the session's data to the store, if it is persistent or has a will. */
  record(session: Session): Lsn {
    if (session.number === 0) {
      if (!session.persistent && session.will === undefined) return 0
      if (!session.persistent && skipsWaiting(this.store)) {
        this.#unrecorded.add(session)
        return 0
      }
      if (!this.#assignNumber(session)) return 0
    }
    return this.store.session(session)
  }

  /** Writes a clean session to the store, so that it can hold the stored backlog of a shared subscription. No record may be open. */
  recordForBacklog(session: Session): void {
    if (session.number === 0 && !skipsWaiting(this.store) && this.#assignNumber(session)) this.store.session(session)
  }

  /** False: the store keeps nothing. */
  #assignNumber(session: Session): boolean {
    session.number = this.store.newSessionNumber()
    if (session.number !== 0) this.#byNumber.set(session.number, session)
    return session.number !== 0
  }

  #recordWills(): void {
    const sessions = [...this.#unrecorded]
    this.#unrecorded.clear()
    for (const session of sessions) this.record(session)
  }

  /** Registers a session that was read from the store. Wills and ends that are overdue follow at the next tick. */
  restore(recovered: RecoveredSession): Session {
    const { number, clientId, epoch, expirySeconds, username, will, endDueMs, willDueMs, subscriptions } = recovered
    const session = new Session(clientId, expirySeconds, this, subscriptions)
    session.number = number
    session.epoch = epoch
    session.username = username
    session.authName = recovered.authName
    session.will = will
    // A computed Infinity would take memory in each session.
    if (endDueMs !== Infinity) session.endDueMs = endDueMs
    if (willDueMs !== Infinity) session.willDueMs = willDueMs
    session.setSince(Math.min(this.now(), recovered.offlineSinceMs ?? Infinity))
    this.#add(session)
    this.#byNumber.set(number, session)
    session.restore(recovered, this.limits.inflightMessages)
    session.copies = session.pending
    this.ledger.copies += session.copies
    if (endDueMs !== Infinity || willDueMs !== Infinity) this.#schedule(session)
    return session
  }

  /** Call it after all sessions and retained messages are restored. */
  completeRestore(retained: RetainedSource): void {
    this.conditions.deleteOrphans()
    for (const [number, progress] of this.feeds.read()) {
      const session = this.session(number)
      if (session === undefined) this.feeds.deleteAll(number, progress)
      else session.resumeRetained(progress, retained)
    }
  }

  get size(): number {
    return this.#byId.size
  }

  get(clientId: string): Session | undefined {
    return this.#byId.get(clientId)
  }

  values(): IterableIterator<Session> {
    return this.#byId.values()
  }

  /**
   * The session for a client that connects: the existing one, or a new one if there is none or `clean` is set. Closes
   * the connection that has the client id [MQTT-3.1.4-3], and handles an overdue will or end first.
   * @returns `ended`: the lsn of the record that ends the previous session, if `clean` has ended one
   */
  open(clientId: string, clean: boolean, expirySeconds: number): { session: Session; present: boolean; ended: Lsn } {
    const before = this.#byId.get(clientId)
    if (before?.connection) this.#close(before.connection)
    const known = before && this.#unexpired(clientId)
    if (known && !clean) {
      known.endDueMs = known.willDueMs = Infinity
      this.wheel.cancel(known)
      // The will is not published when the client reconnects before its delay is over [MQTT-3.1.3-9].
      known.will = undefined
      known.setExpiry(expirySeconds)
      return { session: known, present: true, ended: 0 }
    }
    const ended = known ? this.end(known) : 0
    const session = new Session(clientId, expirySeconds, this)
    this.#add(session)
    return { session, present: false, ended }
  }

  /** Disconnects the client of a session that another node has taken over. */
  closeFor(node: string, { connection }: Session): void {
    if (connection === undefined) return
    this.effects.takenOver(connection, node)
    this.#close(connection)
  }

  #close(holder: Connection<Session>): void {
    this.counts.takenOver++
    holder.close(Reason.sessionTakenOver, 'another client connected with this client ID')
  }

  attach(session: Session, connection: Connection<Session>): void {
    if (++this.online > this.counts.mostOnline) this.counts.mostOnline = this.online
    session.closeMemoryAccount()
    session.connection = connection
    session.wakeSubscriptions()
    this.charges.charge(session)
    this.listeners.changed(session.clientId)
    session.setSince(this.now())
    if (session.tenant === undefined) return
    session.tenant.connections++
    connection.output.traffic = session.tenant.traffic
  }

  /**
   * Prepares a session for a handover to another node: closes its connection, handles an overdue will or end, and stops
   * its timers. Undefined when no session is left to hand over.
   */
  startHandover(clientId: string, clean: boolean, to: string): Session | undefined {
    const held = this.#byId.get(clientId)
    if (held) this.closeFor(to, held)
    const known = this.#unexpired(clientId)
    if (known && clean) this.end(known)
    if (known === undefined || clean) return undefined
    this.pauseTimers(known)
    return known
  }

  /** Neither the will nor the end of the session is due until `resumeTimers`. */
  pauseTimers(session: Session): void {
    this.abandoned.moving.add(session)
    this.wheel.cancel(session)
  }

  /** Starts the timers again. What is overdue follows at the next tick. */
  resumeTimers(session: Session): void {
    this.abandoned.moving.delete(session)
    this.#schedule(session)
    session.sleepSoon()
  }

  /**
   * Call it while memory is short. The memory guard then refuses clients before a total is asked, which a store that was filled with a
   * higher limit would cause for ever.
   */
  removeAbandonedAboveLimit(): void {
    const quota = this.sessionQuota
    for (let count = 0; count < maxRemovedPerTick && quota.used > quota.limit; count++)
      if (!quota.makeRoom(memoryGuardOwner, 0)) return
  }

  /** For `AbandonedSessions`. A message may be on its way to the session now, so the session ends at the next tick. */
  removeAbandoned(session: Session, key: string): void {
    this.charges.release(session)
    session.endDueMs = this.now()
    this.#schedule(session)
    this.ledger.abandonedSessions++
    this.listeners.onAbandoned(session, key)
  }

  /** Registers a session that another node has handed over. It is offline until its client is accepted. */
  importSession(session: Session): Lsn {
    this.#add(session)
    if (session.number !== 0) this.#byNumber.set(session.number, session)
    this.resumeTimers(session)
    const expiry = session.outbox?.nextExpiry ?? 0
    if (expiry !== 0) this.scheduler.scheduleExpiry(session, expiry)
    return this.store.atomically(() => {
      this.conditions.saveAll(session)
      return this.record(session)
    })
  }

  /**
   * Removes a session that another node has taken over; see `Outbox.handOver`. Its will is not published, as the
   * session continues there.
   * @returns the lsn of the record that ends it here
   */
  handOver(session: Session, from: number): Lsn {
    session.will = undefined
    this.#remove(session)
    session.handOver(from, (message, options, filter) => this.effects.redeliver(message, options, filter, session))
    return this.#recordEnd(session)
  }

  /** The session's connection is closed. `withWill`: false after a DISCONNECT that discards the will. */
  detach(session: Session, withWill: boolean): void {
    session.connection = undefined
    session.closeMemoryAccount()
    session.retainedFeeds?.disconnected()
    if (!withWill) session.will = undefined
    this.changed(session)
    session.setSince(this.now())
    this.online--
    if (session.tenant !== undefined) session.tenant.connections--
    this.backpressure.release(session)
    const defersWill = session.will !== undefined && this.effects.defersWill?.(session) === true
    if (session.expirySeconds === 0 && !defersWill) return void this.end(session)
    const nowMs = this.now()
    session.endDueMs = nowMs + session.expirySeconds * 1000
    if (session.will === undefined) session.willDueMs = Infinity
    else if (session.will.delaySeconds === 0 && !defersWill) this.#fireWill(session)
    else session.willDueMs = nowMs + session.will.delaySeconds * 1000
    this.record(session)
    this.#schedule(session)
    session.sleepSoon()
  }

  /** The session's will is due, and waits for the next tick or for `canRouteWills`. */
  hasDueWill(session: Session): boolean {
    const { will, willDueMs, endDueMs } = session
    return will !== undefined && Math.min(willDueMs, endDueMs) <= this.now() && !this.effects.keepsWill?.(session)
  }

  /** The session is offline, and its will must wait for `canRouteWills`. So must the end of the session, which publishes it. */
  holdsWill(session: Session): boolean {
    return session.will !== undefined && !session.online && !this.effects.canRouteWills(session)
  }

  timerDue(session: Session, nowMs: number): void {
    // Until wills can be routed, the will stays in the store.
    if (session.will !== undefined && !this.effects.canRouteWills(session))
      this.wheel.schedule(session, nowMs + willRetryMs)
    else if (this.effects.keepsWill?.(session)) this.wheel.schedule(session, nowMs + keptWillRetryMs)
    else this.due(session, nowMs)
  }

  /** Publishes the will or ends the session, if its time has come. */
  due(session: Session, nowMs: number): void {
    if (session.connection) return
    if (session.endDueMs <= nowMs) {
      // An abandoned session that was removed is no longer charged.
      if (session.keptBytes !== 0) this.counts.expired++
      return void this.end(session)
    }
    if (session.willDueMs <= nowMs) {
      this.#fireWill(session)
      this.record(session)
    }
    this.#schedule(session)
  }

  /**
   * Ends an offline session and publishes its will, if that is not done yet [MQTT-3.1.2-8]. Gives the lsn of the
   * record.
   */
  end(session: Session): Lsn {
    this.listeners.onEnd(session)
    this.#remove(session)
    this.#fireWill(session)
    this.#ending = session
    session.end((message, options, filter) => this.effects.redeliver(message, options, filter, session))
    this.#ending = undefined
    // This record comes last: after a crash before it, the session is restored and ends again.
    return this.#recordEnd(session)
  }

  /** The session of a client id, after an overdue will or end has been handled. */
  #unexpired(clientId: string): Session | undefined {
    const session = this.#byId.get(clientId)
    if (session) this.due(session, this.now())
    return this.#byId.get(clientId)
  }

  #recordEnd(session: Session): Lsn {
    if (session.number === 0) return 0
    this.#byNumber.delete(session.number)
    return this.store.atomically(() => {
      this.conditions.deleteAll(session)
      return this.store.ended(session.number)
    })
  }

  #add(session: Session): void {
    this.#byId.set(session.clientId, session)
    this.charges.charge(session)
    this.listeners.changed(session.clientId)
    const tenant = this.effects.joinTenant(session.clientId)
    if (tenant !== undefined) this.charges.joinTenant(session, tenant)
  }

  #remove(session: Session): void {
    this.#byId.delete(session.clientId)
    this.#unrecorded.delete(session)
    this.charges.release(session)
    this.changed(session)
    this.wheel.cancel(session)
    this.scheduler.cancelExpiry(session)
    this.effects.sessionEnded(session)
    if (session.tenant !== undefined) this.effects.leaveTenant(session.tenant)
  }

  #fireWill(session: Session): void {
    const will = session.will
    session.will = undefined
    session.willDueMs = Infinity
    if (will === undefined) return
    this.charges.resized(session)
    this.effects.publishWill(session, will)
  }

  #schedule(session: Session): void {
    // A timer for 136 years would only take memory.
    const endsNever = session.endDueMs - this.now() > (longestExpirySeconds / 2) * 1000
    if (!endsNever || session.willDueMs !== Infinity)
      this.wheel.schedule(session, Math.min(session.endDueMs, session.willDueMs))
    else if (session.dueMs !== Infinity) this.wheel.cancel(session)
  }
}
