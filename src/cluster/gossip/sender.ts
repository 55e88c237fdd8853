import { RecordWriter } from '../../store/records/codec.ts'
import type { NodeId, Peers } from '../transport/peers.ts'
import { gossipFrames, tableEntry, type TableRequest } from './frames.ts'
import type { RemoteTable, RemoteTables } from './remote-tables.ts'
import { positions, type GossipTable } from './table.ts'
import type { TimeSlice } from '../../base/util/time-slice.ts'
import type { GossipSettings } from './gossip.ts'

/** How far a snapshot has been sent. */
interface SnapshotCursor {
  position: number
  /** Keys of the position that are still to be sent. */
  entries: Iterator<[string, number]> | undefined
  isFirst: boolean
  /** The version when the snapshot began. */
  readonly version: number
  readonly isUnsharded: boolean
}

/** What one node gets of one table. */
interface ReplicaFeed {
  readonly to: NodeId
  readonly replica: RemoteTable
  /** The node had, or was sent, all changes up to this version. */
  sentVersion: number
  incarnation: number
  cursor: SnapshotCursor | undefined
  unconfirmedFrames: number
  /** The newest version that the node has confirmed. */
  confirmedVersion: number
  isQueued: boolean
}

/**
 * Sends tables to the nodes that have requested them.
 *
 *   own table       from the first request of a node until its link ends: each change, at the end of the turn
 *   other tables    to a node that lacks changes, until it has them
 *
 * Recent changes are sent from `RecentChanges`. A node that lacks older ones gets a snapshot in the order of the positions, with new
 * changes in between. Nothing is buffered for a slow node: data is read from the table when the window allows a frame.
 */
export class GossipSender {
  readonly #peers: Peers
  readonly #replicas: RemoteTables
  readonly #timeSlice: TimeSlice
  readonly #settings: GossipSettings
  readonly #ownFeeds = new Map<NodeId, ReplicaFeed>()
  readonly #otherFeeds = new Map<RemoteTable, Map<NodeId, ReplicaFeed>>()
  #queue: ReplicaFeed[] = []
  /** Encoded changes or entries of a frame. */
  readonly #body = new RecordWriter(16_384)
  /** `#body` contains the changes (since, until] of our own table. Most nodes get the same ones, so they are encoded once. */
  #bodySince = -1
  #bodyUntil = -1
  #bodyIncarnation = -1

  constructor(peers: Peers, replicas: RemoteTables, timeSlice: TimeSlice, settings: GossipSettings) {
    this.#peers = peers
    this.#replicas = replicas
    this.#timeSlice = timeSlice
    this.#settings = settings
  }

  /** A node has requested a table. */
  request(from: NodeId, replica: RemoteTable, request: TableRequest): void {
    if (!replica.isComplete) return
    const feed = this.#getOrCreateFeed(from, replica)
    // Unconfirmed frames still count, so that repeated requests do not exceed the window.
    feed.incarnation = replica.incarnation
    feed.cursor = undefined
    feed.confirmedVersion = 0
    this.#start(feed, request)
    this.#enqueue(feed)
  }

  /** A node has handled some frames, and has this version now. */
  confirm(from: NodeId, replica: RemoteTable, incarnation: number, version: number, frames: number): void {
    const feed = this.#feed(from, replica)
    if (feed === undefined) return
    feed.unconfirmedFrames = Math.max(0, feed.unconfirmedFrames - frames)
    if (incarnation === replica.incarnation && incarnation === feed.incarnation) {
      feed.confirmedVersion = Math.max(feed.confirmedVersion, version)
      // The node may have received newer changes from another node.
      if (feed.cursor !== undefined && version > feed.cursor.version) feed.cursor = undefined
      if (feed.cursor === undefined && version > feed.sentVersion) feed.sentVersion = Math.min(version, replica.version)
    }
    this.#enqueue(feed)
  }

  /** The node receives this table from another node. */
  stop(to: NodeId, replica: RemoteTable): void {
    this.#otherFeeds.get(replica)?.delete(to)
  }

  /** The replica has a newer version. */
  changed(replica: RemoteTable): void {
    const feeds = this.#feedsOf(replica)
    if (feeds === undefined) return
    for (const feed of feeds.values()) this.#enqueue(feed)
  }

  /** The replica is about to be replaced. */
  drop(replica: RemoteTable): void {
    this.#otherFeeds.delete(replica)
  }

  unlinked(node: NodeId): void {
    this.#ownFeeds.delete(node)
    for (const feeds of this.#otherFeeds.values()) feeds.delete(node)
  }

  /** Has the node confirmed this version of our own table? */
  hasConfirmed(node: NodeId, version: number): boolean {
    const feed = this.#ownFeeds.get(node)
    return feed !== undefined && feed.incarnation === this.#replicas.own.incarnation && feed.confirmedVersion >= version
  }

  /** Sends at least one frame, and more until the time slice is over. Returns whether something is left. */
  send(): boolean {
    const queue = this.#queue
    for (let at = 0; at < queue.length; at++) {
      const feed = queue[at]!
      feed.isQueued = false
      while (this.#sendNext(feed))
        if (this.#timeSlice.isOver) {
          this.#queue = queue.slice(at + 1)
          this.#enqueue(feed)
          return true
        }
    }
    queue.length = 0
    return false
  }

  #feedsOf(replica: RemoteTable): Map<NodeId, ReplicaFeed> | undefined {
    return replica === this.#replicas.own ? this.#ownFeeds : this.#otherFeeds.get(replica)
  }

  #feed(node: NodeId, replica: RemoteTable): ReplicaFeed | undefined {
    return this.#feedsOf(replica)?.get(node)
  }

  #getOrCreateFeed(to: NodeId, replica: RemoteTable): ReplicaFeed {
    const feeds = this.#feedsOf(replica) ?? this.#otherFeeds.getOrInsert(replica, new Map())
    return feeds.getOrInsertComputed(to, () => ({
      to,
      replica,
      sentVersion: 0,
      incarnation: 0,
      cursor: undefined,
      unconfirmedFrames: 0,
      confirmedVersion: 0,
      isQueued: false,
    }))
  }

  #enqueue(feed: ReplicaFeed): void {
    if (feed.isQueued) return
    feed.isQueued = true
    this.#queue.push(feed)
    this.#timeSlice.begin()
  }

  /** Continues from what the node has: with an interrupted snapshot, with recent changes, or with a new snapshot. */
  #start(feed: ReplicaFeed, request: TableRequest): void {
    const { replica } = feed
    const { recentChanges, table, version, incarnation } = replica
    const isEmpty = (request.low | request.high) === 0
    if (request.incarnation === incarnation) {
      if (request.position > 0 && request.changes >= recentChanges.since && request.changes <= version) {
        feed.sentVersion = request.changes
        feed.cursor = newCursor(replica, request.position)
        return
      }
      const hasTable = request.version > 0 || isEmpty
      const differs = request.version === version && (request.low !== table.low || request.high !== table.high)
      if (hasTable && request.version >= recentChanges.since && request.version <= version && !differs) {
        feed.sentVersion = feed.confirmedVersion = request.version
        return
      }
      // If the versions are equal and the contents are not, only the owner can repair it.
      if (request.version > version || (differs && replica !== this.#replicas.own)) {
        feed.sentVersion = version
        return
      }
    } else if (request.incarnation > incarnation) {
      feed.sentVersion = version
      return
    } else if (isEmpty && recentChanges.since === 0 && (version > 0 || request.incarnation === 0)) {
      feed.sentVersion = 0
      // The node takes the first frame of changes for a complete table.
      if (version === 0 || this.#encodeChanges(replica, 0) === version) return
    }
    startSnapshot(feed)
  }

  /** Sends one frame if there is something to send and the window allows it. */
  #sendNext(feed: ReplicaFeed): boolean {
    const { replica } = feed
    if (this.#feed(feed.to, replica) !== feed) return false
    if (feed.incarnation !== replica.incarnation) {
      feed.incarnation = replica.incarnation
      feed.confirmedVersion = 0
      startSnapshot(feed)
    }
    if (feed.unconfirmedFrames >= this.#settings.windowFrames) return false
    if (feed.sentVersion < replica.recentChanges.since) startSnapshot(feed)
    // The first frame of a snapshot precedes changes for it. The others are sent when no change is missing.
    if (feed.cursor !== undefined && (feed.cursor.isFirst || feed.sentVersion === replica.version))
      return this.#sendChunk(feed, feed.cursor)
    if (feed.sentVersion < replica.version) return this.#sendChanges(feed)
    if (replica !== this.#replicas.own && feed.unconfirmedFrames === 0) this.stop(feed.to, replica)
    return false
  }

  #sendChanges(feed: ReplicaFeed): boolean {
    const { replica } = feed
    const until = this.#encodeChanges(replica, feed.sentVersion)
    const since = feed.sentVersion
    const header = { node: replica.node, incarnation: replica.incarnation, since, count: until - since }
    if (!gossipFrames.changes.send(this.#peers, feed.to, header, this.#body.view())) return false
    feed.sentVersion = until
    feed.unconfirmedFrames++
    return true
  }

  /** Fills `#body` with the changes after `since`. Returns the version of the last one. */
  #encodeChanges(replica: RemoteTable, since: number): number {
    const isOwn = replica === this.#replicas.own
    if (isOwn && this.#isEncoded(replica, since)) return this.#bodyUntil
    const body = this.#body
    body.clear()
    const { recentChanges, version } = replica
    let until = since
    while (until < version && body.at < this.#settings.frameBytes) {
      until++
      tableEntry.write(body, { key: recentChanges.key(until), value: recentChanges.value(until) })
    }
    this.#bodySince = isOwn ? since : -1
    this.#bodyUntil = until
    this.#bodyIncarnation = replica.incarnation
    return until
  }

  /** Does `#body` contain these changes already, and either all or a full frame of them? */
  #isEncoded({ incarnation, version }: RemoteTable, since: number): boolean {
    const isFull = this.#body.at >= this.#settings.frameBytes
    return since === this.#bodySince && this.#bodyIncarnation === incarnation && (isFull || this.#bodyUntil === version)
  }

  #sendChunk(feed: ReplicaFeed, cursor: SnapshotCursor): boolean {
    const { replica } = feed
    const { table } = replica
    if (cursor.isUnsharded !== table.isUnsharded) {
      // The table was sharded meanwhile. An unsharded table is small, so the snapshot starts again.
      feed.cursor = newCursor(replica, 0)
      return this.#sendChunk(feed, feed.cursor)
    }
    const start = cursor.position
    this.#body.clear()
    this.#bodySince = -1
    const count = feed.sentVersion === replica.version ? this.#encodeEntries(cursor, table) : 0
    const header = {
      node: replica.node,
      incarnation: replica.incarnation,
      version: feed.sentVersion,
      flags: { begins: cursor.isFirst },
      size: table.size,
      start,
      end: cursor.position,
      hash: { low: table.low, high: table.high },
      count,
    }
    if (!gossipFrames.snapshot.send(this.#peers, feed.to, header, this.#body.view())) return false
    cursor.isFirst = false
    feed.unconfirmedFrames++
    if (cursor.position === positions) feed.cursor = undefined
    return true
  }

  /** Appends to `#body` the entries from the cursor on. Returns their number. */
  #encodeEntries(cursor: SnapshotCursor, table: GossipTable): number {
    const body = this.#body
    let count = 0
    while (cursor.position < positions) {
      cursor.entries ??= table.shard(cursor.position)[Symbol.iterator]()
      for (let next = cursor.entries.next(); !next.done; next = cursor.entries.next()) {
        tableEntry.write(body, { key: next.value[0], value: next.value[1] })
        count++
        if (body.at >= this.#settings.frameBytes) return count
      }
      cursor.entries = undefined
      cursor.position = table.isUnsharded ? positions : cursor.position + 1
    }
    return count
  }
}

function startSnapshot(feed: ReplicaFeed): void {
  feed.sentVersion = feed.replica.version
  feed.cursor = newCursor(feed.replica, 0)
}

function newCursor({ table, version }: RemoteTable, position: number): SnapshotCursor {
  const { isUnsharded } = table
  const start = isUnsharded ? 0 : Math.min(position, positions)
  return { position: start, entries: undefined, isFirst: true, version, isUnsharded }
}
