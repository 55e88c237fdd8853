import { ChannelKind } from '../cluster-port/channel.ts'
import type { ReleaseCheck } from './transport/link.ts'
import { FrameType } from './transport/wire.ts'

/**
 * Nodes work together from release 0.2.0 on. Older releases send the same hello, but have no collections, whereas 0.2.0 sends the
 * root of its collections as soon as a link is up. The check can go when wire version 2 does.
 */
export const oldestRelease: ReleaseCheck = {
  version: 2,
  isProof: (frame) => frame[0] === FrameType.channel && frame[1] === ChannelKind.collections,
  refusal: (node) =>
    `${node} runs a release before 0.2.0 (commit 5f7f5628). Upgrade all nodes to that release first, one at a time, ` +
    'or stop all nodes and start them with the new release',
}
