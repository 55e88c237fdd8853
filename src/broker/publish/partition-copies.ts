import type { ForwardedMessage, RemoteAckCounter, Handling } from '../../coordination/port/cluster-port.ts'
import { destinationKey } from '../../destinations/address.ts'
import { unwrap, wrap } from '../../destinations/partitions/envelope.ts'
import type { PartitionTarget } from '../../destinations/partitions/routes.ts'
import type { Message } from '../../base/message/message.ts'
import type { Topic } from '../../base/message/topic.ts'
import type { Delivery } from '../../routing/delivery.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { Durability, Lsn } from '../../store/port.ts'
import type { LocalDelivery } from './local-delivery.ts'
import type { AwaitedStorage, RouterParts } from './message-router.ts'

/** Takes the copies of a message to its partitions. Each has records of its own. */
export class PartitionCopies {
  readonly #parts: RouterParts
  readonly #delivery: LocalDelivery

  constructor(parts: RouterParts, delivery: LocalDelivery) {
    this.#parts = parts
    this.#delivery = delivery
  }

  /** Call it before the message goes to its other recipients. */
  addToOrigin(message: Message, targets: readonly PartitionTarget[]): void {
    const { cluster, publisherOrigins } = this.#parts
    publisherOrigins.setOriginForDestination(message)
    if (cluster.alone) return
    const { origin } = message
    // Partition 0 may still get the message itself, by the filters that it had without partitions.
    message.origin = { ...origin, partitioned: [...origin.partitioned, ...targets.map(({ base }) => base)] }
  }

  /** @param awaited what the receipt waits for because of the other recipients */
  route(
    message: Message,
    targets: readonly PartitionTarget[],
    durability: Durability,
    handling: Handling,
    awaited: AwaitedStorage,
  ): AwaitedStorage {
    const { cluster, store, tree, ledger, absentDestinations } = this.#parts
    let wait: RemoteAckCounter | undefined = typeof awaited === 'number' ? undefined : awaited
    let lsn = typeof awaited === 'number' ? awaited : 0
    const { repeatedBy, skipsFullQueues } = handling
    const mayBeRefused = repeatedBy === 'publisher'
    for (const target of targets) {
      const { address, topic } = target
      const local = this.#subscriptionOf(address, topic)
      if (cluster.alone) {
        if (local !== undefined)
          lsn = Math.max(lsn, this.#delivery.inOwnRecord(message, local, durability, undefined, skipsFullQueues))
        continue
      }
      const copy = wrap(message, target)
      cluster.forwarding.assignSerial(copy)
      if (absentDestinations.mustKeep(address, copy, mayBeRefused)) {
        if (absentDestinations.keepPublished(copy, mayBeRefused))
          lsn = Math.max(lsn, store.endMessage(copy, durability))
        continue
      }
      if (local !== undefined) {
        const own = unwrap(copy, this.#parts.topics)
        lsn = Math.max(lsn, this.#delivery.inOwnRecord(own, local, durability, undefined, skipsFullQueues))
      }
      // A receipt waits for one counter, so further copies are stored here.
      const by: Handling = wait === undefined ? handling : { ...handling, repeatedBy: 'nobody' }
      const sent = cluster.forward(copy, durability, tree.match(topic), by)
      ledger.copiesElsewhere += sent.nodes
      wait ??= sent.wait
      if (sent.recorded) lsn = Math.max(lsn, store.endMessage(copy, durability))
    }
    return wait?.including(lsn) ?? lsn
  }

  /** As `MessageRouter.deliverForwarded`, for a message that is wrapped for this partition. */
  deliverForwarded(forwarded: ForwardedMessage, address: string, unserved: (group: string) => void): Lsn {
    const { message, durability, plain, awaited } = forwarded
    const { absentDestinations, store, topics } = this.#parts
    if (absentDestinations.isForDeleted(address, message)) return 0
    const redirected = absentDestinations.redirect(address, message, forwarded.enters)
    if (redirected !== undefined) return redirected
    const key = destinationKey(address)
    message.persistent = store.hasDisk && durability !== 'memory'
    // After a crash, partition 0 may not know of its layout yet.
    const local = (plain ? this.#subscriptionOf(address, message.topic) : undefined) ?? absentDestinations.hosted(key)
    let lsn = 0
    if (local !== undefined) lsn = this.#delivery.inOwnRecord(unwrap(message, topics), local, durability, forwarded)
    else if (!plain) unserved(key)
    else if (absentDestinations.keepForwarded(message, awaited)) {
      forwarded.enters()
      lsn = store.endMessage(message, durability)
    }
    return message.persistent ? lsn : 0
  }

  /** Also that of a partition which is moving to this node. */
  #subscriptionOf(address: string, topic: Topic): Delivery<LocalSubscriber> | undefined {
    const key = destinationKey(address)
    return this.#parts.tree.match(topic).deliveries.find(({ subscriber }) => subscriber.clientId === key)
  }
}
