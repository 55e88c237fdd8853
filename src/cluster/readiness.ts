import type { Clock, Log } from '../base/host.ts'
import type { ClusterNode } from './cluster.ts'
import type { NameRejection } from './transport/links.ts'

/** A node that has joined accepts clients after this time, whether the other nodes have answered or not. */
const maxWaitMs = 5000
/** The conditions must hold for this number of ticks, which leaves time to discover further nodes. */
const stableTicks = 3
/** A node that has moved is rejected until the links of its earlier process fall silent, which needs no action of the operator. */
const firstReportTicks = 100
const reportTicks = 300

export interface ReadinessParts extends Pick<ClusterNode, 'links' | 'membership' | 'nodes' | 'persistedTables'> {
  readonly clock: Clock
  readonly log: Log
  readonly absent: { readonly areKnown: boolean }
  /** There are addresses of other nodes to contact. */
  readonly joins: boolean
  readonly isStandIn: boolean
}

/** Delays clients after a start until the subscriptions of the other nodes are known. */
export class Readiness {
  readonly #parts: ReadinessParts
  #startedMs = Infinity
  #stableTicks = 0
  #rejectedTicks = 0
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
    // A stand-in accepts no clients.
    const rejection = this.#parts.isStandIn ? undefined : this.#parts.links.nameRejection
    if (rejection) return this.#waitForName(rejection)
    const waitedMs = this.#parts.clock.now() - this.#startedMs
    this.#stableTicks = this.#knowsSubscriptions() ? this.#stableTicks + 1 : 0
    if (isJoining || (waitedMs < maxWaitMs && this.#stableTicks < stableTicks)) return
    this.#parts.log.debug({ afterMs: waitedMs }, "received the other nodes' subscriptions")
    const callbacks = this.#callbacks
    this.#callbacks = undefined
    for (const then of callbacks) then()
  }

  /** No other node would receive the messages that this one acknowledges. */
  #waitForName({ node, why, needsRestart }: NameRejection): void {
    const { clock, log } = this.#parts
    // The tables can only arrive after the rejection has ended.
    this.#startedMs = clock.now()
    this.#stableTicks = 0
    if (++this.#rejectedTicks % reportTicks !== firstReportTicks) return
    log.error(
      { node, why },
      'this node accepts no clients while the cluster rejects its name. If it is a copy of another node, stop it, and start it with ' +
        `its own cluster.node and an empty data directory. Otherwise, stop the other process${needsRestart ? ' and restart this one' : ''}`,
    )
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
