import type { ReceivedNote } from '../tables.ts'
import type { SessionNotes } from './session-notes.ts'
import type { ReceivedSummary, LastReceived, ReceivedSerials, SerialRange } from './snapshot-frame.ts'
import type { NodeId } from '../transport/peers.ts'

export const nothingReceived: ReceivedSummary = { ranges: [], singles: [] }

/** Serials that are remembered for one session at most; then the oldest are forgotten. */
const maxSerials = 65_536
/** Serials of one node in one note. Few long notes need less memory than many short ones. */
const serialsPerNote = 128

/** The messages that one session has received, by node and serial. Also stored as notes, which survive a crash. */
export class ReceivedMessages {
  /** For nodes that could not be reached when the session was imported: everything up to these serials was received before. */
  readonly floors: Map<NodeId, number>
  /** Another session of the client may be merged with this one and have received the same messages, so direct ones count too. */
  recordsDirect = false
  readonly #ranges: SerialRange[]
  readonly #singles = new Map<NodeId, Set<number>>()
  #size = 0
  #notes: SessionNotes<ReceivedNote> | undefined = undefined
  /** Serials that have a note of their own, by its index. */
  readonly #unpacked = new Map<NodeId, Map<number, number>>()
  /** The indexes of the notes with several serials, the oldest first. */
  readonly #packs: number[] = []

  constructor(floors: Iterable<LastReceived>, { ranges, singles }: ReceivedSummary = nothingReceived) {
    this.floors = new Map(floors)
    this.#ranges = joinRanges(ranges)
    for (const [node, serials] of singles) for (const serial of serials) this.add(node, serial, false)
  }

  /** Restores what `keep` has stored, and the serials after which messages come directly. */
  static recover(notes: SessionNotes<ReceivedNote>): {
    received: ReceivedMessages
    directSince: ReadonlyMap<NodeId, number>
  } {
    const received = new ReceivedMessages([])
    const directSince = new Map<NodeId, number>()
    for (const [index, note] of notes) {
      if (note.kind === 'records-direct') received.recordsDirect = true
      else if (note.kind === 'subscriptions-merged') {
        received.#clearRanges()
        directSince.clear()
      } else if (note.kind === 'direct-since') directSince.set(note.node, note.serial)
      else if (note.kind === 'serials') received.#restoreSerials(index, note.node, note.serials)
      else {
        for (const [node, serial] of note.floors) received.floors.set(node, serial)
        received.#ranges.push(...note.ranges)
      }
    }
    received.#notes = notes
    return { received, directSince }
  }

  /** Stores everything as notes from now on. */
  keep(notes: SessionNotes<ReceivedNote>): void {
    this.#notes = notes
    notes.add({ kind: 'ranges', floors: [...this.floors], ranges: [...this.#ranges] })
    for (const [node, all] of this.#singles) {
      const serials = [...all]
      for (let at = 0; at < serials.length; at += serialsPerNote)
        this.#pack(notes, node, serials.slice(at, at + serialsPerNote))
    }
  }

  /** Deletes the notes. */
  end(): void {
    this.#notes?.end()
  }

  singles(): ReceivedSerials[] {
    return Array.from(this.#singles, ([node, serials]) => [node, [...serials]])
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

  /** Adds a single message. False if it is known. @param isStored it is also written as a note */
  add(origin: NodeId, serial: number, isStored: boolean): boolean {
    let serials = this.#singles.get(origin)
    if (serials === undefined) this.#singles.set(origin, (serials = new Set()))
    if (serials.has(serial)) return false
    serials.add(serial)
    if (++this.#size > maxSerials) this.#forgetOldest()
    if (isStored && this.#notes) this.#write(this.#notes, origin, serial)
    return true
  }

  recordDirect(): void {
    this.recordsDirect = true
    this.#notes?.add({ kind: 'records-direct' })
  }

  /** The ranges do not hold for subscriptions that the session did not have. */
  subscriptionsMerged(): void {
    this.#clearRanges()
    this.#notes?.add({ kind: 'subscriptions-merged' })
  }

  #clearRanges(): void {
    this.floors.clear()
    this.#ranges.length = 0
  }

  /** After this message, everything of the node comes directly. */
  noteDirectSince(node: NodeId, serial: number): void {
    this.#notes?.add({ kind: 'direct-since', node, serial })
  }

  /** Forgets the oldest serial of the node with the most serials. */
  #forgetOldest(): void {
    const [largest] = [...this.#singles.values()].sort((a, b) => b.size - a.size)
    const [oldest] = largest!
    largest!.delete(oldest!)
    this.#size--
  }

  #write(notes: SessionNotes<ReceivedNote>, node: NodeId, serial: number): void {
    const unpacked = this.#unpackedOf(node)
    unpacked.set(notes.add({ kind: 'serials', node, serials: [serial] }), serial)
    if (unpacked.size < serialsPerNote) return
    this.#pack(notes, node, [...unpacked.values()])
    for (const index of unpacked.keys()) notes.delete(index)
    unpacked.clear()
  }

  #pack(notes: SessionNotes<ReceivedNote>, node: NodeId, serials: readonly number[]): void {
    this.#packs.push(notes.add({ kind: 'serials', node, serials }))
    if (this.#packs.length * serialsPerNote > maxSerials) notes.delete(this.#packs.shift()!)
  }

  #restoreSerials(index: number, node: NodeId, serials: readonly number[]): void {
    for (const serial of serials) this.add(node, serial, false)
    if (serials.length > 1) this.#packs.push(index)
    else for (const serial of serials) this.#unpackedOf(node).set(index, serial)
  }

  #unpackedOf(node: NodeId): Map<number, number> {
    let unpacked = this.#unpacked.get(node)
    if (unpacked === undefined) this.#unpacked.set(node, (unpacked = new Map<number, number>()))
    return unpacked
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
