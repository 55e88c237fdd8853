import type { BrokerServices } from '../../clients/broker-services.ts'
import type { ClientSession } from '../../clients/connections/client.ts'
import { retainedLimitKey } from '../../clients/limits/retained-limit.ts'
import type { AbsentDestinations } from '../../destinations/absent-destinations.ts'
import type { FurtherCopies } from '../../destinations/bindings/further-copies.ts'
import { Fullness, type FullQueues } from '../../destinations/full-queues.ts'
import { wrap } from '../../destinations/partitions/envelope.ts'
import type { PartitionRoutes } from '../../destinations/partitions/routes.ts'
import type { Message } from '../../base/message/message.ts'
import type { Refusal } from '../../base/message/reason.ts'
import { noCapacity, raiseLimit, remedies } from '../../base/message/remedies.ts'
import type { Match } from '../../routing/delivery.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { Session } from '../../sessions/session.ts'
import { type Durability, fullStore, skipsWaiting, takesDeletions } from '../../store/port.ts'

export interface CapacityParts extends Pick<
  BrokerServices,
  | 'store'
  | 'cluster'
  | 'ledger'
  | 'limits'
  | 'sessions'
  | 'tree'
  | 'retained'
  | 'warnings'
  | 'publisherOrigins'
  | 'memory'
  | 'tenants'
> {
  readonly fullQueues: FullQueues
  readonly partitionRoutes: PartitionRoutes
  readonly furtherCopies: FurtherCopies
  readonly absentDestinations: AbsentDestinations
}

const subscriberFull = noCapacity('a subscriber queue is full', remedies.subscriberFull)

/** Decides before a message is routed whether all of its recipients can take it, because routing cannot be undone. */
export class Capacity {
  readonly #parts: CapacityParts
  readonly #clustered: boolean

  constructor(parts: CapacityParts) {
    this.#parts = parts
    this.#clustered = !parts.cluster.alone
  }

  /**
   * Why a message cannot be stored for all its recipients: the disk is full, a queue is full and rejects messages or does not
   * exist yet, or too many wait for another node.
   * @param isPublished false: only to explain, without a log line and without asking the cluster, which counts refusals
   */
  refusal(
    message: Message,
    publisher: ClientSession | undefined,
    durability: Durability,
    isPublished = true,
    ignoresShares = false,
  ): Refusal | undefined {
    let why = this.#refusalWithPartitions(message, publisher, durability, isPublished, ignoresShares)
    const copies = this.#parts.furtherCopies.of(message)
    for (let i = 0; i < copies.length; i++)
      why ??= this.#refusalWithPartitions(copies[i]!.message, publisher, durability, isPublished, ignoresShares)
    return why
  }

  #refusalWithPartitions(
    message: Message,
    publisher: ClientSession | undefined,
    durability: Durability,
    isPublished: boolean,
    ignoresShares: boolean,
  ): Refusal | undefined {
    const { partitionRoutes } = this.#parts
    let why = this.#refusalByTopic(message, publisher, durability, isPublished, ignoresShares)
    const targets = partitionRoutes.any ? partitionRoutes.targetsOf(message) : undefined
    if (targets !== undefined)
      for (const target of targets)
        why ??= this.#refusalByTopic(wrap(message, target), publisher, durability, isPublished, ignoresShares)
    return why
  }

  #refusalByTopic(
    message: Message,
    publisher: ClientSession | undefined,
    durability: Durability,
    isPublished: boolean,
    ignoresShares: boolean,
  ): Refusal | undefined {
    const { tree, store, cluster, limits, warnings, fullQueues, retained } = this.#parts
    if (fullQueues.any) this.#parts.publisherOrigins.setOrigin(message, publisher)
    const queue =
      fullQueues.any && message.qos > 0
        ? (fullQueues.matching(message.topic, message.origin, ignoresShares) ?? fullQueues.boundTo(message))
        : undefined
    if (queue !== undefined) {
      const lacksSpace = fullQueues.fullnessOf(queue) === Fullness.space
      return noCapacity(`${queue} is full`, lacksSpace ? remedies.destinationSpace : remedies.destinationFull)
    }
    if (message.bytes > fullQueues.smallBytes && message.qos > 0 && !ignoresShares) {
      this.#parts.publisherOrigins.setOrigin(message, publisher)
      const lack = fullQueues.shareRefusal(message, publisher === undefined, fullQueues.reservations.ahead)
      if (lack !== undefined) return noCapacity(lack, remedies.destinationFull)
    }
    const absence = this.#clustered ? this.#parts.absentDestinations.refusal(message, isPublished) : undefined
    if (absence !== undefined) return this.#clusterRefusal(absence, remedies.destinationAbsent)
    const unretained = message.retain && message.qos > 0 && this.#retainRefusal(message, publisher, isPublished)
    if (unretained) return unretained
    let match = tree.match(message.topic)
    if (tree.hashesClients) identifyForGroups(this.#parts, match, message)
    if (this.#clustered && match.groups.length > 0) match = withoutFullGroups(this.#parts, match, message, durability)
    const why = this.#clustered && isPublished ? cluster.forwarding.refusal(message, durability, match) : undefined
    if (why !== undefined) return this.#clusterRefusal(why, remedies.nodeQueueFull)
    if (!store.full && limits.overflow !== 'reject') return undefined
    const needsDisk = store.full && durability !== 'memory'
    // A client does not learn of a refusal with QoS 0, so the router delivers its retained message without the disk.
    const mustRetain = message.retain && (message.qos > 0 || publisher === undefined || !skipsWaiting(store))
    if (needsDisk && (mustRetain || (message.qos === 2 && publisher?.persistent))) {
      const deletes = message.retain && message.payloadLength === 0 && retained.get(message.topic.name) !== undefined
      if (!deletes || !takesDeletions(store)) return fullStore(store)
    }
    const { deliveries, groups } = match
    const refusedBy = ({ subscriber, qos }: Match<LocalSubscriber>['deliveries'][number]): Refusal | undefined => {
      const copyQos = Math.min(message.qos, qos)
      // QoS 2 messages are stored whatever their durability: see `Outbox.push`.
      if ((needsDisk ? copyQos > 0 : store.full && copyQos === 2) && subscriber.persistent) return fullStore(store)
      if (!subscriber.rejectsOverflow(copyQos, store.hasDisk && durability !== 'memory')) return undefined
      if (isPublished) warnings.queueFull(subscriber.clientId, message)
      return subscriberFull
    }
    for (const delivery of deliveries) {
      const own = delivery.subscriber === (publisher as object | undefined) ? delivery.own : delivery
      const why = own && refusedBy(own)
      if (why !== undefined) return why
    }
    for (const group of groups) {
      const member = group.peekFor(message, store.hasDisk && durability !== 'memory')
      const why = member && refusedBy(member)
      if (why !== undefined) return why
    }
    return undefined
  }

  /**
   * MQTT 3 has no negative acknowledgement, and a closed connection would stop all other messages of the device. So its message is
   * delivered, and the router deletes the outdated value.
   */
  #retainRefusal(message: Message, publisher: ClientSession | undefined, isPublished: boolean): Refusal | undefined {
    if ((publisher?.connection?.version ?? 5) < 5) return undefined
    const { retained, sessions } = this.#parts
    const ofTenant = publisher?.tenant?.limits.retained
    const share = retained.shareRefusal(message, publisher?.owner, isPublished, ofTenant)
    if (share !== undefined) return noCapacity(share)
    if (publisher === undefined) return undefined
    if (this.#clustered && sessions.clusterRoom.lacksRoomFor(message, retained))
      return noCapacity(sessions.clusterRoom.refuseTopic())
    const refusal = retained.limitRefusal(message, isPublished, ofTenant)
    if (refusal === undefined) return undefined
    const key = retainedLimitKey(this.#parts, refusal, publisher.tenant)
    return noCapacity('the limit for retained messages is reached', raiseLimit(key))
  }

  /** Messages for other nodes wait in the store, so a full store is the first thing to repair. */
  #clusterRefusal(why: string, remedy: string): Refusal {
    const { store } = this.#parts
    return noCapacity(why, store.full ? fullStore(store).facts?.remedy : remedy)
  }
}

/** `hash-client` reads the client ID from the origin, which stays with a message in the store and on other nodes. */
export function identifyForGroups(
  { cluster, publisherOrigins }: CapacityParts,
  match: Match<LocalSubscriber>,
  message: Message,
): void {
  if (match.groups.length > 0 || cluster.forwarding.hasGroups(message.topic))
    publisherOrigins.setOriginForDestination(message)
}

/** The fractional parts of this number's multiples are spread evenly, so they divide messages without a counter for each group. */
const goldenRatio = (Math.sqrt(5) - 1) / 2

/**
 * Leaves out the shared subscriptions whose member here is full or offline while that of another node is not, so that they are
 * forwarded. While the members here are behind, those of other nodes get an equal part, but no more, because their pace is unknown.
 * With a hash strategy, it leaves out those for which another node has the higher rank.
 */
export function withoutFullGroups(
  { cluster, ledger, limits, store }: Pick<BrokerServices, 'cluster' | 'ledger' | 'limits' | 'store'>,
  match: Match<LocalSubscriber>,
  message: Message,
  durability: Durability,
): Match<LocalSubscriber> {
  const isPersistent = store.hasDisk && durability !== 'memory'
  let { groups } = match
  for (let i = groups.length - 1; i >= 0; i--) {
    const group = groups[i]!
    const remote = cluster.forwarding.membersOf(group.name)
    if (remote > 0 && group.strategy !== 'balanced') {
      if (cluster.forwarding.rankIn(group.name, message, durability) > group.rankFor(message, isPersistent))
        groups = groups.toSpliced(i, 1)
      continue
    }
    const member = remote > 0 ? group.peek(message.topic) : undefined
    if (member === undefined) continue
    const { online, outbox } = member.subscriber as Session
    // The turn is the same for the check of a message and for its routing.
    const turn = ((ledger.copies + ledger.copiesElsewhere) * goldenRatio) % 1
    const isRemoteTurn = outbox !== undefined && outbox.waiting > 0 && turn * (remote + group.members) < remote
    const qos = Math.min(message.qos, member.qos)
    const isFull = qos > 0 && outbox?.isFullFor(qos, isPersistent) === true
    // A connected member pauses the publisher before it drops messages, which is better than an offline one on another node.
    const mustBeOnline = !isFull || (online && limits.overflow !== 'reject')
    if ((isFull || !online || isRemoteTurn) && cluster.forwarding.hasCapacityIn(group.name, durability, mustBeOnline))
      groups = groups.toSpliced(i, 1)
  }
  return groups === match.groups ? match : { ...match, groups }
}
