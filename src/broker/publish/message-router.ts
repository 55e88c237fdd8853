import type { BrokerServices } from '../../clients/broker-services.ts'
import type { ForwardedMessage, Handling, RemoteAckCounter } from '../../coordination/port/cluster-port.ts'
import type { ClientSession } from '../../clients/connections/client.ts'
import { isDestinationKey, partitionPrefix } from '../../destinations/address.ts'
import type { FurtherCopy } from '../../destinations/bindings/further-copies.ts'
import type { DeadLetters } from '../../destinations/dead-letters.ts'
import { wrappedFor } from '../../destinations/partitions/envelope.ts'
import type { PartitionTarget } from '../../destinations/partitions/routes.ts'
import type { Message } from '../../base/message/message.ts'
import { amqpFactsOf, commandPart, publisherFactsIn } from '../../base/message/origin.ts'
import { assert } from '../../base/message/reason.ts'
import type { Stamp } from '../../base/message/stamp.ts'
import { parseFilter, type Topic } from '../../base/message/topic.ts'
import { deleteOutdated } from '../../retain/outdated.ts'
import type { Delivery, Match } from '../../routing/delivery.ts'
import { isAvailable } from '../../routing/shared.ts'
import { noRank } from '../../routing/shared-strategy.ts'
import { InternalSubscriber, type LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { DeliveryOptions } from '../../sessions/outbox-context.ts'
import { CatchUpBudget, type FeedTotals } from '../../sessions/held-traffic.ts'
import { Session } from '../../sessions/session.ts'
import { type Durability, type Lsn, recordDurability } from '../../store/port.ts'
import { handlings } from './admission/ingresses.ts'
import { type CapacityParts, identifyForGroups, withoutFullGroups } from './capacity.ts'
import type { BridgeMesh } from './deduplication/bridge-mesh.ts'
import { type LocalDelivery, Outcome } from './local-delivery.ts'
import { memberWithLostRule } from './lost-rule.ts'
import { PartitionCopies } from './partition-copies.ts'
import type { Publisher } from '../../base/message/publisher.ts'

export interface RouterParts
  extends
    CapacityParts,
    Pick<
      BrokerServices,
      | 'now'
      | 'durabilityPolicy'
      | 'topics'
      | 'ledger'
      | 'packetTrace'
      | 'activity'
      | 'clientObserver'
      | 'commandOrdering'
    > {
  readonly deadLetters: DeadLetters
  readonly mesh: BridgeMesh
}

/** What the receipt of a message waits for: its record, 0 if it has none, or other nodes together with the record. */
export type AwaitedStorage = Lsn | RemoteAckCounter

const { matched, recorded, entered, unserved, further } = Outcome

/**
 * Routes a message to its recipients, in these stages:
 *
 *   stage          what it does                                                   local   forwarded
 *   deduplicate    drops what another bridge has brought before                   yes
 *   copy           adds the copies for further routing keys and for hashes        yes
 *   partition      selects one partition of each partitioned queue or stream      yes
 *   identify       sets the origin and the serial number, and lists the topic     yes
 *   retain         replaces the retained message of the topic                     yes     yes
 *   deliver        gives copies to the recipients on this node                    yes     yes
 *   forward        gives copies to other nodes                                    yes
 *   record         completes one record with all copies that must be stored       yes     yes
 *   account        counts the copies, and records the dead letters                yes     yes
 *
 * A stage that is not configured costs one test of a field. The methods that each message runs have no closures, because V8 would
 * allocate a context for them in each call.
 */
export class MessageRouter {
  readonly #parts: RouterParts
  readonly #delivery: LocalDelivery
  readonly #partitionCopies: PartitionCopies
  // These are fields because every message reads them.
  /** False: the store keeps nothing. */
  readonly #stores: boolean
  readonly #clustered: boolean
  readonly #feedTotals: FeedTotals
  readonly #catchUpBudget = new CatchUpBudget()
  /** The record of the last `deleteOutdated`, for which the receipt of its message waits. */
  #outdatedLsn: Lsn = 0

  constructor(parts: RouterParts, delivery: LocalDelivery) {
    this.#parts = parts
    this.#delivery = delivery
    this.#partitionCopies = new PartitionCopies(parts, delivery)
    this.#stores = parts.store.hasDisk
    this.#clustered = !parts.cluster.alone
    this.#feedTotals = parts.sessions.feedTotals
  }

  /** The durability of the rule for the topic, if there is one. @param otherwise that of the listener */
  durabilityOf(topic: Topic, otherwise = this.#parts.durabilityPolicy.durability): Durability {
    const { rules } = this.#parts.durabilityPolicy
    return rules.none ? otherwise : rules.of(topic, otherwise)
  }

  // ── Messages that are published on this node ───────────────────────────────────────────────────────────────────

  /**
   * Routes a message whose record also has the copies for other nodes, so that none of them must confirm it. It must have passed
   * `Admission`, unless it is the broker's own.
   */
  inject(
    message: Message,
    durability: Durability,
    handling: Handling = handlings.unrepeated,
    publisher?: ClientSession,
    packetId = 0,
  ): Lsn {
    const lsn = this.route(message, publisher, packetId, durability, handling)
    assert(typeof lsn === 'number', 'only a publisher that repeats its message waits for other nodes')
    return lsn
  }

  /** Routes a message that has passed `Admission` and `Capacity`. @param packetId is stored with a QoS 2 message of `publisher` */
  route(
    message: Message,
    publisher: ClientSession | undefined,
    packetId: number,
    durability: Durability,
    handling: Handling,
  ): AwaitedStorage {
    const { mesh, packetTrace, partitionRoutes, furtherCopies } = this.#parts

    // Deduplicate.
    let meshKey: string | undefined
    if (mesh.isActive) {
      const admitted = mesh.admit(message)
      if (admitted === undefined) return this.#recordDuplicate(message, publisher, packetId, durability)
      if (typeof admitted === 'string') {
        meshKey = admitted
        // A repetition of the message will be dropped, so its copies for other nodes must be stored here.
        handling = { ...handling, repeatedBy: 'record' }
      } else message = admitted
    }
    if (this.#feedTotals.sessions > 0) this.#prepareSubscribers(message)
    const endTrace = packetTrace.active ? this.#beginTrace(message, message.publisher) : undefined

    // Copy and partition, and then run the other stages.
    const copies = furtherCopies.of(message)
    let awaited: AwaitedStorage
    if (copies.length > 0) awaited = this.#routeWithCopies(message, publisher, packetId, durability, handling, copies)
    else {
      const targets = partitionRoutes.any ? partitionRoutes.targetsOf(message) : undefined
      awaited =
        targets === undefined
          ? this.#routeByTopic(message, publisher, packetId, durability, handling, 0)
          : this.#routeWithPartitions(message, publisher, packetId, durability, handling, 0, targets)
    }

    endTrace?.()
    if (meshKey !== undefined) mesh.remember(meshKey)
    return awaited
  }

  /** The stages from "identify" on. @param outcome `matched` if partitions or copies have recipients, or `further` */
  #routeByTopic(
    message: Message,
    publisher: ClientSession | undefined,
    packetId: number,
    durability: Durability,
    handling: Handling,
    outcome: Outcome,
  ): AwaitedStorage {
    const parts = this.#parts
    const { tree, ledger, publisherOrigins, deadLetters, activity, clientObserver, commandOrdering } = parts
    const delivery = this.#delivery
    const clustered = this.#clustered

    // Identify.
    if (publisherOrigins.isActive) publisherOrigins.setOriginAndBirth(message)
    const isFurther = (outcome & further) !== 0
    if (!isFurther) {
      // Before the next stage, in which a deletion removes the topic from this list again.
      if (activity.active) activity.record(message)
      if (clientObserver?.readsMessages === true) clientObserver.published(publisher?.connection, message)
    }
    if (commandOrdering !== undefined) this.#followCommands(message, commandOrdering.commandMsOf(message))
    if (clustered) parts.cluster.forwarding.assignSerial(message)
    const isPersistent = (message.persistent = this.#persists(durability))
    // Read only now, because a Sparkplug birth may have published other messages.
    const copiesBefore = ledger.copies

    // Retain.
    const retains =
      message.retain &&
      (message.qos === 0 && isPersistent && publisher !== undefined && parts.store.full
        ? this.#retainOnFullDisk(message, publisher, durability)
        : this.#retain(message, publisher, durability))

    // Deliver.
    let match = isFurther ? parts.furtherCopies.matchOf(message) : tree.match(message.topic)
    if (
      publisherOrigins.hasDestinations &&
      !publisherOrigins.areNeeded &&
      this.#mayReachDestination(message.topic, match)
    )
      publisherOrigins.setOriginForDestination(message)
    if (tree.hashesClients) identifyForGroups(parts, match, message)
    if (clustered) {
      if (match.groups.length > 0) match = withoutFullGroups(parts, match, message, durability)
      if (parts.absentDestinations.keepPublished(message, handling.repeatedBy === 'publisher'))
        outcome |= matched | recorded
    }
    outcome |= delivery.toSubscriptions(message, match.deliveries, undefined, handling.skipsFullQueues)
    if (match.groups.length > 0) outcome |= delivery.toGroups(message, match.groups, handling.skipsFullQueues)

    // Forward.
    let wait: RemoteAckCounter | undefined
    if (clustered) {
      const sent = parts.cluster.forward(message, durability, match, handling)
      if (sent.nodes > 0) outcome |= matched
      if (sent.recorded) outcome |= recorded
      ledger.copiesElsewhere += sent.nodes
      wait = sent.wait
    }

    // Record.
    const isRecorded = (outcome & recorded) !== 0
    let lsn = 0
    if (isPersistent || isRecorded)
      lsn = this.record(
        message,
        isRecorded,
        isPersistent && retains,
        isPersistent ? publisher : undefined,
        packetId,
        durability,
      )
    if (message.retain && !retains) lsn = Math.max(lsn, this.#outdatedLsn)
    if (outcome & unserved) this.#serveElsewhere(message, match.groups, durability)

    // Account.
    if (isFurther) delivery.countCopies(message, copiesBefore)
    else delivery.countPublished(message, outcome, copiesBefore)
    if (deadLetters.hasNew) lsn = this.#recordDeadLetters(lsn)
    return wait === undefined ? lsn : wait.including(lsn)
  }

  /** Other nodes announce a queue as they announce a persistent session. */
  #mayReachDestination(topic: Topic, { deliveries }: Match<LocalSubscriber>): boolean {
    for (let i = 0; i < deliveries.length; i++) if (deliveries[i]!.subscriber instanceof InternalSubscriber) return true
    return this.#clustered && this.#parts.cluster.forwarding.subscriptions.hasPersistent(topic)
  }

  /** Stores the record of the message and those of its further copies atomically. */
  #routeWithCopies(
    message: Message,
    publisher: ClientSession | undefined,
    packetId: number,
    durability: Durability,
    handling: Handling,
    copies: readonly FurtherCopy[],
  ): AwaitedStorage {
    const { furtherCopies, partitionRoutes, publisherOrigins, store } = this.#parts
    const outcome = copies.some(({ addresses }) => addresses.length > 0) ? matched : 0
    // An MQTT message gets its publisher only while it has no other origin.
    publisherOrigins.setOriginForDestination(message)
    const facts = publisherFactsIn(message.origin)
    furtherCopies.exclude(message, copies)
    return store.atomically(() => {
      const own = partitionRoutes.targetsOf(message) ?? []
      let awaited = this.#routeWithPartitions(message, publisher, packetId, durability, handling, outcome, own)
      for (const { message: copy, addresses } of copies) {
        const targets = partitionRoutes.targetsOf(copy)?.filter(({ base }) => addresses.includes(base)) ?? []
        copy.origin = { ...copy.origin, ...facts }
        // A receipt waits for one counter, so the copies after it are stored here.
        const by: Handling = typeof awaited === 'number' ? handling : { ...handling, repeatedBy: 'nobody' }
        awaited = both(awaited, this.#routeWithPartitions(copy, undefined, 0, durability, by, further, targets))
      }
      return awaited
    })
  }

  /** Stores the record of the message and those of its copies for partitions atomically. */
  #routeWithPartitions(
    message: Message,
    publisher: ClientSession | undefined,
    packetId: number,
    durability: Durability,
    handling: Handling,
    outcome: Outcome,
    targets: readonly PartitionTarget[],
  ): AwaitedStorage {
    if (targets.length === 0) return this.#routeByTopic(message, publisher, packetId, durability, handling, outcome)
    this.#partitionCopies.addToOrigin(message, targets)
    return this.#parts.store.atomically(() => {
      const awaited = this.#routeByTopic(message, publisher, packetId, durability, handling, outcome | matched)
      return this.#partitionCopies.route(message, targets, durability, handling, awaited)
    })
  }

  /** A duplicate is not routed, but its receipt waits for the first copy, which may not be on the disk yet. */
  #recordDuplicate(
    message: Message,
    publisher: ClientSession | undefined,
    packetId: number,
    durability: Durability,
  ): Lsn {
    message.persistent = this.#persists(durability)
    if (!message.persistent) return 0
    return this.record(message, false, false, publisher, packetId, durability) || this.#parts.store.sync()
  }

  /** Shared subscriptions without a member here that may receive the message: another node may have one. */
  #serveElsewhere(message: Message, groups: Match<LocalSubscriber>['groups'], durability: Durability): void {
    const { ledger, cluster } = this.#parts
    for (const group of groups) {
      if (group.peek(message.topic) !== undefined) continue
      if (this.#clustered && cluster.forwarding.move(message, durability, group.name)) continue
      const member = message.qos > 0 ? memberWithLostRule(group.deliveries, message) : undefined
      if (member !== undefined) member.discardDenied(message)
      else {
        ledger.copies++
        ledger.withhold({ clientId: group.name }, message)
      }
    }
  }

  // ── Messages from other nodes ──────────────────────────────────────────────────────────────────────────────────

  /** Delivers a message that another node has forwarded. See `BrokerSide`. */
  deliverForwarded(forwarded: ForwardedMessage, onUnserved: (group: string) => void): Lsn {
    const { message, durability, plain, groups, awaited } = forwarded
    const { tree, ledger, packetTrace, absentDestinations, deadLetters, commandOrdering } = this.#parts
    if (message.topic.name.startsWith(partitionPrefix)) {
      const address = wrappedFor(message)
      return address === undefined ? 0 : this.#partitionCopies.deliverForwarded(forwarded, address, onUnserved)
    }
    if (plain && this.#feedTotals.sessions > 0) this.#prepareSubscribers(message)
    const endTrace = packetTrace.active ? this.#beginTrace(message, undefined) : undefined
    const copiesBefore = ledger.copies
    const isPersistent = (message.persistent = this.#persists(durability))

    // Identify. The first node may not know the commands yet.
    if (commandOrdering !== undefined && message.origin.command === undefined)
      this.#followCommands(message, commandOrdering.commandMsOf(message))

    // Retain.
    const retains = message.retain && this.#retainForwarded(forwarded)
    if (!message.retain && plain) this.#parts.cluster.retained.forwardedUnretained(message)

    // Deliver.
    const isFurther = amqpFactsOf(message.origin).earlierTopics.length > 0
    const match = isFurther ? this.#parts.furtherCopies.matchOf(message) : tree.match(message.topic)
    let outcome = 0
    if (plain) {
      if (absentDestinations.keepForwarded(message, awaited)) outcome |= recorded | entered
      outcome |= this.#delivery.toSubscriptions(message, match.deliveries, forwarded, false)
    }
    for (const name of groups) {
      const member = this.#memberOf(name, match, forwarded)
      if (member === undefined) onUnserved(name)
      else {
        if ((outcome & recorded) === 0) this.#prepareMember(message, member)
        outcome |= this.#delivery.toRecipient(message, member, forwarded, false)
      }
    }

    // Record.
    if (outcome & entered) forwarded.enters()
    let lsn = this.record(message, (outcome & recorded) !== 0, isPersistent && retains, undefined, 0, durability)
    if (message.retain && !retains) lsn = Math.max(lsn, this.#outdatedLsn)

    // Account.
    this.#delivery.countCopies(message, copiesBefore)
    if (deadLetters.hasNew) lsn = this.#recordDeadLetters(lsn)
    endTrace?.()
    return isPersistent ? lsn : 0
  }

  /** Of the two copies of a QoS 0 message, that for outputs and streams is not retained. */
  #retainForwarded({ message, plain, awaited, durability }: ForwardedMessage): boolean {
    const retains = awaited !== true && this.#retain(message, undefined, durability)
    if (!retains) this.#checkOutdated(message)
    if (awaited !== true) this.#parts.cluster.retained.forwarded(message, retains, plain)
    return retains
  }

  /** Tells outputs that a newer retained message exists, which a bridge may have sent. A newer one of the same node would follow. */
  #checkOutdated(message: Message): void {
    const { retained, publisherOrigins } = this.#parts
    const { topic, stamp } = message
    const current = publisherOrigins.areNeeded ? retained.stampOf(topic.name) : undefined
    if (stamp && current && current.node !== stamp.node && !retained.admits(topic.name, stamp))
      message.origin = { ...message.origin, isOutdated: true }
  }

  /** The recipient that another node has named: a member of a shared subscription, or a queue or stream. */
  #memberOf(
    name: string,
    { groups }: Match<LocalSubscriber>,
    { message, durability }: ForwardedMessage,
  ): Delivery<LocalSubscriber> | undefined {
    if (isDestinationKey(name)) return this.#parts.absentDestinations.hosted(name)
    for (const group of groups) {
      if (group.name !== name) continue
      const member = group.pickFor(message, message.persistent)
      if (group.strategy === 'balanced' || member === undefined || message.qos === 0) return member
      // The sender may not know yet that the queue is full. It gives a returned message to the next member.
      const isReturned =
        !isAvailable(member, message, message.persistent) &&
        this.#parts.cluster.forwarding.hasCapacityIn(name, durability, true)
      return isReturned ? undefined : member
    }
    return undefined
  }

  // ── Stages of both ─────────────────────────────────────────────────────────────────────────────────────────────

  /** Subscribers may have to queue retained messages first. Those need their own records, so no record may be open yet. */
  #prepareSubscribers(message: Message): void {
    const { deliveries } = this.#parts.tree.match(message.topic)
    const budget = this.#catchUpBudget.refill()
    for (let i = 0; i < deliveries.length; i++) {
      const { subscriber, own } = deliveries[i]!
      const delivery = subscriber === message.publisher ? own : deliveries[i]
      if (delivery !== undefined && subscriber instanceof Session)
        subscriber.retainedFeeds?.prepareFor(message, delivery, budget)
    }
  }

  /** The message keeps its order with the open commands wherever it is stored or sent. */
  #followCommands(message: Message, commandMs: number): void {
    if (commandMs === 0) return
    // An MQTT message gets its publisher only while it has no other origin.
    if (message.firstNode === undefined) this.#parts.publisherOrigins.setOriginForDestination(message)
    message.origin = { ...message.origin, command: commandPart(commandMs) }
  }

  /** False: not retained, because a limit is reached or another node has a newer message for the topic. */
  #retain(message: Message, publisher: ClientSession | undefined, durability: Durability): boolean {
    const { retained, cluster } = this.#parts
    if (this.#clustered && !cluster.retained.retains(message)) return false
    const isForwarded = message.firstNode !== undefined
    if (isForwarded && message.origin.isUnretained) {
      this.#outdatedLsn = deleteOutdated(this.#parts, message, message.stamp, durability)
      return false
    }
    // An empty payload removes the retained message [MQTT-3.3.1-6, -7].
    if (message.payloadLength === 0) return this.#clearRetained(message)
    // A retained message keeps its stamp, but not its origin.
    const { command } = message.origin
    if (command !== undefined && !this.#clustered) message.stamp = { ms: command.latestMs, count: 0, node: '' }
    // Messages of other nodes and of the host program have no publisher here. The other node has checked the tenant's limits.
    const tenant = message.publisher?.tenant
    const lacksRoom =
      message.publisher !== undefined && this.#parts.sessions.clusterRoom.lacksRoomFor(message, retained)
    if (!lacksRoom && retained.set(message, tenant?.limits.retained)) return true
    if (tenant) tenant.refused++
    // With its stamp, the message deletes the outdated value on the other nodes too.
    const isOutdating = retained.serialOf(message.topic.name) !== undefined
    const stamp = isOutdating && this.#clustered && !isForwarded ? message.stamp : undefined
    this.#reportUnretained(message, publisher, stamp)
    if (isOutdating) this.#outdatedLsn = deleteOutdated(this.#parts, message, stamp, durability)
    return false
  }

  /**
   * The topic may be empty only because of an earlier deletion that is not on disk yet, so an acknowledged deletion always gets a record.
   * A full disk keeps its reserve for deletions that free space.
   * @returns true if the deletion needs a record
   */
  #clearRetained({ topic, stamp, qos }: Message): boolean {
    const { retained, store } = this.#parts
    return retained.clear(topic, stamp) || (qos > 0 && !store.full)
  }

  /**
   * For the QoS 0 message of a client. As at the limit of retained messages, a new topic is not retained, but an existing message is
   * replaced, because it would be outdated. A replacement gets no record: records would use up the reserve, and then the memory.
   * @returns true if the change needs a record, which is the case only for a deletion
   */
  #retainOnFullDisk(message: Message, publisher: ClientSession, durability: Durability): boolean {
    const { retained, store } = this.#parts
    const { name } = message.topic
    const isKnown = retained.peek(name) !== undefined
    if (message.payloadLength === 0) return isKnown && this.#retain(message, publisher, durability)
    if (!isKnown) this.#reportUnretained(message, publisher)
    else if (this.#retain(message, publisher, durability)) store.retainedChanged(name)
    return false
  }

  #reportUnretained(message: Message, publisher: ClientSession | undefined, stamp?: Stamp): void {
    const { ledger, publisherOrigins } = this.#parts
    message.stamp = stamp
    // An MQTT message gets its publisher only while it has no other origin.
    if (stamp !== undefined) publisherOrigins.setOriginForDestination(message)
    if (stamp !== undefined || publisherOrigins.areNeeded) message.origin = { ...message.origin, isUnretained: true }
    ledger.notRetained++
    ledger.listener?.('retained-full', publisher?.clientId ?? '', message)
  }

  /** Completes the store's record of the message, if a queue, a retained message or a QoS 2 packet id needs one. */
  record(
    message: Message,
    isRecorded: boolean,
    retains: boolean,
    publisher: ClientSession | undefined,
    packetId: number,
    durability: Durability,
  ): Lsn {
    const owner = message.qos === 2 && publisher?.persistent === true ? publisher.number! : 0
    assert(owner === 0 || packetId > 0, 'a QoS 2 message of a session has a packet id')
    if (!isRecorded && !retains && owner === 0) return 0
    return this.#parts.store.message(
      message,
      retains,
      owner,
      owner === 0 ? 0 : packetId,
      recordDurability(message, durability),
    )
  }

  /** The receipt of a message also waits for the dead letters that it has caused. */
  #recordDeadLetters(lsn: Lsn): Lsn {
    return Math.max(lsn, this.#parts.deadLetters.recordNew())
  }

  #beginTrace(message: Message, publisher: Publisher | undefined): () => void {
    const { packetTrace, tree } = this.#parts
    return packetTrace.beginRoute(message, publisher, tree.match(message.topic))
  }

  #persists(durability: Durability): boolean {
    return this.#stores && durability !== 'memory'
  }

  // ── Single copies for shared subscriptions ─────────────────────────────────────────────────────────────────────

  /** Delivers a message to a member of a shared subscription that had none on the publisher's node. See `BrokerSide`. */
  deliverToGroup(message: Message, name: string, durability: Durability, rankElsewhere = noRank): Lsn | undefined {
    const { tree, now } = this.#parts
    const group = tree.group(parseFilter(name))
    const isPersistent = this.#persists(durability)
    if (group === undefined || (rankElsewhere !== noRank && rankElsewhere > group.rankFor(message, isPersistent)))
      return undefined
    const member = group.pickFor(message, isPersistent)
    if (member === undefined || message.expiresAtMs <= now()) return undefined
    message.persistent = isPersistent
    this.#prepareMember(message, member)
    return this.#delivery.inOwnRecord(message, member, durability)
  }

  /** A member with a clean session needs a record of its own before it can store a backlog, so no record may be open yet. */
  #prepareMember({ origin, persistent }: Message, { subscriber, qos }: Delivery<LocalSubscriber>): void {
    if (origin.isBacklog && persistent && qos > 0 && subscriber instanceof Session)
      this.#parts.sessions.recordForBacklog(subscriber)
  }

  /** Gives a member a message from the queue of an offline one. The limits do not apply, because the message must not be lost. */
  deliverMoved(message: Message, member: Delivery<Session>, durability: Durability): void {
    const retain = message.retain && member.retainAsPublished
    this.#prepareMember(message, member)
    if (member.subscriber.deliverUnfiltered(message, member, retain, false))
      this.#parts.store.endMessage(message, durability)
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
    const durability = this.durabilityOf(message.topic)
    message.persistent = this.#persists(durability)
    if (from.persistent) message.origin = { ...message.origin, isBacklog: true }
    const isElsewhere =
      group !== undefined &&
      group.strategy !== 'balanced' &&
      cluster.forwarding.rankIn(group.name, message, durability) > group.rankFor(message, message.persistent, from)
    const next = isElsewhere ? undefined : group?.pickFor(message, message.persistent, from)
    // As a dead letter, it can still be replayed for a member that acknowledges it.
    if (next?.qos === 0 && from.persistent) return false
    const name = filter ?? group?.name
    if (!next && (name === undefined || !cluster.forwarding.move(message, durability, name))) return false
    // The new recipient counts the copy again.
    ledger.copies--
    if (next) this.#prepareMember(message, next)
    if (next && this.#delivery.toRecipient(message, next, undefined, false) & recorded)
      store.endMessage(message, durability)
    return true
  }
}

function both(first: AwaitedStorage, second: AwaitedStorage): AwaitedStorage {
  if (typeof first === 'number') return typeof second === 'number' ? Math.max(first, second) : second.including(first)
  assert(typeof second === 'number', 'a receipt waits for one counter')
  return first.including(second)
}
