import { assert } from '../../base/message/reason.ts'
import type { Message } from '../../base/message/message.ts'
import { backOff } from '../../base/util/back-off.ts'
import { type Attachment, type AttachRequest, type Consumer, type Detached, isAnswer, Outcome } from '../consumer.ts'
import { type Redelivery, unlimited } from '../definition.ts'
import type { Quota } from '../../base/quotas/quotas.ts'
import { type LogContext, sizeOf } from '../log/message-log.ts'
import { stepShift, stepsPerRun } from '../../base/util/tasks.ts'
import { type DiscardReason, failureTexts, type LastFailure, lastFailure } from './failure.ts'
import { KeyQueues } from './key-queues.ts'
import type { Lane, OpenMessage } from './lane.ts'
import { Member } from './member.ts'
import { Members } from './members.ts'
import { OpenShare } from './open-share.ts'
import type { DispatchPolicy } from './policy.ts'
import { Pulls } from './pulls.ts'
import { Selection } from './selection.ts'
import type { LogEntry } from '../log/tail.ts'
import { isBacklogged, type Store } from '../../store/port.ts'
import { largeMessageBytes } from '../../sessions/message-memory.ts'

export interface DispatchContext extends LogContext {
  /** The open messages of the queues, groups and readers that clients have created. */
  readonly openMessages: Quota
}

/** An open message of a declared queue has no key, which is most of the memory of others. */
const declaredWeight = 1 / 4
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
 * A declared queue follows RabbitMQ: it has no suspects, key queues only for groups, and returned messages keep their order.
 */
export class Dispatcher {
  readonly members = new Members()
  /** The members, those that pull, and those that have unsubscribed and may still answer. */
  readonly attached = new Set<Member>()
  readonly pulls = new Pulls()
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
  readonly #selection: Selection
  /** Messages without a key queue whose delay is over. */
  readonly #due = new Set<OpenMessage>()
  /** Messages that have failed too often, with their last failure. */
  readonly #exhausted = new Map<OpenMessage, LastFailure>()
  /** Messages that no member can get. During their delay, later messages of their key pass them. */
  readonly #setAside = new Set<OpenMessage>()
  readonly #open: OpenShare
  /** No delay ends before this time. */
  #nextDueMs = Infinity
  // State of the current run.
  #nowMs = 0
  #steps = 0
  #awaitsDisk = false

  /** @param lanes the first one has the highest priority */
  constructor(
    readonly lanes: Lane[],
    policy: DispatchPolicy,
    { clock, queues, tasks, openMessages }: DispatchContext,
  ) {
    this.#policy = policy
    this.#selection = new Selection(policy, this.members, this.pulls, this.#keyQueues)
    this.#clock = clock
    this.#store = queues.store
    this.#open = new OpenShare(openMessages)
    this.wake = tasks.create(() => this.#run())
  }

  /** @throws MqttError */
  attach(consumer: Consumer, request: AttachRequest): Attachment {
    const member = new Member(consumer, request)
    this.#updateWindow(member, this.#clock.now())
    if (request.pulls !== true) this.members.admit(member)
    this.attached.add(member)
    this.#offerSetAside()
    this.#membersChanged()
    const cancel = (): void => {
      if (this.members.remove(member) || this.pulls.remove(member)) this.#membersChanged()
    }
    return {
      wake: this.wake,
      settle: (ticket, outcome, confirmed, error) => {
        const isAccepted = this.#settle(member, ticket as OpenMessage, outcome, error)
        if (confirmed !== undefined) this.#confirm(isAccepted, confirmed)
      },
      setPrefetch: (prefetch) => {
        member.prefetch = prefetch
        this.#updateWindow(member, this.#clock.now())
      },
      pull: () => {
        if (this.attached.has(member)) this.pulls.add(member)
        this.#keyQueues.activateAll()
        this.wake()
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
    this.#open.chargeTo(owner, this.#isDeclared ? declaredWeight : 1)
  }

  get hasKeys(): boolean {
    return !this.#keyQueues.isEmpty
  }

  /** Detaches all consumers. */
  stop(why: Detached): void {
    this.closeAll()
    for (const member of [...this.members.all, ...[...this.attached].filter(({ request }) => request.pulls)]) {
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

  /** Discards now what the next run would discard first. */
  removeExhausted(): void {
    this.#steps = stepsPerRun
    this.#discardExhausted()
  }

  /** Reads the failure counts again, after they were copied from another node with the messages. */
  restoreFailures(): void {
    for (const { counts } of this.lanes) counts?.restore()
    for (const lane of this.lanes) lane.repeatedEnd = lane.log.end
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
    if (this.attached.size === 0 && this.#open.isCharged) for (const lane of this.lanes) this.#rewind(lane)
    this.save()
    if (this.#exhausted.size > 0) this.wake()
    if (nowMs < this.#nextDueMs) return
    this.#nextDueMs = Infinity
    for (const open of this.select(({ member, dueMs }) => member === undefined && dueMs !== 0))
      if (open.dueMs > nowMs) this.#setDue(open, open.dueMs)
      else this.#resume(open)
  }

  // ── delivery ───────────────────────────────────────────────────────────────────────────────────────────────────

  get #isDeclared(): boolean {
    return this.#policy.redelivery?.declared !== undefined
  }

  #run(): void {
    this.#nowMs = Math.floor(this.#clock.now())
    this.#steps = stepsPerRun
    this.#awaitsDisk = false
    // Each part returns false when it must wait for the disk or has no steps left.
    if (this.#discardExhausted() && this.#deliverDue()) this.#deliverByPriority()
    if (this.#steps <= 0) this.wake()
    else if (
      this.pulls.isAnyWaiting &&
      !this.#awaitsDisk &&
      this.lanes.every(({ log }) => this.#policy.endOf(log) >= log.committed.end)
    )
      this.pulls.answerEmpty()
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
      const member = this.#selection.pick(open)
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
    const { turns } = this.#policy
    let takesNew = true
    for (const lane of this.lanes) {
      if (!this.#deliverKeyQueues(lane) || !this.#deliverReturned(lane)) return
      if (turns?.has(lane) !== true) takesNew &&= this.#deliverNew(lane, this.#policy.endOf(lane.log))
    }
    if (takesNew) turns?.serve(this.#deliverNew)
  }

  #deliverReturned({ returned }: Lane): boolean {
    for (let open = returned.first; open !== undefined; open = returned.first) {
      const member = this.#selection.pick(open)
      const entry = this.#read(open)
      if (!open.isOpen) continue
      if (entry === undefined || member === undefined) return false
      returned.shift()
      this.#send(open, entry, member)
    }
    return true
  }

  #deliverKeyQueues({ priority }: Lane): boolean {
    for (const keyQueue of this.#keyQueues.take(priority))
      for (let open = keyQueue.first; open !== undefined; open = keyQueue.first) {
        if (open.lane.priority < priority && !open.isSuspect) {
          this.#keyQueues.activate(keyQueue)
          break
        }
        const member = this.#selection.memberFor(keyQueue, open)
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

  readonly #deliverNew = (lane: Lane, end: number): boolean => {
    const { log } = lane
    const { copiesEnd = 0 } = this.#policy
    const maxOpen = lane.cursor < end ? this.#open.most(this.attached.size) : 0
    while (lane.cursor < end && (lane.cursor = log.committed.seek(lane.cursor, end)) < end) {
      // Waiting messages of other priorities leave it some space.
      const isFull = this.#open.count - this.inFlight >= maxHeld && lane.size >= maxHeld / this.lanes.length
      if (this.#steps-- <= 0 || isFull || this.#open.count >= maxOpen) return false
      const member = this.#selection.pick(undefined)
      const mayBeCopy = lane.cursor < copiesEnd
      if (member?.consumer.takesRuns === true && !mayBeCopy && this.#sendRun(lane, end, member)) continue
      const entry = member && this.#entryAt(lane, lane.cursor)
      if (entry === undefined) return false
      const { message } = entry
      if (mayBeCopy && message.origin.kafka?.isCopy) {
        lane.cursor++
        continue
      }
      const bytes = sizeOf(message)
      // A member without space is no longer ready, so another one is picked.
      if (!member!.hasSpaceFor(bytes)) continue
      const isExpired = this.#isExpired(lane, entry)
      if (!isExpired && member!.consumer.admits?.(message) === false) return false
      // The message may become a dead letter. The next tick continues.
      if (isExpired && this.#isDeclared && (this.#awaitsDisk ||= isBacklogged(this.#store))) return false
      const key = this.#selection.keyOf(message)
      const open = lane.open(bytes)
      this.#open.add(1)
      if (isExpired) this.#discard(open, message, 'expired')
      else if (key !== undefined) this.#addToKeyQueue(open, entry, key)
      else this.#send(open, entry, member!)
    }
    return true
  }

  /** When space is short, forgets the newest waiting messages. They are read again for the next member. */
  #rewind(lane: Lane): void {
    const { cursor } = lane
    while (this.#open.isSpaceShort) {
      const open = lane.beforeCursor
      if (open === undefined || open.failures > 0 || open.isSuspect || this.#exhausted.has(open)) break
      if (open.isRedelivered) lane.repeatedEnd = Math.max(lane.repeatedEnd, open.offset + 1)
      this.close(open)
      open.keyQueue?.trim()
      lane.cursor = open.offset
    }
    if (lane.cursor < cursor) lane.returned.removeClosed()
  }

  #sendRun(lane: Lane, end: number, { consumer }: Member): boolean {
    const run = lane.log.runAt(lane.cursor, Math.min(end, lane.log.committed.hidden.next(lane.cursor)))
    if (run === undefined || !consumer.takeRun!(run)) return false
    lane.cursor = run.end
    this.acknowledged += run.count
    this.#steps -= run.packets.length >> stepShift
    return true
  }

  #addToKeyQueue(open: OpenMessage, entry: LogEntry, key: string): void {
    const keyQueue = (open.keyQueue = this.#keyQueues.open(key))
    keyQueue.push(open)
    const member = keyQueue.first === open ? this.#selection.memberFor(keyQueue, open) : undefined
    if (member === undefined) return
    keyQueue.shift()
    this.#send(open, entry, member)
  }

  /** Reads a waiting message, or closes it if it must not be delivered. */
  #read(open: OpenMessage): LogEntry | undefined {
    if (this.#steps-- <= 0) return undefined
    const { log } = open.lane
    if (!log.has(open.offset)) return void this.close(open)
    const entry = this.#entryAt(open.lane, open.offset)
    if (entry === undefined) return undefined
    const { message } = entry
    if (this.#isExhausted(open)) this.#discard(open, message, this.#exhausted.get(open)?.why ?? 'too-many-attempts')
    else if (this.#isExpired(open.lane, entry)) this.#discard(open, message, 'expired')
    return entry
  }

  #entryAt({ log }: Lane, offset: number): LogEntry | undefined {
    const entry = log.read(offset)
    this.#awaitsDisk ||= entry === undefined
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
    if (member.request.pulls === true && this.pulls.remove(member))
      open.remaining = this.lanes.reduce((sum, { log }) => sum + log.messages, -this.inFlight)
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
    const wasOverdue = member.state === 'overdue'
    if (!isHeld) {
      member.answeredLate()
      this.wake()
    } else if (isAnswer(outcome)) member.completed(open)
    if (wasOverdue) this.#setState(member, isHeld ? 'timely' : member.state)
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
    this.#open.add(-1)
    assert(this.#open.count >= this.inFlight, 'each message in flight is open')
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

  #updateWindow(member: Member, nowMs: number): void {
    const { redelivery } = this.#policy
    const most = redelivery === undefined ? Math.max(1, member.request.prefetch) : redelivery.prefetch
    if (member.updateWindow(most, nowMs, member.inFlight > 0 && this.#hasBacklog())) this.wake()
  }

  #hasBacklog(): boolean {
    let waiting = this.#open.count - this.inFlight
    for (const { log, cursor } of this.lanes) waiting += this.#policy.endOf(log) - cursor
    return waiting >= backlogPerMember * this.attached.size
  }

  // ── failures ───────────────────────────────────────────────────────────────────────────────────────────────────

  #check(member: Member, nowMs: number, { ackSeconds }: Redelivery): void {
    this.#updateWindow(member, nowMs)
    if (member.hasProgressed) member.sinceMs = Math.floor(nowMs)
    member.hasProgressed = false
    if (member.state === 'catching-up' && nowMs >= member.sinceMs + catchUpMs) {
      member.state = 'timely'
      this.wake()
    }
    const { oldest, sinceMs, isConcurrent, hasReachedOldest } = member
    if (oldest === undefined || nowMs < Math.max(sinceMs + ackSeconds * 1000, oldest.dueMs)) return
    // A member that works on several messages at once keeps the others.
    const taken = isConcurrent ? [oldest] : member.messages()
    member.stale += taken.length
    member.window.batch.reduce(1)
    this.#setState(member, 'overdue')
    oldest.isSuspect ||= hasReachedOldest && !isConcurrent
    for (const open of taken)
      if (open === oldest && (isConcurrent || hasReachedOldest)) this.#fail(member, open, failureTexts.overdue)
      else this.#return(open)
  }

  /** A crash with several messages counts against none. Even the oldest may be done, with its acknowledgement not yet sent. */
  #left(member: Member, hasCrashed: boolean): void {
    const isDeclared = this.#isDeclared
    const counts = hasCrashed && (isDeclared || (member.inFlight === 1 && member.hasReachedOldest))
    for (const open of member.messages()) {
      open.isSuspect ||= hasCrashed && !isDeclared
      if (counts) this.#fail(member, open, failureTexts.disconnected)
      else this.#return(open)
    }
  }

  #notAcknowledged(member: Member, open: OpenMessage, outcome: Outcome, error: string | undefined): void {
    if (outcome === Outcome.unsent) return this.#putBack(open, 0)
    // RabbitMQ counts each return against a delivery limit.
    if (outcome === Outcome.returned && !(this.#isDeclared && member.request.isAmqp)) return this.#return(open)
    if (outcome === Outcome.notAllowed) return this.#refused(member, open, 'not-allowed')
    if (outcome === Outcome.tooLarge) return this.#refused(member, open, 'too-large')
    open.isSuspect = false
    if (outcome === Outcome.rejected) this.#fail(member, open, failureTexts.rejected, 'rejected')
    else this.#fail(member, open, error ?? failureTexts.refused)
  }

  /** The member cannot get the message. That counts as one failure when no member can. */
  #refused(member: Member, open: OpenMessage, why: 'not-allowed' | 'too-large'): void {
    const { all } = this.members
    const refusers = (open.refusers ??= new WeakSet()).add(member)
    if (this.members.firstFor(open) !== undefined) return this.#return(open, 0, false)
    this.#setAside.add(open)
    // Otherwise a consumer without any permission would turn the whole queue into dead letters.
    const counts = all.some(({ hasAcknowledged }) => hasAcknowledged || why === 'too-large')
    if (counts && !this.#isDeclared && all.every((one) => refusers.has(one)))
      this.#fail(member, open, failureTexts[why], why)
    else this.#return(open, setAsideSeconds, false)
  }

  /** There is a new member, or one that has shown that it may get messages. */
  #offerSetAside(): void {
    for (const open of this.#setAside) if (open.failures === 0) this.#resume(open)
  }

  #fail(member: Member, open: OpenMessage, error: string, why: DiscardReason = 'too-many-attempts'): void {
    const { redelivery } = this.#policy
    if (redelivery === undefined) return this.#complete(open)
    const { retrySeconds, maxRetrySeconds, maxDeliveries, declared } = redelivery
    const seconds = retrySeconds === 0 ? 0 : backOff(retrySeconds, maxRetrySeconds, open.failures)
    // The consumers of a quorum queue are told the count, also without a limit.
    if (maxDeliveries < unlimited || declared?.type !== 'classic') open.failures++
    if (maxDeliveries < unlimited) open.lane.counts?.set(open.offset, open.failures)
    if (why === 'rejected' || this.#isExhausted(open)) this.#exhausted.set(open, lastFailure(member, error, why))
    this.#return(open, seconds)
  }

  /** Takes a message from its member, and delivers it again after a delay. */
  #return(open: OpenMessage, seconds = 0, wasSent = true): void {
    open.isRedelivered ||= wasSent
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
    if (open.keyQueue !== undefined) this.#keyQueues.activate(open.keyQueue)
    else if (this.#isDeclared && open.refusers === undefined) open.lane.returned.add(open)
    else this.#due.add(open)
    this.wake()
  }

  #release(open: OpenMessage): void {
    open.member!.remove(open)
    this.inFlight--
    this.inFlightBytes -= open.bytes
    assert(this.inFlight > 0 || this.inFlightBytes === 0, 'no bytes are in flight without a message')
    if (open.keyQueue !== undefined) open.keyQueue.inFlight--
  }

  #isExhausted(open: OpenMessage): boolean {
    return (
      open.failures >= (this.#policy.redelivery?.maxDeliveries ?? Infinity) ||
      this.#exhausted.get(open)?.why === 'rejected'
    )
  }

  #setDue(open: OpenMessage, dueMs: number): void {
    open.dueMs = dueMs
    if (dueMs < this.#nextDueMs) this.#nextDueMs = dueMs
  }

  #setState(member: Member, state: Member['state']): void {
    this.members.setState(member, state)
    this.#membersChanged()
  }

  #membersChanged(): void {
    // The creator may have left, and use up its share elsewhere.
    const owner = this.members.all[0]?.request.owner
    if (this.#open.isCharged && owner !== undefined) this.chargeTo(owner)
    this.#keyQueues.activateAll()
    this.wake()
  }
}
