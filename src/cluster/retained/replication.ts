import type { Message } from '../../base/message/message.ts'
import { MqttError } from '../../base/message/reason.ts'
import type { Stamp } from '../../base/message/stamp.ts'
import { deleteOutdated, deletionFor } from '../../retain/outdated.ts'
import type { Session } from '../../sessions/session.ts'
import { publisherOf } from '../../store/records/records.ts'
import { type Lsn, recordDurability, takesDeletions } from '../../store/port.ts'
import { MessageReader } from '../../store/records/message.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { BucketAgreements } from './agreements.ts'
import { RetainedBuckets } from './buckets.ts'
import type { NodeId, ClusterModule } from '../transport/peers.ts'
import { RetainedAntiEntropy } from './anti-entropy.ts'
import { Departures } from './departures.ts'
import { RetainedDrain } from './drain.ts'
import { retainedFrames } from './frames.ts'
import { RetainedFlowControl } from './flow-control.ts'
import { RetainedCounts, type RetainedOptions } from './options.ts'
import { TombstoneCollector } from './tombstone-gc.ts'
import { isOfNode } from '../forwarding/subscriptions.ts'
import { DurableChanges } from './durable-changes.ts'
import { HybridClock } from '../../coordination/collections/hybrid-clock.ts'
import { FrameType, WireError } from '../transport/wire.ts'

const tickMs = 1000
/** Ticks between two comparisons with a random node. */
const compareTicks = 3
/** After the limits were reached, unknown topics are not requested for this time. */
const fullMs = 60_000
const noSpaceText =
  'no room for a retained message from another node: raise the limits, which should be the same on all nodes'

/**
 * Replicates the retained messages to all nodes. Of two changes of a topic, the one with the newer stamp wins on all nodes.
 *
 *   published here ─ retains ─▶ stamp ─▶ in the publish frame, to nodes with subscribers ─▶ retains ─▶ set if newer
 *                                  └──▶ replicate: `retained` frame, to all others       ─▶ set if newer, and stored
 *
 * Every few seconds, and on a new link, two nodes compare their messages (`RetainedAntiEntropy`). This finds lost changes, and sends
 * everything to a new node, as fast as it confirms the messages (`RetainedFlowControl`). `RetainedCorrections` passes such changes on to
 * subscribers.
 *
 * A topic that was cleared, or whose message has expired, keeps a tombstone. So a node that was disconnected cannot bring back an older
 * message.
 *
 *   tombstone   part of comparisons
 *   retired     after `tombstoneSeconds`: not compared any more, but still newer than an older message that a node lists
 *   removed     when each other node had the same contents on disk at some time after it was retired
 *
 * A node that sends the older message to another one before it learns of the tombstone keeps a tombstone itself, until it has compared
 * its messages with that node. So no third node has to be asked.
 */
export class RetainedReplication implements ClusterModule {
  readonly family = 0x40
  readonly counts = new RetainedCounts()
  readonly departures: Departures
  /** The last change of another node whose durability asks for a sync, which `ClusterNode` requests with its next tick. */
  unsyncedLsn: Lsn = 0
  readonly #options: RetainedOptions
  readonly #clock: HybridClock
  readonly #buckets = new RetainedBuckets()
  readonly #agreements = new BucketAgreements()
  readonly #durability: DurableChanges
  readonly #antiEntropy: RetainedAntiEntropy
  readonly #tombstones: TombstoneCollector
  readonly #flows = new Map<NodeId, RetainedFlowControl>()
  /** For each topic, the last change that waits for its record. See `replicate`. */
  readonly #undurable = new Map<string, Message>()
  readonly #reader = new MessageReader()
  #drain: RetainedDrain | undefined = undefined
  #fullUntilMs = -Infinity
  #warnedMs = -Infinity
  #ticks = 0
  #stopClock: (() => void) | undefined = undefined

  constructor(options: RetainedOptions) {
    const { self, clock, store } = options
    this.#options = options
    this.departures = new Departures(options)
    this.#clock = new HybridClock(self, clock)
    this.#durability = new DurableChanges(store, clock)
    const parts = {
      options,
      buckets: this.#buckets,
      agreements: this.#agreements,
      durability: this.#durability,
      isFull: () => clock.now() < this.#fullUntilMs,
    }
    this.#antiEntropy = new RetainedAntiEntropy(parts)
    this.#tombstones = new TombstoneCollector(parts)
  }

  /** Call it once, after the broker was restored. */
  start(): void {
    const { self, retained, store, clock } = this.#options
    this.departures.start()
    // Messages from the time before the node joined a cluster are older than all others.
    retained.stampMissing({ ms: 0, count: 0, node: self }, (name) => !isOfNode(name))
    retained.watch(this.#buckets)
    store.onProgress(() => this.#flows.forEach((flow) => flow.sendApplied()))
    this.#stopClock = clock.every(tickMs, () => this.#tick())
  }

  stop(): void {
    this.#stopClock?.()
  }

  /** See `Cluster.retained.retains`. */
  retains(message: Message): boolean {
    const { topic, stamp } = message
    if (isOfNode(topic.name)) return message.firstNode === undefined
    if (message.firstNode === undefined) message.stamp = this.stampFor(message)
    else if (stamp === undefined || !this.#isNewer(topic.name, stamp) || this.#overrulesWill(message)) return false
    // Shares the string of the node's name, which would otherwise be kept for each stamp.
    else if (stamp.node === message.firstNode) message.stamp = { ...stamp, node: message.firstNode }
    this.#durability.note(this.#options.store.next, this.#options.durability(topic))
    if (message.firstNode === undefined) this.#options.corrections?.cancel(topic.name)
    return true
  }

  /** See `Cluster.retained.forwarded`. */
  forwarded(message: Message, isRetained: boolean, isDelivered: boolean): void {
    const { corrections } = this.#options
    const { topic, stamp } = message
    if (!isRetained) return isDelivered ? corrections?.forwarded(message) : undefined
    if (isDelivered) corrections?.replaced(topic, stamp)
    else if (stamp !== undefined) corrections?.missed(topic, stamp, true)
  }

  /** See `Cluster.retained.forwardedUnretained`. */
  forwardedUnretained(message: Message): void {
    this.#options.corrections?.forwardedUnretained(message)
  }

  /** See `Cluster.retained.subscribed`. */
  subscribed(session: Session, filter: string, asksRetained: boolean): void {
    const interests = this.#options.corrections?.interests
    if (asksRetained) interests?.asked(session, filter)
    else interests?.declined(session, filter)
  }

  unsubscribed(session: Session, filter: string): void {
    this.#options.corrections?.interests.unsubscribed(session, filter)
  }

  latestStampMs(): number {
    return this.#clock.ms
  }

  isCopying(): boolean {
    return this.#antiEntropy.awaitedNode() !== undefined
  }

  hasAllOf(atMs: number): boolean {
    return [...this.#options.members(), ...this.#flows.keys()].every((node) => this.#antiEntropy.hasAllOf(node, atMs))
  }

  /** The stamp for a change that is made here, newer than the stamp of the current message and than the commands on its topic. */
  stampFor({ topic, origin }: Message): Stamp {
    if (origin.command !== undefined) this.#clock.observe({ ms: origin.command.latestMs, count: 0, node: '' })
    return this.#clock.next(this.#options.retained.stampOf(topic.name))
  }

  /**
   * Sends a change that was made here to all linked nodes. A message with QoS 2 leaves this node only when it is durable, as in a publish
   * frame: after a crash its publisher would repeat it, and subscribers would get both a correction and the new message.
   * @param isServed the node gets the message in a publish frame
   */
  replicate(message: Message, isServed: (node: NodeId) => boolean): void {
    if (message.stamp === undefined) return
    if (message.origin.isUnretained) return this.#send(deletionFor(message, message.stamp), isServed)
    // The correction for a deletion has QoS 1.
    if (message.qos === 2 && message.persistent && message.payloadLength > 0) this.#sendWhenDurable(message, isServed)
    else this.#send(message, isServed)
  }

  /** The record of the message must follow in this turn. */
  #sendWhenDurable(message: Message, isServed: (node: NodeId) => boolean): void {
    const { store, durability } = this.#options
    const { topic } = message
    const unserved = [...this.#flows.keys()].filter((node) => !isServed(node))
    if (unserved.length > 0) message.keep()
    this.#undurable.set(topic.name, message)
    const send = (): void => {
      if (this.#undurable.get(topic.name) === message) this.#undurable.delete(topic.name)
      this.#send(message, (node) => !unserved.includes(node))
    }
    store.whenDurable(store.next, send, durability(topic))
  }

  #send(message: Message, isServed: (node: NodeId) => boolean): void {
    for (const [node, flow] of this.#flows) {
      if (isServed(node)) continue
      if (flow.hasSpace) {
        this.counts.sent++
        flow.send(message)
      } else {
        flow.hasSkipped = true
        this.#drain?.repeat(node)
        this.counts.skipped++
      }
    }
  }

  /** A drain begins. */
  drain(): RetainedDrain {
    return (this.#drain = new RetainedDrain({
      retained: this.#options.retained,
      buckets: this.#buckets,
      flows: this.#flows,
      requestDigest: (node) => this.#antiEntropy.requestDigest(node, true),
    }))
  }

  /** The node was removed from the cluster. */
  forget(node: NodeId): void {
    this.#agreements.forget(node)
  }

  /** Equal on nodes with the same retained messages. */
  get digest(): readonly [number, number] {
    return [this.#buckets.root[0]!, this.#buckets.root[1]!]
  }

  // ── ClusterModule ────────────────────────────────────────────────────────────────────────────────────────────────

  linked(node: NodeId): void {
    const flow = new RetainedFlowControl(node, this.#options, this.counts, this.#undurable)
    this.#flows.set(node, flow)
    this.#antiEntropy.linked(node, flow)
  }

  unlinked(node: NodeId): void {
    this.#flows.get(node)?.close()
    this.#flows.delete(node)
    this.#drain?.repeat(node)
    this.#antiEntropy.unlinked(node)
  }

  frame(from: NodeId, type: number, reader: RecordReader): void {
    const flow = this.#flows.get(from)
    if (flow === undefined) return
    switch (type) {
      case FrameType.retained:
        return this.#receive(flow, reader)
      case FrameType.retainedDigest: {
        const digest = retainedFrames.digest.read(reader)
        this.#antiEntropy.digest(from, digest)
        return this.#drain?.digest(from, flow, digest)
      }
      case FrameType.retainedBucket:
        return this.#antiEntropy.listed(from, retainedFrames.bucket.read(reader))
      case FrameType.retainedRequest:
        return this.#antiEntropy.requested(from, retainedFrames.request.read(reader))
      case FrameType.retainedApplied:
        return flow.applied(retainedFrames.applied.read(reader))
      case FrameType.retainedRestamped:
        return this.#options.corrections?.restamped(retainedFrames.restamped.read(reader))
    }
  }

  // ── changes of other nodes ───────────────────────────────────────────────────────────────────────────────────────

  #receive(flow: RetainedFlowControl, reader: RecordReader): void {
    const message = this.#read(reader)
    flow.handled(message, this.#apply(message, message.stamp!))
  }

  #read(reader: RecordReader): Message {
    const { topics, clock } = this.#options
    try {
      const message = this.#reader.overBody(reader.buffer, reader.at, reader.end).retained(topics, -clock.now())
      if (!message.retain || message.stamp === undefined || isOfNode(message.topic.name))
        throw new WireError('an invalid retained message')
      return message
    } catch (error) {
      if (error instanceof MqttError) throw new WireError(error.message)
      throw error
    }
  }

  /** False: there is no space for it. */
  #apply(message: Message, stamp: Stamp): boolean {
    const { retained, store, clock, durability, log, corrections } = this.#options
    const { topic } = message
    if (!this.#isNewer(topic.name, stamp) || this.#overrulesWill(message)) return true
    const durabilityClass = durability(topic)
    const mayDelete = store.full && message.payloadLength === 0 && takesDeletions(store)
    if (store.full && durabilityClass !== 'memory' && !(mayDelete && retained.get(topic.name))) {
      this.counts.diskFull++
      return false
    }
    message.persistent = durabilityClass !== 'memory'
    const isVisible = message.payloadLength > 0 || retained.get(topic.name) !== undefined
    if (!retained.set(message)) {
      retained.openReserve()
      // The reserve may have room at the next attempt. Until then, the topic has no value here.
      deleteOutdated(this.#options, message, undefined, durabilityClass === 'fsync' ? 'os' : durabilityClass)
      this.counts.noSpace++
      if (clock.now() >= this.#warnedMs + fullMs) {
        this.#warnedMs = clock.now()
        log.warn({ topic: topic.name }, noSpaceText)
      }
      this.#fullUntilMs = clock.now() + fullMs
      return false
    }
    if (durabilityClass !== 'memory') {
      const wanted = recordDurability(message, durabilityClass)
      const lsn = store.message(message, true, 0, 0, wanted === 'fsync' ? 'os' : wanted)
      if (wanted === 'fsync') this.unsyncedLsn = lsn
      this.#durability.note(lsn, durabilityClass)
    }
    corrections?.missed(topic, stamp, isVisible)
    return true
  }

  /**
   * A node that was frozen or cut off publishes the will of a client that has connected here since. What the client has retained here then
   * gets a later stamp, so it remains on all nodes. If the connection here is dead too, its equal will follows.
   */
  #overrulesWill(message: Message): boolean {
    const { self, sessions, retained, clock } = this.#options
    const { name } = message.topic
    const session = sessions?.get(publisherOf(message) ?? '')
    if (!session?.online || !session.will?.retain || session.will.topic !== name) return false
    const { payload } = session.will
    const kept = Buffer.compare(payload, message.payload()) === 0 ? retained.get(name) : undefined
    if (kept?.stamp?.node !== self || publisherOf(kept) !== session.clientId) return false
    if (Buffer.compare(payload, kept.payload()) === 0) return false
    // The record of the will may be open.
    clock.endOfTurn(this.#restamp.bind(this, name, message.stamp!))
    return true
  }

  #restamp(name: string, above: Stamp): void {
    const { retained, peers, corrections } = this.#options
    const kept = retained.admits(name, above) ? retained.get(name) : undefined
    if (kept === undefined) return
    kept.stamp = this.#clock.next(above)
    if (!this.#apply(kept, kept.stamp)) return
    this.#send(kept, () => false)
    corrections?.restamped(name)
    for (const node of this.#flows.keys()) retainedFrames.restamped.send(peers, node, name)
  }

  #isNewer(name: string, stamp: Stamp): boolean {
    // A stamp from a clock that is far ahead is accepted too. Later changes of its topic continue from it.
    this.#clock.observe(stamp)
    return this.#options.retained.admits(name, stamp)
  }

  // ── progress ─────────────────────────────────────────────────────────────────────────────────────────────────────

  #tick(): void {
    const { clock, random } = this.#options
    const nowMs = clock.now()
    this.#durability.tick(nowMs)
    this.#antiEntropy.tick(nowMs)
    for (const [node, flow] of this.#flows) {
      if (!flow.hasSkipped || !flow.hasSpace) continue
      flow.hasSkipped = false
      this.#antiEntropy.requestDigest(node)
    }
    if (++this.#ticks % compareTicks === 0 && this.#flows.size > 0)
      this.#antiEntropy.requestDigest([...this.#flows.keys()][random.below(this.#flows.size)]!)
    this.#compareForArrivals()
    this.#tombstones.tick(this.departures.awaited())
  }

  /** Only the leader learns that a comparison is complete, so this node asks for the buckets. */
  #compareForArrivals(): void {
    const members = new Set(this.#options.members())
    const hasAllOf = (node: NodeId, atMs: number): boolean =>
      !members.has(node) || this.#antiEntropy.hasAllOf(node, atMs)
    for (const node of this.#options.corrections?.interests.endArrivals(hasAllOf) ?? [])
      if (this.#flows.has(node)) this.#antiEntropy.requestDigest(node, true)
  }
}
