import { ChannelKind } from '../cluster-port/channel.ts'
import type { Link } from '../cluster/transport/link.ts'
import { FrameType } from '../cluster/transport/wire.ts'

const versionOfPreviousRelease = 3

/** An empty call on the channel of shared commits: type (0: call) · number of the call. Real calls begin with number 1. */
const question = [ChannelKind.sharedCommits, 0, 0]

/**
 * Tells a node of 0.4.0 from one of 0.3.0, which sends the same hello. Only 0.4.0 has the channel of shared commits, so only it answers
 * a call there. Until it does, the link holds all frames back, so that no module sees those of a refused node.
 */
export class ReleaseCheck {
  readonly heldFrames: Uint8Array[] = []

  /** Asks the peer, which has just sent its welcome. Undefined: its wire version shows its release. */
  static begin(link: Pick<Link, 'version' | 'begin' | 'end'>): ReleaseCheck | undefined {
    if (link.version !== versionOfPreviousRelease) return undefined
    const writer = link.begin(FrameType.channel)
    for (const byte of question) writer.u8(byte)
    link.end()
    return new ReleaseCheck()
  }

  /** Keeps a copy of the frame. @returns whether it proves that the peer runs 0.4.0 */
  hold(frame: Uint8Array): boolean {
    this.heldFrames.push(Buffer.from(frame))
    return frame[0] === FrameType.channel && frame[1] === ChannelKind.sharedCommits
  }

  /** The peer has sent other frames, but no answer. One that has sent nothing may only be slow. */
  get hasFailed(): boolean {
    return this.heldFrames.length > 0
  }
}
