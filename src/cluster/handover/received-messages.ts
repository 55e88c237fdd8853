import type { ReceivedRow } from '../tables.ts'
import { decodeRuns, type SerialPage, SerialSet } from './serial-set.ts'
import type { SessionRows } from './session-rows.ts'
import type { ReceivedSummary, LastReceived, ReceivedRuns, SerialRange } from './snapshot-frame.ts'
import type { NodeId } from '../transport/peers.ts'
import { decodeTarget, encodeTarget } from './relay-codec.ts'
import type { RelayTarget } from './relay-target.ts'
import { convertInheritedEpoch } from '../older-formats/inherited-epochs.ts'

export const nothingReceived: ReceivedSummary = { ranges: [], runs: [] }

/**
 * Runs of serials that are remembered for one session besides those of its queue, in about 20 MB; then the oldest are forgotten.
 * Only a client that goes on reading during a long network split reaches it.
 */
const defaultSpareRuns = 4_000_000
/** The changed pages are stored when there are so many of them, or so many rows of single serials. */
const maxChangedPages = 16
const maxSingleRows = 128

/** The messages that one session has received, by node and serial. Also stored as rows, which survive a crash. */
export class ReceivedMessages {
  /** For nodes that could not be reached when the session was imported: everything up to these serials was received before. */
  readonly floors: Map<NodeId, number>
  /** Another session of the client may be merged with this one and have received the same messages, so direct ones count too. */
  recordsDirect = false
  /** The target of the last relay that another node has announced for the session. That node may lose the relay. */
  relayTarget: RelayTarget | undefined = undefined
  /** The epochs of other sessions of the client whose late messages this one gets. */
  readonly inherited: Set<number>
  readonly #ranges: SerialRange[]
  readonly #sets = new Map<NodeId, SerialSet>()
  readonly #spareRuns: number
  #maxRuns: number
  #runs = 0
  #rows: SessionRows<ReceivedRow> | undefined = undefined
  /** The index of the row of each stored page. */
  readonly #pageRows = new Map<SerialPage, number>()
  /** Pages that differ from their rows, with their node. */
  readonly #changedPages = new Map<SerialPage, NodeId>()
  /** The indexes of rows that are deleted when the changed pages are stored. */
  #replacedRows: number[] = []

  constructor(
    floors: Iterable<LastReceived>,
    { ranges, runs, inherited }: ReceivedSummary = nothingReceived,
    spareRuns = defaultSpareRuns,
  ) {
    this.floors = new Map(floors)
    this.inherited = new Set(inherited)
    this.#ranges = joinRanges(ranges)
    this.#maxRuns = this.#spareRuns = spareRuns
    for (const [node, text] of runs) this.#addRuns(node, text)
  }

  /** Restores what `keep` has stored, and the serials after which messages come directly. */
  static recover(rows: SessionRows<ReceivedRow>): {
    received: ReceivedMessages
    directSince: ReadonlyMap<NodeId, number>
  } {
    const received = new ReceivedMessages([])
    const directSince = new Map<NodeId, number>()
    for (const [index, stored] of rows) {
      const row = convertInheritedEpoch(stored)
      if (row.kind === 'records-direct') received.recordsDirect = true
      else if (row.kind === 'relayed') received.relayTarget = decodeTarget(row.epoch)
      else if (row.kind === 'inherited') received.inherited.add(row.epoch)
      else if (row.kind === 'subscriptions-merged') {
        received.#clearRanges()
        directSince.clear()
      } else if (row.kind === 'direct-since') directSince.set(row.node, row.serial)
      else if (row.kind === 'serials' || row.kind === 'runs') received.#restore(index, row)
      else {
        for (const [node, serial] of row.floors) received.floors.set(node, serial)
        received.#ranges.push(...row.ranges)
      }
    }
    received.#rows = rows
    received.#storePagesIfDue()
    return { received, directSince }
  }

  /** Stores everything as rows from now on. */
  keep(rows: SessionRows<ReceivedRow>): void {
    this.#rows = rows
    rows.add({ kind: 'ranges', floors: [...this.floors], ranges: [...this.#ranges] })
    for (const epoch of this.inherited) rows.add({ kind: 'inherited', epoch })
    for (const [node, { pages }] of this.#sets) for (const page of pages) this.#changedPages.set(page, node)
    this.#storePages(rows)
  }

  /** Deletes the rows. */
  end(): void {
    this.#rows?.end()
  }

  /** The lowest serials of each node first. */
  runs(): ReceivedRuns[] {
    return [...this.#sets].flatMap(([node, set]) => set.pages.map((page): ReceivedRuns => [node, set.textOf(page)]))
  }

  /** No message of a queue of this length is forgotten. */
  makeSpaceFor(queued: number): void {
    this.#maxRuns = Math.max(this.#maxRuns, this.#spareRuns + queued)
  }

  /** The floors are ranges that begin at 0. */
  ranges(): SerialRange[] {
    return [...Array.from(this.floors, ([node, upTo]): SerialRange => [node, 0, upTo]), ...this.#ranges]
  }

  /** Was the message received before the session was imported? */
  inRanges(origin: NodeId, serial: number): boolean {
    if (serial <= (this.floors.get(origin) ?? 0)) return true
    return this.#ranges.some(([node, after, upTo]) => node === origin && serial > after && serial <= upTo)
  }

  /** Adds a single message. False if it is known. @param isStored it is also written as a row */
  add(origin: NodeId, serial: number, isStored: boolean): boolean {
    // Before the serial is added: without `isStored` it must not be on disk before its message.
    this.#storePagesIfDue()
    if (!this.#addRun(origin, serial, serial)) return false
    if (this.#runs > this.#maxRuns) this.#forgetOldest()
    if (isStored && this.#rows)
      this.#replacedRows.push(this.#rows.add({ kind: 'serials', node: origin, serials: [serial] }))
    return true
  }

  inherit(epoch: number): void {
    if (!this.inherited.has(epoch)) this.#rows?.add({ kind: 'inherited', epoch })
    this.inherited.add(epoch)
  }

  recordDirect(): void {
    this.recordsDirect = true
    this.#rows?.add({ kind: 'records-direct' })
  }

  recordRelay(target: RelayTarget): void {
    const isKnown = target.epoch === this.relayTarget?.epoch && target.isMerged === this.relayTarget.isMerged
    if (!isKnown) this.#rows?.add({ kind: 'relayed', epoch: encodeTarget(target) })
    this.relayTarget = target
  }

  /** The ranges do not hold for subscriptions that the session did not have. */
  subscriptionsMerged(): void {
    this.#clearRanges()
    this.#rows?.add({ kind: 'subscriptions-merged' })
  }

  #clearRanges(): void {
    this.floors.clear()
    this.#ranges.length = 0
  }

  /** After this message, everything of the node comes directly. */
  recordDirectSince(node: NodeId, serial: number): void {
    this.#rows?.add({ kind: 'direct-since', node, serial })
  }

  #addRun(node: NodeId, first: number, last: number): boolean {
    let set = this.#sets.get(node)
    if (set === undefined) this.#sets.set(node, (set = new SerialSet((page) => this.#changedPages.set(page, node))))
    const before = set.runs
    const isNew = set.add(first, last)
    this.#runs += set.runs - before
    return isNew
  }

  #addRuns(node: NodeId, text: string): void {
    const bounds = decodeRuns(text)
    for (let at = 0; at < bounds.length; at += 2) this.#addRun(node, bounds[at]!, bounds[at + 1]!)
  }

  #restore(index: number, row: Extract<ReceivedRow, { kind: 'serials' | 'runs' }>): void {
    if (row.kind === 'runs') this.#addRuns(row.node, row.text)
    else for (const serial of row.serials) this.#addRun(row.node, serial, serial)
    this.#replacedRows.push(index)
  }

  /** Forgets the oldest page of the node with the most runs. */
  #forgetOldest(): void {
    const [largest] = [...this.#sets.values()].sort((a, b) => b.runs - a.runs)
    const page = largest!.shift()
    if (page === undefined) return
    this.#runs -= page.runs
    this.#changedPages.delete(page)
    this.#replaceRowOf(page)
  }

  #replaceRowOf(page: SerialPage): void {
    const index = this.#pageRows.get(page)
    if (index !== undefined) this.#replacedRows.push(index)
    this.#pageRows.delete(page)
  }

  #storePagesIfDue(): void {
    const isDue = this.#changedPages.size >= maxChangedPages || this.#replacedRows.length >= maxSingleRows
    if (isDue && this.#rows) this.#storePages(this.#rows)
  }

  /** The new rows come first, so a crash leaves each serial in at least one. */
  #storePages(rows: SessionRows<ReceivedRow>): void {
    for (const [page, node] of this.#changedPages) {
      this.#replaceRowOf(page)
      this.#pageRows.set(page, rows.add({ kind: 'runs', node, text: this.#sets.get(node)!.textOf(page) }))
    }
    this.#changedPages.clear()
    for (const index of this.#replacedRows) rows.delete(index)
    this.#replacedRows = []
  }
}

/** Joins ranges that overlap or touch: every move of a session adds some. */
function joinRanges(ranges: readonly SerialRange[]): SerialRange[] {
  const all: SerialRange[] = []
  for (const [node, after, upTo] of [...ranges].sort((a, b) => a[1] - b[1])) {
    const at = all.findIndex((range) => range[0] === node && after <= range[2])
    if (at < 0) all.push([node, after, upTo])
    else all[at] = [node, all[at]![1], Math.max(all[at]![2], upTo)]
  }
  return all
}
