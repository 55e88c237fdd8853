import { type Channel, ChannelKind, type OpenChannel } from '../../cluster-port/channel.ts'
import { isClockSet } from '../../store/store-time.ts'
import { outputOfAddress } from '../address.ts'
import type { ShareStatus } from '../buffer/share-status.ts'
import type { FullQueues } from '../full-queues.ts'
import type { DestinationState } from '../tables.ts'

// What a node announces to the others:
//
//   ADDRESS           it has this destination. The value is its rank
//   ADDRESS FILTER    1: the destination is full and rejects messages
//
// The shares of buffers have a channel of their own, with a `ShareStatus` in each key.
//
// If several nodes have a destination, the one with the lowest rank takes the new messages.
const Rank = {
  named: 1,
  firstCreated: 2,
  undated: 0xffff_fffa,
  restored: 0xffff_fffb,
  superseded: 0xffff_fffc,
  arriving: 0xffff_fffd,
  departed: 0xffff_fffe,
  retired: 0xffff_ffff,
} as const

const isOfMove = (rank: number): boolean => rank === Rank.arriving || rank === Rank.departed

/** Which nodes have which queues and streams. */
export class Directory {
  /** Grows with each change. */
  version = 0
  /** The addresses of the buffers of outputs. */
  readonly buffers = new Set<string>()
  /** Whether a node applies other stored outputs than this one. That ends when both have merged their changes. */
  hasOtherOutputs = (_node: string): boolean => false
  readonly #channel: Channel
  readonly #shares: Channel
  readonly #full: FullQueues
  /** Ranks by address and node, including this node. */
  readonly #ranks = new Map<string, Map<string, number>>()
  readonly #listeners: ((address: string) => void)[] = []

  constructor(channel: Channel, open: OpenChannel, full: FullQueues) {
    this.#channel = channel
    this.#full = full
    this.#shares = open(ChannelKind.bufferShares, {
      frame() {},
      announced: (node, key, value) => full.setShare(node, key, JSON.parse(key) as ShareStatus, value !== 0),
    })
  }

  /** Calls the listener when the nodes or the definition of a destination may have changed. It must change no destination. */
  onChange(listener: (address: string) => void): void {
    this.#listeners.push(listener)
  }

  /** Calls the listeners of `onChange`. */
  changed(address: string): void {
    for (const listener of this.#listeners) listener(address)
  }

  /** The nodes that have a destination, reachable or not. The first one takes new messages. */
  nodesOf(address: string): string[] {
    const ranks = [...(this.#ranks.get(address) ?? [])]
    return ranks.sort(([a, aRank], [b, bRank]) => aRank - bRank || (a < b ? -1 : 1)).map(([node]) => node)
  }

  /** As `nodesOf`, but the old node of a move stands for both until the new one has completed its copy. */
  holdersOf(address: string): string[] {
    const ranks = this.#ranks.get(address)
    const hasOldNode = [...(ranks?.values() ?? [])].includes(Rank.departed)
    return this.nodesOf(address).filter((node) => !hasOldNode || ranks?.get(node) !== Rank.arriving)
  }

  /** False if no node has it, or only parts that have given way to another one: those subscribe again a moment later. */
  takesMessages(address: string): boolean {
    return [...(this.#ranks.get(address)?.values() ?? [])].some((rank) => rank !== Rank.retired)
  }

  addresses(): Iterable<string> {
    return this.#ranks.keys()
  }

  isRetiredOn(node: string, address: string): boolean {
    return this.#ranks.get(address)?.get(node) === Rank.retired
  }

  /** Whether a move is near its end: two nodes have all messages, and get the new ones. */
  isCopied(address: string): boolean {
    return [...(this.#ranks.get(address)?.values() ?? [])].some(isOfMove)
  }

  /** The number of its parts with different messages. */
  partsOf(address: string): number {
    return [...(this.#ranks.get(address)?.values() ?? [])].filter((rank) => !isOfMove(rank)).length
  }

  /** Whether the part of a node may have other filters, or belong to an output that was removed. */
  mayDiffer(node: string, address: string): boolean {
    return outputOfAddress(address) !== undefined && this.hasOtherOutputs(node)
  }

  /** Whether another node has the destination and comes before this one. */
  isOutranked(address: string, state: DestinationState): boolean {
    const { self } = this.#channel
    const own = this.#rankOf(state.definition.node === self ? { ...state, isRetired: false } : state)
    for (const [node, rank] of this.#ranks.get(address) ?? [])
      if (node !== self && (rank < own || (rank === own && node < self)))
        if (state.isRetired || !this.mayDiffer(node, address)) return true
    return false
  }

  /** Whether a reachable node has a part that comes before that of this node. */
  isTakenElsewhere(address: string): boolean {
    const [first = ''] = this.nodesOf(address)
    return this.#channel.nodes().includes(first) && !this.isCopied(address) && !this.isRetiredOn(first, address)
  }

  /** @param state undefined: this node no longer has the destination */
  publish(address: string, state: DestinationState | undefined): void {
    this.#announce(address, state ? this.#rankOf(state) : 0)
  }

  publishFull(address: string, filter: string, isFull: boolean): void {
    this.#announce(`${address} ${filter}`, isFull ? 1 : 0)
  }

  /** @param isValid false withdraws the status */
  publishShare(status: ShareStatus, isValid: boolean): void {
    const key = JSON.stringify(status)
    this.#shares.announce(key, isValid ? 1 : 0)
    this.#full.setShare(this.#shares.self, key, status, isValid)
  }

  announced(node: string, key: string, value: number): void {
    const space = key.indexOf(' ')
    if (space >= 0) {
      const [address, filter] = [key.slice(0, space), key.slice(space + 1)]
      // 0.5.0 repeats each `ShareStatus` here, as a filter that begins with the byte 0 or 1.
      if (filter.charCodeAt(0) <= 1) return
      return this.#full.setFull(node, address, filter, value !== 0)
    }
    recordAnnouncement(this.#ranks, key, node, value)
    if (!this.#ranks.has(key)) this.buffers.delete(key)
    else if (outputOfAddress(key) !== undefined) this.buffers.add(key)
    this.version++
    this.changed(key)
  }

  #announce(key: string, value: number): void {
    this.#channel.announce(key, value)
    this.announced(this.#channel.self, key, value)
  }

  #rankOf(state: DestinationState): number {
    const { definition, createdSeconds, isRetired, isSuperseded, isRestored, arrival, departure } = state
    if (arrival !== undefined) return arrival.phase === 'copying' ? 0 : Rank.arriving
    if (departure !== undefined) return Rank.departed
    if (isRetired) return Rank.retired
    if (isSuperseded) return Rank.superseded
    if (isRestored) return Rank.restored
    if (definition.node === this.#channel.self) return Rank.named
    return isClockSet(createdSeconds * 1000) ? Math.min(Rank.firstCreated + createdSeconds, Rank.undated) : Rank.undated
  }
}

/** Keeps the value that `node` has announced for `key`. 0 withdraws it. */
export function recordAnnouncement(
  map: Map<string, Map<string, number>>,
  key: string,
  node: string,
  value: number,
): void {
  const byNode = map.get(key) ?? new Map<string, number>()
  if (value === 0) byNode.delete(node)
  else byNode.set(node, value)
  if (byNode.size === 0) map.delete(key)
  else map.set(key, byNode)
}
