import { Denied } from '../access/hooks.ts'
import { LogThrottle } from '../util/log-throttle.ts'
import type { Message } from '../message/message.ts'
import { allowedReason, MqttError, publishReasons, Reason } from '../message/reason.ts'
import type { StoredPublisher } from '../authorization/stored-publisher.ts'
import { clientIdOf } from '../sessions/client-key.ts'
import type { MessageProblem } from '../sessions/ledger.ts'
import type { Origin } from './admission/origins.ts'
import type { Client } from '../clients/client.ts'
import type { BrokerServices } from '../broker-services.ts'

export type RefusalParts = Pick<BrokerServices, 'host' | 'clock' | 'ledger' | 'audit' | 'gate'>

export const diskFull = 'the disk is full'

/** Counts refused messages, and answers their PUBLISH packets. */
export class PublishRefusals {
  readonly #parts: RefusalParts
  readonly #log: LogThrottle

  constructor(parts: RefusalParts) {
    this.#parts = parts
    this.#log = new LogThrottle(parts.clock)
  }

  /** A v5 publisher gets the reason code; 3.x has no such code, so the connection is closed. */
  reject(from: Client, message: Message, packetId: number, why: string, reason: Reason = Reason.quotaExceeded): void {
    this.#count(from, message, reason, problemOf(reason))
    if (reason === Reason.topicNameInvalid) this.#warn('publish', from.clientId, message, why)
    if (message.qos === 0) return
    if (from.version !== 5) return from.fail(new MqttError(reason, 'MQTT-4.3.2', why))
    this.#answer(from, message.qos, packetId, publishReasons.includes(reason) ? reason : Reason.quotaExceeded, why)
  }

  /** The client may not publish the message, or its address is not valid. */
  deny(from: Client, message: Message, packetId: number, denied: MqttError): void {
    if (isInvalid(denied)) return this.reject(from, message, packetId, denied.message, denied.reason)
    this.#count(from, message, denied.reason, undefined)
    this.#parts.audit.refused(from, 'publish', message.topic.shown, denied.message)
    // 3.x has no code for a refusal, so the message is acknowledged [MQTT-3.3.5-2 of 3.1.1].
    const reason = allowedReason(publishReasons, denied.reason)
    if (message.qos > 0) this.#answer(from, message.qos, packetId, reason, denied.message)
  }

  /** A will or a stored message is refused when it is to be published. */
  refuseLater(
    origin: Origin,
    { client, username }: Pick<StoredPublisher, 'client' | 'username'>,
    message: Message,
    { reason, message: why }: MqttError,
  ): void {
    const { ledger, audit } = this.#parts
    const problem = reason === Reason.topicNameInvalid ? 'invalid-topic' : undefined
    // A commit is counted when its client gets the answer.
    if (origin !== 'commit') ledger.refuse(reason, client, message, origin === 'delayed' ? 'withdrawn' : problem)
    if (client !== '') audit.refusedLater(origin, client, username, message.topic.shown, why)
    this.#warn(origin, clientIdOf(client), message, why)
  }

  #warn(origin: Origin, client: string, { topic }: Message, why: string): void {
    this.#log.log(`${origin} ${client}`, (more) =>
      this.#parts.host.log.warn({ origin, client, topic: topic.shown, why, ...more }, 'a message is not published'),
    )
  }

  #count(from: Client, message: Message, reason: Reason, problem: MessageProblem | undefined): void {
    const { session, clientId } = from
    from.producer?.refused()
    this.#parts.ledger.refuse(reason, clientId, message, problem)
    if (session === undefined) return
    session.published++
    session.refused++
    if (session.tenant) session.tenant.refused++
  }

  #answer(from: Client, qos: number, packetId: number, reason: number, why: string): void {
    // After the acknowledgements of earlier messages [MQTT-4.6.0-2, -3].
    this.#parts.gate.sendWhenDurable(from, 0, (client) => {
      if (qos === 1) client.puback(packetId, reason, why)
      else client.pubrec(packetId, reason, why)
    })
  }
}

/** A hook may deny with any reason code, and its denials are acknowledged to clients of 3.x. */
function isInvalid(error: MqttError): boolean {
  return error.reason === Reason.topicNameInvalid && !(error instanceof Denied)
}

/** Undefined: the ledger knows it by the reason code. */
function problemOf(reason: Reason): MessageProblem | undefined {
  if (reason === Reason.topicNameInvalid) return 'invalid-topic'
  if (reason === Reason.packetTooLarge) return 'quota-exceeded'
  const isKnown =
    reason === Reason.quotaExceeded || reason === Reason.messageRateTooHigh || reason === Reason.notAuthorized
  return isKnown ? undefined : 'transaction-failed'
}
