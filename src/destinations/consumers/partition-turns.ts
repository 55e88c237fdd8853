import type { Tasks } from '../../base/util/tasks.ts'
import type { Consumer } from '../consumer.ts'
import { PrefetchWindow } from '../dispatch/prefetch.ts'
import type { FeedLink } from './feed.ts'

/**
 * Divides the prefetch of one subscription among its partitions. When there is space again, the partition that has waited longest is
 * asked alone, and then the others. So one on this node cannot always be faster than those on other nodes.
 */
export class PartitionTurns {
  readonly window = new PrefetchWindow()
  /** The unsettled messages of all partitions. */
  unsettled = 0
  /** False: there is only one partition, whose dispatcher applies the prefetch. */
  isActive = false
  readonly #target: Pick<Consumer, 'ready'>
  readonly #tasks: Tasks
  readonly #waiting = new Set<FeedLink>()
  /** While it is set, only `first` may deliver. */
  #round: { first?: FeedLink; isOld?: boolean } | undefined = undefined
  #turns = 0

  constructor(target: Pick<Consumer, 'ready'>, tasks: Tasks) {
    this.#target = target
    this.#tasks = tasks
  }

  /** After false, the link is woken when it is its turn. */
  allows(link: FeedLink): boolean {
    if (!this.isActive) return this.#target.ready
    if ((this.#round === undefined || this.#round.first === link) && this.#hasSpace) return true
    this.wait(link)
    return false
  }

  wait(link: FeedLink): void {
    if (this.isActive) this.#waiting.add(link)
  }

  served(link: FeedLink): void {
    link.lastTurn = ++this.#turns
  }

  settled(): void {
    this.unsettled--
    if (this.isActive) this.window.countCompletion()
    this.wake()
  }

  closed(link: FeedLink, unsettled: number): void {
    this.unsettled -= unsettled
    this.#waiting.delete(link)
    this.wake()
  }

  /** There may be space at the end of this turn of the event loop. */
  wake(): void {
    if (this.#waiting.size === 0 || this.#round !== undefined) return
    this.#round = {}
    this.#tasks.create(() => this.#beginRound())()
  }

  tick(nowMs: number): void {
    this.window.advance(nowMs)
    this.window.batch.tick(nowMs, this.unsettled, this.#waiting.size > 0)
    // A node that does not answer must not stop the other partitions.
    if (this.#round?.isOld) this.#endRound()
    else if (this.#round?.first) this.#round.isOld = true
    else this.wake()
  }

  get #hasSpace(): boolean {
    return this.unsettled < this.window.size && this.#target.ready
  }

  #beginRound(): void {
    const [first] = this.#due()
    const round = (this.#round = first && { first })
    if (first === undefined) return
    this.served(first)
    const end = this.#tasks.create(() => this.#round === round && this.#endRound())
    if (!this.#ask(first, end)) end()
  }

  #endRound(): void {
    this.#round = undefined
    for (const link of this.#due()) this.#ask(link, () => {})
  }

  /** True: `answered` is called when another node has sent what it has. */
  #ask(link: FeedLink, answered: () => void): boolean {
    this.#waiting.delete(link)
    link.attachment?.wake()
    return link.attachment?.resume?.(answered) === true
  }

  #due(): FeedLink[] {
    return this.#hasSpace ? [...this.#waiting].sort((a, b) => a.lastTurn - b.lastTurn) : []
  }
}
