import type { HostedDestination } from '../../destinations/hosted-destination.ts'
import type { OutputRow } from '../../destinations/tables.ts'
import type { OutputState } from '../states.ts'
import { OffsetBits } from './offset-bits.ts'
import type { DeferredStore } from './source.ts'

/** In the `OutputState`: the `OffsetBits` with the prefix `deferred/STREAM/`. */
export const deferredKey = 'deferred/'

/** Their offsets are in memory. */
const maxMessages = 200_000
/** The part of each limit of the source that the messages from the oldest deferred one on may use. The rest is time to react. */
const limitShare = { buffer: 0.9, stream: 0.5 }

interface DeferringSource {
  readonly name: string
  readonly hosted: HostedDestination
  readonly state: OutputState
  /** The output has changed to another source, which must not wait for hours. */
  isLeft(): boolean
  hasOlderNodes(): boolean
}

/** The deferred messages of an output. They stay where they are in the source, and `OutputRow.deferred` keeps a buffer from removing them. */
export class DeferredOffsets implements DeferredStore {
  readonly #source: DeferringSource

  constructor(source: DeferringSource) {
    this.#source = source
  }

  /** A node of release 0.9.0 that got the source would never send them. */
  get isAvailable(): boolean {
    return !this.#source.isLeft() && !this.#source.hasOlderNodes()
  }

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

  all(): number[] {
    const { deferred } = this.#row
    if (deferred === undefined) return []
    const offsets = this.#bits.all()
    // The state can be from another node, whose copy has replaced that of this one.
    if (offsets[0] !== deferred.from || offsets.length !== deferred.count) this.#setRow(offsets[0], offsets.length)
    return offsets
  }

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
