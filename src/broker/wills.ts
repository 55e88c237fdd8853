import type { PublishRequest } from '../access/hooks.ts'
import { Act } from '../access/rules.ts'
import { Message } from '../mqtt/message.ts'
import type { WillPacket } from '../mqtt/packets.ts'
import type { MqttError } from '../mqtt/reason.ts'
import type { Topic } from '../mqtt/topic.ts'
import { clientIdOf } from '../sessions/client-key.ts'
import type { Rights } from '../sessions/rights.ts'
import type { Session } from '../sessions/session.ts'
import { notAllowed } from './authorization.ts'
import { type Client, clientInfo } from './client.ts'
import type { BrokerParts } from './parts.ts'
import { isReserved, type Publishing, reservedTopic, retaining } from './publishing.ts'

/** Permissions are checked when a client leaves a will and again when the will is published: they may have changed. */
export class Wills {
  readonly #parts: BrokerParts & { readonly publishing: Publishing }

  constructor(parts: BrokerParts & { readonly publishing: Publishing }) {
    this.#parts = parts
  }

  /** A client leaves a will in its CONNECT. `then` gets the reason if it may not. */
  authorize(client: Client, will: WillPacket, then: (denied: MqttError | undefined) => void): void {
    const { hooks, hookRunner, topics, audit, permissions } = this.#parts
    const topic = topics.named(will.topic)
    const refuse = (denied: MqttError): void => {
      audit.refused(client, 'will', topic.shown, denied.message)
      then(denied)
    }
    if (isReserved(topic, will.retain, client.topicPrefix)) return refuse(reservedTopic)
    if (!isPermitted(permissions.of(client), topic, will)) return refuse(notAllowed.will)
    if (!hooks.authorizePublish) return then(undefined)
    hookRunner.run(
      client,
      () => hooks.authorizePublish!(clientInfo(client), requestOf(will)),
      (result) => ('denied' in result ? refuse(result.denied) : then(undefined)),
    )
  }

  /** The client of the session has disconnected without a normal DISCONNECT, and the delay of its will is over. */
  publish(session: Session, will: WillPacket): void {
    const { topics, hooks, hookRunner } = this.#parts
    const topic = topics.named(will.topic)
    const message = this.#messageOf(session, will, topic)
    if (!isPermitted(session.rights, topic, will)) return this.#refuse(session, message, notAllowed.will)
    if (!hooks.authorizePublish) return this.#inject(session, message)
    const { username, tenant } = session
    const info = { id: clientIdOf(session.clientId), username, tenant: tenant?.name, remote: '', version: 5 as const }
    hookRunner.runDetached(
      () => hooks.authorizePublish!(info, requestOf(will)),
      (result) => {
        if ('denied' in result) this.#refuse(session, message, result.denied)
        else this.#inject(session, message)
      },
    )
  }

  #inject(session: Session, message: Message): void {
    const { observer, publishing } = this.#parts
    observer.willPublished?.(message, clientIdOf(session.clientId))
    publishing.inject(message)
  }

  #messageOf(session: Session, will: WillPacket, topic: Topic): Message {
    const { payload, qos, retain, properties, expirySeconds } = will
    const expiresAtMs = expirySeconds < 0 ? Infinity : this.#parts.now() + expirySeconds * 1000
    return new Message(topic, qos, retain, payload, 0, payload.length, properties, expiresAtMs, session).keep()
  }

  #refuse(session: Session, message: Message, denied: MqttError): void {
    const { ledger, audit } = this.#parts
    ledger.refuse(denied.reason, session.clientId, message)
    if (session.tenant) session.tenant.refused++
    audit.willRefused(session, message.topic.shown, denied.message)
  }
}

function isPermitted(rights: Rights | undefined, topic: Topic, { retain }: WillPacket): boolean {
  return rights === undefined || rights.may(Act.will | (retain ? retaining : Act.publish), topic)
}

function requestOf({ topic, payload, qos, retain }: WillPacket): PublishRequest {
  return { topic, payload, qos, retain, will: true }
}
