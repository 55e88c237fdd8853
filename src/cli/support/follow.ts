import { type LiveAnswer, LivePositions } from '../../admin/api/live-positions.ts'
import { interruption, type Io, note, whenClosed } from './io.ts'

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
  using interrupted = interruption(io)
  const closed = Promise.race([whenClosed(io.stdout), ...(ended ? [ended] : [])])
  for (;;) {
    if (await Promise.race([interrupted.signalled, closed, poll()])) return
    const pause = Promise.withResolvers<false>()
    using _timer = setTimeout(() => pause.resolve(false), everyMs)
    if (await Promise.race([interrupted.signalled, closed, pause.promise])) return
  }
}

/** Reads the events or trace steps of all nodes, and prints notes about missing nodes and items. */
export class LiveReader extends LivePositions {
  readonly #io: Io
  readonly #itemsName: string
  #unreachable: readonly string[] = []

  /** @param itemsName what the notes call the items */
  constructor(io: Io, itemsName: string) {
    super()
    this.#io = io
    this.#itemsName = itemsName
  }

  override read<Fields, Item extends { readonly at: string; readonly number: number }>(
    answer: LiveAnswer<Fields>,
    itemsOf: (node: Fields) => readonly Item[],
  ): (Item & { readonly node: string })[] {
    this.#recordUnreachable(answer.unreachable ?? [])
    for (const { node, missed } of answer.nodes)
      if (missed) note(this.#io, `node ${node}: some ${this.#itemsName} arrived too fast and were skipped`)
    return super.read(answer, itemsOf)
  }

  #recordUnreachable(now: readonly string[]): void {
    const before = this.#unreachable
    this.#unreachable = now
    for (const node of now) if (!before.includes(node)) note(this.#io, `node ${node} is not responding`)
    for (const node of before) if (!now.includes(node)) note(this.#io, `node ${node} is responding again`)
  }
}
