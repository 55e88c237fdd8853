// The table that each node publishes by gossip. Values are integers above 0; an absent key has the value 0.
//
//   key                 value
//   n                   state of the node: 1 serving, 2 draining
//   s                   1 while the node restores its store, 2 when the table has all that it has restored
//   j                   a new node has not joined yet: 1 while an address of `join` has not answered, then 2; see `FirstJoin`
//   b                   1 while the node has messages that have waited for another node, see `LostRelays`
//   a<host:port>        1: clients of the node connect at this address
//   t<node>             1: this is the stand-in of a failed node, and runs on the named one
//   f<filter>           subscriptions, as bits: 1 any session, 2 a persistent session, 4 an output or stream, 8 only those;
//                       plus 16 for each persistent recipient after the first, see `NodeDelivery.recipients`
//   g<group>/<filter>   members of a shared subscription, rounded down to a power of two
//   p<group>/<filter>   the same, of members with a persistent session
//   h<id>/<group>/<filter>   a member of a shared subscription with a hash strategy: 1, or 2 if its session is persistent
//   c<hash>             the node has the session of the client id with this hash: 2 × epoch, plus 1 if it is persistent
//   m<hash>             the node relays late messages of a session that has moved: see `relayValueOf`
//   e<hash>/<id>        the session with this creation id has ended up to this epoch, although another node claims it
//   q<kind><key>        a value of a feature of the broker, see `Channels`
//
// Nodes of the previous release read these keys, and `PersistedTables` stores them: do not change them.
export const KeyKind = {
  nodeState: 'n',
  start: 's',
  join: 'j',
  backlog: 'b',
  clientAddress: 'a',
  standIn: 't',
  filter: 'f',
  group: 'g',
  persistentGroup: 'p',
  member: 'h',
  claim: 'c',
  relay: 'm',
  ended: 'e',
  channel: 'q',
} as const

export const nodeStateKey = KeyKind.nodeState
export const backlogKey = KeyKind.backlog
export const NodeState = { serving: 1, draining: 2 } as const
export const JoinState = { dialling: 1, answered: 2 } as const
export const StartState = { restoring: 1, restored: 2 } as const

/** One character for each kind. */
const channelChars = '0123456789abcdefghijklmnopqrstuvwxyz!#$%&()*,.:;<=>?@'

export function channelKey(kind: number, key: string): string {
  return KeyKind.channel + channelChars.charAt(kind) + key
}

/** -1: a later release has added the kind. */
export function channelKindOf(key: string): number {
  return channelChars.indexOf(key.charAt(1))
}

export function clientAddressKey(address: string): string {
  return KeyKind.clientAddress + address
}

export function standInKey(host: string): string {
  return KeyKind.standIn + host
}

export function filterKey(filter: string): string {
  return KeyKind.filter + filter
}

/** @param kind `KeyKind.group`, or `KeyKind.persistentGroup` for members with a persistent session only */
export function groupKey(kind: 'g' | 'p', group: string, filter: string): string {
  return `${kind}${group}/${filter}`
}

export function claimKey(hash: string): string {
  return KeyKind.claim + hash
}

export function relayKey(hash: string): string {
  return KeyKind.relay + hash
}

export function endedKey(hash: string, creationId: number): string {
  return `${KeyKind.ended}${hash}/${creationId.toString(36)}`
}

/** What follows the kind: an address, a filter, a group with its filter, or a hash. */
export function keyName(key: string): string {
  return key.slice(1)
}

export function isSubscriptionKey(key: string): boolean {
  return key.startsWith(KeyKind.filter) || key.startsWith(KeyKind.group) || key.startsWith(KeyKind.persistentGroup)
}
