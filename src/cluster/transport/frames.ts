import { checked, list, struct, text, trailing, u32, varint } from '../../coordination/port/wire/fields.ts'
import { LinkFrame } from './link-frame.ts'
import { FrameType, WireError } from './wire.ts'

/** Distinguishes a hello from all other frames and from other protocols. */
export const helloMagic = 0x7469_77d6

/** The first frame in each direction, which has no type. */
export const helloFrame = checked(
  struct({
    magic: checked(u32, (magic) => {
      if (magic !== helloMagic) throw new WireError('not a hello of a node')
    }),
    clusterId: text,
    /** The supported wire versions. */
    oldest: varint,
    newest: varint,
    /** Reserved for optional features. */
    features: list(text),
    node: text,
    /** Increases with each start of the node. */
    incarnation: varint,
    /** Where other nodes dial the node. */
    address: text,
    /** Window for publish frames to this node, in bytes. */
    creditBytes: varint,
  }),
  ({ oldest, newest, creditBytes }) => {
    if (oldest > newest) throw new WireError(`a hello with wire versions ${oldest} to ${newest}`)
    if (creditBytes === 0) throw new WireError('a hello without credit')
  },
)

export const transportFrames = {
  /** Accepts the hello of the other node. */
  welcome: new LinkFrame(FrameType.welcome, struct({})),
  goodbye: new LinkFrame(
    FrameType.goodbye,
    struct({
      /** One of `linkEnds`, or a reason of a newer node. */
      end: text,
      why: text,
      /** After a refusal: the incarnation that the receiver must exceed. */
      laterStart: trailing(varint, undefined),
    }),
  ),
}
