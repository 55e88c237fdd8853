import type { Channel } from '../cluster-port/channel.ts'
import type { ShareStatus } from '../destinations/buffer/share-status.ts'

// 0.4.0 announces the shares of a buffer in the channel `queues`, as filters of a full destination that match no topic:
//
//   ADDRESS \x00[filter, user]                         the share is used up
//   ADDRESS \x01[filter, [user, bytes, smallBytes]]    what is left of the share
//
// All nodes get the same announcements, and a node of 0.4.0 can join at any time. So this form always accompanies the typed one.

const usedUp = '\x00'
const left = '\x01'

export function announcePreviousShare(queues: Pick<Channel, 'announce'>, status: ShareStatus, isValid: boolean): void {
  const { address, filter, user } = status
  const text =
    status.type === 'usedUp'
      ? usedUp + JSON.stringify([filter, user])
      : left + JSON.stringify([filter, [user, status.bytes, status.smallBytes]])
  queues.announce(`${address} ${text}`, isValid ? 1 : 0)
}

/** Undefined: the text is a real filter. */
export function previousShareOf(address: string, text: string): ShareStatus | undefined {
  if (text.startsWith(usedUp)) {
    const [filter, user] = JSON.parse(text.slice(1)) as [string, string]
    return { type: 'usedUp', address, filter, user }
  }
  if (!text.startsWith(left)) return undefined
  const [filter, [user, bytes, smallBytes]] = JSON.parse(text.slice(1)) as [string, [string | null, number, number]]
  return { type: 'left', address, filter, user, bytes, smallBytes }
}
