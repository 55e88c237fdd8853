import type { Table } from '../../store/tables/table.ts'

/** The stored number is this far ahead, so that it is durable before it is needed. */
const reserve = 1_000_000
/** Later times would give numbers of more than 53 bits. */
const latestMs = Date.UTC(2200, 0)

/** Numbers events above all that this node has given, also before a restart, or has heard of (a Lamport clock). */
export class EventSequence {
  readonly #state: Table<number>
  #last: number

  /** @param wallMs keeps the numbers rising without a data directory, and after a restore from a backup */
  constructor(state: Table<number>, wallMs: number) {
    this.#state = state
    this.#last = Math.max(state.get('') ?? 0, Math.floor(Math.min(wallMs, latestMs)) * 1000)
  }

  get last(): number {
    return this.#last
  }

  next(): number {
    this.observe(this.#last + 1)
    return this.#last
  }

  observe(number: number): void {
    this.#last = Math.max(this.#last, number)
    if (this.#last + reserve / 2 > (this.#state.get('') ?? 0)) this.#state.set('', this.#last + reserve)
  }
}
