import { Message } from '../../base/message/message.ts'
import { MqttError } from '../../base/message/reason.ts'
import { isTenantTopic } from '../../base/message/tenant-name.ts'
import { parseFilter, parseTopicName, type QoS, TopicTable } from '../../base/message/topic.ts'
import type { Limits } from '../../clients/limits/limits.ts'
import { packGrant } from '../../routing/delivery.ts'
import { packetIdCount } from '../../sessions/ring.ts'
import { Entry, type Store } from '../../store/port.ts'
import { maxUnusedNumbers } from '../mosquitto-db/contents.ts'
import { ImportRefusal } from '../mosquitto-db/import.ts'
import { neverSeconds, offline, remarks as sharedRemarks } from '../mosquitto-db/transfer.ts'

/** A PUBLISH, or the PUBREL that has replaced it in a queue. The source may have any values in the fields. */
export interface SourcePacket {
  readonly cmd?: unknown
  readonly topic?: unknown
  readonly payload?: unknown
  readonly qos?: unknown
  /** Set when Aedes has sent the message. */
  readonly messageId?: unknown
  readonly properties?: object | null
}

export interface SourceSubscription {
  readonly topic?: unknown
  readonly qos?: unknown
  readonly nl?: unknown
  readonly rap?: unknown
}

export interface AedesSource {
  retained(): AsyncIterable<SourcePacket>
  sessions(): AsyncIterable<{ readonly clientId: string; readonly subscriptions: readonly SourceSubscription[] }>
  queue(clientId: string): AsyncIterable<SourcePacket>
  wills(): AsyncIterable<unknown>
}

/** What differs from Aedes after an import. The command prints a warning with a count for each. */
export const remarks = {
  wills: 'last wills are not imported; clients set them again when they connect',
  properties: 'messages are imported without their MQTT 5 properties',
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
  readonly remarks = { wills: 0, properties: 0, repeated: 0, full: 0, longId: 0, expiring: 0 }
  readonly #source: AedesSource
  readonly #store: Store
  readonly #limits: Limits
  readonly #nowMs: number
  readonly #topics = new TopicTable(undefined, 4096)
  #unusedNumbers = 0

  constructor(source: AedesSource, store: Store, limits: Limits, nowMs: number) {
    this.#source = source
    this.#store = store
    this.#limits = limits
    this.#nowMs = nowMs
  }

  /** Yields while the store is behind. @throws ImportRefusal for an entry that godwit cannot store */
  async *run(): AsyncGenerator<void, void> {
    const store = this.#store
    for await (const packet of this.#source.retained()) {
      const message = checked('a retained message', () => this.#message(packet, true))
      if (message.payloadLength === 0) continue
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
    for (const subscription of subscriptions) checked(place, () => this.#subscribe(number, subscription))

    const queue = { first: 0, next: 0, sentTo: 0, messages: 0, bytes: 0 }
    for await (const packet of this.#source.queue(clientId)) {
      const isReleased = packet.cmd === 'pubrel'
      const message = checked(place, () => this.#message(isReleased ? releasedPacket : packet, false))
      const packetId = Number(packet.messageId)
      const wasSent = Number.isInteger(packetId) && packetId >= 1 && packetId <= packetIdCount
      if (wasSent && queue.next === 0) queue.first = queue.next = packetId - 1
      // Only with QoS 2 does the client remember the packet ID. Other messages are sent as new ones.
      const kept = wasSent && message.qos === 2 ? this.#seqFor(queue, packetId) : undefined
      if (kept !== undefined) queue.sentTo = kept + 1
      else if (wasSent && message.qos === 2) this.remarks.repeated++
      if (isReleased && kept === undefined) continue
      const seq = kept ?? queue.next
      queue.next = seq + 1
      store.recipient(message, number, seq, message.qos === 2 ? Entry.qos2 : 0, undefined, undefined)
      store.endMessage(message)
      if (isReleased) store.pubrec(number, seq)
      else this.counts.queued++
      queue.messages++
      queue.bytes += message.bytes
      if (store.behind) yield
    }
    if (queue.sentTo > 0) store.session({ ...head, sentTo: queue.sentTo })

    this.counts.sessions++
    if (queue.messages >= limits.queueMessages || queue.bytes >= limits.queueBytes) this.remarks.full++
    if (expirySeconds < neverSeconds) this.remarks.expiring++
    if (Buffer.byteLength(clientId) > limits.clientIdBytes) this.remarks.longId++
  }

  /** The next number in the queue from which this packet ID follows. Undefined: there is none that keeps the order. */
  #seqFor({ first, next }: { first: number; next: number }, packetId: number): number | undefined {
    const unused = (packetId - 1 - (next % packetIdCount) + packetIdCount) % packetIdCount
    if (next + unused - first >= packetIdCount || this.#unusedNumbers + unused > maxUnusedNumbers) return undefined
    this.#unusedNumbers += unused
    return next + unused
  }

  #subscribe(session: number, { topic, qos, nl, rap }: SourceSubscription): void {
    if (typeof topic !== 'string') throw new ImportRefusal('a subscription has no topic')
    if (isTenantTopic(parseFilter(topic).filter)) throw new ImportRefusal(`"${topic}" is reserved for tenants`)
    const grant = { qos: qosOf(qos, topic), noLocal: !!nl, retainAsPublished: !!rap, subscriptionId: 0 }
    this.#store.subscribed(session, topic, packGrant(grant))
    this.counts.subscriptions++
  }

  #message({ topic, payload, qos = 0, properties }: SourcePacket, isRetained: boolean): Message {
    if (typeof topic !== 'string') throw new ImportRefusal('a message has no topic')
    if (isTenantTopic(parseTopicName(topic))) throw new ImportRefusal(`"${topic}" is reserved for tenants`)
    // `aedes.publish` also takes a string, and stores it as it is.
    const bytes = typeof payload === 'string' ? Buffer.from(payload) : payload
    if (!(bytes instanceof Uint8Array))
      throw new ImportRefusal(`the payload on "${topic}" is neither a string nor bytes`)
    if (Object.keys(properties ?? {}).length > 0) this.remarks.properties++
    const name = Buffer.from(topic)
    // A stored queue has no messages with QoS 0.
    const level = qosOf(qos, topic) || (isRetained ? 0 : 1)
    return new Message(this.#topics.at(name, 0, name.length), level, isRetained, bytes)
  }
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
