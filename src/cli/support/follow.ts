import type { OfNodes } from '../../admin/api/route.ts'
import { interruption, type Io, note, whenClosed } from './io.ts'
import { escapeControls } from './terminal.ts'

/**
 * Repeats `poll` until it returns true or nobody reads stdout any more.
 * @param ended also ends it
 * @throws CliError at a signal
 */
export async function follow(
  io: Io,
  everyMs: number,
  poll: () => Promise<boolean>,
  ended?: Promise<true>,
): Promise<void> {
  const interrupted = interruption(io)
  let timer: NodeJS.Timeout | undefined
  const closed = Promise.race([whenClosed(io.stdout), ...(ended ? [ended] : [])])
  const pause = (): Promise<false> => new Promise((resolve) => (timer = setTimeout(() => resolve(false), everyMs)))
  try {
    for (;;) {
      if (await Promise.race([interrupted.signalled, closed, poll()])) return
      if (await Promise.race([interrupted.signalled, closed, pause()])) return
    }
  } finally {
    clearTimeout(timer)
    interrupted.stop()
  }
}

/** The answer of a route with `nodes: 'all'` that has a position on each node. */
type LiveAnswer<Fields = object> = OfNodes<Fields & { readonly next: number; readonly missed?: boolean }>

/** Reads the events or trace steps of all nodes. It keeps the position on each node, also while one does not answer. */
export class LiveReader {
  readonly #io: Io
  readonly #itemsName: string
  readonly #next = new Map<string, number>()
  #unreachable: readonly string[] = []

  /** @param itemsName what the notes call the items */
  constructor(io: Io, itemsName: string) {
    this.#io = io
    this.#itemsName = itemsName
  }

  /** The value of `after`; undefined before the first answer. */
  get after(): string | undefined {
    return this.#next.size === 0 ? undefined : [...this.#next].map(([node, next]) => `${node}:${next}`).join(',')
  }

  /** Sets the position of nodes that have none yet. */
  begin({ nodes }: LiveAnswer): void {
    for (const { node, next } of nodes) if (!this.#next.has(node)) this.#next.set(node, next)
  }

  /** Advances the positions, and prints notes about missing nodes and items. @returns the items in the order of time */
  read<Fields, Item extends { readonly at: string; readonly number: number }>(
    { nodes, unreachable = [] }: LiveAnswer<Fields>,
    itemsOf: (node: Fields) => readonly Item[],
  ): (Item & { readonly node: string })[] {
    this.#recordUnreachable(unreachable)
    for (const { node, next, missed } of nodes) {
      this.#next.set(node, next)
      if (missed)
        note(this.#io, `node ${escapeControls(node)}: some ${this.#itemsName} arrived too fast and were skipped`)
    }
    const items = nodes.flatMap((part) => itemsOf(part).map((item) => ({ node: part.node, ...item })))
    return items.sort((a, b) => (a.at < b.at ? -1 : a.at > b.at ? 1 : a.number - b.number))
  }

  #recordUnreachable(now: readonly string[]): void {
    const before = this.#unreachable
    this.#unreachable = now
    for (const node of now) if (!before.includes(node)) note(this.#io, `node ${escapeControls(node)} is not responding`)
    for (const node of before)
      if (!now.includes(node)) note(this.#io, `node ${escapeControls(node)} is responding again`)
  }
}
