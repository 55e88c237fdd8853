import type { AbsentOwnerPolicy } from '../options.ts'
import type { NodeId } from '../transport/peers.ts'

/**
 * Decides whether the clients of an unreachable node still wait for their sessions. The delay counts from the loss of the node, not
 * from a CONNECT, so a client that retries or tries another node does not start over.
 */
export class AbsentOwners {
  /** A reload replaces it. */
  policy: AbsentOwnerPolicy
  #unreachableSinceMs = new Map<NodeId, number>()

  constructor(policy: AbsentOwnerPolicy) {
    this.policy = policy
  }

  /** False: clients get new sessions at once. */
  get isEverAwaited(): boolean {
    return this.policy.absentOwner === 'wait' || this.policy.freshAfterSeconds > 0
  }

  /** @param node an unreachable node */
  isAwaited(node: NodeId, nowMs: number): boolean {
    const { absentOwner, freshAfterSeconds } = this.policy
    return absentOwner === 'wait' || nowMs - (this.#unreachableSinceMs.get(node) ?? nowMs) < freshAfterSeconds * 1000
  }

  tick(unreachable: readonly NodeId[], nowMs: number): void {
    const before = this.#unreachableSinceMs
    this.#unreachableSinceMs = new Map(unreachable.map((node) => [node, before.get(node) ?? nowMs]))
  }
}
