/** The clock of a run. */
export function nowUs(): number {
  return performance.now() * 1000
}

/** Counters of a run, over all clients. */
export class BenchCounters {
  sent = 0
  /** QoS 1: PUBACK. QoS 2: PUBCOMP. */
  acked = 0
  received = 0
  /** Messages that came with the DUP flag. */
  duplicates = 0
  /** With `--order`: messages that arrived after a later one, and messages before which some are missing. */
  outOfOrder = 0
  gaps = 0
  /** Acknowledgements with an error code, and those without a message in flight. */
  rejected = 0
  strayAcks = 0
  pongs = 0
  /** When something was last received, by the run's clock. */
  lastUs = 0

  reset(): void {
    Object.assign(this, new BenchCounters())
  }

  /** The time up to the latest read, as a histogram takes it. A payload of another program can have any number as its stamp. */
  usSince(startUs: number): number {
    return Math.min(0xffff_ffff, Math.max(1, Math.floor(this.lastUs - startUs) || 0))
  }
}
