import { type RecordableHistogram } from 'node:perf_hooks'
import { orderBytes, publisherAt, sequenceAt, stampAt, stampBytes } from './frames.ts'
import type { BenchCounters } from './counters.ts'

export interface PayloadCheckerOptions {
  /** Number of publishers whose order is checked; 0: none. */
  readonly publishers: number
  /** False for the member of a shared subscription, which gets only some of the messages. */
  readonly countsGaps: boolean
  readonly latency: RecordableHistogram | undefined
}

/** Reads the time stamps and sequence numbers in the payloads that one subscriber gets. */
export class PayloadChecker {
  readonly #counters: BenchCounters
  readonly #options: PayloadCheckerOptions
  /** The highest sequence number by publisher. */
  readonly #latest: Uint32Array

  constructor(counters: BenchCounters, options: PayloadCheckerOptions) {
    this.#counters = counters
    this.#options = options
    this.#latest = new Uint32Array(options.publishers)
  }

  check(bytes: Buffer, from: number, to: number): void {
    const { latency, countsGaps } = this.#options
    if (latency && to - from >= stampBytes) latency.record(this.#counters.usSince(bytes.readDoubleLE(from + stampAt)))
    if (this.#latest.length === 0 || to - from < orderBytes) return
    const publisher = bytes.readUInt32LE(from + publisherAt)
    const sequence = bytes.readUInt32LE(from + sequenceAt)
    const latest = this.#latest[publisher]
    if (latest === undefined || sequence <= latest) return void this.#counters.outOfOrder++
    if (countsGaps) this.#counters.gaps += sequence - latest - 1
    this.#latest[publisher] = sequence
  }
}
