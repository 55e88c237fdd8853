import { gather } from '../coordination/port/node-calls.ts'
import type { Channel, ChannelKind, ChannelListener, ChannelMember } from '../coordination/port/channel.ts'
import type { RecordReader } from '../store/records/codec.ts'
import { channelKey, channelKindOf } from './gossip/keys.ts'
import type { ClusterModule, NodeId } from './transport/peers.ts'
import { FrameType } from './transport/wire.ts'
import type { ClusterNode } from './cluster.ts'

type ChannelParts = Pick<ClusterNode, 'links' | 'gossip' | 'nodes' | 'forwarding'>

const confirmMs = 5000

interface OpenKind {
  /** The last of `all`. */
  readonly listener: ChannelListener
  readonly all: readonly ChannelListener[]
  readonly capable: Set<NodeId>
}

/**
 * Frames and table keys of features whose content is opaque to the cluster.
 *
 *   frame   kind (u8) · content
 *   key     q · kind (one character) · key of the feature; without the last part: the node has the feature
 */
export class Channels implements ClusterModule {
  readonly family = 0x70
  readonly #parts: ChannelParts
  readonly #open = new Map<number, OpenKind>()

  constructor(parts: ChannelParts) {
    this.#parts = parts
  }

  /** Call it before the cluster is restored. */
  open(kind: ChannelKind, listener: ChannelListener): Channel {
    const { links, gossip, nodes } = this.#parts
    const prefix = channelKey(kind, '')
    const { all = [], capable = new Set<NodeId>() } = this.#open.get(kind) ?? {}
    this.#open.set(kind, { listener, all: [...all, listener], capable })
    gossip.own.set(prefix, 1)
    return {
      self: links.self,
      nodes: () => nodes.reachable().filter((node) => capable.has(node)),
      members: () => this.#members(capable),
      unansweredSeeds: () => links.unansweredSeeds,
      reachesAll: () => nodes.reachesAll(),
      knowsAll: () => nodes.knowsAllTables(),
      whenForwarded: (then) => this.#whenForwarded(then),
      whenKnown: (then) => gossip.whenConfirmed(nodes.reachable(), confirmMs, then),
      announce: (key, value) => gossip.own.set(prefix + key, value),
      wireVersion: (node) => links.version(node),
      isDelayed: (node) => links.isDelayed(node),
      send: (node, write) => {
        const writer = links.begin(node, FrameType.channel)
        if (writer === undefined) return false
        writer.u8(kind)
        write(writer)
        links.end()
        return true
      },
    }
  }

  tableChanged(node: NodeId, key: string, value: number): void {
    const channel = this.#open.get(channelKindOf(key))
    if (key.length > 2) for (const listener of channel?.all ?? []) listener.announced?.(node, key.slice(2), value)
    else if (value === 0) channel?.capable.delete(node)
    else channel?.capable.add(node)
  }

  frame(from: NodeId, type: number, reader: RecordReader): void {
    if (type === FrameType.channel) this.#open.get(reader.u8())?.listener.frame?.(from, reader)
  }

  beforeLinked(node: NodeId): void {
    for (const { listener } of this.#open.values()) listener.beforeLinked?.(node)
  }

  linked(node: NodeId): void {
    for (const { listener } of this.#open.values()) listener.linked?.(node)
  }

  unlinked(node: NodeId): void {
    for (const { listener } of this.#open.values()) listener.unlinked?.(node)
  }

  #members(capable: ReadonlySet<NodeId>): ChannelMember[] {
    const { nodes } = this.#parts
    return nodes.all().map((node) => ({ node, isReachable: nodes.isReachable(node), hasFeature: capable.has(node) }))
  }

  #whenForwarded(then: () => void): void {
    const { nodes, forwarding } = this.#parts
    gather<NodeId, void>(
      nodes.reachable(),
      (node, done) => forwarding.barrier(node, 'sent', (ok) => ok && done()),
      then,
    )
  }
}
