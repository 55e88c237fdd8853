import { setNested } from '../../base/util/nested-map.ts'
import type { VoteParts } from './stream-votes.ts'
import { type Channel, ChannelKind } from '../../coordination/port/channel.ts'
import { numberCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'

/** Above this number, the oldest deletion is forgotten. */
const maxDeleted = 10_000
/** An attempt to end the deletions is given up after this time: a node that does not answer may still count as reachable. */
const attemptMs = 1000

/**
 * A node that has not heard of a deletion goes on storing messages for the node that had the queue, stream or buffer. Until all nodes
 * have heard of it and have sent these messages, only that node may create the destination again, so the new one gets them in order.
 * The new one moves afterwards if its settings name another node.
 * Each deleted address is announced, and is the key of a row.
 */
export class FormerHosts {
  /** The addresses that this node has deleted, each with the number of its deletion. */
  readonly #own = new Map<string, number>()
  /** The other nodes that have deleted an address. */
  readonly #others = new Map<string, Map<string, number>>()
  readonly #rows: Table<number>
  readonly #channel: Channel
  readonly #parts: VoteParts
  #deletions = 0
  #attemptEndMs = 0
  #waiting: { readonly endMs: number; readonly then: () => void }[] = []

  constructor(parts: VoteParts) {
    const { cluster, store } = (this.#parts = parts)
    this.#rows = store.table('former-hosts', numberCodec)
    this.#channel = cluster.channel(ChannelKind.deletions, {
      announced: (node, address, value) => setNested(this.#others, address, node, value || undefined),
    })
  }

  /** Call it before the first link. */
  restore(): void {
    for (const key of this.#rows.keys()) this.#announce(key)
  }

  /** The nodes that may create the destination again. None: each node may. */
  of(address: string): string[] {
    return [
      ...(this.#own.has(address) ? [this.#channel.self] : []),
      ...(this.#others.get(address)?.keys() ?? []),
    ].sort()
  }

  /** Whether this node needs no vote to create it: each other node knows of the deletion, or takes the destination to exist. */
  isOnlyHere(address: string): boolean {
    return this.#own.has(address) && !this.#others.has(address)
  }

  /** Call it before the destination leaves the directory, so that the other nodes always know one of the two. */
  deleted(address: string): void {
    if (this.#channel.members().length === 0) return
    if (this.#own.size >= maxDeleted) this.end(this.#own.keys().next().value!)
    this.#rows.set(address, 1)
    this.#announce(address)
  }

  /** Other nodes may create it only when no restart can bring the row back. */
  end(address: string): void {
    if (!this.#own.delete(address)) return
    this.#rows.delete(address)
    this.#parts.store.whenDurable(this.#parts.store.sync(), () => {
      if (!this.#own.has(address)) this.#channel.announce(address, 0)
    })
  }

  /** Calls `then` when the deletions so far have ended, or when that is not possible now. */
  whenTried(then: () => void): void {
    if (this.#own.size === 0 || !this.#channel.reachesAll()) return then()
    const waiting = { endMs: this.#parts.clock.now() + attemptMs, then }
    this.#waiting.push(waiting)
    this.#attempt(() => this.#release((one) => one === waiting))
  }

  /** @param isReady the cluster is */
  tick(nowMs: number, isReady: boolean): void {
    if (this.#waiting.length > 0) this.#release(({ endMs }) => nowMs >= endMs)
    if (isReady && this.#own.size > 0 && nowMs >= this.#attemptEndMs && this.#channel.reachesAll()) this.#attempt()
  }

  #attempt(then?: () => void): void {
    const channel = this.#channel
    const last = this.#deletions
    this.#attemptEndMs = this.#parts.clock.now() + attemptMs
    const nodes = channel.members().length
    const isWhole = (): boolean => channel.reachesAll() && channel.members().length === nodes
    channel.whenKnown((isKnown) => {
      if (!isKnown || !isWhole()) return
      channel.whenForwarded(() => {
        for (const [address, number] of this.#own) if (number <= last) this.end(address)
        this.#attemptEndMs = 0
        then?.()
      })
    })
  }

  #release(isDue: (waiting: { readonly endMs: number }) => boolean): void {
    const due = this.#waiting.filter(isDue)
    this.#waiting = this.#waiting.filter((waiting) => !due.includes(waiting))
    for (const { then } of due) then()
  }

  #announce(address: string): void {
    this.#own.set(address, ++this.#deletions)
    this.#channel.announce(address, 1)
  }
}
