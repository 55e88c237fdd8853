import type { Store } from '../store/port.ts'
import { jsonCodec, numberCodec } from '../store/tables/codecs.ts'
import type { NodeTable } from '../store/tables/node-rows.ts'
import type { TableVersion } from './gossip/remote-tables.ts'
import type { LastReceived, SerialRange } from './handover/snapshot-frame.ts'
import type { NodeId } from './transport/peers.ts'

/** A part of what a session has received. See `ReceivedMessages`. */
export type ReceivedRow =
  | { readonly kind: 'ranges'; readonly floors: readonly LastReceived[]; readonly ranges: readonly SerialRange[] }
  | { readonly kind: 'serials'; readonly node: NodeId; readonly serials: readonly number[] }
  | { readonly kind: 'runs'; readonly node: NodeId; readonly text: string }
  | { readonly kind: 'direct-since'; readonly node: NodeId; readonly serial: number }
  | { readonly kind: 'records-direct' }
  /** The result of `encodeTarget`. */
  | { readonly kind: 'relayed'; readonly epoch: number }
  | { readonly kind: 'inherited'; readonly epoch: number }
  | { readonly kind: 'subscriptions-merged' }

/** All of a session was sent to a node, which may own it now. See `SessionExporter`. */
export interface ExportRow {
  readonly to: NodeId
  readonly completedTo: number
  readonly missingNodes: readonly NodeId[]
  readonly receivedUpTo: readonly LastReceived[]
}

/** The state of the cluster in the store, apart from its queues. */
export type ClusterTables = Readonly<ReturnType<typeof clusterTables>>

export function clusterTables(store: Store) {
  return {
    /** The incarnations, the name and the settings of this node, and the rows of `EvictedSenders`, `Resumptions`, `ReroutedMessages`, `Departures`, `LostRelays` and `LostNodes`. */
    node: store.table('cluster-node', numberCodec),
    /** By node: all its messages for this node, up to this serial, were received. */
    serials: store.table('received-serials', numberCodec),
    /** By node and stream id: the seq of the last received message that its sender has stored, or that has entered a queue or stream. */
    incomingStreams: store.table('incoming-streams', numberCodec),
    /** By the key in `incomingStreams` and seq: the groups of a message that had no recipient here. */
    unserved: store.table('unserved-recipients', jsonCodec<readonly string[]>()),
    /** By node. */
    addresses: store.table('peer-addresses', jsonCodec<string>()),
    /** By node and key of its gossip table. */
    peerValues: store.table('peer-tables', numberCodec) as NodeTable,
    /** By node. */
    peerVersions: store.table('peer-versions', jsonCodec<TableVersion>()),
    /** By session number and index, see `SessionRows`. */
    received: store.table('session-notes', jsonCodec<ReceivedRow>()),
    exports: store.table('session-exports', jsonCodec<ExportRow>()),
    /** By session number and packet id, see `HeldPacketIds`. */
    heldIds: store.table('held-packet-ids', numberCodec),
    /** By key in this node's gossip table, see `EndedSessions`. */
    ended: store.table('ended-sessions', numberCodec),
  }
}

/** The other nodes of the cluster in which the store was last used, unless it has left them. */
export function storedPeers(store: Store): Iterable<NodeId> {
  const { node, addresses } = clusterTables(store)
  return node.get('left') === node.get('incarnation') ? [] : addresses.keys()
}

const ownName = 'name\0'
const ownSettings = 'settings\0'

/** The node that has last used the store. Undefined: no name is stored. */
export function storedName(store: Store): { node: NodeId; clusterId: string } | undefined {
  const row = storedText(store, ownName)
  if (row === undefined) return undefined
  const [node, clusterId] = parseRowKey(row)
  return { node, clusterId }
}

export function storeName(store: Store, node: NodeId, clusterId: string): void {
  storeText(store, ownName, rowKey(node, clusterId))
}

/** See `RecordedSettings`. */
export function storedSettings(store: Store): string | undefined {
  return storedText(store, ownSettings)
}

export function storeSettings(store: Store, text: string): void {
  if (text !== storedSettings(store)) store.atomically(() => storeText(store, ownSettings, text))
}

/** The values of the table are numbers, so a text is the rest of a key. */
function storedText(store: Store, prefix: string): string | undefined {
  return [...clusterTables(store).node.keys()].find((key) => key.startsWith(prefix))?.slice(prefix.length)
}

function storeText(store: Store, prefix: string, text: string): void {
  const [rows, row] = [clusterTables(store).node, prefix + text]
  if (rows.has(row)) return
  for (const key of rows.keys()) if (key.startsWith(prefix)) rows.delete(key)
  rows.set(row, 1)
}

/** The key of a row that belongs to a node or a session. Names of nodes contain no U+0000. */
export function rowKey(owner: NodeId | number, name: string | number): string {
  // A concatenation would keep an additional object in memory for each row.
  return [owner, name].join('\0')
}

export function parseRowKey(key: string): [owner: string, name: string] {
  const at = key.indexOf('\0')
  return [key.slice(0, at), key.slice(at + 1)]
}
