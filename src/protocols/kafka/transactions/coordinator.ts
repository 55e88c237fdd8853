import type { Random } from '../../../base/host.ts'
import { userOfOwner } from '../../../base/quotas/quotas.ts'
import { LogThrottle } from '../../../base/util/log-throttle.ts'
import type { Broker } from '../../../broker/broker.ts'
import type { HostedDestination } from '../../../destinations/hosted-destination.ts'
import { canEnd } from '../../../clients/access/authorization/accounts.ts'
import { whyFull } from '../../../store/port.ts'
import { ErrorCode } from '../wire/errors.ts'
import {
  type Answer,
  answerWhenDurable,
  type CallResult,
  type CallTo,
  type CoordinatorCall,
  type OwnedId,
  type ParticipantCall,
  type Producer,
} from './calls.ts'
import type { Deliveries } from './deliveries.ts'
import { IdLog, type IdState, keyOf } from './id-log.ts'

/** A request waits so long for the participants. KafkaJS repeats only some requests, and other clients pause first. */
export const holdMs = 5000
/** The highest epoch of the protocol is left for a fence. */
const maxEpoch = 2 ** 15 - 2

const done: CallResult = { error: ErrorCode.none }
const busy: CallResult = { error: ErrorCode.concurrentTransactions }
const fenced: CallResult = { error: ErrorCode.producerFenced }
const notOpen: CallResult = { error: ErrorCode.invalidTxnState }
const unknownProducer: CallResult = { error: ErrorCode.invalidProducerIdMapping }

/** A request that waits for the end of the previous transaction. */
interface HeldCall {
  readonly call: CoordinatorCall
  readonly answer: Answer
  readonly untilMs: number
}

/** An id whose state has a transaction. */
interface ActiveId extends OwnedId {
  /** The monotonic time of the time-out. */
  readonly dueMs: number
  readonly held: HeldCall[]
}

/** A random id needs no agreement between nodes, and is not repeated after a restore from a backup. */
export function newProducerId(random: Random): number {
  return random.below(2 ** 26) * 2 ** 27 + random.below(2 ** 27)
}

/**
 * Decides all transactions of the cluster while this node leads their stream.
 *
 *   no transaction ── add ──▶ open ── end, time-out or init ──▶ decided ── all participants have stored it ──▶ no transaction
 *
 * A state changes at once in memory. Clients and other nodes learn of it only when it is durable.
 */
export class TransactionCoordinator {
  readonly hosted: HostedDestination
  readonly #parts: Broker['parts']
  readonly #ids: IdLog
  readonly #deliveries: Deliveries
  readonly #isCurrent: () => boolean
  readonly #active = new Map<string, ActiveId>()
  readonly #log: LogThrottle

  /** @param isCurrent false: the stream must not change any more, and `close` has been called */
  constructor(broker: Broker, hosted: HostedDestination, deliveries: Deliveries, isCurrent: () => boolean) {
    this.hosted = hosted
    this.#parts = broker.parts
    this.#ids = new IdLog(broker, hosted)
    this.#deliveries = deliveries
    this.#isCurrent = isCurrent
    this.#log = new LogThrottle(broker.parts.clock)
  }

  /** Continues the stored transactions. Their time begins again, because their producers could not end them meanwhile. */
  resume(): void {
    for (const state of this.#ids.all()) {
      if (state.transaction === undefined) continue
      this.#activate(state)
      if (state.outcome !== undefined) this.#complete(state)
      else if (state.isStale) this.abort(state, 'the data directory was restored')
    }
  }

  /** The states with a transaction. */
  active(): IdState[] {
    return Array.from(this.#active.values(), (id) => this.#ids.get(id)!)
  }

  stateOf(id: OwnedId): IdState | undefined {
    return this.#ids.get(id)
  }

  serve(call: CoordinatorCall, answer: Answer): void {
    const result = this.#handle(call, answer)
    // A participant that keeps waiting relies on nothing, so a long transaction causes no syncs.
    if (call.type === 'check' && result === done) answer(result)
    else if (result !== undefined) answerWhenDurable(this.#parts.store, answer, result)
  }

  /** Aborts an open transaction. Its producer is fenced, but may ask for the next epoch. */
  abort(state: IdState, why: string): void {
    const { owner, id, producerId, epoch } = state
    this.#log.log(owner + why, (more) =>
      this.#parts.host.log.warn({ owner, transactionalId: id, ...more }, `a Kafka transaction was aborted: ${why}`),
    )
    this.#fence(state, { producerId, epoch })
  }

  tick(nowMs: number): void {
    for (const active of this.#active.values()) {
      const { held, dueMs } = active
      while (held.length > 0 && nowMs >= held[0]!.untilMs) held.shift()!.answer(busy)
      this.#abortIfUserDeleted(active)
      const state = nowMs >= dueMs ? this.#ids.get(active) : undefined
      if (isOpen(state)) this.abort(state!, 'it exceeded its transaction.timeout.ms')
    }
    this.#ids.expire(nowMs)
  }

  close(): void {
    const held = [...this.#active.values()].flatMap((active) => active.held)
    this.#active.clear()
    this.#ids.close()
    for (const { answer } of held) answer({ error: ErrorCode.notCoordinator })
  }

  /** Undefined: `answer` is called later. */
  #handle(call: CoordinatorCall, answer: Answer): CallResult | undefined {
    this.#abortIfUserDeleted(call)
    const state = this.#ids.get(call)
    if (call.type === 'init') return this.#init(call, state, answer)
    if (call.type === 'check') return this.#check(call, state)
    const isKnown = state !== undefined && !state.isStale && state.producerId === call.producerId
    // Clients take `unknownProducer` as an abort and write the records again, but an earlier attempt may have committed them.
    if (!isKnown) return call.type === 'end' && call.commits ? fenced : unknownProducer
    if (state.epoch !== call.epoch || call.epoch > maxEpoch) return fenced
    return call.type === 'add' ? this.#add(call, state, answer) : this.#end(call, state)
  }

  #init(call: CallTo<'init'>, state: IdState | undefined, answer: Answer): CallResult | undefined {
    const { store, host } = this.#parts
    const { owner, id, timeoutMs, producerId, epoch } = call
    const former = producerId < 0 ? undefined : { producerId, epoch }
    const known = state?.isStale ? undefined : state
    const isRepeated = isSame(call, known?.former)
    if (known && former && !isRepeated && !isSame(call, known)) return fenced
    if (isRepeated && isOpen(known)) return granted(known!)
    if (state?.transaction) {
      // The producer reads its offsets next, so the previous transaction must have ended everywhere.
      this.#hold(call, answer)
      if (isOpen(state)) this.#fence(state, former)
      return undefined
    }
    if (isRepeated && known!.epoch <= maxEpoch) return granted(known!)
    if (store.full) return { ...busy, why: whyFull(store) }
    const why = state === undefined ? this.#ids.refusal(call) : undefined
    if (why !== undefined) return { error: ErrorCode.policyViolation, why }
    const next: Producer =
      known && known.epoch < maxEpoch
        ? { producerId: known.producerId, epoch: known.epoch + 1 }
        : { producerId: newProducerId(host.random), epoch: 0 }
    this.#ids.set({ owner, id, ...next, timeoutMs, former, number: state?.number ?? 0 })
    return granted(next)
  }

  #add(call: CallTo<'add'>, before: IdState, answer: Answer): CallResult | undefined {
    const { store, clock } = this.#parts
    const begins = !isOpen(before)
    if (begins && !call.mayBegin) return notOpen
    if (begins && before.transaction) return void this.#hold(call, answer)
    if (begins && store.full) return { ...busy, why: whyFull(store) }
    const { epoch } = before
    const { beganMs = Math.floor(clock.wall()), partitions = [], offsetPartitions = [] } = before.transaction ?? {}
    const transaction = {
      epoch,
      beganMs,
      partitions: [...new Set([...partitions, ...call.partitions])],
      offsetPartitions: [...new Set([...offsetPartitions, ...call.offsetPartitions])],
    }
    const added = [
      ...transaction.partitions.slice(partitions.length),
      ...transaction.offsetPartitions.slice(offsetPartitions.length),
    ]
    const why = added.length > 0 ? this.#ids.refusal(before, added) : undefined
    if (why !== undefined) return { ...busy, why }
    const { account } = begins ? call : before
    const state: IdState = {
      ...before,
      account,
      number: before.number + Number(begins),
      outcome: undefined,
      transaction,
    }
    if (begins || added.length > 0) this.#ids.set(state)
    if (begins) this.#activate(state)
    if (call.partitions.length === 0) return { ...done, number: state.number }
    this.#join(state, call.partitions, answer)
    return undefined
  }

  #join(state: IdState, partitions: readonly string[], answer: Answer): void {
    const { clock } = this.#parts
    const untilMs = clock.now() + holdMs
    const isStillOpen = (): boolean =>
      this.#isCurrent() && isOpen(this.#ids.get(state)) && this.#ids.get(state)!.number === state.number
    const call = { ...participantCall(state, 'join'), partitions, offsetPartitions: [] }
    this.#deliveries.deliver(
      call,
      () => isStillOpen() && clock.now() < untilMs,
      (result) => {
        // The repeated request gets the error that applies then.
        if (!isStillOpen()) return answer(busy)
        if (result.error !== ErrorCode.invalidTxnState) return answer(result)
        this.abort({ ...this.#ids.get(state)!, isStale: true }, 'a partition has seen a later transaction of its id')
        answer(busy)
      },
    )
  }

  #end({ commits }: CallTo<'end'>, state: IdState): CallResult {
    if (!isOpen(state)) return commits === (state.outcome === 'commit') ? done : notOpen
    this.#decide({ ...state, outcome: commits ? 'commit' : 'abort' })
    return done
  }

  #check(call: CallTo<'check'>, state: IdState | undefined): CallResult {
    if (!state?.transaction || state.producerId !== call.producerId || state.number !== call.number) return notOpen
    if (call.holdsBackDevices && isOpen(state)) this.abort(state, 'one of its streams now captures MQTT topics')
    return done
  }

  #abortIfUserDeleted(id: OwnedId): void {
    const state = this.#ids.get(id)
    if (!isOpen(state) || !canEnd(state?.account)) return
    if (this.#parts.accounts.hasEnded(userOfOwner(id.owner), state.account)) this.abort(state, 'its user was deleted')
  }

  #fence(state: IdState, former: Producer | undefined): void {
    this.#decide({ ...state, epoch: state.epoch + 1, former, outcome: 'fence' })
  }

  #decide(state: IdState): void {
    this.#ids.set(state)
    this.#complete(state)
  }

  /** Nothing changes the state until the participants have the outcome. */
  #complete(state: IdState): void {
    this.#deliveries.deliver(participantCall(state, state.outcome!), this.#isCurrent, () => {
      if (!this.#isCurrent()) return
      const { held } = this.#active.get(keyOf(state))!
      this.#active.delete(keyOf(state))
      this.#ids.set({ ...state, transaction: undefined })
      for (const { call, answer } of held) this.serve(call, answer)
    })
  }

  #activate({ owner, id, timeoutMs }: IdState): void {
    const dueMs = this.#parts.clock.now() + timeoutMs
    this.#active.set(keyOf({ owner, id }), { owner, id, dueMs, held: [] })
  }

  #hold(call: CoordinatorCall, answer: Answer): void {
    this.#active.get(keyOf(call))!.held.push({ call, answer, untilMs: this.#parts.clock.now() + holdMs })
  }
}

function isOpen(state: IdState | undefined): boolean {
  return state?.transaction !== undefined && state.outcome === undefined
}

function isSame(one: Producer, other: Producer | undefined): boolean {
  return one.producerId === other?.producerId && one.epoch === other.epoch
}

function granted({ producerId, epoch }: Producer): CallResult {
  return { ...done, producer: { producerId, epoch } }
}

function participantCall(state: IdState, type: ParticipantCall['type']): ParticipantCall {
  const { owner, id, producerId, number, timeoutMs } = state
  const { epoch, partitions, offsetPartitions } = state.transaction!
  return { type, owner, id, producerId, epoch, number, timeoutMs, partitions, offsetPartitions }
}
