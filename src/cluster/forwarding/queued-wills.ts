import type { WillCheck } from '../../coordination/port/cluster-port.ts'
import type { Message } from '../../base/message/message.ts'
import { isAlive } from '../../store/port.ts'
import type { NodeId } from '../transport/peers.ts'
import type { Forwarding } from './forwarding.ts'
import type { NodeQueue } from './node-queue.ts'
import type { OutgoingStream } from './stream.ts'

interface QueuedWill {
  readonly stream: OutgoingStream
  readonly seq: number
  readonly check: WillCheck
}

/**
 * Wills that other nodes have not confirmed. During a network split, their clients can connect on the other side, where a will would
 * then arrive after their new messages. So a queue with wills stays paused on a new link until the outdated ones are removed.
 *
 *   link up ─▶ paused ─▶ `CatchUp` ends ─▶ all nodes are asked for each client ─▶ resumed
 */
export class QueuedWills {
  readonly #forwarding: Pick<Forwarding, 'nodes' | 'findQueue'>
  readonly #isCatchingUp: () => boolean
  /** In the order of the queue. */
  readonly #wills = new Map<NodeQueue, Set<QueuedWill>>()
  /** For each paused queue: the responses that are missing; undefined: the nodes have not been asked yet. */
  readonly #reviews = new Map<NodeQueue, { missing: number } | undefined>()

  constructor(forwarding: Pick<Forwarding, 'nodes' | 'findQueue'>, isCatchingUp: () => boolean) {
    this.#forwarding = forwarding
    this.#isCatchingUp = isCatchingUp
  }

  /** Call it right after the will was routed. */
  add({ qos, serial }: Message, check: WillCheck): void {
    if (qos === 0 || serial === 0) return
    for (const queue of this.#forwarding.nodes()) {
      if (queue.lastSerial !== serial) continue
      const stream = queue.streams.at(-1)!
      this.#wills.getOrInsertComputed(queue, () => new Set()).add({ stream, seq: stream.outbox.next - 1, check })
    }
  }

  /** Call it before the queue learns of the link. */
  linked(node: NodeId): void {
    const queue = this.#forwarding.findQueue(node)
    // A link that keeps failing must not keep its queue paused.
    if (queue === undefined || !this.#wills.has(queue) || queue.awaitsWills) return
    queue.awaitsWills = true
    this.#reviews.set(queue, undefined)
  }

  tick(): void {
    for (const [queue, wills] of this.#wills) {
      for (const will of wills) {
        if (will.seq >= will.stream.outbox.head) break
        wills.delete(will)
      }
      if (wills.size === 0) this.#wills.delete(queue)
    }
    for (const [queue, review] of this.#reviews) {
      if (review === undefined && this.#isCatchingUp()) continue
      if ((review ?? this.#ask(queue)).missing > 0) continue
      this.#reviews.delete(queue)
      queue.awaitsWills = false
      queue.pump()
    }
  }

  #ask(queue: NodeQueue): { missing: number } {
    const wills = this.#wills.get(queue) ?? new Set()
    const review = { missing: wills.size }
    this.#reviews.set(queue, review)
    for (const will of wills)
      will.check((isRenewed) => {
        review.missing--
        if (isRenewed) remove(will)
      })
    return review
  }
}

function remove({ stream, seq }: QueuedWill): void {
  const { outbox } = stream
  const found = seq >= outbox.head && isAlive(outbox.entryOf(seq)) ? stream.find(seq) : undefined
  if (found !== undefined) outbox.takeOut(seq, found.message)
}
