import type { AbsentDestinations } from '../destinations/absent-destinations.ts'
import { awaitsQos0, isDestinationKey, partitionPrefix } from '../destinations/address.ts'
import type { DeadLetters } from '../destinations/dead-letters.ts'
import type { FullQueues } from '../destinations/full-queues.ts'
import type { Senders } from '../destinations/output/senders.ts'
import type { Message } from '../message/message.ts'
import { parseFilter, type Topic } from '../message/topic.ts'
import type { Delivery, Match } from '../routing/delivery.ts'
import type { ForwardedMessage, RepeatedBy, RemoteAckCounter } from '../cluster-port/cluster-port.ts'
import type { DeliveryOptions } from '../sessions/outbox-context.ts'
import { InternalSubscriber, type LocalSubscriber } from '../sessions/local-subscriber.ts'
import type { Session } from '../sessions/session.ts'
import { type Durability, type Lsn, takesDeletions, fullStore } from '../store/port.ts'
import type { BrokerServices } from '../broker-services.ts'
import type { BridgeMesh } from './deduplication/bridge-mesh.ts'
import type { PeerSession } from '../connections/peer.ts'
import { wrap, wrappedFor } from '../destinations/partitions/envelope.ts'
import type { PartitionRoutes, PartitionTarget } from '../destinations/partitions/routes.ts'
import { PartitionCopies } from './partition-copies.ts'
import { assert, type Refusal } from '../message/reason.ts'
import type { SparkplugBirths } from '../sparkplug/births.ts'
import { remedies, noRoom } from '../message/remedies.ts'

export interface RouterParts extends Pick<
  BrokerServices,
  | 'now'
  | 'store'
  | 'cluster'
  | 'limits'
  | 'durabilityPolicy'
  | 'tree'
  | 'topics'
  | 'retained'
  | 'ledger'
  | 'packetTrace'
  | 'activity'
  | 'warnings'
> {
  readonly deadLetters: DeadLetters
  readonly fullQueues: FullQueues
  readonly senders: Senders
  readonly births: SparkplugBirths
  readonly mesh: BridgeMesh
  readonly partitionRoutes: PartitionRoutes
  readonly absentDestinations: AbsentDestinations
}

/** What the receipt of a message waits for: its record, 0 if it has none, or other nodes together with the record. */
export type AwaitedStorage = Lsn | RemoteAckCounter

/** The bits in the result of `#share`. `unserved`: a shared subscription has no member here that may receive the message. */
const Shared = { recorded: 1, unserved: 2 } as const

/**
 * Routes messages of all origins to sessions and other nodes.
 *
 *   retain ─▶ match ─▶ deliver … ─▶ forward ─▶ store: one record with all persistent sessions and queues to other nodes
 */
export class MessageRouter {
  readonly #parts: RouterParts
  // These two are fields because every message reads them.
  /** False: the store keeps nothing. */
  readonly #stores: boolean
  readonly #clustered: boolean
  /** Keeps V8 from removing the prefetch reads as dead code. */
  #prefetched = 0
  #forwardedCopies = 0
  /** `#trace` runs. */
  #isTracing = false
  /** The message that `#routeOnce` routes. */
  #admitted: Message | undefined = undefined
  /** The message that `#routeWithPartitions` routes. */
  #partitioned: Message | undefined = undefined
  readonly #partitionCopies: PartitionCopies

  constructor(parts: RouterParts) {
    this.#partitionCopies = new PartitionCopies(parts)
    this.#parts = parts
    this.#stores = parts.store.hasDisk
    this.#clustered = !parts.cluster.alone
  }

  /** Copies since the start: for recipients here, for other nodes, and for destinations that no node has. */
  get copies(): number {
    return (
      this.#parts.ledger.copies +
      this.#forwardedCopies +
      this.#partitionCopies.forwarded +
      this.#parts.absentDestinations.keptCopies
    )
  }

  /**
   * Routes a message whose record also has the copies for other nodes, so that none of them must confirm it. It must have passed
   * `Admission`, unless it is the broker's own.
   */
  inject(
    message: Message,
    durability: Durability,
    repeatedBy: 'nobody' | 'record' = 'nobody',
    publisher?: PeerSession,
    packetId = 0,
  ): Lsn {
    const lsn = this.route(message, publisher, packetId, durability, repeatedBy)
    assert(typeof lsn === 'number', 'only a publisher that repeats its message waits for other nodes')
    return lsn
  }

  /** Delivers a message that another node has forwarded. See `BrokerSide`. */
  deliverForwarded(forwardedMessage: ForwardedMessage, unserved: (group: string) => void): Lsn {
    const { message, durability, plain, groups, awaited } = forwardedMessage
    const { tree, store, ledger, packetTrace, deadLetters } = this.#parts
    if (message.topic.name.startsWith(partitionPrefix)) {
      const address = wrappedFor(message)
      return address === undefined ? 0 : this.#partitionCopies.deliverForwarded(forwardedMessage, address, unserved)
    }
    if (packetTrace.active && !this.#isTracing) return this.#traceForwarded(forwardedMessage, unserved)
    const copiesBefore = ledger.copies
    const isPersistent = (message.persistent = this.#stores && durability !== 'memory')
    const retains = message.retain && awaited !== true && this.#retain(message, undefined)
    if (message.retain && !retains) this.#noteOutdated(message)
    if (message.retain && awaited !== true) this.#parts.cluster.retained.forwarded(message, retains, plain)
    const match = tree.match(message.topic)
    let recorded = plain && this.#parts.absentDestinations.keepForwarded(message, awaited)
    let enters = recorded
    for (let i = 0; plain && i < match.deliveries.length; i++) {
      const delivery = match.deliveries[i]!
      if (awaited !== undefined && awaited !== awaitsQos0(delivery.subscriber)) continue
      if (!this.#deliver(message, delivery)) continue
      recorded = true
      enters ||= delivery.subscriber instanceof InternalSubscriber
    }
    for (const name of groups) {
      const member = isDestinationKey(name)
        ? this.#parts.absentDestinations.hosted(name)
        : match.groups.find((group) => group.name === name)?.pick(message.topic)
      if (member === undefined) unserved(name)
      else if (this.#deliver(message, member)) {
        recorded = true
        enters ||= member.subscriber instanceof InternalSubscriber
      }
    }
    if (enters) forwardedMessage.enters()
    ledger.topics.of(message.topic).copies += ledger.copies - copiesBefore
    let lsn =
      recorded || (isPersistent && retains) ? store.message(message, isPersistent && retains, 0, 0, durability) : 0
    if (deadLetters.hasNew) lsn = Math.max(lsn, deadLetters.recordNew())
    return isPersistent ? lsn : 0
  }

  /** Delivers a message to a member of a shared subscription that had none on the publisher's node. See `BrokerSide`. */
  deliverToGroup(message: Message, group: string, durability: Durability): Lsn | undefined {
    const { tree, now, store, ledger } = this.#parts
    const member = tree.group(parseFilter(group))?.pick(message.topic)
    if (member === undefined || message.expiresAtMs <= now()) return undefined
    message.persistent = this.#stores && durability !== 'memory'
    ledger.topics.of(message.topic).copies++
    return this.#deliver(message, member) ? store.endMessage(message, durability) : 0
  }

  /** Moves a queued message of an ended session to another member of the shared subscription. False: there is none. */
  redeliver(
    message: Message,
    options: DeliveryOptions | undefined,
    filter: string | undefined,
    from: Session,
  ): boolean {
    const { tree, now, ledger, store, cluster } = this.#parts
    const group = filter === undefined ? (options as Delivery<LocalSubscriber>).group : tree.group(parseFilter(filter))
    // An expired message must not be delivered to another member [MQTT-3.3.2-5].
    if (message.expiresAtMs <= now()) return false
    const next = group?.pick(message.topic, from)
    const durability = this.durabilityOf(message.topic)
    message.persistent = this.#stores && durability !== 'memory'
    const name = filter ?? group?.name
    if (!next && (name === undefined || !cluster.forwarding.move(message, durability, name))) return false
    // `deliver` counts the copy again.
    ledger.copies--
    if (next && this.#deliver(message, next)) store.endMessage(message, durability)
    return true
  }

  /** The durability of the rule for the topic, if there is one. @param otherwise that of the listener */
  durabilityOf(topic: Topic, otherwise = this.#parts.durabilityPolicy.durability): Durability {
    const { rules } = this.#parts.durabilityPolicy
    return rules.none ? otherwise : rules.of(topic, otherwise)
  }

  /**
   * Delivers a message to all matching subscriptions. Rare cases are separate methods, so that V8 can inline this one into
   * `PublishPort`.
   */
  route(
    message: Message,
    publisher: PeerSession | undefined,
    packetId: number,
    durability: Durability,
    repeatedBy: RepeatedBy,
  ): AwaitedStorage {
    const { tree, ledger, cluster, packetTrace, activity, senders, deadLetters, mesh, partitionRoutes } = this.#parts
    if (mesh.isActive && message !== this.#admitted)
      return this.#routeOnce(message, publisher, packetId, durability, repeatedBy)
    if (packetTrace.active && !this.#isTracing)
      return this.#traceRoute(message, publisher, packetId, durability, repeatedBy)
    const targets =
      partitionRoutes.any && message !== this.#partitioned ? partitionRoutes.targetsOf(message) : undefined
    if (targets !== undefined)
      return this.#routeWithPartitions(message, targets, publisher, packetId, durability, repeatedBy)
    if (senders.isActive) senders.setOriginAndBirth(message)
    const account = ledger.topics.of(message.topic)
    const copiesBefore = ledger.copies
    account.published++
    if (activity.active) activity.record(message)
    if (this.#clustered) cluster.forwarding.assignSerial(message)
    const isPersistent = (message.persistent = this.#stores && durability !== 'memory')
    const retains = message.retain && this.#retain(message, publisher)
    let match = tree.match(message.topic)
    if (this.#clustered && match.groups.length > 0) match = this.#withoutFullGroups(match, message, durability)
    const { deliveries, groups } = match
    // QoS 0 messages are not queued, so the queues are not read.
    const prefetches = message.qos > 0 && deliveries.length >= prefetchMinimum
    let recorded = this.#clustered && this.#parts.absentDestinations.keepPublished(message, repeatedBy === 'publisher')
    let copies = groups.length + (recorded ? 1 : 0)
    for (let i = 0; i < deliveries.length; i++) {
      if (prefetches && i % prefetchCount === 0) this.#prefetch(deliveries, i + prefetchCount)
      let delivery = deliveries[i]!
      if (delivery.subscriber === message.publisher) {
        const own = delivery.own
        if (own === undefined) continue
        delivery = own
      }
      copies++
      if (this.#deliver(message, delivery)) recorded = true
    }
    const shared = groups.length > 0 ? this.#share(message, groups) : 0
    if (shared & Shared.recorded) recorded = true
    let wait: RemoteAckCounter | undefined
    if (this.#clustered) {
      const forwarded = cluster.forward(message, durability, match, repeatedBy)
      if (forwarded.recorded) recorded = true
      copies += forwarded.nodes
      this.#forwardedCopies += forwarded.nodes
      wait = forwarded.wait
    }
    if (copies > 0 || message === this.#partitioned) ledger.matched++
    else {
      ledger.unmatched++
      account.unmatched++
    }
    let lsn = 0
    if (isPersistent && (recorded || retains || message.qos === 2))
      lsn = this.record(message, recorded, retains, publisher, packetId, durability)
    else if (recorded) lsn = this.#parts.store.endMessage(message, durability)
    if (shared & Shared.unserved) this.#serveElsewhere(message, groups, durability)
    account.copies += ledger.copies - copiesBefore
    // The acknowledgement also waits for the dead letters that the message has caused.
    if (deadLetters.hasNew) lsn = Math.max(lsn, deadLetters.recordNew())
    return wait === undefined ? lsn : wait.including(lsn)
  }

  /** True: the store's record of the message has begun and must be completed. */
  #deliver(message: Message, delivery: Delivery<LocalSubscriber>): boolean {
    if (message.retain && message.origin.isRetainOnly && !this.#parts.mesh.isForBridge(delivery)) return false
    return delivery.subscriber.deliver(message, delivery, delivery.retainAsPublished && message.retain)
  }

  /** Routes a message, unless another bridge has brought it before. */
  #routeOnce(
    sent: Message,
    publisher: PeerSession | undefined,
    packetId: number,
    durability: Durability,
    repeatedBy: RepeatedBy,
  ): AwaitedStorage {
    const { mesh, store } = this.#parts
    const admitted = mesh.admit(sent)
    if (admitted === undefined) {
      sent.persistent = this.#stores && durability !== 'memory'
      // The first copy may still wait for the disk.
      return sent.persistent ? this.record(sent, false, false, publisher, packetId, durability) || store.sync() : 0
    }
    const outer = this.#admitted
    const hasKey = typeof admitted === 'string'
    const message = (this.#admitted = hasKey ? sent : admitted)
    // A repetition of the message will be dropped, so its copies for other nodes must be stored here.
    const awaited = this.route(message, publisher, packetId, durability, hasKey ? 'record' : repeatedBy)
    this.#admitted = outer
    if (hasKey) mesh.remember(admitted)
    return awaited
  }

  // The closures are in separate methods: otherwise each message would allocate a context for them.
  #traceRoute(
    message: Message,
    publisher: PeerSession | undefined,
    packetId: number,
    durability: Durability,
    repeatedBy: RepeatedBy,
  ): AwaitedStorage {
    const deliver = (): AwaitedStorage => this.route(message, publisher, packetId, durability, repeatedBy)
    return this.#trace(message, message.publisher as PeerSession | undefined, deliver)
  }

  #routeWithPartitions(
    message: Message,
    targets: readonly PartitionTarget[],
    publisher: PeerSession | undefined,
    packetId: number,
    durability: Durability,
    repeatedBy: RepeatedBy,
  ): AwaitedStorage {
    return this.#partitionCopies.route(message, targets, durability, repeatedBy, () => {
      const outer = this.#partitioned
      this.#partitioned = message
      const awaited = this.route(message, publisher, packetId, durability, repeatedBy)
      this.#partitioned = outer
      return awaited
    })
  }

  #traceForwarded(forwardedMessage: ForwardedMessage, unserved: (group: string) => void): Lsn {
    return this.#trace(forwardedMessage.message, undefined, () => this.deliverForwarded(forwardedMessage, unserved))
  }

  /** Runs `deliver`, and records it for operators. */
  #trace<T extends AwaitedStorage>(message: Message, publisher: PeerSession | undefined, deliver: () => T): T {
    const { packetTrace, tree } = this.#parts
    this.#isTracing = true
    try {
      return packetTrace.route(message, publisher, tree.match(message.topic), deliver)
    } finally {
      this.#isTracing = false
    }
  }

  /** Completes the store's record of the message, if a queue, a retained message or a QoS 2 packet id needs one. */
  record(
    message: Message,
    recorded: boolean,
    retains: boolean,
    publisher: PeerSession | undefined,
    packetId: number,
    durability: Durability,
  ): Lsn {
    const owner = message.qos === 2 && publisher?.persistent === true ? publisher.number! : 0
    assert(owner === 0 || packetId > 0, 'a QoS 2 message of a session has a packet id')
    if (!recorded && !retains && owner === 0) return 0
    return this.#parts.store.message(message, retains, owner, owner === 0 ? 0 : packetId, durability)
  }

  /** Leaves out the shared subscriptions whose member here is full while another node has room, so that they are forwarded. */
  #withoutFullGroups(match: Match<LocalSubscriber>, message: Message, durability: Durability): Match<LocalSubscriber> {
    const { cluster, limits } = this.#parts
    const isPersistent = this.#stores && durability !== 'memory'
    let { groups } = match
    for (let i = groups.length - 1; i >= 0 && message.qos > 0; i--) {
      const group = groups[i]!
      const member = cluster.forwarding.sharesWith(group.name) ? group.peek(message.topic) : undefined
      if (member === undefined || member.qos === 0) continue
      const { online, outbox } = member.subscriber as Session
      // A connected member pauses the publisher before it drops messages, and the other nodes may have only offline ones.
      if (online && limits.overflow !== 'reject') continue
      const isFull = outbox?.isFullFor(Math.min(message.qos, member.qos), isPersistent) === true
      if (isFull && cluster.forwarding.hasRoomIn(group.name, durability)) groups = groups.toSpliced(i, 1)
    }
    return groups === match.groups ? match : { ...match, groups }
  }

  /** Delivers to one member of each shared subscription. @returns bits of `Shared` */
  #share(message: Message, groups: Match<LocalSubscriber>['groups']): number {
    let shared = 0
    for (let i = 0; i < groups.length; i++) {
      const delivery = groups[i]!.pick(message.topic)
      if (delivery === undefined) shared |= Shared.unserved
      else if (this.#deliver(message, delivery)) shared |= Shared.recorded
    }
    return shared
  }

  /** Shared subscriptions without a member here that may receive the message: another node may have one. */
  #serveElsewhere(message: Message, groups: Match<LocalSubscriber>['groups'], durability: Durability): void {
    const { ledger, cluster } = this.#parts
    for (const group of groups) {
      if (group.peek(message.topic) !== undefined) continue
      if (this.#clustered && cluster.forwarding.move(message, durability, group.name)) continue
      ledger.copies++
      ledger.lose('not-allowed', { clientId: group.name }, message)
    }
  }

  /**
   * Reads the queues of the next recipients, so that the CPU loads them in parallel. For thousands of offline sessions this saves a
   * third of the time.
   */
  #prefetch(deliveries: readonly Delivery<LocalSubscriber>[], from: number): void {
    const end = Math.min(from + prefetchCount, deliveries.length)
    for (let i = from; i < end; i++) this.#prefetched = (this.#prefetched + deliveries[i]!.subscriber.prefetch()) | 0
  }

  /** A bridge may have sent the newer message already. One of the same node would follow this one. */
  #noteOutdated(message: Message): void {
    const { retained, senders } = this.#parts
    const { topic, stamp } = message
    const current = senders.areNeeded ? retained.stampOf(topic.name) : undefined
    if (stamp && current && current.node !== stamp.node && !retained.admits(topic.name, stamp))
      message.origin = { ...message.origin, isOutdated: true }
  }

  /** False: not retained, because there is no room or another node has a newer message for the topic. */
  #retain(message: Message, publisher: PeerSession | undefined): boolean {
    const { retained, ledger, cluster } = this.#parts
    if (this.#clustered && !cluster.retained.retains(message)) return false
    // An empty payload removes the retained message [MQTT-3.3.1-6, -7].
    if (message.payloadLength === 0) return retained.clear(message.topic, message.stamp)
    // Messages of other nodes and of the host program have no publisher here. The other node has checked the tenant's limits.
    const tenant = (message.publisher as PeerSession | undefined)?.tenant
    if (retained.set(message, tenant?.limits.retained)) return true
    if (tenant) tenant.refused++
    message.stamp = undefined
    if (this.#parts.senders.areNeeded) message.origin = { ...message.origin, isUnretained: true }
    ledger.notRetained++
    ledger.listener?.('retained-full', publisher?.clientId ?? '', message)
    return false
  }

  /**
   * Why a message cannot be stored for all its recipients: the disk is full, a queue is full and rejects messages or does not
   * exist yet, or too many wait for another node.
   * @param isPublished false: only to explain, without a log line and without asking the cluster, which counts refusals
   */
  refusal(
    message: Message,
    publisher: PeerSession | undefined,
    durability: Durability,
    isPublished = true,
    ignoresShares = false,
  ): Refusal | undefined {
    const { partitionRoutes } = this.#parts
    let why = this.#refusalByTopic(message, publisher, durability, isPublished, ignoresShares)
    if (partitionRoutes.any)
      for (const target of partitionRoutes.targetsOf(message) ?? [])
        why ??= this.#refusalByTopic(wrap(message, target), publisher, durability, isPublished, ignoresShares)
    return why
  }

  #refusalByTopic(
    message: Message,
    publisher: PeerSession | undefined,
    durability: Durability,
    isPublished: boolean,
    ignoresShares: boolean,
  ): Refusal | undefined {
    const { tree, store, cluster, limits, warnings, fullQueues, retained } = this.#parts
    if (fullQueues.any) this.#parts.senders.setOrigin(message, publisher)
    const queue =
      fullQueues.any && message.qos > 0
        ? fullQueues.matching(message.topic.name, message.origin, ignoresShares)
        : undefined
    if (queue !== undefined) return noRoom(`${queue} is full`, remedies.destinationFull)
    if (message.bytes > fullQueues.rooms.smallBytes && message.qos > 0 && !ignoresShares) {
      this.#parts.senders.setOrigin(message, publisher)
      const lack = fullQueues.rooms.refusal(message, publisher === undefined, fullQueues.reservations.ahead)
      if (lack !== undefined) return noRoom(lack, remedies.destinationFull)
    }
    const absence = this.#clustered ? this.#parts.absentDestinations.refusal(message, isPublished) : undefined
    if (absence !== undefined) return this.#clusterRefusal(absence, remedies.nodeUnreachable)
    const share =
      message.retain && message.qos > 0
        ? retained.shareRefusal(message, publisher?.owner, isPublished, publisher?.tenant?.limits.retained)
        : undefined
    if (share !== undefined) return noRoom(share)
    let match = tree.match(message.topic)
    if (this.#clustered && match.groups.length > 0) match = this.#withoutFullGroups(match, message, durability)
    const why = this.#clustered && isPublished ? cluster.forwarding.refusal(message, durability, match) : undefined
    if (why !== undefined) return this.#clusterRefusal(why, remedies.nodeQueueFull)
    if (!store.full && limits.overflow !== 'reject') return undefined
    const needsDisk = store.full && durability !== 'memory'
    if (needsDisk && (message.retain || (message.qos === 2 && publisher?.persistent))) {
      const deletes = message.retain && message.payloadLength === 0 && retained.get(message.topic.name) !== undefined
      if (!deletes || !takesDeletions(store)) return fullStore(store)
    }
    const { deliveries, groups } = match
    const refusedBy = ({ subscriber, qos }: Match<LocalSubscriber>['deliveries'][number]): Refusal | undefined => {
      const copyQos = Math.min(message.qos, qos)
      // QoS 2 messages are stored whatever their durability: see `Outbox.push`.
      if ((needsDisk ? copyQos > 0 : store.full && copyQos === 2) && subscriber.persistent) return fullStore(store)
      if (!subscriber.rejectsOverflow(copyQos, this.#stores && durability !== 'memory')) return undefined
      if (isPublished) warnings.queueFull(subscriber.clientId, message)
      return subscriberFull
    }
    for (const delivery of deliveries) {
      const own = delivery.subscriber === (publisher as object | undefined) ? delivery.own : delivery
      const why = own && refusedBy(own)
      if (why !== undefined) return why
    }
    for (const group of groups) {
      const member = group.peek(message.topic)
      const why = member && refusedBy(member)
      if (why !== undefined) return why
    }
    return undefined
  }

  /** Messages for other nodes wait in the store, so a full store is the first thing to repair. */
  #clusterRefusal(why: string, remedy: string): Refusal {
    const { store } = this.#parts
    return noRoom(why, store.full ? fullStore(store).facts?.remedy : remedy)
  }
}

const subscriberFull = noRoom('the queue of a subscriber is full', remedies.subscriberFull)

/** Fewer recipients are not worth a prefetch. */
const prefetchMinimum = 64
const prefetchCount = 16
