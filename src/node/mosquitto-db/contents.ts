import { isTenantTopic } from '../../base/message/tenant-name.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { parseFilter } from '../../base/message/topic.ts'
import type { BufferDefinition } from '../../outputs/definition.ts'
import type { Grant, Subscriber } from '../../routing/delivery.ts'
import { packetIdCount } from '../../sessions/ring.ts'
import type { ClientRecord, MessageId, QueuedRecord, RecordVisitor } from './format.ts'
import { partitionPoint } from '../../base/util/search.ts'

/** Rows of 32-bit numbers. A large file has millions of messages, too many for objects. */
class Rows<Column extends string> {
  count = 0
  readonly #columns: readonly Column[]
  #values = new Uint32Array(1024)

  constructor(...columns: Column[]) {
    this.#columns = columns
  }

  add(...values: number[]): void {
    const at = this.count++ * values.length
    if (at + values.length > this.#values.length) {
      const larger = new Uint32Array(at * 2)
      larger.set(this.#values)
      this.#values = larger
    }
    for (let column = 0; column < values.length; column++) this.#values[at + column] = values[column]!
  }

  column(name: Column): (row: number) => number {
    const offset = this.#columns.indexOf(name)
    const width = this.#columns.length
    return (row) => this.#values[row * width + offset]!
  }
}

/** The flags of a copy. The subscription identifier is in the bits above them. */
export const Copy = { qos2: 1, retain: 2, sent: 4, released: 8, idShift: 4 } as const

/** Unused numbers between in-flight messages take memory in a queue. This limits them for the whole file. */
export const maxUnusedNumbers = 4_000_000

export class MosquittoSession implements Subscriber {
  readonly online = false
  readonly freeSlots = Infinity
  /** Undefined: only other records name the client. */
  record: ClientRecord | undefined = undefined
  readonly subscriptions = new Map<string, Grant>()
  readonly incoming = new Map<number, MessageId>()
  /** Its queue is that of this bridge. */
  bridge: BufferDefinition | undefined = undefined
  /** In the store; 0: it is not imported. */
  number = 0
  /** The numbers of its messages: those before `sentTo` may have been sent. */
  sentTo = 0
  next = 0
  inFlight: Set<number> | undefined = undefined
  hasWaiting = false
  qos0Messages = 0
  /** The size of what is imported. */
  messages = 0
  bytes = 0

  constructor(
    readonly clientId: string,
    readonly index: number,
  ) {}

  mayReceive(): boolean {
    return true
  }
}

/** All of a mosquitto.db except for the content of messages, which stays in the file. */
export class MosquittoContents implements RecordVisitor {
  readonly sessions = new Map<string, MosquittoSession>()
  readonly messages = new Rows('high', 'low', 'position', 'positionHigh')
  readonly retainedIds = new Rows('high', 'low')
  /** The messages in queues. */
  readonly copies = new Rows('high', 'low', 'session', 'seq', 'flags')
  /** In-flight QoS 2 messages that get another packet id. */
  renumbered = 0
  #unusedNumbers = 0

  message([high, low]: MessageId, position: number): void {
    this.messages.add(high, low, position, position / 2 ** 32)
  }

  client(record: ClientRecord): void {
    this.#session(record.clientId).record = record
  }

  queued({ clientId, id, packetId, qos, retain, state, subscriptionId }: QueuedRecord): void {
    const session = this.#session(clientId)
    if (state === 'incoming') return void session.incoming.set(packetId, id)
    if (qos === 0) session.qos0Messages++
    const kept = state === 'waiting' ? undefined : this.#seqFor(session, packetId)
    if (state !== 'waiting' && kept === undefined && qos === 2) this.renumbered++
    const sent = kept === undefined ? 0 : Copy.sent | (state === 'released' ? Copy.released : 0)
    const flags = (qos === 2 ? Copy.qos2 : 0) | (retain ? Copy.retain : 0) | sent
    this.addCopy(session, id, flags | (subscriptionId << Copy.idShift), kept)
  }

  subscription(clientId: string, filter: string, grant: Grant): void {
    if (isTenantTopic(parseFilter(filter).filter))
      throw new MqttError(Reason.topicFilterInvalid, 'godwit', 'the filter is reserved for tenants')
    this.#session(clientId).subscriptions.set(filter, grant)
  }

  retained([high, low]: MessageId): void {
    this.retainedIds.add(high, low)
  }

  addCopy(session: MosquittoSession, [high, low]: MessageId, flags: number, seq = session.next): void {
    session.next = Math.max(session.next, seq + 1)
    session.hasWaiting ||= (flags & Copy.sent) === 0
    this.copies.add(high, low, session.index, seq, flags)
  }

  /** Finds the sessions in which Mosquitto has queued messages for its bridges. */
  assignBridges(bridges: readonly BufferDefinition[]): void {
    const candidates = [...this.sessions.values()].filter(({ record }) => !record?.port)
    const hasName = ({ clientId }: MosquittoSession, { name }: BufferDefinition): boolean =>
      clientId.startsWith('local.') && clientId.endsWith(`.${name}`)
    // With `remote_clientid` or `local_clientid`, the client id does not contain the name.
    const hasFilters = ({ subscriptions }: MosquittoSession, { filters }: BufferDefinition): boolean =>
      subscriptions.size === filters.length &&
      filters.length > 0 &&
      filters.every((filter) => subscriptions.get(filter)?.noLocal && subscriptions.get(filter)?.retainAsPublished)
    const left = new Set(bridges)
    // After a change of the host name, the later session is the current one.
    for (const [matches, sessions] of [
      [hasName, candidates.toReversed()],
      [hasFilters, candidates],
    ] as const)
      for (const bridge of left) {
        const session = sessions.find((one) => one.bridge === undefined && matches(one, bridge))
        if (session === undefined) continue
        session.bridge = bridge
        left.delete(bridge)
      }
  }

  /**
   * The number in the queue from which the packet id of an in-flight message follows. The client knows the message by that id.
   * Undefined: it is taken.
   */
  #seqFor(session: MosquittoSession, packetId: number): number | undefined {
    const inFlight = (session.inFlight ??= new Set())
    if (session.next === 0) session.next = session.sentTo = packetId - 1
    const [first = session.next] = inFlight
    const seq = first + ((packetId - 1 - (first % packetIdCount) + packetIdCount) % packetIdCount)
    const unused = Math.max(0, seq - session.next)
    const isFree = seq >= session.next || (!inFlight.has(seq) && !session.hasWaiting)
    if (!isFree || this.#unusedNumbers + unused > maxUnusedNumbers) return undefined
    this.#unusedNumbers += unused
    inFlight.add(seq)
    session.sentTo = Math.max(session.sentTo, seq + 1)
    return seq
  }

  #session(clientId: string): MosquittoSession {
    return this.sessions.getOrInsertComputed(clientId, () => new MosquittoSession(clientId, this.sessions.size))
  }
}

/** The messages of a file, ordered by id, which is the order of their arrival. */
export class MessageIndex {
  readonly count: number
  readonly #order: Uint32Array
  readonly #high: (row: number) => number
  readonly #low: (row: number) => number
  readonly #position: (row: number) => number

  constructor({ messages }: MosquittoContents) {
    const high = (this.#high = messages.column('high'))
    const low = (this.#low = messages.column('low'))
    const [position, positionHigh] = [messages.column('position'), messages.column('positionHigh')]
    this.#position = (row) => positionHigh(row) * 2 ** 32 + position(row)
    this.count = messages.count
    this.#order = new Uint32Array(this.count).map((_, row) => row).sort((a, b) => high(a) - high(b) || low(a) - low(b))
  }

  positionOf(index: number): number {
    return this.#position(this.#order[index]!)
  }

  /** -1: the file has no such message. */
  find(high: number, low: number): number {
    const difference = (at: number): number => this.#high(this.#order[at]!) - high || this.#low(this.#order[at]!) - low
    const index = partitionPoint(this.count, (at) => difference(at) < 0)
    return index < this.count && difference(index) === 0 ? index : -1
  }
}
