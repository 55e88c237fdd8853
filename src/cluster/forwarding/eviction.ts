import { isDestinationKey } from '../../destinations/address.ts'
import type { Message } from '../../mqtt/message.ts'
import type { DestinationBacklog } from '../../services/cluster-port.ts'
import type { Lsn, Store } from '../../store/port.ts'
import type { NodeQueue } from './node-queue.ts'
import type { QueueLoss, StreamDeliveryOptions } from './stream.ts'

/**
 * Moves the messages for the configured queues and streams of a removed node to the backlog, because those will exist again. May wait
 * for the disk.
 * @returns the other messages, which are dropped already or with the queue
 */
export function keepForDestinations(queue: NodeQueue, backlog: DestinationBacklog, store: Store): QueueLoss {
  const destinations = backlog.configuredOn(queue.node)
  if (destinations.length === 0) return { messages: queue.pending, bytes: queue.bytes }
  const keep = (message: Message, { plain, groups }: StreamDeliveryOptions): Lsn | undefined => {
    const matching = plain ? destinations.filter((destination) => destination.takes(message.topic)) : []
    const keys = [...matching.map(({ key }) => key), ...groups.filter(isDestinationKey)]
    return keys.map((key) => backlog.keep(key, message)).at(-1)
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
