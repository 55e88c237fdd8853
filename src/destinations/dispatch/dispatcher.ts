import type { Message } from '../../mqtt/message.ts'
import { type Attachment, type AttachRequest, type Consumer, type Detached, Outcome } from '../consumer.ts'
import type { Redelivery, Strategy } from '../definition.ts'
import { type LogContext, type MessageLog, sizeOf } from '../log/message-log.ts'
import { stepsPerRun } from '../../services/tasks.ts'
import { type KeyQueue, KeyQueues } from './key-queues.ts'
import type { Lane, OpenMessage } from './lane.ts'
import { Member, Members } from './members.ts'

/** What differs between a queue, a consumer group and a single reader. */
export interface DispatchPolicy {
  readonly strategy: Strategy
  /** Most messages of one key that are in flight. */
  readonly keyPrefetch: number
  /** Undefined: there is no time limit, and a message that fails is skipped. */
  readonly redelivery: Redelivery | undefined
  keyOf(message: Message): string
  /** Messages before this offset may be delivered. */
  endOf(log: MessageLog): number
  /** The message as consumers get it. It was read from its log just before. */
  present(message: Message, offset: number, failures: number): Message
  acknowledged(open: OpenMessage): void
  discarded(open: OpenMessage, message: Message, why: 'expired' | 'too-many-attempts'): void
  /** Calls `then` when all acknowledgements so far are durable. */
  whenRecorded(then: () => void): void
  /** Called after each run. */
  dispatched(): void
}

/** With so many messages that wait for a retry or for their key, no new ones are read. */
const maxHeld = 10_000
/** Each KiB counts as one step of a run. */
const stepShift = 10

/**
 * Gives the messages of logs to competing consumers.
 *
 *   log ──▶ waiting ──deliver──▶ in flight ──acknowledged──▶ completed
 *              ▲                    │ refused, time limit, connection lost
 *              └── after a delay ───┴── after `maxDeliveries` ──▶ discarded
 */
export class Dispatcher {
  readonly members = new Members()
  /** Schedules a run. */
  readonly wake: () => void
  inFlight = 0
  inFlightBytes = 0
  /** Since the start of the broker. */
  acknowledged = 0
  redelivered = 0
  readonly #policy: DispatchPolicy
  readonly #clock: LogContext['clock']
  readonly #keyQueues = new KeyQueues()
  /** Messages without a key queue whose delay is over, and those that have failed too often. */
  readonly #due = new Set<OpenMessage>()
  #open = 0
  /** No time limit or delay ends before this time. */
  #nextDueMs = Infinity
  // State of the current run.
  #nowMs = 0
  #steps = 0

  /** @param lanes the first one has the highest priority */
  constructor(
    readonly lanes: Lane[],
    policy: DispatchPolicy,
    { clock, tasks }: LogContext,
  ) {
    this.#policy = policy
    this.#clock = clock
    this.wake = tasks.create(() => this.#run())
  }

  attach(consumer: Consumer, request: AttachRequest): Attachment {
    const member = new Member(consumer, request)
    this.members.add(member)
    this.#membersChanged()
    const cancel = (): void => {
      if (this.members.remove(member)) this.#membersChanged()
    }
    return {
      wake: this.wake,
      settle: (ticket, outcome, confirmed) => {
        const isAccepted = this.#settle(member, ticket as OpenMessage, outcome)
        if (confirmed !== undefined) this.#confirm(isAccepted, confirmed)
      },
      cancel,
      close: () => {
        cancel()
        if (member.inFlight === 0 || this.#policy.redelivery === undefined) return
        for (const open of this.select((one) => one.member === member)) this.#fail(open)
      },
    }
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
    if (open.member !== undefined) this.#release(open)
    else this.#due.delete(open)
    open.lane.close(open)
    this.#open--
    if (open.keyQueue !== undefined) this.#keyQueues.close(open.keyQueue)
    this.wake()
  }

  closeAll(): void {
    for (const open of this.select(() => true)) this.close(open)
  }

  /** Ends time limits and delays. */
  tick(nowMs: number): void {
    if (nowMs < this.#nextDueMs) return
    this.#nextDueMs = Infinity
    for (const open of this.select(({ dueMs }) => dueMs !== 0)) {
      const { member, dueMs } = open
      if (dueMs > nowMs) this.#setDue(open, dueMs)
      else if (member === undefined) this.#resume(open)
      else {
        member.isOverdue = true
        this.#fail(open)
        if (open.keyQueue !== undefined && !member.isStalled) this.#setStalled(member, true)
      }
    }
  }

  // ── delivery ───────────────────────────────────────────────────────────────────────────────────────────────────

  #run(): void {
    this.#nowMs = Math.floor(this.#clock.now())
    this.#steps = stepsPerRun
    // Each part returns false when it must wait for the disk or has no steps left.
    if (this.#deliverDue() && this.#deliverKeyQueues()) this.lanes.every((lane) => this.#deliverNew(lane))
    if (this.#steps <= 0) this.wake()
    this.#policy.dispatched()
  }

  #deliverDue(): boolean {
    let hasMember = true
    for (const open of this.#due) {
      if (!this.#isExhausted(open) && !hasMember) continue
      const message = this.#read(open)
      if (!open.isOpen) continue
      if (message === undefined) return false
      const member = this.#pick(open.lastFailedMember)
      hasMember = member !== undefined
      if (member === undefined) continue
      this.#due.delete(open)
      this.#send(open, message, member)
    }
    return true
  }

  #deliverKeyQueues(): boolean {
    for (const keyQueue of this.#keyQueues.take())
      for (let open = keyQueue.first; open !== undefined; open = keyQueue.first) {
        const member = this.#memberFor(keyQueue, open)
        if (member === undefined) break
        const message = this.#read(open)
        if (!open.isOpen) continue
        if (message === undefined) {
          this.#keyQueues.activate(keyQueue)
          return false
        }
        keyQueue.shift()
        this.#send(open, message, member)
      }
    return true
  }

  #deliverNew(lane: Lane): boolean {
    const { log } = lane
    const { strategy } = this.#policy
    const end = this.#policy.endOf(log)
    while (lane.cursor < end && (lane.cursor = log.seek(lane.cursor)) < end) {
      if (this.#steps-- <= 0 || this.#open - this.inFlight >= maxHeld) return false
      const member = this.#pick(undefined)
      if (member?.consumer.takesRuns === true && this.#sendRun(lane, end, member)) continue
      const message = member && log.read(lane.cursor)
      if (message === undefined) return false
      const open = lane.open(sizeOf(message))
      this.#open++
      if (message.expiresAtMs <= this.#nowMs) this.#discard(open, message, 'expired')
      else if (strategy === 'key') this.#addToKeyQueue(open, message, this.#policy.keyOf(message))
      else if (strategy === 'single-active') this.#addToKeyQueue(open, message, '')
      else this.#send(open, message, member!)
    }
    return true
  }

  #sendRun(lane: Lane, end: number, { consumer }: Member): boolean {
    const run = lane.log.runAt(lane.cursor, end)
    if (run === undefined || !consumer.takeRun!(run)) return false
    lane.cursor = run.end
    this.acknowledged += run.count
    this.#steps -= run.packets.length >> stepShift
    return true
  }

  #addToKeyQueue(open: OpenMessage, message: Message, key: string): void {
    const keyQueue = (open.keyQueue = this.#keyQueues.open(key))
    const member = keyQueue.first === undefined ? this.#memberFor(keyQueue, open) : undefined
    if (member === undefined) keyQueue.push(open)
    else this.#send(open, message, member)
  }

  #pick(avoided: Member | undefined): Member | undefined {
    const { strategy } = this.#policy
    if (strategy !== 'single-active') return this.members.pick(strategy === 'least-in-flight', avoided)
    const [active] = this.members.all
    return active?.consumer.ready ? active : undefined
  }

  /** Who gets the next message of a key queue. Undefined: it must wait. */
  #memberFor(keyQueue: KeyQueue, open: OpenMessage): Member | undefined {
    const { strategy, keyPrefetch } = this.#policy
    const member = strategy === 'single-active' ? this.members.all[0] : this.members.ownerOf(keyQueue.hash)
    if (member === undefined || open.dueMs !== 0) return undefined
    // A message that has failed is repeated alone. If it crashes its consumer, the following ones do not fail with it.
    if (
      keyQueue.inFlight > 0 &&
      (keyQueue.holder !== member || open.lastFailedMember !== undefined || keyQueue.inFlight >= keyPrefetch)
    )
      return undefined
    if (member.consumer.ready) return member
    this.#keyQueues.park(keyQueue, member)
    return undefined
  }

  /** Reads a waiting message, or closes it if it must not be delivered. */
  #read(open: OpenMessage): Message | undefined {
    if (this.#steps-- <= 0) return undefined
    const { log } = open.lane
    if (!log.has(open.offset)) return void this.close(open)
    const message = log.read(open.offset)
    if (message === undefined) return undefined
    if (this.#isExhausted(open)) this.#discard(open, message, 'too-many-attempts')
    else if (message.expiresAtMs <= this.#nowMs) this.#discard(open, message, 'expired')
    return message
  }

  #send(open: OpenMessage, message: Message, member: Member): void {
    const { redelivery } = this.#policy
    const { keyQueue, bytes, failures } = open
    open.member = member
    member.inFlight++
    this.inFlight++
    this.inFlightBytes += bytes
    this.#steps -= bytes >> stepShift
    if (failures > 0) this.redelivered++
    if (keyQueue !== undefined) {
      keyQueue.inFlight++
      keyQueue.holder = failures === 0 ? member : undefined
    }
    if (redelivery !== undefined) this.#setDue(open, this.#nowMs + redelivery.ackSeconds * 1000)
    const outcome = member.consumer.take(this.#policy.present(message, open.offset, failures), open)
    if (outcome !== undefined) this.#settle(member, open, outcome)
  }

  #discard(open: OpenMessage, message: Message, why: 'expired' | 'too-many-attempts'): void {
    this.close(open)
    this.#policy.discarded(open, message, why)
  }

  // ── acknowledgements ───────────────────────────────────────────────────────────────────────────────────────────

  /** An acknowledgement after the time limit counts, unless another member has the message. */
  #settle(member: Member, open: OpenMessage, outcome: Outcome): boolean {
    member.isOverdue = false
    if (member.isStalled) this.#setStalled(member, false)
    if (!open.isOpen || (open.member !== undefined && open.member !== member)) return false
    if (outcome !== Outcome.acknowledged) {
      if (open.member !== member) return false
      if (outcome === Outcome.returned) this.#return(open)
      else this.#fail(open)
      return false
    }
    this.acknowledged++
    this.close(open)
    this.#policy.acknowledged(open)
    return true
  }

  #confirm(isAccepted: boolean, confirmed: (isAccepted: boolean) => void): void {
    if (isAccepted) this.#policy.whenRecorded(() => confirmed(true))
    else confirmed(false)
  }

  #fail(open: OpenMessage): void {
    const { redelivery } = this.#policy
    if (redelivery === undefined) return this.close(open)
    const seconds = Math.min(redelivery.retrySeconds * 2 ** Math.min(30, open.failures++), redelivery.maxRetrySeconds)
    this.#return(open, seconds)
  }

  /** Takes a message from its member, and delivers it again after a delay. */
  #return(open: OpenMessage, seconds = 0): void {
    open.lastFailedMember = open.member
    this.#release(open)
    open.keyQueue?.putBack(open)
    // An earlier message of the key queue may have waited for this one to return.
    if (open.keyQueue !== undefined) this.#keyQueues.activate(open.keyQueue)
    if (seconds === 0 || this.#isExhausted(open)) this.#resume(open)
    else this.#setDue(open, Math.ceil(this.#clock.now() + seconds * 1000))
    this.wake()
  }

  /** The delay of a message is over. */
  #resume(open: OpenMessage): void {
    open.dueMs = 0
    if (open.keyQueue === undefined || this.#isExhausted(open)) this.#due.add(open)
    else this.#keyQueues.activate(open.keyQueue)
    this.wake()
  }

  #release(open: OpenMessage): void {
    open.member!.inFlight--
    open.member = undefined
    this.inFlight--
    this.inFlightBytes -= open.bytes
    if (open.keyQueue !== undefined) open.keyQueue.inFlight--
  }

  #isExhausted({ failures }: OpenMessage): boolean {
    return failures >= (this.#policy.redelivery?.maxDeliveries ?? Infinity)
  }

  #setDue(open: OpenMessage, dueMs: number): void {
    open.dueMs = dueMs
    if (dueMs < this.#nextDueMs) this.#nextDueMs = dueMs
  }

  #setStalled(member: Member, isStalled: boolean): void {
    this.members.setStalled(member, isStalled)
    this.#membersChanged()
  }

  #membersChanged(): void {
    this.#keyQueues.activateAll()
    this.wake()
  }
}
