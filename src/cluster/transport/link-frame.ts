import type { RecordReader } from '../../store/records/codec.ts'
import type { Codec } from '../../store/tables/table.ts'
import type { NodeId, Peers } from './peers.ts'
import type { FrameType } from './wire.ts'

/**
 * The declaration of a frame: its type, and the fields of its body. Each module of the cluster lists its frames in `frames.ts`.
 *
 * Frames that are sent for each message are written and read by hand, so that they allocate nothing: `publish`, `acknowledged`,
 * `credit`, `entry` and `retained`. So are `part` and `channel`, which only wrap other frames.
 */
export class LinkFrame<Body> {
  constructor(
    readonly type: FrameType,
    readonly body: Codec<Body>,
  ) {}

  /**
   * False: there is no link to the node.
   * @param items follow the body, if that is only the header of a frame that was filled up to a size limit
   */
  send(peers: Pick<Peers, 'begin' | 'end'>, to: NodeId, body: Body, items?: Uint8Array): boolean {
    return this.sendIfLinked(peers, to, () => body, items)
  }

  /** Like `send`, for a body whose making changes state: `makeBody` is called only if there is a link, and must not send. */
  sendIfLinked(peers: Pick<Peers, 'begin' | 'end'>, to: NodeId, makeBody: () => Body, items?: Uint8Array): boolean {
    const writer = peers.begin(to, this.type)
    if (writer === undefined) return false
    this.body.write(writer, makeBody())
    if (items !== undefined) writer.bytes(items, 0, items.length)
    peers.end()
    return true
  }

  /** @throws WireError, CorruptRecordError */
  read(reader: RecordReader): Body {
    return this.body.read(reader)
  }
}
