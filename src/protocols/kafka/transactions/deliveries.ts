import type { Broker } from '../../../broker/broker.ts'
import { gather, type NodeCalls } from '../../../coordination/port/node-calls.ts'
import { announceMs } from '../../../destinations/creation/missing-destinations.ts'
import { ErrorCode } from '../wire/errors.ts'
import { type Answer, type CallResult, type ParticipantCall, transactionCall } from './calls.ts'

const callMs = 5000
const retryMs = 100

interface Delivery {
  readonly call: ParticipantCall
  readonly isWanted: () => boolean
  readonly answer: Answer
  /** The addresses that have not confirmed the call, and since when no node has each. */
  readonly left: Map<string, number | undefined>
}

/** Repeats a call of the coordinator until all partitions have stored it, wherever they move meanwhile. */
export class Deliveries {
  readonly #broker: Broker
  readonly #calls: NodeCalls

  constructor(broker: Broker, calls: NodeCalls) {
    this.#broker = broker
    this.#calls = calls
  }

  /**
   * Call it after the coordinator has written the state from which the call follows.
   * @param answer gets an error only if a join is refused, or the call is no longer wanted
   */
  deliver(call: ParticipantCall, isWanted: () => boolean, answer: Answer): void {
    const { store } = this.#broker.parts
    const { directory, self } = this.#broker.destinations
    const left = new Map([...call.partitions, ...call.offsetPartitions].map((address) => [address, undefined]))
    const begin = (): void => this.#round({ call, isWanted, answer, left })
    // What the partitions of this node store comes after that state in the same log, so one sync serves both.
    // That does not apply to offsets, which are copied to other nodes before their sync.
    const isLocal = call.partitions.every((address) => directory.nodesOf(address)[0] === self)
    if (isLocal && call.offsetPartitions.length === 0) begin()
    else store.whenDurable(store.sync(), begin)
  }

  #round(delivery: Delivery): void {
    const { call, isWanted, answer, left } = delivery
    const { wheel, clock } = this.#broker.parts
    if (!isWanted()) return answer({ error: ErrorCode.concurrentTransactions })
    const send = ([node, addresses]: [string, Set<string>], then: (result: CallResult | undefined) => void): void => {
      const partitions = call.partitions.filter((address) => addresses.has(address))
      const offsetPartitions = call.offsetPartitions.filter((address) => addresses.has(address))
      this.#calls.callJson(node, callMs, transactionCall, { ...call, partitions, offsetPartitions }, then)
    }
    gather([...this.#byNode(delivery)], send, (results) => {
      const refusal = results.find((result) => result?.why !== undefined)
      if (refusal && call.type === 'join') return answer(refusal)
      for (const address of results.flatMap((result) => result?.done ?? [])) left.delete(address)
      if (left.size === 0) answer({ error: ErrorCode.none })
      else wheel.at(clock.now() + retryMs, () => this.#round(delivery))
    })
  }

  /** Gives up the partitions that were deleted, or lost with an evicted node. */
  #byNode({ call, left }: Delivery): Map<string, Set<string>> {
    const { clock, cluster } = this.#broker.parts
    const { channel } = this.#calls
    // A partition that appears later aborts its part, so a commit must rule that out.
    const isCertain = channel.knowsAll() && (call.type !== 'commit' || channel.reachesAll())
    const nowMs = clock.now()
    const byNode = new Map<string, Set<string>>()
    for (const [address, missingSinceMs = nowMs] of left) {
      const [node] = this.#broker.destinations.directory.nodesOf(address)
      if (node !== undefined) byNode.getOrInsertComputed(node, () => new Set()).add(address)
      if (node !== undefined || !isCertain) left.set(address, undefined)
      else if (cluster.alone || nowMs - missingSinceMs >= announceMs) left.delete(address)
      else left.set(address, missingSinceMs)
    }
    return byNode
  }
}
