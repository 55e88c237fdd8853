import { gather } from '../../../coordination/port/node-calls.ts'
import type { KafkaContext } from '../api.ts'
import type { ReadinessRequest } from './topic-call.ts'

/** How long an answer waits for the other nodes. */
const followMs = 3000

/**
 * Delays the answer to a change of a topic, because clients use the topic at once, through any node. KafkaJS repeats a whole request
 * if one of its partitions is not at the announced node, and so doubles the records of the others.
 */
export class TopicReadiness {
  readonly #context: KafkaContext
  /** Each ends one wait, if its condition is true. */
  readonly #checks = new Set<() => void>()

  constructor(context: KafkaContext) {
    this.#context = context
    const { directory, tasks } = context.broker.destinations
    const checkSoon = tasks.create(() => this.#checks.forEach((check) => check()))
    directory.onChange(() => {
      if (this.#checks.size > 0) checkSoon()
    })
  }

  /** Call it on the node that has made the change. The others get the new layout before the request. */
  whenAllReady(request: ReadinessRequest, then: () => void): void {
    const { brokers } = this.#context
    const ask = (node: string, answered: (response: unknown) => void): void => {
      if (node === brokers.self) this.whenReady(request, () => answered(undefined))
      else brokers.call(node, request, followMs, answered)
    }
    gather(brokers.nodesAndStandIns(), ask, () => then())
  }

  /**
   * Calls `then` when this node knows the leader of each partition, its own partitions are durable, and the other nodes know them.
   * After a deletion, any node may then create the partitions again.
   */
  whenReady(request: ReadinessRequest, then: () => void): void {
    const { destinations } = this.#context.broker
    const publish = (): void => destinations.whenEffective(undefined, then)
    destinations.creation.votes.formerHosts.whenTried(() => this.waitFor(() => this.#isPlaced(request), publish))
  }

  /** Calls `then` when a condition on the destinations is true, or after `followMs`. */
  waitFor(isDone: () => boolean, then: () => void): void {
    if (isDone()) return then()
    const { now, wheel } = this.#context.broker.parts
    const end = (): void => {
      this.#checks.delete(check)
      timer.discard()
      then()
    }
    const check = (): void => (isDone() ? end() : undefined)
    const timer = wheel.at(now() + followMs, end)
    this.#checks.add(check)
  }

  #isPlaced({ base, isNew }: ReadinessRequest): boolean {
    const { broker, topics } = this.#context
    const { directory, partitions } = broker.destinations
    const addresses = topics.partitionsOf(base)
    if (addresses.some((address) => topics.leaderOf(address) === undefined)) return false
    // A node that has just deleted a partition of this name creates the new one too, which may then have to move.
    return !isNew || (partitions.plan(base).length === 0 && !addresses.some((address) => directory.isCopied(address)))
  }
}
