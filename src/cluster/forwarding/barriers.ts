import type { Clock } from '../../base/host.ts'
import type { NodeId, Peers } from '../transport/peers.ts'
import { WireError } from '../transport/wire.ts'
import { forwardingFrames } from './frames.ts'

/**
 * @param hasPassed false: the link broke before
 * @param serial the last message that was published on the node when it was asked; 0 if the barrier has not passed, and for `table`
 */
export type BarrierListener = (hasPassed: boolean, serial: number) => void

/**
 * Which messages a barrier waits for: `sent`, all that the node had sent when it was asked; `withdrawn`, also those that it goes on
 * sending for a while because it applies a removed subscription late (`DelayedUnsubscribes`). `move` is like `sent`, but a node with a
 * stalled store answers without having stored the subscriptions, so the old owner of the session must relay its messages.
 * `table` waits for no messages, but only until the node has stored its copy of this node's table.
 */
export type BarrierExtent = 'sent' | 'withdrawn' | 'move' | 'table'

const flagsOf = {
  withdrawn: { isOfSent: false, isMove: undefined, isOfTable: undefined },
  sent: { isOfSent: true, isMove: undefined, isOfTable: undefined },
  move: { isOfSent: true, isMove: true, isOfTable: undefined },
  table: { isOfSent: true, isMove: false, isOfTable: true },
} as const

/** The listeners of the barriers to one node. */
interface NodeBarriers {
  /** By the id of the frame. */
  readonly sent: Map<number, readonly BarrierListener[]>
  readonly unsent: Map<BarrierExtent, BarrierListener[]>
}

/**
 * The barriers that this node has requested from others. The `NodeQueue` of the other node answers one when its earlier messages are
 * durable here.
 *
 * While a barrier to a node is open, further requests share one frame at the end of the turn. A request never joins a frame that
 * was sent before it, because that would not cover the messages in between.
 */
export class BarrierRequests {
  readonly #peers: Peers
  readonly #clock: Clock
  readonly #nodes = new Map<NodeId, NodeBarriers>()
  #nextId = 1

  constructor(peers: Peers, clock: Clock) {
    this.#peers = peers
    this.#clock = clock
  }

  start(node: NodeId, extent: BarrierExtent, then: BarrierListener): void {
    const barriers = this.#nodes.getOrInsertComputed(node, () => ({ sent: new Map(), unsent: new Map() }))
    const { sent, unsent } = barriers
    const listeners = unsent.get(extent)
    if (listeners) return void listeners.push(then)
    unsent.set(extent, [then])
    if (unsent.size > 1) return
    if (sent.size === 0) this.#send(node, barriers)
    else this.#clock.endOfTurn(() => this.#send(node, barriers))
  }

  /** Removes a barrier that a node has answered. @throws WireError */
  take(from: NodeId, id: number): BarrierListener {
    const sent = this.#nodes.get(from)?.sent
    const listeners = sent?.get(id)
    if (sent === undefined || listeners === undefined) throw new WireError('an answer to an unknown barrier')
    sent.delete(id)
    return (hasPassed, serial) => listeners.forEach((then) => then(hasPassed, serial))
  }

  unlinked(node: NodeId): void {
    const barriers = this.#nodes.get(node)
    if (barriers === undefined) return
    const listeners = [...barriers.sent.values(), ...barriers.unsent.values()].flat()
    this.#nodes.delete(node)
    barriers.unsent.clear()
    for (const then of listeners) then(false, 0)
  }

  #send(node: NodeId, { sent, unsent }: NodeBarriers): void {
    for (const [extent, listeners] of unsent) {
      const id = this.#nextId++
      unsent.delete(extent)
      sent.set(id, listeners)
      if (!forwardingFrames.barrier.send(this.#peers, node, { id, ...flagsOf[extent] })) this.unlinked(node)
    }
  }
}
