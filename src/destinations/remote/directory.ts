import { setNested } from '../../base/util/nested-map.ts'
import { type Channel, ChannelKind, type OpenChannel } from '../../coordination/port/channel.ts'
import { outputOfAddress } from '../address.ts'
import { type ShareStatus, shareStatusShape } from '../buffer/share-status.ts'
import type { FullQueues } from '../full-queues.ts'
import { decodeStanding, encodeStanding, type Part, standingOf } from '../life/codec.ts'
import { compareStandings, isOfMove, type Standing } from '../life/standing.ts'
import { announcedJson } from '../shapes.ts'
import { TemporaryQueues } from './temporary-queues.ts'

// What a node announces to the others:
//
//   ADDRESS           it has this destination. The value is the `Standing` of its part
//   ADDRESS FILTER    the destination rejects messages. The value is its `Fullness`
//
// The shares of buffers have a channel of their own, with a `ShareStatus` in each key.

/** Which nodes have which queues and streams. */
export class Directory {
  /** Grows with each change. */
  version = 0
  /** The addresses of the buffers of outputs. */
  readonly buffers = new Set<string>()
  /** Whether a node applies other stored outputs than this one. That ends when both have merged their changes. */
  hasOtherOutputs = (_node: string): boolean => false
  readonly temporary: TemporaryQueues
  readonly #channel: Channel
  readonly #shares: Channel
  readonly #full: FullQueues
  /** By address and node, including this node. */
  readonly #standings = new Map<string, Map<string, Standing>>()
  readonly #listeners: ((address: string) => void)[] = []

  constructor(channel: Channel, open: OpenChannel, full: FullQueues) {
    this.#channel = channel
    this.#full = full
    this.temporary = new TemporaryQueues(open, (address) => {
      this.version++
      this.changed(address)
    })
    this.#shares = open(ChannelKind.bufferShares, {
      announced: (node, key, value) => {
        const status = announcedJson(shareStatusShape, key)
        if (status !== undefined) full.setShare(node, key, status, value !== 0)
      },
    })
  }

  /** Calls the listener when the nodes or the definition of a destination may have changed. The listener must change no destination. */
  onChange(listener: (address: string) => void): void {
    this.#listeners.push(listener)
  }

  /** Calls the listeners of `onChange`. */
  changed(address: string): void {
    for (const listener of this.#listeners) listener(address)
  }

  /** The nodes that have a destination, reachable or not. The first one takes new messages. */
  nodesOf(address: string): string[] {
    const standings = this.#standings.get(address)
    return standings ? [...standings].sort(compareParts).map(([node]) => node) : this.temporary.nodesOf(address)
  }

  /** Whether `nodesOf` gives a node. */
  has(address: string): boolean {
    return this.#standings.has(address) || this.temporary.nodesOf(address).length > 0
  }

  /** As `nodesOf`, but the old node of a move stands for both until the new one has completed its copy. */
  holdersOf(address: string): string[] {
    const hasOldNode = this.#standingsOf(address).some(({ rank }) => rank === 'departed')
    return this.nodesOf(address).filter(
      (node) => !hasOldNode || this.#standings.get(address)?.get(node)?.rank !== 'arriving',
    )
  }

  /** False if no node has it, or only parts that have given way to another one: those subscribe again a moment later. */
  takesMessages(address: string): boolean {
    return this.#standingsOf(address).some(({ rank }) => rank !== 'retired')
  }

  /** Temporary queues do not count. */
  get isEmpty(): boolean {
    return this.#standings.size === 0
  }

  addresses(): Iterable<string> {
    return this.#standings.keys()
  }

  isRetiredOn(node: string, address: string): boolean {
    return this.#standings.get(address)?.get(node)?.rank === 'retired'
  }

  /** Whether a move is near its end: two nodes have all messages, and get the new ones. */
  isCopied(address: string): boolean {
    return this.#standingsOf(address).some(isOfMove)
  }

  /** The number of its parts with different messages. */
  partsOf(address: string): number {
    return this.#standingsOf(address).filter((standing) => !isOfMove(standing)).length
  }

  /** Whether the part of a node may have other filters, or belong to an output that was removed. */
  mayDiffer(node: string, address: string): boolean {
    return outputOfAddress(address) !== undefined && this.hasOtherOutputs(node)
  }

  /** Whether another node has the destination and comes before this one. */
  isOutranked(address: string, { state, life }: Part): boolean {
    const { self } = this.#channel
    const isRetired = life.is('retired')
    // A retired part on the named node competes as if it were current, so that it can take the messages again.
    const own = standingOf(
      { state, life: isRetired && state.definition.node === self ? life.after('reinstate') : life },
      self,
    )
    if (own === undefined) return false
    for (const [node, standing] of this.#standings.get(address) ?? [])
      if (node !== self && compareParts([node, standing], [self, own]) < 0)
        if (isRetired || !this.mayDiffer(node, address)) return true
    return false
  }

  /** Whether a reachable node has a part that comes before that of this node. */
  isTakenElsewhere(address: string): boolean {
    const [first = ''] = this.nodesOf(address)
    return this.#channel.nodes().includes(first) && !this.isCopied(address) && !this.isRetiredOn(first, address)
  }

  /** @param part undefined: this node no longer has the destination */
  publish(address: string, part: Part | undefined): void {
    this.#announce(address, encodeStanding(part && standingOf(part, this.#channel.self)))
  }

  publishFull(address: string, filter: string, fullness: number): void {
    this.#announce(`${address} ${filter}`, fullness)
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
      // Announcements that were stored in format 10 repeat each `ShareStatus` here, as a filter that begins with the byte 0 or 1.
      if (filter.charCodeAt(0) <= 1) return
      return this.#full.setFull(node, address, filter, value)
    }
    setNested(this.#standings, key, node, decodeStanding(value))
    if (!this.#standings.has(key)) this.buffers.delete(key)
    else if (outputOfAddress(key) !== undefined) this.buffers.add(key)
    this.version++
    this.changed(key)
  }

  #announce(key: string, value: number): void {
    this.#channel.announce(key, value)
    this.announced(this.#channel.self, key, value)
  }

  #standingsOf(address: string): Standing[] {
    return [...(this.#standings.get(address)?.values() ?? [])]
  }
}

type NodeStanding = readonly [node: string, standing: Standing]

/** Of two equal standings, that of the first name comes first. */
function compareParts([aNode, a]: NodeStanding, [bNode, b]: NodeStanding): number {
  return compareStandings(a, b) || (aNode < bNode ? -1 : 1)
}
