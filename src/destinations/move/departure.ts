import { StateMachine } from '../../base/util/state-machine.ts'
import type { RecordWriter } from '../../store/records/codec.ts'
import type { Table } from '../../store/tables/table.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import { withLife } from '../life/codec.ts'
import type { MoveAttempt } from '../tables.ts'
import type { MoveStep } from './frames.ts'
import { type MoveContext, repeatMs, sendStep } from './protocol.ts'
import { LastSerials } from './last-serials.ts'
import { LogCopy } from './log-copy.ts'
import { type DepartureEvent, type DepartureState, departureTransitions } from './states.ts'

/** Consumers have this time to acknowledge the messages that they have. */
const settleMs = 5000
/** An attempt ends when the other node does not answer for this time. */
const answerMs = 30_000
/** The cut begins when so little is left, which takes a moment also on a slow link. */
const cutBytes = 64 * 1024
/** A further round before the cut has at most this part of the bytes of the last one, so fast writers cannot prevent the end. */
const roundFactor = 0.9

/** Gives a destination of this node to another one. See `protocol.ts`. */
export class DestinationDeparture {
  readonly #state = new StateMachine<DepartureState, MoveStep['type'], DepartureEvent>(departureTransitions, 'offered')
  readonly #context: MoveContext
  readonly #ended: (failure: string | undefined) => void
  readonly #copy: LogCopy
  readonly #definition: string
  #changedMs: number
  #marks: LastSerials | undefined = undefined
  #isDrain = false
  /** `fixedStateOf` at the offer. */
  #offered = ''
  #roundBytes = Infinity

  /** Continues a move that is decided, or prepares a new one. */
  constructor(
    readonly hosted: HostedDestination,
    readonly attempt: MoveAttempt,
    context: MoveContext,
    ended: (failure: string | undefined) => void,
  ) {
    this.#context = context
    this.#ended = ended
    this.#copy = new LogCopy(
      hosted.destination,
      (step, rest) => this.#send(step, rest),
      () => this.#sendMore(),
    )
    this.#definition = JSON.stringify(hosted.state.definition)
    this.#changedMs = context.parts.now()
    if (hosted.life.is('departed') && this.#tryAdvance('restored')) this.#decide()
  }

  /** Falls while the copy makes progress. Before that it is 0, as what consumers take is no progress of the move. */
  get left(): number {
    return this.#copy.left
  }

  get isPreparing(): boolean {
    return this.#state.is('preparing')
  }

  offer(isDrain: boolean, copiesFirst = this.hosted.destination.messages > 0): void {
    const { hosted } = this
    const { logs } = hosted.destination
    const marks = (this.#marks = new LastSerials(this.#context.channel.self))
    hosted.intercept = (message) => void marks.add(message)
    this.#isDrain = isDrain
    this.#offered = fixedStateOf(hosted)
    const bytes = logs.reduce((sum, log) => sum + log.storedBytes, 0)
    const needsDisk = this.#context.parts.store.hasDisk
    this.#send({
      type: 'offer',
      state: withLife(hosted.state, hosted.life),
      logs: logs.length,
      bytes,
      needsDisk,
      isDrain,
      copiesFirst,
      bindings: hosted.bindings.size > 0 ? [...hosted.bindings] : undefined,
    })
  }

  receive(step: MoveStep): void {
    if (step.type === 'refused') return this.#fail(step.why)
    if (step.type === 'done') return this.#finishWhenStored()
    if (!this.#tryAdvance(step.type)) return
    if (step.type === 'holding') this.#settle()
    else if (step.type === 'complete') this.#decide()
    else {
      this.#copy.confirm()
      this.#sendMore()
    }
  }

  /** A node that starts again before the cut may not know the subscription of the new node. */
  unlinked(node: string): void {
    const isAffected = node === this.attempt.node || !this.#isSending
    if (isAffected && !this.#isDecided) this.#fail(`the link to node ${node} has closed`)
  }

  tick(nowMs: number): void {
    if (this.#isSending && this.#context.channel.isDelayed(this.attempt.node)) this.#changedMs = nowMs
    const waitedMs = nowMs - this.#changedMs
    if (this.#state.is('committed')) {
      const { cluster } = this.#context.parts
      if (cluster.ready && !cluster.isMember(this.attempt.node)) this.#fail('the node was removed from the cluster')
      else if (waitedMs >= repeatMs) this.#commit()
    } else if (this.#isDecided) return
    else if (JSON.stringify(this.hosted.state.definition) !== this.#definition) this.#fail('the settings have changed')
    else if (waitedMs >= answerMs) this.#fail('a node is not responding')
    else if (this.#state.is('settling') && (waitedMs >= settleMs || this.#isSettled())) this.#awaitBarrier()
  }

  cancel(): void {
    this.#fail('it was deleted')
  }

  get #isDecided(): boolean {
    return this.#state.is('deciding') || this.#state.is('committed')
  }

  get #isSending(): boolean {
    return this.isPreparing || this.#state.is('copying') || this.#state.is('sent')
  }

  #sendMore(): void {
    // The other node cannot answer while a batch is being read.
    this.#changedMs = this.#context.parts.now()
    if (this.isPreparing) this.#prepare()
    else if (this.#state.is('copying')) this.#sendRest()
  }

  /** Each round sends what was appended during the one before it. */
  #prepare(): void {
    const copy = this.#copy
    if (fixedStateOf(this.hosted) !== this.#offered) return this.#fail('the settings have changed')
    copy.sendMore()
    if (!copy.isConfirmed) return
    const bytes = copy.unsentBytes()
    const isFirst = this.#roundBytes === Infinity
    if (isFirst || (bytes > cutBytes && bytes <= this.#roundBytes * roundFactor)) {
      this.#roundBytes = bytes
      copy.beginRound()
      return this.#prepare()
    }
    if (!this.#context.channel.reachesAll()) return this.#fail('a cluster node is unreachable')
    this.#state.advance('prepared')
    this.offer(this.#isDrain, false)
  }

  #settle(): void {
    this.hosted.advance('leave')
    for (const { members } of this.hosted.destination.dispatchers)
      for (const member of [...members.all]) members.remove(member)
    if (this.#isSettled()) this.#awaitBarrier()
  }

  #isSettled(): boolean {
    const { dispatchers, outputs } = this.hosted.destination
    return dispatchers.every(({ inFlight }) => inFlight === 0) && ![...outputs.readers].some((one) => one.isBusy())
  }

  #awaitBarrier(): void {
    const { channel } = this.#context
    this.#state.advance('settled')
    this.#changedMs = this.#context.parts.now()
    this.hosted.attachments.interrupt()
    this.hosted.destination.outputs.interrupt()
    if (!channel.reachesAll()) return this.#fail('a cluster node is unreachable')
    channel.whenForwarded(() => {
      if (this.#tryAdvance('barrierPassed')) this.#cut()
    })
  }

  #cut(): void {
    this.#copy.beginRound()
    this.hosted.intercept = undefined
    this.#send({ type: 'cut', marks: this.#marks!.rows })
  }

  #sendRest(): void {
    this.#copy.sendMore()
    if (this.#copy.left > 0) return
    this.#state.advance('sentAll')
    this.#copy.close()
    this.#copy.sendTransactions()
    this.#sendEnd()
  }

  #sendEnd(): void {
    const { destination } = this.hosted
    const { offsets, failures, outputs, producers } = destination.context.tables
    const prefix = `${destination.address}/`
    const rowsOf = <T>(table: Table<T>): [string, T][] => [...table].filter(([key]) => key.startsWith(prefix))
    destination.flush()
    const sequences = rowsOf(producers)
    const rows = {
      offsets: rowsOf(offsets),
      failures: rowsOf(failures),
      outputs: rowsOf(outputs),
      ...(sequences.length > 0 && { producers: sequences }),
    }
    const periods = destination.arrivals?.exported()
    this.#send({ type: 'end', ends: this.#copy.ends, rows, periods })
  }

  #decide(): void {
    const { hosted } = this
    hosted.advance('decide', { departure: this.attempt })
    hosted.destination.whenRecorded(() => {
      if (this.#tryAdvance('recorded')) this.#commit()
    })
  }

  #commit(): void {
    this.#changedMs = this.#context.parts.now()
    this.#send({ type: 'commit' })
  }

  /** After a restart, a node that has not stored the departure would take the destination for lost, and send its messages again. */
  #finishWhenStored(): void {
    const { channel } = this.#context
    channel.whenKnown((isKnown) => {
      if (!isKnown || !channel.reachesAll()) return
      channel.whenForwarded(() => {
        if (this.#tryAdvance('done')) this.#finish()
      })
    })
  }

  #finish(): void {
    const { hosted } = this
    this.#context.hosted.delete(hosted.destination.address)
    hosted.delete()
    this.#ended(undefined)
  }

  #fail(why: string): void {
    const { hosted } = this
    // Readers may have got offsets from the other node that name other messages here.
    if (this.#isDecided) hosted.advance('revoke', { id: this.#context.newId() })
    if (!this.#tryAdvance('fail')) return
    if (hosted.life.is('leaving')) {
      hosted.attachments.interrupt()
      hosted.destination.outputs.interrupt()
      hosted.advance('stay')
    }
    hosted.intercept = undefined
    this.#copy.close()
    this.#send({ type: 'abort' })
    this.#ended(why)
  }

  #tryAdvance(event: MoveStep['type'] | DepartureEvent): boolean {
    const isAllowed = this.#state.tryAdvance(event)
    if (isAllowed) this.#changedMs = this.#context.parts.now()
    return isAllowed
  }

  #send(step: MoveStep, rest?: RecordWriter): void {
    sendStep(this.#context.channel, this.hosted.address, this.attempt, step, rest)
  }
}

/** What the new node takes from the first offer. The two other fields change in normal use, and come with the second one. */
function fixedStateOf({ state, destination }: HostedDestination): string {
  return JSON.stringify([destination.logs.length, { ...state, trimmedTo: undefined, unusedMs: undefined }])
}
