import { Message } from '../mqtt/message.ts'
import { decodeMessageProperties } from '../mqtt/message-properties.ts'
import { MqttError, Reason } from '../mqtt/reason.ts'
import type { Topic } from '../mqtt/topic.ts'
import { withTopic } from '../queues/delayed.ts'
import { isDelayed } from '../queues/delayed-topic.ts'
import type { AddReceipt } from '../queues/receipts.ts'
import { ClusterTransactions } from '../queues/transactions/cluster-transactions.ts'
import { LocalTransactions } from '../queues/transactions/local-transactions.ts'
import { Action, TransactionOutcome, type TransactionRequest } from '../queues/transactions/requests.ts'
import { isTransactional, maxIdBytes, parseTransactional } from '../queues/transactions/topic.ts'
import { clientIdOf, tenantOf } from '../sessions/client-key.ts'
import type { Lsn } from '../store/port.ts'
import { type Client, holdWhileConnected } from './client.ts'
import type { BrokerParts } from './parts.ts'
import type { PublishOnce } from './publish-once.ts'
import type { PublishSteps } from './publish-steps.ts'

/** A PUBLISH packet for a transaction. A message that is stored but not committed yet is called a half message. */
interface Received {
  readonly from: Client
  readonly message: Message
  readonly packetId: number
  readonly request: TransactionRequest
}

const error = (reason: Reason, text: string): MqttError => new MqttError(reason, 'godwit', text)
const wrongTopic = error(
  Reason.topicNameInvalid,
  `a transaction has the topics $tx/ID/TOPIC, $tx/ID/$commit and $tx/ID/$abort, with an ID of 1 to ${maxIdBytes} bytes`,
)
const nested = error(Reason.topicNameInvalid, 'topics in a transaction cannot begin with $tx or $delayed')
const wrongCount = error(Reason.payloadFormatInvalid, 'the payload of $commit must be empty or the number of messages')
const unavailable = error(Reason.unspecifiedError, 'a node that may have the transaction does not answer: try again')
const failures = new Map<TransactionOutcome, MqttError>([
  [TransactionOutcome.unknown, error(Reason.implementationError, 'the transaction is not known')],
  [TransactionOutcome.committed, error(Reason.implementationError, 'the transaction is already committed')],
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
    TransactionOutcome.noRoom,
    error(Reason.quotaExceeded, 'a queue or the disk is full, or the replica is not reachable: commit again later'),
  ],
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
      'aborted: the disk is full, the replica is not reachable, or limits.queueBytesTotal is reached',
    ),
  ],
])
const decisions = new Map<string, number>([
  ['$commit', Action.commit],
  ['$abort', Action.abort],
])

/** Handles PUBLISH packets for `$tx/ID/…`. A client is not read while it waits for a decision or for another node. */
export class PublishTransactional {
  readonly #parts: BrokerParts
  readonly #steps: PublishSteps
  readonly #once: PublishOnce
  readonly #local: LocalTransactions
  readonly #cluster: ClusterTransactions

  constructor(parts: BrokerParts, steps: PublishSteps, once: PublishOnce) {
    const { cluster, store } = parts
    this.#parts = parts
    this.#steps = steps
    this.#once = once
    this.#local = new LocalTransactions({
      ...parts,
      queues: parts.sessions,
      deduplication: once.deduplication,

      hasRoomFor: (message) => !store.full && steps.refusal(message, undefined) === undefined,
      publish: (message, client, addReceipt) => this.#deliver(message, client, addReceipt),
      inject: (message) => steps.inject(message),
    })
    this.#cluster = new ClusterTransactions(this.#local, { ...parts, channel: cluster.channel })
  }

  /** @param refused the packet is refused already, which may abort its transaction */
  publish(from: Client, message: Message, packetId: number, refused?: MqttError): void {
    const { prefix, id, rest } = parseTransactional(message.topic)
    const action = decisions.get(rest) ?? Action.add
    const producer = { scope: this.#once.scopeOf(from), client: from.session!.clientId }
    const request = { action, id, ...producer, count: 0, checkTopic: '', message: undefined }
    const received = { from, message, packetId, request }
    if (id === '' || Buffer.byteLength(id) > maxIdBytes) return this.#refuse(received, wrongTopic)
    if (action !== Action.add) return refused ? this.#refuse(received, refused) : this.#decide(received)
    if (refused || rest === '') return this.#fail(received, refused ?? wrongTopic)
    this.#authorize(received, prefix, rest)
  }

  /** The client needs the permission for the topic of the message, and for its response topic, which gets the checks. */
  #authorize(received: Received, prefix: string, name: string): void {
    const { from, message, request } = received
    const responseTopic = decodeMessageProperties(message.properties)?.responseTopic
    const topic = this.#topic(prefix + name)
    const checkTopic = responseTopic === undefined ? undefined : this.#topic(prefix + responseTopic)
    if (topic instanceof MqttError) return this.#fail(received, topic)
    if (checkTopic instanceof MqttError) return this.#fail(received, checkTopic)
    const half = withTopic(message, topic, message.expiresAtMs)
    const add = (): void =>
      this.#add({ ...received, request: { ...request, message: half, checkTopic: checkTopic?.name ?? '' } })
    this.#steps.authorize(from, half, (denied) => {
      if (denied) return this.#fail({ ...received, message: half }, denied)
      if (checkTopic === undefined) return add()
      const id = Buffer.from(request.id)
      const check = new Message(checkTopic, 1, false, id)
      this.#steps.authorize(from, check, (fault) =>
        fault ? this.#fail(received, error(fault.reason, `response topic: ${fault.message}`)) : add(),
      )
    })
  }

  #topic(name: string): Topic | MqttError {
    try {
      const topic = this.#parts.topics.named(name)
      return isDelayed(topic) || isTransactional(topic) ? nested : topic
    } catch (fault) {
      if (fault instanceof MqttError) return fault
      throw fault
    }
  }

  #add(received: Received): void {
    holdWhileConnected<string | undefined>(
      received.from,
      (answer) => this.#cluster.locate(received.request, answer),
      (node) => (node === undefined ? this.#addHere(received) : this.#addThere(received, node)),
    )
  }

  #addHere(received: Received): void {
    const { from, message, packetId, request } = received
    let lsn = 0
    const record = (half: Message): Lsn => (lsn = this.#steps.record(from, half, packetId, 'fsync', true))
    const outcome = this.#local.add(request, false, record)
    if (outcome === TransactionOutcome.open) return this.#steps.acknowledge(from, message, packetId, 'fsync', lsn)
    holdWhileConnected<TransactionOutcome>(
      from,
      (answer) => this.#local.whenRecorded(() => answer(outcome)),
      () => this.#answer(received, outcome, false),
    )
  }

  #addThere(received: Received, node: string): void {
    holdWhileConnected<TransactionOutcome>(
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
    holdWhileConnected<TransactionOutcome>(
      from,
      (answer) => this.#cluster.decide({ ...request, count }, answer),
      (outcome) => this.#answer(received, outcome, wanted.includes(outcome)),
    )
  }

  #answer(received: Received, outcome: TransactionOutcome, isSuccess: boolean): void {
    const { from, message, packetId } = received
    if (!isSuccess) return this.#refuse(received, failures.get(outcome) ?? unavailable, outcome)
    const lsn = this.#steps.record(from, message, packetId, 'fsync', false)
    this.#steps.acknowledge(from, message, packetId, 'fsync', lsn)
  }

  /** Refuses a half message, after its transaction is aborted on disk. */
  #fail(received: Received, fault: MqttError): void {
    holdWhileConnected<TransactionOutcome>(
      received.from,
      (answer) => this.#cluster.fail(received.request, answer),
      (outcome) => this.#refuse(received, fault, outcome),
    )
  }

  /** A 3.x client gets an acknowledgement only if its commit will fail. Otherwise its connection is closed. */
  #refuse({ from, message, packetId, request }: Received, fault: MqttError, outcome?: TransactionOutcome): void {
    const { refusals } = this.#steps
    if (
      request.action === Action.add &&
      outcome !== TransactionOutcome.committed &&
      fault.reason !== Reason.messageRateTooHigh
    )
      refusals.deny(from, message, packetId, fault)
    else refusals.reject(from, message, packetId, fault.message, fault.reason)
  }

  #deliver(half: Message, client: string, addReceipt: AddReceipt): Lsn {
    const { sessions, tenants, observer } = this.#parts
    const tenant = tenantOf(client)
    // The limits of the tenant hold also when the session has ended or is on another node.
    const publisher = sessions.get(client) ?? { clientId: client, tenant: tenant && tenants.get(tenant) }
    const message = withTopic(half, half.topic, half.expiresAtMs, publisher).keep()
    observer.published?.(message, clientIdOf(client))
    return this.#steps.route(message, undefined, 0, addReceipt)
  }
}

/** The number in the payload of a commit. 0: it is empty. Undefined: it is something else. */
function countIn(commit: Message): number | undefined {
  if (commit.payloadLength > 12) return undefined
  const text = Buffer.from(commit.payload()).toString().trim()
  return /^([1-9][0-9]*)?$/.test(text) ? Number(text) : undefined
}
