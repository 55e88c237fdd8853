import type { OfNodes } from './route.ts'

/** The answer of a route with `nodes: 'all'` that has a position on each node. */
export type LiveAnswer<Fields = object> = OfNodes<Fields & { readonly next: number; readonly missed?: boolean }>

/** Where a reader of events or trace steps continues on each node. It keeps the position of a node that does not answer. */
export class LivePositions {
  readonly #next = new Map<string, number>()

  /** The value of `after`; undefined before the first answer. */
  get after(): string | undefined {
    return this.#next.size === 0 ? undefined : [...this.#next].map(([node, next]) => `${node}:${next}`).join(',')
  }

  /** Sets the position of nodes that have none yet. */
  begin({ nodes }: LiveAnswer): void {
    for (const { node, next } of nodes) if (!this.#next.has(node)) this.#next.set(node, next)
  }

  /** Advances the positions. @returns the items in the order of time */
  read<Fields, Item extends { readonly at: string; readonly number: number }>(
    { nodes }: LiveAnswer<Fields>,
    itemsOf: (node: Fields) => readonly Item[],
  ): (Item & { readonly node: string })[] {
    for (const { node, next } of nodes) this.#next.set(node, next)
    const items = nodes.flatMap((part) => itemsOf(part).map((item) => ({ node: part.node, ...item })))
    return items.sort((a, b) => (a.at < b.at ? -1 : a.at > b.at ? 1 : a.number - b.number))
  }
}
