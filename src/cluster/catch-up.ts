import type { KnownNodes } from './known-nodes.ts'
import type { NodeId } from './transport/peers.ts'

/** A longer time between two ticks means that the process was suspended. */
const frozenMs = 2000
/** After a suspension, links that the other nodes have closed seem to be up until their sockets are read. */
const leastMs = 1000
/** Each running node is dialled several times in this period. */
const mostMs = 5000

/**
 * The time after a suspension or a network split in which this node may not know yet that its clients have connected elsewhere. It
 * ends when the tables of all nodes are current, or the missing ones have had time to connect.
 */
export class CatchUp {
  readonly #nodes: Pick<KnownNodes, 'all' | 'isCurrent'>
  readonly #now: () => number
  /** The nodes that have had a link since the start. */
  readonly #known = new Set<NodeId>()
  #tickedMs = Infinity
  #thawedMs = -Infinity
  #sinceMs: number | undefined = undefined

  constructor(nodes: Pick<KnownNodes, 'all' | 'isCurrent'>, now: () => number) {
    this.#nodes = nodes
    this.#now = now
  }

  get isActive(): boolean {
    return this.#sinceMs !== undefined || this.isThawing
  }

  /** Frames that arrive now may have been sent long ago. A suspended process can read them before its next tick. */
  get isThawing(): boolean {
    const nowMs = this.#now()
    return nowMs - this.#tickedMs > frozenMs || nowMs - this.#thawedMs < leastMs
  }

  /** A link that keeps failing does not extend the time. */
  linked(node: NodeId): void {
    if (this.#known.has(node)) this.#sinceMs ??= this.#now()
    this.#known.add(node)
  }

  tick(): void {
    const nowMs = this.#now()
    if (nowMs - this.#tickedMs > frozenMs) this.#sinceMs = this.#thawedMs = nowMs
    this.#tickedMs = nowMs
    const tookMs = nowMs - (this.#sinceMs ?? Infinity)
    if (tookMs >= mostMs || (tookMs >= leastMs && this.#nodes.all().every((node) => this.#nodes.isCurrent(node))))
      this.#sinceMs = undefined
  }
}
