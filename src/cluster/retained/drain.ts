import type { Drainable } from '../../coordination/port/cluster-port.ts'
import type { RetainedStore } from '../../retain/retained.ts'
import type { NodeId } from '../transport/peers.ts'
import { bucketCount, bucketOf, type RetainedBuckets } from './buckets.ts'
import type { RetainedBatch, RetainedFlowControl } from './flow-control.ts'
import type { RetainedDigest } from './frames.ts'

interface RetainedDrainParts {
  readonly retained: RetainedStore
  readonly buckets: RetainedBuckets
  readonly flows: ReadonlyMap<NodeId, RetainedFlowControl>
  readonly requestDigest: (node: NodeId) => void
}

interface RetainedTransfer {
  /** Undefined: the first digest has not arrived. */
  batch?: RetainedBatch
  /** `RetainedFlowControl.sentBytes` before and after the batch. */
  readonly fromBytes: number
  toBytes?: number
  result?: 'stored' | 'refused'
}

/**
 * Lets one drain wait until the remaining nodes have the retained messages of this one. Equal hashes would prove that, but never occur
 * while clients of other nodes keep changing topics. So the buckets that differ are sent once:
 *
 *   digest of the node ─▶ send the buckets that differ ─▶ digest, whose receipt says that they are on disk
 */
export class RetainedDrain implements Drainable {
  readonly #parts: RetainedDrainParts
  readonly #transfers = new Map<NodeId, RetainedTransfer>()
  #targets: readonly NodeId[] = []

  constructor(parts: RetainedDrainParts) {
    this.#parts = parts
  }

  handOver(targets: readonly NodeId[]): void {
    this.#targets = targets
    if (this.#isEmpty) return
    for (const node of targets) {
      const flow = this.#parts.flows.get(node)
      if (flow === undefined || this.#transfers.has(node)) continue
      this.#transfers.set(node, { fromBytes: flow.sentBytes })
      this.#parts.requestDigest(node)
    }
  }

  /** All nodes must answer, and one of them must have had space for everything. */
  left(): number {
    if (this.#isEmpty) return 0
    let left = this.#withResult('stored').length > 0 ? 0 : 1
    for (const node of this.#targets) {
      const { batch, result } = this.#transfers.get(node) ?? {}
      if (result === undefined) left += 1 + (batch ? batch.names.length - batch.at : 0)
    }
    return left
  }

  describe(): string[] {
    const full = this.#withResult('refused').join(', ')
    return [full ? `retained messages, for which there is no room on ${full}` : 'retained messages']
  }

  /** The node may have missed a change. */
  repeat(node: NodeId): void {
    this.#transfers.delete(node)
  }

  digest(node: NodeId, flow: RetainedFlowControl, digest: RetainedDigest): void {
    const { buckets, requestDigest } = this.#parts
    const transfer = this.#transfers.get(node)
    if (transfer === undefined || digest.wantsAnswer) return
    if (transfer.result !== undefined) return
    if (digest.durable && buckets.hasRoot(digest.root)) transfer.result = 'stored'
    else if (transfer.toBytes !== undefined) {
      const { receipt } = digest
      if (!digest.durable) requestDigest(node)
      else if (receipt && receipt.handled >= transfer.toBytes)
        transfer.result = receipt.refused > transfer.fromBytes ? 'refused' : 'stored'
    } else if (digest.buckets !== undefined)
      transfer.batch ??= flow.enqueue([...this.#differing(digest.buckets)], () => {
        transfer.toBytes = flow.sentBytes
        requestDigest(node)
      })
    else if (transfer.batch === undefined) requestDigest(node)
  }

  get #isEmpty(): boolean {
    return this.#parts.buckets.size === 0 && this.#parts.retained.tombstones === 0
  }

  #withResult(result: RetainedTransfer['result']): NodeId[] {
    return this.#targets.filter((node) => this.#transfers.get(node)?.result === result)
  }

  *#differing(theirs: ArrayLike<number>): Iterable<string> {
    const { buckets, retained } = this.#parts
    for (let bucket = 0; bucket < bucketCount; bucket++)
      if (!buckets.agrees(bucket, theirs)) for (const { name } of buckets.entries(bucket)) yield name
    for (const { name, retiredAt } of retained.tombstonesAfter('', Infinity))
      if (retiredAt > 0 && !buckets.agrees(bucketOf(name), theirs)) yield name
  }
}
