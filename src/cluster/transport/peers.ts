import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import type { FrameType } from './wire.ts'

/** Name of a node, as in `--node` and in its certificate. */
export type NodeId = string

/** The linked nodes, as the modules of the cluster use them. Implemented by `Links` and by simulations. */
export interface Peers {
  readonly self: NodeId
  /** Nodes with a link, in the order in which the links came up. */
  linked(): Iterable<NodeId>
  /** The wire version of the link; 0 without a link. */
  version(to: NodeId): number
  /**
   * Begins a frame. Write its fields and call `end` before another frame begins. Frames are sent in order, at the end of the turn.
   * Urgent frames (`isUrgent`) can overtake the others.
   * Returns undefined without a link; then `end` must not be called.
   */
  begin(to: NodeId, type: FrameType): RecordWriter | undefined
  end(): void
  /**
   * The credit for publish frames is used up. Other frames may still be sent.
   * @param cannotWait the message has no queue, so it gets another window behind a frame that has used all credit on its own
   */
  congested(to: NodeId, cannotWait?: boolean): boolean
}

/** A module of the cluster, such as membership or gossip. It receives the frames of its family. */
export interface ClusterModule {
  /** The high nibble of its frame types: 0x10, 0x20 … */
  readonly family: number
  /** The reader is valid during the call. @throws WireError, CorruptRecordError when the frame is malformed: the link is closed */
  frame(from: NodeId, type: number, reader: RecordReader): void
  /** A link is up. No more frames of an earlier link follow. */
  linked?(node: NodeId): void
  unlinked?(node: NodeId): void
  /** The node accepts publish frames again. */
  uncongested?(node: NodeId): void
}
