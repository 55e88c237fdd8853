import {
  type BrokerSide,
  type Forwarded,
  RemoteAckCounter,
  type Handling,
} from '../../coordination/port/cluster-port.ts'
import { isDestinationKey } from '../../destinations/address.ts'
import type { Clock } from '../../base/host.ts'
import { type Message, Slab } from '../../base/message/message.ts'
import type { Topic, TopicTable } from '../../base/message/topic.ts'
import type { Match } from '../../routing/delivery.ts'
import { Ledger } from '../../sessions/ledger.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { OutboxContext } from '../../sessions/outbox-context.ts'
import { QueueEntryPages } from '../../store/queue-entry-pages.ts'
import { type Durability, type Lsn, type RecoveredSession, type Store } from '../../store/port.ts'
import type { ReservedAhead } from '../../base/quotas/reservations.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { type ClusterTables, parseRowKey } from '../tables.ts'
import type { LastReceived } from '../handover/snapshot-frame.ts'
import { decodeDurability, DurabilityCode, encodeDurability, isForSessions } from './publish-frame.ts'
import { ForwardReceiver, type StreamReceiverContext } from './receiver.ts'
import { isOfNode, type NodeDelivery, type RemoteSubscriptions } from './subscriptions.ts'
import { NodeQueue, type NodeQueueContext, parseStreamName } from './node-queue.ts'
import type { NodeId, ClusterModule, Peers } from '../transport/peers.ts'
import { keepForOthers, type SubscriberKeeper } from './eviction.ts'
import { forwardingFrames } from './frames.ts'
import { kindOf, LocalFullSubscriptions } from './full-subscriptions.ts'
import { GroupNodes, isAmong, noNodes } from './group-nodes.ts'
import { HashedMembers } from './hashed-members.ts'
import { type QueueLoss, StreamDeliveryOptions } from './stream.ts'
import { UnservedMessages } from './unserved.ts'
import { FrameType } from '../transport/wire.ts'
import { type BarrierExtent, type BarrierListener, BarrierRequests } from './barriers.ts'
import { delayMs, DelayedUnsubscribes } from './delayed-unsubscribes.ts'

export interface ForwardingParts {
  readonly peers: Peers
  readonly clock: Clock
  readonly store: Store
  readonly storedTables: ClusterTables
  readonly topics: TopicTable
  readonly subscriptions: RemoteSubscriptions<NodeQueue>
  /** Is there a link to each live node? */
  readonly isLinkedToAll: () => boolean
  /** Are removed subscriptions of the node still in use? See `MissedMoves`. */
  readonly keepsRemoved: (node: NodeId) => boolean
  /** The lsn of the last record that must be durable before a barrier is answered. */
  readonly barrierLsn: () => Lsn
  /** See `SessionExporter.exportedAt`. */
  readonly exportedAt: () => Lsn
  /** See `LateMessageRelay.deliverCopy`. */
  readonly deliverToMoved: (message: Message, durability: Durability) => Lsn
  /** See `LostSubscribers.deliver`. */
  readonly deliverToReturned: (claim: string, message: Message, durability: Durability) => Lsn | undefined
  /** See `LostSubscribers.keep`. */
  readonly keepOrphan: (node: NodeId, message: Message, filters: readonly string[]) => Lsn
  /** See `LostSubscribers.keepPublished`. */
  readonly keepForLost: (message: Message, local: Match<LocalSubscriber>, isRouted: boolean) => boolean
  readonly incarnation: number
  readonly settings: NodeQueueContext['settings']
}

const tickMs = 100
const expireMs = 1000

/**
 * Messages to and from other nodes: one hop, one copy for each node with a subscriber, in the order in which they were published.
 *
 *   PUBLISH ─▶ RemoteSubscriptions.match ─▶ NodeQueue ─▶ OutgoingStream ─▶ link ─▶ ForwardReceiver ─▶ broker of the other node
 *   PUBACK  ◀─ RemoteAckCounter ◀────────── `acknowledged` ◀────────────── link ◀─ when the message is durable there
 */
export class Forwarding implements ClusterModule, NodeQueueContext, StreamReceiverContext {
  readonly family = 0x30
  readonly parts: ForwardingParts
  readonly peers: Peers
  readonly store: Store
  readonly storedTables: ClusterTables
  readonly topics: TopicTable
  readonly incarnation: number
  readonly settings: NodeQueueContext['settings']
  readonly subscriptions: RemoteSubscriptions<NodeQueue>
  readonly hashedMembers = new HashedMembers()
  readonly ledger = new Ledger()
  readonly outboxes: OutboxContext
  /** Messages for shared subscriptions that had no member left on any node. */
  unserved = 0
  /** Messages that were dropped when their node was evicted. */
  evicted = 0
  #broker!: BrokerSide
  #ownFull!: LocalFullSubscriptions
  readonly #delayedUnsubscribes: DelayedUnsubscribes
  readonly #unserved: UnservedMessages
  readonly #queues = new Map<NodeId, NodeQueue>()
  readonly #receivers = new Map<NodeId, ForwardReceiver>()
  /** Reused by every call of `forward`. */
  readonly #forwarded: Forwarded = { nodes: 0, recorded: false, wait: undefined }
  readonly #groupNodes: GroupNodes
  readonly #barriers: BarrierRequests
  #serial: number
  #expireAtMs = 0
  readonly #stopTicking: () => void

  constructor(parts: ForwardingParts) {
    const { clock, incarnation } = parts
    this.parts = parts
    this.peers = parts.peers
    this.store = parts.store
    this.outboxes = outboxContext(parts.store, this.ledger)
    this.storedTables = parts.storedTables
    this.topics = parts.topics
    this.incarnation = incarnation
    this.settings = parts.settings
    this.subscriptions = parts.subscriptions
    this.#groupNodes = new GroupNodes(parts.subscriptions, this.hashedMembers, (group) =>
      this.#broker.tree.strategyOf(group),
    )
    this.#delayedUnsubscribes = new DelayedUnsubscribes(this)
    this.#unserved = new UnservedMessages(this)
    this.#barriers = new BarrierRequests(parts.peers, clock)
    // The incarnation is the start time in milliseconds, so serials stay above those of earlier starts below a million messages per
    // second. If the clock was set back, each start still has 1,024 serials. Serials fit into 53 bits until the year 2248.
    this.#serial = incarnation * 1024
    this.#stopTicking = clock.every(tickMs, () => this.#tick())
    parts.store.onCommit(() => {
      for (const receiver of this.#receivers.values()) receiver.storeSerial()
    })
    parts.store.onProgress(() => this.#onStoreProgress())
  }

  get broker(): BrokerSide {
    return this.#broker
  }

  /** Set it before the broker restores its sessions. */
  set broker(broker: BrokerSide) {
    this.#broker = broker
    this.ledger.topics = broker.sessions.ledger.topics
    this.#ownFull = new LocalFullSubscriptions(this.peers, broker, (run) => this.soon(run))
  }

  now(): number {
    return this.parts.clock.now()
  }

  soon(run: () => void): void {
    this.parts.clock.endOfTurn(run)
  }

  stop(): void {
    this.#stopTicking()
  }

  /** Restores the queues to other nodes, and what was received from them. */
  restore(sessions: readonly RecoveredSession[]): void {
    for (const node of this.storedTables.serials.keys()) this.#receiverOf(node)
    const { incomingStreams, unserved } = this.storedTables
    for (const [node, rest] of [...incomingStreams.keys(), ...unserved.keys()].map(parseRowKey))
      this.#receiverOf(node).stream(parseInt(rest))
    for (const receiver of this.#receivers.values()) receiver.restore()
    const streams = new Map<NodeId, RecoveredSession[]>()
    for (const session of sessions) {
      const outgoing = parseStreamName(session.clientId)
      if (outgoing) streams.set(outgoing.node, [...(streams.get(outgoing.node) ?? []), session])
    }
    for (const [node, recovered] of streams) {
      if (recovered.some(({ queue }) => queue.next > queue.head))
        this.#queues.set(node, new NodeQueue(node, this, recovered))
      else for (const { number } of recovered) this.store.ended(number)
    }
  }

  /** The queue to a node; creates it. Creating writes to the store, so it must not happen while a message is being recorded. */
  queueTo(node: NodeId): NodeQueue {
    let queue = this.#queues.get(node)
    if (queue === undefined) this.#queues.set(node, (queue = new NodeQueue(node, this)))
    return queue
  }

  /** The queue to a node, if there is one. */
  findQueue(node: NodeId): NodeQueue | undefined {
    return this.#queues.get(node)
  }

  nodes(): Iterable<NodeQueue> {
    return this.#queues.values()
  }

  /** Each node, including this one, with the last message up to which all of its messages for this node were received. */
  *lastReceived(): Iterable<LastReceived> {
    yield [this.peers.self, this.#serial]
    for (const { node, lastSerial } of this.#receivers.values()) if (lastSerial > 0) yield [node, lastSerial]
  }

  /**
   * Drops everything for a node that will not return, except what `keepForOthers` saves. Returns what was dropped.
   * @param unknown a node whose table is not current. This node gets messages without a known member, and returns them if it has none either
   */
  evict(node: NodeId, unknown?: NodeId, keeper?: SubscriberKeeper): QueueLoss {
    const fallback = unknown === undefined ? undefined : this.queueTo(unknown)
    this.#delayedUnsubscribes.forget(node)
    const queue = this.#queues.get(node)
    if (queue === undefined) return { messages: 0, bytes: 0 }
    const reroute = (message: Message, code: number, group: string): boolean =>
      this.reroute(message, code, group, [node], undefined, fallback)
    const dropped = keepForOthers(queue, this.subscriptions, this.broker.backlog, this.store, reroute, keeper)
    queue.evict()
    this.subscriptions.full.forget(queue)
    this.evicted += dropped.messages
    return dropped
  }

  /** Forgets which messages of a removed node were received. If it sends them again, they are doubled. */
  forgetReceived(node: NodeId): void {
    this.#receivers.get(node)?.end()
    this.#receivers.delete(node)
  }

  /**
   * A value of a node's table has changed. The change may be applied late, see `DelayedUnsubscribes`.
   * @param before the previous value; 0: apply the change at once
   * @throws MqttError if the key has an invalid filter
   */
  changeSubscriptions(node: NodeId, key: string, value: number, before: number): void {
    if (value > before) this.#unserved.keyRaised(key)
    if (!this.#delayedUnsubscribes.delay(node, key, value, before))
      this.subscriptions.changed(this.queueTo(node), key, value)
  }

  /** Was the message, which is the last one forwarded, sent to this node? */
  wasSentTo(node: NodeId, message: Message): boolean {
    return this.#queues.get(node)?.lastSerial === message.serial
  }

  /** Calls `then` when everything that `node` has sent to this node is durable here. */
  barrier(node: NodeId, extent: BarrierExtent, then: BarrierListener): void {
    this.#barriers.start(node, extent, then)
  }

  // ── messages published here ────────────────────────────────────────────────────────────────────────────────────

  /** The serial of the last message that was published here. */
  get serial(): number {
    return this.#serial
  }

  /** Gives a message its serial, which with the node's name is unique in the cluster and over restarts. */
  assignSerial(message: Message): void {
    message.serial = ++this.#serial
  }

  /** The reason why a node with a subscriber cannot get the message; undefined if all can. */
  refusal(
    message: Message,
    durability: Durability,
    local: Match<LocalSubscriber>,
    ahead?: ReservedAhead,
  ): string | undefined {
    if (message.qos === 0 || isLocal(message.topic)) return undefined
    const { deliveries, groups } = this.subscriptions.match(message.topic)
    if (deliveries.length === 0 && groups.length === 0) return undefined
    const isStored = durability !== 'memory' && this.store.hasDisk
    for (const { subscriber, isPersistent } of deliveries) {
      const reason = subscriber.refusal(message, isPersistent, isStored, ahead)
      if (reason !== undefined) return reason
    }
    const { full } = this.subscriptions
    const code = encodeDurability(durability, this.store)
    const rejecting = full.any ? full.rejecting(message.topic, kindOf(code)) : undefined
    if (rejecting !== undefined) return subscriberIsFull(rejecting)
    for (const { name } of groups) {
      const queue = isAmong(local.groups, name)
        ? undefined
        : this.#groupNodes.pickFor(message, name, code, noNodes, true)
      if (queue === undefined) continue
      if (full.rejectsFor(queue, name, kindOf(code))) return subscriberIsFull(queue)
      const reason = queue.refusal(message, this.subscriptions.group(name)!.persists(queue), isStored, ahead)
      if (reason !== undefined) return reason
    }
    return undefined
  }

  /** Sends a message that was published here to the nodes with subscribers. See `Cluster.forward`. */
  forward(message: Message, durability: Durability, local: Match<LocalSubscriber>, handling: Handling): Forwarded {
    const forwarded = this.#forwarded
    forwarded.nodes = 0
    forwarded.recorded = false
    forwarded.wait = undefined
    if (isLocal(message.topic)) return forwarded
    const { deliveries, groups } = this.subscriptions.match(message.topic)
    const selected = this.#groupNodes.selected
    const code = encodeDurability(durability, this.store)
    if (groups.length > 0) this.#groupNodes.select(message, groups, local.groups, code)
    for (let i = 0; i < deliveries.length; i++) {
      const delivery = deliveries[i]!
      const { subscriber, isPersistent } = delivery
      const choice = selected.size > 0 ? selected.get(subscriber) : undefined
      if (choice !== undefined) selected.delete(subscriber)
      if (message.qos === 0 && delivery.hasAwaiting) this.#split(delivery, message, code, choice?.groups)
      else if (choice === undefined)
        this.#enqueue(subscriber, message, StreamDeliveryOptions.plain(code, isPersistent), handling)
      else {
        const options = new StreamDeliveryOptions(code, true, choice.groups, isPersistent || choice.persistent)
        this.#enqueue(subscriber, message, options, handling)
      }
    }
    if (selected.size > 0) this.#forwardToGroups(message, code, handling)
    if (this.parts.keepForLost(message, local, deliveries.length > 0 || local.deliveries.length > 0)) {
      forwarded.nodes++
      forwarded.recorded = true
    }
    return forwarded
  }

  /** A QoS 0 message waits for outputs and streams. Sessions get a copy of their own, which is never late or repeated. */
  #split(delivery: NodeDelivery<NodeQueue>, message: Message, durabilityCode: number, groups = noGroups): void {
    const queue = delivery.subscriber
    if (queue.isEvicted) return
    this.#forwarded.nodes++
    if (delivery.hasOthers || groups.length > 0)
      queue.sendQos0(message, { durabilityCode, plain: true, groups, isSplit: true })
    if (queue.pushAwaited(message)) this.#forwarded.recorded = true
    queue.slowDown(message.publisher?.connection)
  }

  /** Sends the message to selected nodes that have no other subscribers. */
  #forwardToGroups(message: Message, durabilityCode: number, handling: Handling): void {
    for (const [queue, { groups, persistent }] of this.#groupNodes.selected)
      this.#enqueue(queue, message, new StreamDeliveryOptions(durabilityCode, false, groups, persistent), handling)
    this.#groupNodes.selected.clear()
  }

  /** See `Cluster.forwarding.isSubscribed`. */
  isSubscribed(topic: Topic, isIgnored: (node: NodeId) => boolean): boolean {
    const { deliveries, groups } = this.subscriptions.match(topic)
    return groups.length > 0 || deliveries.some(({ subscriber }) => !isIgnored(subscriber.node))
  }

  hasGroups(topic: Topic): boolean {
    return this.subscriptions.match(topic).groups.length > 0
  }

  /** See `Cluster.forwarding.rankIn`. */
  rankIn(group: string, message: Message, durability: Durability): number {
    return this.#groupNodes.rank(message, group, encodeDurability(durability, this.store), noNodes)
  }

  /** How many members other nodes have of this shared subscription. */
  membersOf(group: string): number {
    return this.subscriptions.group(group)?.members ?? 0
  }

  /** See `Cluster.forwarding.hasCapacityIn`. */
  hasCapacityIn(group: string, durability: Durability, mustBeOnline: boolean): boolean {
    return this.#groupNodes.hasCapacity(group, encodeDurability(durability, this.store), mustBeOnline)
  }

  /** Sends a message to a member of a shared subscription, in a record of its own. False if no member is known. */
  move(message: Message, durability: Durability, name: string): boolean {
    if (isDestinationKey(name)) return this.#moveToDestination(message, durability, name)
    return this.reroute(message, encodeDurability(durability, this.store), name, noNodes, undefined)
  }

  #moveToDestination(message: Message, durability: Durability, key: string): boolean {
    const queue = this.#queues.get(this.broker.backlog.nodeOf(key) ?? '')
    if (queue?.reachable !== true) return false
    message.persistent = this.store.hasDisk && durability !== 'memory'
    const options = new StreamDeliveryOptions(encodeDurability(durability, this.store), false, [key], true)
    if (queue.push(message, options, undefined, 'record')) this.store.endMessage(message, durability)
    return true
  }

  #enqueue(queue: NodeQueue, message: Message, options: StreamDeliveryOptions, handling: Handling): void {
    const forwarded = this.#forwarded
    const { repeatedBy, skipsFullQueues } = handling
    if (queue.isEvicted) return
    if (message.qos === 0) {
      forwarded.nodes++
      return queue.sendQos0(message, options)
    }
    // Sessions that end with their connection do not exist any more when the node returns.
    if (!queue.reachable && !options.persistent) return queue.lose('offline', message)
    // Wills and events have not passed `refusal`.
    if (skipsFullQueues && queue.isFullFor(message)) return queue.lose('queue-full', message)
    forwarded.nodes++
    const awaitsNode =
      repeatedBy === 'publisher' &&
      options.persistent &&
      options.durabilityCode !== DurabilityCode.memory &&
      queue.reachable &&
      !(queue.storing && message.persistent)
    if (awaitsNode) forwarded.wait ??= new RemoteAckCounter()
    if (queue.push(message, options, awaitsNode ? forwarded.wait : undefined, repeatedBy)) forwarded.recorded = true
    queue.slowDown(message.publisher?.connection)
  }

  /** Sends a message for a shared subscription to another member, here or on another node, or else to `fallback`. False: there is neither. */
  reroute(
    message: Message,
    durabilityCode: number,
    name: string,
    tried: readonly NodeId[],
    wait: RemoteAckCounter | undefined,
    fallback?: NodeQueue,
  ): boolean {
    if (isForSessions(name)) return false
    const pendingWait = wait?.over === false ? wait : undefined
    const durability = decodeDurability(durabilityCode, this.store)
    const rank = this.#groupNodes.rank(message, name, durabilityCode, tried)
    const lsn = this.broker.publishing.router.deliverToGroup(message, name, durability, rank)
    if (lsn !== undefined) {
      pendingWait?.including(lsn)
      return true
    }
    const queue = this.#groupNodes.pickFor(message, name, durabilityCode, tried, false) ?? fallback
    if (queue === undefined || message.expiresAtMs <= this.now()) return false
    message.persistent = this.store.hasDisk && durability !== 'memory'
    const persists = queue === fallback || message.origin.isBacklog || this.subscriptions.group(name)!.persists(queue)
    const options = new StreamDeliveryOptions(durabilityCode, false, [name], persists, tried)
    if (message.qos === 0) queue.sendQos0(message, options)
    else if (queue.push(message, options, pendingWait, pendingWait ? 'publisher' : 'record')) {
      const recordedAt = this.store.endMessage(message, durability)
      pendingWait?.including(recordedAt)
    }
    return true
  }

  /** See `NodeQueueContext.keepsForNode`. */
  keepsForNode(queue: NodeQueue, message: Message, options: StreamDeliveryOptions, wasSent: boolean): boolean {
    // The node may have delivered it, so no other member may get it [MQTT-4.3.3].
    if (wasSent && message.qos === 2) return true
    if (options.groups.some(isDestinationKey) || options.groups.some(isForSessions)) return true
    const groups = options.groups.filter((name) => this.subscriptions.group(name)?.persists(queue) !== true)
    for (const name of groups)
      if (!this.reroute(message, options.durabilityCode, name, [...options.tried, queue.node], undefined))
        this.unserved++
    return options.persistent && (options.plain || groups.length < options.groups.length)
  }

  // ── links ──────────────────────────────────────────────────────────────────────────────────────────────────────

  linked(node: NodeId): void {
    const receiver = this.#receiverOf(node)
    this.#delayedUnsubscribes.linked(node)
    receiver.linkUp()
    this.subscriptions.full.forget(this.queueTo(node))
    this.queueTo(node).linkUp()
    this.#ownFull.linked(node)
    // The answer contains the serial up to which everything was received.
    if (receiver.lastSerial === 0) this.barrier(node, 'sent', () => {})
  }

  unlinked(node: NodeId): void {
    this.#delayedUnsubscribes.unlinked(node)
    this.#queues.get(node)?.linkDown()
    this.#barriers.unlinked(node)
  }

  uncongested(node: NodeId): void {
    this.#queues.get(node)?.pump()
  }

  /** The membership has declared the node alive or dead. */
  setAlive(node: NodeId, alive: boolean): void {
    this.#queues.get(node)?.setAlive(alive)
  }

  frame(from: NodeId, type: number, reader: RecordReader): void {
    switch (type) {
      case FrameType.streams:
        return this.#receiverOf(from).streams(forwardingFrames.streams.read(reader))
      case FrameType.publish:
        return this.#receiverOf(from).publish(reader)
      case FrameType.acknowledged:
        return this.queueTo(from).acknowledged(reader.varint(), reader.varint())
      case FrameType.unserved:
        return this.#onUnserved(from, reader)
      case FrameType.fullSubscriptions:
        return this.subscriptions.full.update(this.queueTo(from), forwardingFrames.fullSubscriptions.read(reader))
      case FrameType.stalled:
        return this.queueTo(from).setStalled(forwardingFrames.stalled.read(reader))
      case FrameType.barrier: {
        const { id, isOfSent, isMove, isOfTable } = forwardingFrames.barrier.read(reader)
        if (isOfTable) return this.queueTo(from).tableBarrier(id)
        return isOfSent ? this.queueTo(from).barrier(id, isMove === true) : this.#delayedUnsubscribes.barrier(from, id)
      }
      case FrameType.barrierPassed:
        return this.#onBarrierPassed(from, reader)
    }
  }

  #onBarrierPassed(from: NodeId, reader: RecordReader): void {
    const { id, serial } = forwardingFrames.barrierPassed.read(reader)
    const then = this.#barriers.take(from, id)
    this.#receiverOf(from).receivedUpTo(serial)
    then(true, serial)
  }

  #receiverOf(node: NodeId): ForwardReceiver {
    let receiver = this.#receivers.get(node)
    if (receiver === undefined) this.#receivers.set(node, (receiver = new ForwardReceiver(node, this)))
    return receiver
  }

  /** A node had no member left for a shared subscription. */
  #onUnserved(node: NodeId, reader: RecordReader): void {
    const { index, seq, group: name } = forwardingFrames.unserved.read(reader)
    const queue = this.queueTo(node)
    const stream = queue.streamAt(index)
    // The node repeats this frame after a new link.
    if (stream === undefined || !stream.markRerouted(seq, name)) return
    this.#unserved.add({ to: queue, stream, seq }, name, this.#delayedUnsubscribes.mayMissMoves(node) ? delayMs : 0)
  }

  #onStoreProgress(): void {
    for (const receiver of this.#receivers.values()) receiver.onStoreProgress()
    // QoS 2 messages are sent when they are durable here.
    for (const queue of this.#queues.values()) queue.pump()
  }

  #tick(): void {
    for (const queue of this.#queues.values()) queue.tick()
    this.#delayedUnsubscribes.tick()
    this.#unserved.tick()
    this.#ownFull.tick()
    const nowMs = this.now()
    if (nowMs < this.#expireAtMs) return
    this.#expireAtMs = nowMs + expireMs
    const nowSeconds = Math.floor((nowMs + this.store.offsetMs) / 1000)
    for (const queue of this.#queues.values()) queue.expire(nowSeconds)
  }
}

const noGroups: readonly string[] = []

/** The outboxes have no limits, because `Forwarding.refusal` applies those of the configuration before a message is queued. */
function outboxContext(store: Store, ledger: Ledger): OutboxContext {
  const limits = { queueMessages: Infinity, queueBytes: Infinity, overflow: 'drop-newest' } as const
  return {
    limits,
    ledger,
    slab: new Slab(),
    store,
    entryPages: new QueueEntryPages(),
    readsLost: false,
    queued: { bytes: 0 },
  }
}

function subscriberIsFull(queue: NodeQueue): string {
  queue.refused++
  return `a subscriber's queue is full on node ${queue.node}`
}

const dollar = 0x24

function isLocal(topic: Topic): boolean {
  return topic.bytes[0] === dollar && isOfNode(topic.name)
}
