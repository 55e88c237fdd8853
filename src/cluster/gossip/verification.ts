import type { Clock } from '../../base/host.ts'
import type { NodeId, Peers } from '../transport/peers.ts'
import { gossipFrames } from './frames.ts'

/** The replicas of one node, compared with ours. */
export interface TableComparison {
  readonly node: NodeId
  /** The node has sent all its digests. */
  answered: boolean
  /** Number of tables that are equal. */
  equal: number
  /** Owners of tables of which the node has an older or a newer version. Usually an update is on its way. */
  readonly older: NodeId[]
  readonly newer: NodeId[]
  /** Same version, different contents. This is always an error. */
  readonly different: NodeId[]
}

interface VerificationRound {
  readonly comparisons: ReadonlyMap<NodeId, TableComparison>
  readonly untilMs: number
  readonly then: (comparisons: TableComparison[]) => void
}

const timeoutMs = 2000

/** Requests the digests of all linked nodes, and collects the results. */
export class Verifications {
  readonly #clock: Clock
  readonly #peers: Peers
  readonly #rounds = new Map<number, VerificationRound>()
  #lastRound = 0

  constructor(clock: Clock, peers: Peers) {
    this.#clock = clock
    this.#peers = peers
  }

  begin(then: (comparisons: TableComparison[]) => void): void {
    const comparisons = new Map<NodeId, TableComparison>()
    for (const node of this.#peers.linked())
      comparisons.set(node, { node, answered: false, equal: 0, older: [], newer: [], different: [] })
    const round = ++this.#lastRound
    this.#rounds.set(round, { comparisons, untilMs: this.#clock.now() + timeoutMs, then })
    for (const node of comparisons.keys()) gossipFrames.digest.send(this.#peers, node, { type: 'verify', round })
    if (this.#isComplete(round)) this.#end(round)
  }

  /** The result for `node` in this round; undefined if the round is over. */
  comparison(node: NodeId, round: number): TableComparison | undefined {
    return this.#rounds.get(round)?.comparisons.get(node)
  }

  answered(node: NodeId, round: number): void {
    const comparison = this.comparison(node, round)
    if (comparison === undefined) return
    comparison.answered = true
    if (this.#isComplete(round)) this.#end(round)
  }

  tick(): void {
    const nowMs = this.#clock.now()
    for (const [round, { untilMs }] of this.#rounds) if (nowMs >= untilMs) this.#end(round)
  }

  #isComplete(round: number): boolean {
    return this.#rounds
      .get(round)!
      .comparisons.values()
      .every(({ answered }) => answered)
  }

  #end(round: number): void {
    const { comparisons, then } = this.#rounds.get(round)!
    this.#rounds.delete(round)
    then([...comparisons.values()])
  }
}
