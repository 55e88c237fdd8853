import { assert } from '../../message/reason.ts'
import type { Message } from '../../message/message.ts'
import { backOff } from '../../util/back-off.ts'
import { type Attachment, type AttachRequest, type Consumer, type Detached, Outcome } from '../consumer.ts'
import type { Redelivery, Strategy } from '../definition.ts'
import type { Quota, Share } from '../../store/quotas.ts'
import { type LogContext, type MessageLog, sizeOf } from '../log/message-log.ts'
import { stepShift, stepsPerRun } from '../../util/tasks.ts'
import { type DiscardReason, failureTexts, type LastFailure, lastFailure } from './failure.ts'
import { type KeyQueue, KeyQueues } from './key-queues.ts'
import type { Lane, OpenMessage } from './lane.ts'
import { Member } from './member.ts'
import { Members } from './members.ts'
import type { LogEntry } from '../log/tail.ts'
import { isBacklogged, type Store } from '../../store/port.ts'
import { largeMessageBytes } from '../../sessions/message-memory.ts'

/** What differs between a queue, a consumer group and a single reader. */
export interface DispatchPolicy {
  readonly strategy: Strategy
  /** Most messages of one key that are in flight. */
  readonly keyPrefetch: number
  /** Undefined: there is no deadline, and a message that fails is skipped. */
  readonly redelivery: Redelivery | undefined
  /** Before this offset, messages with `copyNote` are skipped. */
  readonly copiesEnd?: number | undefined
  keyOf(message: Message): string
  /** Messages before this offset may be delivered. */
  endOf(log: MessageLog): number
  /** The message as consumers get it. */
  present(entry: LogEntry, failures: number): Message
  /** Default: by the expiry of the message. */
  isExpired?(lane: Lane, entry: LogEntry, nowMs: number): boolean
  acknowledged(open: OpenMessage): void
  discarded(open: OpenMessage, message: Message, why: DiscardReason, last: LastFailure | undefined): void
  /** Calls `then` when all acknowledgements so far are durable. */
  whenRecorded(then: () => void): void
  /** Called after each run. */
  dispatched(): void
}

export interface DispatchContext extends LogContext {
  /** The open messages of the queues, groups and readers that clients have created. */
  readonly openMessages: Quota
}

/** Without space in its share, a dispatcher may have so many open messages, and one for each member. */
const minOpen = 2
/** With so many messages that wait for a retry or for their key, no new ones are read. */
const maxHeld = 10_000
/** A message that no consumer may get is offered again after this time, because permissions can change. */
const setAsideSeconds = 10
/** A member that was overdue gets messages again when it has not answered a stale one for this time. */
const catchUpMs = 1000
/** With so many waiting messages for each member, a member may get more than it has shown to take. */
const backlogPerMember = 10

/**
 * Gives the messages of logs to competing consumers.
 *
 *   log ──▶ waiting ──deliver──▶ in flight ──acknowledged──▶ completed
 *              ▲                    │ refused, deadline, connection lost
 *              └── after a delay ───┴── after `maxDeliveries` ──▶ discarded
 *
 * A failure counts only against a message that can have caused it. All others return without a delay.
 */
export class Dispatcher {
  readonly members = new Members()
  /** The members, and those that have unsubscribed and may still answer. */
  readonly attached = new Set<Member>()
  /** Schedules a run. */
  readonly wake: () => void
  inFlight = 0
  inFlightBytes = 0
  /** Since the start of the broker. */
  acknowledged = 0
  redelivered = 0
  readonly #policy: DispatchPolicy
  readonly #clock: LogContext['clock']
  readonly #store: Store
  readonly #keyQueues = new KeyQueues()
  /** Messages without a key queue whose delay is over. */
  readonly #due = new Set<OpenMessage>()
  /** Messages that have failed too often, with their last failure. */
  readonly #exhausted = new Map<OpenMessage, LastFailure>()
  /** Messages that no member can get. During their delay, later messages of their key pass them. */
  readonly #setAside = new Set<OpenMessage>()
  readonly #quota: Quota
  #share: Share | undefined = undefined
  #open = 0
  /** No delay ends before this time. */
  #nextDueMs = Infinity
  // State of the current run.
  #nowMs = 0
  #steps = 0

  /** @param lanes the first one has the highest priority */
  constructor(
    readonly lanes: Lane[],
    policy: DispatchPolicy,
    { clock, queues, tasks, openMessages }: DispatchContext,
  ) {
    this.#policy = policy
    this.#clock = clock
    this.#store = queues.store
    this.#quota = openMessages
    this.wake = tasks.create(() => this.#run())
  }

  attach(consumer: Consumer, request: AttachRequest): Attachment {
    const member = new Member(consumer, request)
    this.#updateWindow(member, this.#clock.now())
    this.members.add(member)
    this.attached.add(member)
    this.#offerSetAside()
    this.#membersChanged()
    const cancel = (): void => {
      if (this.members.remove(member)) this.#membersChanged()
    }
    return {
      wake: this.wake,
      settle: (ticket, outcome, confirmed, error) => {
        const isAccepted = this.#settle(member, ticket as OpenMessage, outcome, error)
        if (confirmed !== undefined) this.#confirm(isAccepted, confirmed)
      },
      extend: (seconds) => this.#extend(member, seconds),
      setBehind: (isBehind) => {
        member.hasProgressed ||= member.isBehind && !isBehind
        member.isBehind = isBehind
      },
      cancel,
      close: (hasCrashed = false) => {
        cancel()
        this.attached.delete(member)
        if (this.#policy.redelivery !== undefined) this.#left(member, hasCrashed)
      },
    }
  }

  /** Counts the open messages in the share of an owner. Undefined: in none, which a removed dispatcher needs. */
  chargeTo(owner: string | undefined): void {
    if (this.#share !== undefined) this.#quota.release(this.#share.owner, this.#open)
    this.#share = owner === undefined ? undefined : this.#quota.take(owner, this.#open)
  }

  /** Detaches all consumers. */
  stop(why: Detached): void {
    this.closeAll()
    for (const member of [...this.members.all]) {
      this.members.remove(member)
      member.consumer.detached(why)
    }
  }

  select(test: (open: OpenMessage) => boolean): OpenMessage[] {
    return this.lanes.flatMap((lane) => lane.select(test))
  }

  /** The message is not delivered again, and an acknowledgement for it has no effect. */
  close(open: OpenMessage): void {
    if (open.member !== undefined) open.member.stale++
    this.#complete(open)
  }

  /** Also forgets the failures of messages that were not read since the start. */
  closeAll(): void {
    for (const open of this.select(() => true)) this.close(open)
    for (const { counts } of this.lanes) counts?.clear()
  }

  /** Reads the failure counts again, after they were copied from another node. */
  restoreFailures(): void {
    for (const { counts } of this.lanes) counts?.restore()
  }

  /** Records the failure counts. */
  save(): void {
    for (const { counts } of this.lanes) counts?.save()
  }

  /** Checks deadlines, and ends delays. */
  tick(nowMs: number): void {
    const { redelivery } = this.#policy
    if (redelivery === undefined) return
    for (const member of this.attached) this.#check(member, nowMs, redelivery)
    if (this.attached.size === 0 && this.#share !== undefined) for (const lane of this.lanes) this.#rewind(lane)
    this.save()
    if (this.#exhausted.size > 0) this.wake()
    if (nowMs < this.#nextDueMs) return
    this.#nextDueMs = Infinity
    for (const open of this.select(({ member, dueMs }) => member === undefined && dueMs !== 0))
      if (open.dueMs > nowMs) this.#setDue(open, open.dueMs)
      else this.#resume(open)
  }

  // ── delivery ───────────────────────────────────────────────────────────────────────────────────────────────────

  #run(): void {
    this.#nowMs = Math.floor(this.#clock.now())
    this.#steps = stepsPerRun
    // Each part returns false when it must wait for the disk or has no steps left.
    if (this.#discardExhausted() && this.#deliverDue()) this.#deliverByPriority()
    if (this.#steps <= 0) this.wake()
    this.#policy.dispatched()
  }

  #discardExhausted(): boolean {
    for (const open of this.#exhausted.keys()) {
      // Each group writes a dead letter of its own. The next tick continues.
      if (open.bytes >= largeMessageBytes && isBacklogged(this.#store)) return false
      const entry = this.#read(open)
      if (!open.isOpen) continue
      if (entry === undefined) return false
      // `maxDeliveries` was raised.
      this.#exhausted.delete(open)
    }
    return true
  }

  /** While a suspect waits, no member gets more, so that one of them becomes empty. */
  #deliverDue(): boolean {
    for (const open of this.#due) {
      const member = this.#pick(open)
      // A message that only some members can get must not stop the others.
      if (member === undefined && open.refusers !== undefined) continue
      const entry = this.#read(open)
      if (!open.isOpen) continue
      if (entry === undefined || member === undefined) return false
      this.#due.delete(open)
      this.#send(open, entry, member)
    }
    return true
  }

  /** The messages that wait for their keys go on even if a higher lane cannot, because they may take up its space. */
  #deliverByPriority(): void {
    let takesNew = true
    for (const lane of this.lanes) {
      if (!this.#deliverKeyQueues(lane)) return
      takesNew &&= this.#deliverNew(lane)
    }
  }

  #deliverKeyQueues({ priority }: Lane): boolean {
    for (const keyQueue of this.#keyQueues.take(priority))
      for (let open = keyQueue.first; open !== undefined; open = keyQueue.first) {
        if (open.lane.priority < priority && !open.isSuspect) {
          this.#keyQueues.activate(keyQueue)
          break
        }
        const member = this.#memberFor(keyQueue, open)
        if (member === undefined) break
        const entry = this.#read(open)
        if (!open.isOpen) continue
        if (entry === undefined) {
          this.#keyQueues.activate(keyQueue)
          return false
        }
        keyQueue.shift()
        this.#send(open, entry, member)
      }
    return true
  }

  #deliverNew(lane: Lane): boolean {
    const { log } = lane
    const { strategy, copiesEnd = 0 } = this.#policy
    const end = this.#policy.endOf(log)
    const maxOpen = lane.cursor < end ? this.#maxOpen() : 0
    while (lane.cursor < end && (lane.cursor = log.seek(lane.cursor)) < end) {
      // Waiting messages of other priorities leave it some space.
      const isFull = this.#open - this.inFlight >= maxHeld && lane.size >= maxHeld / this.lanes.length
      if (this.#steps-- <= 0 || isFull || this.#open >= maxOpen) return false
      const member = this.#pick(undefined)
      const mayBeCopy = lane.cursor < copiesEnd
      if (member?.consumer.takesRuns === true && !mayBeCopy && this.#sendRun(lane, end, member)) continue
      const entry = member && log.read(lane.cursor)
      if (entry === undefined) return false
      const { message } = entry
      if (mayBeCopy && message.origin.isKafkaCopy) {
        lane.cursor++
        continue
      }
      const bytes = sizeOf(message)
      // A member without space is no longer ready, so another one is picked.
      if (!member!.hasSpaceFor(bytes)) continue
      const open = lane.open(bytes)
      this.#open++
      this.#share?.add(1)
      if (this.#isExpired(lane, entry)) this.#discard(open, message, 'expired')
      else if (strategy === 'key') this.#addToKeyQueue(open, entry, this.#policy.keyOf(message))
      else if (strategy === 'single-active') this.#addToKeyQueue(open, entry, '')
      else this.#send(open, entry, member!)
    }
    return true
  }

  /** Half of what the other dispatchers of its owner leave, so that one which is stuck does not stop them. */
  #maxOpen(): number {
    if (this.#share === undefined) return Infinity
    const { limit, used } = this.#share
    return Math.max((limit - used + this.#open) / 2, minOpen + this.attached.size)
  }

  /** When space is short, forgets the newest waiting messages. They are read again for the next member. */
  #rewind(lane: Lane): void {
    while (this.#open > 0 && this.#quota.used > this.#quota.limit / 4) {
      const open = lane.beforeCursor
      if (open === undefined || open.failures > 0 || open.isSuspect) return
      this.close(open)
      open.keyQueue?.trim()
      lane.cursor = open.offset
    }
  }

  #sendRun(lane: Lane, end: number, { consumer }: Member): boolean {
    const run = lane.log.runAt(lane.cursor, end)
    if (run === undefined || !consumer.takeRun!(run)) return false
    lane.cursor = run.end
    this.acknowledged += run.count
    this.#steps -= run.packets.length >> stepShift
    return true
  }

  #addToKeyQueue(open: OpenMessage, entry: LogEntry, key: string): void {
    const keyQueue = (open.keyQueue = this.#keyQueues.open(key))
    keyQueue.push(open)
    const member = keyQueue.first === open ? this.#memberFor(keyQueue, open) : undefined
    if (member === undefined) return
    keyQueue.shift()
    this.#send(open, entry, member)
  }

  /** @param open undefined for a new message */
  #pick(open: OpenMessage | undefined): Member | undefined {
    const { strategy } = this.#policy
    const isRefused = open !== undefined && this.#substituteFor(open) !== undefined
    if (strategy !== 'single-active' || isRefused) return this.members.pick(strategy === 'least-in-flight', open)
    const { active } = this.members
    return (open === undefined ? active?.ready : active?.accepts(open)) ? active : undefined
  }

  /** For a message that members have refused: one that has not. If there is none, all are asked again. */
  #substituteFor(open: OpenMessage): Member | undefined {
    if (open.refusers === undefined) return undefined
    const member = this.members.firstFor(open)
    if (member === undefined) open.refusers = undefined
    return member
  }

  /** Who gets the next message of a key queue. Undefined: it must wait. */
  #memberFor(keyQueue: KeyQueue, open: OpenMessage): Member | undefined {
    const { strategy, keyPrefetch } = this.#policy
    const owner = strategy === 'single-active' ? this.members.active : this.members.ownerOf(keyQueue.hash)
    const member = owner !== undefined && open.refusers?.has(owner) ? (this.#substituteFor(open) ?? owner) : owner
    if (member === undefined || open.dueMs !== 0) return undefined
    // A message that has failed is repeated alone. If it crashes its consumer, the following ones do not fail with it.
    if (
      keyQueue.inFlight > 0 &&
      (keyQueue.holder !== member || open.lastFailedMember !== undefined || keyQueue.inFlight >= keyPrefetch)
    )
      return undefined
    if (member.accepts(open)) return member
    this.#keyQueues.park(keyQueue, member, open)
    return undefined
  }

  /** Reads a waiting message, or closes it if it must not be delivered. */
  #read(open: OpenMessage): LogEntry | undefined {
    if (this.#steps-- <= 0) return undefined
    const { log } = open.lane
    if (!log.has(open.offset)) return void this.close(open)
    const entry = log.read(open.offset)
    if (entry === undefined) return undefined
    const { message } = entry
    if (this.#isExhausted(open)) this.#discard(open, message, this.#exhausted.get(open)?.why ?? 'too-many-attempts')
    else if (this.#isExpired(open.lane, entry)) this.#discard(open, message, 'expired')
    return entry
  }

  #send(open: OpenMessage, entry: LogEntry, member: Member): void {
    const { keyQueue, bytes, failures } = open
    member.add(open, this.#nowMs)
    this.inFlight++
    this.inFlightBytes += bytes
    this.#steps -= bytes >> stepShift
    if (failures > 0 || (open.lastFailedMember !== undefined && open.refusers === undefined)) this.redelivered++
    if (keyQueue !== undefined) {
      assert(keyQueue.inFlight === 0 || keyQueue.holder === member, 'the messages of a key are at one member')
      keyQueue.inFlight++
      keyQueue.holder = failures === 0 ? member : undefined
    }
    const outcome = member.consumer.take(this.#policy.present(entry, failures), open)
    if (outcome !== undefined) this.#settle(member, open, outcome)
  }

  #isExpired(lane: Lane, entry: LogEntry): boolean {
    return this.#policy.isExpired?.(lane, entry, this.#nowMs) ?? entry.message.expiresAtMs <= this.#nowMs
  }

  #discard(open: OpenMessage, message: Message, why: DiscardReason): void {
    this.#steps -= open.bytes >> stepShift
    const last = this.#exhausted.get(open)
    this.close(open)
    this.#policy.discarded(open, message, why, last)
  }

  // ── acknowledgements ───────────────────────────────────────────────────────────────────────────────────────────

  /** An acknowledgement after the deadline counts, unless another member has the message. */
  #settle(member: Member, open: OpenMessage, outcome: Outcome, error?: string): boolean {
    const isHeld = open.member === member
    if (!isHeld) {
      member.answeredLate()
      this.wake()
    } else if (outcome === Outcome.acknowledged || outcome === Outcome.failed) member.completed(open)
    if (member.isOverdue) this.#setOverdue(member, false)
    if (outcome !== Outcome.acknowledged) {
      if (isHeld) this.#notAcknowledged(member, open, outcome, error)
      return false
    }
    if (!isHeld && (!open.isOpen || open.member !== undefined)) return false
    this.acknowledged++
    this.#complete(open)
    this.#policy.acknowledged(open)
    if (!member.hasAcknowledged) this.#offerSetAside()
    member.hasAcknowledged = true
    return true
  }

  #complete(open: OpenMessage): void {
    if (open.member !== undefined) this.#release(open)
    else for (const waiting of [this.#due, this.#exhausted, this.#setAside]) waiting.delete(open)
    open.lane.close(open)
    this.#open--
    this.#share?.add(-1)
    assert(this.#open >= this.inFlight, 'each message in flight is open')
    if (open.keyQueue !== undefined) this.#keyQueues.close(open.keyQueue)
    this.wake()
  }

  #confirm(isAccepted: boolean, confirmed: (isAccepted: boolean) => void): void {
    if (isAccepted) this.#policy.whenRecorded(() => confirmed(true))
    else confirmed(false)
  }

  #extend(member: Member, seconds: number): void {
    const { redelivery } = this.#policy
    if (redelivery === undefined) return
    const dueMs = Math.ceil(this.#clock.now() + (seconds || redelivery.ackSeconds) * 1000)
    for (const open of member.messages()) open.dueMs = Math.max(open.dueMs, dueMs)
  }

  #updateWindow({ window, request, inFlight }: Member, nowMs: number): void {
    const { redelivery } = this.#policy
    const before = window.size
    const most = redelivery === undefined ? Math.max(1, request.prefetch) : redelivery.prefetch
    window.fixed = request.fixedPrefetch === undefined ? most : Math.min(request.fixedPrefetch, most ?? Infinity)
    window.advance(nowMs)
    window.batch.tick(nowMs, inFlight, inFlight > 0 && this.#hasBacklog())
    if (window.size > before) this.wake()
  }

  #hasBacklog(): boolean {
    let waiting = this.#open - this.inFlight
    for (const { log, cursor } of this.lanes) waiting += this.#policy.endOf(log) - cursor
    return waiting >= backlogPerMember * this.attached.size
  }

  // ── failures ───────────────────────────────────────────────────────────────────────────────────────────────────

  #check(member: Member, nowMs: number, { ackSeconds }: Redelivery): void {
    this.#updateWindow(member, nowMs)
    if (member.hasProgressed) member.sinceMs = Math.floor(nowMs)
    member.hasProgressed = false
    if (member.isCatchingUp && nowMs >= member.sinceMs + catchUpMs) {
      member.isCatchingUp = false
      this.wake()
    }
    const { oldest, sinceMs, isConcurrent, hasReachedOldest } = member
    if (oldest === undefined || nowMs < Math.max(sinceMs + ackSeconds * 1000, oldest.dueMs)) return
    // A member that works on several messages at once keeps the others.
    const taken = isConcurrent ? [oldest] : member.messages()
    member.stale += taken.length
    member.window.batch.reduce(1)
    this.#setOverdue(member, true)
    oldest.isSuspect ||= hasReachedOldest && !isConcurrent
    for (const open of taken)
      if (open === oldest && (isConcurrent || hasReachedOldest)) this.#fail(member, open, failureTexts.overdue)
      else this.#return(open)
  }

  /** A crash with several messages counts against none. Even the oldest may be done, with its acknowledgement not yet sent. */
  #left(member: Member, hasCrashed: boolean): void {
    const counts = hasCrashed && member.inFlight === 1 && member.hasReachedOldest
    for (const open of member.messages()) {
      open.isSuspect ||= hasCrashed
      if (counts) this.#fail(member, open, failureTexts.disconnected)
      else this.#return(open)
    }
  }

  #notAcknowledged(member: Member, open: OpenMessage, outcome: Outcome, error: string | undefined): void {
    if (outcome === Outcome.unsent) return this.#putBack(open, 0)
    if (outcome === Outcome.returned) return this.#return(open)
    if (outcome === Outcome.notAllowed) return this.#refused(member, open, 'not-allowed')
    if (outcome === Outcome.tooLarge) return this.#refused(member, open, 'too-large')
    open.isSuspect = false
    this.#fail(member, open, error ?? failureTexts.refused)
  }

  /** The member cannot get the message. That counts as one failure when no member can. */
  #refused(member: Member, open: OpenMessage, why: 'not-allowed' | 'too-large'): void {
    const { all } = this.members
    const refusers = (open.refusers ??= new WeakSet()).add(member)
    if (this.members.firstFor(open) !== undefined) return this.#return(open)
    this.#setAside.add(open)
    // Otherwise a consumer without any permission would turn the whole queue into dead letters.
    const counts = all.some(({ hasAcknowledged }) => hasAcknowledged || why === 'too-large')
    if (counts && all.every((one) => refusers.has(one))) this.#fail(member, open, failureTexts[why], why)
    else this.#return(open, setAsideSeconds)
  }

  /** There is a new member, or one that has shown that it may get messages. */
  #offerSetAside(): void {
    for (const open of this.#setAside) if (open.failures === 0) this.#resume(open)
  }

  #fail(member: Member, open: OpenMessage, error: string, why: DiscardReason = 'too-many-attempts'): void {
    const { redelivery } = this.#policy
    if (redelivery === undefined) return this.#complete(open)
    const seconds = backOff(redelivery.retrySeconds, redelivery.maxRetrySeconds, open.failures++)
    open.lane.counts?.set(open.offset, open.failures)
    if (this.#isExhausted(open)) this.#exhausted.set(open, lastFailure(member, error, why))
    this.#return(open, seconds)
  }

  /** Takes a message from its member, and delivers it again after a delay. */
  #return(open: OpenMessage, seconds = 0): void {
    open.lastFailedMember = open.member!.hash
    this.#putBack(open, seconds)
  }

  #putBack(open: OpenMessage, seconds: number): void {
    this.#release(open)
    if (!this.#setAside.has(open)) open.keyQueue?.putBack(open)
    // An earlier message of the key queue may have waited for this one to return.
    if (open.keyQueue !== undefined) this.#keyQueues.activate(open.keyQueue)
    if (seconds === 0 || this.#exhausted.has(open)) this.#resume(open)
    else this.#setDue(open, Math.ceil(this.#clock.now() + seconds * 1000))
    this.wake()
  }

  /** The delay of a message is over. */
  #resume(open: OpenMessage): void {
    open.dueMs = 0
    if (this.#setAside.delete(open)) open.keyQueue?.putBack(open)
    if (open.keyQueue === undefined) this.#due.add(open)
    else this.#keyQueues.activate(open.keyQueue)
    this.wake()
  }

  #release(open: OpenMessage): void {
    open.member!.remove(open)
    this.inFlight--
    this.inFlightBytes -= open.bytes
    assert(this.inFlight > 0 || this.inFlightBytes === 0, 'no bytes are in flight without a message')
    if (open.keyQueue !== undefined) open.keyQueue.inFlight--
  }

  #isExhausted({ failures }: OpenMessage): boolean {
    return failures >= (this.#policy.redelivery?.maxDeliveries ?? Infinity)
  }

  #setDue(open: OpenMessage, dueMs: number): void {
    open.dueMs = dueMs
    if (dueMs < this.#nextDueMs) this.#nextDueMs = dueMs
  }

  #setOverdue(member: Member, isOverdue: boolean): void {
    this.members.setOverdue(member, isOverdue)
    this.#membersChanged()
  }

  #membersChanged(): void {
    // The creator may have left, and use up its share elsewhere.
    const owner = this.members.all[0]?.request.owner
    if (this.#share !== undefined && owner !== undefined) this.chargeTo(owner)
    this.#keyQueues.activateAll()
    this.wake()
  }
}
