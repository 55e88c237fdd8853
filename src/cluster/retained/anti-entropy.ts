import { isNewer, type Stamp } from '../../base/message/stamp.ts'
import { Tombstone } from '../../retain/tombstones.ts'
import type { BucketAgreements } from './agreements.ts'
import { bucketCount, type RetainedBuckets } from './buckets.ts'
import type { NodeId } from '../transport/peers.ts'
import type { RetainedFlowControl } from './flow-control.ts'
import {
  BucketListing,
  type BucketPart,
  type BucketRequest,
  type RetainedDigest,
  retainedFrames,
  topicsPerFrame,
} from './frames.ts'
import type { RetainedOptions } from './options.ts'
import type { DurableChanges } from './durable-changes.ts'

/** Limits for buckets whose comparison is under way, and for their topics. */
const maxOpenBuckets = 8
const maxOpenTopics = 4096
/** A comparison without progress ends after this time. */
const stallMs = 30_000
/** A node counts as new if it has less than half of our topics, and lacks more than this number. */
const newNodeTopics = 10_000

export interface RetainedAntiEntropyParts {
  readonly options: RetainedOptions
  readonly buckets: RetainedBuckets
  readonly agreements: BucketAgreements
  readonly durability: DurableChanges
  /** The limits are reached: there is no space for new topics. */
  readonly isFull: () => boolean
}

/** State for one linked node. */
class ComparedNode {
  /** Number of our last change when its digest was requested; -1: no request is pending. */
  requestedAt = -1
  /** The list of a bucket that is being received. */
  list: BucketListing | undefined = undefined
  /** The hashes were equal, or this node has led a comparison to its end. */
  isCompared = false
  /** When the last one began that has left nothing missing here. */
  completeMs = -Infinity

  constructor(readonly flow: RetainedFlowControl) {}
}

/** A comparison that this node leads: the buckets that differ, one after the other. */
interface BucketComparison {
  readonly node: NodeId
  readonly buckets: readonly number[]
  at: number
  /** Buckets whose list was sent and not answered yet, with their number of topics. */
  readonly open: Map<number, number>
  openTopics: number
  activeMs: number
  /** Called at its end, unless it is abandoned. */
  readonly done: () => void
  /** A bucket was listed in this turn. */
  isListing: boolean
}

/**
 * Finds differences between the retained messages of two nodes, and sends the newer messages in both directions:
 *
 *   leader                                        other node
 *   retainedDigest: root hash ──────────────────▶ equal: end
 *          ◀───────────────────── retainedDigest: hashes of the 1,024 buckets
 *   for each bucket that differs:
 *   retainedBucket: (topic, stamp)… ────────────▶
 *          ◀─────────────────────────── retained: messages that are newer there, or unknown to the leader
 *          ◀──────────────────── retainedRequest: topics that are newer at the leader
 *   retained: these messages ───────────────────▶
 *
 * The node with far fewer topics leads, because its lists are short; otherwise a random one. A node leads one comparison at a time.
 *
 * `LargeTableSync` does a similar job with other buckets, hashes and frames. During a rolling upgrade, a node catches up from nodes of
 * 0.9.0 with each of the two, so a shared protocol could only be a third one. This one also tells `TombstoneCollector` which buckets
 * the other node has on disk.
 */
export class RetainedAntiEntropy {
  readonly #parts: RetainedAntiEntropyParts
  readonly #options: RetainedOptions
  readonly #nodes = new Map<NodeId, ComparedNode>()
  /** Nodes to compare with after the current comparison. */
  readonly #waiting = new Set<NodeId>()
  #comparison: BucketComparison | undefined = undefined
  /** When a link last came up, or the first comparison on one made progress. */
  #copyingMs = -Infinity

  constructor(parts: RetainedAntiEntropyParts) {
    this.#parts = parts
    this.#options = parts.options
  }

  linked(node: NodeId, flow: RetainedFlowControl): void {
    this.#nodes.set(node, new ComparedNode(flow))
    this.#copyingMs = this.#options.clock.now()
    this.requestDigest(node)
  }

  unlinked(node: NodeId): void {
    this.#nodes.delete(node)
    this.#waiting.delete(node)
    if (this.#comparison?.node === node) this.#finish()
  }

  tick(nowMs: number): void {
    if (this.#comparison !== undefined && nowMs - this.#comparison.activeMs > stallMs) this.#finish()
    // Only the leader learns when a comparison is complete.
    const awaited = this.awaitedNode()
    if (awaited !== undefined && this.#comparison === undefined) this.requestDigest(awaited, true)
  }

  /** A linked node whose messages have not been compared yet, unless that has stalled. */
  awaitedNode(): NodeId | undefined {
    if (this.#options.clock.now() - this.#copyingMs > stallMs) return undefined
    for (const [node, { isCompared }] of this.#nodes) if (!isCompared) return node
    return undefined
  }

  hasAllOf(node: NodeId, atMs: number): boolean {
    return (this.#nodes.get(node)?.completeMs ?? -Infinity) >= atMs
  }

  #compared(node: NodeId, completeMs: number): void {
    const other = this.#nodes.get(node)!
    other.isCompared = true
    other.completeMs = completeMs
  }

  /** Requests the digest of a node. @param wantsBuckets the answer must contain the hashes of its buckets */
  requestDigest(node: NodeId, wantsBuckets = false): void {
    const other = this.#nodes.get(node)
    if (other?.requestedAt === -1) other.requestedAt = this.#parts.buckets.changes
    this.#sendDigest(node, true, wantsBuckets, false)
  }

  // ── digests ──────────────────────────────────────────────────────────────────────────────────────────────────────

  digest(from: NodeId, digest: RetainedDigest): void {
    const ours = this.#parts.buckets
    const isSame = ours.hasRoot(digest.root)
    if (isSame) this.#compared(from, this.#options.clock.now())
    if (!digest.wantsAnswer) this.#compareDigest(from, digest, isSame)
    else if (isSame) this.#sendDigest(from, false, false, false)
    else if (digest.wantsBuckets) this.#sendDigest(from, false, false, true)
    // The current comparison may remove the differences.
    else if (this.#comparison !== undefined) this.#waiting.add(from)
    else if (this.#shouldLead(digest.topics, ours.size)) this.#sendDigest(from, false, false, true)
    else this.requestDigest(from, true)
  }

  #sendDigest(node: NodeId, wantsAnswer: boolean, wantsBuckets: boolean, withBuckets: boolean): void {
    const { hashes, root, size } = this.#parts.buckets
    const other = this.#nodes.get(node)
    const digest = {
      wantsAnswer,
      wantsBuckets,
      topics: size,
      root: root.slice(),
      buckets: withBuckets ? hashes.slice() : undefined,
      receipt: other?.flow.receipt,
    }
    this.#parts.durability.whenSettled((durable) => {
      // The receipt is only valid for its link.
      if (this.#nodes.get(node) !== other) return
      retainedFrames.digest.send(this.#options.peers, node, { ...digest, durable })
    })
  }

  /** Handles the answer to `requestDigest`. */
  #compareDigest(node: NodeId, { durable, buckets }: RetainedDigest, isSame: boolean): void {
    const other = this.#nodes.get(node)
    if (other === undefined) return
    // Agreement requires that the node has its messages on disk, and that the digest is newer than our request.
    const requestedAt = durable ? other.requestedAt : -1
    other.requestedAt = -1
    if (isSame) this.#parts.agreements.allAgreed(node, requestedAt)
    else if (buckets) this.#compare(node, buckets, requestedAt)
  }

  /**
   * Should the other node lead? A new node should, because it has little to list. Otherwise the choice is random, because only the leader
   * learns which buckets agree.
   */
  #shouldLead(theirs: number, ours: number): boolean {
    if (Math.abs(theirs - ours) > newNodeTopics && Math.abs(theirs - ours) > Math.max(theirs, ours) / 2)
      return theirs < ours
    return this.#options.random.below(2) === 0
  }

  // ── leader ───────────────────────────────────────────────────────────────────────────────────────────────────────

  #compare(node: NodeId, theirs: ArrayLike<number>, requestedAt: number): void {
    const { random, clock } = this.#options
    const { buckets: ours, agreements, isFull } = this.#parts
    if (this.#comparison !== undefined) return void this.#waiting.add(node)
    const differing: number[] = []
    for (let bucket = 0; bucket < bucketCount; bucket++) {
      if (ours.agrees(bucket, theirs)) agreements.agreed(node, bucket, requestedAt)
      else differing.push(bucket)
    }
    // A random start, because other nodes may compare the same buckets with this one.
    const first = random.below(differing.length + 1)
    const buckets = [...differing.slice(first), ...differing.slice(0, first)]
    const activeMs = clock.now()
    const { flow } = this.#nodes.get(node)!
    const { refused } = flow.receipt
    const wasFull = isFull()
    const done = (): void => {
      // The other node holds back its handovers until it sees that the hashes are equal.
      if (!this.#nodes.get(node)!.isCompared) this.#waiting.add(node)
      this.#compared(node, wasFull || isFull() || flow.receipt.refused > refused ? -Infinity : activeMs)
    }
    this.#comparison = { node, buckets, at: 0, open: new Map(), openTopics: 0, activeMs, done, isListing: false }
    this.#continue(this.#comparison)
  }

  /** Sends the list of the next bucket if the limits allow it. One for each turn, because a large one takes milliseconds. */
  #continue(comparison: BucketComparison): void {
    const { clock } = this.#options
    comparison.activeMs = clock.now()
    if (comparison.isListing) return
    const { node, buckets, open } = comparison
    if (comparison.at === buckets.length) {
      if (open.size > 0) return
      comparison.done()
      return this.#finish()
    }
    const bucket = buckets[comparison.at]!
    const topics = this.#parts.buckets.entries(bucket).length
    if (open.size >= maxOpenBuckets || (open.size > 0 && comparison.openTopics + topics > maxOpenTopics)) return
    comparison.at++
    comparison.openTopics += topics
    open.set(bucket, topics)
    this.#sendBucket(node, bucket)
    comparison.isListing = true
    clock.endOfTurn(() => {
      comparison.isListing = false
      if (this.#comparison === comparison) this.#continue(comparison)
    })
  }

  #finish(): void {
    this.#comparison = undefined
    const [next] = this.#waiting
    if (next === undefined) return
    this.#waiting.delete(next)
    this.requestDigest(next)
  }

  #sendBucket(node: NodeId, bucket: number): void {
    const { peers } = this.#options
    const { buckets, isFull } = this.#parts
    const all = buckets.entries(bucket).map(({ name, stamp }) => [name, stamp!] as const)
    for (let at = 0; at === 0 || at < all.length; at += topicsPerFrame) {
      const flags = { isLast: at + topicsPerFrame >= all.length, isFull: isFull() }
      const topics = all.slice(at, at + topicsPerFrame)
      if (!retainedFrames.bucket.send(peers, node, { bucket, flags, topics })) return
    }
  }

  /** The other node requests these topics of a bucket, and has sent its newer messages before. */
  requested(from: NodeId, { bucket, names }: BucketRequest): void {
    const comparison = this.#comparison
    const topics = comparison?.node === from ? comparison.open.get(bucket) : undefined
    if (comparison === undefined || topics === undefined) return
    this.#nodes.get(from)?.flow.enqueue(names, () => {
      if (this.#comparison !== comparison) return
      if (!this.#nodes.get(from)!.isCompared) this.#copyingMs = this.#options.clock.now()
      comparison.open.delete(bucket)
      comparison.openTopics -= topics
      this.#continue(comparison)
    })
  }

  // ── other node ───────────────────────────────────────────────────────────────────────────────────────────────────

  /** The leader sends a part of the list of a bucket. @throws WireError */
  listed(from: NodeId, { bucket, flags, topics }: BucketPart): void {
    const other = this.#nodes.get(from)
    if (other === undefined) return
    if (other.list?.bucket !== bucket) other.list = new BucketListing(bucket)
    const { list } = other
    list.add(topics)
    if (!flags.isLast) return
    other.list = undefined
    this.#answer(from, other.flow, list, flags.isFull)
  }

  #answer(node: NodeId, flow: RetainedFlowControl, { bucket, stamps }: BucketListing, isLeaderFull: boolean): void {
    const { retained, peers } = this.#options
    const { buckets, isFull } = this.#parts
    const requested: string[] = []
    const newer: string[] = []
    const compare = (name: string, ours: Stamp | undefined, theirs: Stamp): void => {
      if (ours !== undefined && isNewer(ours, theirs)) newer.push(name)
      else if (ours === undefined ? !isFull() : isNewer(theirs, ours)) requested.push(name)
    }
    for (const entry of buckets.entries(bucket)) {
      const theirs = stamps.get(entry.name)
      if (theirs !== undefined) compare(entry.name, entry.stamp, theirs)
      else if (!isLeaderFull || entry instanceof Tombstone) newer.push(entry.name)
      stamps.delete(entry.name)
    }
    // Only these need a search, which may find a retired tombstone.
    for (const [name, theirs] of stamps) compare(name, retained.stampOf(name), theirs)
    flow.enqueue(newer, () => void retainedFrames.request.send(peers, node, { bucket, names: requested }))
  }
}
