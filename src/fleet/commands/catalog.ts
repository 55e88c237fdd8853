import { ReplicatedTable } from '../../coordination/tables/table.ts'
import type { Store } from '../../store/port.ts'
import { textCodec } from '../../store/tables/codecs.ts'
import { sessionShareOf } from '../../base/quotas/quotas.ts'
import { addCount } from '../../base/util/add-count.ts'
import { Heap } from '../../base/util/heap.ts'
import { itemsPerStep, type Steps } from '../../base/util/steps.ts'
import { MiB } from '../../base/util/units.ts'
import { textBytes } from '../devices/table.ts'
import type { CommandRefusal } from './command.ts'
import { failureLimitOf, isPaced } from './drafts.ts'
import { IdOrder } from './id-order.ts'
import { OpenIndex } from './open-index.ts'
import { chunkSize, type Circumstances, lastAnswerMs, outcomeChars } from './outcomes.ts'
import { NameLookup } from './recipient-names.ts'
import {
  changedHeader,
  decodeHeader,
  type HeaderState,
  isNewReport,
  isValidRow,
  mergeRows,
  noControl,
  partsOfKey,
  rowKey,
  rowKinds,
  stateOfHeader,
  timeOfId,
  tombstone,
} from './rows.ts'
import { commandLimits } from './states.ts'
import { Chunk, StoredCommand } from './stored-command.ts'

/** Estimates of the memory besides the texts: for a row, for the objects of a command, and for an entry of the index. */
export const overheadBytes = { row: 250, command: 800, open: 48 } as const
const keptMs = commandLimits.keptSeconds * 1000
/** No node has a command for longer. */
const lifetimeMs = commandLimits.expiresSeconds * 1000 + keptMs
/** Rows without a header are kept for this long. */
const orphanMs = 600_000

export interface CatalogContext extends Circumstances {
  readonly store: Pick<Store, 'table'>
  readonly memory: { readonly limitBytes: number }
  /** No other node can have a command, so tombstones are not needed. */
  readonly isAlone: boolean
  /** Whether this node has the rows of all other nodes. */
  hasAllRows(): boolean
  /** Whether rows of earlier commands may still be on their way. */
  isCatchingUp(): boolean
  /** The chunk has a new row, or was loaded. */
  chunkChanged(chunk: Chunk): void
  opened(stored: StoredCommand): void
  openChanged(hasOpen: boolean): void
  /** `step` has work. */
  wake(): void
}

export function rowBytes(row: string | undefined): number {
  return row === undefined ? 0 : overheadBytes.row + textBytes(row)
}

/** Follows the table: loads the commands whose rows are complete, keeps their phases, and forgets them. */
export class CommandCatalog {
  readonly rows: ReplicatedTable<string>
  readonly byId = new Map<string, StoredCommand>()
  /** By idempotency key. */
  readonly byKey = new Map<string, StoredCommand>()
  /** By the key of a device: the chunks in which its outcome is no ending, or in which its answer may be late. */
  readonly index = new OpenIndex<Chunk>()
  readonly order = new IdOrder((id) => this.byId.get(id)?.isInUse === true)
  /** The commands with endings that show and are not stored, each with the time since when that is so. */
  readonly unstored = new Map<StoredCommand, number>()
  /** The commands whose `stop` is `new`. */
  readonly stopped = new Set<StoredCommand>()
  /** The open commands with a pause, stages or a rate, which can hold back later ones for long. */
  readonly holding = new Set<StoredCommand>()
  /** The greatest time in an id. */
  latestIdMs = 0
  readonly #context: CatalogContext
  readonly #loading = new Set<StoredCommand>()
  /** Has those of `#loading`, and others that have left it. */
  readonly #loadOrder = new Heap<StoredCommand>(byId)
  /** By sender: the memory of its commands that cannot give way. */
  readonly #senderBytes = new Map<string | undefined, number>()
  readonly #removing = new Set<StoredCommand>()
  /** By the time at which a command expires, or is forgotten. */
  readonly #due = new Heap<StoredCommand>(byId, (stored, at) => (stored.dueAt = at))
  /** By the time at which a command has finished. */
  readonly #settled = new Heap<StoredCommand>(byId, (stored, at) => (stored.settledAt = at))
  /** Their keys, by the time of the id. */
  readonly #tombstones = new Heap<string>(() => 0)
  /** Tombstones up to this time of the id were dropped. */
  #droppedMs = 0
  #openCommands = 0
  #commandBytes = 0
  /** The part of `#commandBytes` that is free soon, or can be freed. */
  #spareBytes = 0

  constructor(context: CatalogContext) {
    this.#context = context
    this.rows = new ReplicatedTable(context.store, {
      name: 'commands',
      isStored: true,
      codec: textCodec,
      merge: mergeRows,
    })
    this.rows.onChange(({ key, row, before }) => this.#rowChanged(key, row, before))
  }

  /** 4 MiB of a memory limit of 128 MiB, and 67 MiB of 512 MiB. The rows are in V8's heap, which is small also on a large machine. */
  get limitBytes(): number {
    const { limitBytes } = this.#context.memory
    return Math.min(Math.max(limitBytes / 32, (limitBytes - 112 * MiB) / 6), 256 * MiB)
  }

  /** An estimate. */
  get bytes(): number {
    return this.#commandBytes + this.index.size * overheadBytes.open + this.#tombstones.size * overheadBytes.row
  }

  /** What is left of `limitBytes` if all settled commands give way. */
  get roomBytes(): number {
    return this.limitBytes - this.bytes + this.#spareBytes
  }

  /** Undefined: the sender's fair-share quota has room. */
  lackOfRoom(neededBytes: number, sender: string | undefined): CommandRefusal | undefined {
    const { roomBytes, limitBytes } = this
    const ownBytes = this.#senderBytes.get(sender) ?? 0
    const leftBytes = sessionShareOf(limitBytes, limitBytes - roomBytes, ownBytes) - ownBytes
    if (neededBytes <= leftBytes) return undefined
    const [needed, left, limit, own] = [neededBytes, Math.max(0, leftBytes), limitBytes, ownBytes].map((bytes) =>
      (bytes / MiB).toFixed(1),
    )
    return {
      kind: 'full',
      text: `the command needs ${needed} MiB, and open commands leave ${left} of ${limit} MiB to ${sender ?? 'its sender'}, whose own take ${own} MiB: cancel some, select fewer devices, or raise memory.limitBytes`,
    }
  }

  /** Reads the rows of the store. */
  *restore(): Steps<void> {
    let count = 0
    for (const [key, row] of this.rows) {
      this.#rowChanged(key, row, undefined)
      if (++count % itemsPerStep === 0 || row.length > 16_384) yield
    }
    while (this.#loadOrder.size > 0) {
      const stored = this.#loadOrder.take()
      while (this.load(stored)) yield
    }
  }

  /** Whether the row of another node is valid, and is not of a forgotten command. */
  accepts(key: string, row: string): boolean {
    if (row === this.rows.get(key) || !isValidRow(key, row)) return false
    const { id } = partsOfKey(key)
    if (row === tombstone) return this.byId.has(id) || timeOfId(id) > this.#droppedMs
    return this.rows.get(rowKey(id, rowKinds.header)) !== tombstone
  }

  /** Ends a command for good, also one that has stopped itself. */
  cancel(stored: StoredCommand, atBackup = stored.header!.atBackup): void {
    const { cancelledMs = this.#context.wall(), stop, control } = stored.header!
    this.change(stored, {
      cancelledMs,
      stop: stop && 'handled',
      control: control && { ...control, isRevocable: false },
      atBackup,
    })
  }

  change({ id, header }: StoredCommand, changes: Partial<HeaderState>): void {
    const key = rowKey(id, rowKinds.header)
    this.rows.merge(key, changedHeader(this.rows.get(key)!, { ...header!, ...changes }))
  }

  /** Removes a command from all nodes. */
  forget(id: string): void {
    this.rows.merge(rowKey(id, rowKinds.header), tombstone)
  }

  /** Does a small part of the background work. @returns whether there was any */
  step(): boolean {
    const loading = this.#nextToLoad()
    const [removing] = this.#removing
    if (loading) this.load(loading)
    else if (removing) this.#removeSome(removing)
    else if (this.#due.firstTime <= this.#context.wall()) this.#timeReached(this.#due.first)
    else if (this.#hasSurplusTombstone()) this.#dropTombstone()
    else if (this.#settled.size > 0 && this.bytes > this.limitBytes) this.forget(this.#settled.first.id)
    else return false
    return true
  }

  /** A device gets a command as soon as that is loaded, so the earliest one comes first. */
  #nextToLoad(): StoredCommand | undefined {
    const order = this.#loadOrder
    while (order.size > 0 && !this.#loading.has(order.first)) order.take()
    return order.size === 0 || this.#context.isCatchingUp() ? undefined : order.first
  }

  /** Loads the next chunk of a command that has all its rows. @returns whether there was one */
  load(stored: StoredCommand): boolean {
    if (!this.#loading.has(stored)) return false
    const { id, chunks } = stored
    const left = stored.header!.size - chunks.length * chunkSize
    const size = Math.min(left, chunkSize)
    const names = new NameLookup(this.rows.get(rowKey(id, rowKinds.names, chunks.length)) ?? '')
    const row = this.rows.get(rowKey(id, rowKinds.outcomes, chunks.length)) ?? ''
    const isValid = names.size === size && row.length >= size * outcomeChars
    if (!isValid || left === size) this.#loading.delete(stored)
    if (!isValid) return false
    const chunk = new Chunk(stored, chunks.length, names, row, this.index)
    chunks.push(chunk)
    this.#context.chunkChanged(chunk)
    if (left > size) return true
    this.#setPhase(stored, 'finished')
    this.review(stored)
    if (stored.phase === 'open' || stored.indexed > 0) this.#context.opened(stored)
    return true
  }

  /** Brings the phase of a command up to date, after a change of its outcomes or of the time. */
  review(stored: StoredCommand): void {
    if (!stored.isInUse) return
    const context = this.#context
    const isSettled = stored.unended === 0 && stored.chunks.every(({ unwritten }) => unwritten === undefined)
    const phase = isSettled ? 'settled' : stored.has('open', context) ? 'open' : 'finished'
    if (!stored.has('due', context)) this.unstored.delete(stored)
    else if (!this.unstored.has(stored)) this.unstored.set(stored, context.wall())
    if (phase !== stored.phase) this.#setPhase(stored, phase)
    this.#charge(stored)
    if (phase === 'open' && (isPaced(stored.header!) || stored.header!.control?.isPaused)) this.holding.add(stored)
    else this.holding.delete(stored)
    if (phase !== 'open') release(stored)
    else this.#stopAtLimit(stored)
  }

  /** Each node decides this for itself, so a command also stops in a part of the cluster that has no leader. */
  #stopAtLimit(stored: StoredCommand): void {
    const context = this.#context
    const { cancelledMs, control = noControl } = stored.header!
    const limit = cancelledMs === undefined ? failureLimitOf(stored.header!) : undefined
    // The recipients that were not sent the command say nothing about it, and do not count.
    if (limit === undefined || stored.counts(context).statuses.failed < control.failed + limit) return
    this.change(stored, { cancelledMs: context.wall(), stop: 'new', control: { ...control, isRevocable: true } })
  }

  #setPhase(stored: StoredCommand, phase: StoredCommand['phase']): void {
    const { bytes, isInUse: wasInUse } = stored
    this.#addBytes(stored, -bytes)
    this.#openCommands += Number(phase === 'open') - Number(stored.phase === 'open')
    this.#context.openChanged(this.#openCommands > 0)
    stored.phase = phase
    this.#addBytes(stored, bytes)
    this.#charge(stored)
    if (stored.isInUse && !wasInUse) this.order.add(stored.id)
    if (wasInUse && !stored.isInUse) this.order.removed()
    if (stored.settledAt >= 0) this.#settled.take(stored.settledAt).settledAt = -1
    if (phase === 'settled') this.#settled.add(stored.changedMs, stored)
    if (phase === 'open' || phase === 'finished') this.#schedule(stored, stored.header!.expiresMs)
    else this.#schedule(stored, phase === 'settled' ? nextStepMs(stored) : Infinity)
  }

  #charge(stored: StoredCommand): void {
    const isKept = stored.phase === 'open' || stored.phase === 'finished'
    const bytes = isKept ? stored.bytes + stored.indexed * overheadBytes.open : 0
    addCount(this.#senderBytes, stored.header?.sender, bytes - stored.chargedBytes)
    stored.chargedBytes = bytes
  }

  #schedule(stored: StoredCommand, atMs: number): void {
    if (stored.dueAt >= 0) this.#due.take(stored.dueAt).dueAt = -1
    if (atMs < Infinity) this.#due.add(atMs, stored)
  }

  #timeReached(stored: StoredCommand): void {
    const context = this.#context
    if (stored.phase === 'finished') this.#schedule(stored, Infinity)
    if (stored.phase === 'open' || stored.phase === 'finished') this.review(stored)
    else if (stored.phase === 'settled' && (stored.indexed > 0 || context.wall() < nextStepMs(stored))) {
      if (context.wall() >= nextStepMs(stored)) stored.chunks.find((chunk) => chunk.indexesUnanswered)!.unload()
      this.#schedule(stored, nextStepMs(stored))
    }
    // A node that is away may have the missing header.
    else if (stored.header !== undefined || context.hasAllRows()) this.forget(stored.id)
    else this.#schedule(stored, context.wall() + orphanMs)
  }

  #rowChanged(key: string, row: string | undefined, before: string | undefined): void {
    if (row === undefined) return
    const { id, kind, number } = partsOfKey(key)
    if (row === tombstone && !this.byId.has(id)) return this.#tombstones.add(timeOfId(id), key)
    const stored = this.byId.get(id) ?? this.#add(id)
    const isHeader = kind === rowKinds.header
    // The fields of a header are also in memory as values.
    this.#addBytes(stored, (isHeader ? 2 : 1) * (rowBytes(row) - rowBytes(before)))
    if (!isHeader && before === undefined) stored.keys.push(key)
    if (stored.phase === 'removed') return
    // After a crash during a removal, other rows can come before the tombstone.
    if (this.rows.get(rowKey(id, rowKinds.header)) === tombstone) return this.#beginRemoval(stored)
    const chunk = kind === rowKinds.outcomes ? stored.chunks[number] : undefined
    const wasCancelled = stored.header?.cancelledMs !== undefined
    if (isHeader) this.#headerChanged(stored, row)
    else if (kind !== rowKinds.answer && before === undefined) stored.chunkRows++
    if (kind === rowKinds.answer && stored.isInUse && isNewReport(row, before))
      stored.advancedMs = Math.max(stored.advancedMs, this.#context.wall())
    if (chunk) {
      chunk.rowChanged(row)
      this.#context.chunkChanged(chunk)
    }
    if (stored.phase !== 'partial') {
      this.review(stored)
      if (wasCancelled && stored.header!.cancelledMs === undefined) this.#context.opened(stored)
      return
    }
    if (stored.header === undefined || stored.chunkRows < 2 * Math.ceil(stored.header.size / chunkSize)) return
    this.#loading.add(stored)
    this.#loadOrder.add(0, stored)
    this.#context.wake()
  }

  #add(id: string): StoredCommand {
    const stored = new StoredCommand(id, this.#context.wall())
    this.byId.set(id, stored)
    this.latestIdMs = Math.max(this.latestIdMs, timeOfId(id))
    this.#addBytes(stored, overheadBytes.command)
    this.#schedule(stored, this.#context.wall() + orphanMs)
    return stored
  }

  #addBytes(stored: StoredCommand, bytes: number): void {
    stored.bytes += bytes
    this.#commandBytes += bytes
    if (stored.phase === 'settled' || stored.phase === 'removed') this.#spareBytes += bytes
  }

  #headerChanged(stored: StoredCommand, row: string): void {
    const state = stateOfHeader(row)
    if (state.stop === 'new') this.stopped.add(stored)
    else this.stopped.delete(stored)
    if (stored.header) return void Object.assign(stored.header, state)
    const header = (stored.header = decodeHeader(stored.id, row))
    if (header) this.#schedule(stored, Math.max(header.expiresMs + keptMs, this.#context.wall() + orphanMs))
    if (header?.idempotency === undefined) return
    const other = this.byKey.get(header.idempotency.key)
    const [earlier, later] = other && other.id < stored.id ? [other, stored] : [stored, other]
    // A key can be used again when its command is forgotten, which a returning node may learn later.
    const isRepeat = later !== undefined && later.header!.createdMs < earlier.header!.expiresMs
    this.byKey.set(header.idempotency.key, isRepeat ? earlier : (later ?? earlier))
    if (isRepeat && later.header!.cancelledMs === undefined) this.cancel(later)
  }

  #beginRemoval(stored: StoredCommand): void {
    const key = stored.header?.idempotency?.key
    if (key !== undefined && this.byKey.get(key) === stored) this.byKey.delete(key)
    this.#setPhase(stored, 'removed')
    this.#loading.delete(stored)
    this.unstored.delete(stored)
    this.stopped.delete(stored)
    this.holding.delete(stored)
    this.#removing.add(stored)
    this.#context.wake()
    release(stored)
  }

  #removeSome(stored: StoredCommand): void {
    const chunk = stored.chunks.pop()
    if (stored.indexed > 0) chunk?.unload()
    for (const key of stored.keys.splice(-itemsPerStep)) this.rows.forget(key)
    if (stored.chunks.length > 0 || stored.keys.length > 0) return
    this.#addBytes(stored, -stored.bytes)
    this.#removing.delete(stored)
    this.byId.delete(stored.id)
    this.#tombstones.add(timeOfId(stored.id), rowKey(stored.id, rowKinds.header))
  }

  #hasSurplusTombstone(): boolean {
    const { size, firstTime } = this.#tombstones
    const maxBytes = this.#context.isAlone ? 0 : this.limitBytes / 4
    return size * overheadBytes.row > maxBytes || firstTime + lifetimeMs < this.#context.wall()
  }

  #dropTombstone(): void {
    this.#droppedMs = Math.max(this.#droppedMs, this.#tombstones.firstTime)
    this.rows.forget(this.#tombstones.take())
  }
}

/** When a settled command leaves the index, because no late answer is expected any more; after that, when it is forgotten. */
function nextStepMs({ header, changedMs, indexed }: StoredCommand): number {
  return Math.min(changedMs + keptMs, indexed > 0 ? lastAnswerMs(header!) : Infinity)
}

function byId(one: StoredCommand, other: StoredCommand): number {
  return one.id < other.id ? -1 : 1
}

function release(stored: StoredCommand): void {
  const { waiters } = stored
  stored.waiters = undefined
  for (const then of waiters ?? []) then()
}
