import { z } from 'zod'
import type { Clock } from '../../base/host.ts'
import { Message } from '../../base/message/message.ts'
import { encodeMessageProperties, noPropertyLimits } from '../../base/message/message-properties.ts'
import { MqttError } from '../../base/message/reason.ts'
import { isTenantTopic } from '../../base/message/tenant-name.ts'
import { parseFilter, parseTopicName, type QoS, topicMatches, TopicTable } from '../../base/message/topic.ts'
import type { Limits } from '../../clients/limits/limits.ts'
import { type Grant, packGrant } from '../../routing/delivery.ts'
import { packetIdCount } from '../../sessions/ring.ts'
import { Entry, type Store } from '../../store/port.ts'
import { ImportRefusal } from '../mosquitto-db/import.ts'
import { neverSeconds, offline, remarks as sharedRemarks } from '../mosquitto-db/transfer.ts'
import { QueueNumbers } from './queue-numbers.ts'

/** A PUBLISH, or the PUBREL that has replaced it in a queue. The source may have any values in the fields. */
export interface SourcePacket {
  readonly cmd?: unknown
  readonly topic?: unknown
  readonly payload?: unknown
  readonly qos?: unknown
  /** Set when Aedes has sent the message. */
  readonly messageId?: unknown
  readonly retain?: unknown
  readonly properties?: unknown
  /** Unix time in milliseconds, since Aedes 2. */
  readonly messageExpiry?: unknown
}

export interface SourceSubscription {
  readonly topic?: unknown
  readonly qos?: unknown
  readonly nl?: unknown
  readonly rap?: unknown
  readonly subscriptionIdentifier?: unknown
}

type Subscription = Grant & { readonly filter: string }

// The packages store an undefined field as null.
const subscriptionIdSchema = z.int().min(1).max(268_435_455).nullish()
const userValue = z.union([z.string(), z.number(), z.boolean()])
/** As mqtt-packet has them. The other properties belong to one delivery. */
const propertiesSchema = z.object({
  payloadFormatIndicator: z.coerce.boolean().nullish(),
  contentType: z.string().nullish(),
  responseTopic: z.string().nullish(),
  correlationData: z.instanceof(Uint8Array).nullish(),
  userProperties: z.record(z.string(), z.union([userValue, z.array(userValue)])).nullish(),
})

export interface AedesSource {
  retained(): AsyncIterable<SourcePacket>
  sessions(): AsyncIterable<{ readonly clientId: string; readonly subscriptions: readonly SourceSubscription[] }>
  queue(clientId: string): AsyncIterable<SourcePacket>
  wills(): AsyncIterable<unknown>
}

/** What differs from Aedes after an import. The command prints a warning with a count for each. */
export const remarks = {
  wills: 'last wills are not imported; clients set them again when they connect',
  repeated: sharedRemarks.repeated,
  full: sharedRemarks.full,
  longId: sharedRemarks.longId,
  expiring: sharedRemarks.expiring,
} as const

/** Aedes stores no user. No listener has this name, so the session queues all its messages, and the rules apply when its client connects. */
const unknownOwner = { username: undefined, authName: '(aedes)' } as const
/** Aedes drops a message at PUBREC, but a queue entry needs a record. Only its PUBREL is ever sent. */
const releasedPacket = { topic: 'released', payload: '', qos: 2 } as const

/** Writes the content of an Aedes persistence to an empty store, one message at a time. */
export class AedesTransfer {
  readonly counts = { sessions: 0, subscriptions: 0, queued: 0, retained: 0 }
  readonly remarks = { wills: 0, repeated: 0, full: 0, longId: 0, expiring: 0 }
  readonly #source: AedesSource
  readonly #store: Store
  readonly #limits: Limits
  readonly #nowMs: number
  /** The monotonic time of Unix time 0. */
  readonly #epochMs: number
  readonly #topics = new TopicTable(undefined, 4096)
  readonly #numberTotals = { unused: 0 }

  constructor(source: AedesSource, store: Store, limits: Limits, clock: Pick<Clock, 'now' | 'wall'>) {
    this.#source = source
    this.#store = store
    this.#limits = limits
    this.#nowMs = clock.now()
    this.#epochMs = this.#nowMs - clock.wall()
  }

  /** Yields while the store is behind. @throws ImportRefusal for an entry that godwit cannot store */
  async *run(): AsyncGenerator<void, void> {
    const store = this.#store
    for await (const packet of this.#source.retained()) {
      const message = checked('a retained message', () => this.#message(packet, true))
      if (message.payloadLength === 0 || message.expiresAtMs <= this.#nowMs) continue
      store.message(message, true, 0, 0)
      this.counts.retained++
      if (store.behind) yield
    }
    for await (const _ of this.#source.wills()) this.remarks.wills++
    for await (const { clientId, subscriptions } of this.#source.sessions()) {
      yield* this.#addSession(clientId, subscriptions)
      if (store.behind) yield
    }
  }

  async *#addSession(clientId: string, subscriptions: readonly SourceSubscription[]): AsyncGenerator<void, void> {
    const [store, limits] = [this.#store, this.#limits]
    const place = `the session ${JSON.stringify(clientId)}`
    // U+0001 would make it the key of a tenant's or a user's session.
    if (clientId === '' || clientId.includes('\u0001')) throw new ImportRefusal(`${place} has an invalid client ID`)
    const number = store.newSessionNumber()
    const expirySeconds = limits.sessionExpirySeconds
    const endDueMs = this.#nowMs + expirySeconds * 1000
    const head = { ...offline, ...unknownOwner, number, clientId, epoch: 1, expirySeconds, endDueMs, sentTo: 0 }
    store.session(head)
    const grants = subscriptions.map((subscription) => checked(place, () => this.#subscribe(number, subscription)))
    const numbers = await this.#numbersOf(clientId, place)
    const queue = yield* this.#addQueue(clientId, place, number, numbers, grants.filter(affectsCopies))
    if (numbers.sentTo > 0) store.session({ ...head, sentTo: numbers.sentTo })

    this.counts.sessions++
    if (queue.messages >= limits.queueMessages || queue.bytes >= limits.queueBytes) this.remarks.full++
    if (expirySeconds < neverSeconds) this.remarks.expiring++
    if (Buffer.byteLength(clientId) > limits.clientIdBytes) this.remarks.longId++
  }

  /** Reads the queue once for its packet IDs, because it may not fit into memory. */
  async #numbersOf(clientId: string, place: string): Promise<QueueNumbers> {
    const releasedIds = new Set<number>()
    let first: SourcePacket | undefined
    for await (const packet of this.#source.queue(clientId)) {
      const packetId = packetIdOf(packet)
      if (packet.cmd !== 'pubrel') first ??= packet
      else if (packetId === undefined) throw new ImportRefusal(`${place} is invalid: a PUBREL has no packet ID`)
      else releasedIds.add(packetId)
    }
    return new QueueNumbers(releasedIds, first && packetIdOf(first), this.#numberTotals)
  }

  async *#addQueue(
    clientId: string,
    place: string,
    session: number,
    numbers: QueueNumbers,
    subscriptions: readonly Subscription[],
  ): AsyncGenerator<void, { messages: number; bytes: number }> {
    const store = this.#store
    const totals = { messages: 0, bytes: 0 }
    const add = (message: Message, seq: number, flags: number, ids: readonly number[] = []): void => {
      const qos = message.qos === 2 ? Entry.qos2 : 0
      store.recipient(message, session, seq, flags | qos, ids.length > 0 ? ids : undefined, undefined)
      store.endMessage(message)
      totals.messages++
      totals.bytes += message.bytes
    }
    const released = numbers.released.toReversed()
    const releaseBefore = (end: number): void => {
      while (released.length > 0 && released.at(-1)! < end) {
        const seq = released.pop()!
        add(this.#message(releasedPacket, false), seq, 0)
        store.pubrec(session, seq)
      }
    }
    for await (const packet of this.#source.queue(clientId)) {
      if (packet.cmd === 'pubrel') continue
      const message = checked(place, () => this.#message(packet, false))
      // Only with QoS 2 does the client remember the packet ID. Other messages are sent as new ones.
      const packetId = message.qos === 2 ? packetIdOf(packet) : undefined
      const kept = packetId === undefined ? undefined : numbers.keep(packetId)
      // A message that was sent must be completed [MQTT-4.3.3-7].
      if (kept === undefined && message.expiresAtMs <= this.#nowMs) continue
      if (kept === undefined && packetId !== undefined) this.remarks.repeated++
      const seq = kept ?? numbers.take()
      const matching = subscriptions.filter(({ filter }) => topicMatches(filter, message.topic.name))
      const isRetained = packet.retain === true && matching.some(({ retainAsPublished }) => retainAsPublished)
      const ids = new Set(matching.map(({ subscriptionId }) => subscriptionId).filter((id) => id !== 0))
      releaseBefore(seq)
      add(message, seq, isRetained ? Entry.retain : 0, [...ids])
      this.counts.queued++
      if (store.behind) yield
    }
    releaseBefore(Infinity)
    return totals
  }

  #subscribe(session: number, { topic, qos, nl, rap, subscriptionIdentifier }: SourceSubscription): Subscription {
    if (typeof topic !== 'string') throw new ImportRefusal('a subscription has no topic')
    const { filter } = parseFilter(topic)
    if (isTenantTopic(filter)) throw new ImportRefusal(`"${topic}" is reserved for tenants`)
    const { data: id, error } = subscriptionIdSchema.safeParse(subscriptionIdentifier)
    if (error) throw new ImportRefusal(`the subscription identifier for "${topic}" is not a number from 1 to 268435455`)
    const grant = { qos: qosOf(qos, topic), noLocal: !!nl, retainAsPublished: !!rap, subscriptionId: id ?? 0 }
    this.#store.subscribed(session, topic, packGrant(grant))
    this.counts.subscriptions++
    return { ...grant, filter }
  }

  #message({ topic, payload, qos = 0, properties, messageExpiry }: SourcePacket, isRetained: boolean): Message {
    if (typeof topic !== 'string') throw new ImportRefusal('a message has no topic')
    if (isTenantTopic(parseTopicName(topic))) throw new ImportRefusal(`"${topic}" is reserved for tenants`)
    // `aedes.publish` also takes a string, and stores it as it is.
    const bytes = typeof payload === 'string' ? Buffer.from(payload) : payload
    if (!(bytes instanceof Uint8Array))
      throw new ImportRefusal(`the payload on "${topic}" is neither a string nor bytes`)
    const name = Buffer.from(topic)
    // A stored queue has no messages with QoS 0.
    const level = qosOf(qos, topic) || (isRetained ? 0 : 1)
    const expiresAtMs = typeof messageExpiry === 'number' ? this.#epochMs + messageExpiry : Infinity
    const block = properties ? propertiesOf(properties, topic) : undefined
    const named = this.#topics.at(name, 0, name.length)
    return new Message(named, level, isRetained, bytes, 0, bytes.length, block, expiresAtMs)
  }
}

/** Whether a subscription changes the copies that it matches. */
function affectsCopies({ subscriptionId, retainAsPublished }: Grant): boolean {
  return subscriptionId !== 0 || retainAsPublished
}

/** Undefined: Aedes has not sent it. */
function packetIdOf({ messageId }: SourcePacket): number | undefined {
  const id = Number(messageId)
  return Number.isInteger(id) && id >= 1 && id <= packetIdCount ? id : undefined
}

function propertiesOf(properties: unknown, topic: string): Uint8Array | undefined {
  const { data, error } = propertiesSchema.safeParse(properties)
  if (error)
    throw new ImportRefusal(`${['properties', ...error.issues[0]!.path].join('.')} on "${topic}" has the wrong type`)
  const userProperties = Object.entries(data.userProperties ?? {}).flatMap(([name, values]) =>
    [values].flat().map((value) => [name, String(value)] as const),
  )
  return encodeMessageProperties(
    {
      payloadFormatIndicator: data.payloadFormatIndicator ?? undefined,
      contentType: data.contentType ?? undefined,
      responseTopic: data.responseTopic ?? undefined,
      correlationData: data.correlationData ?? undefined,
      userProperties,
    },
    noPropertyLimits,
  )
}

function qosOf(value: unknown, topic: string): QoS {
  if (value === 0 || value === 1 || value === 2) return value
  throw new ImportRefusal(`the QoS for "${topic}" is not 0, 1 or 2`)
}

/** Names the place of an invalid entry. */
function checked<T>(place: string, read: () => T): T {
  try {
    return read()
  } catch (error) {
    if (!(error instanceof MqttError || error instanceof ImportRefusal)) throw error
    throw new ImportRefusal(`${place} is invalid: ${error.message}`)
  }
}
