import type { Clock, Log } from '../base/host.ts'
import type { ClusterNode } from './cluster.ts'

/** A node that has joined accepts clients after this time, whether the other nodes have answered or not. */
const maxWaitMs = 5000
/** The conditions must hold for this number of ticks, which leaves time to discover further nodes. */
const stableTicks = 3

export interface ReadinessParts extends Pick<ClusterNode, 'links' | 'membership' | 'nodes' | 'persistedTables'> {
  readonly clock: Clock
  readonly log: Log
  readonly absent: { readonly areKnown: boolean }
  /** There are addresses of other nodes to contact. */
  readonly joins: boolean
}

/** Delays clients after a start until the subscriptions of the other nodes are known. */
export class Readiness {
  readonly #parts: ReadinessParts
  #startedMs = Infinity
  #stableTicks = 0
  /** Undefined: ready. */
  #callbacks: (() => void)[] | undefined = []

  constructor(parts: ReadinessParts) {
    this.#parts = parts
  }

  get isReady(): boolean {
    return this.#callbacks === undefined
  }

  /** Calls `then` at once or when the node becomes ready. */
  whenReady(then: () => void): void {
    if (this.#callbacks) this.#callbacks.push(then)
    else then()
  }

  /** @param isIsolated no node can answer, so there is nothing to wait for */
  start(isIsolated: boolean): void {
    this.#startedMs = this.#parts.clock.now() - (isIsolated ? maxWaitMs : 0)
  }

  /** @param isJoining see `FirstJoin` */
  tick(isJoining: boolean): void {
    if (!this.#callbacks) return
    const waitedMs = this.#parts.clock.now() - this.#startedMs
    this.#stableTicks = this.#knowsSubscriptions() ? this.#stableTicks + 1 : 0
    if (isJoining || (waitedMs < maxWaitMs && this.#stableTicks < stableTicks)) return
    this.#parts.log.debug({ afterMs: waitedMs }, "received the other nodes' subscriptions")
    const callbacks = this.#callbacks
    this.#callbacks = undefined
    for (const then of callbacks) then()
  }

  #knowsSubscriptions(): boolean {
    const { links, membership, nodes, persistedTables, absent, joins } = this.#parts
    const linked = [...links.linked()]
    return (
      (linked.length > 0 || !joins) &&
      absent.areKnown &&
      linked.every((node) => membership.state(node) !== undefined) &&
      // Nodes that were known before our start have returned, or another node has reported their state.
      [...persistedTables.unverified()].every((node) => membership.state(node) !== undefined) &&
      [...membership.alive()].every((node) => nodes.hasTable(node))
    )
  }
}
