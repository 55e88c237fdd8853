import { ChannelKind } from '../../coordination/port/channel.ts'
import { channelKindOf, KeyKind } from '../gossip/keys.ts'
import type { TableVersion } from '../gossip/remote-tables.ts'
import type { Lsn } from '../../store/port.ts'
import type { NodeTable } from '../../store/tables/node-rows.ts'
import { Column, type PackedKeys } from '../../store/tables/packed-keys.ts'
import type { Table } from '../../store/tables/table.ts'
import type { ClusterTables } from '../tables.ts'
import { MemberKind } from './hashed-members.ts'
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
  readonly #values: NodeTable
  readonly #versions: Table<TableVersion>
  readonly #hasDisk: boolean
  readonly #nodes = new Set<NodeId>()
  /** Restored keys that `verify` has not compared yet. */
  readonly #unverified = new Map<NodeId, Iterator<string>>()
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
    for (const node of this.#versions.keys()) this.#unverified.set(node, [].values())
    let items = 0
    for (const [node, keys] of this.#values.rows.byNode) {
      if (keys.size(Column.stored) === 0) continue
      this.#unverified.set(node, keys.presentKeys(Column.stored)[Symbol.iterator]())
      for (const [key, value] of keys.entries(Column.stored)) {
        onRestored(node, key, value)
        if (++items % itemsPerStep === 0) yield
      }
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

  /** The memory of the tables of all other nodes. Gossip has no other copy of their keys. */
  get bytes(): number {
    return this.#values.rows.bytes
  }

  has(node: NodeId): boolean {
    return this.#nodes.has(node)
  }

  get(node: NodeId, key: string): number {
    return this.#tableOf(node)?.get(key, Column.stored) ?? 0
  }

  /** The keys of the node that begin with `kind`. */
  *keysOf(node: NodeId, kind: string): Iterable<string> {
    for (const [key] of this.#entriesOf(node)) if (key.startsWith(kind)) yield key
  }

  /** For each kind, the keys of `keysOf` with their values. */
  valuesOf(node: NodeId, kinds: readonly string[]): Map<string, number>[] {
    const values = kinds.map(() => new Map<string, number>())
    for (const [key, value] of this.#entriesOf(node))
      values[kinds.findIndex((kind) => key.startsWith(kind))]?.set(key, value)
    return values
  }

  /** Stores a changed value of a node's table, if it is about persistent sessions. */
  persist(node: NodeId, key: string, value: number): void {
    const persistent = persistentPart(key, value)
    if (!this.#hasDisk || this.get(node, key) === persistent) return
    this.#nodes.add(node)
    this.#changed.add(node)
    if (persistent === 0 && key.startsWith(KeyKind.claim)) this.onClaimRemoved(node, key)
    const row = this.#values.rows.rowOf(node, key)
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
    const keys = this.#unverified.get(node)
    for (let left = keysPerTurn; keys !== undefined && left > 0; left--) {
      const next = keys.next()
      if (next.done) return void this.#unverified.delete(node)
      const key = next.value
      const value = table.get(key)
      if (persistentPart(key, value) === this.get(node, key)) continue
      if (value === 0) onRemoved(key)
      this.persist(node, key, value)
    }
  }

  /** The node has left or was evicted. @param onRemoved called for each of its keys */
  forget(node: NodeId, onRemoved: (key: string) => void): void {
    const { rows } = this.#values
    rows.deleteAll(node, (key) => {
      onRemoved(key)
      this.#values.delete(rows.rowOf(node, key))
    })
    this.#versions.delete(node)
    this.#nodes.delete(node)
    this.#changed.delete(node)
    this.#unverified.delete(node)
  }

  #tableOf(node: NodeId): PackedKeys | undefined {
    return this.#values.rows.byNode.get(node)
  }

  #entriesOf(node: NodeId): Iterable<[key: string, value: number]> {
    return this.#tableOf(node)?.entries(Column.stored) ?? []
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
    case KeyKind.member:
      return value === MemberKind.persistent ? value : 0
    case KeyKind.claim:
      return value % 2 === 1 ? value : 0
    default:
      return 0
  }
}
