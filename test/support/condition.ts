/** The descriptions of the waits that have not ended. setup.ts adds them to the error of a test that times out. */
export const openWaits = new Set<() => string>()

/** A condition variable: tests wait for events instead of sleeping. */
export class Condition {
  readonly #waiting = new Set<() => void>()

  notifyAll(): void {
    for (const wake of [...this.#waiting]) wake()
  }

  /**
   * Resolves when `done` returns true. Checks now and at each notification. Only the timeout of the test limits the wait.
   * @param state says what is missing
   */
  async until(done: () => boolean, state: () => string): Promise<void> {
    if (done()) return
    openWaits.add(state)
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        if (!done()) return
        this.#waiting.delete(wake)
        resolve()
      }
      this.#waiting.add(wake)
    })
    openWaits.delete(state)
  }
}
