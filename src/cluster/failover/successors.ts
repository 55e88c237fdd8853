import type { Clock } from '../../base/host.ts'
import type { WarmCopies } from '../../store/replica/warm-copies.ts'
import type { ClusterNode } from '../cluster.ts'
import type { NodeId } from '../transport/peers.ts'
import { chosenBy, membersAfter, possibleSuccessors, successorKey, successorValue, warmKey } from './successor-keys.ts'
import type { TakeoverRoom } from './takeover-room.ts'

interface SuccessorParts {
  readonly cluster: ClusterNode
  readonly clock: Clock
  readonly room: TakeoverRoom
  readonly warm: WarmCopies
}

const tickMs = 1000
/** A successor may be unreachable or draining for this time, so that its restart does not make another node fetch the files. */
const absentMs = 60_000

/** Chooses the successor of this node, and keeps warm copies of the nodes that have chosen this one. */
export class Successors {
  readonly stop: () => void
  readonly #parts: SuccessorParts
  /** When each other member was last able to take over, or became known. */
  #availableMs = new Map<NodeId, number>()

  constructor(parts: SuccessorParts) {
    this.#parts = parts
    this.stop = parts.clock.every(tickMs, () => this.#tick())
  }

  #tick(): void {
    const { cluster, room, warm } = this.#parts
    const others = membersAfter(cluster, cluster.node)
    // A stand-in announces no successor.
    const wanted = others.filter(
      (node) => (chosenBy(cluster, node) ?? possibleSuccessors(cluster, node)[0]) === cluster.node,
    )
    warm.update(wanted, others)
    for (const node of new Set([...others, ...this.#availableMs.keys()]))
      cluster.gossip.own.set(warmKey(node), Number(this.#isWarm(node) && room.hasMemoryFor(node)))
    const chosen = this.#choose(others)
    cluster.gossip.own.set(successorKey, chosen === undefined ? 0 : successorValue(chosen))
  }

  /** The copy of a failed node is not ready while its end is fetched or its stand-in starts, but must keep the first claim. */
  #isWarm(node: NodeId): boolean {
    const { cluster, warm } = this.#parts
    const isAbsent = cluster.isMember(node) && !cluster.nodes.isReachable(node)
    return warm.isReady(node) || (isAbsent && cluster.gossip.own.get(warmKey(node)) > 0)
  }

  #choose(others: readonly NodeId[]): NodeId | undefined {
    const { cluster, clock, room } = this.#parts
    const nowMs = clock.now()
    const available = cluster.nodes.drainTargets()
    const lastMs = (node: NodeId): number => (available.includes(node) ? nowMs : (this.#availableMs.get(node) ?? nowMs))
    this.#availableMs = new Map(others.map((node) => [node, lastMs(node)]))
    const candidates = possibleSuccessors(cluster, cluster.node).filter((node) => nowMs - lastMs(node) < absentMs)
    return candidates.find((node) => room.fitsOn(node)) ?? candidates[0]
  }
}
