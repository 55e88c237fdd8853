// The rule that tells a bad message from an outage: a message is bad if it fails, the target accepts another one, and it fails again.
//
//   bad message       1 ✗  2 ✓  1 ✗             dead letter
//   outage            1 ✗  2 ✗  3 ✗  1 ✗ …      all wait
//   end of an outage  1 ✗  2 ✓  1 ✓             nothing is lost
//
// The less a failure says about its message, the more often that must be seen. How another message is tried depends on the protocol:
// `Probes` sends one through any sink, `RowTrial` writes rows in a transaction that is rolled back, and `BridgeProbes` sends one on
// the connection of a bridge.

/** What must be seen before a failing message is bad. */
export interface Proof {
  /** Failures before it counts that the target accepts another message. */
  readonly failuresAlone: number
  /** How often another message is accepted between two failures. Once is enough if no further message can be tried. */
  readonly othersAccepted: number
  /** Failures since another message was first accepted. */
  readonly repeats: number
  /** Least time from the first of those failures to the last, while one other message was accepted, and with more. */
  readonly ms: { readonly withOne: number; readonly withMore: number }
}

const atOnce = { withOne: 0, withMore: 0 }

export const proofs = {
  /** The target has refused this very message: with an error for its row, or a reason code in its acknowledgement. */
  refusal: { failuresAlone: 1, othersAccepted: 1, repeats: 1, ms: atOnce },
  /** The connection has ended right after the message, which also happens on a weak link. */
  disconnect: { failuresAlone: 3, othersAccepted: 1, repeats: 1, ms: atOnce },
  /** A request has failed or got no answer. A single accepted message may have met a gap in an outage. */
  failedRequest: { failuresAlone: 1, othersAccepted: 2, repeats: 3, ms: { withOne: 10_000, withMore: 2000 } },
} as const satisfies Record<string, Proof>

/** The accepted probability that a good message fails so often by chance. */
const risk = 1e-6
const maxRepeats = 60

/** The proof for a target at which this share of the requests fails although their messages are good. */
export function withChanceFailures(proof: Proof, share: number): Proof {
  return { ...proof, repeats: Math.max(proof.repeats, Math.min(maxRepeats, Math.log(risk) / Math.log(share))) }
}

/** `repeat`: send the message again. `tryOther`: only another message can tell more. `bad`: it becomes a dead letter. */
export type Verdict = 'repeat' | 'tryOther' | 'bad'

/** What has been seen of a failing message. */
export class Suspect {
  failures = 0
  /** The target has accepted another message since the last failure. */
  isOtherAccepted = false
  /** As in `Proof`. */
  othersAccepted = 0
  repeats = 0
  #firstRepeatMs = 0

  otherAccepted(): void {
    this.isOtherAccepted = true
  }

  /**
   * Counts a failure.
   * @param hasOthers false: no further message can be tried
   */
  failed(proof: Proof, nowMs: number, hasOthers = (): boolean => true): Verdict {
    const counts = this.isOtherAccepted && this.failures >= proof.failuresAlone
    if (counts && this.othersAccepted++ === 0) this.#firstRepeatMs = nowMs
    this.isOtherAccepted = false
    this.failures++
    if (this.othersAccepted === 0) return this.failures < proof.failuresAlone ? 'repeat' : 'tryOther'
    const leastMs = this.othersAccepted > 1 ? proof.ms.withMore : proof.ms.withOne
    if (++this.repeats < proof.repeats || nowMs < this.#firstRepeatMs + leastMs) return 'repeat'
    return this.othersAccepted < proof.othersAccepted && hasOthers() ? 'tryOther' : 'bad'
  }

  /** Good messages have failed in the same way, so neither its failures nor the accepted messages say anything about this one. */
  forget(): void {
    this.failures = 0
    this.isOtherAccepted = false
    this.othersAccepted = 0
    this.repeats = 0
  }
}
