import { levelsOf } from '../base/message/topic.ts'
import type { WillPacket } from '../mqtt/packets.ts'
import { maxPacked } from '../store/records/subscriptions.ts'
import type { Conditions } from './property-filters.ts'

// Estimates of the memory that counts in `limits.sessionBytes`.

/** A session with its permissions and its entry in the store, but without its subscriptions and its queue. */
export function sessionSize(key: string, will: WillPacket | undefined): number {
  const willBytes =
    will === undefined ? 0 : 300 + 3 * will.topic.length + will.payload.length + (will.properties?.length ?? 0)
  return 1000 + key.length + willBytes
}

/** A filter is kept in the session, and level by level in the subscription tree, where most filters share their first levels. */
export function filterSize(filter: string): number {
  const groupBytes = filter.startsWith('$share/') ? 700 : 0
  return 100 + 3 * Buffer.byteLength(filter) + 70 * Math.max(0, levelsOf(filter) - 6) + groupBytes
}

/**
 * @param filterBytes the sum of `filterSize`
 * @param isClustered the filters are also in the table that other nodes get
 */
export function subscriptionsSize(count: number, filterBytes: number, isClustered: boolean): number {
  return (isClustered ? 2 : 1) * filterBytes + 100 * Math.max(0, count - maxPacked)
}

/** From its first condition on, a session has all its filters in a `SubscriptionMatrix`. */
export function matrixSize(filterBytes: number): number {
  return 1500 + 4 * filterBytes
}

export function conditionsSize(conditions: Conditions | undefined): number {
  if (conditions === undefined) return 0
  const { properties, partition, sources } = conditions
  const names = new Set(properties.map(([name]) => name))
  const sourcesBytes = sources === undefined ? 0 : 400 * sources.length + 2 * JSON.stringify(sources).length
  const fixedBytes = 450 * names.size + (partition === undefined ? 0 : 750) + sourcesBytes
  return properties.reduce((sum, [name, value]) => sum + 250 + 4 * Buffer.byteLength(name + value), fixedBytes)
}

/** The search for the retained messages of a new subscription, until they are sent. */
export const retainedFeedSize = 400

/** The marker that follows the retained messages of a subscription. */
export const markerSize = 1000

/** The stored position of a reader or a consumer group in a stream. */
export const offsetSize = 3500

/** The subscription of a connected client to a queue or stream. */
export const feedSize = 6500
