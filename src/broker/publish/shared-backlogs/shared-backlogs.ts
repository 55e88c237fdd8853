import type { BrokerServices } from '../../../clients/broker-services.ts'
import type { Session } from '../../../sessions/session.ts'
import { Timer } from '../../../sessions/wheel.ts'
import { backOff } from '../../../base/util/back-off.ts'
import type { MessageRouter } from '../message-router.ts'
import { SharedBacklog, type SharedCopy } from './shared-backlog.ts'
import { ConnectedMembers, type Member, type MemberParts, type RemoteRoom } from './members.ts'

type BacklogParts = MemberParts & Pick<BrokerServices, 'sessions'>

/** A member that returns within this time gets its unacknowledged messages itself. */
const awayMs = 60_000
/** Permissions can change without an event, so a message that no member may get is offered again after this time. */
const refusedMs = 60_000
/** The longest time between two attempts while members are busy, the disk is full, or a session is being handed over. */
const busyMs = 1000
/** Limits of one turn of the event loop. The moved messages must fit into one frame of the log. */
const perTurn = { ms: 4, steps: 32, bytes: 256 * 1024 }
/** Messages that one step offers. */
const perStep = 256

/** An offline session with messages of shared subscriptions. */
interface Source {
  readonly backlog: SharedBacklog
  readonly groups: Set<Group>
  /** Offers the deferred messages again. */
  readonly timer: Timer
}

/** A shared subscription for which offline sessions have messages. */
interface Group {
  readonly name: string
  /** The sources that have messages to offer, in the order of their turns. */
  readonly sources: Set<Source>
  /** The sources whose messages cannot move at present. */
  readonly deferred: Set<Source>
  /** Runs while the connected members have no room. */
  readonly timer: Timer
  retries: number
  remote: RemoteRoom | 'asked' | undefined
}

/** The members of a shared subscription with a hash strategy that are away, and whose messages wait for them. */
export interface OfflineOwners {
  /** `$share/group/filter`. */
  readonly group: string
  readonly sessions: readonly Session[]
}

/** Events wait for the next tick, which handles many of them together. A move that is under way continues at the end of the turn. */
type Start = 'tick' | 'turn'

/** Why a step has ended. `next`: it can continue with any source. `disk`: a record must be read first. */
type StepEnd = 'next' | 'disk' | 'full'

/**
 * Moves the messages of shared subscriptions from the queues of offline members to connected members, as fast as these take them.
 *
 *   a member disconnects or is restored ─▶ has it such messages? ─▶ group ─┬─ no member is connected ─▶ waits for an event
 *   a member connects or subscribes, on any node ───────────────────▶      ├─ the members are busy ───▶ waits for a timer
 *                                                                          └─ moves some, and waits until that is durable
 *
 * A message enters its new queue and leaves the old one in the same frame of the log, so a crash neither loses nor doubles it.
 */
export class SharedBacklogs {
  readonly #parts: BacklogParts
  readonly #router: MessageRouter
  readonly #members: ConnectedMembers
  readonly #startedMs: number
  /** By the key of the session. */
  readonly #sources = new Map<string, Source>()
  readonly #groups = new Map<string, Group>()
  /** Sessions that have gone offline, or have connected or subscribed, and are not looked at yet. */
  readonly #changed = new Set<Session>()
  readonly #ready = new Set<Group>()
  readonly #timer = new Timer(() => this.#run())
  #state: 'idle' | 'running' | 'stopped' = 'idle'
  /** The backlog whose next record is to be read from the disk, and the work that needs it. */
  #fetching: { readonly backlog: SharedBacklog; readonly resume: () => void } | undefined = undefined
  #movedBytes = 0

  constructor(parts: BacklogParts, router: MessageRouter) {
    this.#parts = parts
    this.#router = router
    this.#members = new ConnectedMembers(parts)
    this.#startedMs = parts.clock.now()
    parts.sessions.listeners.onChange((key) => this.#sessionChanged(key))
    parts.sessions.listeners.sharedQueued = (key, group) => this.#queued(key, group)
    parts.cluster.sharedMembers.onChange((name) => this.#membersChanged(name))
  }

  stop(): void {
    this.#state = 'stopped'
  }

  *offlineOwners(): Generator<OfflineOwners> {
    const nowMs = this.#parts.clock.now()
    for (const { name, sources, deferred } of this.#groups.values()) {
      if (!this.#members.isHashed(name)) continue
      const sessions = [...new Set([...sources, ...deferred])]
        .map(({ backlog }) => backlog.session)
        .filter((session) => session.subscriptions.has(name) && session.pending > 0 && nowMs >= this.#awayAtMs(session))
      if (sessions.length > 0) yield { group: name, sessions }
    }
  }

  /** After a restart, the member needs time to return, however long it has been away. `sinceSeconds` is rounded down. */
  #awayAtMs({ sinceSeconds }: Session): number {
    return Math.max((sinceSeconds + 1) * 1000, this.#startedMs) + awayMs
  }

  // ── events ─────────────────────────────────────────────────────────────────────────────────────────────────────

  #sessionChanged(key: string): void {
    const source = this.#sources.get(key)
    if (source !== undefined) this.#forget(source)
    const session = this.#parts.sessions.get(key)
    // A sleeping queue has no messages of shared subscriptions.
    if (session === undefined || session.isQueueAsleep) return
    if (session.online ? this.#groups.size === 0 : !session.persistent || session.outbox === undefined) return
    this.#changed.add(session)
    this.#runSoon()
  }

  #queued(key: string, name: string): void {
    const source = this.#sources.get(key)
    if (source === undefined) this.#sessionChanged(key)
    else this.#add(source, name)
  }

  #membersChanged(name: string): void {
    const group = this.#groups.get(name)
    if (group === undefined) return
    for (const source of group.deferred) this.#retry(source, group)
    group.retries = 0
    this.#wake(group)
  }

  #add(source: Source, name: string): void {
    const group = this.#groups.get(name) ?? this.#newGroup(name)
    if (group.sources.has(source)) return
    source.groups.add(group)
    // A group with other sources is ready, or waits for its members.
    if (group.sources.add(source).size === 1) this.#wake(group)
  }

  #newGroup(name: string): Group {
    const timer = new Timer(() => this.#wake(group, 'turn'))
    const group: Group = { name, sources: new Set(), deferred: new Set(), timer, retries: 0, remote: undefined }
    this.#groups.set(name, group)
    return group
  }

  #defer(source: Source, group: Group, untilMs: number): void {
    group.deferred.add(source)
    if (untilMs < source.timer.dueMs) this.#parts.wheel.schedule(source.timer, untilMs)
  }

  #retry(source: Source, group: Group): void {
    if (!group.deferred.delete(source)) return
    source.backlog.retry(group.name)
    this.#add(source, group.name)
  }

  #forget(source: Source): void {
    this.#sources.delete(source.backlog.session.clientId)
    this.#parts.wheel.cancel(source.timer)
    for (const group of source.groups) this.#remove(source, group)
  }

  #remove(source: Source, group: Group): void {
    source.groups.delete(group)
    group.sources.delete(source)
    group.deferred.delete(source)
    if (group.sources.size + group.deferred.size > 0) return
    this.#groups.delete(group.name)
    this.#ready.delete(group)
    this.#parts.wheel.cancel(group.timer)
  }

  #wake(group: Group, when: Start = 'tick'): void {
    if (group.sources.size === 0) return
    this.#ready.add(group)
    this.#runSoon(when)
  }

  // ── turns ──────────────────────────────────────────────────────────────────────────────────────────────────────

  #runSoon(when: Start = 'tick'): void {
    if (this.#state !== 'idle') return
    this.#state = 'running'
    const { wheel, clock } = this.#parts
    if (when === 'tick') wheel.schedule(this.#timer, clock.now())
    else clock.endOfTurn(() => this.#run())
  }

  /** @param resume uses a record that has just been read. It comes first, because a large record does not stay in memory */
  #run(resume?: () => void): void {
    if (this.#state === 'stopped') return
    const { store, clock, wheel } = this.#parts
    // A node that may have been replaced must leave its sessions as they are in its copy.
    if (store.full || store.replica?.mayFailOver === true) return wheel.schedule(this.#timer, clock.now() + busyMs)
    const lsn = store.atomically(() => {
      this.#takeSteps(resume)
      // Otherwise the store would record the removals in a later frame.
      return this.#movedBytes > 0 ? store.sync() : 0
    })
    const fetching = this.#fetching
    this.#fetching = undefined
    if (this.#changed.size + this.#ready.size === 0) return void (this.#state = 'idle')
    store.whenDurable(lsn, () => {
      if (this.#state === 'stopped') return
      if (fetching === undefined) clock.endOfTurn(() => this.#run())
      else fetching.backlog.fetch(() => this.#run(fetching.resume))
    })
  }

  #takeSteps(resume: (() => void) | undefined): void {
    const { clock } = this.#parts
    const untilMs = clock.now() + perTurn.ms
    const isOver = (): boolean =>
      this.#fetching !== undefined || this.#movedBytes >= perTurn.bytes || clock.now() >= untilMs
    this.#movedBytes = 0
    resume?.()
    for (const session of this.#changed) {
      if (isOver()) return
      this.#lookAt(session)
    }
    let steps = 0
    for (const group of this.#ready) {
      if (isOver()) return
      this.#step(group)
      if (++steps >= perTurn.steps) return
    }
  }

  #lookAt(session: Session): void {
    this.#changed.delete(session)
    if (this.#parts.sessions.get(session.clientId) !== session) return
    if (session.online) this.#wakeGroupsOf(session)
    else this.#examine(session)
  }

  #wakeGroupsOf({ subscriptions }: Session): void {
    const names = subscriptions.size < this.#groups.size ? subscriptions.keys() : this.#groups.keys()
    for (const name of names) if (subscriptions.has(name)) this.#membersChanged(name)
  }

  /** Reads the queue of an offline session up to its first messages of shared subscriptions. */
  #examine(session: Session): void {
    const { outbox, clientId, subscriptions } = session
    if (outbox === undefined || outbox.head === outbox.next) return
    const source = this.#sources.get(clientId) ?? this.#newSource(new SharedBacklog(session, outbox, this.#parts.store))
    const { backlog, groups } = source
    this.#scan(source)
    if (backlog.isScanned) {
      if (groups.size === 0) this.#forget(source)
    } else if (groups.size > 0) {
      for (const filter of subscriptions.keys()) if (filter.startsWith('$share/')) this.#add(source, filter)
    } else {
      this.#changed.add(session)
      if (backlog.missingLsn !== 0) this.#fetching = { backlog, resume: () => this.#lookAt(session) }
    }
  }

  #newSource(backlog: SharedBacklog): Source {
    const timer = new Timer(() => source.groups.forEach((group) => this.#retry(source, group)))
    const source: Source = { backlog, groups: new Set(), timer }
    this.#sources.set(backlog.session.clientId, source)
    return source
  }

  /** The queue can also have messages of shared subscriptions that the session has left. */
  #scan(source: Source): void {
    source.backlog.scan((name) => this.#add(source, name))
  }

  // ── moves ──────────────────────────────────────────────────────────────────────────────────────────────────────

  /** Offers some messages of the group's next source to the connected members. */
  #step(group: Group): void {
    const { cluster, clock, wheel } = this.#parts
    this.#ready.delete(group)
    const [source] = group.sources
    if (source === undefined || group.remote === 'asked') return
    const members = this.#members.of(group.name)
    const nodes = cluster.sharedMembers.nodesOf(group.name)
    if (members.length + nodes.length === 0) return
    const { backlog } = source
    // With a hash strategy, a member keeps its messages, so that they stay in order. A reload can change the strategy.
    const isOwner = this.#members.isHashed(group.name) && backlog.session.subscriptions.has(group.name)
    if (isOwner || !cluster.handover.isSettled(backlog.session)) {
      group.sources.delete(source)
      this.#defer(source, group, clock.now() + (isOwner ? refusedMs : busyMs))
      return this.#wake(group)
    }
    if (backlog.nextOf(group.name).length < perStep) this.#scan(source)
    const room = group.remote !== undefined && clock.now() < group.remote.validUntilMs ? group.remote : undefined
    const count = backlog.nextOf(group.name).length
    const end = count === 0 && backlog.missingLsn !== 0 ? 'disk' : this.#offer(source, group, members, nodes, room)
    const hasAdvanced = backlog.nextOf(group.name).length < count
    if (hasAdvanced) group.retries = 0
    if (end === 'disk') this.#fetching = { backlog, resume: () => this.#step(group) }
    else group.remote = undefined
    if (end === 'next' || (end === 'full' && hasAdvanced)) this.#rotate(source, group)
    if (end !== 'full' || hasAdvanced) this.#wake(group)
    else if (nodes.length > 0 && room === undefined) this.#ask(backlog, group, nodes)
    else wheel.schedule(group.timer, clock.now() + backOff(1, busyMs, group.retries++ * 2))
  }

  /** The sources take turns, so that the messages leave the log in about the order in which they have entered it. */
  #rotate(source: Source, group: Group): void {
    const { backlog } = source
    group.sources.delete(source)
    if (backlog.nextOf(group.name).length > 0 || !backlog.isScanned) group.sources.add(source)
    else if (!group.deferred.has(source)) this.#remove(source, group)
  }

  #offer(
    source: Source,
    group: Group,
    members: readonly Member[],
    nodes: readonly string[],
    room: RemoteRoom | undefined,
  ): StepEnd {
    const { backlog } = source
    const nowMs = this.#parts.clock.now()
    const awayAtMs = this.#awayAtMs(backlog.session)
    const next = backlog.nextOf(group.name)
    const deferred: number[] = []
    const defer = (seq: number, untilMs: number): void => {
      deferred.push(seq)
      this.#defer(source, group, untilMs)
    }
    const offerOne = (seq: number): StepEnd => {
      if (!backlog.isMovable(seq)) return 'next'
      if (nowMs < awayAtMs && backlog.mayBeSent(seq)) {
        defer(seq, awayAtMs)
        return 'next'
      }
      const copy = backlog.read(seq)
      if (copy === undefined) return 'disk'
      // An expired message must not be delivered to another member [MQTT-3.3.2-5].
      if (copy.message.expiresAtMs <= nowMs) return 'next'
      const member = this.#members.pick(members, copy)
      const to = typeof member === 'string' ? room?.take(copy) : member
      if (to !== undefined) return this.#move(backlog, seq, copy, to) ? 'next' : 'full'
      if (member === 'full' || (nodes.length > 0 && room?.refuses(copy) !== true)) return 'full'
      defer(seq, nowMs + refusedMs)
      return 'next'
    }
    let end: StepEnd = 'next'
    let count = 0
    while (end === 'next' && count < next.length && count < perStep && this.#movedBytes < perTurn.bytes) {
      end = offerOne(next[count]!)
      if (end === 'next') count++
    }
    backlog.advance(group.name, count, deferred)
    return end
  }

  /** @param to a member on this node, or another node. @returns false if that node cannot take the message */
  #move({ session, outbox }: SharedBacklog, seq: number, copy: SharedCopy, to: Member | string): boolean {
    const { store, cluster } = this.#parts
    const { message, group, isStored } = copy
    // The listener of the publisher is not known any more, so a stored message gets the highest durability.
    const durability = isStored ? store.highestDurability : 'memory'
    message.persistent = isStored
    // Another node selects a member again, and a clean session stores only such messages.
    if (typeof to === 'string' || !to.subscriber.persistent) message.origin = { ...message.origin, isBacklog: true }
    if (typeof to !== 'string') this.#router.deliverMoved(message, to, durability)
    else if (!cluster.sharedMembers.move(to, message, durability, group!)) return false
    outbox.takeOut(seq, message)
    session.copies--
    this.#movedBytes += message.bytes
    return true
  }

  /** Asks the other nodes about the topics of the next messages that are in memory. */
  #ask(backlog: SharedBacklog, group: Group, nodes: readonly string[]): void {
    const topics = new Set<string>()
    let chars = 0
    for (const seq of backlog.nextOf(group.name).slice(0, perStep)) {
      const name = backlog.isMovable(seq) ? backlog.read(seq)?.message.topic.name : undefined
      if (name === undefined || topics.has(name)) continue
      topics.add(name)
      if ((chars += name.length) >= perTurn.bytes / 4) break
    }
    group.remote = 'asked'
    this.#members.ask(nodes, group.name, [...topics], (room) => {
      group.remote = room
      this.#wake(group, 'turn')
    })
  }
}
