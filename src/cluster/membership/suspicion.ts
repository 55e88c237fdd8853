import type { NodeId } from '../transport/peers.ts'
import { maxAccusers } from './member.ts'

/** How long a node that does not answer stays suspect before it is declared dead. */
interface SuspicionTimeouts {
  /** When `confirmations` other nodes suspect it too. */
  readonly minMs: number
  /** When no other node does: then the fault may be our own. */
  readonly maxMs: number
  readonly confirmations: number
  /** When a connection to it was refused. */
  readonly refusedMs: number
}

/** The suspicion of one node. Each node counts down on its own; until then the suspect may refute it. */
export class Suspicion {
  #sinceMs: number
  /** What had arrived from the suspect at the last check. */
  #busyBytes = Infinity
  readonly #accusers: NodeId[] = []
  #refusedMs = Infinity
  #isChecked = false

  constructor(nowMs: number) {
    this.#sinceMs = nowMs
  }

  get accusers(): readonly NodeId[] {
    return this.#accusers
  }

  /** Adds a node whose own probes failed. Returns false if that changes nothing. */
  addAccuser(node: NodeId): boolean {
    if (this.#accusers.length >= maxAccusers || this.#accusers.includes(node)) return false
    this.#accusers.push(node)
    return true
  }

  /** No process listens at the address of the suspect. */
  refused(nowMs: number): void {
    this.#refusedMs = Math.min(this.#refusedMs, nowMs)
  }

  /** The timeout begins again when bytes arrive from the suspect on a busy link, because its refutation may wait behind them. */
  noteBusy(busyBytes: number, nowMs: number): void {
    if (busyBytes > this.#busyBytes) this.#sinceMs = nowMs
    this.#busyBytes = busyBytes
  }

  /** True once, after half of the shortest timeout: probe the suspect again, because its refutation may have been lost. */
  isCheckDue(nowMs: number, { minMs }: SuspicionTimeouts): boolean {
    if (this.#isChecked || nowMs < this.#sinceMs + minMs / 2) return false
    this.#isChecked = true
    return true
  }

  /** When the suspect is declared dead. @param aliveNodes nodes that could confirm the suspicion @param nodes size of the cluster */
  deadlineMs({ minMs, maxMs, confirmations, refusedMs }: SuspicionTimeouts, aliveNodes: number, nodes: number): number {
    const needed = Math.min(confirmations, aliveNodes)
    const confirmed = Math.max(0, this.#accusers.length - 1)
    const share = needed === 0 ? 1 : Math.min(1, Math.log1p(confirmed) / Math.log1p(needed))
    // In a large cluster a suspicion and its refutation need more rounds to spread.
    const scale = Math.max(1, Math.log10(nodes))
    const waitMs = (maxMs - (maxMs - minMs) * share) * scale
    return Math.min(this.#sinceMs + waitMs, this.#refusedMs + refusedMs)
  }
}
