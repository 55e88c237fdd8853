import { clientIdOf, tenantOf } from '../../../sessions/client-key.ts'
import { withTopic } from '../delayed/delayed.ts'
import type { StateTransfer } from '../../../coordination/port/transfer/state-transfer.ts'
import type { PublishSteps } from '../publish-port.ts'
import type { BrokerServices } from '../../../clients/broker-services.ts'
import type { Steps } from '../../../base/util/steps.ts'
import { Message } from '../../../base/message/message.ts'
import { encodeMessageProperties, noPropertyLimits } from '../../../base/message/message-properties.ts'
import type { Lsn, RecoveredSession } from '../../../store/port.ts'
import type { Quota } from '../../../base/quotas/quotas.ts'
import { jsonCodec } from '../../../store/tables/codecs.ts'
import type { Table } from '../../../store/tables/table.ts'
import type { Deduplication } from '../deduplication/deduplication.ts'
import { convertTransactions } from '../older-formats/message-ids-and-transactions.ts'
import { ClientShares } from '../../../sessions/client-shares.ts'
import { type RecentKey, RecentKeys } from '../deduplication/recent-keys.ts'
import { type StoredContext, StoredMessages } from '../../../sessions/stored/stored-messages.ts'
import {
  parsePublisher,
  type StoredPublisher,
  type PublishVerdict,
} from '../../../clients/access/authorization/stored-publisher.ts'
import type { AnnotatedMessage } from '../../../coordination/port/transfer/movable.ts'
import { MovableKeys } from '../deduplication/movable-keys.ts'
import { Action, TransactionOutcome, type TransactionRequest } from './requests.ts'
import { fitsAfter, type CommitCapacityParts, withCopies } from './commit-capacity.ts'
import { SharedCommits } from './shared-commits.ts'
import {
  checkTopicBytes,
  keyOf,
  maxOutcomes,
  outcomeSeconds,
  sessionPrefix,
  Transaction,
  type TransactionState,
} from './transaction.ts'
import { assert } from '../../../base/message/reason.ts'
import { datedText } from '../older-formats/stored-messages.ts'
import { handlings } from '../admission/ingresses.ts'

export type TransactionalParts = Pick<
  BrokerServices,
  | 'clock'
  | 'observer'
  | 'limits'
  | 'sessions'
  | 'stored'
  | 'topics'
  | 'tenants'
  | 'wheel'
  | 'gate'
  | 'publisherOrigins'
  | 'sparkplug'
> &
  CommitCapacityParts

interface TransactionContext extends TransactionalParts, StoredContext {
  readonly deduplication: Deduplication
  readonly steps: PublishSteps
  readonly transfer: StateTransfer
}

/**
 * The transactions that began on this node, or that a drain has moved here.
 *
 *   open ─┬─ commit ─▶ publishing ─ on disk, then all messages in one turn ─▶ committed ─┬─▶ only the outcome is kept
 *         └─ abort, refused message, last check ────────────────────────────▶ aborted ───┘
 */
export class LocalTransactions {
  readonly byKey = new Map<string, Transaction>()
  readonly countQuota: Quota
  readonly bytesQuota: Quota
  readonly movableOutcomes: MovableKeys
  readonly #counts: ClientShares
  readonly #context: TransactionContext
  readonly #states: Table<TransactionState>
  /** Keys of ended transactions, behind "+" if they were committed and "-" if not. Behind "?": publishing may have begun. */
  readonly #outcomes: RecentKeys
  readonly #shared: SharedCommits
  /** The lsn of the last change that an answer may depend on. */
  #lsn: Lsn = 0

  constructor(context: TransactionContext) {
    this.#context = context
    const { sessions, limits } = context
    this.countQuota = sessions.quotas.create('limits.transactions', () => limits.transactions)
    this.bytesQuota = sessions.quotas.create('limits.transactionBytesTotal', () => limits.transactionBytesTotal)
    this.#counts = new ClientShares(this.countQuota)
    this.#states = context.store.table('transactions', jsonCodec<TransactionState>())
    this.#outcomes = new RecentKeys('transaction-outcomes', context, () => maxOutcomes)
    const nouns = ['outcome of a transaction', 'outcomes of transactions'] as const
    const adopt = (outcome: RecentKey): void => this.#adoptOutcome(outcome)
    this.movableOutcomes = new MovableKeys(nouns, this.#outcomes, { adopt })
    this.#shared = new SharedCommits(context, this.#outcomes, adopt)
    context.stored.onRestore(sessionPrefix, (sessions) => this.#restore(sessions))
  }

  /** It may not be on disk yet. */
  status(request: TransactionRequest): TransactionOutcome {
    return this.#status(keyOf(request))
  }

  /** Handles a request. `then` is called when the outcome is on disk. */
  handle(request: TransactionRequest, then: (outcome: TransactionOutcome) => void): void {
    const transaction = request.action === Action.commit ? this.byKey.get(keyOf(request)) : undefined
    if (transaction === undefined) return this.#answer(request, this.#handle(request), then)
    this.#authorizeFrom(transaction, 0, (verdict) => {
      // It may have ended while a hook was asked.
      if (verdict === 'allowed' || !this.#isOpen(transaction)) this.#answer(request, this.#handle(request), then)
      else if (verdict === 'unknown') then(TransactionOutcome.unavailable)
      else this.#answer(request, this.#abort(transaction, TransactionOutcome.forbidden), then)
    })
  }

  #isOpen(transaction: Transaction): boolean {
    return this.byKey.get(transaction.key) === transaction && transaction.current.phase === 'open'
  }

  /** Checks the half messages from `first` on, also those that are added meanwhile. Hooks that answer at once run in a loop. */
  #authorizeFrom(transaction: Transaction, first: number, then: (verdict: PublishVerdict) => void): void {
    for (let seq = first; seq < transaction.next && this.#isOpen(transaction); seq++) {
      const copy = transaction.copyOf(seq, true)
      const publisher = parsePublisher(copy?.annotation)
      if (copy === undefined || publisher === undefined) continue
      let answer: PublishVerdict | 'asking' | 'later' = 'asking'
      this.#context.steps.admission.authorizeStored('commit', publisher, copy.message, (verdict) => {
        if (answer === 'asking') answer = verdict
        else if (verdict === 'allowed') this.#authorizeFrom(transaction, seq + 1, then)
        else then(verdict)
      })
      if (answer === 'asking') return void (answer = 'later')
      if (answer !== 'allowed') return then(answer)
    }
    then('allowed')
  }

  #answer(request: TransactionRequest, outcome: TransactionOutcome, then: (outcome: TransactionOutcome) => void): void {
    if (
      request.action === Action.status &&
      (outcome === TransactionOutcome.unknown || outcome === TransactionOutcome.open)
    )
      then(outcome)
    else this.whenPublished(request, () => then(outcome))
  }

  /** Like `whenRecorded`, but also waits for a commit in progress, which the producer's next message must not overtake. */
  whenPublished(request: TransactionRequest, then: () => void): void {
    const transaction = this.byKey.get(keyOf(request))
    if (transaction?.current.phase === 'publishing') transaction.answers.push(then)
    else this.whenRecorded(then)
  }

  /** Calls `then` when all changes so far are durable. */
  whenRecorded(then: () => void): void {
    this.#context.gate.whenDurable(this.#lsn, then)
  }

  /**
   * Adds a half message; the first one begins the transaction. `TransactionOutcome.open`: it was added.
   * @param record completes the store's record of the message; not called without a disk
   */
  add(request: TransactionRequest, isRelayed: boolean, record: (message: Message) => Lsn): TransactionOutcome {
    const key = keyOf(request)
    const status = this.#status(key)
    if (status === TransactionOutcome.moved) return TransactionOutcome.unavailable
    if (status !== TransactionOutcome.open && status !== TransactionOutcome.unknown) return status
    const message = request.message!
    const transaction = this.byKey.get(key) ?? this.#begin(key, request)
    const exceeded = this.#exceeded(transaction, message, checkTopicBytes(request))
    if (exceeded !== undefined) return this.#abort(transaction, exceeded)
    const { current } = transaction
    const { checkTopic, checkPublisher } = request.checkTopic === '' ? current : request
    const isChanged = checkTopic !== current.checkTopic || checkPublisher !== current.checkPublisher
    if (status === TransactionOutcome.unknown || isChanged || current.checks > 0)
      transaction.change({ checkTopic, checkPublisher, checks: 0 })
    // The packet id of a relayed message is recorded later and on another node, so a repetition may not be recognised.
    if (current.isRelayed && message.qos === 2 && transaction.endsWith(message))
      transaction.change({ needsCount: true })
    if (isRelayed && !current.isRelayed) transaction.change({ isRelayed })
    if (transaction.add(message, request.publisher)) this.#lsn = record(message)
    this.#count(transaction)
    this.#wait(transaction)
    return TransactionOutcome.open
  }

  /** Takes over an open transaction of another node. @param isComplete none of its half messages was damaged */
  adopt(state: TransactionState, halves: readonly AnnotatedMessage[], isComplete: boolean): void {
    const key = keyOf(state)
    const status = this.#status(key)
    // The producer has begun a second part here. A commit that finds two parts aborts them, too.
    if (status === TransactionOutcome.open) this.#abort(this.byKey.get(key)!)
    if (status !== TransactionOutcome.unknown && status !== TransactionOutcome.moved) return
    const transaction = this.#create(key, state)
    if (!isComplete) return void this.#abort(transaction)
    this.#lsn = transaction.change({})
    for (const { message, annotation } of halves)
      if (transaction.add(message, datedText(annotation, this.#context.clock.wall())))
        this.#lsn = this.#context.store.endMessage(message)
    this.#count(transaction)
    this.#wait(transaction)
  }

  /** Removes a transaction without leaving an outcome. */
  remove(transaction: Transaction): void {
    const { key, current } = transaction
    this.#context.wheel.cancel(transaction)
    transaction.releaseReservation?.()
    this.byKey.delete(key)
    this.#counts.release(current.scope, current.client, 1)
    this.bytesQuota.release(current.scope, transaction.countedBytes)
    transaction.delete()
    this.#states.delete(key)
  }

  /**
   * Ends the open transactions that `ending` selects by their first message. A commit checks all messages.
   * @param ending `remove` leaves no outcome, so that the id is free for a new user with the same name
   */
  *endWhere(ending: (publisher: StoredPublisher, half: Message) => 'abort' | 'remove' | undefined): Steps<void> {
    for (const transaction of this.byKey.values()) {
      const copy = this.#isOpen(transaction) ? transaction.copyOf(transaction.head, true) : undefined
      const publisher = parsePublisher(copy?.annotation)
      const how = publisher && ending(publisher, copy!.message)
      if (how === 'abort') this.#abort(transaction)
      else if (how === 'remove') this.#context.store.atomically(() => (this.remove(transaction), 0))
      yield
    }
  }

  #adoptOutcome(outcome: RecentKey): void {
    const key = outcome[0].slice(1)
    if (this.#outcomes.includes(`+${key}`)) return
    const part = this.byKey.get(key)
    this.#lsn = this.#context.store.atomically(() => {
      if (part?.current.phase === 'open') this.remove(part)
      return this.#addOutcome(outcome)
    })
  }

  #addOutcome(outcome: RecentKey): Lsn {
    if (outcome[0].startsWith('+')) this.#outcomes.delete(`?${outcome[0].slice(1)}`)
    return this.#outcomes.add(...outcome)
  }

  #outcomeOf({ key, current }: Transaction, sign: '+' | '-' | '?'): RecentKey {
    return [sign + key, this.#outcomes.nowSeconds + outcomeSeconds, current.scope]
  }

  #status(key: string): TransactionOutcome {
    const transaction = this.byKey.get(key)
    if (transaction)
      return transaction.current.phase === 'open' ? TransactionOutcome.open : TransactionOutcome.committed
    if (this.#outcomes.includes(`+${key}`)) return TransactionOutcome.committed
    if (this.#outcomes.includes(`?${key}`)) return TransactionOutcome.inDoubt
    if (this.#outcomes.includes(`-${key}`)) return TransactionOutcome.aborted
    return this.#context.transfer.isMoving(key) ? TransactionOutcome.moved : TransactionOutcome.unknown
  }

  #handle(request: TransactionRequest): TransactionOutcome {
    const { store } = this.#context
    const { action } = request
    if (action === Action.add) return this.add(request, true, (message) => store.endMessage(message))
    const key = keyOf(request)
    const status = this.#status(key)
    const isAbsent = status === TransactionOutcome.unknown || status === TransactionOutcome.moved
    if (isAbsent && action === Action.fail) return this.#abort(this.#begin(key, request))
    if (status === TransactionOutcome.moved && action !== Action.status) return TransactionOutcome.unavailable
    if (status !== TransactionOutcome.open) return status
    const transaction = this.byKey.get(key)!
    if (action === Action.commit) return this.#commit(transaction, request.count)
    return action === Action.abort || action === Action.fail ? this.#abort(transaction) : status
  }

  #begin(key: string, { scope, id, client }: TransactionRequest): Transaction {
    const empty = { checkTopic: '', checks: 0, messages: 0, published: 0, isRelayed: false, needsCount: false }
    return this.#create(key, { scope, id, client, phase: 'open', ...empty })
  }

  #create(key: string, state: TransactionState): Transaction {
    assert(!this.byKey.has(key), 'a transaction begins once')
    const transaction = new Transaction(key, state, this.#states, this.#context, this.#timedOut)
    this.byKey.set(key, transaction)
    this.#counts.take(state.scope, state.client, 1)
    this.bytesQuota.take(state.scope, 0)
    return transaction
  }

  #count(transaction: Transaction): void {
    const { current, countedBytes } = transaction
    const bytes = transaction.bytes + checkTopicBytes(current)
    this.bytesQuota.take(current.scope, bytes)
    this.bytesQuota.release(current.scope, countedBytes)
    transaction.countedBytes = bytes
  }

  #exceeded(
    { size, bytes, current }: Transaction,
    message: Message,
    topicBytes: number,
  ): TransactionOutcome | undefined {
    const { limits, store } = this.#context
    if (size === 0 && this.#isOneTooMany(current)) return TransactionOutcome.tooMany
    if (size >= limits.transactionMessages || bytes + message.bytes > limits.transactionBytes)
      return TransactionOutcome.tooLarge
    const more = message.bytes + Math.max(0, topicBytes - checkTopicBytes(current))
    return store.full || this.bytesQuota.refuse(current.scope, more) !== undefined
      ? TransactionOutcome.storeFull
      : undefined
  }

  /** Whether a new transaction exceeds a limit. The counts include it already. */
  #isOneTooMany({ scope, client }: TransactionState): boolean {
    if (!this.#counts.exceeds(scope, client, this.#context.limits.transactionsPerUser))
      return this.countQuota.refuse(scope, 0) !== undefined
    this.countQuota.countRefusal(scope)
    return true
  }

  #commit(transaction: Transaction, count: number): TransactionOutcome {
    const { store, steps, clock, wheel, deduplication, fullQueues } = this.#context
    if (count === 0 && transaction.current.needsCount) return TransactionOutcome.needsCount
    // Only their topics, sizes and senders remain valid.
    const distinct = new Map<string | number, Message[]>()
    for (let seq = 0; seq < transaction.next; seq++) {
      const copy = transaction.copyOf(seq, true)
      if (!copy || copy.message.expiresAtMs <= clock.now())
        return this.#abort(transaction, TransactionOutcome.incomplete)
      const message = this.#sentBy(copy.message, transaction.current, copy.annotation)
      if (store.full || steps.capacity.refusal(message, undefined, store.highestDurability) !== undefined)
        return TransactionOutcome.noCapacity
      const key = deduplication.keyOf(copy.message, transaction, scopeOf) ?? seq
      if (!distinct.has(key)) distinct.set(key, withCopies(this.#context, message))
    }
    if (distinct.size === 0 || (count !== 0 && count !== distinct.size))
      return this.#abort(transaction, TransactionOutcome.incomplete)
    transaction.releaseReservation = fullQueues.reservations.hold([...distinct.values()].flat(), (message, ahead) =>
      fitsAfter(this.#context, message, ahead),
    )
    if (transaction.releaseReservation === undefined) return TransactionOutcome.noCapacity
    wheel.cancel(transaction)
    this.#lsn = transaction.change({ phase: 'publishing', messages: transaction.next })
    // Subscribers get messages before their records are on disk, so the decision must be there first.
    this.whenRecorded(() => this.#announce(transaction))
    return TransactionOutcome.committed
  }

  /** Other nodes store a commit before any subscriber gets its messages, so it cannot begin again if this node is lost. */
  #announce(transaction: Transaction): void {
    const { cluster, store, wheel } = this.#context
    if (!cluster.ready) return this.#wait(transaction, 0)
    if (cluster.alone) return this.#publishAll(transaction)
    wheel.cancel(transaction)
    // A power failure must not undo what they know, whatever the default durability is.
    store.whenDurable(store.sync(), () => {
      const begun = this.#outcomeOf(transaction, '?')
      this.#addOutcome(begun)
      this.#shared.tell(begun, () => this.#publishAll(transaction))
    })
  }

  #publishAll(transaction: Transaction): void {
    const { phase, published, messages } = transaction.current
    assert(phase === 'publishing', 'only what was committed is published')
    for (let seq = published; seq < messages; seq++)
      this.#context.store.atomically(() => {
        transaction.change({ published: seq + 1 })
        this.#publish(transaction, transaction.copyOf(seq, true))
      })
    this.#end(transaction, '+')
    this.#shared.tell(this.#outcomeOf(transaction, '+'))
    for (const answer of transaction.answers) answer()
  }

  /** @param copy undefined: it is damaged */
  #publish(transaction: Transaction, copy: ReturnType<Transaction['copyOf']>): void {
    const { deduplication, queues, observer, steps, store } = this.#context
    if (copy === undefined) return queues.ledger.loseUncounted('damaged', transaction)
    const { message, annotation } = copy
    const publish = (): Lsn => {
      const sent = this.#sentBy(message, transaction.current, annotation).keep()
      this.#context.sparkplug?.setLate(sent)
      observer.published?.(sent, clientIdOf(transaction.current.client))
      return steps.router.inject(sent, store.highestDurability, handlings.once)
    }
    const key = deduplication.keyOf(message, transaction, scopeOf)
    if (key === undefined) publish()
    else if (deduplication.original(key) === undefined) deduplication.remember(key, scopeOf(transaction), publish)
  }

  /** The shares of the producer and the limits of its tenant hold also when its session has ended or is on another node. */
  #sentBy(half: Message, { client, scope }: TransactionState, annotation: string | undefined): Message {
    const { sessions, tenants, publisherOrigins } = this.#context
    const tenant = tenantOf(client)
    const publisher = sessions.get(client) ?? {
      clientId: client,
      tenant: tenant ? tenants.get(tenant) : undefined,
      owner: ownerOfScope(scope),
    }
    const message = withTopic(half, half.topic, half.expiresAtMs, publisher)
    const stored =
      publisherOrigins.areNeeded || publisherOrigins.hasDestinations ? parsePublisher(annotation) : undefined
    if (stored) publisherOrigins.setStoredOrigin(message, stored)
    return message
  }

  #abort(transaction: Transaction, why: TransactionOutcome = TransactionOutcome.aborted): TransactionOutcome {
    this.#lsn = this.#end(transaction, '-')
    return why
  }

  /** Replaces a transaction by its outcome. @returns the lsn of that change */
  #end(transaction: Transaction, outcome: '+' | '-'): Lsn {
    const ended = this.#outcomeOf(transaction, outcome)
    this.movableOutcomes.added(ended)
    return this.#context.store.atomically(() => {
      this.remove(transaction)
      return this.#addOutcome(ended)
    })
  }

  #wait(transaction: Transaction, seconds = this.#context.limits.transactionSeconds): void {
    this.#context.wheel.schedule(transaction, this.#context.clock.now() + seconds * 1000)
  }

  readonly #timedOut = (transaction: Transaction): void => {
    const { phase, checkTopic, checks } = transaction.current
    if (phase === 'publishing') return this.#announce(transaction)
    if (checkTopic === '' || checks >= this.#context.limits.transactionChecks) return void this.#abort(transaction)
    transaction.change({ checks: checks + 1 })
    this.#wait(transaction)
    const check = this.#check(transaction.current)
    const publisher = parsePublisher(transaction.current.checkPublisher)
    if (publisher === undefined) return void this.#context.steps.submit('tx-check', check)
    this.#context.steps.admission.authorizeStored('tx-check', publisher, check, (verdict) => {
      if (verdict === 'allowed' && this.#isOpen(transaction)) this.#context.steps.submit('tx-check', check)
    })
  }

  /** The message that asks the producer for a decision. */
  #check({ id, checkTopic, checks }: TransactionState): Message {
    const { topics, clock, limits } = this.#context
    // Not `named`, which refuses the longest names that 0.2.0 has stored.
    const name = Buffer.from(checkTopic)
    const topic = topics.at(name, 0, name.length)
    const payload = Buffer.from(id)
    const properties = encodeMessageProperties({ userProperties: [['tx-check', String(checks)]] }, noPropertyLimits)
    const expiresAtMs = clock.now() + limits.transactionSeconds * 1000
    return new Message(topic, 1, false, payload, 0, payload.length, properties, expiresAtMs)
  }

  #restore(sessions: readonly RecoveredSession[]): void {
    this.#outcomes.restore()
    const queues = convertTransactions(sessions, this.#context, this.#states, this.#outcomes)
    for (const [key, state] of this.#states)
      this.#wait(this.#create(key, state), state.phase === 'publishing' ? 0 : undefined)
    for (const session of queues) {
      const transaction = this.byKey.get(session.clientId.slice(sessionPrefix.length))
      const queue = transaction ?? new StoredMessages(session.clientId, this.#context)
      queue.restore(session)
      // Only damage of the log leaves a queue without its row.
      if (transaction === undefined) queue.delete()
      else this.#count(transaction)
    }
  }
}

function scopeOf({ current }: Transaction): string {
  return current.scope
}

/** Without the generation of the user's name. */
function ownerOfScope(scope: string): string {
  return JSON.stringify((JSON.parse(scope) as unknown[]).slice(0, 2))
}
