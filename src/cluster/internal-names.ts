import { storedSessionText } from '../services/stored/stored-sessions.ts'

// The cluster keeps its data in the store as internal sessions. Their client ids begin with U+0000, which MQTT strings must not contain
// [MQTT-1.5.4-2]. Stored data and other releases depend on these names.

/** This node. The epoch of the session is the incarnation. */
export const selfName = '\0node'
/** … node / incarnation: the queue for a node, which began with this incarnation of ours. */
export const outPrefix = '\0out/'
/** … node / incarnation: messages received from this incarnation of a node. */
export const inPrefix = '\0in/'
/** … node /: the epoch of the session is the serial of the last message that was received from a node. */
export const serialPrefix = '\0serial/'
/** … node / shard: the persistent part of a node's table. */
export const tablePrefix = '\0table/'
/** … client id: a session that is being imported. */
export const arrivingPrefix = '\0arriving/'
/** … client id: messages that a session has received, to detect duplicates. */
export const seenPrefix = '\0seen/'
/** … client id: the node that a session was exported to, until it has confirmed. */
export const givenPrefix = '\0given/'

/** A description of an internal session for people; undefined for the session of a client. */
export function internalSessionText(clientId: string): string | undefined {
  if (!clientId.startsWith('\0')) return undefined
  if (clientId === selfName) return '(cluster: this node)'
  const stored = storedSessionText(clientId)
  if (stored !== undefined) return `(${stored})`
  for (const [prefix, text] of kinds) {
    if (!clientId.startsWith(prefix)) continue
    const rest = clientId.slice(prefix.length)
    return `(cluster: ${text} ${isOfClient.has(prefix) ? rest : rest.slice(0, rest.lastIndexOf('/'))})`
  }
  return `(cluster: ${clientId.slice(1)})`
}

const kinds = [
  [outPrefix, 'queue to node'],
  [inPrefix, 'received from node'],
  [serialPrefix, 'last message of node'],
  [tablePrefix, 'table of node'],
  [arrivingPrefix, 'arriving session'],
  [seenPrefix, 'messages received by'],
  [givenPrefix, 'export of session'],
] as const
/** These end with a client id, the others with a number. */
const isOfClient = new Set<string>([arrivingPrefix, seenPrefix, givenPrefix])
