import { StateMachine } from '../../base/util/state-machine.ts'
import type { Message } from '../../base/message/message.ts'
import { stepsPerRun } from '../../base/util/tasks.ts'
import { type RecoveredSession, whyFull } from '../../store/port.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { MessageReader } from '../../store/records/message.ts'
import type { Definition } from '../definition.ts'
import { PriorityTurns } from '../dispatch/priority-turns.ts'
import { HostedDestination } from '../hosted-destination.ts'
import { readLife, type StoredState, withLife } from '../life/codec.ts'
import { Life } from '../life/life.ts'
import { type LogOwner, MessageLog, sizeOf } from '../log/message-log.ts'
import { offsetPageCodec } from '../log/offset-set.ts'
import { ProducerSequences } from '../log/producer-sequences.ts'
import { isHeldSession, type MoveAttempt } from '../tables.ts'
import type { MoveStep } from './frames.ts'
import { batchBytes, type MoveContext, repeatMs, sendStep } from './protocol.ts'
import { LastSerials } from './last-serials.ts'
import { type ArrivalEvent, type ArrivalState, arrivalTransitions } from './states.ts'
import type { LogEntry } from '../log/tail.ts'

type StepOf<Type> = Extract<MoveStep, { type: Type }>

/** Held messages above this number are packed into segments. */
const heldTailOffsets = 60_000

/** Takes a destination of another node. See `protocol.ts`. */
export class DestinationArrival implements LogOwner {
  /** Segments have no serials, so nothing is packed before the cut. */
  readonly tailLimit = { offsets: Infinity, bytes: Infinity }
  readonly definition = { compress: false }
  readonly keepsSenders = true
  readonly #state = new StateMachine<ArrivalState, MoveStep['type'], ArrivalEvent>(arrivalTransitions, 'offered')
  readonly #context: MoveContext
  readonly #ended: (hosted: HostedDestination | undefined) => void
  readonly #append: () => void
  /** Undefined until it has created its part. */
  #parts: { readonly hosted: HostedDestination; readonly held: MessageLog } | undefined = undefined
  #marks: LastSerials | undefined = undefined
  #sentMs = -Infinity

  /** @param ended gets the destination, unless the move has failed */
  constructor(
    readonly address: string,
    readonly attempt: MoveAttempt,
    context: MoveContext,
    ended: (hosted: HostedDestination | undefined) => void,
  ) {
    this.#context = context
    this.#ended = ended
    this.#append = context.destinations.tasks.create(() => this.#appendHeld())
  }

  begin(offer: StepOf<'offer'>): void {
    if (offer.copiesFirst !== true) return this.#subscribe(offer)
    this.#state.advance('prepare')
    this.#create(offer)
    this.#requestNext()
  }

  /** Continues after a start. */
  restore(state: StoredState, sessions: readonly RecoveredSession[]): HostedDestination | undefined {
    const hosted = this.#open(state, sessions)
    const { life } = hosted
    if (life.isPartial) return void this.#discard()
    this.tailLimit.offsets = heldTailOffsets
    this.#state.advance('restored')
    hosted.destination.whenRecorded(() => {
      if (life.is('complete')) this.#recorded()
      else if (this.#state.tryAdvance('resumed')) this.#accept()
    })
    return hosted
  }

  receive(step: MoveStep, reader: RecordReader): void {
    if (step.type === 'abort') return this.#discard()
    if (!this.#state.tryAdvance(step.type)) return
    if (step.type === 'offer') this.#subscribe(step)
    else if (step.type === 'removed') this.#remove(step)
    else if (step.type === 'cut') this.#cut(step)
    else if (step.type === 'batch') this.#copy(step.log, reader)
    else if (step.type === 'transactions') this.#copyTransactions(step, reader)
    else if (step.type === 'end') this.#end(step)
    else if (step.type === 'commit') this.#accept()
  }

  unlinked(node: string): void {
    const needsAll = this.#state.is('offered') || this.#state.is('holding') || this.#state.is('atBarrier')
    if (needsAll || (this.#takesBatches && node === this.attempt.node))
      this.#refuse(`the link to node ${node} has closed`)
  }

  tick(nowMs: number): void {
    const { cluster } = this.#context.parts
    if (this.#state.is('preparing') && cluster.draining) return this.#refuse('the node is being drained')
    if (this.#state.is('appending')) this.#append()
    if (!this.#state.is('complete')) return
    if (cluster.ready && !cluster.isMember(this.attempt.node) && this.#state.tryAdvance('orphaned')) this.#accept()
    else if (nowMs - this.#sentMs >= repeatMs) this.#report()
  }

  // ── the owner of the held messages ─────────────────────────────────────────────────────────────────────────────

  readable(): void {}

  damaged(messages: number): void {
    this.#parts?.hosted.destination.damaged(messages)
  }

  // ── steps ──────────────────────────────────────────────────────────────────────────────────────────────────────

  get #takesBatches(): boolean {
    return this.#state.is('preparing') || this.#state.is('copying')
  }

  #create({ state, logs }: StepOf<'offer'>): HostedDestination {
    const arrival = { ...this.attempt, definition: state.definition, next: 0 }
    const life = new Life({ ...readLife(state).states, move: 'preparing' })
    const definition = withoutRemovals(state.definition, logs)
    const row = withLife({ ...state, definition, arrival, lastMove: arrival.id, firstOffsets: undefined }, life)
    return this.#open(row, [])
  }

  #open(state: StoredState, sessions: readonly RecoveredSession[]): HostedDestination {
    const { address } = this
    const own = sessions.filter((session) => !isHeldSession(session))
    const hosted = new HostedDestination(address, state, this.#context, own)
    const held = new MessageLog(`${address}/held`, hosted.destination.context, this, sessions.filter(isHeldSession))
    hosted.intercept = (message) => this.#marks?.covers(message) !== true && held.append(message)
    this.#parts = { hosted, held }
    return hosted
  }

  /** Messages that were published before the offer are not in the marks of the old node, so they must not be held. */
  #subscribe(offer: StepOf<'offer'>): void {
    const { channel } = this.#context
    if (!channel.reachesAll()) return this.#refuse('a cluster node is unreachable')
    channel.whenForwarded(() => {
      if (!this.#state.tryAdvance('barrierPassed')) return
      const hosted = this.#parts?.hosted ?? this.#create(offer)
      const { trimmedTo, unusedMs } = offer.state
      if (hosted.stream) hosted.stream.trimmedTo = trimmedTo ?? 0
      hosted.markUsed(unusedMs)
      hosted.advance('hold', { trimmedTo, unusedMs })
      this.#context.bindings.adopt(hosted, offer.bindings ?? [])
      channel.whenKnown((isKnown) => {
        if (this.#state.is('over')) return
        if (isKnown && channel.reachesAll()) this.#send({ type: 'holding' })
        else this.#refuse('a cluster node is not responding')
      })
    })
  }

  #cut(step: StepOf<'cut'>): void {
    const { channel } = this.#context
    const { held } = this.#parts!
    const marks = (this.#marks = new LastSerials(channel.self, step.marks))
    for (let offset = held.seek(0); offset < held.end; offset = held.seek(offset + 1)) {
      const message = held.read(offset, true)?.message
      if (message !== undefined && marks.covers(message)) held.remove(offset, sizeOf(message))
    }
    this.tailLimit.offsets = heldTailOffsets
    if (!channel.reachesAll()) return this.#refuse('a cluster node is unreachable')
    // After this, no message comes that the marks cover, so they need not be stored.
    channel.whenForwarded(() => {
      if (this.#state.tryAdvance('barrierPassed')) this.#requestNext()
    })
  }

  #copy(log: number, reader: RecordReader): void {
    const { parts, destinations } = this.#context
    if (parts.store.full) return this.#refuse(whyFull(parts.store))
    const { hosted } = this.#parts!
    const body = new MessageReader()
    const entries: LogEntry[] = []
    while (reader.left > 0) {
      const offset = reader.varint()
      const atMs = reader.f64()
      const message = body.overBody(reader.buffer, reader.at, reader.end).message(destinations.topics, -parts.now())
      entries.push({ offset, atMs, message })
      reader.at = body.payloadEnd
    }
    hosted.destination.logs[log]!.appendSegment(entries)
    hosted.checkFull()
    this.#requestNext()
  }

  #copyTransactions({ rows, pageKeys }: StepOf<'transactions'>, reader: RecordReader): void {
    const { transactions } = this.#parts!.hosted.destination
    for (const row of rows) transactions?.setRow(row)
    for (const key of pageKeys) transactions?.addPage(key, offsetPageCodec.read(reader))
  }

  #remove({ removals }: StepOf<'removed'>): void {
    const { destination, state } = this.#parts!.hosted
    const { definition } = state.arrival!
    const isCompacted = definition.kind === 'stream' && definition.compact
    for (const { log: at, from, end, bytes } of removals) {
      const log = destination.logs[at]!
      if (bytes === 0) log.removeBefore(end, from)
      else if (log.remove(from, bytes) && isCompacted) shrinkIfHalved(log, from)
    }
  }

  /** Few batches are in memory, because a further one is requested when one is durable. */
  #requestNext(): void {
    this.#parts!.hosted.destination.whenRecorded(() => {
      if (this.#takesBatches) this.#send({ type: 'next' })
    })
  }

  #end({ ends, rows, periods }: StepOf<'end'>): void {
    const { hosted } = this.#parts!
    const { destination } = hosted
    const { tables } = destination.context
    for (const [at, end] of ends.entries()) destination.logs[at]!.skipTo(end)
    for (const [key, row] of rows.failures) tables.failures.set(key, row)
    for (const [key, row] of rows.outputs) tables.outputs.set(key, row)
    for (const [key, row] of rows.producers ?? []) tables.producers.set(key, row)
    ProducerSequences.restore(tables.producers, rows.producers ?? [], () => destination.producers)
    destination.arrivals?.adopt(periods!)
    destination.adoptProgress(rows.offsets)
    // The state is the last record: a crash before it discards the copy.
    destination.flush()
    this.#parts!.held.flush()
    this.#context.parts.store.sync()
    hosted.advance('copied', { firstOffsets: ends })
    destination.whenRecorded(() => this.#recorded())
  }

  #recorded(): void {
    if (this.#state.tryAdvance('recorded')) this.#report()
  }

  #report(): void {
    this.#sentMs = this.#context.parts.now()
    this.#send({ type: 'complete' })
  }

  #accept(): void {
    const { hosted } = this.#parts!
    hosted.advance('commit', { definition: hosted.state.arrival!.definition })
    this.#append()
  }

  /** New messages are held until none is left, which keeps their order. */
  #appendHeld(): void {
    const { store } = this.#context.parts
    if (!this.#state.is('appending') || store.full) return
    const { hosted, held } = this.#parts!
    const arrival = hosted.state.arrival!
    const messages: Message[] = []
    let next = held.seek(arrival.next)
    for (let bytes = 0; next < held.end && bytes < batchBytes && messages.length < stepsPerRun;) {
      const message = held.read(next, true)?.message.keep()
      next = held.seek(next + 1)
      if (message === undefined) continue
      message.persistent = store.hasDisk
      messages.push(message)
      bytes += message.bytes
    }
    const isLast = next === held.end
    store.atomically(() => {
      for (const message of messages) if (hosted.destination.append(message)) store.endMessage(message)
      if (isLast) hosted.advance('appended')
      else hosted.update({ arrival: { ...arrival, next } })
    })
    if (!isLast) return this.#append()
    this.#state.advance('appended')
    hosted.intercept = undefined
    held.delete()
    this.#ended(hosted)
  }

  #refuse(why: string): void {
    this.#send({ type: 'refused', why })
    this.#discard()
  }

  #discard(): void {
    if (!this.#state.tryAdvance('abort')) return
    this.#parts?.hosted.delete()
    this.#parts?.held.delete()
    this.#ended(undefined)
  }

  #send(step: MoveStep): void {
    sendStep(this.#context.channel, this.address, this.attempt, step)
  }
}

/** Frees the space of replaced messages, which the compaction of this node will never see. */
function shrinkIfHalved(log: MessageLog, offset: number): void {
  const segment = log.segmentAt(offset)!
  if (segment.mayBeHalved && log.read(log.seek(segment.summary.first), true)) log.shrink(segment)
}

/** Limits must not remove messages from a copy that is not complete. */
function withoutRemovals(definition: Definition, logs: number): Definition {
  if (definition.kind === 'buffer') return { ...definition, maxBytes: undefined, keepSeconds: undefined }
  const unlimited = { maxMessages: undefined, maxBytes: undefined }
  return definition.kind === 'queue'
    ? { ...definition, ...unlimited, lastValue: false, priorities: logs > PriorityTurns.lanes }
    : { ...definition, ...unlimited, maxAgeSeconds: undefined, compact: false }
}
