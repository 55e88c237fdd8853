import type { BrokerSide, RemoteAckCounter, RepeatedBy } from '../../coordination/port/cluster-port.ts'
import type { PausableConnection } from '../../base/message/publisher.ts'
import { type Message, overheadBytes } from '../../base/message/message.ts'
import { PassingShortage } from '../../base/message/passing-shortage.ts'
import type { QoS } from '../../base/message/topic.ts'
import type { OutboxContext } from '../../sessions/outbox-context.ts'
import { type Lsn, type RecoveredSession, skipsWaiting, type Store, whyFull } from '../../store/port.ts'
import { nothingReserved, type ReservedAhead } from '../../base/quotas/reservations.ts'
import { internalQueues } from '../../sessions/stored/stored-sessions.ts'
import type { NodeId, Peers } from '../transport/peers.ts'
import { forwardingFrames } from './frames.ts'
import { type HandoffLimits, HandoffShares } from './handoff-shares.ts'
import { DurabilityCode, type StreamPosition, PublishWriter, type PublishRecipients } from './publish-frame.ts'
import { OutgoingStream, type StreamLink, StreamDeliveryOptions } from './stream.ts'
import { FrameType } from '../transport/wire.ts'
import type { ForwardingParts } from './forwarding.ts'

/** Shared by the queues to all nodes. */
export interface NodeQueueContext extends Pick<OutboxContext, 'store' | 'ledger'> {
  /** What the outboxes of all streams to other nodes share. */
  readonly outboxes: OutboxContext
  readonly peers: Peers
  readonly broker: Pick<BrokerSide, 'stored' | 'sessions'>
  readonly incarnation: number
  /** The serial of the last message that was published here. */
  readonly serial: number
  readonly parts: Pick<ForwardingParts, 'barrierLsn' | 'exportedAt'>
  readonly settings: HandoffLimits & { readonly handoffAfterMs: number }
  now(): number
  soon(run: () => void): void
  /** For a message to an unreachable node: true if it must be kept for that node. Sends it to other members of its shared subscriptions. */
  keepsForNode(queue: NodeQueue, message: Message, options: StreamDeliveryOptions, wasSent: boolean): boolean
}

/** A barrier that the other node has started: answered when all of `ends` are acknowledged. */
interface PendingBarrier {
  readonly id: number
  readonly serial: number
  readonly barrierLsn: Lsn
  /** Replaces `barrierLsn` while the store is stalled, which must not block moves between other nodes. */
  readonly stalledLsn: Lsn
  readonly ends: readonly (readonly [stream: OutgoingStream, next: number])[]
}

const { prefix } = internalQueues.toNode
/** Publishers are slowed down while more than this waits in memory for the node. */
const slowBytes = 4 * 1024 * 1024
/** Longest pause of the publishers of QoS 0 messages for a congested link. Then their messages are dropped until it has space. */
const maxPauseMs = 2000

/**
 * All messages for one other node.
 *
 *   live          QoS 1 is in memory until the node has stored it; publishers wait for its acknowledgement
 *   storing       the node still receives messages that were stored here, or cannot store any itself
 *   unreachable   all messages are stored here; publishers wait for that only
 *   evicted       the node gets nothing until it has a link again
 *
 * There is one stream for each start of this node. The streams of earlier starts are sent first and end when they are empty.
 */
export class NodeQueue implements StreamLink {
  // Required by `Subscriber`, but unused: `RemoteGroup` selects the node for a shared subscription.
  readonly online = true
  readonly freeSlots = 0
  readonly node: NodeId
  /** The node has reported a full disk or an unreachable replica. Such a node still delivers messages, but acknowledges none that it must store. */
  isStalled = false
  /** Nothing is sent from the streams. See `RestartedNodes`. */
  isPaused = false
  /** The same, while the wills in the streams are checked. See `QueuedWills`. */
  awaitsWills = false
  /** The serial of the last message for this node. */
  lastSerial = 0
  droppedQos0 = 0
  /** Publishes that were refused because this queue is full. */
  refused = 0
  /** The last one is that of this start. */
  readonly streams: OutgoingStream[] = []
  /** Streams whose end is not durable. The node must remember what it has received of them: a crash would send it again. */
  readonly #ending = new Set<OutgoingStream>()
  readonly #context: NodeQueueContext
  readonly #shares: HandoffShares
  #state: 'live' | 'storing' | 'unreachable' | 'evicted' = 'unreachable'
  #isDead = false
  /** `cannotStore` of this node, as the other one knows it. */
  #reportedStall = false
  #unlinkedMs = -Infinity
  /** Undefined without a link. */
  #frames: PublishWriter | undefined = undefined
  /** Publishers whose connections are not read until less waits. */
  readonly #slowed: PausableConnection[] = []
  /** Publishers that have sent a QoS 0 message while the link was congested, and when their pause ends. */
  readonly #paused: PausableConnection[] = []
  #pauseEndMs = Infinity
  /** The queue is full, but its node is receiving it. */
  readonly #catchUp = new PassingShortage(() => this.#isDraining && this.#exceedsLimits(this.#excess!))
  /** The message of the publisher that `#catchUp` has paused last. */
  #excess: Message | undefined = undefined
  readonly #barriers: PendingBarrier[] = []
  readonly #now = (): number => this.#context.now()

  /** @param recovered streams of earlier starts */
  constructor(node: NodeId, context: NodeQueueContext, recovered: readonly RecoveredSession[] = []) {
    this.node = node
    this.#context = context
    const { store, incarnation } = context
    const earlier = recovered.map((session) => ({ id: parseStreamName(session.clientId)!.id, session }))
    for (const { id, session } of earlier.sort((a, b) => a.id - b.id)) this.#add(id, session.number).restore(session)
    const current = this.#add(incarnation, store.newSessionNumber())
    if (current.number !== 0) store.session(current)
    this.#shares = new HandoffShares(current.queue, context.broker.sessions.quotas, context.settings)
    this.#update()
  }

  #add(id: number, number: number): OutgoingStream {
    const stream = new OutgoingStream(
      { id, number, clientId: `${prefix}${this.node}/${id}` },
      this,
      this.#context.outboxes,
    )
    this.streams.push(stream)
    this.#context.broker.stored.add(stream)
    return stream
  }

  /** The node is alive and has a link, or lost it less than `handoffAfterMs` ago. */
  get reachable(): boolean {
    return this.#state === 'live' || this.#state === 'storing'
  }

  /** New messages are stored here, and sent from the store. */
  get storing(): boolean {
    return this.#state !== 'live'
  }

  get isEvicted(): boolean {
    return this.#state === 'evicted'
  }

  get linked(): boolean {
    return this.#frames !== undefined
  }

  get messages(): number {
    return this.streams.reduce((sum, stream) => sum + stream.messages, 0)
  }

  /** Messages without those that were dropped from the middle of a queue. Takes time in proportion to their number. */
  get pending(): number {
    return this.streams.reduce((sum, { outbox }) => sum + outbox.pending, 0)
  }

  get bytes(): number {
    return this.streams.reduce((sum, { outbox }) => sum + outbox.bytes, 0)
  }

  /** The configured limits for unreachable nodes are reached. */
  get full(): boolean {
    return this.storing && this.#reachesLimits(this.messages, this.bytes)
  }

  /** The node receives the stored messages, so the queue gets shorter by itself. */
  get #isDraining(): boolean {
    return this.#state === 'storing' && this.linked && !this.isStalled && !this.isPaused
  }

  /** As `full`, for the share of the publisher. A queue that is draining takes the message, and pauses its publisher. */
  isFullFor(message: Message, ahead = nothingReserved): boolean {
    return this.storing && !this.#isDraining && this.#exceedsLimits(message, ahead)
  }

  #exceedsLimits(message: Message, ahead = nothingReserved): boolean {
    const aheadBytes = ahead.bytes + ahead.messages * overheadBytes
    if (!this.#shares.apply) return this.#reachesLimits(this.messages + ahead.messages, this.bytes + aheadBytes)
    return this.#shares.isFullFor(message, this.messages, this.bytes, ahead.messages, aheadBytes)
  }

  /** Why it cannot take a message. @param isPersistent a subscriber outlasts its connection */
  refusal(message: Message, isPersistent: boolean, isStored: boolean, ahead?: ReservedAhead): string | undefined {
    const { store } = this.#context
    if (this.isEvicted || (!this.reachable && !isPersistent)) return undefined
    if (isStored && store.full && (this.storing || message.qos === 2)) return whyFull(store)
    if (!this.isFullFor(message, ahead?.(this.node))) return undefined
    this.refused++
    return `too much data is queued for node ${this.node}${this.full ? '' : ' from this user'}`
  }

  #reachesLimits(messages: number, bytes: number): boolean {
    const { handoffMessages, handoffBytes } = this.#context.settings
    return messages >= handoffMessages || bytes >= handoffBytes
  }

  // ── messages ───────────────────────────────────────────────────────────────────────────────────────────────────

  /** Sends the message now, or drops it. */
  sendQos0(message: Message, recipients: PublishRecipients): void {
    const { peers } = this.#context
    if (!this.linked || (peers.congested(this.node, true) && !this.#pausePublisher(message)))
      return void this.droppedQos0++
    this.lastSerial = message.serial
    this.write(message, 0, false, undefined, recipients)
  }

  /** One large message fills the link, which must not cost the messages behind it. Each publisher may exceed the credit by one. */
  #pausePublisher(message: Message): boolean {
    const publisher = message.publisher?.connection
    const nowMs = this.#context.now()
    if (publisher === undefined || nowMs >= this.#pauseEndMs) return false
    this.#pauseEndMs = Math.min(this.#pauseEndMs, nowMs + maxPauseMs)
    publisher.hold()
    this.#paused.push(publisher)
    return true
  }

  #resumePublishers(): void {
    for (const publisher of this.#paused.splice(0)) publisher.release()
  }

  /**
   * Queues a QoS 0 message for the outputs and streams of the node, like one of QoS 1. A full queue drops it.
   * @returns as `push`
   */
  pushAwaited(message: Message): boolean {
    const { store } = this.#context
    const stored = this.storing && store.hasDisk
    if (this.isFullFor(message) || (stored && store.full)) {
      this.lose('queue-full', message)
      return false
    }
    if (this.storing) this.#countStored(message)
    const { persistent } = message
    message.persistent = stored
    const isRecorded = this.#current().push(
      message,
      StreamDeliveryOptions.awaited,
      stored,
      this.linked && !this.storing,
      undefined,
    )
    message.persistent = persistent
    return isRecorded
  }

  /**
   * Queues a message of QoS 1 or 2.
   * @param wait delays the acknowledgement to the publisher
   * @returns true if the store was given a recipient: then the record must be completed
   */
  push(
    message: Message,
    options: StreamDeliveryOptions,
    wait: RemoteAckCounter | undefined,
    repeatedBy: RepeatedBy = 'publisher',
  ): boolean {
    this.lastSerial = message.serial
    const stream = this.#current()
    const isOnlyHere = options.persistent && repeatedBy !== 'publisher'
    const stored = message.persistent && (this.storing || message.qos === 2 || isOnlyHere)
    const awaitsRecord = stored && repeatedBy === 'record' && options.durabilityCode === DurabilityCode.highest
    if (awaitsRecord) stream.awaitRecord()
    if (this.storing) this.#countStored(message)
    return stream.push(message, options, stored, this.linked && !this.storing && !awaitsRecord, wait)
  }

  #countStored(message: Message): void {
    const publisher = message.publisher?.connection
    if (publisher !== undefined && this.#isDraining && this.#exceedsLimits(message)) {
      this.#excess = message
      this.#catchUp.pause(publisher)
    }
    this.#shares.add(message)
  }

  #reviewCatchUp(): void {
    this.#catchUp.review()
    if (!this.#catchUp.hasPaused) this.#excess = undefined
  }

  /** Counts a message that does not enter the queue. */
  lose(loss: 'offline' | 'queue-full', message: Message): void {
    this.#context.ledger.loseUncounted(loss, { clientId: this.node }, message)
  }

  /** For `Subscriber`: the other node checks the rights of its sessions. */
  mayReceive(): boolean {
    return true
  }

  /** Stops reading from a publisher while too much waits in memory. */
  slowDown(publisher: PausableConnection | undefined): void {
    if (publisher === undefined || this.storing || this.#waitingBytes() < slowBytes) return
    publisher.hold()
    this.#slowed.push(publisher)
  }

  /** Sends what the link accepts, the oldest stream first. */
  pump(): void {
    if (!this.linked) return
    const nowMs = this.#context.now()
    const endsPause = this.#pauseEndMs !== Infinity && !this.#context.peers.congested(this.node)
    const isDrained = this.streams.every((stream) => stream.pump(nowMs))
    if (isDrained && this.reachable && !this.isStalled) this.#state = 'live'
    this.#update()
    if (!endsPause) return
    // After the streams, so that QoS 0 messages cannot take all the credit.
    this.#pauseEndMs = Infinity
    this.#resumePublishers()
  }

  /** Drops expired messages. */
  expire(nowSeconds: number): void {
    for (const stream of this.streams) {
      if (stream.outbox.nextExpiry > nowSeconds) continue
      stream.outbox.dropExpired(nowSeconds)
      stream.releaseEnded()
      if (stream === this.#current()) this.#shares.releaseDropped()
    }
    this.#update()
  }

  // ── link ───────────────────────────────────────────────────────────────────────────────────────────────────────

  linkUp(): void {
    this.#frames = new PublishWriter(this.#context.peers.self)
    if (this.isEvicted) this.#state = 'unreachable'
    this.#isDead = this.isStalled = this.#reportedStall = false
    this.#announceStreams()
    for (const stream of this.streams) stream.resume()
    this.#updateReachable()
    this.pump()
  }

  #announceStreams(): void {
    forwardingFrames.streams.sendIfLinked(this.#context.peers, this.node, () => {
      const streams = [...this.streams, ...this.#ending]
      for (const [index, stream] of streams.entries()) stream.index = index
      return streams
    })
  }

  linkDown(): void {
    this.#frames = undefined
    // The node repeats its barriers on the next link.
    this.#barriers.length = 0
    this.#unlinkedMs = this.#context.now()
    this.#updateReachable()
  }

  /** The membership has declared the node alive or dead. */
  setAlive(isAlive: boolean): void {
    this.#isDead = !isAlive
    this.#updateReachable()
    this.pump()
  }

  setStalled(isStalled: boolean): void {
    this.isStalled = isStalled
    if (isStalled) this.#beginStoring()
    else this.pump()
  }

  #reportStall(): void {
    const { peers, store } = this.#context
    const isStalled = cannotStore(store)
    if (this.linked && forwardingFrames.stalled.send(peers, this.node, isStalled)) this.#reportedStall = isStalled
  }

  tick(): void {
    if (this.#context.now() >= this.#pauseEndMs) this.#resumePublishers()
    this.#updateReachable()
    this.#reviewCatchUp()
    // No acknowledgement comes that would send the waiting messages.
    if (this.isStalled) this.pump()
  }

  #updateReachable(): void {
    const { handoffAfterMs } = this.#context.settings
    const isLinked = this.linked || this.#context.now() - this.#unlinkedMs < handoffAfterMs
    const reachable = !this.#isDead && !this.isEvicted && isLinked
    if (reachable === this.reachable) return
    this.#state = reachable ? 'storing' : 'unreachable'
    if (!reachable) this.#beginStoring()
  }

  #beginStoring(): void {
    if (this.#state === 'live') this.#state = 'storing'
    this.#update()
    this.#persistQueued(0)
  }

  /** By the index of the last `streams` frame: it stays the same when streams before it have ended. */
  streamAt(index: number): OutgoingStream | undefined {
    return this.streams.find((stream) => stream.index === index)
  }

  /** All messages of a stream up to `seq` are durable on the node. The stream may have ended, or have lost its last messages in a crash. */
  acknowledged(index: number, seq: number): void {
    const stream = this.streamAt(index)
    stream?.acknowledged(Math.min(seq, stream.outbox.next - 1))
    this.pump()
  }

  /**
   * Answers the node when all messages that are queued now are acknowledged. The other node also relies on this node's copy of its table, so that
   * must be durable before.
   * @param isForMove see `BarrierExtent`
   */
  barrier(id: number, isForMove = false): void {
    const { serial } = this.#context
    const barrierLsn = this.#context.parts.barrierLsn()
    this.#context.store.requestSync(barrierLsn)
    const stalledLsn = isForMove ? this.#context.parts.exportedAt() : barrierLsn
    const ends = this.streams.map((stream) => [stream, stream.outbox.next] as const)
    this.#barriers.push({ id, serial, barrierLsn, stalledLsn, ends })
    this.#update()
  }

  /** Answers the node when this node's copy of its table is durable. Messages may still be queued, so the answer has no serial. */
  tableBarrier(id: number): void {
    const { store, peers } = this.#context
    const link = this.#frames
    store.whenDurable(this.#context.parts.barrierLsn(), () => {
      // The ID means nothing on a later link.
      if (this.#frames === link) forwardingFrames.barrierPassed.send(peers, this.node, { id, serial: 0 })
    })
  }

  /** The node was evicted: drops all messages, and new ones until it has a link again. */
  evict(): void {
    this.#state = 'evicted'
    this.isStalled = false
    for (const stream of this.streams) stream.dropAll()
    this.#update()
  }

  get congested(): boolean {
    return !this.linked || this.isPaused || this.awaitsWills || this.#context.peers.congested(this.node)
  }

  write(
    message: Message,
    qos: QoS,
    dup: boolean,
    position: StreamPosition | undefined,
    recipients: PublishRecipients,
  ): void {
    const { peers } = this.#context
    const writer = peers.begin(this.node, FrameType.publish)
    if (writer === undefined || this.#frames === undefined) return
    this.#frames.write(writer, message, qos, dup, position, recipients, this.#now)
    peers.end()
  }

  #current(): OutgoingStream {
    return this.streams[this.streams.length - 1]!
  }

  #waitingBytes(): number {
    const { outbox, inFlightBytes } = this.#current()
    return outbox.bytes - inFlightBytes
  }

  /** After a change of the queue: ends empty streams, answers barriers, and reads from publishers again. */
  #update(): void {
    const { store, broker } = this.#context
    this.#shares.release()
    while (this.streams.length > 1 && this.streams[0]!.empty) {
      const ended = this.streams.shift()!
      broker.stored.remove(ended)
      this.#ending.add(ended)
      store.whenDurable(store.ended(ended.number), () => this.#ending.delete(ended))
    }
    if (cannotStore(store) !== this.#reportedStall) this.#reportStall()
    for (let at = 0; at < this.#barriers.length;) {
      if (this.#isReached(this.#barriers[at]!)) this.#answer(this.#barriers.splice(at, 1)[0]!)
      else if (store.stalled) at++
      else break
    }
    if (this.#slowed.length > 0 && (this.storing || this.#waitingBytes() * 2 < slowBytes)) this.#releasePublishers()
    this.#reviewCatchUp()
  }

  #isReached({ barrierLsn, stalledLsn, ends }: PendingBarrier): boolean {
    const { store } = this.#context
    const lsn = store.stalled && skipsWaiting(store) ? stalledLsn : barrierLsn
    const isStored = lsn < store.durable || lsn === 0
    return isStored && ends.every(([{ outbox }, next]) => outbox.head >= next)
  }

  #answer({ id, serial }: PendingBarrier): void {
    forwardingFrames.barrierPassed.send(this.#context.peers, this.node, { id, serial })
  }

  #releasePublishers(): void {
    for (const publisher of this.#slowed.splice(0)) publisher.release()
  }

  /** Stores the messages that are in memory, some in each turn, until the node can store them again. */
  #persistQueued(from: number): void {
    if (this.reachable && !this.isStalled) return
    const next = this.#current().persistQueued(
      from,
      (message, options, wasSent) => this.reachable || this.#context.keepsForNode(this, message, options, wasSent),
    )
    if (next < Infinity) this.#context.soon(() => this.#persistQueued(next))
  }
}

/** No new record becomes durable, so the other nodes must keep their messages for this one. */
function cannotStore(store: Store): boolean {
  return store.stalled || store.replica?.refuses === true
}

/** The node and the stream of an internal session; undefined if the client id has another prefix. */
export function parseStreamName(clientId: string): { node: NodeId; id: number } | undefined {
  const slash = clientId.lastIndexOf('/')
  if (!clientId.startsWith(prefix) || slash < prefix.length) return undefined
  return { node: clientId.slice(prefix.length, slash), id: Number(clientId.slice(slash + 1)) }
}
