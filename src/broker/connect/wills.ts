import { Message } from '../../mqtt/message.ts'
import type { WillPacket } from '../../mqtt/packets.ts'
import { MqttError, Reason } from '../../mqtt/reason.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import type { Address } from '../../publish/admission/address.ts'
import type { MessagePublisher } from '../../publish/admission/publishers.ts'
import type { Client } from '../../services/client.ts'
import type { PublishSteps } from '../../publish/publish-steps.ts'
import type { BrokerServices } from '../../services/services.ts'

type WillParts = Pick<BrokerServices, 'now' | 'observer' | 'topics' | 'audit' | 'sessions'>

/** A will is checked when a client leaves it, and again when it is published: the permissions may have changed. */
export class Wills {
  readonly #parts: WillParts
  readonly #steps: Pick<PublishSteps, 'admission' | 'refusals'>

  constructor(parts: WillParts, steps: Pick<PublishSteps, 'admission' | 'refusals'>) {
    this.#parts = parts
    this.#steps = steps
  }

  /** A client leaves a will in its CONNECT. `then` gets the reason if it may not. */
  authorize(client: Client, will: WillPacket, then: (denied: MqttError | undefined) => void): void {
    const message = this.#messageOf(will, undefined)
    this.#check(this.#steps.admission.publishers.connected(client), message, (result) => {
      if (!(result instanceof MqttError)) return then(undefined)
      if (result.reason !== Reason.topicNameInvalid)
        this.#parts.audit.refused(client, 'will', message.topic.shown, result.message)
      then(result)
    })
  }

  /** The client of the session has disconnected without a normal DISCONNECT, and the delay of its will is over. */
  publish(session: Session, will: WillPacket): void {
    const message = this.#messageOf(will, session).keep()
    this.#check(this.#steps.admission.publishers.offline(session), message, (result) => {
      const refusal =
        this.#withdrawal(session) ?? (result instanceof MqttError ? result : this.#submit(session, message, result))
      if (refusal) this.#refuse(session, message, refusal)
    })
  }

  /** Removes the will of a session if its client is banned. @param remote of its connection */
  review(session: Session, remote = ''): void {
    const refusal = session.will && this.#withdrawal(session, remote)
    if (!refusal) return
    this.#refuse(session, this.#messageOf(session.will!, session), refusal)
    session.will = undefined
    session.willDueMs = Infinity
    this.#parts.sessions.changed(session)
    this.#parts.sessions.record(session)
  }

  #withdrawal({ clientId: client, username, account }: Session, remote = ''): MqttError | undefined {
    return this.#steps.admission.withdrawal({ client, username, account, remote })
  }

  #refuse({ clientId: client, username, tenant }: Session, message: Message, why: MqttError): void {
    if (tenant) tenant.refused++
    this.#steps.refusals.refuseLater('will', { client, username }, message, why)
  }

  #check(publisher: MessagePublisher, message: Message, then: (result: Address | MqttError) => void): void {
    const { admission } = this.#steps
    const address = admission.address('will', message.topic)
    if (address instanceof MqttError) then(address)
    else admission.authorize('will', publisher, address, message, (denied) => then(denied ?? address))
  }

  #submit(session: Session, message: Message, { kind, topic }: Address): MqttError | undefined {
    const { admission } = this.#steps
    this.#parts.observer.willPublished?.(message, clientIdOf(session.clientId))
    return admission.submit(
      'will',
      message,
      kind === 'delayed' ? admission.publishers.rememberOffline(session, topic) : undefined,
    )
  }

  #messageOf(will: WillPacket, session: Session | undefined): Message {
    const { topics, now } = this.#parts
    const { topic, payload, qos, retain, properties, expirySeconds } = will
    const expiresAtMs = expirySeconds < 0 ? Infinity : now() + expirySeconds * 1000
    return new Message(topics.named(topic), qos, retain, payload, 0, payload.length, properties, expiresAtMs, session)
  }
}
