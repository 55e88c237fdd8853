import type { OutputRow } from '../../destinations/tables.ts'
import type { OutputState } from '../states.ts'
import { OffsetBits } from './offset-bits.ts'
import type { StoredSource } from './stored-source.ts'

/** In the `OutputState`: the `OffsetBits` with the prefix `deferred/STREAM/`. */
export const deferredKey = 'deferred/'

/** Their offsets are in memory. */
const maxMessages = 200_000
/** The part of each limit of the source that the messages from the oldest deferred one on may use. The rest is time to react. */
const limitShare = { buffer: 0.9, stream: 0.5 }

/**
 * The messages that the progress has passed, and that are still to be sent. See `Deferrals`. They stay where they are in the source,
 * and `OutputRow.deferred` keeps a buffer from removing them.
 */
export class DeferredOffsets {
  readonly #source: StoredSource

  constructor(source: StoredSource) {
    this.#source = source
  }

  /** Whether a message may be deferred. A source that is left must not wait for hours, and a node of release 0.9.0 would never send it. */
  get isAvailable(): boolean {
    return !this.#source.isLeft() && !this.#source.hasOlderNodes()
  }

  /** The oldest must become dead letters, because the source would soon remove them, or cannot keep them. */
  get mustShrink(): boolean {
    const { deferred } = this.#row
    if (deferred === undefined) return false
    const { hosted } = this.#source
    if (!this.isAvailable || deferred.count > maxMessages || (hosted.buffer && hosted.shares.isSpaceShort()))
      return true
    const { log, arrivals, definition } = hosted.buffer ?? hosted.stream!
    const { maxBytes = Infinity, maxMessages: most = Infinity, maxAgeSeconds = Infinity } = definition as SourceLimits
    const share = hosted.buffer ? limitShare.buffer : limitShare.stream
    const { bytes, messages } = log.sizeFrom(deferred.from)
    const entry = maxAgeSeconds !== Infinity && log.has(deferred.from) ? log.read(deferred.from, true) : undefined
    const ageMs = entry ? arrivals.nowMs - arrivals.storeMs(entry.offset, entry.atMs) : 0
    return bytes > maxBytes * share || messages > most * share || ageMs > maxAgeSeconds * 1000 * share
  }

  has(offset: number): boolean {
    return this.#bits.has(offset)
  }

  /** In order. */
  all(): number[] {
    const { deferred } = this.#row
    if (deferred === undefined) return []
    const offsets = this.#bits.all()
    // The state can be from another node, whose copy has replaced that of this one.
    if (offsets[0] !== deferred.from || offsets.length !== deferred.count) this.#setRow(offsets[0], offsets.length)
    return offsets
  }

  /** @param also its changes are stored atomically with this one */
  add(given: readonly number[], also: () => void): void {
    const offsets = given.filter((offset) => !this.has(offset))
    const { from = Infinity, count = 0 } = this.#row.deferred ?? {}
    this.#atomically(() => {
      this.#bits.set(offsets, true)
      if (offsets.length > 0) this.#setRow(Math.min(from, ...offsets), count + offsets.length)
      also()
    })
  }

  remove(given: readonly number[], also?: () => void): void {
    const bits = this.#bits
    const offsets = given.filter((offset) => bits.has(offset))
    const { from = 0, count = 0 } = this.#row.deferred ?? {}
    this.#atomically(() => {
      also?.()
      bits.set(offsets, false)
      this.#setRow(bits.has(from) ? from : (bits.inBlockOf(from)[0] ?? bits.first()), count - offsets.length)
    })
    this.#source.hosted.buffer?.trim()
  }

  /** The operator has chosen a position. The messages behind it are sent in order, and a step forward skips all. */
  rewound(from: number, to: number): void {
    const offsets = this.all().filter((offset) => offset >= to || to >= from)
    if (offsets.length > 0) this.remove(offsets)
  }

  /** Removes and counts those that a limit has removed from the source. */
  lost(offsets: readonly number[]): void {
    const { hosted, name } = this.#source
    this.remove(offsets, () => hosted.destination.outputs.update(name, { dropped: this.#row.dropped + offsets.length }))
  }

  get #row(): OutputRow {
    return this.#source.hosted.destination.outputs.of(this.#source.name)
  }

  get #bits(): OffsetBits {
    return deferredBits(this.#source.state, this.#source.hosted.state.id!)
  }

  #setRow(from: number | undefined, count: number): void {
    const { hosted, name } = this.#source
    hosted.destination.outputs.update(name, { deferred: from === undefined ? undefined : { from, count } })
  }

  #atomically(change: () => void): void {
    this.#source.hosted.destination.context.queues.store.atomically(change)
  }
}

/** @param stream as in `Position` */
export function deferredBits(state: OutputState, stream: string): OffsetBits {
  return new OffsetBits(state, `${deferredKey}${stream}/`)
}

interface SourceLimits {
  readonly maxBytes?: number | undefined
  readonly maxMessages?: number | undefined
  readonly maxAgeSeconds?: number | undefined
}
