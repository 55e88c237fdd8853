import type { NodeId, Peers } from '../transport/peers.ts'
import { WireError } from '../transport/wire.ts'
import { forwardingFrames } from './frames.ts'

/**
 * @param hasPassed false: the link broke before
 * @param serial the last message that was published on the node when it was asked; 0 if the barrier has not passed
 */
export type BarrierListener = (hasPassed: boolean, serial: number) => void

/**
 * Which messages a barrier waits for: `sent`, all that the node had sent when it was asked; `withdrawn`, also those that it goes on
 * sending for a while because it applies a removed subscription late (`DelayedUnsubscribes`). `move` is like `sent`, but a node with a
 * stalled store answers without having stored the subscriptions, so the old owner of the session must relay its messages.
 */
export type BarrierExtent = 'sent' | 'withdrawn' | 'move'

/**
 * The barriers that this node has requested from others. The `NodeQueue` of the other node answers one when its earlier messages are
 * durable here.
 */
export class BarrierRequests {
  readonly #peers: Peers
  readonly #open = new Map<number, { readonly node: NodeId; readonly then: BarrierListener }>()
  #nextId = 1

  constructor(peers: Peers) {
    this.#peers = peers
  }

  start(node: NodeId, extent: BarrierExtent, then: BarrierListener): void {
    const id = this.#nextId++
    this.#open.set(id, { node, then })
    const barrier = { id, isOfSent: extent !== 'withdrawn', isMove: extent === 'move' || undefined }
    if (!forwardingFrames.barrier.send(this.#peers, node, barrier)) this.take(node, id)(false, 0)
  }

  /** Removes a barrier that a node has answered. @throws WireError */
  take(from: NodeId, id: number): BarrierListener {
    const barrier = this.#open.get(id)
    if (barrier?.node !== from) throw new WireError('an answer to an unknown barrier')
    this.#open.delete(id)
    return barrier.then
  }

  unlinked(node: NodeId): void {
    for (const [id, barrier] of this.#open) if (barrier.node === node) this.take(node, id)(false, 0)
  }
}
