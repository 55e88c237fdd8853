import type { RecordReader } from '../../store/records/codec.ts'
import type { NodeRows } from '../../store/tables/node-rows.ts'
import type { MembershipOptions } from '../membership/membership.ts'
import type { NodeId, ClusterModule } from '../transport/peers.ts'
import { FrameType } from '../transport/wire.ts'
import { AntiEntropy } from './anti-entropy.ts'
import { Confirmations } from './confirmations.ts'
import { gossipFrames } from './frames.ts'
import { KeyedHash } from '../../base/util/keyed-hash.ts'
import { type GossipCounts, type GossipListener, GossipReceiver } from './receiver.ts'
import { compareReplicas, RemoteTables, RemoteTable, type ReplicaView, type TableVersion } from './remote-tables.ts'
import { GossipSender } from './sender.ts'
import { RecentChanges, GossipTable } from './table.ts'
import { TimeSlice } from '../../base/util/time-slice.ts'
import type { TableComparison } from './verification.ts'

const defaultSettings = {
  /** A frame is sent when it has reached this size. The last key may exceed it. */
  frameBytes: 8192,
  /** Limit of unconfirmed frames for each node and table. */
  windowFrames: 64,
  /** Number of recent changes that are kept of our own table, and of each other one. Nodes that lack older ones get a snapshot. */
  ownChanges: 65_536,
  otherChanges: 4096,
  /** Tables with more keys are sharded. */
  shardAtKeys: 8192,
  /** Longest time in a turn of the event loop. */
  sliceMs: 2.5,
  /** Limit for received frames that wait for the next turn. */
  pendingBytes: 64 * 1024 * 1024,
  digestMs: 1000,
  /** Limit for the number of tables, including our own. */
  maxOwners: 10_000,
}
export type GossipSettings = Readonly<typeof defaultSettings>

export interface GossipOptions extends Pick<MembershipOptions, 'self' | 'incarnation' | 'clock' | 'random' | 'peers'> {
  /** For hashes; the same on all nodes of the cluster. */
  readonly key?: string
  /** The stored tables of other nodes, which share their keys with the replicas. */
  readonly storedRows?: NodeRows
  readonly settings?: Partial<GossipSettings>
}

/** Our own table. */
export interface LocalTable extends ReplicaView {
  /** A value of 0 removes the key. Keys are well-formed strings, values integers below 2^53. */
  set(key: string, value: number): void
}

/**
 * Replicates a table of each node to all nodes. Only its owner writes a table, so no merge is needed: the version with the higher
 * (incarnation, version) is the newer one.
 *
 *   own.set ─▶ GossipSender ─ tableChanges or tableSnapshot ─▶ GossipReceiver ─▶ replica, listeners
 *              GossipSender ◀─ tableConfirmation ───────────── GossipReceiver
 *              GossipSender ◀─ tableRequest ────────────────── GossipReceiver      on a new link, or when changes are missing
 *              AntiEntropy  ◀─ tableDigest ──────────────────▶ AntiEntropy         every second, with a random node
 */
export class Gossip implements ClusterModule {
  readonly family = 0x20
  readonly own: LocalTable
  readonly #replicas: RemoteTables
  readonly #timeSlice: TimeSlice
  readonly #sender: GossipSender
  readonly #receiver: GossipReceiver
  readonly #antiEntropy: AntiEntropy
  readonly #confirmations: Confirmations
  readonly #listeners: GossipListener[] = []
  readonly #stopTicking: () => void
  #hasOwnChanges = false

  constructor(options: GossipOptions) {
    const { clock, peers } = options
    const settings = { ...defaultSettings, ...options.settings }
    this.#replicas = createReplicas(options, settings)
    this.#timeSlice = new TimeSlice(clock, settings.sliceMs, () => this.#work())
    this.#sender = new GossipSender(peers, this.#replicas, this.#timeSlice, settings)
    this.#receiver = new GossipReceiver({
      peers,
      replicas: this.#replicas,
      sender: this.#sender,
      timeSlice: this.#timeSlice,
      now: () => clock.now(),
      settings,
      listeners: this.#listeners,
    })
    this.#antiEntropy = new AntiEntropy(options, this.#replicas, this.#receiver)
    this.#confirmations = new Confirmations(clock, (node, version) => this.#sender.hasConfirmed(node, version))
    this.own = Object.assign(this.#replicas.own, { set: (key: string, value: number) => this.#setOwn(key, value) })
    this.on({ changed: () => {}, reset: (node) => options.storedRows?.release(node) })
    this.#stopTicking = clock.every(settings.digestMs, () => this.#tick())
  }

  get counts(): GossipCounts & { readonly missed: number } {
    return { ...this.#receiver.counts, missed: this.#confirmations.missed }
  }

  /** The memory of our own table. */
  get ownBytes(): number {
    return this.#replicas.own.table.bytes
  }

  /** The table of `node`, which may be this one. The view changes with each update. */
  replica(node: NodeId): ReplicaView | undefined {
    const replica = this.#replicas.get(node)
    return replica?.isEvicted ? undefined : replica
  }

  /** The other nodes of which a table is known. */
  *owners(): IterableIterator<NodeId> {
    for (const replica of this.#replicas.all())
      if (replica !== this.#replicas.own && !replica.isEvicted) yield replica.node
  }

  /** This node knew that version of a table before its start, so no older version is requested from a third node. */
  requireVersion(node: NodeId, version: TableVersion): void {
    this.#antiEntropy.minVersions.set(this.#replicas.hashOf(node), version)
  }

  /** Nodes get our table up to now as a snapshot. Otherwise nodes would take the first of its changes for a complete table. */
  dropOwnChanges(): void {
    const { own } = this.#replicas
    own.recentChanges.restart(own.version)
  }

  on(listener: GossipListener): void {
    this.#listeners.push(listener)
  }

  /**
   * Removes the table of an evicted node, and ignores it until the node starts again.
   * @param incarnation that was evicted, as far as known: other nodes may have its table when this one does not
   */
  forget(node: NodeId, incarnation = 0): void {
    this.#receiver.forget(node, incarnation)
  }

  /** Has each of `nodes` confirmed the current version of our table? Nodes without a link have not. */
  confirmed(nodes: Iterable<NodeId>): boolean {
    const { own } = this.#replicas
    for (const node of nodes) if (node !== own.node && !this.#sender.hasConfirmed(node, own.version)) return false
    return true
  }

  /**
   * Calls `then` when each of `nodes` has confirmed the current version of our table (at once if so), or with false after `timeoutMs`.
   * @param isAwaited false: the node need not confirm any more
   * @param isDelayed true: the node's confirmation waits behind other frames, so `timeoutMs` begins again
   */
  whenConfirmed(
    nodes: Iterable<NodeId>,
    timeoutMs: number,
    then: (confirmed: boolean) => void,
    isAwaited?: (node: NodeId) => boolean,
    isDelayed?: (node: NodeId) => boolean,
  ): void {
    const { own } = this.#replicas
    const others = [...nodes].filter((node) => node !== own.node)
    this.#confirmations.add({ nodes: others, version: own.version, timeoutMs, then, isAwaited, isDelayed })
  }

  /** Compares all tables with all linked nodes. Calls `then` when all have answered, or after 2 s. */
  verify(then: (comparisons: TableComparison[]) => void): void {
    this.#antiEntropy.verify(then)
  }

  stop(): void {
    this.#stopTicking()
    this.#confirmations.stop()
  }

  linked(node: NodeId): void {
    const replica = this.#replicas.get(node)
    if (replica === undefined) return this.#receiver.requestAll(node, this.#replicas.hashOf(node))
    replica.requestedFrom = undefined
    this.#receiver.requestMissing(node, replica)
  }

  unlinked(node: NodeId): void {
    this.#sender.unlinked(node)
    this.#receiver.unlinked(node)
  }

  frame(from: NodeId, type: number, reader: RecordReader): void {
    switch (type) {
      case FrameType.tableChanges:
      case FrameType.tableSnapshot:
        return this.#receiver.frame(from, type, reader)
      case FrameType.tableDigest:
        return this.#antiEntropy.frame(from, reader)
      case FrameType.tableRequest:
        return this.#requested(from, reader)
      case FrameType.tableConfirmation:
        return this.#confirmedBy(from, reader)
    }
  }

  #setOwn(key: string, value: number): void {
    const { own } = this.#replicas
    if (own.table.set(key, value) === value) return
    own.version++
    own.recentChanges.push(key, value)
    this.#hasOwnChanges = true
    this.#replicas.changed(own)
    this.#timeSlice.begin()
  }

  #work(): boolean {
    const isReceiving = this.#receiver.work()
    this.#receiver.flush()
    if (this.#hasOwnChanges) {
      this.#hasOwnChanges = false
      this.#sender.changed(this.#replicas.own)
    }
    const isSending = this.#sender.send()
    return isReceiving || isSending
  }

  #tick(): void {
    this.#antiEntropy.tick()
    // An interrupted snapshot is requested again from the owner.
    for (const replica of this.#replicas.all())
      if (!replica.isComplete && !replica.isEvicted && !this.#receiver.isReceivingSnapshot(replica))
        this.#receiver.requestMissing(replica.node, replica)
  }

  #requested(from: NodeId, reader: RecordReader): void {
    const request = gossipFrames.request.read(reader)
    const { own } = this.#replicas
    const replica = this.#replicas.byHash(request.nodeHash)
    if (replica === undefined || replica.isEvicted) return
    if (replica === own && compareReplicas(request.incarnation, request.version, own) > 0)
      this.#receiver.raiseIncarnation(request.incarnation)
    this.#sender.request(from, replica, request)
    if (replica === own) this.#confirmations.check()
  }

  #confirmedBy(from: NodeId, reader: RecordReader): void {
    const { nodeHash, incarnation, version, frames } = gossipFrames.confirmation.read(reader)
    const replica = this.#replicas.byHash(nodeHash)
    if (replica === undefined) return
    this.#sender.confirm(from, replica, incarnation, version, frames)
    if (replica === this.#replicas.own) this.#confirmations.check()
    else if (incarnation === 0) this.#sender.stop(from, replica)
  }
}

function createReplicas(
  { self, incarnation, key = '', storedRows }: GossipOptions,
  settings: GossipSettings,
): RemoteTables {
  const { ownChanges, otherChanges, shardAtKeys } = settings
  const hash = new KeyedHash(key)
  storedRows?.useHash(hash)
  const replicas = new RemoteTables(self, hash, (node, nodeHash) => {
    const recentChanges = new RecentChanges(node === self ? ownChanges : otherChanges)
    const table = new GossipTable(hash, shardAtKeys, node === self ? undefined : storedRows?.keysOf(node))
    return new RemoteTable(node, nodeHash, table, recentChanges)
  })
  replicas.own.incarnation = incarnation
  return replicas
}
