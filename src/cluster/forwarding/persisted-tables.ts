import { KeyKind } from '../gossip/keys.ts'
import type { TableVersion } from '../gossip/remote-tables.ts'
import type { Lsn, RecoveredSession, Store } from '../../store/port.ts'
import { PackedSubscriptions } from '../../store/records/subscriptions.ts'
import { type InternalSessions, InternalSession } from '../internal-sessions.ts'
import { SubscriberKind } from './subscriptions.ts'
import { tablePrefix } from '../internal-names.ts'
import type { NodeId } from '../transport/peers.ts'

/** The table of a node, as gossip has it. */
export interface KnownTable {
  get(key: string): number
}

const shards = 64
/** Keys that `verify` compares in one call. */
const keysPerTurn = 2000

/**
 * A part of the table of one node. Keys and values are stored as subscriptions, which have 32 bits for a value. Claims and versions may need more:
 * their upper bits have a key of their own (`upperKey`).
 */
class PersistedTableShard extends InternalSession {
  override readonly subscriptions: PackedSubscriptions

  constructor(number: number, clientId: string, keys: PackedSubscriptions) {
    super(number, clientId)
    this.subscriptions = keys
  }

  /** 0 if the key is absent. */
  get(key: string): number {
    const lower = this.word(key)
    return lower !== 0 && hasUpperBits(key) ? this.word(upperKey(key)) * 2 ** 32 + lower : lower
  }

  word(key: string): number {
    return (this.subscriptions.get(key) ?? 0) >>> 0
  }

  *keys(): Generator<string, void> {
    for (const key of this.subscriptions.keys()) if (!key.startsWith(ownPrefix)) yield key
  }
}

/**
 * The persistent subscriptions and sessions of the other nodes, in this node's store. A node that starts while another one is not
 * reachable needs them to queue messages for it, and to know which sessions it owns.
 *
 *   start ─▶ `restore` ─▶ gossip has the current table of the node ─▶ `verify` removes what is not in it
 *
 * The version of the last change is stored, too: a third node may have an older table, which must not replace the stored one.
 */
export class PersistedTables {
  readonly #store: Store
  readonly #internalSessions: InternalSessions
  readonly #nodes = new Map<NodeId, (PersistedTableShard | undefined)[]>()
  /** Restored tables that `verify` has not compared completely, and its position in each. */
  readonly #unverified = new Map<NodeId, Iterator<string> | undefined>()
  /** Nodes whose table has changed since its version was stored. */
  readonly #changed = new Set<NodeId>()
  /** The lsn of the last change. It must be durable before a fence is answered. */
  fenceLsn: Lsn = 0

  constructor(store: Store, internalSessions: InternalSessions) {
    this.#store = store
    this.#internalSessions = internalSessions
  }

  /** @param onRestored called for each restored key */
  restore(sessions: readonly RecoveredSession[], onRestored: (node: NodeId, key: string, value: number) => void): void {
    for (const { number, clientId, subscriptions } of sessions) {
      if (!clientId.startsWith(tablePrefix)) continue
      const slash = clientId.lastIndexOf('/')
      const node = clientId.slice(tablePrefix.length, slash)
      const shard = this.#put(
        node,
        Number(clientId.slice(slash + 1)),
        new PersistedTableShard(number, clientId, subscriptions),
      )
      this.#unverified.set(node, undefined)
      for (const key of shard.keys()) onRestored(node, key, shard.get(key))
    }
  }

  /** Nodes whose restored table has not been compared with the current one. */
  unverified(): Iterable<NodeId> {
    return this.#unverified.keys()
  }

  nodes(): Iterable<NodeId> {
    return this.#nodes.keys()
  }

  get(node: NodeId, key: string): number {
    return this.#nodes.get(node)?.[shardOf(key)]?.get(key) ?? 0
  }

  /** Stores a changed value of a node's table, if it is about persistent sessions. */
  persist(node: NodeId, key: string, value: number): void {
    const persistent = persistentPart(key, value)
    if (this.get(node, key) === persistent || !this.#store.hasDisk) return
    this.#changed.add(node)
    this.#write(node, key, persistent)
  }

  /** Call it with each commit. @param tableOf the current table of a node */
  storeVersions(tableOf: (node: NodeId) => TableVersion | undefined): void {
    for (const node of this.#changed) {
      const table = tableOf(node)
      // An incomplete table has no version yet.
      if (!table?.version) continue
      this.#changed.delete(node)
      this.#write(node, versionKeys.version, table.version)
      this.#write(node, versionKeys.incarnation, table.incarnation)
    }
  }

  /** Both numbers are 0 in a store of an earlier release. */
  versionOf(node: NodeId): TableVersion {
    return { incarnation: this.get(node, versionKeys.incarnation), version: this.get(node, versionKeys.version) }
  }

  #write(node: NodeId, key: string, value: number): void {
    const shard = this.#nodes.get(node)?.[shardOf(key)] ?? this.#begin(node, shardOf(key))
    // The upper bits first: after a crash between the two writes, the epoch of a claim is too high, not too low.
    if (hasUpperBits(key)) this.#set(shard, upperKey(key), Math.floor(value / 2 ** 32))
    this.#set(shard, key, value >>> 0)
  }

  #set(shard: PersistedTableShard, key: string, word: number): void {
    const { number, subscriptions } = shard
    if (shard.word(key) === word) return
    if (word === 0) {
      subscriptions.delete(key)
      this.fenceLsn = this.#store.unsubscribed(number, key)
    } else {
      subscriptions.set(key, word)
      this.fenceLsn = this.#store.subscribed(number, key, word)
    }
  }

  /**
   * Compares some keys of a restored table with the current one, and corrects them.
   * @param onRemoved called for each key that the node has removed
   * @returns true when all keys have been compared
   */
  verify(node: NodeId, table: KnownTable, onRemoved: (key: string) => void): boolean {
    if (!this.#unverified.has(node)) return true
    const keys = this.#unverified.get(node) ?? this.#keys(node)
    this.#unverified.set(node, keys)
    for (let left = keysPerTurn; left > 0; left--) {
      const next = keys.next()
      if (next.done === true) return this.#unverified.delete(node)
      const key = next.value
      const value = table.get(key)
      if (persistentPart(key, value) === this.get(node, key)) continue
      if (value === 0) onRemoved(key)
      this.persist(node, key, value)
    }
    return false
  }

  /** The node has left or was evicted. @param onRemoved called for each of its keys */
  forget(node: NodeId, onRemoved: (key: string) => void): void {
    for (const key of this.#keys(node)) onRemoved(key)
    for (const shard of this.#nodes.get(node) ?? []) {
      if (shard === undefined) continue
      this.#internalSessions.remove(shard)
      this.#store.ended(shard.number)
    }
    this.#nodes.delete(node)
    this.#changed.delete(node)
    this.#unverified.delete(node)
  }

  *#keys(node: NodeId): Generator<string, void> {
    for (const shard of this.#nodes.get(node) ?? []) if (shard) yield* shard.keys()
  }

  #begin(node: NodeId, index: number): PersistedTableShard {
    const shard = new PersistedTableShard(
      this.#store.newSessionNumber(),
      `${tablePrefix}${node}/${index}`,
      new PackedSubscriptions(),
    )
    this.#store.session(shard)
    return this.#put(node, index, shard)
  }

  #put(node: NodeId, index: number, shard: PersistedTableShard): PersistedTableShard {
    let all = this.#nodes.get(node)
    if (all === undefined) this.#nodes.set(node, (all = new Array<undefined>(shards).fill(undefined)))
    all[index] = shard
    this.#internalSessions.add(shard)
    return shard
  }
}

/** No key of a table begins with this prefix. */
const ownPrefix = '^'
const versionKeys = { incarnation: `${ownPrefix}incarnation`, version: `${ownPrefix}version` } as const

function hasUpperBits(key: string): boolean {
  return key.startsWith(KeyKind.claim) || key.startsWith(ownPrefix)
}

/** The key for bits 32 and above of a value. */
function upperKey(key: string): string {
  return ownPrefix + key
}

/** The value without subscriptions and sessions that end with their connection; 0: nothing is left. */
export function persistentPart(key: string, value: number): number {
  switch (key[0]) {
    case KeyKind.filter:
      return value & SubscriberKind.persistent ? value : 0
    case KeyKind.persistentGroup:
    case KeyKind.channel:
    // Every node has this key, so nodes without sessions are stored as well.
    case KeyKind.nodeState:
      return value
    case KeyKind.claim:
      return value % 2 === 1 ? value : 0
    default:
      return 0
  }
}

function shardOf(key: string): number {
  let hash = key.length
  for (let at = Math.max(0, key.length - 16); at < key.length; at++) hash = Math.imul(hash, 31) + key.charCodeAt(at)
  return (hash ^ (hash >>> 7)) & (shards - 1)
}
