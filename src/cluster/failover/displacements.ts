import { ChannelKind, type Channel } from '../../coordination/port/channel.ts'
import { struct, text, writing } from '../../coordination/port/wire/fields.ts'
import type { CopyOwner } from '../../store/replica/database.ts'
import type { ClusterNode } from '../cluster.ts'
import type { NodeId } from '../transport/peers.ts'
import { announcedBy, branchValue } from './last-branch.ts'

/** A process that writes the replica of a node. */
export type NodeProcess = Pick<CopyOwner, 'holder' | 'address'>

/** A second process with the name of a running node has claimed its replica, which has stopped the first one. */
export interface Displacement {
  readonly node: NodeId
  readonly displaced: NodeProcess
  readonly by: NodeProcess
}

const nodeProcess = struct({ holder: text, address: text })
const displacedFrame = struct({ displaced: nodeProcess, by: nodeProcess })

/**
 * To the database and to the other nodes, a second machine with a node's name looks like the replacement of a lost one. Only the
 * displaced process knows that it was still running, so it tells the other nodes before it exits. A process that has stopped or
 * crashed reports nothing, so neither a restart nor a replacement counts.
 */
export class Displacements {
  readonly #cluster: ClusterNode
  readonly #self: NodeProcess
  readonly #channel: Channel
  readonly #reported = new Map<NodeId, Displacement>()

  constructor(cluster: ClusterNode, self: NodeProcess) {
    this.#cluster = cluster
    this.#self = self
    this.#channel = cluster.channel(ChannelKind.displacements, {
      frame: (node, reader) => void this.#reported.set(node, { node, ...displacedFrame.read(reader) }),
    })
  }

  /** Tells the other nodes that this one was displaced. Call it before the links close. */
  report(by: NodeProcess): void {
    const frame = writing(displacedFrame, { displaced: this.#self, by })
    for (const node of this.#cluster.reachable()) this.#channel.send(node, frame)
  }

  /** A displacement lasts until a third process serves the node, or the node is removed from the cluster. */
  current(): Displacement[] {
    for (const displacement of this.#reported.values())
      if (this.#hasEnded(displacement)) this.#reported.delete(displacement.node)
    return [...this.#reported.values()]
  }

  #hasEnded({ node, displaced, by }: Displacement): boolean {
    if (!this.#cluster.isMember(node)) return true
    const announced = announcedBy(node, this.#cluster.nodes)
    // Nothing is announced while the table of a new process is still arriving.
    return announced !== 0 && announced !== branchValue(displaced.holder) && announced !== branchValue(by.holder)
  }
}
