import type { SessionNotes } from './session-notes.ts'
import type { ReceivedSummary, LastReceived, ReceivedSerials, SerialRange } from './snapshot-frame.ts'
import type { NodeId } from '../transport/peers.ts'

export const nothingReceived: ReceivedSummary = { ranges: [], singles: [] }

/** Serials that are remembered for one session at most; then the oldest are forgotten. */
const maxSerials = 65_536
/** Serials of one node in one note. Every checkpoint after a change contains all notes, so few long ones are cheaper. */
const serialsPerNote = 128

/**
 * The messages that one session has received, by node and serial. Also stored as notes, which survive a crash:
 *
 *   floor 17 b         all messages of node b up to 17
 *   span 3 17 b        all messages of b after 3 and up to 17
 *   since 17 b         after 17, all messages of b come directly to this node
 *   seen 20,2,5 b      messages 20, 22 and 27 of b
 *   exact              messages that come directly are remembered as well
 */
export class ReceivedMessages {
  /** For nodes that could not be reached when the session was imported: everything up to these serials was received before. */
  readonly floors: Map<NodeId, number>
  /** Another session of the client may be merged with this one and have received the same messages, so direct ones count too. */
  recordsDirect = false
  readonly #ranges: SerialRange[]
  readonly #singles = new Map<NodeId, Set<number>>()
  #size = 0
  #notes: SessionNotes | undefined = undefined
  /** Serials that have a note of their own. */
  readonly #unpacked = new Map<NodeId, number[]>()
  /** Notes with several serials, the oldest first. */
  readonly #packs: string[] = []

  constructor(floors: Iterable<LastReceived>, { ranges, singles }: ReceivedSummary = nothingReceived) {
    this.floors = new Map(floors)
    this.#ranges = joinRanges(ranges)
    for (const [node, serials] of singles) for (const serial of serials) this.add(node, serial, false)
  }

  /** Restores what `keep` has stored, and the serials after which messages come directly. */
  static recover(notes: SessionNotes): { received: ReceivedMessages; directSince: ReadonlyMap<NodeId, number> } {
    const received = new ReceivedMessages([])
    const directSince = new Map<NodeId, number>()
    for (const note of notes) {
      const [kind, numbers = '', ...rest] = note.split(' ')
      const node = rest.join(' ')
      if (kind === 'exact') received.recordsDirect = true
      if (kind === 'since') directSince.set(node, Number(numbers))
      if (kind === 'floor') received.floors.set(node, Number(numbers))
      if (kind === 'span') received.#ranges.push([rest.slice(1).join(' '), Number(numbers), Number(rest[0])])
      if (kind === 'seen') received.#unpack(note, numbers, node)
    }
    received.#notes = notes
    return { received, directSince }
  }

  /** Stores everything as notes from now on. */
  keep(notes: SessionNotes): void {
    this.#notes = notes
    for (const [node, serial] of this.floors) notes.add(`floor ${serial} ${node}`)
    for (const [node, after, upTo] of this.#ranges) notes.add(`span ${after} ${upTo} ${node}`)
    for (const [node, all] of this.#singles) {
      const serials = [...all]
      for (let at = 0; at < serials.length; at += serialsPerNote)
        this.#pack(node, serials.slice(at, at + serialsPerNote))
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
    this.#notes?.add('exact')
  }

  /** After this message, everything of the node comes directly. */
  noteDirectSince(node: NodeId, serial: number): void {
    this.#notes?.add(`since ${serial} ${node}`)
  }

  /** Forgets the oldest serial of the node with the most serials. */
  #forgetOldest(): void {
    const [largest] = [...this.#singles.values()].sort((a, b) => b.size - a.size)
    const [oldest] = largest!
    largest!.delete(oldest!)
    this.#size--
  }

  #write(notes: SessionNotes, node: NodeId, serial: number): void {
    const unpacked = this.#unpacked.get(node) ?? []
    this.#unpacked.set(node, unpacked)
    unpacked.push(serial)
    notes.add(serialsNote(node, [serial]))
    if (unpacked.length < serialsPerNote) return
    const full = unpacked.splice(0, serialsPerNote)
    this.#pack(node, full)
    for (const one of full) notes.delete(serialsNote(node, [one]))
  }

  #pack(node: NodeId, serials: readonly number[]): void {
    const pack = serialsNote(node, serials)
    this.#notes?.add(pack)
    this.#packs.push(pack)
    if (this.#packs.length * serialsPerNote > maxSerials) this.#notes?.delete(this.#packs.shift()!)
  }

  #unpack(note: string, numbers: string, node: NodeId): void {
    const serials: number[] = []
    for (const step of numbers.split(',')) serials.push((serials.at(-1) ?? 0) + Number(step))
    for (const serial of serials) this.add(node, serial, false)
    if (serials.length > 1) this.#packs.push(note)
    else this.#unpacked.set(node, [...(this.#unpacked.get(node) ?? []), ...serials])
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

/** Each serial after the first is written as the difference to the one before. */
function serialsNote(node: NodeId, serials: readonly number[]): string {
  return `seen ${serials.map((serial, at) => serial - (serials[at - 1] ?? 0)).join()} ${node}`
}
