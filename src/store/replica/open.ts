import type { Disk, DiskError } from '../../base/host.ts'
import { replicaMarkerName } from '../../base/platform/files/restore-marker.ts'
import { format } from '../../base/platform/files/store-format.ts'
import {
  branchOf,
  bytesOf,
  type LogBranch,
  type Claim,
  type Copy,
  type CopyOwner,
  type Done,
  isLeased,
  ReplicaError,
} from './database.ts'
import { isHeldByStart, yieldToStandIn } from './failed-start.ts'
import { type CopyRelation, type DirectoryState, historyOf, relationOf, sharedLogEnd, withBranch } from './history.ts'
import { awaitLease, mayBeRunning } from './lease-wait.ts'
import { filesToKeep, filesToReuse, noSpaceError } from './old-store.ts'
import { call, pause, type Procedure } from './procedure.ts'
import { leaseMs, type FolderProgress, type ReplicaContext, Replicator, retryMs } from './replicator.ts'
import { type ReadChunks, RestoredFiles, roundBytes } from './restore.ts'
import { Snapshots } from './snapshots.ts'
import { logEndOf, WatchedDisk } from './watched-disk.ts'

/** A data directory. All changes except `acknowledge` are durable. */
export interface ReplicatedFolder extends FolderProgress {
  readonly disk: Disk
  readonly storeId: number
  /** `CopyOwner.folder`. Undefined: it was never replicated. Empty: a restore has not ended. */
  readonly marker: string | undefined
  /** Undefined: it has no marker, or one of an earlier version. */
  readonly history: readonly LogBranch[] | undefined
  /** With another marker, `acknowledged` is unknown. */
  setMarker(marker: string, history?: readonly LogBranch[]): void
  /**
   * Removes the store, and prepares for one with this id.
   * @param kept files to move aside instead of deleting them
   * @param reused files that stay in their place, also if they are kept
   */
  reset(storeId: number, kept: readonly string[], reused: readonly string[]): void
}

export interface OpenOptions extends ReplicaContext, Pick<Claim, 'standIn' | 'address' | 'finalCommit'> {
  readonly folder: ReplicatedFolder
  /** Undefined: the broker has no cluster. */
  readonly clusterId?: string | undefined
  /** For a stand-in: the files that the folder has already. */
  readonly warmFiles?: RestoredFiles | undefined
  /** Throws if the start must not use this copy. With it, no start succeeds without the database. */
  readonly checkCopy?: ((copy: Copy | undefined) => void) | undefined
  /** See `WarmCopies.makeRoom`. */
  readonly makeRoom?: ((bytes: number) => void) | undefined
}

/**
 * Claims the copy of a node before its store is opened.
 *
 *   folder             copy (see `CopyRelation`)   result
 *   any                none                        the folder is copied
 *   empty              of another cluster          an error: two clusters have the same schema and names of nodes
 *   empty              has files                   the folder is restored, unless its owner still runs; see `awaitLease`
 *   replicated         contained                   the copy is continued
 *   replicated         replaced                    the folder is restored, unless the copy is in use; see `filesToKeep`
 *   replicated         newer, diverged             an error: either of them may be the right one
 *   never replicated   has files                   the same
 *
 * @throws ReplicaError, DiskError
 */
export function* openReplica(options: OpenOptions): Procedure<Replicator> {
  const { database, node, folder, settings, host, standIn, address, clusterId } = options
  const newId = (): string => Buffer.from(host.random.bytes(12)).toString('hex')
  const disk = new WatchedDisk(folder.disk)
  const failsOver = settings.whenUnreachable === 'reject'
  const own = {
    holder: newId(),
    folder: folder.marker || newId(),
    storeId: folder.storeId,
    format,
    failsOver,
    standIn,
    address,
  }
  const begin = (
    { folder: marker, holder }: CopyOwner,
    before: readonly LogBranch[],
    from: number,
  ): readonly LogBranch[] => {
    folder.setMarker(
      marker,
      withBranch(before, { id: holder, folder: marker, from, ...(clusterId && { cluster: clusterId }) }),
    )
    return folder.history!
  }
  const continueFolder = (): readonly LogBranch[] => begin(own, historyOf(own.folder, folder.history), disk.logEnd)
  const files = options.warmFiles ?? new RestoredFiles(folder.disk)
  let isPrepared = false
  let mayYield = standIn === undefined && address !== ''
  /** The holder of the copy when it was compared with the store that it replaces. */
  let comparedHolder: string | undefined
  /** Holders whose lease does not keep this process from claiming the copy. */
  const endedHolders = new Set([own.holder])
  for (;;) {
    let found: Copy | undefined
    try {
      found = yield* ask<Copy | undefined>(options, (done) => database.read(node, done))
    } catch (error) {
      if (failsOver || options.checkCopy || !folder.marker || disk.files.size === 0) throw error
      return new Replicator(options, disk, { ...own, history: continueFolder() }, undefined)
    }
    options.checkCopy?.(found)
    const restores = mustRestore(options, disk, found, own.holder)
    if (mayYield && !database.showsConnection && found && found.holder !== own.holder && isHeldByStart(found)) {
      mayYield = false
      yield* yieldToStandIn({ host, database, ask: (start) => ask(options, start) }, found)
      continue
    }
    if (standIn === undefined && found && !endedHolders.has(found.holder) && mayBeRunning(found, restores)) {
      endedHolders.add(found.holder)
      yield* awaitLease(options, found, restores, () => ask(options, (done) => database.read(node, done)))
      continue
    }
    if (restores && (!isPrepared || found!.storeId !== folder.storeId)) {
      isPrepared = true
      comparedHolder = folder.marker ? found!.holder : undefined
      prepareRestore(options, files, found!)
      if (standIn === undefined) {
        yield* reportingSpace(options, found!, fetchAhead(options, files, found!))
        continue
      }
    }
    const owner = restores ? { ...own, folder: newId(), storeId: found!.storeId } : own
    const isConfirmed = restores && (yield* awaitStandIn(options, files, found!, comparedHolder))
    const isComplete = restores && isKnownComplete(options, found!, comparedHolder, isConfirmed)
    if (!restores) folder.setMarker(owner.folder, folder.history)
    const copy = yield* claim(options, owner, found?.epoch ?? 0)
    if (copy === undefined) continue
    const offsetMs = copy.readMs - host.clock.now()
    if (found && found.format < format)
      options.host.log.warn(
        { node, from: found.format },
        'the replica is being converted to a new format, which older releases cannot open',
      )
    if (restores) {
      // Except in a failover, a copy that counts as current may be from an old dump, or have missed an outage of the database.
      const isFailover = found!.isCurrent && (standIn ?? found!.standIn) !== undefined
      const completeMs = completeAt(found!) - offsetMs
      if (!isComplete && !folder.disk.list('').includes(replicaMarkerName))
        folder.disk.open(replicaMarkerName, true).close()
      const restored = {
        copy: yield* restore(options, files, copy, found!),
        offsetMs,
        isIdentical: true,
        inheritedLeaseMs: inheritedLeaseMs(found!, copy, isConfirmed),
        aheadMs: copy.history?.at(-1)?.aheadMs,
        restore: { isFailover, completeMs },
      }
      const history = begin(owner, historyOf(found!.folder, copy.history), logEndOf(copy.files))
      folder.acknowledge(copy.synced)
      const local = options.warmFiles?.checked(folder.disk, (error) => replicator.abandon(error)) ?? folder.disk
      const replicator: Replicator = new Replicator(options, new WatchedDisk(local), { ...owner, history }, restored)
      return replicator
    }
    // The previous holder may have committed more before the claim.
    if (found && mustRestore(options, disk, { ...copy, folder: found.folder }, own.holder)) continue
    const history = continueFolder()
    const isIdentical = copy.isCurrent && failsOver
    const trusted = found?.folder === owner.folder ? copy : { ...copy, synced: 0 }
    const continued = isIdentical ? yield* update(options, disk, trusted, history) : trusted
    if (continued)
      return new Replicator(options, disk, { ...owner, history }, { copy: continued, offsetMs, isIdentical })
  }
}

/** A running stand-in commits several times a second. Its outputs wait up to two seconds for their answers. */
const standInMs = { commit: 1000, settle: 3000, poll: 25 }

/**
 * A returning node recalls the outputs of its stand-in, and waits until they are settled; see recall.ts.
 * True: the stand-in has just committed, which succeeds only if the database has all its earlier commits.
 */
function* awaitStandIn(
  options: OpenOptions,
  files: RestoredFiles,
  found: Copy,
  comparedHolder: string | undefined,
): Procedure<boolean> {
  const { database, node, standIn, host } = options
  const { holder } = found
  const outputsOf = (copy: Copy): LogBranch['outputs'] => (copy.isClosed ? undefined : branchOf(copy, holder)?.outputs)
  if (standIn !== undefined || found.standIn === undefined || found.isClosed) return false
  if (holder !== comparedHolder && outputsOf(found) === undefined) return false
  const settleEndMs = host.clock.now() + standInMs.settle
  let last = found
  for (let endMs = host.clock.now() + standInMs.commit; host.clock.now() < endMs;) {
    if (outputsOf(last) === 'running') yield* ask<void>(options, (done) => database.recall(node, holder, done))
    yield* pause(host.clock, standInMs.poll)
    const copy = yield* ask<Copy | undefined>(options, (done) => database.read(node, done))
    if (copy?.epoch !== found.epoch) return false
    const hasCommitted = copy.commit > last.commit && copy.isCurrent
    last = copy
    if (!hasCommitted) continue
    if ((outputsOf(copy) ?? 'settled') === 'settled' || host.clock.now() >= settleEndMs) return true
    // Clients wait for all that is fetched after the claim.
    files.compare(copy)
    if (files.missingBytes(copy.files) >= ahead.smallBytes)
      yield* reportingSpace(options, copy, files.follow(copy, chunkReader(options)))
    endMs = host.clock.now() + standInMs.commit
  }
  return false
}

/**
 * Whether the database has lost no commit of the copy, so that the store continues as after a restart, without a gap in its offsets.
 * For a stand-in, `Failover` has compared the copy with the node's last start. A returning node has compared it with its directory.
 * @param isConfirmed the result of `awaitStandIn`
 */
function isKnownComplete(
  { standIn }: OpenOptions,
  found: Copy,
  comparedHolder: string | undefined,
  isConfirmed: boolean,
): boolean {
  if (standIn !== undefined) return found.isClosed
  if (found.standIn === undefined || found.holder !== comparedHolder) return false
  return found.isClosed ? found.isCurrent : isConfirmed
}

/** See `ClaimedCopy`. Without a confirmation, the database may have lost a claim that has followed the settled stand-in. */
function inheritedLeaseMs(found: Copy, claimed: Copy, isConfirmed: boolean): number {
  if (isConfirmed) return branchOf(claimed, found.holder)?.inheritedLeaseMs ?? leaseMs.serving
  return found.leaseLeftMs > 0 && !found.isClosed ? leaseMs.serving : 0
}

/** A time of the database at which the copy had all that was acknowledged. -Infinity: its lease does not show one. */
function completeAt({ isCurrent, history, holder, readMs, leaseLeftMs }: Copy): number {
  // A holder that has not published its files yet renews the lease of older ones.
  const isWritten = isCurrent && history?.at(-1)?.id === holder
  return isWritten ? readMs + leaseLeftMs - Math.max(...Object.values(leaseMs)) : -Infinity
}

const conflicts: Partial<Record<CopyRelation, string>> = {
  newer: 'is newer than the data directory',
  diverged: 'and the data directory have diverged: each may have acknowledged messages that the other one lacks',
}

function mustRestore(
  { node, folder, standIn, finalCommit, clusterId }: OpenOptions,
  disk: WatchedDisk,
  copy: Copy | undefined,
  holder: string,
): boolean {
  const refuse = (why: string): never => {
    throw new ReplicaError(`the replica of "${node}" ${why}`)
  }
  if (standIn !== undefined && (!copy?.isCurrent || isLeased(copy, finalCommit))) refuse('cannot be taken over now')
  if (copy === undefined)
    return folder.marker === '' && refuse('was deleted during a restore: empty the data directory')
  if (copy.format > format) refuse(`was written by a newer version (format ${copy.format}): use that version`)
  const owner = copy.history?.at(-1)?.cluster
  // A node that keeps its store may get the key of a new cluster, and its copy may then still name the old one.
  if (standIn === undefined && owner && clusterId && owner !== clusterId && copy.storeId !== folder.storeId)
    refuse(`belongs to another cluster (${owner}): give each cluster its own replica.schema`)
  const { marker } = folder
  if (standIn !== undefined || marker === '' || disk.files.size === 0) return true
  if (copy.files.length === 0) return false
  const endStandIn = copy.standIn === undefined ? '' : `godwit cluster leave --node ${node}, then `
  const choose = `To keep the replica, empty the data directory. To keep the data directory, run ${endStandIn}godwit replica rm`
  if (marker === undefined || copy.storeId !== folder.storeId)
    return refuse(`belongs to another data directory. ${choose}`)
  const relation = relationOf(copy, stateOf(marker, folder, disk))
  if (relation in conflicts) refuse(`${conflicts[relation]}. ${choose}`)
  if (relation === 'contained') return false
  const isInUse = copy.leaseLeftMs > 0 && copy.standIn === undefined && copy.holder !== holder
  return !isInUse || refuse('is in use by a broker that has replaced this one. Stop that one, and wait 30 seconds')
}

function stateOf(marker: string, { history, acknowledged }: ReplicatedFolder, disk: WatchedDisk): DirectoryState {
  return { folder: marker, history: historyOf(marker, history), logEnd: disk.logEnd, acknowledged }
}

/** It precedes the claim, so that a start without enough space does not end a stand-in. @throws ReplicaError */
function prepareRestore({ folder, host, node, makeRoom }: OpenOptions, files: RestoredFiles, copy: Copy): void {
  const disk = new WatchedDisk(folder.disk)
  makeRoom?.(bytesOf(copy.files) - bytesOf(disk.files.values()))
  const { marker } = folder
  const sharedEnd = marker ? sharedLogEnd(copy, stateOf(marker, folder, disk)) : Infinity
  const kept = filesToKeep(disk, copy, sharedEnd)
  if (kept.length > 0)
    host.log.warn(
      { node, missingBytes: disk.logEnd - sharedEnd, kept: kept.length === disk.files.size ? 'the whole store' : kept },
      'this node was replaced, and the replica may lack its last writes: they are moved to "replaced" in the data directory',
    )
  else if (marker && disk.files.size > 0)
    host.log.info(
      { node },
      'this node was replaced: it continues from the replica, which had received all of its old data',
    )
  if (marker) files.adopt(filesToReuse(disk, copy, sharedEnd))
  folder.setMarker('')
  folder.reset(copy.storeId, kept, files.names)
  files.scan()
  files.compare(copy)
  const sizes = { bytes: bytesOf(copy.files), missingBytes: files.missingBytes(copy.files) }
  host.log.info({ node, ...sizes }, 'restoring the data directory from the replica')
}

/** A holder may write faster than this node reads, so the rounds are limited. */
const ahead = { spareRounds: 8, smallBytes: 4 * 1024 * 1024, repairMs: 1000 }

/** Fetches most of the copy before the claim, while a stand-in can still serve the clients. */
function* fetchAhead(options: OpenOptions, files: RestoredFiles, first: Copy): Procedure<void> {
  const { database, node, host } = options
  for (let round = 0; round < ahead.spareRounds + bytesOf(first.files) / roundBytes; round++) {
    const copy = yield* ask<Copy | undefined>(options, (done) => database.read(node, done))
    if (copy === undefined) return
    if (logEndOf(copy.files) < first.synced && copy.files.length > 0) {
      // The database has lost commits, which the holder writes again unless it is fenced.
      yield* pause(host.clock, ahead.repairMs)
      continue
    }
    files.compare(copy)
    if (round > 0 && files.missingBytes(copy.files) < ahead.smallBytes) return
    yield* files.follow(copy, chunkReader(options))
  }
}

function chunkReader(options: OpenOptions): ReadChunks {
  return (file, after) => ask(options, (done) => options.database.chunks(options.node, file, after, done))
}

/** Undefined: another process was faster. */
function* claim(options: OpenOptions, owner: CopyOwner, epoch: number): Procedure<Copy | undefined> {
  const { database, node, finalCommit } = options
  const wanted = { ...owner, node, epoch, finalCommit, leaseMs: leaseMs.starting }
  const claimed = yield* ask<Copy | undefined>(options, (done) => database.claim(wanted, done))
  // The claim also fails when it is repeated after its answer was lost.
  const copy = claimed ?? (yield* ask<Copy | undefined>(options, (done) => database.read(node, done)))
  return copy?.holder === owner.holder ? copy : undefined
}

/** @param found the copy before the claim @returns the copy with the number of its last commit */
function* restore(options: OpenOptions, files: RestoredFiles, copy: Copy, found: Copy): Procedure<Copy> {
  const { database, node, host } = options
  const { epoch, holder, isCurrent } = copy
  let { commit } = copy
  const read: ReadChunks = function* (file, after) {
    const renewal = { node, epoch, holder, isCurrent, commit: ++commit, leaseMs: leaseMs.starting }
    if (!(yield* ask<boolean>(options, (done) => database.commit(renewal, done))))
      throw new ReplicaError(`another process has taken over the replica of "${node}" during the restore`)
    return yield* ask(options, (done) => database.chunks(node, file, after, done))
  }
  if (!isCurrent)
    host.log.warn({ node }, 'the replica was not up to date: the newest acknowledged messages may be missing')
  // The files are still those of the previous claim.
  yield* reportingSpace(options, copy, files.complete({ ...copy, epoch: found.epoch, holder: found.holder }, read))
  return { ...copy, commit }
}

function* reportingSpace({ folder }: OpenOptions, copy: Copy, fetching: Procedure<void>): Procedure<void> {
  try {
    yield* fetching
  } catch (error) {
    if ((error as DiskError).code !== 'ENOSPC') throw error
    // Another program has used the space in the meantime.
    throw noSpaceError(copy, bytesOf(new WatchedDisk(folder.disk).files.values()))
  }
}

/**
 * Copies what the last process has only written to the disk, because the broker treats all that it reads at its start as
 * durable. Undefined: the copy must be claimed again.
 */
function* update(
  options: OpenOptions,
  disk: WatchedDisk,
  copy: Copy,
  history: readonly LogBranch[],
): Procedure<Copy | undefined> {
  const { database, node, host } = options
  const { epoch, holder, isCurrent, synced } = copy
  let { commit } = copy
  const snapshots = new Snapshots(disk)
  snapshots.continueCopy(copy, false)
  try {
    snapshots.take()
    do {
      const chunk = yield* snapshots.next(false)
      const publish = snapshots.isRead ? { ...snapshots.publish(), synced, history } : undefined
      const change = { node, epoch, holder, isCurrent, chunk, publish, commit: ++commit, leaseMs: leaseMs.starting }
      const startMs = host.clock.now()
      if (!(yield* ask<boolean>(options, (done) => database.commit(change, done)))) return undefined
      snapshots.committed(chunk, host.clock.now() - startMs)
    } while (!snapshots.isRead)
    return { ...copy, commit, files: snapshots.files }
  } finally {
    snapshots.close()
  }
}

/** Repeats a call for `timeoutSeconds`. */
function* ask<T>({ host, settings }: OpenOptions, start: (done: Done<T>) => void): Procedure<T> {
  for (const endMs = host.clock.now() + settings.timeoutSeconds * 1000; ; yield* pause(host.clock, retryMs))
    try {
      return yield* call(start)
    } catch (error) {
      if (host.clock.now() >= endMs)
        throw new ReplicaError(`the replica cannot be used: ${(error as Error).message}`, { cause: error })
    }
}
