import { RecordReader } from '../../store/records/codec.ts'
import type { NodeId, Peers } from '../transport/peers.ts'
import { FrameType } from '../transport/wire.ts'
import { type ChangesHeader, checkEntries, digestOf, gossipFrames, type SnapshotHeader, tableEntry } from './frames.ts'
import type { IncomingSnapshot, FrameConfirmation, RemoteTable, RemoteTables, SetHash } from './remote-tables.ts'
import type { GossipSender } from './sender.ts'
import { positions } from './table.ts'
import type { TimeSlice } from '../../base/util/time-slice.ts'
import type { GossipSettings } from './gossip.ts'

export interface GossipListener {
  /** A key in the table of another node has changed. A value of 0 means that it is absent. */
  changed(node: NodeId, key: string, value: number, before: number): void
  /** The table is complete, and has a newer version. */
  advanced?(node: NodeId): void
  /** All keys of an evicted node were removed, each with a call of `changed`. */
  reset?(node: NodeId): void
  /** Another node knows a table of ours with this incarnation or a newer one. Ours is higher from now on. */
  superseded?(incarnation: number): void
}

interface GossipReceiverParts {
  readonly peers: Peers
  readonly replicas: RemoteTables
  readonly sender: GossipSender
  readonly timeSlice: TimeSlice
  readonly now: () => number
  readonly settings: GossipSettings
  readonly listeners: readonly GossipListener[]
}

/** Counted since the start. */
export class GossipCounts {
  /** Complete snapshots, and those whose contents did not match their hash. */
  snapshots = 0
  mismatches = 0
  /** Frames that were dropped because `pendingBytes` was exceeded. Their changes are requested again. */
  overruns = 0
  /** Requests for missing changes. */
  requests = 0
  /** Frames of nodes beyond `maxOwners`. */
  rejectedOwners = 0
}

/** While further frames of a table are pending, this number of frames is confirmed at once, because each confirmation is a write to the socket. */
const framesPerConfirmation = 16
const requestIntervalMs = 1000
const maxEvicted = 10_000
/** In a confirmation, these values tell the sender to stop. */
const stopSending = { incarnation: 0, version: 0 }

/**
 * Applies the tables that other nodes send: their own, and those of third nodes.
 *
 *   changes      follow on our version: applied · begin after it: the missing ones are requested · older: ignored
 *   snapshot     applied frame by frame, in the order of the positions. Old keys that it does not contain are removed when their
 *                position is complete. Until the last frame has come and the hash matches, the replica is incomplete.
 *
 * Frames that exceed the time slice wait, in order for each table.
 */
export class GossipReceiver {
  readonly counts = new GossipCounts()
  readonly #parts: GossipReceiverParts
  readonly #reader = new RecordReader()
  #pendingBytes = 0
  /** Tables with pending frames or a sweep. */
  readonly #busy = new Set<RemoteTable>()
  #confirmations: FrameConfirmation[] = []
  /** The last incarnation of evicted nodes, by the hash of their name. */
  readonly #evicted = new Map<number, number>()

  constructor(parts: GossipReceiverParts) {
    this.#parts = parts
  }

  /** Takes a frame with changes or a part of a snapshot. @throws WireError, CorruptRecordError */
  frame(from: NodeId, type: FrameType, reader: RecordReader): void {
    const start = reader.at
    const header = readHeader(type, reader)
    checkEntries(reader, header)
    const { node, incarnation } = header
    const replica = this.#acceptedReplica(node, incarnation)
    const { own } = this.#parts.replicas
    if (replica === undefined) return this.#reject(from, node)
    if (replica === own) {
      if (incarnation > own.incarnation) this.raiseIncarnation(incarnation)
      return
    }
    this.#parts.timeSlice.begin()
    if (!isBusy(replica) && !this.#parts.timeSlice.isOver) return this.#apply(from, replica, header, reader)
    if (this.#pendingBytes > 0 && this.#pendingBytes + reader.end - start > this.#parts.settings.pendingBytes) {
      this.counts.overruns++
      return this.#confirm(from, replica)
    }
    const bytes = reader.buffer.subarray(start, reader.end)
    this.#pendingBytes += bytes.length
    this.#busy.add(replica)
    ;(replica.pendingFrames ??= []).push({ from, type, bytes })
  }

  /** Continues with pending frames until the time slice is over. Returns whether something is left. */
  work(): boolean {
    for (const replica of this.#busy) {
      while (isBusy(replica)) {
        this.#continue(replica)
        if (this.#parts.timeSlice.isOver) break
      }
      // A table that is not done moves to the end, so that a large snapshot does not hold up the changes of the other tables.
      this.#busy.delete(replica)
      if (isBusy(replica)) this.#busy.add(replica)
      if (this.#parts.timeSlice.isOver) break
    }
    return this.#busy.size > 0
  }

  unlinked(node: NodeId): void {
    for (const replica of this.#busy) {
      if (replica.pendingFrames === undefined) continue
      const left = replica.pendingFrames.filter(({ from }) => from !== node)
      for (const { from, bytes } of replica.pendingFrames) if (from === node) this.#pendingBytes -= bytes.length
      replica.pendingFrames = left.length > 0 ? left : undefined
    }
    for (const replica of this.#busy) if (!isBusy(replica)) this.#busy.delete(replica)
    const confirmations = this.#confirmations
    this.#confirmations = confirmations.filter(({ to }) => to !== node)
    for (const { to, replica } of confirmations)
      if (to === node && replica.confirmation?.to === to) replica.confirmation = undefined
    // The others may have waited for the frames that were dropped.
    if (this.#confirmations.length > 0) this.#parts.timeSlice.begin()
  }

  // ── requests and confirmations ─────────────────────────────────────────────────────────────────────────────────

  /** Requests the changes that follow our version of a table, at most once per `requestIntervalMs` from the same node. */
  requestMissing(to: NodeId, replica: RemoteTable): void {
    const nowMs = this.#parts.now()
    if (replica.isEvicted || (replica.requestedFrom === to && nowMs - replica.requestedMs < requestIntervalMs)) return
    const { position = 0, version: changes = 0 } = replica.snapshot ?? {}
    if (!gossipFrames.request.send(this.#parts.peers, to, { position, changes, ...digestOf(replica) })) return
    replica.requestedFrom = to
    replica.requestedMs = nowMs
    this.counts.requests++
  }

  /** Requests a table of which nothing is known here. */
  requestAll(to: NodeId, nodeHash: number): void {
    const request = { nodeHash, incarnation: 0, version: 0, low: 0, high: 0, position: 0, changes: 0 }
    gossipFrames.request.send(this.#parts.peers, to, request)
  }

  /** False also if the snapshot has made no progress for some time. */
  isReceivingSnapshot({ snapshot, requestedMs }: RemoteTable): boolean {
    if (snapshot === undefined || this.#parts.peers.version(snapshot.from) === 0) return false
    return this.#parts.now() - requestedMs < 3 * requestIntervalMs
  }

  /** Sends the confirmations that are due. */
  flush(): void {
    const confirmations = this.#confirmations
    if (confirmations.length === 0) return
    this.#confirmations = []
    for (const confirmation of confirmations) {
      const { replica, frames } = confirmation
      if (replica.pendingFrames !== undefined && frames < framesPerConfirmation) this.#confirmations.push(confirmation)
      else this.#sendConfirmation(confirmation)
    }
  }

  #confirm(to: NodeId, replica: RemoteTable, frames = 1): void {
    this.#parts.timeSlice.begin()
    if (replica.confirmation?.to === to) replica.confirmation.frames += frames
    else this.#confirmations.push((replica.confirmation = { to, replica, frames }))
  }

  #sendConfirmation(confirmation: FrameConfirmation): void {
    const { to, replica, frames } = confirmation
    if (replica.confirmation === confirmation) replica.confirmation = undefined
    const { snapshot, isEvicted } = replica
    const stops = isEvicted || (snapshot !== undefined && snapshot.from !== to)
    const { incarnation, version } = stops ? stopSending : replica
    gossipFrames.confirmation.send(this.#parts.peers, to, { nodeHash: replica.nodeHash, incarnation, version, frames })
  }

  /** The table of `owner` belongs to an evicted node or exceeds `maxOwners`: the sender shall stop. */
  #reject(from: NodeId, owner: NodeId): void {
    const { peers, replicas } = this.#parts
    gossipFrames.confirmation.send(peers, from, { nodeHash: replicas.hashOf(owner), ...stopSending, frames: 1 })
  }

  // ── evicted nodes and incarnations ─────────────────────────────────────────────────────────────────────────────

  /** Removes the table of an evicted node, and ignores it until the node starts again. */
  forget(node: NodeId, incarnation: number): void {
    const replica = this.#parts.replicas.get(node)
    if (replica === this.#parts.replicas.own) return
    this.#rememberEvicted(this.#parts.replicas.hashOf(node), Math.max(incarnation, replica?.incarnation ?? 0))
    if (replica === undefined || replica.isEvicted) return
    for (const { bytes } of replica.pendingFrames ?? []) this.#pendingBytes -= bytes.length
    this.#busy.add(replica)
    this.#parts.sender.drop(replica)
    this.#markIncomplete(replica)
    replica.isEvicted = true
    replica.pendingFrames = undefined
    // The keys are removed in time slices, like those that an empty snapshot does not contain.
    const snapshot: IncomingSnapshot = { from: '', position: 0, version: 0, receivedKeys: new Set(), sweep: undefined }
    const keys = keysBetween(replica, snapshot, positions)
    snapshot.sweep = { to: positions, keys, nextReceivedKeys: undefined, hash: { low: 0, high: 0 } }
    replica.snapshot = snapshot
    this.#parts.timeSlice.begin()
  }

  #rememberEvicted(nodeHash: number, incarnation: number): void {
    const before = this.#evicted.get(nodeHash) ?? 0
    if (before === 0 && this.#evicted.size >= maxEvicted) this.#evicted.delete(this.#evicted.keys().next().value!)
    this.#evicted.set(nodeHash, Math.max(before, incarnation))
  }

  isEvicted(nodeHash: number, incarnation: number): boolean {
    return incarnation <= (this.#evicted.get(nodeHash) ?? -1)
  }

  /** Another process has our name, or this node had this incarnation before. Chooses a higher one. */
  raiseIncarnation(incarnation: number): void {
    const { own } = this.#parts.replicas
    own.incarnation = incarnation + 1
    own.recentChanges.restart(own.version)
    this.#parts.replicas.changed(own)
    this.#parts.sender.changed(own)
    for (const listener of this.#parts.listeners) listener.superseded?.(incarnation)
  }

  /** No more tables are accepted. */
  get isFull(): boolean {
    return this.#parts.replicas.size >= this.#parts.settings.maxOwners
  }

  // ── applying frames ────────────────────────────────────────────────────────────────────────────────────────────

  /** Undefined if the table must be rejected. */
  #acceptedReplica(node: NodeId, incarnation: number): RemoteTable | undefined {
    if (this.#evicted.size > 0 && this.isEvicted(this.#parts.replicas.hashOf(node), incarnation)) return undefined
    let replica = this.#parts.replicas.get(node)
    if (replica === undefined && this.isFull) this.counts.rejectedOwners++
    else replica ??= this.#parts.replicas.getOrCreate(node)
    return replica?.isEvicted ? undefined : replica
  }

  /** Continues a sweep, or applies the next pending frame. */
  #continue(replica: RemoteTable): void {
    if (replica.snapshot?.sweep !== undefined) return this.#sweep(replica, replica.snapshot)
    const frame = replica.pendingFrames?.shift()
    if (replica.pendingFrames?.length === 0) replica.pendingFrames = undefined
    if (frame === undefined) return
    this.#pendingBytes -= frame.bytes.length
    const reader = this.#reader.over(frame.bytes, 0, frame.bytes.length)
    this.#apply(frame.from, replica, readHeader(frame.type, reader), reader)
  }

  /** @param reader stands at the first entry */
  #apply(from: NodeId, replica: RemoteTable, header: ChangesHeader | SnapshotHeader, reader: RecordReader): void {
    if ('since' in header) this.#applyChanges(from, replica, header, reader)
    else this.#applyChunk(from, replica, header, reader)
    this.#confirm(from, replica)
  }

  #applyChanges(from: NodeId, replica: RemoteTable, header: ChangesHeader, reader: RecordReader): void {
    const { incarnation, since, count } = header
    if (incarnation < replica.incarnation) return
    const { snapshot } = replica
    // If both tables were empty, all changes together are the whole table, and no snapshot is necessary.
    const isFromStart = since === 0 && replica.size === 0
    if (isFromStart && (incarnation > replica.incarnation || !replica.isComplete))
      this.#startEmpty(replica, incarnation)
    else if (incarnation > replica.incarnation) return this.requestMissing(from, replica)
    else if (snapshot !== undefined) {
      if (from !== snapshot.from) return
      if (since !== snapshot.version) return this.requestMissing(from, replica)
      for (let left = count; left > 0; left--) {
        const { key, value } = tableEntry.read(reader)
        this.#set(replica, key, value)
      }
      snapshot.version += count
      return
    }
    if (since > replica.version || !replica.isComplete) return this.requestMissing(from, replica)
    this.#applyNewer(replica, since, count, reader)
    this.#advanced(replica)
  }

  #startEmpty(replica: RemoteTable, incarnation: number): void {
    this.#parts.sender.drop(replica)
    this.#markIncomplete(replica)
    replica.incarnation = incarnation
    replica.snapshot = undefined
    replica.isComplete = true
  }

  /** Applies those of `count` changes after `since` that are new here. */
  #applyNewer(replica: RemoteTable, since: number, count: number, reader: RecordReader): void {
    for (let version = since + 1; version <= since + count; version++) {
      const { key, value } = tableEntry.read(reader)
      if (version <= replica.version) continue
      this.#set(replica, key, value)
      replica.recentChanges.push(key, value)
      replica.version = version
    }
  }

  /** Applies a frame of a snapshot, which contains the positions from `start` to `end`. */
  #applyChunk(from: NodeId, replica: RemoteTable, header: SnapshotHeader, reader: RecordReader): void {
    const { incarnation, version, flags, size, start, end, hash, count } = header
    if (incarnation < replica.incarnation) return
    const snapshot = flags.begins ? this.#beginSnapshot(from, replica, incarnation, version, start) : replica.snapshot
    if (snapshot === undefined || snapshot.from !== from || incarnation !== replica.incarnation) return
    if (snapshot.position !== start || snapshot.version !== version) return this.requestMissing(from, replica)
    replica.requestedMs = this.#parts.now()
    // A snapshot in several parts is swept by position, which requires a sharded table.
    replica.table.reserve(end < positions && end > 0 ? Infinity : size)
    const nextReceivedKeys = this.#setEntries(replica, snapshot, start, end, count, reader)
    if (end === start) return
    snapshot.sweep = { to: end, keys: keysBetween(replica, snapshot, end), nextReceivedKeys, hash }
    this.#sweep(replica, snapshot)
    if (isBusy(replica)) this.#busy.add(replica)
  }

  /** Returns the keys of position `end`: a frame may end in the middle of a position. */
  #setEntries(
    replica: RemoteTable,
    { receivedKeys }: IncomingSnapshot,
    start: number,
    end: number,
    count: number,
    reader: RecordReader,
  ): Set<string> | undefined {
    const next = receivedKeys && end > start ? new Set<string>() : undefined
    for (let left = count; left > 0; left--) {
      const { key, value } = tableEntry.read(reader)
      if (receivedKeys !== undefined)
        (next !== undefined && replica.table.position(key) >= end ? next : receivedKeys).add(key)
      this.#set(replica, key, value)
    }
    return next
  }

  /** Begins a snapshot, or continues one after an interrupted link. Undefined: it is not needed. */
  #beginSnapshot(
    from: NodeId,
    replica: RemoteTable,
    incarnation: number,
    version: number,
    start: number,
  ): IncomingSnapshot | undefined {
    const before = incarnation === replica.incarnation ? replica.snapshot : undefined
    if (start > 0) {
      // The sender continues with the changes since `version`, so we must have all before it.
      if (before === undefined || start > before.position || version > before.version) return undefined
      // Another node may lack the changes that were applied here since the request.
      if (version < before.version && from !== before.from) return undefined
      const receivedKeys = before.receivedKeys && new Set<string>()
      return (replica.snapshot = { from, position: start, version, receivedKeys, sweep: undefined })
    }
    if (incarnation === replica.incarnation && replica.isComplete) {
      // The owner sends its current version again when the contents differ.
      const isRepair = from === replica.node && version === replica.version
      if (version <= replica.version && !isRepair) return undefined
    }
    this.#parts.sender.drop(replica)
    replica.incarnation = incarnation
    this.#markIncomplete(replica)
    const receivedKeys = replica.size > 0 ? new Set<string>() : undefined
    return (replica.snapshot = { from, position: 0, version, receivedKeys, sweep: undefined })
  }

  #markIncomplete(replica: RemoteTable): void {
    replica.isComplete = false
    replica.version = 0
    replica.recentChanges.restart(0)
    this.#parts.replicas.changed(replica)
  }

  /** Removes old keys until the time slice is over. */
  #sweep(replica: RemoteTable, snapshot: IncomingSnapshot): void {
    const { to, keys, nextReceivedKeys, hash } = snapshot.sweep!
    for (let steps = 1, next = keys.next(); !next.done; next = keys.next(), steps++) {
      if (!snapshot.receivedKeys!.has(next.value)) this.#set(replica, next.value, 0)
      if (steps % 64 === 0 && this.#parts.timeSlice.isOver) return
    }
    snapshot.sweep = undefined
    snapshot.position = to
    snapshot.receivedKeys = nextReceivedKeys
    if (to < positions) return
    replica.snapshot = undefined
    if (replica.isEvicted) this.#remove(replica)
    else this.#completeSnapshot(replica, snapshot, hash)
  }

  #completeSnapshot(replica: RemoteTable, { from, version }: IncomingSnapshot, { low, high }: SetHash): void {
    if (replica.table.low !== low || replica.table.high !== high) {
      this.counts.mismatches++
      return this.requestMissing(from, replica)
    }
    this.counts.snapshots++
    replica.isComplete = true
    replica.version = version
    replica.recentChanges.restart(version)
    this.#advanced(replica)
  }

  #remove(replica: RemoteTable): void {
    this.#parts.replicas.remove(replica)
    for (const listener of this.#parts.listeners) listener.reset?.(replica.node)
    // The node may have returned meanwhile, and sends its table only on request.
    this.requestAll(replica.node, replica.nodeHash)
  }

  /** The replica has a newer version: informs its owner, and nodes that receive it from us. */
  #advanced(replica: RemoteTable): void {
    this.#parts.replicas.changed(replica)
    this.#parts.sender.changed(replica)
    for (const listener of this.#parts.listeners) listener.advanced?.(replica.node)
    this.#confirm(replica.node, replica, 0)
  }

  #set(replica: RemoteTable, key: string, value: number): void {
    const before = replica.table.set(key, value)
    if (before === value) return
    for (const listener of this.#parts.listeners) listener.changed(replica.node, key, value, before)
  }
}

/** Further frames of the table have to wait. */
function isBusy({ pendingFrames, snapshot }: RemoteTable): boolean {
  return pendingFrames !== undefined || snapshot?.sweep !== undefined
}

/** The keys that a snapshot must contain up to position `to`, or that are outdated. */
function* keysBetween(
  { table }: RemoteTable,
  { position, receivedKeys }: IncomingSnapshot,
  to: number,
): IterableIterator<string> {
  if (receivedKeys === undefined) return
  for (let at = position; at < to; at++) {
    yield* table.keysOfShard(at)
    if (table.isUnsharded) return
  }
}

function readHeader(type: FrameType, reader: RecordReader): ChangesHeader | SnapshotHeader {
  return (type === FrameType.tableChanges ? gossipFrames.changes : gossipFrames.snapshot).read(reader)
}
