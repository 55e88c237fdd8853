import { Message } from '../../base/message/message.ts'
import { MqttError, orRefusal } from '../../base/message/reason.ts'
import { topicMatches } from '../../base/message/topic.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import { unlessFailing } from '../../payloads/expressions/record.ts'
import type { Delivery } from '../../routing/delivery.ts'
import type { Borrower } from '../../sessions/lent-ids.ts'
import type { Outbox } from '../../sessions/outbox.ts'
import type { Session } from '../../sessions/session.ts'
import { deliveryOf, sendCopy } from '../commands/delivery/command-message.ts'
import { namesDevice, topicFor } from '../commands/topic-template.ts'
import type { LiveDevice } from '../devices/live-devices.ts'
import { type ReportedValue, reportedType, valueAs } from '../devices/reported-types.ts'
import type { DesiredMessage } from '../devices/settings.ts'
import type { DesiredReason } from '../devices/desired-status.ts'
import { isForDevice } from './rows.ts'
import type { Change } from './values.ts'

/** A message that a client can take. */
export interface Copy {
  readonly client: MqttClient
  readonly message: Message
  readonly delivery: Delivery<Session>
}

/** What a copy in flight belongs to. */
export interface Receipt {
  readonly device: string
  readonly name: string
  readonly signature: number
  /** The device has reported these values before, so its own PUBACK completes the correction. */
  readonly corrects: boolean
}

export interface SenderParts extends BrokerServices {
  /** See `faultOfReservedTopics`. */
  readonly isOrdinaryTopic: (topic: string) => boolean
  /** Whether the broker has rejected a subscription of the client that matches the topic. */
  readonly wasDenied: (client: MqttClient, topic: string) => boolean
}

/** The packet ids that one connection has lent, and the work that waits for space on it. */
class Loans<Job> implements Borrower {
  readonly outbox: Outbox
  readonly inFlight = new Map<number, Receipt>()
  readonly blocked = new Map<string, Job>()

  constructor(
    readonly client: MqttClient,
    readonly wake: () => void,
  ) {
    this.outbox = client.session!.openOutbox()
    this.outbox.lendTo(this)
  }

  get hasSpace(): boolean {
    return !this.client.sender.congested && this.client.session!.canLend(this.outbox)
  }

  holds(packetId: number): boolean {
    return this.inFlight.has(packetId)
  }
}

/** Sends desired values as commands are sent: past the router and the session's queue, so that no outdated copy stays behind. */
export class DesiredSender<Job> {
  /** Counts the copies. */
  sent = 0
  readonly #parts: SenderParts
  readonly #onSpace: () => void
  readonly #loans = new Map<MqttClient, Loans<Job>>()
  /** The connections with blocked jobs that may have space again. */
  readonly #woken = new Set<Loans<Job>>()

  constructor(parts: SenderParts, onSpace: () => void) {
    this.#parts = parts
    this.#onSpace = onSpace
  }

  /** The copy for the newest connection that can take it, or why none can. */
  prepare(device: LiveDevice, entry: DesiredMessage, changes: ReadonlyMap<string, Change>): Copy | DesiredReason {
    if (device.hasUnsupportedGateway) return 'unsupported-gateway'
    if (device.sharesGateway && !namesDevice(entry.topic)) return 'unnamed-device'
    const payload = (entry.source === undefined ? typedPayloadFor : payloadFor)(device, entry, changes) ?? 'bad-value'
    if (typeof payload === 'string') return payload
    const isProven =
      device.isBehindGateway ||
      entry.attributes.some((name) => device.reported(name) !== undefined || isForDevice(changes.get(name)?.to ?? {}))
    const copies = device.clients.map((client) => {
      const copy = this.#copyFor(client, device, entry.topic, payload)
      return typeof copy === 'string' || isProven || hasOwnSubscription(copy, entry.topic) ? copy : 'never-reported'
    })
    return copies.find((copy) => typeof copy !== 'string') ?? copies[0] ?? 'offline'
  }

  /** A retained message of a new subscription must come first, or it would undo the values. */
  awaitsRetained({ client: { session }, message: { topic } }: Copy): boolean {
    if (session!.awaitsSuback) return true
    return this.#parts.retained.serialOf(topic.name) !== undefined && session!.awaitsRetained(topic.name)
  }

  /** False: the connection has no space, and `nextUnblocked` will return the job. */
  send({ client, message, delivery }: Copy, receipt: Receipt, job: Job): boolean {
    const loans = this.#loans.getOrInsertComputed(client, () => new Loans(client, () => this.wake(client)))
    if (delivery.qos === 0 ? client.sender.congested : !loans.hasSpace) {
      loans.blocked.set(receipt.device, job)
      return false
    }
    this.sent++
    const packetId = sendCopy(this.#parts, client, loans.outbox, message, delivery)
    if (packetId !== undefined) loans.inFlight.set(packetId, receipt)
    this.#releaseIfIdle(loans)
    return true
  }

  nextUnblocked(): [device: string, job: Job] | undefined {
    for (const loans of this.#woken) {
      const [first] = loans.blocked
      if (first === undefined || !loans.hasSpace) this.#woken.delete(loans)
      else {
        loans.blocked.delete(first[0])
        this.#releaseIfIdle(loans)
        return first
      }
    }
    return undefined
  }

  holds(client: MqttClient, packetId: number): boolean {
    return this.#loans.get(client)?.holds(packetId) === true
  }

  /** Whether a copy for the device awaits its PUBACK. */
  isInFlight({ clients, key }: LiveDevice): boolean {
    return clients.some((client) =>
      this.#loans
        .get(client)
        ?.inFlight.values()
        .some(({ device }) => device === key),
    )
  }

  /** Call it after the outbox has handled a PUBACK. Undefined: it was for another message. */
  acknowledged(client: MqttClient, packetId: number): Receipt | undefined {
    const loans = this.#loans.size > 0 ? this.#loans.get(client) : undefined
    if (loans === undefined) return undefined
    const receipt = loans.inFlight.get(packetId)
    loans.inFlight.delete(packetId)
    this.wake(client)
    this.#releaseIfIdle(loans)
    return receipt
  }

  wake(client: MqttClient): void {
    const loans = this.#loans.size > 0 ? this.#loans.get(client) : undefined
    if (loans === undefined || loans.blocked.size === 0) return
    this.#woken.add(loans)
    this.#onSpace()
  }

  /** Gives the packet ids back, so that nothing stays in the session. @returns the copies that were not acknowledged */
  remove(client: MqttClient): Iterable<Receipt> {
    const loans = this.#loans.get(client)
    if (loans === undefined) return []
    this.#loans.delete(client)
    this.#woken.delete(loans)
    for (const packetId of loans.inFlight.keys()) loans.outbox.puback(packetId, 0)
    loans.outbox.endLending(loans)
    return loans.inFlight.values()
  }

  #releaseIfIdle({ client, inFlight, blocked }: Loans<Job>): void {
    if (inFlight.size + blocked.size === 0) this.remove(client)
  }

  #copyFor(client: MqttClient, device: LiveDevice, template: string, payload: Uint8Array): Copy | DesiredReason {
    const { topics, isOrdinaryTopic, wasDenied } = this.#parts
    const { topicPrefix, sender } = client
    const session = client.session!
    const shown = topicFor(template, session.username, client.clientId, device.id)
    if (shown === undefined) return 'bad-name'
    const topic = orRefusal(() => topics.named(topicPrefix?.topic(shown) ?? shown))
    if (shown.startsWith('$') && (topicPrefix || topic instanceof MqttError || !isOrdinaryTopic(shown)))
      return 'reserved-topic'
    if (topic instanceof MqttError) return 'bad-name'
    if (session.rights?.receives(topic) === false) return 'not-permitted'
    const message = new Message(topic, 1, false, payload)
    message.markKept()
    const delivery = deliveryOf(message, session, device.isBehindGateway)
    if (delivery === undefined) return wasDenied(client, shown) ? 'not-permitted' : 'not-subscribed'
    const fits = sender.maximumPacketBytes === Infinity || sender.fits(message, delivery.qos, delivery.subscriptionIds)
    return fits ? { client, message, delivery } : 'too-large'
  }
}

/** A backend or a gateway subscribes to the topics of all devices. It must neither get values nor fail in a rollout. */
function hasOwnSubscription({ client, message }: Copy, template: string): boolean {
  const shown = topicFor(template, '\u0001', '\u0001', '\u0001')!
  const [own, ofOther] = [message.topic.name, client.topicPrefix?.topic(shown) ?? shown]
  const filters = [...client.session!.subscriptions.keys()]
  return own === ofOther || filters.some((filter) => topicMatches(filter, own) && !topicMatches(filter, ofOther))
}

/** The text of a value does not tell a number from a PIN, so the reports of the device decide. */
function typedPayloadFor(
  device: LiveDevice,
  { attributes, payloadOf }: DesiredMessage,
  changes: ReadonlyMap<string, Change>,
): Uint8Array | DesiredReason | undefined {
  const values = new Map<string, ReportedValue>()
  for (const name of attributes) {
    const text = changes.get(name)?.values.get(name)
    if (text === undefined) continue
    const type = reportedType(device, name)
    const value = valueAs(type, text)
    if (value === undefined) return type === undefined ? 'unknown-type' : 'wrong-type'
    values.set(name, value)
  }
  return payloadOf(values)
}

/** If the expression needs attributes that have no desired value, the device gets back what it has reported for them. */
function payloadFor(
  device: LiveDevice,
  { attributes, payloadOf }: DesiredMessage,
  changes: ReadonlyMap<string, Change>,
): Uint8Array | undefined {
  const valuesWith = (fallback: (name: string) => string | undefined): Map<string, string> => {
    const all = attributes.map((name) => [name, changes.get(name)?.values.get(name) ?? fallback(name)] as const)
    return new Map(all.filter((entry): entry is [string, string] => entry[1] !== undefined))
  }
  return unlessFailing(
    () => payloadOf(valuesWith(() => undefined)) ?? payloadOf(valuesWith((name) => device.reported(name))),
  )
}
