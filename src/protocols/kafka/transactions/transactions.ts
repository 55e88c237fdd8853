import { ownerOf, tenantOfOwner, userOfOwner } from '../../../base/quotas/quotas.ts'
import type { Broker } from '../../../broker/broker.ts'
import { ChannelKind } from '../../../coordination/port/channel.ts'
import { NodeCalls, servingJson } from '../../../coordination/port/node-calls.ts'
import { transactionsAddress } from '../../../destinations/address.ts'
import { streamDefaults } from '../../../destinations/definition.ts'
import type { HostedDestination } from '../../../destinations/hosted-destination.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { servedStream } from '../groups/group-positions.ts'
import { ErrorCode } from '../wire/errors.ts'
import {
  type Answer,
  answerWhenDurable,
  type CallTo,
  type CoordinatorCall,
  isForParticipant,
  type OwnedId,
  type Places,
  type Producer,
  type TransactionCall,
  transactionCall,
  type TransactionName,
  unavailable,
} from './calls.ts'
import { holdMs, TransactionCoordinator } from './coordinator.ts'
import { Deliveries } from './deliveries.ts'
import { Participants } from './participants.ts'

/** The fields with which a request names its producer. */
export interface ProducerFields {
  readonly transactionalId: string
  readonly producerId: number
  readonly producerEpoch: number
}

interface ListedTransaction extends Producer, Places {
  readonly tenant: string | undefined
  readonly user: string | undefined
  readonly id: string
  readonly state: 'open' | 'committing' | 'aborting'
  /** Unix time. */
  readonly beganMs: number
  readonly timeoutMs: number
}

type AbortOutcome = 'aborted' | 'not-open' | 'committing' | 'unavailable'

/** A request may wait for the previous transaction, and then for its own partitions. */
const callMs = 3 * holdMs

export function callerOf({ session }: Client, fields: ProducerFields): OwnedId & Producer {
  return {
    owner: session!.owner,
    id: fields.transactionalId,
    producerId: fields.producerId,
    epoch: fields.producerEpoch,
  }
}

/**
 * The part of one node or stand-in in Kafka's transactions. The coordinator is the one that has the stream `transactionsAddress`. So it
 * is unique in a network split, and follows drains and failovers.
 */
export class KafkaTransactions {
  readonly participants: Participants
  readonly #broker: Broker
  readonly #calls: NodeCalls
  readonly #deliveries: Deliveries
  #coordinator: TransactionCoordinator | undefined

  constructor(broker: Broker) {
    this.#broker = broker
    this.#calls = new NodeCalls(ChannelKind.kafkaTransactions, broker.parts, {
      called: servingJson(transactionCall, (call, answer) => this.#serve(call, answer)),
    })
    this.#deliveries = new Deliveries(broker, this.#calls)
    this.participants = new Participants(broker, (call, answer) => this.#check(call, answer))
    broker.destinations.moves.coordinators = () => this.#calls.channel.nodes()
  }

  /** The coordinator, reachable or not. */
  get node(): string | undefined {
    return this.#nodes[0]
  }

  /** Makes this node the coordinator if the cluster has none, and a majority agrees. */
  elect(then: () => void): void {
    const { destinations, parts } = this.#broker
    if (this.node !== undefined || !this.#isReady || parts.store.full) return then()
    destinations.creation.request(transactionsAddress, (why) => {
      if (why === undefined && this.node === undefined) destinations.declare(transactionsAddress, streamDefaults, 'api')
      then()
    })
  }

  call(call: CoordinatorCall, answer: Answer): void {
    const { node } = this
    if (node === undefined) return answer(unavailable)
    this.#calls.callJson(node, callMs, transactionCall, call, (result) => answer(result ?? unavailable))
  }

  /** Makes the partitions that a group reads participants of the open transaction. @param then gets the errors of TxnOffsetCommit */
  addOffsets(
    client: Client,
    producer: ProducerFields,
    offsetPartitions: readonly string[],
    then: (result: TransactionName | ErrorCode) => void,
  ): void {
    const caller = callerOf(client, producer)
    this.call({ ...caller, type: 'add', mayBegin: false, partitions: [], offsetPartitions }, ({ error, number }) => {
      if (number !== undefined) return then({ ...caller, number })
      if (error === ErrorCode.producerFenced) return then(ErrorCode.invalidProducerEpoch)
      const isFinal = error === ErrorCode.invalidTxnState || error === ErrorCode.invalidProducerIdMapping
      then(isFinal ? error : ErrorCode.coordinatorLoadInProgress)
    })
  }

  /** The transactions that have not ended everywhere. Empty unless this is the coordinator. */
  open(): ListedTransaction[] {
    return (this.#current()?.active() ?? []).map(({ owner, id, producerId, timeoutMs, outcome, transaction }) => ({
      ...transaction!,
      tenant: tenantOfOwner(owner),
      user: userOfOwner(owner) || undefined,
      id,
      producerId,
      timeoutMs,
      state: outcome === undefined ? 'open' : outcome === 'commit' ? 'committing' : 'aborting',
    }))
  }

  /** Aborts a transaction of `open` for the operator. */
  abort(tenant: string | undefined, user: string | undefined, id: string, done: (outcome: AbortOutcome) => void): void {
    const { destinations, parts } = this.#broker
    const coordinator = this.#current()
    if (coordinator === undefined)
      return done(destinations.hosted.has(transactionsAddress) ? 'unavailable' : 'not-open')
    const state = coordinator.stateOf({ owner: ownerOf(tenant, user), id })
    if (state?.transaction === undefined) return done('not-open')
    if (state.outcome === 'commit') return done('committing')
    if (state.outcome === undefined) coordinator.abort(state, 'an operator requested it')
    const answer: Answer = ({ error }) => done(error === ErrorCode.none ? 'aborted' : 'unavailable')
    answerWhenDurable(parts.store, answer, { error: ErrorCode.none })
  }

  tick(nowMs: number): void {
    const { destinations } = this.#broker
    this.#current()?.tick(nowMs)
    if (this.#isReady) this.participants.tick(nowMs)
    // This node has returned after its eviction, or with a backup from before a move.
    const life = destinations.hosted.get(transactionsAddress)?.life
    if (life?.is('retired') && life.allows('serve')) destinations.delete(transactionsAddress)
  }

  get #nodes(): readonly string[] {
    return this.#broker.destinations.directory.nodesOf(transactionsAddress)
  }

  get #isReady(): boolean {
    const { alone, ready } = this.#broker.parts.cluster
    return alone || ready
  }

  #serve(call: TransactionCall, answer: Answer): void {
    if (isForParticipant(call)) return this.participants.serve(call, answer)
    const coordinator = this.#current()
    if (coordinator === undefined) return answer({ error: ErrorCode.notCoordinator })
    // A partition whose announcement has not arrived would count as deleted at the end.
    const addresses = call.type === 'add' ? [...call.partitions, ...call.offsetPartitions] : []
    if (addresses.every((address) => this.#broker.destinations.directory.has(address))) coordinator.serve(call, answer)
    else answer({ error: ErrorCode.concurrentTransactions })
  }

  /** Of two parts of the stream, the outdated one may come first for a moment, and would deny the transactions of the other. */
  #check(call: CallTo<'check'>, answer: Answer): void {
    this.elect(() => (this.#nodes.length === 1 ? this.call(call, answer) : answer(unavailable)))
  }

  /** Starts or ends the coordinator of this node, as the state of its stream demands. */
  #current(): TransactionCoordinator | undefined {
    const hosted = this.#ledStream()
    const before = this.#coordinator
    if (hosted === before?.hosted) return before
    this.#coordinator = undefined
    before?.close()
    if (hosted === undefined) return undefined
    const isCurrent = (): boolean => this.#current() === next
    const next: TransactionCoordinator = new TransactionCoordinator(this.#broker, hosted, this.#deliveries, isCurrent)
    this.#coordinator = next
    next.resume()
    return next
  }

  #ledStream(): HostedDestination | undefined {
    const { destinations } = this.#broker
    const hosted = destinations.hosted.get(transactionsAddress)
    const isLed =
      hosted?.life.allows('lead-partition') && this.#isReady && servedStream(destinations, transactionsAddress)
    return isLed ? hosted : undefined
  }
}
