import { ChannelKind } from '../coordination/port/channel.ts'
import type { KnownTable } from './forwarding/persisted-tables.ts'
import { severalKey } from './forwarding/subscriptions.ts'
import { channelKey, KeyKind, StartState } from './gossip/keys.ts'

/** Each node's table has this key since 0.9.0, whose nodes expect it of their peers. */
export const release090Key = severalKey('')

/** The hello of 0.8.0 equals that of 0.9.0, so only the table of a node shows that its release is too old for this cluster. */
export function isRelease080(table: KnownTable): boolean {
  const isComplete = table.get(KeyKind.start) === StartState.restored
  return isComplete && table.get(release090Key) === 0 && table.get(channelKey(ChannelKind.releases, '')) === 0
}
