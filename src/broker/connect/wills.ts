import { disallowedText, hasDisallowedText } from '../../base/message/disallowed-text.ts'
import { Message } from '../../base/message/message.ts'
import type { WillPacket } from '../../mqtt/packets.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import type { Address } from '../publish/admission/address.ts'
import { publishActions, publishDenial } from '../publish/admission/permission-checks.ts'
import type { MessagePublisher } from '../publish/admission/publishers.ts'
import { certificateOf } from '../../clients/connections/certificate-facts.ts'
import { clientInfo } from '../../clients/connections/client.ts'
import type { HookClient } from '../../clients/connections/hook-arguments.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import type { PublishSteps } from '../publish/publish-port.ts'
import type { Topic } from '../../base/message/topic.ts'
import {
  type LeftBy,
  parsePublisher,
  type StoredPublisher,
} from '../../clients/access/authorization/stored-publisher.ts'
import { readWill, writeWill } from '../../store/records/records.ts'
import type { Codec, Table } from '../../store/tables/table.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Lsn } from '../../store/port.ts'
import { RenewedWills } from './renewed-wills.ts'

type WillParts = Pick<
  BrokerServices,
  | 'now'
  | 'observer'
  | 'topics'
  | 'audit'
  | 'sessions'
  | 'retained'
  | 'store'
  | 'wheel'
  | 'cluster'
  | 'collections'
  | 'pastBans'
  | 'clock'
  | 'publisherOrigins'
  | 'permissions'
  | 'hooks'
>

/** A will that is no longer in its session. */
interface DueWill {
  readonly will: WillPacket
  readonly publisher: StoredPublisher
}

const dueWillCodec: Codec<DueWill> = {
  write(writer, { will, publisher }) {
    // `publisher` has all fields of `will.left`.
    writeWill(writer, will, undefined)
    writer.text(JSON.stringify(publisher))
  },
  read: (reader) => ({ will: readWill(reader), publisher: parsePublisher(reader.text())! }),
}

const readyCheckMs = 100

/** A will is checked when a client leaves it, and again when it is published: the permissions may have changed. */
export class Wills {
  readonly #parts: WillParts
  readonly #steps: PublishSteps
  /** Wills that wait for a hook, by number. */
  readonly #due: Table<DueWill>
  readonly #renewed: RenewedWills
  /** What hooks have stored about the connection of a will. */
  readonly #hookClients = new WeakMap<WillPacket, HookClient>()
  #lastNumber = 0

  constructor(parts: WillParts, steps: PublishSteps) {
    this.#parts = parts
    this.#steps = steps
    this.#renewed = new RenewedWills(parts)
    this.#due = parts.store.table('due-wills', dueWillCodec)
    const restored = [...this.#due].sort(([a], [b]) => Number(a) - Number(b))
    this.#lastNumber = Number(restored.at(-1)?.[0] ?? 0)
    if (restored.length > 0) this.#resumeWhenReady(restored)
  }

  /** A client leaves a will in its CONNECT. `then` gets the reason if it may not. */
  authorize(client: MqttClient, will: WillPacket, then: (denied: MqttError | undefined) => void): void {
    const message = this.#messageOf(will, undefined)
    if (client.listener.rejectControlCharacters && hasDisallowedText(message)) return then(disallowedText)
    this.#check(this.#steps.admission.publishers.connected(client), message, (result) => {
      if (!(result instanceof MqttError)) return then(undefined)
      if (result.reason !== Reason.topicNameInvalid)
        this.#parts.audit.refused(client, 'will', message.topic.shown, result.message)
      then(result)
    })
  }

  /** The form in which a session keeps the will of its client. Call it when the client has its session. */
  accepted(connection: MqttClient, will: WillPacket, wasDenied: boolean): WillPacket {
    const { pastBans, publisherOrigins, topics, hooks } = this.#parts
    const { admission } = this.#steps
    const client = connection.session!.clientId
    const { username, remote } = connection
    const fingerprint = certificateOf(connection.transport)?.fingerprint
    const atMs = pastBans.leftMs({ client, username, remote, fingerprint })
    const left = { remote, atMs, facts: publisherOrigins.factsToStore(client, connection) }
    const address = admission.address('will', topics.named(will.topic))
    const grant =
      wasDenied || address instanceof MqttError ? undefined : admission.publishers.grantOf(connection, address.topic)
    const source = { ...left, ...(fingerprint && { fingerprint }), ...(grant && { grant }) }
    const accepted = { ...will, left: wasDenied ? { ...source, wasDenied } : source }
    if (hooks.authorizePublish) this.#hookClients.set(accepted, clientInfo(connection))
    return accepted
  }

  /** The client of the session has disconnected without a normal DISCONNECT, and the delay of its will is over. */
  publish(session: Session, will: WillPacket): void {
    if (this.#renewed.has(will)) return
    const message = this.#messageOf(will, session).keep()
    const { publishers } = this.#steps.admission
    const key = String(++this.#lastNumber)
    const by = this.#leftBy(session, will)
    let isDecided = false
    this.#check(publishers.offline(session, will, this.#hookClients.get(will)), message, (result) => {
      isDecided = true
      const outcome = this.#decide(by, message, result, (topic) => publishers.rememberOffline(session, will, by, topic))
      if (outcome instanceof MqttError) this.#refuse(session, message, outcome)
      else this.#renewed.published(session, will, message)
      this.#due.delete(key)
    })
    if (isDecided) return
    // The session is recorded without its will, so a crash would lose it before the hook has answered.
    const { topic } = this.#steps.admission.address('will', message.topic) as Address
    this.#due.set(key, { will, publisher: publishers.rememberOffline(session, will, by, topic) })
  }

  /** See `SessionEffects.defersWill`. */
  defers(session: Session): boolean {
    return !this.#parts.cluster.alone && this.#renewed.mayBeOutdated(session)
  }

  /** For a will that has waited for a start, for the other nodes or for its delay. */
  canPublish(session: Session): boolean {
    return this.canRoute && !this.#parts.cluster.catchUp.isActive && this.#renewed.isDecided(session, session.will!)
  }

  /** See `SessionPermissions.areOfOtherNode`. */
  isRefusedByOtherNode(session: Session): boolean {
    const { permissions, topics } = this.#parts
    const { admission } = this.#steps
    const { will } = session
    if (!permissions.areOfOtherNode || will === undefined || !this.canRoute) return false
    const address = admission.address('will', topics.named(will.topic))
    if (address instanceof MqttError) return false
    const permitted = admission.publishers.offline(session, will).permitted()
    const denial = publishDenial(permitted, address, publishActions(will.retain, true))
    return (denial ?? admission.rules.withdrawal(this.#leftBy(session, will))) !== undefined
  }

  /** False: the node has started, and does not know the subscriptions and users of the others yet. */
  get canRoute(): boolean {
    return this.#parts.cluster.ready && this.#parts.collections.isCurrent
  }

  #resumeWhenReady(restored: readonly (readonly [string, DueWill])[]): void {
    this.#parts.wheel.at(this.#parts.now() + readyCheckMs, () => {
      if (!this.canRoute || this.#parts.permissions.areOfOtherNode) return this.#resumeWhenReady(restored)
      const undecided = restored.filter(
        ([, { will, publisher }]) =>
          !this.#renewed.isDecided({ clientId: publisher.client, username: publisher.username }, will),
      )
      if (undecided.length > 0) return this.#resumeWhenReady(restored)
      for (const [key, due] of restored) this.#resume(key, due)
    })
  }

  #resume(key: string, { will, publisher }: DueWill): void {
    if (this.#renewed.has(will)) return void this.#due.delete(key)
    const message = this.#messageOf(will, undefined).keep()
    this.#check(this.#steps.admission.publishers.stored(publisher), message, (result) => {
      const outcome = this.#decide(publisher, message, result, () => publisher)
      if (outcome instanceof MqttError) this.#steps.receipts.refuseLater('will', publisher, message, outcome)
      else this.#renewed.published({ clientId: publisher.client, username: publisher.username }, will, message)
      this.#due.delete(key)
    })
  }

  /** Removes the will of a session if its client is banned. */
  review(session: Session): void {
    const refusal = session.will && this.#steps.admission.rules.withdrawal(this.#leftBy(session, session.will))
    if (!refusal) return
    this.#refuse(session, this.#messageOf(session.will!, session), refusal)
    session.will = undefined
    session.willDueMs = Infinity
    this.#parts.sessions.changed(session)
    this.#parts.sessions.record(session)
  }

  #leftBy({ clientId: client, username, account, endDueMs, expirySeconds }: Session, { left }: WillPacket): LeftBy {
    const { clock } = this.#parts
    // Of a will from before format 7, at most the end of its connection is known.
    const endedMs = endDueMs - expirySeconds * 1000 + clock.wall() - clock.now()
    const leftMs = left?.atMs ?? (Number.isFinite(endedMs) ? endedMs : clock.wall())
    const { facts, remote: willRemote, fingerprint } = left ?? {}
    return { facts, client, username, account, remote: '', willRemote, fingerprint, leftMs }
  }

  #refuse({ clientId: client, username, tenant }: Session, message: Message, why: MqttError): void {
    if (tenant) tenant.refused++
    this.#steps.receipts.refuseLater('will', { client, username }, message, why)
  }

  #check(publisher: MessagePublisher, message: Message, then: (result: Address | MqttError) => void): void {
    const { admission } = this.#steps
    const address = admission.address('will', message.topic)
    if (address instanceof MqttError) then(address)
    else admission.authorize('will', publisher, address, message, (denied) => then(denied ?? address))
  }

  /** Publishes a will after its check, or gives the reason not to. */
  #decide(
    by: LeftBy,
    message: Message,
    checked: Address | MqttError,
    remember: (topic: Topic) => StoredPublisher,
  ): Lsn | MqttError {
    const withdrawal = this.#steps.admission.rules.withdrawal(by)
    if (withdrawal) return withdrawal
    if (checked instanceof MqttError) return checked
    this.#parts.observer.willPublished?.(message, clientIdOf(by.client))
    this.#parts.publisherOrigins.setStoredOrigin(message, by)
    const publisher = checked.kind === 'delayed' ? remember(checked.topic) : undefined
    return this.#steps.submit('will', message, { publisher })
  }

  #messageOf(will: WillPacket, session: Session | undefined): Message {
    const { topics, now } = this.#parts
    const { topic, payload, qos, retain, properties, expirySeconds } = will
    const expiresAtMs = expirySeconds < 0 ? Infinity : now() + expirySeconds * 1000
    return new Message(topics.named(topic), qos, retain, payload, 0, payload.length, properties, expiresAtMs, session)
  }
}
