import { interruption, type Io, whenClosed } from './io.ts'

/**
 * Repeats `poll` until it returns true or nobody reads stdout any more.
 * @throws CliError at a signal
 */
export async function follow(io: Io, everyMs: number, poll: () => Promise<boolean>): Promise<void> {
  const interrupted = interruption(io)
  let timer: NodeJS.Timeout | undefined
  const closed = whenClosed(io.stdout)
  const pause = (): Promise<false> => new Promise((resolve) => (timer = setTimeout(() => resolve(false), everyMs)))
  try {
    for (;;) {
      if (await Promise.race([interrupted.asked, closed, poll()])) return
      if (await Promise.race([interrupted.asked, closed, pause()])) return
    }
  } finally {
    clearTimeout(timer)
    interrupted.stop()
  }
}

/** The answer of a route with `nodes: 'all'` that has a position on each node. */
interface LiveAnswer {
  readonly nodes: readonly { readonly node: string; readonly next: number }[]
}

/** Remembers the position of live data on each node, also while a node does not answer. */
export class Positions {
  readonly #next = new Map<string, number>()

  /** The value of `after`; undefined before the first answer. */
  get after(): string | undefined {
    return this.#next.size === 0 ? undefined : [...this.#next].map(([node, next]) => `${node}:${next}`).join(',')
  }

  /** Sets the position of nodes that have none yet. */
  begin({ nodes }: LiveAnswer): void {
    for (const { node, next } of nodes) if (!this.#next.has(node)) this.#next.set(node, next)
  }

  update({ nodes }: LiveAnswer): void {
    for (const { node, next } of nodes) this.#next.set(node, next)
  }
}
