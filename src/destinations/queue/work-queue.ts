import type { Message } from '../../base/message/message.ts'
import { amqpFactsOf } from '../../base/message/origin.ts'
import type { MessageLoss } from '../../sessions/losses.ts'
import type { RecoveredSession } from '../../store/port.ts'
import { type Attachment, type AttachRequest, type Consumer, Detached } from '../consumer.ts'
import { deadLettersRefused, type QueueDefinition, type Strategy } from '../definition.ts'
import { Dispatcher } from '../dispatch/dispatcher.ts'
import type { DiscardReason } from '../dispatch/failure.ts'
import type { DispatchPolicy } from '../dispatch/policy.ts'
import { PriorityTurns } from '../dispatch/priority-turns.ts'
import { FailureCounts } from '../dispatch/failure-counts.ts'
import { Lane, type OpenMessage } from '../dispatch/lane.ts'
import type { LetterCause } from '../letter-message.ts'
import { KeyCompaction } from '../log/key-compaction.ts'
import type { LogOwner, MessageLog } from '../log/message-log.ts'
import { keyFunction, type KeyOf } from '../message-key.ts'
import { Destination, type DestinationContext } from '../destination.ts'
import { Fullness } from '../full-queues.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import { keyOfSession } from '../tables.ts'
import { stepsPerRun } from '../../base/util/tasks.ts'
import type { LogEntry } from '../log/tail.ts'
import { shortTail } from './backlog-memory.ts'
import { QueueExpiry } from './expiry.ts'
import { laneCount, laneOf, leastLanes, takesTurns } from './priority.ts'
import { QueueLetters } from './letters.ts'
import { type Waiting, waitingIn } from './waiting.ts'

const isOverrun = (log: MessageLog): boolean => log.packing.isOverrun

/** `$queue/NAME`: each message stays until one consumer has acknowledged it. */
export class WorkQueue extends Destination<QueueDefinition> implements DispatchPolicy {
  readonly arrivals = undefined
  /** Messages that are consumed soon are not worth packing. */
  readonly #longTail = { offsets: 60_000, bytes: Infinity }
  readonly dispatcher: Dispatcher
  keyOf!: KeyOf
  turns: PriorityTurns | undefined = undefined
  /** See `deadLettersRefused`, which is too slow for each message. */
  #deadLettersRefused = false
  #compaction: KeyCompaction | undefined = undefined
  readonly letters = new QueueLetters(this)
  readonly #expiry: QueueExpiry = new QueueExpiry(this)
  /** `Dispatcher.acknowledged` at the last tick. */
  #syncedAcks = 0
  #knownPulls = 0

  constructor(
    host: HostedDestination,
    definition: QueueDefinition,
    context: DestinationContext,
    sessions: readonly RecoveredSession[],
  ) {
    super(host, definition, context)
    this.dispatcher = new Dispatcher([], this, context)
    const hadPriorities = sessions.some(
      (session) => Number(keyOfSession(session).slice(this.address.length).split('/')[2]) >= leastLanes(definition),
    )
    this.#addLanes(hadPriorities ? laneCount(definition) : leastLanes(definition), sessions)
    this.configure(definition)
  }

  configure(definition: QueueDefinition): void {
    this.definition = definition
    this.#deadLettersRefused = deadLettersRefused(definition)
    this.keyOf = keyFunction(definition.key)
    if (definition.priorities) this.#addLanes(laneCount(definition), [])
    this.turns = takesTurns(definition) ? (this.turns ?? new PriorityTurns(this.dispatcher.lanes)) : undefined
    this.#expiry.configured()
    this.#compaction?.forgetKeys()
    this.#compaction = definition.lastValue ? new KeyCompaction(this.logs[0]!, this, 0) : undefined
    this.dispatcher.wake()
  }

  get dispatchers(): readonly Dispatcher[] {
    return [this.dispatcher]
  }

  get tailLimit(): LogOwner['tailLimit'] {
    return this.context.backlogMemory.allowsLongTails ? this.#longTail : shortTail
  }

  /** The messages that wait for a consumer. */
  get ready(): number {
    return Math.max(0, this.messages - this.dispatcher.inFlight - this.letters.held.messages)
  }

  get rejects(): boolean {
    if (this.definition.overflow !== 'reject' || !this.#exceedsLimits(1, 1)) return false
    const room = this.#roomOfConsumers()
    return room <= this.ready && this.#exceedsLimits(1 - room, 1)
  }

  override get fullness(): number {
    const fullness = this.rejects ? Fullness.limit : super.fullness
    return fullness === Fullness.limit && this.#deadLettersRefused ? Fullness.deadLetters : fullness
  }

  /** Another node sends QoS 0 messages without waiting for acknowledgements, so their publishers cannot be paused. */
  override isFullFor({ qos, firstNode }: Message): boolean {
    return qos === 0 && firstNode !== undefined && this.logs.some(isOverrun)
  }

  /** A message from another queue or a delayed exchange has no publisher who could send it again, so it becomes a dead letter. */
  override refuse(message: Message): false {
    const { refusedBy } = message.origin
    const { hasDeaths, isOfDelayedExchange } = amqpFactsOf(message.origin)
    const isWanted = this.#deadLettersRefused
    const isLetter = refusedBy.length > 0 ? isWanted || hasDeaths || isOfDelayedExchange : isWanted && this.host.isFull
    if (!isLetter) return super.refuse(message)
    this.context.queues.ledger.copies++
    this.context.queues.ledger.delivered++
    this.letters.addRefused(message)
    return false
  }

  /** Whether a client has asked for a single message since the last call. */
  wasPulled(): boolean {
    const before = this.#knownPulls
    this.#knownPulls = this.dispatcher.pulls.count
    return this.#knownPulls !== before
  }

  append(message: Message): boolean {
    this.#expiry.added(message)
    const lane = this.definition.priorities ? laneOf(message, this.definition) : (this.turns?.admit(message) ?? 0)
    return this.logs[lane]!.append(message)
  }

  attach(consumer: Consumer, request: AttachRequest): readonly [Attachment, number] {
    if (this.definition.declared === undefined) return [this.dispatcher.attach(consumer, request), 0]
    this.enforceLimits()
    const attachment = this.dispatcher.attach(consumer, request)
    const pull = (): void => {
      this.enforceLimits()
      attachment.pull()
    }
    return [{ ...attachment, pull }, 0]
  }

  /** Removes what is rejected, has expired or exceeds a limit now, before a client counts or takes the messages. */
  enforceLimits(): void {
    this.dispatcher.removeExhausted()
    this.#expiry.catchUp()
    this.#finishRun()
  }

  /** Whether messages that were due by this monotonic time must still be passed on. Removes as many as one run can. */
  hasOverdue(dueMs: number): boolean {
    this.enforceLimits()
    return this.letters.held.messages > 0 || !this.#expiry.hasReached(dueMs)
  }

  readable(): void {
    this.dispatcher.wake()
  }

  tick(nowMs: number): void {
    this.dispatcher.tick(nowMs)
    // Removals are not synced by themselves, so a power failure would repeat all jobs since the last message.
    if (this.#syncedAcks !== this.dispatcher.acknowledged) this.whenRecorded(() => {})
    this.#syncedAcks = this.dispatcher.acknowledged
    if (this.letters.tick(nowMs)) this.dispatcher.wake()
    this.#expiry.tick(nowMs)
  }

  /** Removes all messages, also those in flight. @returns their number */
  purge(): number {
    this.dispatcher.closeAll()
    this.letters.clear()
    this.dispatcher.wake()
    return this.logs.reduce((sum, log) => sum + log.removeBefore(Infinity), 0)
  }

  /** Removes the messages that no consumer has. May wait for the disk. @returns their number */
  purgeWaiting(): number {
    const { dispatcher, ready } = this
    if (dispatcher.inFlight + this.letters.held.messages === 0) return this.purge()
    for (const open of dispatcher.select(({ member }) => member === undefined)) {
      dispatcher.close(open)
      open.lane.log.remove(open.offset, open.bytes)
    }
    for (const { log, cursor } of dispatcher.lanes) log.removeBefore(Infinity, cursor)
    dispatcher.wake()
    return ready - this.ready
  }

  override flush(): void {
    super.flush()
    this.dispatcher.save()
  }

  override delete(): void {
    this.dispatcher.stop(Detached.deleted)
    this.#compaction?.forgetKeys()
    this.letters.clear()
    super.delete()
  }

  // ── the policy of the dispatcher ───────────────────────────────────────────────────────────────────────────────

  get strategy(): Strategy {
    return this.definition.strategy
  }

  get keyPrefetch(): number {
    return this.strategy === 'key' ? 1 : Infinity
  }

  get redelivery(): QueueDefinition {
    return this.definition
  }

  endOf(log: MessageLog): number {
    return this.#compaction !== undefined && log === this.logs[0] ? this.#compaction.compacted : log.durable
  }

  present({ message }: LogEntry, failures: number): Message {
    return this.context.properties.to(message, failures)
  }

  acknowledged({ lane, offset, bytes }: OpenMessage): void {
    lane.log.remove(offset, bytes)
  }

  isExpired(lane: Lane, entry: LogEntry, nowMs: number): boolean {
    return this.#expiry.isExpired(lane, entry, nowMs)
  }

  discarded({ lane, offset, failures }: OpenMessage, message: Message, why: DiscardReason, cause?: LetterCause): void {
    const loss = why === 'rejected' ? 'refused-by-client' : why
    this.letters.removeOrHold(lane.log, offset, message, { loss, failures, cause })
  }

  /** Consumers were served first, so that limits apply to what is left. */
  dispatched(): void {
    const compaction = this.#compaction
    const before = compaction?.compacted
    const isCompacting = compaction?.step(0) === true || compaction?.compacted !== before
    if (this.letters.run() || isCompacting) this.dispatcher.wake()
    this.#expiry.run()
    this.#finishRun()
  }

  // ── limits ─────────────────────────────────────────────────────────────────────────────────────────────────────

  /** Gives up a message that no consumer has. False: it stays, because its dead letter is refused for now. */
  drop({ log }: Lane, [offset, open]: Waiting, message: Message, loss: MessageLoss): boolean {
    if (!this.letters.tryRemove(log, offset, message, { loss, failures: open?.failures ?? 0 })) return false
    if (open !== undefined) this.dispatcher.close(open)
    return true
  }

  #finishRun(): void {
    if (this.definition.overflow !== 'reject') this.#dropOverflow()
    // In the same commit as the letters, so that a start does not send them again.
    if (this.letters.hasPassedOn) super.flush()
    this.letters.hasPassedOn = false
    this.host.checkFull()
  }

  /** Messages in flight do not count. The arguments are what would be added. */
  #exceedsLimits(messages: number, bytes: number): boolean {
    const { maxMessages, maxBytes } = this.definition
    return (
      (maxMessages !== undefined && this.ready + messages > maxMessages) ||
      (maxBytes !== undefined &&
        this.bytes - this.dispatcher.inFlightBytes - this.letters.held.bytes + bytes > maxBytes)
    )
  }

  /** How many messages the consumers of a declared queue would take now. In RabbitMQ these never wait, so they count for no limit. */
  #roomOfConsumers(): number {
    // The messages of a group wait for their consumer, whatever room the others have.
    if (this.definition.declared === undefined || this.dispatcher.hasKeys) return 0
    const { all, active } = this.dispatcher.members
    let room = 0
    for (const member of all)
      if (member.ready && (this.strategy !== 'single-active' || member === active))
        room += member.window.size - member.inFlight
    return room
  }

  /** Removes the oldest waiting messages of the lowest priority. */
  #dropOverflow(): void {
    if (!this.#exceedsLimits(0, 0) || this.#roomOfConsumers() > 0) return
    let steps = stepsPerRun
    // Messages that cannot be delivered yet may still go to a consumer, or replace others.
    const endOf = (log: MessageLog): number => (this.definition.declared ? log.end : this.endOf(log))
    const undecided = this.logs.reduce((sum, log) => sum + log.end - endOf(log), 0)
    for (const lane of this.dispatcher.lanes.toReversed())
      for (const waiting of waitingIn(lane, endOf(lane.log))) {
        if (!this.#exceedsLimits(-undecided, -undecided)) return
        if (steps-- === 0) return this.dispatcher.wake()
        const message = lane.log.read(waiting[0])?.message
        if (message === undefined || !this.drop(lane, waiting, message, 'queue-full')) return
      }
  }

  #addLanes(count: number, sessions: readonly RecoveredSession[]): void {
    while (this.logs.length < count) {
      const key = `${this.address}/log/${this.logs.length}`
      const log = this.addLog(sessions)
      const counts = new FailureCounts(this.context.tables.failures, key, log)
      this.dispatcher.lanes.unshift(new Lane(log, 0, counts, this.logs.length - 1))
    }
  }
}
