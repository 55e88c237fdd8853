import type { Codec } from '../../store/tables/table.ts'
import type { NodeId, Peers } from './peers.ts'
import type { FrameType } from './wire.ts'

/** The declaration of a frame: its type, and the fields of its body. Each module of the cluster lists its frames in `frames.ts`. */
export class LinkFrame<Body> {
  constructor(
    readonly type: FrameType,
    readonly body: Codec<Body>,
  ) {}

  /** False: there is no link to the node. */
  send(peers: Pick<Peers, 'begin' | 'end'>, to: NodeId, body: Body): boolean {
    const writer = peers.begin(to, this.type)
    if (writer === undefined) return false
    this.body.write(writer, body)
    peers.end()
    return true
  }
}
