import type { Channel } from '../cluster-port/channel.ts'

/** Whether a node runs 0.4.0. False without a link. */
export function runsPreviousRelease(channel: Pick<Channel, 'wireVersion'>, node: string): boolean {
  return channel.wireVersion(node) === 3
}
