import { isDestinationKey } from '../../destinations/address.ts'
import type { Message } from '../../base/message/message.ts'
import { topicMatches } from '../../base/message/topic.ts'
import type { DestinationBacklog } from '../../coordination/port/cluster-port.ts'
import type { Store } from '../../store/port.ts'
import type { NodeQueue } from './node-queue.ts'
import type { KeptCopies, QueueLoss, StreamDeliveryOptions } from './stream.ts'
import type { RemoteSubscriptions } from './subscriptions.ts'

/** The subscribers of a removed node that lack a message. */
export interface MissingSubscribers {
  readonly hasSessions: boolean
  readonly groups: readonly string[]
  /** False: it has QoS 2 and the node may have delivered it, so it must not be sent again [MQTT-4.8.2-5]. */
  readonly mayReroute: boolean
}

export interface SubscriberKeeper {
  /** @returns whether it has kept the message for all of them */
  keep(message: Message, missing: MissingSubscribers): boolean
}

/**
 * Saves what can be saved of the messages for a removed node. Those for its queues and streams go to the backlog, because
 * these may exist again, and those for a shared subscription to another member. May wait for the disk.
 * @param subscriptions must still contain those of the node
 * @param reroute false: there is no other member
 * @param keeper gets what is left for persistent subscribers
 * @returns the messages that are dropped for at least one recipient, even if another one gets them
 */
export function keepForOthers(
  queue: NodeQueue,
  subscriptions: RemoteSubscriptions<NodeQueue>,
  backlog: DestinationBacklog,
  store: Store,
  reroute: (message: Message, durabilityCode: number, group: string) => boolean,
  keeper: SubscriberKeeper | undefined,
): QueueLoss {
  const destinations = backlog.destinationsOn(queue.node)
  const recipientsOf = ({ topic }: Message): number =>
    subscriptions.match(topic).deliveries.find(({ subscriber }) => subscriber === queue)?.recipients ?? 0
  const keep = (message: Message, options: StreamDeliveryOptions, wasSent: boolean): KeptCopies => {
    const { plain, groups, durabilityCode } = options
    const matching = plain ? destinations.taking(message) : []
    const keys = [...matching.map(({ key }) => key), ...groups.filter(isDestinationKey)]
    const lsns = keys.map((key) => backlog.keep(key, message))
    const served = matching.flatMap(({ filters }) =>
      filters.filter((one) => topicMatches(one, message.topic.name)),
    ).length
    // The copy of a QoS 0 message that has waited is not for sessions.
    const hasSessions = plain && !options.isSplit && recipientsOf(message) > served
    const mayReroute = !wasSent || message.qos !== 2
    const unserved: string[] = []
    for (const group of groups.filter((name) => !isDestinationKey(name))) {
      const before = store.next
      if (mayReroute && reroute(message, durabilityCode, group)) lsns.push(store.next > before ? before : 0)
      else unserved.push(group)
    }
    if (!hasSessions && unserved.length === 0) return { lsn: Math.max(0, ...lsns), isComplete: lsns.length > 0 }
    const before = store.next
    const isComplete =
      options.persistent && keeper?.keep(message, { hasSessions, groups: unserved, mayReroute }) === true
    return { lsn: Math.max(store.next > before ? before : 0, ...lsns), isComplete }
  }
  const lost = { messages: 0, bytes: 0 }
  for (const stream of queue.streams)
    while (!stream.empty)
      // After a crash, each message is in one of the two places.
      store.atomically(() => {
        const { messages, bytes } = stream.removeOldest(keep)
        lost.messages += messages
        lost.bytes += bytes
        store.sync()
      })
  return lost
}
