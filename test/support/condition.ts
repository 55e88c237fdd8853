/** A condition variable: tests wait for events instead of sleeping. */
export class Condition {
  readonly #waiting = new Set<() => void>()

  notifyAll(): void {
    for (const wake of [...this.#waiting]) wake()
  }

  /**
   * Resolves when `done` returns true. Checks now and at each notification. Rejects after 120 s; `state` gives the
   * message.
   */
  async until(done: () => boolean, state: () => string): Promise<void> {
    if (done()) return
    await new Promise<void>((resolve, reject) => {
      const wake = (): void => {
        if (!done()) return
        clearTimeout(timer)
        this.#waiting.delete(wake)
        resolve()
      }
      const timer = setTimeout(() => {
        this.#waiting.delete(wake)
        reject(new Error(`waited 120 s for: ${state()}`))
      }, 120_000)
      this.#waiting.add(wake)
    })
  }
}
