import type { Store } from '../store/port.ts'
import { jsonCodec, numberCodec } from '../store/tables/codecs.ts'
import type { NodeTable } from '../store/tables/node-rows.ts'
import type { Table } from '../store/tables/table.ts'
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
export interface ClusterTables {
  /** The incarnations, the name and the settings of this node, and the rows of `EvictedSenders`, `Resumptions`, `ReroutedMessages`, `Departures`, `LostRelays` and `LostNodes`. */
  readonly node: Table<number>
  /** By node: all its messages for this node, up to this serial, were received. */
  readonly serials: Table<number>
  /** By node and stream id: the seq of the last received message that its sender has stored, or that has entered a queue or stream. */
  readonly incomingStreams: Table<number>
  /** By the key in `incomingStreams` and seq: the groups of a message that had no recipient here. */
  readonly unserved: Table<readonly string[]>
  /** By node. */
  readonly addresses: Table<string>
  /** By node and key of its gossip table. */
  readonly peerValues: NodeTable
  /** By node. */
  readonly peerVersions: Table<TableVersion>
  /** By session number and index, see `SessionRows`. */
  readonly received: Table<ReceivedRow>
  readonly exports: Table<ExportRow>
  /** By session number and packet id, see `HeldPacketIds`. */
  readonly heldIds: Table<number>
  /** By key in this node's gossip table, see `EndedSessions`. */
  readonly ended: Table<number>
}

export function clusterTables(store: Store): ClusterTables {
  return {
    node: store.table('cluster-node', numberCodec),
    serials: store.table('received-serials', numberCodec),
    incomingStreams: store.table('incoming-streams', numberCodec),
    unserved: store.table('unserved-recipients', jsonCodec()),
    addresses: store.table('peer-addresses', jsonCodec()),
    peerValues: store.table('peer-tables', numberCodec) as NodeTable,
    peerVersions: store.table('peer-versions', jsonCodec()),
    received: store.table('session-notes', jsonCodec()),
    exports: store.table('session-exports', jsonCodec()),
    heldIds: store.table('held-packet-ids', numberCodec),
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
