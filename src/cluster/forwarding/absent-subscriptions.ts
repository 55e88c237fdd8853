import { type Channel, ChannelKind } from '../../cluster-port/channel.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import type { Table } from '../../store/tables/table.ts'
import type { ClusterNode } from '../cluster.ts'
import { isSubscriptionKey, KeyKind } from '../gossip/keys.ts'
import { compareReplicas, type TableVersion } from '../gossip/remote-tables.ts'
import type { NodeId } from '../transport/peers.ts'

type Parts = Pick<ClusterNode, 'channel' | 'gossip' | 'membership' | 'nodes' | 'persistedTables' | 'whenReady'>
type Apply = (node: NodeId, key: string, value: number, before: number) => void

const Frame = { versions: 0, subscription: 1, end: 2, member: 3 } as const

/**
 * Passes unreachable nodes and their stored subscriptions to a node that has missed them. Gossip does that only after a while, and not at
 * all after a restart, because a stored table is not complete. The claims of sessions are passed like subscriptions, so that their clients
 * get no empty ones.
 *
 *   new link ─▶ versions ─▶ ◀─ member and subscriptions of the newer stored tables, end ─▶ in use until gossip has that version
 */
export class AbsentSubscriptions {
  readonly #parts: Parts
  readonly #addresses: Table<string>
  readonly #apply: Apply
  readonly #channel: Channel
  readonly #answered = new Set<NodeId>()
  readonly #learned = new Map<NodeId, { version: TableVersion; readonly values: Map<string, number> }>()

  constructor(parts: Parts, addresses: Table<string>, apply: Apply) {
    this.#parts = parts
    this.#addresses = addresses
    this.#apply = apply
    this.#channel = parts.channel(ChannelKind.absentSubscriptions, {
      linked: (node) => this.#ask(node),
      frame: (from, reader) => {
        const type = reader.u8()
        if (type === Frame.versions) this.#answer(from, new Map(reader.list(() => readVersion(reader))))
        else if (type === Frame.subscription) this.#learn(...readVersion(reader), reader.text(), reader.varint())
        else if (type === Frame.member) this.#remember(...readVersion(reader), reader.text())
        else if (type === Frame.end) this.#answered.add(from)
      },
    })
  }

  /** Each reachable node has answered since the start. */
  get areKnown(): boolean {
    return this.#channel.nodes().every((node) => this.#answered.has(node))
  }

  /** The nodes whose own table has replaced what was learned. */
  *replaced(): Iterable<NodeId> {
    const { gossip, nodes } = this.#parts
    for (const [node, { version }] of this.#learned)
      if (nodes.hasTable(node) && !isNewer(version, gossip.replica(node))) yield node
  }

  /** Returns to what gossip knows of the node. */
  forget(node: NodeId): void {
    const table = this.#parts.gossip.replica(node)
    for (const [key, value] of this.#learned.get(node)?.values ?? []) {
      const current = table?.get(key) ?? 0
      if (current === value) continue
      this.#parts.persistedTables.persist(node, key, current)
      this.#apply(node, key, current, table ? value : 0)
    }
    this.#learned.delete(node)
  }

  #ask(other: NodeId): void {
    const { persistedTables } = this.#parts
    this.#channel.send(other, (writer) => {
      writer.u8(Frame.versions)
      writer.list([...persistedTables.nodes()], (node) => writeVersion(writer, node, persistedTables.versionOf(node)))
    })
  }

  #answer(other: NodeId, theirs: ReadonlyMap<NodeId, TableVersion>): void {
    const { nodes, persistedTables } = this.#parts
    const present = [other, ...nodes.reachable()]
    for (const node of persistedTables.nodes()) {
      const version = persistedTables.versionOf(node)
      if (present.includes(node) || !isNewer(version, theirs.get(node))) continue
      this.#channel.send(other, (writer) => {
        writer.u8(Frame.member)
        writeVersion(writer, node, version)
        writer.text(this.#addresses.get(node) ?? '')
      })
      for (const key of persistedTables.keysOf(node, ''))
        if (isSubscriptionKey(key) || key.startsWith(KeyKind.claim))
          this.#channel.send(other, (writer) => {
            writer.u8(Frame.subscription)
            writeVersion(writer, node, version)
            writer.text(key)
            writer.varint(persistedTables.get(node, key))
          })
    }
    this.#channel.send(other, (writer) => writer.u8(Frame.end))
  }

  /** Until this node is ready, it may still hear that the other one is alive. */
  #remember(node: NodeId, { incarnation }: TableVersion, address: string): void {
    if (address !== '') this.#parts.whenReady(() => this.#parts.membership.remember(node, address, incarnation))
  }

  #learn(node: NodeId, version: TableVersion, key: string, value: number): void {
    const { gossip, membership, persistedTables } = this.#parts
    if (membership.isEvicted(node) || membership.state(node) === 'left') return
    if (!isNewer(version, gossip.replica(node)) || persistedTables.get(node, key) === value) return
    const learned = this.#learned.get(node) ?? { version, values: new Map<string, number>() }
    if (isNewer(learned.version, version)) return
    learned.version = version
    learned.values.set(key, value)
    this.#learned.set(node, learned)
    persistedTables.persist(node, key, value)
    this.#apply(node, key, value, 0)
  }
}

function isNewer({ incarnation, version }: TableVersion, other: TableVersion | undefined): boolean {
  return other === undefined || compareReplicas(incarnation, version, other) > 0
}

function writeVersion(writer: RecordWriter, node: NodeId, { incarnation, version }: TableVersion): void {
  writer.text(node)
  writer.varint(incarnation)
  writer.varint(version)
}

function readVersion(reader: RecordReader): [NodeId, TableVersion] {
  return [reader.text(), { incarnation: reader.varint(), version: reader.varint() }]
}
