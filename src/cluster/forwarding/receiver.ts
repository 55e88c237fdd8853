import type { ForwardedMessage, BrokerSide } from '../../coordination/port/cluster-port.ts'
import type { Durability, Lsn, Store } from '../../store/port.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { type ClusterTables, rowKey } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'
import type { ForwardingParts } from './forwarding.ts'
import { forwardingFrames, type StreamList } from './frames.ts'
import {
  decodeDurability,
  deniedGroup,
  isForSessions,
  movedSessions,
  PublishReader,
  returnedSession,
} from './publish-frame.ts'
import { FrameType, WireError } from '../transport/wire.ts'

/** Shared by the receivers of all nodes. */
export interface StreamReceiverContext extends Pick<ForwardingParts, 'peers' | 'store' | 'storedTables' | 'topics'> {
  readonly broker: BrokerSide
  readonly parts: Pick<ForwardingParts, 'deliverToMoved' | 'deliverToReturned'>
  now(): number
  soon(run: () => void): void
}

/**
 * One stream of another node. After a crash of this node, the sender repeats all messages that were not acknowledged, and after its own
 * crash those that it has stored. So the seq of a message is stored with it if a second copy is not allowed.
 */
class IncomingStream {
  /** All messages up to this one were received. */
  received = -1
  /** The last acknowledgement on this link. */
  acknowledged = -1
  /** All messages up to this one may be acknowledged. Invariant: acknowledged <= durable <= received. */
  durable = -1
  /** The seq in the store. The log has no gaps, so it also contains all that earlier messages have caused. */
  recorded: number
  /** The seqs with a row in `ClusterTables.unserved`, which is the answer if the message is sent again: the first one may be lost. */
  readonly #unserved = new Set<number>()
  /** The seqs whose `unservedGroups` were not sent on this link, in order. */
  readonly unanswered = new Set<number>()
  /** Received and not durable, in order from #firstPending on. */
  readonly #pending: { seq: number; readonly lsn: Lsn; readonly durability: Durability }[] = []
  #firstPending = 0
  readonly #store: Store
  readonly #tables: ClusterTables

  constructor(
    /** The key of its row in the store. */
    readonly key: string,
    { store, storedTables }: StreamReceiverContext,
  ) {
    this.#store = store
    this.#tables = storedTables
    this.recorded = storedTables.incomingStreams.get(key) ?? -1
  }

  restore(): void {
    const prefix = rowKey(this.key, '')
    for (const row of this.#tables.unserved.keys())
      if (row.startsWith(prefix)) this.#unserved.add(Number(row.slice(prefix.length)))
  }

  /** Stores that a message and all before it were received. */
  record(seq: number): void {
    if (seq > this.recorded) this.#tables.incomingStreams.set(this.key, (this.recorded = seq))
  }

  /** Removes its rows from the store. */
  end(): void {
    this.forgetBefore(Infinity)
    this.#tables.incomingStreams.delete(this.key)
  }

  /** A new link is up. */
  begin(resendFrom: number): void {
    this.acknowledged = -1
    this.forgetBefore(resendFrom)
    // Answers on the last link may be lost. An acknowledgement alone would remove returned messages that were not sent again yet.
    this.unanswered.clear()
    for (const seq of [...this.#unserved].sort((a, b) => a - b)) if (seq <= this.received) this.unanswered.add(seq)
  }

  /** The sender never sends messages before `resendFrom` again. */
  forgetBefore(resendFrom: number): void {
    if (this.#unserved.size === 0) return
    for (const seq of this.#unserved) {
      if (seq >= resendFrom) continue
      this.#unserved.delete(seq)
      this.#tables.unserved.delete(rowKey(this.key, seq))
    }
  }

  addUnserved(seq: number, group: string): void {
    const known = this.unservedGroups(seq)
    this.#unserved.add(seq)
    this.unanswered.add(seq)
    if (!known.includes(group)) this.#tables.unserved.set(rowKey(this.key, seq), [...known, group])
  }

  unservedGroups(seq: number): readonly string[] {
    return this.#unserved.has(seq) ? this.#tables.unserved.get(rowKey(this.key, seq))! : noGroups
  }

  /** @param lsn of the message in the store here; 0: nothing was stored */
  add(seq: number, lsn: Lsn, durability: Durability): void {
    this.received = seq
    const last = this.#pending.at(-1)
    if (lsn === 0 && last !== undefined) last.seq = seq
    else if (lsn === 0) this.durable = seq
    else this.#pending.push({ seq, lsn, durability })
    if (lsn !== 0 && durability === 'fsync') this.#store.requestSync(lsn)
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

/**
 * Receives the messages of one other node.
 *
 *   publish ─▶ received before? ─▶ broker.deliverForwarded ─▶ store ─▶ durable ─▶ `unserved`, `acknowledged`, once a turn
 *
 * As in `MessageRouter`, the methods that each message runs have no closures.
 */
export class ForwardReceiver {
  readonly node: NodeId
  readonly #context: StreamReceiverContext
  readonly #streams = new Map<number, IncomingStream>()
  /** In the order of the last `streams` frame. */
  #listed: IncomingStream[] = []
  /** All messages of the node for this one, up to this serial, were received. */
  lastSerial: number
  #reader: PublishReader | undefined = undefined
  #holds = 0
  #isScheduled = false
  readonly #now = (): number => this.#context.now()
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
    this.lastSerial = context.storedTables.serials.get(node) ?? 0
  }

  /** The stream with this id; creates it. */
  stream(id: number): IncomingStream {
    return this.#streams.getOrInsertComputed(id, () => new IncomingStream(rowKey(this.node, id), this.#context))
  }

  restore(): void {
    for (const stream of this.#streams.values()) stream.restore()
  }

  /** Call it with each commit: a session that moves away after a restart must know which messages it has received here. */
  storeSerial(): void {
    const { serials } = this.#context.storedTables
    if (this.lastSerial !== (serials.get(this.node) ?? 0)) serials.set(this.node, this.lastSerial)
  }

  linkUp(): void {
    this.#reader = new PublishReader(this.node, this, this.#context.topics)
    this.#listed = []
  }

  /** Takes the list of all streams of the sender. Others have ended. */
  streams(streams: StreamList): void {
    this.#listed = []
    for (const { id, resendFrom } of streams) {
      const stream = this.stream(id)
      stream.begin(resendFrom)
      this.#listed.push(stream)
    }
    this.#endUnlisted()
    this.#acknowledgeSoon()
  }

  /** @throws WireError, CorruptRecordError */
  publish(frame: RecordReader): void {
    const { broker } = this.#context
    const reader = this.#reader!
    reader.read(frame, this.#now)
    const { message, durabilityCode, plain, groups, qos } = reader
    const durability = decodeDurability(durabilityCode, this.#context.store)
    const awaited = reader.isSplit ? qos > 0 : undefined
    const forwarded: ForwardedMessage = { message, durability, plain, groups, awaited, enters: this.#enters }
    if (qos === 0) return void broker.deliverForwarded(forwarded, ignore)
    const { seq } = reader
    const stream = this.#listed[reader.stream]
    if (stream === undefined) throw new WireError('a message of an unknown stream')
    stream.forgetBefore(reader.resendFrom)
    if (seq <= stream.received || seq <= stream.recorded) this.#repeated(stream, reader, durability)
    else if (reader.stored || message.qos === 2) this.#deliverAtomically(stream, reader, forwarded)
    else this.#deliver(stream, reader, forwarded)
    this.#acknowledgeSoon()
  }

  #repeated(stream: IncomingStream, reader: PublishReader, durability: Durability): void {
    const { store } = this.#context
    const { seq } = reader
    if (seq <= stream.received) return
    if (stream.unservedGroups(seq).length > 0) stream.unanswered.add(seq)
    // What a start has read may not be durable yet.
    stream.add(seq, stream.received < 0 ? store.sync() : 0, durability)
    if (reader.plain) this.receivedUpTo(reader.message.serial)
  }

  /** The current message enters a queue or stream. */
  readonly #enters = (): void => {
    const { stream, seq, qos } = this.#reader!
    if (qos > 0) this.#listed[stream]!.record(seq)
  }

  /** A shared subscription of the current message has no member here. */
  readonly #unserved = (group: string): void => {
    const { stream, seq } = this.#reader!
    this.#listed[stream]!.addUnserved(seq, group)
  }

  #route(forwarded: ForwardedMessage): Lsn {
    const { message, durability, plain, groups } = forwarded
    const name = plain ? undefined : groups[0]
    if (name === movedSessions) return this.#context.parts.deliverToMoved(message, durability)
    const { broker, parts } = this.#context
    if (name === undefined || !isForSessions(name)) return broker.deliverForwarded(forwarded, this.#unserved)
    const lsn = name.startsWith(deniedGroup)
      ? broker.keepForLostRule(message, name.slice(deniedGroup.length), durability)
      : parts.deliverToReturned(name.slice(returnedSession.length), message, durability)
    if (lsn === undefined) this.#unserved(name)
    return lsn ?? 0
  }

  /** Rows that say that the message was received, also those of duplicate filters, must not be stored without it. */
  #deliverAtomically(stream: IncomingStream, reader: PublishReader, forwarded: ForwardedMessage): void {
    this.#context.store.atomically(() => this.#deliver(stream, reader, forwarded))
  }

  #deliver(stream: IncomingStream, reader: PublishReader, forwarded: ForwardedMessage): void {
    const { seq, stored, message } = reader
    const lsn = this.#route(forwarded)
    if (stored) stream.record(seq)
    // Another member gets a returned message, so this node must not deliver it when it is sent again after a crash [MQTT-4.3.3].
    const awaitsRows = stored && message.qos === 2 && stream.unanswered.has(seq)
    stream.add(seq, awaitsRows ? this.#context.store.sync() : lsn, forwarded.durability)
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

  /** The node was removed. */
  end(): void {
    this.#listed = []
    this.#endUnlisted()
    this.#context.storedTables.serials.delete(this.node)
  }

  #endUnlisted(): void {
    const listed = new Set(this.#listed)
    for (const [id, stream] of this.#streams) {
      if (listed.has(stream)) continue
      this.#streams.delete(id)
      stream.end()
    }
  }

  #returnDurable(stream: IncomingStream, index: number): void {
    for (const seq of stream.unanswered) {
      if (seq > stream.durable) return
      stream.unanswered.delete(seq)
      for (const group of stream.unservedGroups(seq))
        forwardingFrames.unserved.send(this.#context.peers, this.node, { index, seq, group })
    }
  }

  #acknowledgeSoon(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#context.soon(this.#endTurn)
  }

  readonly #endTurn = (): void => {
    this.#isScheduled = false
    this.#acknowledge()
  }

  #acknowledge(): void {
    const { peers } = this.#context
    this.#listed.forEach((stream, index) => {
      if (stream.unanswered.size > 0) this.#returnDurable(stream, index)
      if (this.#holds > 0 || stream.durable <= stream.acknowledged) return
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
