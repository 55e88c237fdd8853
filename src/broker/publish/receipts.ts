import { Denied } from '../../clients/connections/hooks.ts'
import type { Message } from '../../base/message/message.ts'
import { PassingShortage } from '../../base/message/passing-shortage.ts'
import { allowedReason, MqttError, publishReasons, Reason, assert, type Refusal } from '../../base/message/reason.ts'
import type { StoredPublisher } from '../../clients/access/authorization/stored-publisher.ts'
import type { MessageProblem } from '../../sessions/ledger.ts'
import type { Ingress } from './admission/ingresses.ts'
import type { Client } from '../../clients/connections/client.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Durability, Lsn } from '../../store/port.ts'
import type { AwaitedStorage } from './message-router.ts'
import type { QoS } from '../../base/message/topic.ts'
import type { AckSender } from '../../clients/connections/ack-gate.ts'
import type { RemoteAckCounter } from '../../coordination/port/cluster-port.ts'
import { remedies } from '../../base/message/remedies.ts'

type ReceiptParts = Pick<BrokerServices, 'refusals' | 'ledger' | 'audit' | 'gate' | 'store' | 'memory' | 'sparkplug'>

/** Answers the messages of clients in their order, and counts those that are refused. */
export class Receipts {
  readonly #parts: ReceiptParts
  /** Too much waits for the disk. */
  readonly #slowDisk = new PassingShortage(() => this.#parts.store.behind)

  constructor(parts: ReceiptParts) {
    this.#parts = parts
  }

  /** Reports success when the message is durable. Holds the client if disk or memory require it. */
  accept(
    from: Client,
    { qos }: Message,
    id: number,
    durability: Durability,
    awaited: AwaitedStorage,
    reason: Reason = Reason.success,
  ): void {
    const recorded = typeof awaited === 'number' ? awaited : awaited.lsn
    this.pace(from, recorded)
    const wait = typeof awaited === 'number' ? undefined : awaited
    if (qos !== 0) this.confirm(from, qos, id, reason, durability, durability === 'memory' ? 0 : recorded, wait)
  }

  /** Holds a client that has published, if disk or memory require it. */
  pace(from: Client, recorded: Lsn): void {
    const { store, memory } = this.#parts
    if (recorded > 0 && store.behind) this.#slowDisk.pause(from)
    if (memory.slowsPublishers) memory.slow(from)
  }

  /** Counts messages that are refused together. Their protocol answers. */
  refuseBatch(from: Client, messages: readonly Message[], refusal: Refusal, isDenied: boolean): void {
    const problem = isDenied ? problemOfDenial(refusal.reason) : problemOf(refusal.reason)
    for (const message of messages) this.#count(from, message, refusal, problem)
    if (isDenied) this.#parts.audit.refused(from, 'publish', messages[0]!.topic.shown, refusal.message)
  }

  /** Sends the receipt when `lsn` is durable and `wait` is over. */
  confirm(
    from: Client,
    qos: 1 | 2,
    id: number,
    reason: Reason,
    durability: Durability,
    lsn: Lsn,
    wait?: RemoteAckCounter,
  ): void {
    const { gate } = this.#parts
    if (qos === 2) from.session!.addIncoming?.(id, lsn)
    if (wait === undefined && gate.open(from, lsn, durability)) from.receipt(id, qos, reason, undefined, durability)
    else gate.sendWhenDurable(from, lsn, senders[durability][qos], id, reason, durability, wait)
  }

  /** The store has made progress. */
  releaseSlowed(): void {
    this.#slowDisk.review()
  }

  /** A v5 publisher gets the reason code; 3.x has no such code, so the connection is closed. */
  reject(from: Client, message: Message, id: number, refusal: Refusal): void {
    const { reason, message: why, facts } = refusal
    this.#count(from, message, refusal, problemOf(reason))
    if (message.qos === 0) return
    if (from.version !== 5)
      return from.fail(new MqttError(reason, 'MQTT-4.3.2', why, { ...facts, topic: message.topic.shown }))
    this.#answer(from, message.qos, id, publishReasons.includes(reason) ? reason : Reason.quotaExceeded, why)
  }

  /** The client may not publish the message, or its address is not valid. */
  deny(from: Client, message: Message, id: number, denied: MqttError): void {
    if (isInvalid(denied)) return this.reject(from, message, id, denied)
    this.#count(from, message, denied, problemOfDenial(denied.reason))
    this.#parts.audit.refused(from, 'publish', message.topic.shown, denied.message)
    // 3.x has no code for a refusal, so the message is acknowledged [MQTT-3.3.5-2 of 3.1.1].
    const reason = allowedReason(publishReasons, denied.reason)
    if (message.qos > 0) this.#answer(from, message.qos, id, reason, denied.message)
  }

  /** A will or a stored message is refused when it is to be published. A delayed message has become a dead letter. */
  refuseLater(
    ingress: Ingress,
    { client, username }: Pick<StoredPublisher, 'client' | 'username'>,
    message: Message,
    refusal: Refusal,
  ): void {
    const { ledger, audit, refusals } = this.#parts
    const { reason, message: why } = refusal
    const cause = reason === Reason.topicNameInvalid ? 'invalid-topic' : problemOfDenial(reason)
    const isKept = ingress === 'delayed'
    const problem = isKept ? 'withdrawn' : cause
    // A commit is counted when its client gets the answer.
    if (ingress !== 'commit') ledger.refuse(reason, client, message, problem, isKept)
    if (client !== '') audit.refusedLater(ingress, client, username, message.topic.shown, why)
    const detail = `message not published (${ingress}): ${why}`
    refusals.storedMessage(
      client,
      username,
      message.topic.shown,
      { reason, message: why, facts: { ...refusal.facts, detail } },
      problem,
      isKept,
    )
  }

  #count(from: Client, message: Message, refusal: Refusal, problem: MessageProblem): void {
    const session = from.session!
    from.producer?.refused()
    this.#parts.sparkplug?.withheld(from, message.topic)
    this.#parts.ledger.refuse(refusal.reason, from.clientId, message, problem)
    this.#parts.refusals.message(from, message.topic.shown, refusal, problem)
    session.published++
    session.refused++
    if (session.tenant) session.tenant.refused++
    from.refused?.(refusal, problem)
  }

  #answer(from: Client, qos: QoS, id: number, reason: number, why: string): void {
    assert(reason >= 0x80, 'a refusal has the reason code of an error')
    // After the acknowledgements of earlier messages [MQTT-4.6.0-2, -3].
    this.#parts.gate.sendWhenDurable(from, 0, (client) => client.receipt(id, qos, reason, why))
  }
}

/** Whether `Receipts.deny` acknowledges the message as if it was accepted. */
export function hidesDenial({ version }: Client, { qos }: Message, denied: MqttError): boolean {
  return version !== 5 && qos > 0 && !isInvalid(denied)
}

/** A hook may deny with any reason code, and its denials are acknowledged to clients of 3.x. */
function isInvalid(error: MqttError): boolean {
  return error.reason === Reason.topicNameInvalid && !(error instanceof Denied)
}

function problemOf(reason: Reason): MessageProblem {
  if (reason === Reason.topicNameInvalid) return 'invalid-topic'
  if (reason === Reason.packetTooLarge) return 'quota-exceeded'
  if (reason === Reason.notAuthorized) return 'not-authorized'
  return limitProblems.get(reason) ?? 'transaction-failed'
}

/** A hook may deny with any reason code. */
function problemOfDenial(reason: Reason): MessageProblem {
  return limitProblems.get(reason) ?? 'not-authorized'
}

const limitProblems = new Map<Reason, MessageProblem>([
  [Reason.quotaExceeded, 'quota-exceeded'],
  [Reason.messageRateTooHigh, 'over-rate'],
])

// By durability and QoS, created once: a message creates no closure.
const senders = {
  replicated: sendersOf('replicated'),
  fsync: sendersOf('fsync'),
  os: sendersOf('os'),
  memory: sendersOf('memory'),
}

function sendersOf(durability: Durability): Record<1 | 2, AckSender<Client>> {
  const senderOf = (qos: QoS): AckSender<Client> =>
    Object.assign(
      (client: Client, id: number, reason: number) => client.receipt(id, qos, reason, undefined, durability),
      {
        refuse: (client: Client, id: number) => refuseForFullDisk(client, id, qos),
      },
    )
  return { 1: senderOf(1), 2: senderOf(2) }
}

/**
 * The message is recorded and will be delivered. With QoS 2, a refusal would free the packet id, and the client would send the
 * message again as a new one. Without an acknowledgement it repeats the same packet id after it reconnects.
 */
function refuseForFullDisk(client: Client, id: number, qos: QoS): void {
  const why = 'the disk is full'
  if (qos === 1 && client.version === 5) client.receipt(id, qos, Reason.quotaExceeded, why)
  else client.fail(new MqttError(Reason.quotaExceeded, 'MQTT-4.3.2', why, { remedy: remedies.diskFull }))
}
