import type { Message } from '../base/message/message.ts'
import type { LossCounts, MessageLoss } from '../sessions/losses.ts'
import type { RecoveredSession } from '../store/port.ts'
import type { Attachment, AttachRequest, Consumer } from './consumer.ts'
import type { DottedTopics } from './bindings/dotted-topics.ts'
import type { DeadLetters } from './dead-letters.ts'
import type { Definition } from './definition.ts'
import type { DispatchContext, Dispatcher } from './dispatch/dispatcher.ts'
import { Fullness } from './full-queues.ts'
import type { HostedDestination } from './hosted-destination.ts'
import type { ArrivalTimes } from './log/arrival-times.ts'
import { usedOffsets } from './log/gaps.ts'
import { type LogOwner, MessageLog } from './log/message-log.ts'
import type { ProducerSequences } from './log/producer-sequences.ts'
import { OutputPositions } from './output/positions.ts'
import type { Quota } from '../base/quotas/quotas.ts'
import type { StreamTransactions } from './stream/transactions.ts'
import { keyOfSession, type StoredOffset } from './tables.ts'
import type { BacklogMemory } from './queue/backlog-memory.ts'
import type { Formats } from '../payloads/formats/formats.ts'

export interface DestinationContext extends DispatchContext {
  readonly formats: Formats
  readonly deadLetters: DeadLetters
  readonly dotted: DottedTopics
  readonly compactionKeys: Quota
  readonly backlogMemory: BacklogMemory
}

/** What queues, streams and buffers have in common. */
export abstract class Destination<Kind extends Definition = Definition> implements LogOwner {
  readonly address: string
  /** By priority. A stream has one. */
  readonly logs: MessageLog[] = []
  /** For the ledger, which counts the losses here. */
  readonly clientId: string
  losses: LossCounts | undefined = undefined
  readonly keepsSenders: boolean = false
  readonly outputs: OutputPositions
  /** Only a stream has them. */
  readonly producers: ProducerSequences | undefined = undefined
  readonly transactions: StreamTransactions | undefined = undefined
  /** A queue has none. */
  abstract readonly arrivals: ArrivalTimes | undefined
  abstract readonly tailLimit: LogOwner['tailLimit']
  /** Why it has last refused a message. Undefined: for its own limit. */
  #usedUpShare: string | undefined = undefined
  #awaitingRecord: (() => void)[] = []
  readonly #record: () => void

  constructor(
    readonly host: HostedDestination,
    public definition: Kind,
    readonly context: DestinationContext,
  ) {
    this.address = host.address
    this.clientId = host.clientId
    this.outputs = new OutputPositions(context.tables.outputs, this.address)
    this.#record = context.tasks.create(() => this.#recordNow())
  }

  get messages(): number {
    return this.logs.reduce((sum, log) => sum + log.messages, 0)
  }

  get bytes(): number {
    return this.logs.reduce((sum, log) => sum + log.bytes, 0)
  }

  /** Messages since it was created. */
  get received(): number {
    return this.logs.reduce((sum, log) => sum + usedOffsets(log.gaps, 0, log.end), 0)
  }

  /** Whether it has a consumer. */
  get isRead(): boolean {
    return this.dispatchers.some(({ members }) => members.all.length > 0)
  }

  /** Whether it has messages that a consumer or an output may still need. */
  get hasUnsent(): boolean {
    return this.messages > 0
  }

  /** What all nodes are told while it is full. */
  get fullness(): number {
    return this.host.isTemporary ? Fullness.limit : Fullness.space
  }

  /** One for a queue, and one for each reader or group of a stream. */
  abstract get dispatchers(): readonly Dispatcher[]
  /** It is full, and publishers are refused. */
  abstract get rejects(): boolean
  /** @returns true when the message was added to the store's record, which the caller must then complete */
  abstract append(message: Message): boolean
  /** @returns the attachment, and the offset from which a stream is read @throws MqttError */
  abstract attach(consumer: Consumer, request: AttachRequest): readonly [Attachment, number]
  abstract configure(definition: Kind): void
  abstract readable(): void
  abstract tick(nowMs: number): void

  /** Whether a message is not for it, although it matches a filter. */
  ignores(_message: Message): boolean {
    return false
  }

  /** Whether the publisher of a message has used up its share of it. */
  isFullFor(_message: Message): boolean {
    return false
  }

  /** A message is not added for lack of space. Called while its record is being written. @returns as `append` */
  refuse(message: Message): false {
    this.miss(message)
    return false
  }

  /**
   * A will, an event or a message that only matches a filter or binding has no publisher that could keep it.
   * @returns whether it has become a dead letter
   */
  protected miss(message: Message): boolean {
    const { deadLetters, queues } = this.context
    const share = this.rejects ? undefined : this.host.shares.usedUp
    // A message from another node can arrive when there is space again. One with QoS 0 raises no alarm.
    if (this.host.isFull && message.qos > 0) this.#usedUpShare = share
    // `refusedBy` tells that an AMQP or STOMP publisher was answered.
    const isKept = message.origin.refusedBy.length === 0 && deadLetters.missed(this.address, message, share)
    queues.ledger.copies++
    if (isKept) queues.ledger.countLetter('queue-full', this, message)
    else queues.ledger.lose('queue-full', this, message, this.#usedUpShare)
    return isKept
  }

  /** Called when it may have begun or ceased to take messages. */
  announceShares(): void {}

  /** Called after a start, with a unique id. */
  beginRun(_id: string): void {}

  /** Continues the deliveries of the node from which it has moved here. */
  adoptProgress(_offsets: Iterable<readonly [string, StoredOffset]>): void {
    for (const dispatcher of this.dispatchers) dispatcher.restoreFailures()
  }

  /** Records all changes. */
  flush(): void {
    for (const log of this.logs) log.flush()
  }

  delete(): void {
    this.outputs.deleteAll()
    for (const log of this.logs) log.delete()
  }

  /** Calls `then` when all changes so far are durable. */
  whenRecorded(then: () => void): void {
    this.#awaitingRecord.push(then)
    this.#record()
  }

  damaged(messages: number): void {
    for (let count = 0; count < messages; count++) this.lose('damaged', undefined)
  }

  /** Counts a message that no consumer gets. @param isKept it becomes a dead letter */
  lose(loss: MessageLoss, message: Message | undefined, isKept = loss === 'output-rejected'): void {
    const { ledger } = this.context.queues
    ledger.copies++
    if (message !== undefined) ledger.topics.of(message.topic).copies++
    if (isKept && message !== undefined) ledger.countLetter(loss, this, message)
    else ledger.lose(loss, this, message)
  }

  /** Opens the log of the next priority. */
  protected addLog(sessions: readonly RecoveredSession[]): MessageLog {
    const name = `${this.address}/log/${this.logs.length}`
    const own = sessions.filter((session) => keyOfSession(session).startsWith(`${name}/`))
    const log = new MessageLog(name, this.context, this, own)
    this.logs.push(log)
    return log
  }

  #recordNow(): void {
    const { store } = this.context.queues
    const waiting = this.#awaitingRecord
    this.#awaitingRecord = []
    this.flush()
    store.whenDurable(store.sync(), () => {
      for (const then of waiting) then()
    })
  }
}
