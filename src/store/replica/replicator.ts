import { assert } from '../../base/message/reason.ts'
import type { DiskError, Host } from '../../base/host.ts'
import { lacksDescriptors } from '../faults.ts'
import type { Lsn, StoreReplica } from '../port.ts'
import {
  type LogBranch,
  type Copy,
  type CopyChange,
  type CopyOwner,
  DivergedError,
  type Done,
  type ReplicaDatabase,
  ReplicaError,
} from './database.ts'
import { type CopyRelation, relationOf } from './history.ts'
import { OutageDetector } from './outage.ts'
import { call, pause, type Procedure, run } from './procedure.ts'
import { Snapshots } from './snapshots.ts'
import { logEndOf, type WatchedDisk } from './watched-disk.ts'

export interface ReplicaSettings {
  /** While the database does not answer: refuse messages, or acknowledge them from the local disk. */
  readonly whenUnreachable: 'reject' | 'continue'
  /** Acknowledgements wait this long for the database before that happens. */
  readonly timeoutSeconds: number
}

export interface FolderProgress {
  /** See `DirectoryState`. */
  readonly acknowledged: Lsn | undefined
  /** Raises `acknowledged` without waiting for the disk. After a power cut it may have an earlier value. */
  acknowledge(lsn: Lsn): void
}

export interface ReplicaContext {
  readonly folder: FolderProgress
  readonly host: Host
  readonly database: ReplicaDatabase
  readonly settings: ReplicaSettings
  /** The name of the copy. */
  readonly node: string
}

export interface ReplicaStats {
  /**
   *   replicating   acknowledgements wait for the database
   *   copying       the database gets older data; acknowledgements come from the local disk
   *   unreachable   see `whenUnreachable`
   *   fenced        another process has the copy
   */
  readonly state: 'replicating' | 'copying' | 'unreachable' | 'fenced'
  readonly epoch: number
  readonly missingBytes: number
  /** Since the start. */
  readonly commits: number
  readonly commitSeconds: number
  readonly copiedBytes: number
  readonly faults: number
  readonly lastFault: string | undefined
}

interface ClaimedCopy {
  readonly copy: Copy
  /** The clock of the database minus the monotonic clock. */
  readonly offsetMs: number
  /** After a restore: `LogBranch.aheadMs` of the previous holder. */
  readonly aheadMs?: number | undefined
  readonly restore?: StoreReplica['restore']
  /** It has exactly the files of the disk. */
  readonly isIdentical: boolean
  /** For how long an earlier holder may still run its outputs. */
  readonly inheritedLeaseMs?: number
}

interface CopyWriter extends CopyOwner {
  /** Its last branch is that of this process. */
  readonly history: readonly LogBranch[]
}

/** How long other nodes wait unless they know that the process has ended. A start may block for long, and a stopped node may be restarting. */
export const leaseMs = { starting: 60_000, serving: 3000, stopped: 30_000 } as const
export const retryMs = 200
/** An idle node commits this often, which renews its lease and shows whether it was replaced. */
const tickMs = 250
/** When the copy lacks less, acknowledgements wait for the database again. */
const caughtUpBytes = 8 * 1024 * 1024
/** When it lacks more of the log, publishers are slowed down. */
const behindBytes = 32 * 1024 * 1024

/**
 * Keeps the copy of a store up to date. A batch of the log goes to the disk and to the database at the same time, and the
 * next one begins when both are done. Batches that cannot wait for that share the next transaction.
 *
 *   snapshot of the files ─▶ commit chunk … ─▶ commit the last chunk with the list of files ─▶ `copied` ─▶ snapshot …
 *
 * A failed commit is repeated unchanged. The first copy and the catching up after an outage are just larger snapshots.
 */
export class Replicator implements StoreReplica {
  /** The running process that has fenced this one, unless that is a stand-in. */
  displacedBy: Pick<CopyOwner, 'holder' | 'address'> | undefined = undefined
  readonly branch: string
  readonly restoredOffsetMs: number | undefined
  readonly restore: StoreReplica['restore']
  readonly isStandIn: boolean
  /** Some messages have a class that is acknowledged from the local disk. */
  hasLocalClasses = false
  /** After `stop`: the number of the last commit. Undefined: the database has not confirmed a current copy. */
  finalCommit: number | undefined = undefined
  readonly #context: ReplicaContext
  readonly #owner: CopyOwner
  readonly #history: readonly LogBranch[]
  #outputs: LogBranch['outputs'] = undefined
  /** The outputs in the published history. `unsent`: no history was published since the last claim. */
  #sentOutputs: LogBranch['outputs'] | 'unsent' = 'unsent'
  readonly #snapshots: Snapshots
  readonly #outage = new OutageDetector()
  #store!: Parameters<StoreReplica['start']>[0]
  /** `unclaimed` ⇄ `held`, because the database can lose commits. `fenced` is final: another process has the copy. */
  #ownership: 'unclaimed' | 'held' | 'fenced' = 'unclaimed'
  #lastCommit = 0
  /** The last one that this process has had. */
  #epoch: number | undefined = undefined
  /** See `ClaimedCopy.offsetMs`. */
  #offsetMs = 0
  #leaseMs: number = leaseMs.starting
  /** The start has succeeded. */
  #hasServed = false
  /** No successor runs the outputs of this process before this time. */
  #leaseEndMs = -Infinity
  /** Until this time, the previous holder of the copy may not have noticed that it is replaced. */
  readonly #soleFromMs: number
  #tickedMs = Infinity
  /** This process was paused for the length of a lease, and the database has not confirmed a commit since. */
  #wasPaused = false
  #copied: Lsn = 0
  /** Acknowledgements do not wait for the database. */
  #isLagging = true
  /** See `requireCopy`. */
  #requiresCopy = false
  /** The copy has all that was acknowledged, and the database was told so. */
  #isCurrent = false
  #claims = 0
  /** See `abandon`. */
  #isAbandoned = false
  #rebuilds = false
  /** Whether another snapshot is requested. While the replicator is idle, it is the function that begins one. */
  #next: 'due' | 'not-due' | Done<void> = 'due'
  /** During a snapshot, but only until the next tick: the database may not answer. */
  #holdsLog = false
  #stopped: (() => void) | undefined = undefined
  #isRunning = false
  readonly #counts = {
    commits: 0,
    commitSeconds: 0,
    copiedBytes: 0,
    faults: 0,
    lastFault: undefined as string | undefined,
  }

  /** @param claimed undefined: the database was not reachable */
  constructor(
    context: ReplicaContext,
    readonly disk: WatchedDisk,
    { history, ...owner }: CopyWriter,
    claimed: ClaimedCopy | undefined,
  ) {
    this.#context = context
    this.#owner = owner
    this.branch = owner.holder
    this.isStandIn = owner.standIn !== undefined
    this.#snapshots = new Snapshots(disk)
    this.#history = history
    this.#soleFromMs = context.host.clock.now() + (claimed?.inheritedLeaseMs ?? 0)
    if (claimed === undefined) return
    this.#offsetMs = claimed.offsetMs
    this.restore = claimed.restore
    if (claimed.aheadMs !== undefined) this.restoredOffsetMs = claimed.offsetMs + claimed.aheadMs
    this.#continue(claimed.copy, claimed.isIdentical)
    this.#isLagging = !claimed.copy.isCurrent
  }

  get copied(): Lsn {
    return this.#isLagging ? this.#store.log.written : this.#copied
  }

  get refuses(): boolean {
    return this.#outage.isUnreachable && this.#context.settings.whenUnreachable === 'reject'
  }

  get behind(): boolean {
    return !this.#outage.isUnreachable && this.#store.log.written - this.copied > behindBytes
  }

  get mayFailOver(): boolean {
    return this.#owner.failsOver && this.#context.host.clock.now() >= this.#leaseEndMs
  }

  get allowsEarlyClaim(): boolean {
    return this.#owner.failsOver && this.#context.database.showsConnection && (this.isStandIn || !this.hasLocalClasses)
  }

  get isOptional(): boolean {
    return this.#context.settings.whenUnreachable === 'continue'
  }

  get currentForMs(): number {
    // Before its first snapshot is copied, the copy may lack what the previous process has acknowledged alone.
    if (this.stats.state !== 'replicating' || this.#sentOutputs === 'unsent') return 0
    return Math.max(0, this.#context.settings.timeoutSeconds * 1000 - this.#outage.silentMs - tickMs)
  }

  get replacementRisk(): string | undefined {
    const nowMs = this.#context.host.clock.now()
    if (this.#ownership === 'fenced') return 'another process has taken over the replica'
    if (this.#outputs === 'settled') return 'the node of this stand-in is returning'
    if (nowMs < this.#soleFromMs) return 'the process that this one replaces may still run'
    const isUnchecked = this.#wasPaused || nowMs - this.#tickedMs > leaseMs.serving
    if (!isUnchecked || nowMs < this.#leaseEndMs || this.#outage.isUnreachable) return undefined
    return 'this process was paused, and the replica has not responded since'
  }

  get isBusy(): boolean {
    return this.#holdsLog && !this.#isLagging
  }

  get stats(): ReplicaStats {
    const working = this.#isLagging || this.#rebuilds || !this.#isCurrent ? 'copying' : 'replicating'
    const state = this.#ownership === 'fenced' ? 'fenced' : this.#outage.isUnreachable ? 'unreachable' : working
    return { state, epoch: this.#epoch ?? 0, missingBytes: this.#snapshots.missingBytes, ...this.#counts }
  }

  start(store: Parameters<StoreReplica['start']>[0]): void {
    assert(!this.#isRunning, 'a replicator has one run')
    this.#store = store
    this.#isRunning = true
    this.disk.changed = () => this.#wake()
    this.disk.appending = () => this.#due()?.(undefined)
    const stopTicking = this.#context.host.clock.every(tickMs, () => this.#tick())
    run(this.#replicate(), (error) => {
      stopTicking()
      this.#isRunning = false
      this.#endLagging()
      this.#recordAcknowledged()
      this.#snapshots.close()
      if (!error && this.#ownership === 'held' && this.#isCurrent) this.finalCommit = this.#lastCommit
      if (this.#stopped) this.#stopped()
      else store.failed(error!)
    })
  }

  onOutage(listener: () => void): () => void {
    return this.#outage.listen(listener)
  }

  /** The start has succeeded. */
  serve(): void {
    this.#hasServed = true
    this.renewLease(leaseMs.serving)
  }

  /** Commits a lease of this length now, and with each later commit. */
  renewLease(ms: number): void {
    this.#leaseMs = ms
    this.#wake()
  }

  /** See `LogBranch.outputs`. */
  publishOutputs(state: 'running' | 'settled'): void {
    this.#outputs = state
    this.#wake()
  }

  /** Copies all files again. The old copy stays until the new one is complete. */
  rebuild(): void {
    this.#rebuilds = true
    this.#wake()
  }

  /**
   * From now on, a new outage does not let acknowledgements continue without the copy. Call it before the cluster links close:
   * the other nodes take that for the end of the process, and may take over the copy as it is.
   */
  requireCopy(): void {
    this.#requiresCopy = true
  }

  /** The disk is damaged, and the copy is not. The store fails, and nothing that it writes from now on is copied. */
  abandon(error: DiskError): void {
    this.#isAbandoned = true
    if (this.#isRunning) this.#store.failed(error)
  }

  /** Copies what the closed store has written last, unless the database fails or the copy is far behind. */
  stop(then: () => void): void {
    // The store could not be opened, and the next stand-in must not wait for the lease of this start.
    const endsLease = !this.#isRunning && this.#isAbandoned && this.#ownership === 'held'
    if (!this.#isRunning && !endsLease) return then()
    this.#stopped = then
    // Starts that fail again and again must not keep the lease.
    this.renewLease(this.#hasServed && !this.isStandIn ? leaseMs.stopped : this.#inheritedLeaseMs)
    if (endsLease) run(this.#commit({ isCurrent: this.#isCurrent }), () => then())
  }

  /** What is left of the time in which the previous holder may run its outputs. */
  get #inheritedLeaseMs(): number {
    return Math.max(0, this.#soleFromMs - this.#context.host.clock.now())
  }

  *#replicate(): Procedure<void> {
    for (let isLast = false; !isLast;) {
      if (this.#next !== 'due') yield* call<void>((done) => (this.#next = done))
      this.#next = 'not-due'
      isLast = this.#stopped !== undefined
      while (this.#ownership !== 'held') yield* this.#claim()
      if (this.#isAbandoned) yield* this.#commit({ isCurrent: this.#isCurrent })
      else if (this.#rebuilds) yield* this.#beginRebuild()
      else yield* this.#copyNext()
    }
  }

  *#copyNext(): Procedure<void> {
    assert(!this.#holdsLog && typeof this.#next !== 'function', 'one snapshot is copied at a time')
    const before = this.#copied
    this.#holdsLog = true
    try {
      yield* this.#copySnapshot()
    } catch (error) {
      if (!lacksDescriptors(error as DiskError)) throw error
      // The next snapshot includes what this one has not read.
      this.#releaseLog()
      yield* pause(this.#context.host.clock, 100)
      this.#next = 'due'
    } finally {
      this.#releaseLog()
    }
    this.#recordAcknowledged()
    if (this.#copied > before) this.#store.progress()
  }

  #recordAcknowledged(): void {
    this.#context.folder.acknowledge(Math.min(this.copied, this.#store.log.durable))
  }

  *#copySnapshot(): Procedure<void> {
    const snapshots = this.#snapshots
    const { written, durable } = this.#store.log
    const end = Math.max(written, this.disk.appendingTo)
    if (this.#isLagging && !this.#outage.isUnreachable && snapshots.missingBytes <= caughtUpBytes) this.#endLagging()
    // After a failed write, the snapshot removes its batch from the copy.
    this.#copied = Math.min(this.#copied, end)
    // A start that has failed may not have stored the gap in the offsets that its restore needs.
    const isClosed = this.#stopped !== undefined && this.#hasServed && this.#inheritedLeaseMs === 0
    const outputs = this.#outputs
    const sendsHistory = isClosed || outputs !== this.#sentOutputs
    snapshots.take()
    for (let isLast = false; !isLast;) {
      const chunk = yield* snapshots.next(this.#isCurrent)
      if (!snapshots.isValid || (this.#stopped && this.#isLagging)) return
      isLast = snapshots.isRead
      const history = sendsHistory ? this.#publishedHistory(isClosed, outputs) : undefined
      const publish = isLast ? { ...snapshots.publish(), synced: durable, history } : undefined
      if (!(yield* this.#commit({ chunk, publish, isCurrent: !this.#isLagging && (isLast || this.#isCurrent) }))) return
    }
    this.#sentOutputs = outputs
    this.#copied = end
  }

  #publishedHistory(isClosed: boolean, outputs: LogBranch['outputs']): readonly LogBranch[] {
    const aheadMs = this.#store.offsetMs - this.#offsetMs
    return this.#history.with(-1, {
      ...this.#history.at(-1)!,
      aheadMs,
      claims: this.#claims,
      ...(isClosed && { isClosed }),
      ...(outputs && { outputs }),
      ...(outputs === 'settled' && { inheritedLeaseMs: this.#inheritedLeaseMs }),
    })
  }

  /** The other nodes must know that the copy is not current before anything is acknowledged without it. */
  *#beginRebuild(): Procedure<void> {
    if (!(yield* this.#commit({ isCurrent: false }))) return
    this.#rebuilds = false
    this.#next = 'due'
    this.#snapshots.forget()
    this.#isLagging ||= this.#snapshots.missingBytes > caughtUpBytes
    this.#store.progress()
  }

  /** False: the copy is not as this process has left it. */
  *#commit(change: Omit<CopyChange, 'leaseMs'>): Procedure<boolean> {
    const { database, node, host } = this.#context
    assert(this.#ownership === 'held', 'only the holder of a copy commits to it')
    const { holder } = this.#owner
    const commit = { node, holder, epoch: this.#epoch!, commit: ++this.#lastCommit, leaseMs: this.#leaseMs, ...change }
    const startMs = host.clock.now()
    // After an early claim, the successor waits no longer than this, whatever the lease is.
    const leaseEndMs = startMs + Math.min(commit.leaseMs, leaseMs.serving)
    // A commit can shorten the lease, also if its answer is lost.
    this.#leaseEndMs = Math.min(this.#leaseEndMs, leaseEndMs)
    if (!(yield* this.#ask<boolean>((done) => database.commit(commit, done)))) {
      this.#ownership = 'unclaimed'
      this.#next = 'due'
      return false
    }
    this.#leaseEndMs = leaseEndMs
    this.#wasPaused &&= host.clock.now() >= this.#leaseEndMs
    this.#snapshots.committed(change.chunk, host.clock.now() - startMs)
    this.#counts.commits++
    this.#counts.commitSeconds += (host.clock.now() - startMs) / 1000
    this.#counts.copiedBytes += change.chunk?.bytes.length ?? 0
    // Acknowledgements may have stopped waiting during this commit.
    const isCurrent = change.isCurrent && !this.#isLagging
    if (isCurrent && !this.#isCurrent) host.log.info({ node }, 'the replica is current')
    this.#isCurrent = isCurrent
    this.#reached()
    return true
  }

  /** Claims the copy again after the database has lost commits. @throws ReplicaError when another process has it */
  *#claim(): Procedure<void> {
    const { database, node, host } = this.#context
    const found = yield* this.#ask<Copy | undefined>((done) => database.read(node, done))
    if (found && found.holder !== this.#owner.holder) this.#checkEarlier(found, this.#epoch ?? Infinity)
    const claim = { ...this.#owner, node, epoch: found?.epoch ?? 0, leaseMs: this.#leaseMs, resumes: true }
    const copy = yield* this.#ask<Copy | undefined>((done) => database.claim(claim, done))
    if (copy === undefined) return yield* pause(host.clock, retryMs)
    // The previous holder may have committed more before the claim.
    if (found && found.holder !== copy.holder) this.#checkEarlier({ ...copy, folder: found.folder }, Infinity)
    if (this.#epoch !== undefined) host.log.warn({ node }, 'the database has lost replica commits; copying them again')
    this.#offsetMs = copy.readMs - host.clock.now()
    this.#continue({ ...copy, isCurrent: false }, false)
  }

  /** @throws ReplicaError unless the copy is an earlier state of this store, from before this epoch */
  #checkEarlier(copy: Copy, epoch: number): void {
    const relation = this.#relationOf(copy)
    if (relation === 'contained' && copy.epoch < epoch) return
    this.#ownership = 'fenced'
    // Without a lease, the holder is a past process that an old dump has brought back.
    if (copy.standIn === undefined && copy.holder !== this.#owner.holder && copy.leaseLeftMs > 0)
      this.displacedBy = copy
    const by = copy.standIn === undefined ? 'another process' : `node ${copy.standIn}`
    const text = `${by} has taken over the replica of "${this.#context.node}"`
    const isAhead = relation === 'contained' && (this.#context.folder.acknowledged ?? 0) > logEndOf(copy.files)
    if (relation !== 'diverged' && !isAhead) throw new ReplicaError(text)
    throw new DivergedError(`${text}, which lacks messages that were acknowledged here`)
  }

  #relationOf(copy: Copy): CopyRelation {
    const { folder, storeId } = this.#owner
    const history = this.#history
    if (copy.files.length === 0 && history.some((branch) => branch.folder === copy.folder)) return 'contained'
    if (copy.storeId !== storeId) return 'diverged'
    // A copy without a history has nothing of this process.
    const logEnd = copy.history ? this.disk.logEnd : history.at(-1)!.from
    return relationOf(copy, { folder, history, logEnd, acknowledged: this.#context.folder.acknowledged })
  }

  #continue(copy: Copy, isIdentical: boolean): void {
    assert(this.#ownership === 'unclaimed', 'a copy is claimed only after its loss, and never by a replaced process')
    this.#ownership = 'held'
    this.#lastCommit = copy.commit
    this.#epoch = copy.epoch
    this.#claims++
    this.#sentOutputs = 'unsent'
    this.#isCurrent = copy.isCurrent
    this.#snapshots.continueCopy(copy, isIdentical)
  }

  /** Repeats a call until the database answers, or the replicator is stopped. */
  *#ask<T>(start: (done: Done<T>) => void): Procedure<T> {
    for (; ; yield* pause(this.#context.host.clock, retryMs))
      try {
        return yield* call(start)
      } catch (error) {
        this.#counts.faults++
        this.#counts.lastFault = (error as Error).message
        if (this.#stopped) throw error
      }
  }

  #releaseLog(): void {
    this.#holdsLog = false
    this.#store.log.resume()
  }

  #endLagging(): void {
    this.#copied = this.copied
    this.#isLagging = false
  }

  /** Requests a snapshot. @returns a function that begins it, unless another one is being copied */
  #due(): Done<void> | undefined {
    const next = this.#next
    this.#next = 'due'
    return typeof next === 'function' ? next : undefined
  }

  #wake(): void {
    const resume = this.#due()
    if (resume) this.#context.host.clock.endOfTurn(() => resume(undefined))
  }

  #reached(): void {
    if (!this.#outage.reached()) return
    this.#context.host.log.info({ node: this.#context.node }, 'the replica is reachable again')
    this.#store.progress()
  }

  #tick(): void {
    const { settings, host } = this.#context
    const nowMs = host.clock.now()
    this.#wasPaused ||= nowMs - this.#tickedMs > leaseMs.serving
    this.#tickedMs = nowMs
    this.#wake()
    this.#releaseLog()
    this.#recordAcknowledged()
    if (this.#outage.tick(tickMs, settings.timeoutSeconds * 1000)) this.#beginOutage()
    if (this.refuses) this.#outage.notify()
  }

  #beginOutage(): void {
    const { host, node } = this.#context
    const continues = !this.refuses && !this.#requiresCopy
    this.#isLagging ||= continues
    const effect = continues
      ? 'messages are stored on the local disk only'
      : 'messages that must be stored are rejected'
    host.log.error({ node, err: this.#counts.lastFault }, `the replica is unreachable: ${effect}`)
    this.#store.progress()
  }
}
