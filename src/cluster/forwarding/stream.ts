import type { RemoteAckCounter } from '../../coordination/port/cluster-port.ts'
import type { Message } from '../../base/message/message.ts'
import type { QoS } from '../../base/message/topic.ts'
import { Outbox, PushResult } from '../../sessions/outbox.ts'
import type { OutboxSender, OutboxContext, DeliveryOptions } from '../../sessions/outbox-context.ts'
import { Entry, type Lsn, type QueueView, type RecoveredSession } from '../../store/port.ts'
import { InternalSession } from '../../sessions/stored/stored-sessions.ts'
import { InFlightBytes } from './in-flight-bytes.ts'
import {
  decodeDurability,
  DurabilityCode,
  durabilityCodeOf,
  type StreamPosition,
  type PublishRecipients,
} from './publish-frame.ts'
import { packetIdCount, seqOfPacketId } from '../../sessions/ring.ts'
import { addCount } from '../../base/util/add-count.ts'

/** Messages that may be sent after `resendFrom`. They are fewer than the packet ids, so each of them has its own. */
const maxAhead = 32_768

const plainBit = 4
const splitBit = 8
const none: readonly string[] = []

/** The recipients of a message on the other node, in the form in which outboxes and the store keep the options of a delivery. */
export class StreamDeliveryOptions implements DeliveryOptions, PublishRecipients {
  readonly subscriptionIds: readonly number[]
  readonly shared: string | undefined

  /** @param persistent the other node has a persistent session for the message */
  constructor(
    readonly durabilityCode: number,
    readonly plain: boolean,
    readonly groups: readonly string[],
    readonly persistent: boolean,
    /** Nodes that had no member for the groups. */
    readonly tried: readonly string[] = none,
    readonly isSplit = false,
  ) {
    this.subscriptionIds = [durabilityCode | (plain ? plainBit : 0) | (isSplit ? splitBit : 0)]
    // Without `tried`, two nodes that both deny a stored message would get it in turn forever.
    const names = tried.length > 0 ? [...groups, '', ...tried] : groups
    this.shared = groups.length > 0 ? names.join(separator) : undefined
  }

  /** Without shared subscriptions. */
  static plain(durabilityCode: number, persistent: boolean): StreamDeliveryOptions {
    return plainOptions[durabilityCode * 2 + (persistent ? 1 : 0)]!
  }

  /** For the copy of a QoS 0 message that waits for outputs and streams. */
  static readonly awaited = new StreamDeliveryOptions(DurabilityCode.lower, true, none, true, none, true)

  /** From the fields that the store has kept. Only messages for persistent sessions are stored. */
  static of(subscriptionIds: readonly number[] | undefined, shared: string | undefined): StreamDeliveryOptions {
    const bits = subscriptionIds?.[0] ?? plainBit
    if ((bits & splitBit) !== 0) return StreamDeliveryOptions.awaited
    if (shared === undefined) return StreamDeliveryOptions.plain(durabilityCodeOf(bits), true)
    const [groups, tried] = shared.split(separator + separator).map((names) => names.split(separator))
    return new StreamDeliveryOptions(durabilityCodeOf(bits), (bits & plainBit) !== 0, groups!, true, tried)
  }
}

/** U+0000 is not allowed in filters. */
const separator = '\0'
/** One object for each combination, so messages without shared subscriptions allocate none. */
const plainOptions = Object.values(DurabilityCode).flatMap((code) =>
  [false, true].map((persistent) => new StreamDeliveryOptions(code, true, none, persistent)),
)

export interface StreamLink {
  /** No messages may be sent now. */
  readonly congested: boolean
  write(message: Message, qos: QoS, dup: boolean, position: StreamPosition, recipients: PublishRecipients): void
  /** Sends what waits. Called when a message was read from disk. */
  pump(): void
}

/** Messages that were dropped from a queue. */
export interface QueueLoss {
  messages: number
  bytes: number
}

/** What was saved of a message for a removed node. */
export interface KeptCopies {
  /** Of the last record; 0: nothing was recorded. */
  readonly lsn: Lsn
  /** Each recipient has a copy. */
  readonly isComplete: boolean
}

/** A message of a stream. */
interface StreamMessage {
  readonly message: Message
  readonly options: StreamDeliveryOptions
  /** Delays the acknowledgement to the publisher; undefined if it does not wait any more. */
  readonly wait: RemoteAckCounter | undefined
}

/**
 * Messages of QoS 1 and 2 for one other node, in order. The receiver acknowledges them cumulatively.
 *
 *   resendFrom   head                     cursor               next
 *   ──┬───────────┬────────────────────────┬────────────────────┬──
 *     │ removed   │ sent on this link      │ not sent yet       │   in memory until acknowledged, or in the store: QoS 2 always,
 *   ──┴───────────┴────────────────────────┴────────────────────┴──  other messages while the node is not reachable
 *
 * The sequence number of a message never changes, so the receiver detects messages that are sent again.
 */
export class OutgoingStream extends InternalSession implements OutboxSender {
  /** The incarnation of this node when the stream began; unique among its streams to the same node. */
  readonly id: number
  readonly outbox: Outbox
  /** The position of this stream in the last `streams` frame. */
  index = 0
  /**
   * Messages before this one are never sent again, not even after a crash, because their removal is durable. So the receiver may
   * forget them. Invariant: resendFrom <= outbox.head.
   */
  resendFrom = 0
  /** Messages before this one are older than the link or than a member of a group, so an answer `unserved` may be outdated. */
  outdatedTo = 0
  /** Messages before this one have waited for an earlier start of the other node, whose data it may have lost. */
  restartedAt = 0
  /** Sent on this link and not acknowledged. */
  readonly #inFlight = new InFlightBytes()
  readonly #link: StreamLink
  readonly #context: OutboxContext
  /** Publishers that wait for messages, in the order of the messages, from #firstWait on. */
  readonly #waits: { readonly seq: number; readonly wait: RemoteAckCounter }[] = []
  #firstWait = 0
  /** By seq: shared subscriptions that were served by another node instead. */
  readonly #rerouted = new Map<number, Set<string>>()
  /** By seq: how often an acknowledged message is held. */
  readonly #held = new Map<number, number>()
  #acknowledged = -1
  /** The options of the message that is being pushed. */
  #pushedOptions: StreamDeliveryOptions | undefined = undefined
  #fetching: Lsn = 0
  #lastSent = -1
  /** Messages with records up to this one are sent when those are durable. */
  #awaitedLsn: Lsn = 0
  /** The last message that was stored. Later ones are lost in a crash, so their removal need not become durable. */
  #lastStored = -1
  /** The next value of `resendFrom`, and the lsn that must be durable before. */
  #nextResendFrom = 0
  #resendFromLsn: Lsn = 0
  #resendFromState: 'current' | 'recorded' | 'written' = 'current'

  constructor(
    { id, number, clientId }: Pick<OutgoingStream, 'id' | 'number' | 'clientId'>,
    link: StreamLink,
    context: OutboxContext,
  ) {
    super(number, clientId)
    this.id = id
    this.#link = link
    this.#context = context
    this.outbox = new Outbox(this, context)
  }

  get queue(): QueueView {
    return this.outbox
  }

  moved(seq: number, lsn: Lsn): void {
    this.outbox.moved(seq, lsn)
  }

  restore(recovered: RecoveredSession): void {
    const { queue } = recovered
    if (queue.next > 0) this.outbox.restore(queue, packetIdCount)
    this.resendFrom = queue.head
    this.#lastStored = queue.next - 1
    // What a start has read may not be durable yet.
    this.#awaitedLsn = this.#context.store.sync()
    queue.release()
    this.#context.ledger.copies += this.outbox.pending
  }

  get inFlightBytes(): number {
    return this.#inFlight.bytes
  }

  get messages(): number {
    return this.outbox.next - this.outbox.head
  }

  get empty(): boolean {
    return this.messages === 0
  }

  /**
   * @param stored the message is stored, in the record that is being written
   * @param linked it may be sent at once if no other message waits
   * @param wait released when the message is acknowledged or dropped
   * @returns true if the store was given a recipient: then the record must be completed
   */
  push(
    message: Message,
    options: StreamDeliveryOptions,
    stored: boolean,
    linked: boolean,
    wait: RemoteAckCounter | undefined,
  ): boolean {
    const { outbox } = this
    const seq = outbox.next
    outbox.keepUntilAcked = stored
    this.#pushedOptions = options
    this.#context.ledger.copies++
    const sender = linked ? this : undefined
    const pushed = outbox.push(message, message.qos === 2 ? 2 : 1, message.retain, options, true, sender, false)
    this.#pushedOptions = undefined
    if (wait) {
      wait.hold()
      this.#waits.push({ seq, wait })
    }
    if (pushed === PushResult.accepted) return false
    this.#record(message, seq, options)
    return true
  }

  /** The message that is pushed next is sent when its record is durable. */
  awaitRecord(): void {
    const { store } = this.#context
    this.#awaitedLsn = store.next
    store.requestSync(store.next)
  }

  /** A new link is up: sends everything again that is not acknowledged. */
  resume(): void {
    this.#inFlight.clear()
    this.#lastSent = -1
    this.outdatedTo = this.outbox.next
    this.outbox.resume(packetIdCount, this)
  }

  /** Sends what the link accepts. True if nothing is left to send. */
  pump(nowMs: number): boolean {
    const { outbox } = this
    this.#advanceResendFrom()
    const missing = outbox.pump(this, nowMs)
    if (missing > 0) this.#fetch(missing)
    // `pump` is called after each progress of the store.
    outbox.waitsForStore = false
    this.releaseEnded()
    return !outbox.hasUnsent
  }

  /** All messages up to `seq` are durable on the other node. */
  acknowledged(seq: number): void {
    this.#acknowledged = Math.max(seq, this.#acknowledged)
    let last = this.#acknowledged
    for (const held of this.#held.keys()) last = Math.min(last, held - 1)
    this.#inFlight.acknowledged(last)
    this.outbox.acknowledgeUpTo(last)
    this.releaseEnded()
    this.#advanceResendFrom()
    this.#requestCommit()
  }

  /**
   * Moves `resendFrom` to the head of the queue once the removal of the messages before it is durable. The store writes a removal
   * with the commit of the next record or with the one after it, so two commits are awaited.
   */
  #advanceResendFrom(): void {
    const { store } = this.#context
    const { head } = this.outbox
    if (this.#resendFromState === 'current' && head > this.resendFrom) {
      if (this.#lastStored < this.resendFrom) return void (this.resendFrom = head)
      this.#nextResendFrom = head
      this.#resendFromLsn = store.next
      this.#resendFromState = 'recorded'
    }
    if (this.#resendFromState === 'recorded' && store.durable > this.#resendFromLsn) {
      this.#resendFromLsn = store.next
      this.#resendFromState = 'written'
      this.#requestCommit()
    }
    if (this.#resendFromState === 'written' && store.durable >= this.#resendFromLsn) {
      this.resendFrom = this.#nextResendFrom
      this.#resendFromState = 'current'
    }
  }

  /** Writes a record if sending has to wait for `resendFrom`: without other traffic there would be no commit. */
  #requestCommit(): void {
    if (this.#isFarAhead() && this.#resendFromState !== 'current') this.#context.store.session(this)
  }

  #isFarAhead(): boolean {
    return this.#lastSent - this.resendFrom >= maxAhead
  }

  /** Another node serves this shared subscription with message `seq`. False if that was known. */
  markRerouted(seq: number, group: string): boolean {
    const known = this.#rerouted.getOrInsert(seq, new Set())
    if (known.has(group)) return false
    known.add(group)
    return true
  }

  /** Keeps message `seq` in the queue until `release` has been called as often. */
  hold(seq: number): void {
    addCount(this.#held, seq, 1)
  }

  release(seq: number): void {
    addCount(this.#held, seq, -1)
    if (!this.#held.has(seq)) this.acknowledged(this.#acknowledged)
  }

  /** Releases the publishers whose messages have left the queue. */
  releaseEnded(): void {
    if (this.#rerouted.size > 0)
      for (const seq of this.#rerouted.keys()) if (seq < this.outbox.head) this.#rerouted.delete(seq)
    while (this.#firstWait < this.#waits.length && this.#waits[this.#firstWait]!.seq < this.outbox.head)
      this.#releaseWait(0)
    if (this.#firstWait === this.#waits.length) this.#waits.length = this.#firstWait = 0
    else if (this.#firstWait >= 1024) this.#waits.splice(0, this.#firstWait)
    else return
    this.#firstWait = 0
  }

  /**
   * The node is not reachable: stores messages that are in memory, at most `persistedPerTurn` from `from` on.
   * @param keep false: drop the message
   * @returns where to continue; Infinity when all are stored
   */
  persistQueued(
    from: number,
    keep: (message: Message, options: StreamDeliveryOptions, wasSent: boolean) => boolean,
  ): number {
    const { outbox } = this
    const { store } = this.#context
    let left = persistedPerTurn
    let seq = Math.max(from, outbox.head)
    for (; seq < outbox.next && left > 0; seq++) {
      const held = outbox.messageAt(seq)
      let lsn = 0
      if (held) {
        left--
        const { message } = held
        const options = held.options as StreamDeliveryOptions
        const wasSent = (outbox.entryOf(seq) & Entry.stateBits) === Entry.sent
        if (!keep(message, options, wasSent)) outbox.drop(seq, 'offline')
        else if (message.persistent || (options.isSplit && store.hasDisk)) {
          outbox.moveToStore(seq)
          this.#record(message, seq, options)
          lsn = store.endMessage(message, decodeDurability(options.durabilityCode, store))
        }
      }
      const first = this.#waits[this.#firstWait]
      if (first?.seq === seq) this.#releaseWait(lsn)
    }
    this.releaseEnded()
    return seq < outbox.next ? seq : Infinity
  }

  /** Message `seq`, from memory or with a blocking read from disk. */
  find(seq: number): StreamMessage | undefined {
    const { outbox } = this
    if (seq < outbox.head || seq >= outbox.next) return undefined
    const wait = this.#waits.find((waiting) => waiting.seq === seq)?.wait
    const held = outbox.messageAt(seq)
    if (held) return { message: held.message, options: held.options as StreamDeliveryOptions, wait }
    const lsn = outbox.lsnOf(seq)
    const copy = lsn === 0 ? undefined : this.#context.store.readNow(lsn, this.number, seq)
    return copy && { message: copy.message, options: StreamDeliveryOptions.of(copy.subscriptionIds, copy.shared), wait }
  }

  /**
   * Removes the oldest messages, so many that their records fit into one frame of the log.
   * @param keep stores a message elsewhere for the recipients that can still get it
   * @returns the number and the size of those that at least one recipient has lost
   */
  removeOldest(keep: (message: Message, options: StreamDeliveryOptions, wasSent: boolean) => KeptCopies): QueueLoss {
    const { outbox } = this
    const lost = { messages: 0, bytes: 0 }
    const endBytes = outbox.bytes - removedBytes
    while (!this.empty && outbox.bytes > endBytes) {
      const { head, bytes } = outbox
      const found = this.find(head)
      const kept = found && keep(found.message, found.options, (outbox.entryOf(head) & Entry.stateBits) === Entry.sent)
      if (kept && found.wait) found.wait.lsn = Math.max(found.wait.lsn, kept.lsn)
      if (kept?.isComplete) outbox.acknowledgeUpTo(head)
      else {
        outbox.drop(head, 'session-ended')
        lost.messages++
        lost.bytes += bytes - outbox.bytes
      }
    }
    return lost
  }

  dropAll(): void {
    const { outbox } = this
    for (let seq = outbox.head; seq < outbox.next; seq++) outbox.drop(seq, 'session-ended')
    this.releaseEnded()
  }

  // ── outlet of the outbox ───────────────────────────────────────────────────────────────────────────────────────

  get congested(): boolean {
    return this.#inFlight.bytes >= windowBytes || this.#isFarAhead() || this.#link.congested || this.#awaitsStore()
  }

  #awaitsStore(): boolean {
    const { store } = this.#context
    if (this.#awaitedLsn === 0 || this.#awaitedLsn < store.durable) return false
    const lsn = this.outbox.unsentLsn
    return lsn >= store.durable && lsn <= this.#awaitedLsn
  }

  send(
    message: Message,
    qos: QoS,
    _retain: boolean,
    dup: boolean,
    packetId: number,
    subscriptionIds: readonly number[] | undefined,
    shared?: string,
  ): boolean {
    const { head } = this.outbox
    const seq = seqOfPacketId(packetId, head)
    const stored = this.#pushedOptions === undefined && this.outbox.lsnOf(seq) !== 0
    const recipients = this.#pushedOptions ?? StreamDeliveryOptions.of(subscriptionIds, shared)
    this.#lastSent = seq
    const position = { stream: this.index, seq, resendFrom: this.resendFrom, stored }
    this.#link.write(message, qos, dup, position, recipients)
    this.#inFlight.sent(seq, message.bytes)
    return true
  }

  pubrel(): void {}

  #record(message: Message, seq: number, { subscriptionIds, shared }: StreamDeliveryOptions): void {
    this.#lastStored = Math.max(seq, this.#lastStored)
    const flags = Entry.shared | (message.qos === 2 ? Entry.qos2 : 0) | (message.retain ? Entry.retain : 0)
    this.#context.store.recipient(message, this.number, seq, flags, subscriptionIds, shared)
  }

  /** @param lsn must be durable on this node before the publisher gets its acknowledgement; 0: nothing */
  #releaseWait(lsn: Lsn): void {
    this.#waits[this.#firstWait++]!.wait.including(lsn).release()
  }

  #fetch(lsn: Lsn): void {
    if (this.#fetching !== 0) return
    this.#fetching = lsn
    this.#context.store.fetch(lsn, (found) => {
      this.#fetching = 0
      if (!found || !this.outbox.readable(lsn)) this.outbox.dropDamaged(lsn)
      this.#link.pump()
    })
  }
}

/** Limit of the bytes in flight, and so of what the receiver has in memory until it is durable. */
const windowBytes = 8 * 1024 * 1024
const persistedPerTurn = 500
const removedBytes = 256 * 1024
