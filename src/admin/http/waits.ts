import type { Clock } from '../../base/host.ts'
import { AdminProblem } from './problem.ts'

export const maxWaits = 1000

/** The requests that wait for something other than the broker, such as the answer of a device. */
export class RequestWaits {
  /** Gets the number of waiting requests. The listener serves as many more connections. */
  onChange: (count: number) => void = () => {}
  readonly #clock: Pick<Clock, 'every'>
  readonly #ends = new Set<() => void>()
  #isClosed = false

  constructor(clock: Pick<Clock, 'every'>) {
    this.#clock = clock
  }

  /** The node is stopping. */
  get isClosed(): boolean {
    return this.#isClosed
  }

  /** Call it before a request changes anything. @throws AdminProblem */
  checkRoom(): void {
    if (this.#ends.size < maxWaits) return
    const detail = `wait: ${maxWaits} requests are already waiting on this node; try again later, or without wait`
    throw new AdminProblem(429, 'too-many-waits', detail)
  }

  /**
   * Resolves when `watch` calls back, the time is over, or the node stops.
   * @param watch may call back at once, and returns a function that ends it
   */
  async until(seconds: number, watch: (done: () => void) => () => void): Promise<void> {
    if (this.#isClosed || seconds === 0) return
    const { promise: ended, resolve: end } = Promise.withResolvers<void>()
    const stops = [watch(end), this.#clock.every(seconds * 1000, end)]
    this.onChange(this.#ends.add(end).size)
    await ended
    for (const stop of stops) stop()
    this.#ends.delete(end)
    this.onChange(this.#ends.size)
  }

  /** Ends all waits, also future ones. */
  close(): void {
    this.#isClosed = true
    for (const end of this.#ends) end()
  }
}
