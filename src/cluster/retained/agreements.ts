import type { NodeId } from '../transport/peers.ts'
import { bucketCount } from './buckets.ts'

/** For each node and bucket: the last of our changes for which the node had the same contents on disk. */
export class BucketAgreements {
  readonly #nodes = new Map<NodeId, Float64Array>()

  /** @param change number of our last change when the node was asked */
  agreed(node: NodeId, bucket: number, change: number): void {
    const changes = this.#nodes.getOrInsertComputed(node, () => new Float64Array(bucketCount).fill(-1))
    if (change > changes[bucket]!) changes[bucket] = change
  }

  allAgreed(node: NodeId, change: number): void {
    for (let bucket = 0; bucket < bucketCount; bucket++) this.agreed(node, bucket, change)
  }

  /** Has the node had the same contents since this change? */
  since(node: NodeId, bucket: number, change: number): boolean {
    const changes = this.#nodes.get(node)
    return changes !== undefined && changes[bucket]! >= change
  }

  forget(node: NodeId): void {
    this.#nodes.delete(node)
  }
}
