import type { Clock, Random } from '../../base/host.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import type { NodeId, Peers } from '../transport/peers.ts'
import { digestOf, type DigestRange, gossipFrames, type TableDigest } from './frames.ts'
import type { GossipReceiver } from './receiver.ts'
import {
  compareReplicas,
  type RemoteTable,
  type RemoteTables,
  type SetHash,
  type TableVersion,
} from './remote-tables.ts'
import { Verifications, type TableComparison } from './verification.ts'

const digestsPerFrame = 500

/**
 * Finds missed changes. Every second one random node gets a checksum over all tables. If it differs, the two nodes compare their digests,
 * and the one with the older version of a table requests the rest. So a node also receives tables of nodes to which it has no link.
 */
export class AntiEntropy {
  /** By the hash of a node's name: see `Gossip.requireVersion`. */
  readonly minVersions = new Map<number, TableVersion>()
  readonly #peers: Peers
  readonly #replicas: RemoteTables
  readonly #receiver: GossipReceiver
  readonly #random: Random
  readonly #verifications: Verifications

  constructor(
    { peers, clock, random }: { peers: Peers; clock: Clock; random: Random },
    replicas: RemoteTables,
    receiver: GossipReceiver,
  ) {
    this.#peers = peers
    this.#replicas = replicas
    this.#receiver = receiver
    this.#random = random
    this.#verifications = new Verifications(clock, peers)
  }

  tick(): void {
    this.#verifications.tick()
    const peers = [...this.#peers.linked()]
    if (peers.length > 0) this.#sendChecksum(peers[this.#random.below(peers.length)]!)
  }

  /** Compares all tables with all linked nodes. */
  verify(then: (comparisons: TableComparison[]) => void): void {
    this.#verifications.begin(then)
  }

  frame(from: NodeId, reader: RecordReader): void {
    const frame = gossipFrames.digest.read(reader)
    if (frame?.type === 'checksum') this.#compareChecksum(from, frame)
    else if (frame?.type === 'all') this.#compareAll(from, frame)
    else if (frame?.type === 'newer') for (const digest of frame.digests) this.#requestIfNewer(from, digest)
    else if (frame?.type === 'verify') this.#sendAll(from, 'verified', frame.round)
    else if (frame?.type === 'verified') this.#verified(from, frame)
  }

  // ── sending ────────────────────────────────────────────────────────────────────────────────────────────────────

  #sendChecksum(to: NodeId): void {
    const { low, high } = this.#replicas.checksum()
    gossipFrames.digest.send(this.#peers, to, { type: 'checksum', low, high })
  }

  /** Sends all digests, in several frames if there are many. */
  #sendAll(to: NodeId, type: 'all' | 'verified', round: number): void {
    const replicas = this.#replicas.sorted.filter(isKnown)
    let after = 0
    let from = 0
    do {
      const digests = replicas.slice(from, from + digestsPerFrame).map(digestOf)
      from += digestsPerFrame
      const until = from < replicas.length ? digests.at(-1)!.nodeHash : Number.MAX_SAFE_INTEGER
      if (!gossipFrames.digest.send(this.#peers, to, { type, round, after, until, digests })) return
      after = until
    } while (from < replicas.length)
  }

  #sendNewer(to: NodeId, replicas: readonly RemoteTable[]): void {
    for (let from = 0; from < replicas.length; from += digestsPerFrame) {
      const digests = replicas.slice(from, from + digestsPerFrame).map(digestOf)
      if (!gossipFrames.digest.send(this.#peers, to, { type: 'newer', digests })) return
    }
  }

  // ── comparing ──────────────────────────────────────────────────────────────────────────────────────────────────

  #compareChecksum(from: NodeId, { low, high }: SetHash): void {
    const own = this.#replicas.checksum()
    if (own.low !== low || own.high !== high) this.#sendAll(from, 'all', 0)
  }

  #compareAll(from: NodeId, range: DigestRange): void {
    const newer: RemoteTable[] = []
    this.#forEachPair(range, (replica, digest) => {
      if (digest === undefined) {
        if (replica!.version > 0) newer.push(replica!)
      } else if (replica === undefined || !isKnown(replica)) this.#requestIfNewer(from, digest)
      else if (compareReplicas(digest.incarnation, digest.version, replica) < 0) newer.push(replica)
      else this.#requestIfNewer(from, digest)
    })
    if (newer.length > 0) this.#sendNewer(from, newer)
  }

  #verified(from: NodeId, range: DigestRange): void {
    const { round } = range
    const comparison = this.#verifications.comparison(from, round)
    const isLast = this.#forEachPair(range, (replica, digest) => {
      if (comparison !== undefined) addResult(comparison, replica, digest)
    })
    if (isLast) this.#verifications.answered(from, round)
  }

  /** Joins the digests of a frame with our replicas in its range. Returns whether the frame is the last one. */
  #forEachPair(
    { after, until, digests }: DigestRange,
    handle: (replica: RemoteTable | undefined, digest: TableDigest | undefined) => void,
  ): boolean {
    const replicas = this.#replicas.sorted.filter(
      (replica) => isKnown(replica) && (replica.nodeHash > after || after === 0) && replica.nodeHash <= until,
    )
    let at = 0
    for (const digest of digests) {
      while (at < replicas.length && replicas[at]!.nodeHash < digest.nodeHash) handle(replicas[at++], undefined)
      const isPair = replicas[at]?.nodeHash === digest.nodeHash
      handle(isPair ? replicas[at++] : undefined, digest)
    }
    while (at < replicas.length) handle(replicas[at++], undefined)
    return until === Number.MAX_SAFE_INTEGER
  }

  /** A node has this version of a table. Requests what is missing here, from the owner if it is linked. */
  #requestIfNewer(from: NodeId, digest: TableDigest): void {
    const { incarnation, version, nodeHash } = digest
    const { own } = this.#replicas
    const replica = this.#replicas.byHash(nodeHash)
    if (replica === own) {
      // Only possible if this node has used a higher incarnation before, and lost its data.
      if (compareReplicas(incarnation, version, own) > 0) this.#receiver.raiseIncarnation(incarnation)
      return
    }
    if (replica?.isEvicted || this.#receiver.isEvicted(nodeHash, incarnation)) return
    if (replica !== undefined) this.#requestMissing(from, digest, replica)
    else if (version > 0 && !this.#receiver.isFull && !this.#isTooOld(from, digest))
      this.#receiver.requestAll(from, nodeHash)
  }

  #isTooOld(from: NodeId, { nodeHash, incarnation, version }: TableDigest): boolean {
    const min = this.minVersions.get(nodeHash)
    const isFromOwner = this.#replicas.hashOf(from) === nodeHash
    return min !== undefined && !isFromOwner && compareReplicas(incarnation, version, min) < 0
  }

  #requestMissing(from: NodeId, { incarnation, version, low, high }: TableDigest, replica: RemoteTable): void {
    const order = replica.isComplete
      ? compareReplicas(incarnation, version, replica)
      : incarnation - replica.incarnation || 1
    if (order < 0 || this.#receiver.isReceivingSnapshot(replica)) return
    const isLinked = this.#peers.version(replica.node) > 0
    if (order > 0) {
      if (!isLinked) this.#receiver.requestMissing(from, replica)
      // Usually the owner's update is on its way. Request it only if it was already missing at the last digest.
      else if (compareReplicas(replica.announcedIncarnation, replica.announcedVersion, replica) > 0)
        this.#receiver.requestMissing(replica.node, replica)
      replica.announcedIncarnation = incarnation
      replica.announcedVersion = version
    } else if (isLinked && (low !== replica.table.low || high !== replica.table.high))
      this.#receiver.requestMissing(replica.node, replica)
  }
}

function addResult(
  comparison: TableComparison,
  replica: RemoteTable | undefined,
  digest: TableDigest | undefined,
): void {
  const node = replica?.node ?? `#${digest!.nodeHash.toString(16)}`
  if (digest === undefined) {
    // A node without any changes need not be known there.
    if (replica!.version > 0) comparison.older.push(node)
  } else if (replica === undefined) {
    if (digest.version > 0) comparison.newer.push(node)
  } else {
    // The checksum omits tables without changes, so their incarnations are not synchronized.
    const hasChanges = digest.version > 0 || replica.version > 0
    const order = hasChanges ? compareReplicas(digest.incarnation, digest.version, replica) : 0
    if (order !== 0) (order > 0 ? comparison.newer : comparison.older).push(node)
    else if (digest.low === replica.table.low && digest.high === replica.table.high) comparison.equal++
    else comparison.different.push(node)
  }
}

/** Only complete tables have a version to compare. */
function isKnown({ isComplete, incarnation }: RemoteTable): boolean {
  return isComplete && incarnation > 0
}
