import type { BrokerServices } from '../../clients/broker-services.ts'
import { ChannelKind, noChannel } from '../../coordination/port/channel.ts'
import { LargeTableSync } from '../../coordination/tables/large-tables.ts'
import { isLeader } from '../../coordination/quorum/leader.ts'
import { BackgroundWork } from '../../base/util/background-work.ts'
import type { Steps } from '../../base/util/steps.ts'
import type { Lsn } from '../../store/port.ts'
import type { DeviceDescription } from '../devices/device.ts'
import { Admissions } from './admissions.ts'
import { CommandCatalog } from './catalog.ts'
import type {
  Command,
  CommandAnswer,
  CommandCounts,
  DeviceKeys,
  Marks,
  Progress,
  Recipient,
  RecipientName,
} from './command.ts'
import { Controls } from './controls.ts'
import { Holds } from './holds.ts'
import { type CommandEvent, OutcomeWriter } from './outcome-writer.ts'
import {
  chunkSize,
  type Circumstances,
  deriveProgress,
  isLate,
  isReserved,
  isUnanswered,
  marksOf,
  noWitness,
  outcomeOf,
  stateOf,
  timeOf,
  withMark,
  withoutMark,
  witnessFor,
  witnessOf,
} from './outcomes.ts'
import { isNamed } from './recipient-names.ts'
import { Recipients } from './recipients.ts'
import { encodeAnswer } from './rows.ts'
import { Silences, type Stall } from './silences.ts'
import { commandLimits, type RecipientReason, type RecipientState, recipientStates } from './states.ts'
import { type Chunk, emptyCounts } from './stored-command.ts'
import { Submissions } from './submissions.ts'

export type CommandParts = Pick<
  BrokerServices,
  'host' | 'clock' | 'store' | 'cluster' | 'accounts' | 'wheel' | 'voters'
> & {
  readonly memory: { readonly limitBytes: number }
  /** Empty: neither a file nor the store has the user. */
  readonly accountOf: (user: string) => string
  /** See `faultOfReservedTopics`. */
  readonly isOrdinaryTopic: (topic: string) => boolean
}

/** A large command is pushed only in part, and the other nodes pull the rest. */
const pullPauseMs = 1000
const slice = { ms: 2, steps: 64 } as const
/** Answers stay in memory while the store is full, so they are cut to this length. */
const unwrittenAnswerBytes = 256

/**
 * The commands of the cluster, and the outcome of each recipient.
 *
 *   submissions, cancel ──────────────────┐
 *   advance, answered ─▶ OutcomeWriter ───┴─▶ table ◀─▶ other nodes
 *                             └─▶ events        └─▶ CommandCatalog ─▶ openFor, countsOf, visit
 */
export class Commands {
  /** Whether any recipient is open. A field, because each connect and subscription reads it. */
  hasOpen = false
  /** Whether a device is within the limit that `Command.owner` identifies. The REST API defines limits, so the node supplies this. */
  isWithinLimit: (owner: string, device: DeviceDescription) => boolean = () => false
  readonly submissions: Submissions
  readonly admissions: Admissions
  readonly holds: Holds
  readonly #parts: CommandParts
  readonly #circumstances: Circumstances
  readonly #catalog: CommandCatalog
  readonly #writer: OutcomeWriter
  readonly #silences: Silences
  readonly #controls: Controls
  readonly #work: BackgroundWork
  readonly #listeners: ((command: Command) => void)[] = []
  readonly #startedMs: number
  #sync: LargeTableSync | undefined = undefined
  #witness = witnessFor('')
  #isStopped = false

  constructor(parts: CommandParts, publish: (event: CommandEvent) => void) {
    const { clock, store, memory, cluster } = (this.#parts = parts)
    this.#startedMs = Math.floor(clock.wall())
    this.#work = new BackgroundWork(clock, slice, () => {
      const hasWritten = this.#writer.step()
      return this.#catalog.step() || this.#silences.step(clock.now()) || hasWritten
    })
    this.#circumstances = {
      wall: () => clock.wall(),
      isPresent: (witness) =>
        witness === this.#witness ||
        (witness !== noWitness && this.#others().some((node) => witnessFor(node) === witness)),
    }
    this.#catalog = new CommandCatalog({
      ...this.#circumstances,
      store,
      memory,
      isAlone: cluster.alone && cluster.isIsolated !== true,
      hasAllRows: () => this.#isCurrent() && this.#sync?.channel.reachesAll() !== false,
      isCatchingUp: () => this.#sync?.isCatchingUp === true,
      chunkChanged: (chunk) => this.#dropOldReasons(chunk),
      opened: (stored) => {
        this.#silences.opened(stored)
        for (const listener of this.#listeners) listener(stored.header!)
      },
      openChanged: (hasOpen) => (this.hasOpen = hasOpen),
      wake: () => this.#work.wake(),
    })
    this.#writer = new OutcomeWriter(this.#catalog, store, clock, this.#circumstances, publish)
    this.admissions = new Admissions({
      ...parts,
      catalog: this.#catalog,
      circumstances: this.#circumstances,
      isCurrent: () => this.#isCurrent(),
      record: (recipient, outcome) => {
        const [chunk, offset] = this.#placeOf(recipient)
        this.#writer.record(chunk!, offset, outcome)
      },
      whenPushed: (then) => {
        this.#writer.whenWritten(() => {
          this.#sync?.push()
          then()
        })
        this.#work.wake()
      },
    })
    this.#controls = new Controls(this.#catalog, this.admissions, this.#circumstances)
    this.submissions = new Submissions({ ...parts, catalog: this.#catalog })
    this.holds = new Holds(this.#catalog, this.#circumstances)
    this.#silences = new Silences({
      ...this.#circumstances,
      startedMs: this.#startedMs,
      advance: (recipient, state, reason) => this.advance(recipient, state, reason),
      leads: () => this.#leads(),
      hasMajority: () => this.admissions.hasMajority,
    })
  }

  /** An estimate of the memory that the commands take. */
  get bytes(): number {
    return this.#catalog.bytes
  }

  /** The commands that have stopped themselves, until somebody reacts or they expire. */
  get stopped(): Command[] {
    const wallMs = this.#parts.clock.wall()
    return [...this.#catalog.stopped].flatMap(({ header }) => (header && wallMs < header.expiresMs ? [header] : []))
  }

  /** Whether a recipient is open, or may be after a resume. */
  get maySend(): boolean {
    return this.hasOpen || this.#catalog.stopped.size > 0
  }

  get stalls(): Stall[] {
    return this.#silences.stalls
  }

  /** Keeps the commands equal to those of the other nodes. Call it before the cluster is restored. */
  share(): void {
    const { cluster, clock } = this.#parts
    const catalog = this.#catalog
    const sync = (this.#sync = new LargeTableSync([catalog.rows], cluster, clock, {
      kind: ChannelKind.commands,
      pullPauseMs,
      keepsOrder: true,
      accepts: (key, row) => catalog.accepts(key, row),
    }))
    this.#witness = witnessFor(sync.channel.self)
    let targets: readonly string[] = []
    cluster.onDrain({
      handOver: (nodes) => void (targets = nodes),
      left: () => {
        const capable = this.#others().filter((node) => targets.includes(node))
        // Finished commands are no reason to stay if no node can take them.
        if (capable.length === 0) return Number(this.hasOpen)
        return Number(
          catalog.rows.size > 0 && (this.#writer.isBehind || !capable.some((node) => sync.isCopiedBy(node))),
        )
      },
      describe: () => ['commands for devices that no other node has copied'],
    })
  }

  /** Loads the commands of the store. */
  restore(): Steps<void> {
    return this.#catalog.restore()
  }

  /** Calls `then` when this node knows what the reachable nodes have sent and cancelled, or one of them does not answer. */
  whenCaughtUp(then: () => void): void {
    if (this.#sync) this.#sync.whenCaughtUp(() => then())
    else then()
  }

  // ── admin API ──────────────────────────────────────────────────────────────────────────────────────────────────

  /** Nothing more is sent. A recipient that already has the command can still acknowledge and answer it. A `stop` becomes `handled`. */
  cancel(id: string): void {
    const stored = this.#catalog.byId.get(id)
    if (stored?.isInUse && (stored.header!.stop === 'new' || stored.phase === 'open')) this.#catalog.cancel(stored)
  }

  /** Also cancels the commands whose recipients are still on their way from other nodes. */
  cancelAfterRestore(): void {
    for (const stored of this.#catalog.byId.values()) {
      if (stored.header === undefined || stored.phase === 'settled' || stored.phase === 'removed') continue
      const { cancelledMs, control, atBackup } = stored.header
      this.#catalog.cancel(
        stored,
        atBackup ?? (cancelledMs === undefined || control?.isRevocable ? 'open' : 'cancelled'),
      )
    }
  }

  /** No further device gets the command. Await `whenConfirmed` and `admissions.confirmPause`. @returns why it cannot be paused */
  pause(id: string): string | undefined {
    return this.#controls.pause(id)
  }

  /** Continues a command that is paused, has stopped itself, or is held back by unknown outcomes. @returns why it cannot */
  resume(id: string): string | undefined {
    return this.#controls.resume(id)
  }

  pauseStateOf({ id }: Command): { paused: boolean; resumable: boolean } {
    return this.#controls.stateOf(id)
  }

  /** Calls `then` when all changes so far are durable here, and the reachable nodes have applied them or had some time for it. */
  whenConfirmed(then: () => void): void {
    let left = 2
    const done = (): void => void (--left === 0 && then())
    this.#writer.whenWritten(() => {
      this.#parts.store.whenDurable(this.#catalog.rows.lsn, done)
      if (this.#sync) this.#sync.whenApplied(done)
      else done()
    })
    this.#work.wake()
  }

  get(id: string): Command | undefined {
    const stored = this.#catalog.byId.get(id)
    if (!stored?.isInUse) return undefined
    // A request that was repeated across a network split has two ids, and its sender may know only that of the repeat.
    const { idempotency } = stored.header!
    const first = idempotency && this.#catalog.byKey.get(idempotency.key)
    const isRepeat =
      first?.isInUse && first.id < id && first.header!.idempotency?.fingerprint === idempotency?.fingerprint
    return isRepeat ? first.header : stored.header
  }

  /** The number of commands. */
  get size(): number {
    return this.#catalog.order.size
  }

  /** The latest first. @param beforeId only earlier commands */
  latest(count: number, beforeId?: string): Command[] {
    return this.#catalog.order.latest(count, beforeId).map((id) => this.#catalog.byId.get(id)!.header!)
  }

  /** Fast enough to be called for each command of a page. */
  countsOf({ id, size }: Command): CommandCounts {
    const stored = this.#catalog.byId.get(id)
    if (stored !== undefined && stored.phase !== 'partial') return stored.counts(this.#circumstances)
    const counts = emptyCounts()
    // `submissions.check` can return a command whose recipients are on their way.
    if (stored) counts.statuses.waiting = counts.states.waiting = counts.results.open = size
    return counts
  }

  /** Visits the recipients in the order of their index. @param leastIndex earlier ones may be left out */
  *visit(
    command: Command,
    visitor: (name: RecipientName, progress: Progress, index: number) => void,
    leastIndex = 0,
  ): Steps<void> {
    for (const chunk of this.#catalog.byId.get(command.id)?.chunks ?? []) {
      if ((chunk.number + 1) * chunkSize <= leastIndex) continue
      for (const [offset, { name }] of chunk.names.all().entries())
        visitor(name, this.#progressAt(chunk, offset), chunk.number * chunkSize + offset)
      yield
    }
  }

  /** Reads single recipients. @returns undefined: some of them have not arrived, or the command is removed */
  recipientsOf({ id }: Command): Recipients | undefined {
    const stored = this.#catalog.byId.get(id)
    return stored?.isInUse ? new Recipients(stored, this.#circumstances) : undefined
  }

  /** Visits the recipients with these keys in all commands, also in finished ones, which have no index. */
  *visitDevice(
    keys: DeviceKeys,
    visitor: (name: RecipientName, progress: Progress, recipient: Recipient) => void,
  ): Steps<void> {
    const wanted = new Set(
      [keys.key, keys.userKey, keys.anyClientKey, keys.topicKey].filter((key) => key !== undefined),
    )
    for (const stored of this.#catalog.byId.values()) {
      for (const chunk of stored.chunks) {
        if (!stored.isInUse) break
        for (const key of wanted) {
          const place = chunk.names.find(key)
          if (place === undefined || !isNamed(place.name, keys)) continue
          const recipient = { command: stored.header!, index: chunk.number * chunkSize + place.offset }
          visitor(place.name.name, this.#progressAt(chunk, place.offset), recipient)
        }
        yield
      }
    }
  }

  /** When an answered recipient stopped holding back its stage: at its answer, or earlier if it had run out of time. */
  settledMs(recipient: Recipient): number | undefined {
    const [chunk, offset] = this.#placeOf(recipient)
    return chunk && this.#writer.answerMsAt(chunk, offset)
  }

  /** Before the state `answered`, the latest progress report. */
  answerOf(recipient: Recipient): CommandAnswer | undefined {
    const [chunk, offset] = this.#placeOf(recipient)
    return chunk && this.#writer.answerAt(chunk, offset)
  }

  /**
   * Calls `then` once, when no recipient is open or the command is gone. @returns a function that ends the wait
   * @param outlastsStop also waits while a resume can open the command again
   */
  whenFinished({ id }: Command, then: () => void, outlastsStop = false): () => void {
    const stored = this.#catalog.byId.get(id)
    const waiter = (): void => {
      const mayReopen = outlastsStop && stored?.phase === 'finished' && stored.has('revocable', this.#circumstances)
      if (stored?.phase === 'open' || stored?.phase === 'partial' || mayReopen)
        (stored.waiters ??= new Set()).add(waiter)
      else then()
    }
    waiter()
    return () => void stored?.waiters?.delete(waiter)
  }

  // ── delivery ───────────────────────────────────────────────────────────────────────────────────────────────────

  /** Whether a command existed before a time of this node's clock. `createdMs` may be from a clock that is ahead. */
  existedBefore({ id, createdMs }: Command, wallMs: number): boolean {
    return Math.min(createdMs, this.#catalog.byId.get(id)?.arrivedMs ?? Infinity) < wallMs
  }

  /** False: `openFor` and `lateFor` find nothing. */
  get hasOpenOrLate(): boolean {
    return this.#catalog.index.size > 0
  }

  /** The open recipients of a connection, the oldest command first. */
  openFor(keys: DeviceKeys): readonly Recipient[] {
    return this.#find(keys).filter((recipient) => this.isOpenFor(recipient, keys))
  }

  /** The recipients of a connection that have ended without their answer, which may still come. */
  lateFor(keys: DeviceKeys): readonly Recipient[] {
    const wallMs = this.#parts.clock.wall()
    return this.#find(keys).filter(
      (one) =>
        one.command.expectsAnswer && isLate(this.progressOf(one), one.command, wallMs) && !this.#hasLostUser(one),
    )
  }

  /** Whether `openFor` has this recipient. */
  isOpenFor(recipient: Recipient, keys: DeviceKeys): boolean {
    const [chunk, offset] = this.#placeOf(recipient)
    if (chunk === undefined || this.#progressAt(chunk, offset).result !== 'open') return false
    if (!isNamed(chunk.names.at(offset), keys)) return false
    if (!this.#hasLostUser(recipient)) return true
    this.advance(recipient, 'refused', 'user-deleted')
    return false
  }

  #hasLostUser(recipient: Recipient): boolean {
    const [chunk, offset] = this.#placeOf(recipient)
    const { name, account } = chunk!.names.at(offset)
    return account !== '' && this.#parts.accounts.hasEnded(name.user, account)
  }

  /** The recipients in the index, the oldest command first. Within a command, that of `key` comes first. */
  #find(keys: DeviceKeys): Recipient[] {
    const found: Recipient[] = []
    if (this.#catalog.index.size === 0) return found
    for (const key of new Set([keys.key, keys.userKey, keys.anyClientKey, keys.topicKey])) {
      if (key === undefined) continue
      for (const { owner, names, number } of this.#catalog.index.find(key)) {
        const place = owner.isInUse ? names.find(key) : undefined
        if (place && isNamed(place.name, keys))
          found.push({ command: owner.header!, index: number * chunkSize + place.offset })
      }
    }
    return found.sort(({ command: one }, { command: other }) => Number(one.id > other.id) - Number(one.id < other.id))
  }

  nameOf(recipient: Recipient): RecipientName | undefined {
    const [chunk, offset] = this.#placeOf(recipient)
    return chunk?.names.at(offset).name
  }

  progressOf(recipient: Recipient): Progress {
    const [chunk, offset] = this.#placeOf(recipient)
    if (chunk) return this.#progressAt(chunk, offset)
    return deriveProgress(outcomeOf('cancelled', recipient.command.createdMs), recipient.command, this.#circumstances)
  }

  /** Records what this node has seen. An earlier state than the present one is ignored. */
  advance(recipient: Recipient, state: RecipientState, reason?: RecipientReason): void {
    const [chunk, offset] = this.#placeOf(recipient)
    if (chunk === undefined) return
    if (state === 'waiting') reason ??= 'offline'
    const [before, present] = [chunk.outcomeAt(offset), this.#progressAt(chunk, offset)]
    const lead = recipientStates.indexOf(state) - recipientStates.indexOf(present.state)
    // A reservation shows as waiting, and is stored as sent.
    if (lead < 0 || (lead === 0 && (present.result !== 'open' || state !== stateOf(before)))) return
    const marks = stateOf(before) === 'waiting' ? noWitness : marksOf(before)
    const witness = state === 'waiting' && reason !== 'offline' ? this.#witness : marks
    const isOfOtherNode = state === 'waiting' && witnessOf(before) !== noWitness && witnessOf(before) !== this.#witness
    // If the device has moved to another node, the end of its connection here says nothing.
    if (lead === 0 && (isOfOtherNode ? reason === 'offline' : reason === present.reason)) return
    // The wall clock can go back. A new outcome must still win, and must not look like one from before the start.
    const atMs = Math.max(this.#parts.clock.wall(), this.#startedMs, state === stateOf(before) ? timeOf(before) + 1 : 0)
    const outcome = outcomeOf(state, atMs, reason, witness)
    const mayBeSent = reason === 'superseded' && isReserved(before)
    this.#writer.record(chunk, offset, mayBeSent ? withMark(outcome, 'isOvertaken') : outcome)
    this.#catalog.review(chunk.owner)
  }

  /** For a recipient to which the command was sent. `isRejected` also applies while it is offline. */
  mark(recipient: Recipient, mark: keyof Marks): void {
    const [chunk, offset] = this.#placeOf(recipient)
    if (chunk === undefined || this.#progressAt(chunk, offset)[mark]) return
    this.#writer.record(chunk, offset, withMark(chunk.outcomeAt(offset), mark))
    this.#catalog.review(chunk.owner)
  }

  /** The newer message is resent ahead of a command that is paused or in a long backoff, and so does not supersede it. */
  clearOvertaken(recipient: Recipient): void {
    const [chunk, offset] = this.#placeOf(recipient)
    if (chunk === undefined || !this.#progressAt(chunk, offset).isOvertaken) return
    this.#writer.record(chunk, offset, withoutMark(chunk.outcomeAt(offset), 'isOvertaken'))
    this.#catalog.review(chunk.owner)
  }

  /** Writes the new states in the next turn, and not with the next batch. */
  writeSoon(): void {
    if (!this.#writer.isBehind) return
    this.#writer.whenWritten(() => {})
    this.#work.wake()
  }

  answered(recipient: Recipient, payload: Uint8Array, reason?: RecipientReason): void {
    const { store, clock } = this.#parts
    const [chunk, offset] = this.#placeOf(recipient)
    if (chunk === undefined || stateOf(chunk.outcomeAt(offset)) === 'answered') return
    const maxBytes = store.full ? unwrittenAnswerBytes : commandLimits.answerBytes
    chunk.answers ??= new Map()
    const before = chunk.outcomeAt(offset)
    const isLate = isUnanswered(before) || chunk.owner.overdue?.has(recipient.index)
    chunk.answers.set(offset, encodeAnswer(payload, maxBytes, isLate ? timeOf(before) : clock.wall()))
    this.advance(recipient, 'answered', reason)
  }

  /**
   * Writes the answer of a recipient in the next turn, together with the others of this one, and sends it to the other nodes.
   * @param isUrgent it must precede the next record of the store
   * @param then gets the record that must be durable
   */
  storeAnswer(recipient: Recipient, isUrgent: boolean, then: (lsn: Lsn) => void): void {
    const [chunk] = this.#placeOf(recipient)
    if (chunk && isUrgent) this.#writer.writeNow(chunk)
    this.#writer.whenStored(() => {
      this.#sync?.push()
      then(this.#catalog.rows.lsn)
    })
    this.#work.wake()
  }

  /** A progress report proves the delivery, and restarts `answerWithinSeconds`. */
  reported(recipient: Recipient, payload: Uint8Array, reason?: RecipientReason): void {
    const [chunk, offset] = this.#placeOf(recipient)
    if (chunk && this.#progressAt(chunk, offset).result === 'open') this.#writer.report(chunk, offset, payload, reason)
  }

  /** Calls the listener when `openFor` or `lateFor` has all recipients of a new command, also one from another node or from the store. */
  onOpened(listener: (command: Command) => void): void {
    this.#listeners.push(listener)
  }

  #placeOf({ command, index }: Recipient): [chunk: Chunk | undefined, offset: number] {
    return [this.#catalog.byId.get(command.id)?.chunkOf(index), index % chunkSize]
  }

  #progressAt(chunk: Chunk, offset: number): Progress {
    return deriveProgress(chunk.outcomeAt(offset), chunk.owner.header!, this.#circumstances)
  }

  /** Reasons that this node has recorded before its start are those of connections that no longer exist. */
  #dropOldReasons(chunk: Chunk): void {
    if (!chunk.row.includes(this.#witness)) return
    for (let offset = 0; offset < chunk.size; offset++) {
      const outcome = chunk.outcomeAt(offset)
      if (witnessOf(outcome) === this.#witness && timeOf(outcome) < this.#startedMs)
        this.#writer.record(chunk, offset, outcomeOf('waiting', timeOf(outcome) + 1, 'offline'))
    }
  }

  // ── background work ────────────────────────────────────────────────────────────────────────────────────────────

  tick(nowMs: number): void {
    if (this.#isStopped || this.#catalog.rows.size === 0) return
    this.admissions.tick(nowMs)
    this.#writer.tick(nowMs, this.#catalog.unstored.size > 0 && this.#leads())
    this.#work.run()
  }

  /** Writes the states that are waiting. */
  stop(): void {
    if (this.#isStopped) return
    this.#isStopped = true
    this.#work.stop()
    this.#writer.whenWritten(() => {})
    while (this.#writer.writeNext());
    this.#sync?.push()
    this.#sync?.stop()
  }

  /** The reachable nodes that have commands. */
  #others(): readonly string[] {
    return this.#sync?.channel.nodes() ?? []
  }

  /** Whether this node has the rows of the reachable nodes. */
  #isCurrent(): boolean {
    const { cluster } = this.#parts
    const sync = this.#sync
    if (sync === undefined) return cluster.isIsolated !== true
    return cluster.ready && this.#others().every((node) => sync.hasRowsOf(node))
  }

  #leads(): boolean {
    return isLeader(this.#parts.cluster, this.#sync?.channel ?? noChannel) && this.#isCurrent()
  }
}
