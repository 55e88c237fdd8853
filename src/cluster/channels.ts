import { gather } from '../coordination/port/node-calls.ts'
import type { Channel, ChannelKind, ChannelListener, ChannelMember } from '../coordination/port/channel.ts'
import type { RecordReader } from '../store/records/codec.ts'
import type { Forwarding } from './forwarding/forwarding.ts'
import type { Gossip } from './gossip/gossip.ts'
import { channelKey, channelKindOf } from './gossip/keys.ts'
import type { KnownNodes } from './known-nodes.ts'
import type { Links } from './transport/links.ts'
import type { ClusterModule, NodeId } from './transport/peers.ts'
import { FrameType } from './transport/wire.ts'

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
  readonly #peers: Links
  readonly #gossip: Gossip
  readonly #nodes: KnownNodes
  readonly #forwarding: Forwarding
  readonly #open = new Map<number, OpenKind>()

  constructor(peers: Links, gossip: Gossip, nodes: KnownNodes, forwarding: Forwarding) {
    this.#peers = peers
    this.#gossip = gossip
    this.#nodes = nodes
    this.#forwarding = forwarding
  }

  /** Call it before the cluster is restored. */
  open(kind: ChannelKind, listener: ChannelListener): Channel {
    const prefix = channelKey(kind, '')
    const { all = [], capable = new Set<NodeId>() } = this.#open.get(kind) ?? {}
    this.#open.set(kind, { listener, all: [...all, listener], capable })
    this.#gossip.own.set(prefix, 1)
    return {
      self: this.#peers.self,
      nodes: () => [...this.#nodes.reachable()].filter((node) => capable.has(node)),
      members: () => this.#members(capable),
      unansweredSeeds: () => this.#peers.unansweredSeeds,
      reachesAll: () => this.#reachesAll(),
      knowsAll: () => this.#nodes.knowsAllTables(),
      whenForwarded: (then) => this.#whenForwarded(then),
      whenKnown: (then) => this.#gossip.whenConfirmed(this.#nodes.reachable(), confirmMs, then),
      announce: (key, value) => this.#gossip.own.set(prefix + key, value),
      wireVersion: (node) => this.#peers.version(node),
      isDelayed: (node) => this.#peers.isDelayed(node),
      send: (node, write) => {
        const writer = this.#peers.begin(node, FrameType.channel)
        if (writer === undefined) return false
        writer.u8(kind)
        write(writer)
        this.#peers.end()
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
    const reachable = new Set(this.#nodes.reachable())
    return Array.from(this.#nodes.all(), (node) => ({
      node,
      isReachable: reachable.has(node),
      hasFeature: capable.has(node),
    }))
  }

  #reachesAll(): boolean {
    const reachable = new Set([this.#peers.self, ...this.#nodes.reachable()])
    return [...this.#nodes.all()].every((node) => reachable.has(node))
  }

  #whenForwarded(then: () => void): void {
    const nodes = [...this.#nodes.reachable()]
    gather<NodeId, void>(nodes, (node, done) => this.#forwarding.barrier(node, 'sent', (ok) => ok && done()), then)
  }
}
