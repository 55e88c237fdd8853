import { packetIdCount, seqOfPacketId } from '../../sessions/ring.ts'
import { maxUnusedNumbers } from '../mosquitto-db/contents.ts'

/**
 * Numbers the entries of an imported queue. A packet ID follows from the number, and with QoS 2 the client remembers the ID.
 * Messages must keep their order. A PUBREL has none, and Redis moves it to the end of the queue, so it always keeps its ID.
 */
export class QueueNumbers {
  /** Entries from this number on were never sent. */
  sentTo = 0
  /** The numbers of the PUBRELs, in order. */
  readonly released: readonly number[]
  readonly #isReleased: ReadonlySet<number>
  readonly #first: number
  readonly #totals: { unused: number }
  #next: number

  /**
   * @param firstId of the first message, if that was sent
   * @param totals for all queues
   */
  constructor(releasedIds: ReadonlySet<number>, firstId: number | undefined, totals: { unused: number }) {
    this.#totals = totals
    this.#first = startOfShortestRange([...releasedIds, ...(firstId === undefined ? [] : [firstId])]) - 1
    this.released = Array.from(releasedIds, (id) => seqOfPacketId(id, this.#first)).sort((a, b) => a - b)
    this.#isReleased = new Set(this.released)
    if (releasedIds.size > 0) this.sentTo = this.released.at(-1)! + 1
    this.#next = firstId === undefined ? this.sentTo : seqOfPacketId(firstId, this.#first)
  }

  /** The number of the next message, if it can keep this packet ID. */
  keep(packetId: number): number | undefined {
    const seq = seqOfPacketId(packetId, this.#first)
    const unused = seq - this.#next
    if (unused < 0 || this.#isReleased.has(seq) || this.#totals.unused + unused > maxUnusedNumbers) return undefined
    this.#totals.unused += unused
    this.#next = seq + 1
    this.sentTo = Math.max(this.sentTo, seq + 1)
    return seq
  }

  /** The number of the next message, which is sent as a new one. */
  take(): number {
    while (this.#isReleased.has(this.#next)) this.#next++
    return this.#next++
  }
}

/** Packet IDs wrap around, so the range begins after the largest gap. */
function startOfShortestRange(ids: number[]): number {
  ids.sort((a, b) => a - b)
  const gapBefore = (at: number): number => ids[at]! - (at === 0 ? ids.at(-1)! - packetIdCount : ids[at - 1]!)
  return ids[ids.reduce((best, _, at) => (gapBefore(at) > gapBefore(best) ? at : best), 0)] ?? 1
}
