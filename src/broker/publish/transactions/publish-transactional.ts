import { Message } from '../../../base/message/message.ts'
import { decodeMessageProperties } from '../../../base/message/message-properties.ts'
import { MqttError, Reason, orRefusal } from '../../../base/message/reason.ts'
import { ClusterTransactions } from './cluster-transactions.ts'
import { LocalTransactions, type TransactionalParts } from './local-transactions.ts'
import { MovableTransactions } from './movable-transactions.ts'
import { Action, TransactionOutcome, type TransactionRequest } from './requests.ts'
import { parseTransactional } from './topic.ts'
import type { Lsn, Durability } from '../../../store/port.ts'
import { outageError, unlessOutage } from '../../../store/replica-outage.ts'
import { type Address, isTransactionId } from '../admission/address.ts'
import { addressed } from '../admission/admission.ts'
import { type Client, holdWhileConnected } from '../../../clients/connections/client.ts'
import { isMqttClient } from '../../../clients/connections/mqtt-client.ts'
import type { PublishOnce } from '../deduplication/publish-once.ts'
import type { PublishSteps } from '../publish-port.ts'
import { MovableKind } from '../../../coordination/port/transfer/movable.ts'
import type { StateTransfer } from '../../../coordination/port/transfer/state-transfer.ts'
import { userDeleted } from '../../../clients/access/authorization/stored-publisher.ts'
import type { Steps } from '../../../base/util/steps.ts'

/** A PUBLISH packet for a transaction. A message that is stored but not committed yet is called a half message. */
interface Received {
  readonly from: Client
  readonly message: Message
  readonly receiptId: number
  readonly request: TransactionRequest
}

const error = (reason: Reason, text: string): MqttError => new MqttError(reason, 'godwit', text)
const wrongCount = error(Reason.payloadFormatInvalid, 'the payload of $commit must be empty or the number of messages')
const unavailable = error(
  Reason.unspecifiedError,
  'a hook, or a node that may hold the transaction, is not responding: try again',
)
const failures = new Map<TransactionOutcome, MqttError>([
  [TransactionOutcome.unknown, error(Reason.implementationError, 'the transaction is not known')],
  [TransactionOutcome.committed, error(Reason.implementationError, 'the transaction is already committed')],
  [
    TransactionOutcome.inDoubt,
    error(
      Reason.unspecifiedError,
      'in doubt: the node that began to commit the transaction is down or has lost its data',
    ),
  ],
  [TransactionOutcome.aborted, error(Reason.implementationError, 'the transaction was aborted')],
  [
    TransactionOutcome.incomplete,
    error(Reason.implementationError, 'aborted: messages are missing, repeated or expired'),
  ],
  [
    TransactionOutcome.needsCount,
    error(Reason.payloadFormatInvalid, 'a message may be repeated: commit with the number of messages'),
  ],
  [
    TransactionOutcome.noCapacity,
    error(Reason.quotaExceeded, 'a queue or the disk is full, or the replica is unreachable: commit again later'),
  ],
  [TransactionOutcome.forbidden, error(Reason.notAuthorized, 'aborted: a message may no longer be published')],
  [
    TransactionOutcome.tooMany,
    error(Reason.quotaExceeded, 'aborted: limits.transactions or limits.transactionsPerUser is reached'),
  ],
  [
    TransactionOutcome.tooLarge,
    error(Reason.quotaExceeded, 'aborted: over limits.transactionMessages or limits.transactionBytes'),
  ],
  [
    TransactionOutcome.storeFull,
    error(
      Reason.quotaExceeded,
      'aborted: the disk is full, the replica is unreachable, or the fair-share quota of limits.transactionBytesTotal is used up',
    ),
  ],
])
const decisions = new Map<string, number>([
  ['$commit', Action.commit],
  ['$abort', Action.abort],
])

/** Handles PUBLISH packets for `$tx/ID/…`. A client is not read while it waits for a decision or for another node. */
export class PublishTransactional {
  readonly #parts: TransactionalParts
  readonly #steps: PublishSteps
  readonly #durability: Durability
  readonly #once: PublishOnce
  readonly #local: LocalTransactions
  readonly #cluster: ClusterTransactions

  constructor(parts: TransactionalParts, steps: PublishSteps, once: PublishOnce, transfer: StateTransfer) {
    this.#parts = parts
    this.#steps = steps
    this.#durability = parts.store.highestDurability
    this.#once = once
    this.#local = new LocalTransactions({
      ...parts,
      queues: parts.sessions,
      deduplication: once.deduplication,
      steps,
      transfer,
    })
    transfer.register(MovableKind.transactions, new MovableTransactions(parts, this.#local))
    transfer.register(MovableKind.outcomes, this.#local.movableOutcomes)
    this.#cluster = new ClusterTransactions(this.#local, parts)
  }

  /** Ends the transactions of deleted users and banned clients. */
  withdraw(): Steps<void> {
    return this.#local.endWhere((publisher, half) => {
      const why = this.#steps.admission.rules.withdrawal(publisher)
      if (why) this.#steps.receipts.refuseLater('commit', publisher, half, why)
      return why && (why === userDeleted ? 'remove' : 'abort')
    })
  }

  /** @param address an error: the packet is refused already, which may abort its transaction */
  publish(from: Client, message: Message, receiptId: number, address: Address | MqttError): void {
    const { id, rest } = parseTransactional(message.topic)
    const action = decisions.get(rest) ?? Action.add
    const producer = { scope: this.#once.scopeOf(from), client: from.session!.clientId }
    const request = { action, id, ...producer, count: 0, checkTopic: '', message: undefined }
    const received = { from, message, receiptId, request }
    const aliases = this.#once.aliases.of(request.scope)
    if (aliases.length === 0) return this.#authorize(received, address)
    message.keep()
    this.#hold<string>(
      from,
      (answer) => this.#cluster.findScope(request, aliases, answer),
      (scope) => this.#authorize({ ...received, request: { ...request, scope } }, address),
    )
  }

  /** As `holdWhileConnected`. An answer may wait for the replica, so an outage disconnects the client. */
  #hold<T>(from: Client, ask: (answer: (value: T) => void) => void, then: (value: T) => void): void {
    const disconnect = (): void => from.fail(outageError(true))
    holdWhileConnected<T>(from, (answer) => ask(unlessOutage(this.#parts.store, answer, disconnect)), then)
  }

  #authorize(received: Received, address: Address | MqttError): void {
    const { admission } = this.#steps
    const { from, message, request } = received
    const { action, id } = request
    const isHalf = action === Action.add && isTransactionId(id)
    if (address instanceof MqttError) return isHalf ? this.#fail(received, address) : this.#refuse(received, address)
    const half = addressed(message, address)
    admission.authorize('publish', admission.publishers.connected(from), address, message, (denied) => {
      if (!isHalf) return denied ? this.#refuse(received, denied) : this.#decide(received)
      if (denied) return this.#fail({ ...received, message: half }, denied)
      const publisher = JSON.stringify(admission.publishers.remember(from, half.topic))
      this.#authorizeChecks({ ...received, request: { ...request, message: half, publisher } })
    })
  }

  /** The checks go to the response topic, so the client needs the permission to publish there. */
  #authorizeChecks(received: Received): void {
    const { admission } = this.#steps
    const { from, message, request } = received
    const responseTopic = decodeMessageProperties(message.properties)?.responseTopic
    if (responseTopic === undefined) return this.#add(received)
    const fail = ({ reason, message }: MqttError): void =>
      this.#fail(received, error(reason, `response topic: ${message}`))
    const rewriter = isMqttClient(from) ? from.rewriter : undefined
    const address = orRefusal(() => {
      const name = message.topic.tenantPrefix + (rewriter?.topicName(responseTopic) ?? responseTopic)
      return admission.address('tx-check', this.#parts.topics.named(name))
    })
    if (address instanceof MqttError) return fail(address)
    const { topic } = address
    const check = new Message(topic, 1, false, Buffer.from(request.id))
    admission.authorize('publish', admission.publishers.connected(from), address, check, (denied) => {
      if (denied) return fail(denied)
      const checkPublisher = JSON.stringify(admission.publishers.remember(from, topic))
      this.#add({ ...received, request: { ...request, checkTopic: topic.name, checkPublisher } })
    })
  }

  #add(received: Received): void {
    this.#hold<string | undefined>(
      received.from,
      (answer) => this.#cluster.locate(received.request, answer),
      (node) => (node === undefined ? this.#addHere(received) : this.#addThere(received, node)),
    )
  }

  #addHere(received: Received): void {
    const { from, message, receiptId, request } = received
    let lsn = 0
    const record = (half: Message): Lsn =>
      (lsn = this.#steps.router.record(half, true, false, from.session, receiptId, this.#durability))
    const outcome = this.#local.add(request, false, record)
    if (outcome === TransactionOutcome.unavailable) return from.fail(unavailable)
    if (outcome === TransactionOutcome.open)
      return this.#steps.receipts.accept(from, message, receiptId, this.#durability, lsn)
    this.#hold<TransactionOutcome>(
      from,
      (answer) => this.#local.whenRecorded(() => answer(outcome)),
      () => this.#answer(received, outcome, false),
    )
  }

  #addThere(received: Received, node: string): void {
    this.#hold<TransactionOutcome>(
      received.from,
      (answer) => this.#cluster.send(node, received.request, answer),
      (outcome) => {
        // The node may have stored the message or not, so no acknowledgement would be true.
        if (outcome === TransactionOutcome.unavailable) received.from.fail(unavailable)
        else this.#answer(received, outcome, outcome === TransactionOutcome.open)
      },
    )
  }

  #decide(received: Received): void {
    const { from, message, request } = received
    const commits = request.action === Action.commit
    const count = commits ? countIn(message) : 0
    if (count === undefined) return this.#refuse(received, wrongCount)
    const wanted: readonly TransactionOutcome[] = commits
      ? [TransactionOutcome.committed]
      : [TransactionOutcome.aborted, TransactionOutcome.unknown]
    this.#hold<TransactionOutcome>(
      from,
      (answer) => this.#cluster.decide({ ...request, count }, answer),
      (outcome) => this.#answer(received, outcome, wanted.includes(outcome)),
    )
  }

  #answer(received: Received, outcome: TransactionOutcome, isSuccess: boolean): void {
    const { from, message, receiptId } = received
    if (!isSuccess) return this.#refuse(received, failures.get(outcome) ?? unavailable, outcome)
    const lsn = this.#steps.router.record(message, false, false, from.session, receiptId, this.#durability)
    this.#steps.receipts.accept(from, message, receiptId, this.#durability, lsn)
  }

  /** Refuses a half message, after its transaction is aborted on disk. */
  #fail(received: Received, fault: MqttError): void {
    this.#hold<TransactionOutcome>(
      received.from,
      (answer) => this.#cluster.fail(received.request, answer),
      (outcome) => this.#refuse(received, fault, outcome),
    )
  }

  /** A 3.x client gets an acknowledgement only if its commit will fail, and its address is valid. Otherwise its connection is closed. */
  #refuse({ from, message, receiptId, request }: Received, fault: MqttError, outcome?: TransactionOutcome): void {
    const { receipts } = this.#steps
    if (
      request.action === Action.add &&
      outcome !== TransactionOutcome.committed &&
      outcome !== TransactionOutcome.inDoubt &&
      fault.reason !== Reason.messageRateTooHigh
    )
      receipts.deny(from, message, receiptId, fault)
    else receipts.reject(from, message, receiptId, fault)
  }
}

/** The number in the payload of a commit. 0: it is empty. Undefined: it is something else. */
function countIn(commit: Message): number | undefined {
  if (commit.payloadLength > 12) return undefined
  const text = Buffer.from(commit.payload()).toString().trim()
  return /^([1-9][0-9]*)?$/.test(text) ? Number(text) : undefined
}
