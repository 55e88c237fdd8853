import type { ForwardedMessage, BrokerSide } from '../../services/cluster-port.ts'
import type { TopicTable } from '../../mqtt/topic.ts'
import type { Durability, Lsn, RecoveredSession, Store } from '../../store/port.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { type InternalSessions, InternalSession } from '../internal-sessions.ts'
import { inPrefix, serialPrefix } from '../internal-names.ts'
import type { NodeId, Peers } from '../transport/peers.ts'
import { decodeDurability, PublishReader } from './publish-frame.ts'
import { epochMessages, packetIdOf, packetIds } from './stream.ts'
import { FrameType, WireError } from '../transport/wire.ts'

/** Shared by the receivers of all nodes. */
export interface StreamReceiverContext {
  readonly peers: Peers
  readonly internalSessions: InternalSessions
  readonly store: Store
  readonly topics: TopicTable
  readonly broker: BrokerSide
  now(): number
  soon(run: () => void): void
}

/**
 * One stream of another node. Messages that the sender has stored may be sent again after a crash of either node, so their packet ids
 * are stored here with the messages until the sender's `resendFrom` has passed them.
 */
class IncomingStream extends InternalSession {
  /** `resendFrom` divided by `epochMessages`. With it, a stored packet id stands for one seq. */
  override epoch = 0
  /** All messages up to this one were received. */
  received = -1
  /** The last acknowledgement on this link. */
  acknowledged = -1
  /** All messages up to this one may be acknowledged. Invariant: acknowledged <= durable <= received. */
  durable = -1
  /** Received messages that the sender has stored: seq by packet id. */
  readonly #stored = new Map<number, number>()
  /** By seq: shared subscriptions without a member here. Repeated when the message is sent again, as the first answer may be lost. */
  readonly #unserved = new Map<number, string[]>()
  /** Packet ids from the store. Their seq is known once the sender has named its `resendFrom`. */
  #recovered: readonly number[]
  /** Received and not durable, in order from #firstPending on. */
  readonly #pending: { seq: number; readonly lsn: Lsn; readonly durability: Durability }[] = []
  #firstPending = 0
  readonly #store: Store

  constructor(
    origin: NodeId,
    readonly id: number,
    store: Store,
    recovered: StoredStream,
  ) {
    super(recovered.number, `${inPrefix}${origin}/${id}`)
    this.epoch = recovered.epoch
    this.#store = store
    this.#recovered = recovered.incoming
  }

  override *incoming(): Iterable<number> {
    yield* this.#recovered
    yield* this.#stored.keys()
  }

  /** A new link is up. */
  begin(resendFrom: number): void {
    if (this.#recovered.length > 0) {
      const base = this.epoch * epochMessages
      const positions = this.#recovered.map((id) => ({
        id,
        seq: base + ((id - packetIdOf(base) + packetIds) % packetIds),
      }))
      for (const { id, seq } of positions.sort((a, b) => a.seq - b.seq)) this.#stored.set(id, seq)
      this.#recovered = []
    }
    this.acknowledged = -1
    this.forgetBefore(resendFrom)
  }

  /** The sender never sends messages before `resendFrom` again. */
  forgetBefore(resendFrom: number): void {
    for (const [id, seq] of this.#stored) {
      if (seq >= resendFrom) break
      this.#stored.delete(id)
      this.#store.pubrel(this.number, id)
    }
    if (this.#unserved.size > 0)
      for (const seq of this.#unserved.keys()) if (seq < resendFrom) this.#unserved.delete(seq)
    const epoch = Math.floor(resendFrom / epochMessages)
    if (epoch <= this.epoch || this.number === 0) return
    this.epoch = epoch
    this.#store.session(this)
  }

  has(seq: number): boolean {
    return seq <= this.received || this.#stored.get(packetIdOf(seq)) === seq
  }

  addUnserved(seq: number, group: string): void {
    const known = this.#unserved.get(seq)
    if (known) known.push(group)
    else this.#unserved.set(seq, [group])
  }

  unservedGroups(seq: number): readonly string[] {
    return this.#unserved.get(seq) ?? noGroups
  }

  /**
   * @param isStored the sender has stored the message
   * @param lsn of the message in the store here; 0: nothing was stored
   */
  add(seq: number, isStored: boolean, lsn: Lsn, durability: Durability): void {
    this.received = seq
    if (isStored && this.number !== 0) this.#stored.set(packetIdOf(seq), seq)
    const last = this.#pending[this.#pending.length - 1]
    if (lsn === 0 && last !== undefined) last.seq = seq
    else if (lsn === 0) this.durable = seq
    else this.#pending.push({ seq, lsn, durability })
  }

  onStoreProgress(): void {
    for (let next = this.#pending[this.#firstPending]; next !== undefined; next = this.#pending[this.#firstPending]) {
      if (next.lsn >= this.#store.reached(next.durability)) break
      this.durable = next.seq
      this.#firstPending++
    }
    if (this.#firstPending === this.#pending.length) this.#pending.length = 0
    else if (this.#firstPending >= 1024) this.#pending.splice(0, this.#firstPending)
    else return
    this.#firstPending = 0
  }
}

const noGroups: readonly string[] = []
type StoredStream = Pick<RecoveredSession, 'number' | 'incoming' | 'epoch'>

/**
 * Receives the messages of one other node.
 *
 *   publish ─▶ received before? ─▶ broker.deliverForwarded ─▶ store ─▶ durable ─▶ `acknowledged`, once a turn
 */
export class ForwardReceiver {
  readonly node: NodeId
  readonly #context: StreamReceiverContext
  readonly #streams = new Map<number, IncomingStream>()
  /** In the order of the last `streams` frame. */
  #listed: IncomingStream[] = []
  /** All messages of the node for this one, up to this serial, were received. */
  lastSerial = 0
  #storedSerial: InternalSession | undefined = undefined
  #reader: PublishReader | undefined = undefined
  #holds = 0
  #isScheduled = false
  /** Stands for the publisher's connection. While a session holds it, nothing is acknowledged: this slows the real publishers down. */
  readonly connection = {
    hold: () => {
      this.#holds++
    },
    release: () => {
      if (--this.#holds === 0) this.#acknowledge()
    },
  }

  constructor(node: NodeId, context: StreamReceiverContext) {
    this.node = node
    this.#context = context
  }

  restore(id: number, recovered: RecoveredSession): void {
    this.#add(id, recovered)
  }

  restoreSerial({ number, epoch }: RecoveredSession): void {
    this.lastSerial = this.#addSerial(number).epoch = epoch
  }

  /** Call it with each commit: a session that moves away after a restart must know which messages it has received here. */
  storeSerial(): void {
    if (this.lastSerial === (this.#storedSerial?.epoch ?? 0)) return
    const { store } = this.#context
    const stored = this.#storedSerial ?? this.#addSerial(store.newSessionNumber())
    stored.epoch = this.lastSerial
    store.session(stored)
  }

  #addSerial(number: number): InternalSession {
    this.#storedSerial = new InternalSession(number, `${serialPrefix}${this.node}/`)
    this.#context.internalSessions.add(this.#storedSerial)
    return this.#storedSerial
  }

  linkUp(): void {
    this.#reader = new PublishReader(this.node, this, this.#context.topics)
    this.#listed = []
  }

  /** The first frame of a link: all streams of the sender. Others have ended. @throws WireError */
  streams(reader: RecordReader): void {
    this.#listed = []
    const open = new Set<number>()
    for (let left = reader.varint(); left > 0; left--) {
      const id = reader.varint()
      const resendFrom = reader.varint()
      const stream = this.#streams.get(id) ?? this.#add(id)
      stream.begin(resendFrom)
      this.#listed.push(stream)
      open.add(id)
    }
    for (const stream of this.#streams.values()) if (!open.has(stream.id)) this.#end(stream)
    // Acknowledgements on the last link may be lost.
    this.#acknowledgeSoon()
  }

  /** @throws WireError, CorruptRecordError */
  publish(frame: RecordReader): void {
    const { broker } = this.#context
    const reader = this.#reader!
    reader.read(frame, this.#context.now())
    const { message, durabilityCode, plain, groups } = reader
    const durability = decodeDurability(durabilityCode, this.#context.store)
    const forwarded: ForwardedMessage = { message, durability, plain, groups, sender: 0, packetId: 0 }
    if (message.qos === 0) return void broker.deliverForwarded(forwarded, ignore)
    const { seq } = reader
    const stream = this.#listed[reader.stream]
    if (stream === undefined) throw new WireError('a message of an unknown stream')
    stream.forgetBefore(reader.resendFrom)
    if (!stream.has(seq)) this.#deliver(stream, reader, forwarded)
    else {
      for (const group of stream.unservedGroups(seq)) this.#sendUnserved(reader.stream, seq, group)
      if (seq > stream.received) stream.add(seq, false, 0, durability)
    }
    this.#acknowledgeSoon()
  }

  #deliver(stream: IncomingStream, reader: PublishReader, forwarded: ForwardedMessage): void {
    const { seq, stored, message } = reader
    const index = reader.stream
    const unserved = (group: string) => {
      stream.addUnserved(seq, group)
      this.#sendUnserved(index, seq, group)
    }
    const sender = stored ? stream.number : 0
    const lsn = this.#context.broker.deliverForwarded(
      sender === 0 ? forwarded : { ...forwarded, sender, packetId: packetIdOf(seq) },
      unserved,
    )
    stream.add(seq, stored, lsn, forwarded.durability)
    // A message for shared subscriptions only may have been published on a third node, which gave it the serial.
    if (reader.plain) this.receivedUpTo(message.serial)
  }

  receivedUpTo(serial: number): void {
    if (serial > this.lastSerial) this.lastSerial = serial
  }

  onStoreProgress(): void {
    for (const stream of this.#listed) stream.onStoreProgress()
    this.#acknowledge()
  }

  /** The node was evicted. */
  end(): void {
    for (const stream of this.#streams.values()) this.#end(stream)
    this.#listed = []
    if (this.#storedSerial === undefined) return
    this.#context.internalSessions.remove(this.#storedSerial)
    this.#context.store.ended(this.#storedSerial.number)
  }

  #add(id: number, recovered?: StoredStream): IncomingStream {
    const { store, internalSessions } = this.#context
    const stored = recovered ?? { number: store.newSessionNumber(), incoming: [], epoch: 0 }
    const stream = new IncomingStream(this.node, id, store, stored)
    this.#streams.set(id, stream)
    internalSessions.add(stream)
    if (recovered === undefined && stream.number !== 0) store.session(stream)
    return stream
  }

  #end(stream: IncomingStream): void {
    const { store, internalSessions } = this.#context
    this.#streams.delete(stream.id)
    internalSessions.remove(stream)
    store.ended(stream.number)
  }

  #sendUnserved(index: number, seq: number, group: string): void {
    const { peers } = this.#context
    const writer = peers.begin(this.node, FrameType.unserved)
    if (writer === undefined) return
    writer.varint(index)
    writer.varint(seq)
    writer.text(group)
    peers.end()
  }

  #acknowledgeSoon(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#context.soon(() => {
      this.#isScheduled = false
      this.#acknowledge()
    })
  }

  #acknowledge(): void {
    if (this.#holds > 0) return
    const { peers } = this.#context
    this.#listed.forEach((stream, index) => {
      if (stream.durable <= stream.acknowledged) return
      const writer = peers.begin(this.node, FrameType.acknowledged)
      if (writer === undefined) return
      writer.varint(index)
      writer.varint(stream.durable)
      peers.end()
      stream.acknowledged = stream.durable
    })
  }
}

function ignore(): void {}
