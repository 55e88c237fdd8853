import type { BrokerServices } from '../../../clients/broker-services.ts'
import type { FurtherCopies } from '../../../destinations/bindings/further-copies.ts'
import type { FullQueues } from '../../../destinations/full-queues.ts'
import { wrap } from '../../../destinations/partitions/envelope.ts'
import type { PartitionRoutes } from '../../../destinations/partitions/routes.ts'
import type { Message } from '../../../base/message/message.ts'
import type { ReservedAhead } from '../../../base/quotas/reservations.ts'

export interface CommitCapacityParts extends Pick<BrokerServices, 'tree' | 'cluster' | 'store'> {
  readonly fullQueues: FullQueues
  readonly furtherCopies: FurtherCopies
  readonly partitionRoutes: PartitionRoutes
}

/** A message and its copies for partitions and hashes, each of which must fit into the queue to another node. */
export function withCopies(
  { cluster, partitionRoutes, furtherCopies }: CommitCapacityParts,
  message: Message,
): Message[] {
  const targets = cluster.alone ? undefined : partitionRoutes.targetsOf(message)
  const hashed = cluster.alone ? [] : furtherCopies.of(message).map((copy) => copy.message)
  return [message, ...hashed, ...(targets ?? []).map((target) => wrap(message, target))]
}

/** Whether buffers and the queues to other nodes would take a message after those that are ahead of it. */
export function fitsAfter(parts: CommitCapacityParts, message: Message, ahead: ReservedAhead): boolean {
  const { tree, cluster, store, fullQueues } = parts
  if (fullQueues.shareRefusal(message, false, ahead) !== undefined) return false
  if (cluster.alone) return true
  return cluster.forwarding.refusal(message, store.highestDurability, tree.match(message.topic), ahead) === undefined
}
