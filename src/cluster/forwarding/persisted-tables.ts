import { ChannelKind } from '../../coordination/port/channel.ts'
import { channelKindOf, KeyKind } from '../gossip/keys.ts'
import type { TableVersion } from '../gossip/remote-tables.ts'
import type { Lsn } from '../../store/port.ts'
import type { Table } from '../../store/tables/table.ts'
import { type ClusterTables, parseRowKey, rowKey } from '../tables.ts'
import { SubscriberKind } from './subscriptions.ts'
import type { NodeId } from '../transport/peers.ts'
import { itemsPerStep, type Steps } from '../../base/util/steps.ts'

/** The table of a node, as gossip has it. */
export interface KnownTable {
  get(key: string): number
}

const unstoredChannels: ReadonlySet<number> = new Set([ChannelKind.temporaryQueues, ChannelKind.temporaryBindings])

/** Keys that `verify` compares in one call. */
const keysPerTurn = 2000

/**
 * The persistent subscriptions and sessions of the other nodes, in this node's store. A node that starts while another one is not
 * reachable needs them to queue messages for it, and to know which sessions it owns.
 *
 *   start ─▶ `restore` ─▶ gossip has the current table of the node ─▶ `verify` removes what is not in it
 *
 * The version of the last change is stored, too: a third node may have an older table, which must not replace the stored one.
 */
export class PersistedTables {
  readonly #values: Table<number>
  readonly #versions: Table<TableVersion>
  readonly #hasDisk: boolean
  readonly #nodes = new Set<NodeId>()
  /** Restored rows that `verify` has not compared yet. */
  readonly #unverified = new Map<NodeId, string[]>()
  /** Nodes whose table has changed since its version was stored. */
  readonly #changed = new Set<NodeId>()
  /** The lsn of the last change. It must be durable before a barrier is answered. */
  barrierLsn: Lsn = 0
  /** Called before the claim of a session is removed from the store. */
  onClaimRemoved: (node: NodeId, key: string) => void = () => {}

  constructor({ peerValues, peerVersions }: ClusterTables, hasDisk: boolean) {
    this.#values = peerValues
    this.#versions = peerVersions
    this.#hasDisk = hasDisk
  }

  /** @param onRestored called for each restored key */
  *restore(onRestored: (node: NodeId, key: string, value: number) => void): Steps<void> {
    for (const node of this.#versions.keys()) this.#unverified.set(node, [])
    let items = 0
    for (const [row, value] of this.#values) {
      const [node, key] = parseRowKey(row)
      const rows = this.#unverified.get(node)
      if (rows) rows.push(row)
      else this.#unverified.set(node, [row])
      onRestored(node, key, value)
      if (++items % itemsPerStep === 0) yield
    }
    for (const node of this.#unverified.keys()) this.#nodes.add(node)
  }

  /** Nodes whose restored table has not been compared with the current one. */
  unverified(): Iterable<NodeId> {
    return this.#unverified.keys()
  }

  nodes(): Iterable<NodeId> {
    return this.#nodes.keys()
  }

  /** The number of keys of all nodes. */
  get size(): number {
    return this.#values.size
  }

  has(node: NodeId): boolean {
    return this.#nodes.has(node)
  }

  get(node: NodeId, key: string): number {
    return this.#values.get(rowKey(node, key)) ?? 0
  }

  /** The keys of the node that begin with `kind`. Reads the rows of all nodes. */
  *keysOf(node: NodeId, kind: string): Iterable<string> {
    const prefix = rowKey(node, kind)
    for (const row of this.#values.keys()) if (row.startsWith(prefix)) yield parseRowKey(row)[1]
  }

  /** The keys of `keysOf` with their values. */
  valuesOf(node: NodeId, kind: string): Map<string, number> {
    return new Map(Array.from(this.keysOf(node, kind), (key) => [key, this.get(node, key)]))
  }

  /** Stores a changed value of a node's table, if it is about persistent sessions. */
  persist(node: NodeId, key: string, value: number): void {
    const persistent = persistentPart(key, value)
    const row = rowKey(node, key)
    if (!this.#hasDisk || (this.#values.get(row) ?? 0) === persistent) return
    this.#nodes.add(node)
    this.#changed.add(node)
    if (persistent === 0 && key.startsWith(KeyKind.claim)) this.onClaimRemoved(node, key)
    this.barrierLsn = persistent === 0 ? this.#values.delete(row) : this.#values.set(row, persistent)
  }

  /** Call it with each commit. @param tableOf the current table of a node */
  storeVersions(tableOf: (node: NodeId) => TableVersion | undefined): void {
    for (const node of this.#changed) {
      const table = tableOf(node)
      // An incomplete table has no version yet.
      if (!table?.version) continue
      this.#changed.delete(node)
      this.barrierLsn = this.#versions.set(node, { incarnation: table.incarnation, version: table.version })
    }
  }

  /** Both numbers are 0 if the store has no version of the table. */
  versionOf(node: NodeId): TableVersion {
    return this.#versions.get(node) ?? { incarnation: 0, version: 0 }
  }

  /**
   * Compares some keys of a restored table with the current one, and corrects them.
   * @param onRemoved called for each key that the node has removed
   */
  verify(node: NodeId, table: KnownTable, onRemoved: (key: string) => void): void {
    const rows = this.#unverified.get(node) ?? []
    for (const row of rows.splice(-keysPerTurn)) {
      const [, key] = parseRowKey(row)
      const value = table.get(key)
      if (persistentPart(key, value) === this.get(node, key)) continue
      if (value === 0) onRemoved(key)
      this.persist(node, key, value)
    }
    if (rows.length === 0) this.#unverified.delete(node)
  }

  /** The node has left or was evicted. @param onRemoved called for each of its keys */
  forget(node: NodeId, onRemoved: (key: string) => void): void {
    const prefix = rowKey(node, '')
    for (const row of this.#values.keys()) {
      if (!row.startsWith(prefix)) continue
      onRemoved(row.slice(prefix.length))
      this.#values.delete(row)
    }
    this.#versions.delete(node)
    this.#nodes.delete(node)
    this.#changed.delete(node)
    this.#unverified.delete(node)
  }
}

/** The value without subscriptions and sessions that end with their connection; 0: nothing is left. */
export function persistentPart(key: string, value: number): number {
  switch (key[0]) {
    case KeyKind.filter:
      return value & SubscriberKind.persistent ? value : 0
    case KeyKind.channel:
      return unstoredChannels.has(channelKindOf(key)) ? 0 : value
    case KeyKind.persistentGroup:
    case KeyKind.relay:
    // Every node has this key, so nodes without sessions are stored as well.
    case KeyKind.nodeState:
      return value
    case KeyKind.claim:
      return value % 2 === 1 ? value : 0
    default:
      return 0
  }
}
