import type { HoldingKind } from '../../coordination/port/holdings.ts'
import { entryBytes } from '../../sessions/queue-limits.ts'
import { MiB } from '../../base/util/units.ts'
import type { ClusterNode } from '../cluster.ts'
import type { NodeId } from '../transport/peers.ts'

// The figures are fitted to heap profiles of `bench/replica.mjs --only fleet`.

/** An empty broker, and the sessions that are on their way. */
const brokerBytes = 6 * MiB
/** The log keeps half as much as its cache in unused buffers. */
const cacheFactor = 1.5
/** A key of the node's own table, beyond `routeBytes`: its place in the broker's subscription tree, and among the recent changes. */
const ownKeyBytes = 70
/** The size of a session in `limits.sessionBytes` leaves out its queue, what the store keeps, and what its move needs. */
const sessionFactor = 2.3
const bytesOfItems: Partial<Record<HoldingKind, number>> = {
  'session-messages': entryBytes,
  'shared-messages': entryBytes,
  'waiting-messages': entryBytes,
  'delayed-messages': 200,
  'dead-letters': 200,
  'message-ids': 200,
}

/** A stand-in reads each message once, so a large cache of its store would only take memory. */
export function standInCacheBytes(configuredBytes: number): number {
  return Math.min(configuredBytes, 4 * MiB)
}

/**
 * Estimates the memory of the stand-in for a node, which may be this one. A stand-in is a whole broker, so it has the data of its
 * node, and another copy of all that the nodes share.
 * @param sharedBytes the retained messages and collections of this node
 */
export function standInBytes(
  node: NodeId,
  { inventory, gossip, routeBytes }: Pick<ClusterNode, 'inventory' | 'gossip' | 'routeBytes'>,
  sharedBytes: number,
  cacheBytes = 0,
): number {
  let bytes = brokerBytes + cacheFactor * standInCacheBytes(cacheBytes) + sharedBytes
  bytes += routeBytes + ownKeyBytes * gossip.own.size
  for (const { kind, count = 0 } of inventory.announcedBy(node)) bytes += count * (bytesOfItems[kind] ?? 0)
  return Math.ceil(bytes + sessionFactor * inventory.sessionBytesOf(node))
}
