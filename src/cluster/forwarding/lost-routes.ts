import type { Topic } from '../../base/message/topic.ts'
import { FilterIndex } from '../../routing/filter-index.ts'
import type { HashKey } from '../../routing/path.ts'
import type { Table } from '../../store/tables/table.ts'
import { rowKey } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'

/** A filter or the name of a shared subscription, and whether only one lost session had it. */
export type LostRoute = readonly [name: string, isSole: boolean]

/** The kinds of rows. Each key continues with the name of the node that has lost the sessions. */
export const lostRows = { session: 'lost-session', route: 'lost-route', end: 'lost-until' } as const

/** The value of a route's row. */
const Holders = { one: 1, several: 2 } as const

/** The subscriptions of one node's lost sessions for which new messages are still kept. They are stored, so they survive a restart. */
export class LostRoutes {
  readonly #node: NodeId
  readonly #rows: Table<number>
  readonly #index: FilterIndex<string, string>

  constructor(node: NodeId, rows: Table<number>, hashKey: HashKey) {
    this.#node = node
    this.#rows = rows
    this.#index = new FilterIndex(hashKey)
  }

  get size(): number {
    return this.#index.size
  }

  has(name: string): boolean {
    return this.#index.get(name) !== undefined
  }

  *all(): Iterable<LostRoute> {
    for (const name of this.#index.keys()) yield [name, this.#isSole(name)]
  }

  matching(topic: Topic): readonly { readonly value: string }[] {
    return this.#index.matching(topic)
  }

  add([name, isSole]: LostRoute): void {
    this.restore(name)
    this.#rows.set(this.#rowOf(name), isSole ? Holders.one : Holders.several)
  }

  restore(name: string): void {
    this.#index.set(name, name, [isGroupName(name) ? name.slice(name.indexOf('/', sharePrefix.length) + 1) : name])
  }

  /** A lost session has subscribed again. A filter that several sessions had is still needed for the others. */
  subscribed(filter: string): void {
    if (this.#isSole(filter)) this.delete(filter)
  }

  delete(name: string): void {
    this.#index.delete(name)
    this.#rows.delete(this.#rowOf(name))
  }

  /** Deletes up to `count` routes. */
  deleteSome(count: number): void {
    for (const name of Iterator.from(this.#index.keys()).take(count)) this.delete(name)
  }

  #isSole(name: string): boolean {
    return this.#rows.get(this.#rowOf(name)) === Holders.one
  }

  #rowOf(name: string): string {
    return rowKey(lostRows.route, rowKey(this.#node, name))
  }
}

export const sharePrefix = '$share/'

export function isGroupName(name: string): boolean {
  return name.startsWith(sharePrefix)
}
