import type { Drainable, SessionDecision } from '../coordination/port/cluster-port.ts'
import type { Clock } from '../base/host.ts'
import { Reason } from '../base/message/reason.ts'
import type { Store } from '../store/port.ts'
import type { ClusterNode } from './cluster.ts'
import { Drain, drainingText, type DrainProgress, targetsOf, unwrittenChanges } from './drain.ts'
import { NodeState, nodeStateKey } from './gossip/keys.ts'

type DepartureParts = Pick<ClusterNode, 'node' | 'broker' | 'gossip' | 'nodes' | 'forwarding' | 'handover' | 'retained'>

/** Longest time that the other nodes have to confirm the table of this one at the end of a drain. */
const confirmMs = 5000

/** Prepares this node to leave the cluster. Each attempt is a `Drain`; from the first one on, the node refuses clients. */
export class NodeDeparture {
  /** The state of features that a drain moves. */
  readonly drainables: Drainable[] = []
  /** Everything is handed over, and the node is about to leave. */
  isDone = false
  /** What the last drain has left here. Undefined while a drain runs, and if none has failed. */
  failure: DrainProgress | undefined = undefined
  readonly #parts: DepartureParts
  readonly #store: Store
  readonly #clock: Clock
  #drain: Drain | undefined = undefined

  constructor(parts: DepartureParts, store: Store, clock: Clock) {
    this.#parts = parts
    this.#store = store
    this.#clock = clock
  }

  get hasBegun(): boolean {
    return this.#drain !== undefined
  }

  /** See `ClusterNode.drain`. */
  drain(clientsPerSecond: number, then: (drained: DrainProgress) => void): boolean {
    const { gossip, nodes, retained } = this.#parts
    if (targetsOf(nodes).length === 0) return false
    this.#drain?.end()
    this.failure = undefined
    gossip.own.set(nodeStateKey, NodeState.draining)
    this.#drain = new Drain(
      {
        cluster: this.#parts,
        drainables: [...this.drainables, retained.drain(), unwrittenChanges(this.#store)],
        now: () => this.#clock.now(),
        settle: (settled) => this.#settle(settled),
      },
      clientsPerSecond,
      (progress) => {
        this.isDone ||= progress.done
        this.failure = progress.done ? undefined : progress
        then(progress)
      },
    )
    return true
  }

  /** Sends a client to another node. Undefined: no drain has begun. */
  refusal(): SessionDecision | undefined {
    if (this.#drain === undefined) return undefined
    return { refused: Reason.serverMoved, why: drainingText, options: { serverReference: this.#drain.nextAddress() } }
  }

  unmoved(): string[] {
    return this.#drain?.unmoved() ?? []
  }

  tick(): void {
    this.#drain?.tick()
  }

  stop(): void {
    this.#drain?.end()
  }

  /** Calls `then` when no more messages come for this node, and all that came are durable. */
  #settle(then: (settled: boolean) => void): void {
    const { node, gossip, nodes, handover, retained } = this.#parts
    gossip.whenConfirmed(nodes.reachable(), confirmMs, (confirmed) => {
      if (!confirmed) return then(false)
      retained.departures.add(node)
      handover.barrierToAll((hasPassed) => (hasPassed ? this.#whenAllDurable(() => then(true)) : then(false)))
    })
  }

  /** The other nodes forget this one when it leaves, so nothing that has ended here may come back after a crash. */
  #whenAllDurable(then: () => void): void {
    const commit = (next: () => void) => this.#store.whenDurable(this.#store.sync(), next)
    // The end of a session is written with the next commit or with the one after it.
    commit(() => commit(then))
  }
}
