import assert from 'node:assert/strict'
import type { Api } from '../../../../src/protocols/kafka/api.ts'
import { findCoordinator, leaveGroup } from '../../../../src/protocols/kafka/groups/membership.ts'
import { txnOffsetCommit } from '../../../../src/protocols/kafka/groups/transaction-offsets.ts'
import { initProducerId } from '../../../../src/protocols/kafka/tables/init-producer-id.ts'
import { produce } from '../../../../src/protocols/kafka/tables/produce.ts'
import { addOffsetsToTxn, addPartitionsToTxn, endTxn } from '../../../../src/protocols/kafka/transactions/apis.ts'
import { ErrorCode } from '../../../../src/protocols/kafka/wire/errors.ts'
import type { Read } from '../../../../src/protocols/kafka/wire/fields.ts'
import type { Request } from '../../../protocols/kafka/support/client.ts'
import { encodeBatch, produceRequest } from '../../../protocols/kafka/support/record-batches.ts'
import { SimulatedClient, type Steps, topic as source } from '../client.ts'
import { coordinatorOf, group, type GroupMember, mustJoin } from '../member.ts'
import { type Identity, keyOf, type Transaction } from './history.ts'
import { transactionalBit, type TransactionEnvironment } from './readers.ts'

/** One batch. */
interface Write {
  readonly topic: string
  readonly index: number
  /** The end of each value. */
  readonly suffixes: readonly string[]
}

interface Progress {
  readonly member: GroupMember
  readonly index: number
  readonly offset: number
}

const coordinatorErrors: readonly number[] = [
  ErrorCode.notCoordinator,
  ErrorCode.coordinatorNotAvailable,
  ErrorCode.coordinatorLoadInProgress,
  ErrorCode.concurrentTransactions,
  ErrorCode.unknownTopicOrPartition,
]
const leaderErrors: readonly number[] = [
  ErrorCode.notLeaderOrFollower,
  ErrorCode.notEnoughReplicas,
  ErrorCode.notEnoughReplicasAfterAppend,
  ErrorCode.unknownTopicOrPartition,
]
const fencingErrors: readonly number[] = [ErrorCode.producerFenced, ErrorCode.invalidProducerEpoch]

/** Repeats each request until it has a final answer. Now and then it aborts, stalls, or restarts within a transaction. */
export class TransactionalProducer {
  readonly #environment: TransactionEnvironment
  readonly #id: string
  readonly #hasRival: boolean
  readonly #timeoutMs: number
  readonly #client: SimulatedClient
  /** By topic. */
  readonly #leaderClients = new Map<string, SimulatedClient>()
  /** By partition. */
  readonly #sequences = new Map<string, number>()
  #coordinator: string | undefined = undefined
  #groupCoordinator: string | undefined = undefined
  #identity: Identity | undefined = undefined
  #restoresBefore = 0
  #beganMs = 0
  /** How often the last request to the coordinator was sent. */
  #attempts = 0

  /** @param hasRival another producer has the same id */
  constructor(environment: TransactionEnvironment, id: string, { hasRival = false } = {}) {
    this.#environment = environment
    this.#id = id
    this.#hasRival = hasRival
    this.#timeoutMs = environment.random.pick([3000, 10_000, 60_000])
    this.#client = new SimulatedClient(environment)
  }

  *initialize(): Steps<Identity> {
    const { random, history } = this.#environment
    while (this.#identity === undefined) {
      if (this.#hasRival) yield random.below(4000)
      this.#restoresBefore = history.restores
      const request = { transactionalId: this.#id, timeoutMs: this.#timeoutMs }
      const { errorCode, producerId, producerEpoch } = yield* this.#ask(initProducerId, request, errorCodeOf)
      assert(errorCode === ErrorCode.none, `${this.#id} cannot begin: error ${errorCode}`)
      this.#identity = { transactionalId: this.#id, producerId: Number(producerId), producerEpoch }
      this.#sequences.clear()
      history.initialized(this.#identity)
    }
    return this.#identity
  }

  /** @returns whether the commit is confirmed */
  *transact(writes: readonly Write[], progress?: Progress): Steps<boolean> {
    const { cluster, history } = this.#environment
    const transaction = history.begin(yield* this.initialize())
    this.#beganMs = cluster.time.now()
    for (const write of writes) if (!(yield* this.#write(transaction, write))) return false
    const mayCommit = progress === undefined || (yield* this.#sendOffset(transaction, progress))
    if (progress && mayCommit) yield* this.#exceedPollInterval(progress.member)
    if (this.#fails(0.02)) this.#identity = undefined
    if (this.#identity === undefined) return false
    return yield* this.#end(transaction, mayCommit && !this.#fails(0.2))
  }

  *#write(transaction: Transaction, { topic, index, suffixes }: Write): Steps<boolean> {
    const { identity, number, records } = transaction
    const partition = `${topic}:${index}`
    if (!records.some((record) => record.partition === partition)) {
      const request = { ...identity, topics: [{ name: topic, partitions: [index] }] }
      const added = yield* this.#ask(addPartitionsToTxn, request, firstErrorOf)
      if (!this.#accepts(transaction, `add ${partition}`, firstErrorOf(added))) return false
    }
    yield* this.#pause()
    const sequence = this.#sequences.get(partition) ?? 0
    this.#sequences.set(partition, sequence + suffixes.length)
    const values = suffixes.map((suffix, at) => ({
      key: keyOf(number),
      value: `${number}.${records.length + at}${suffix}`,
    }))
    const batch = encodeBatch(values, {
      producer: identity.producerId,
      epoch: identity.producerEpoch,
      sequence,
      attributes: transactionalBit,
    })
    const { errorCode, baseOffset } = yield* this.#produce(topic, index, batch)
    if (!this.#accepts(transaction, `write ${values.length} to ${partition} at ${baseOffset}`, errorCode)) return false
    records.push(...values.map(({ value }, at) => ({ partition, offset: baseOffset + at, value })))
    return true
  }

  *#produce(topic: string, index: number, batch: Buffer): Steps<{ errorCode: number; baseOffset: number }> {
    const client = this.#leaderClients.get(topic) ?? new SimulatedClient(this.#environment, topic)
    this.#leaderClients.set(topic, client)
    const request = { ...produceRequest(batch, topic, index), transactionalId: this.#id }
    for (; ; yield 100) {
      const result = (yield* client.call(yield* client.leaderOf(index), produce, request))?.topics[0]!.partitions[0]
      if (result && !leaderErrors.includes(result.errorCode)) return result
      client.leaders.delete(index)
    }
  }

  *#sendOffset(transaction: Transaction, { member, index, offset }: Progress): Steps<boolean> {
    const { identity, number } = transaction
    const added = yield* this.#ask(addOffsetsToTxn, { ...identity, group }, errorCodeOf)
    if (!this.#accepts(transaction, 'add offsets', added.errorCode)) return false
    yield* this.#exceedPollInterval(member)
    transaction.offsets.set(index, offset)
    const topics = [{ name: source, partitions: [{ index, offset, metadata: String(number) }] }]
    const request = { ...identity, ...member.claim, topics }
    for (; ; yield 100) {
      this.#groupCoordinator ??= yield* coordinatorOf(this.#client)
      const response = yield* this.#client.call(this.#groupCoordinator, txnOffsetCommit, request)
      const errorCode = response ? firstErrorOf(response) : ErrorCode.notCoordinator
      if (errorCode === ErrorCode.notCoordinator) this.#groupCoordinator = undefined
      if (coordinatorErrors.includes(errorCode)) continue
      if (mustJoin.includes(errorCode)) return member.accepts({ errorCode })
      return this.#accepts(transaction, `offset ${offset} of ${index} on ${this.#groupCoordinator}`, errorCode)
    }
  }

  *#end(transaction: Transaction, commits: boolean): Steps<boolean> {
    const { history } = this.#environment
    yield* this.#pause()
    if (commits) history.beginCommit(transaction)
    else history.aborted(transaction)
    const { errorCode } = yield* this.#ask(endTxn, { ...transaction.identity, commits }, errorCodeOf)
    const isEnded = this.#accepts(transaction, commits ? 'commit' : 'abort', errorCode)
    if (isEnded && commits) history.committed(transaction, 'a commit is confirmed')
    // Before it has lost its id, an earlier attempt may have committed.
    else if (!this.#mayLoseId || this.#attempts === 1) history.aborted(transaction)
    return isEnded && commits
  }

  *#ask<A extends Api>(
    api: A,
    request: Request<A>,
    errorOf: (response: Read<A['response']>) => number,
  ): Steps<Read<A['response']>> {
    const client = this.#client
    for (this.#attempts = 1; ; this.#attempts++) {
      this.#coordinator ??= (yield* client.call(client.anyNode, findCoordinator, { keyType: 1, keys: [this.#id] }))
        ?.coordinators[0]!.host
      const response = yield* client.call(this.#coordinator, api, request)
      const errorCode = response === undefined ? ErrorCode.notCoordinator : errorOf(response)
      if (response !== undefined && !coordinatorErrors.includes(errorCode)) return response
      if (errorCode === ErrorCode.notCoordinator || errorCode === ErrorCode.coordinatorNotAvailable)
        this.#coordinator = undefined
      yield 100
    }
  }

  /** Only a rival, a restore or the time limit may end a transaction. It must survive all other failures. */
  #accepts({ number, identity }: Transaction, step: string, errorCode: number): boolean {
    const { cluster, history } = this.#environment
    const text = `transaction ${number} of ${this.#id}/${identity.producerEpoch}: ${step}: error ${errorCode}`
    history.log(text)
    if (errorCode === ErrorCode.none) return true
    const ageMs = cluster.time.now() - this.#beganMs
    assert(
      fencingErrors.includes(errorCode) || (errorCode === ErrorCode.invalidProducerIdMapping && this.#hasSeenRestore),
      text,
    )
    assert(this.#mayLoseId || ageMs >= this.#timeoutMs, `${text} after ${ageMs} of ${this.#timeoutMs} ms`)
    this.#identity = undefined
    return false
  }

  get #hasSeenRestore(): boolean {
    return this.#environment.history.restores > this.#restoresBefore
  }

  get #mayLoseId(): boolean {
    return this.#hasRival || this.#hasSeenRestore
  }

  /** A stall is longer than the session of a member. */
  *#pause(): Steps {
    const { random } = this.#environment
    yield this.#fails(0.004) ? 8000 : random.below(random.pick([1, 1, 100]))
  }

  /** Now and then, a client leaves the group in the background, and its application continues the transaction later. */
  *#exceedPollInterval({ client, coordinator, claim }: GroupMember): Steps {
    if (!this.#fails(0.05)) return
    yield* client.call(coordinator, leaveGroup, { group, members: [claim] })
    yield this.#environment.random.below(2500)
  }

  #fails(probability: number): boolean {
    return !this.#environment.isEnding && this.#environment.random.chance(probability)
  }
}

interface Result {
  readonly errorCode: number
}

function errorCodeOf({ errorCode }: Result): number {
  return errorCode
}

function firstErrorOf({ topics }: { readonly topics: readonly { readonly partitions: readonly Result[] }[] }): number {
  return topics[0]!.partitions[0]!.errorCode
}
