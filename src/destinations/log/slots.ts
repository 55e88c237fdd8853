/** Limits how many jobs run at once. The others wait in the order of their arrival. */
export class Slots {
  /** Those that run and those that wait. */
  jobs = 0
  readonly #waiting: (() => void)[] = []
  readonly #count: number

  constructor(count: number) {
    this.#count = count
  }

  /** Calls `start` when a slot is free, perhaps at once. The job ends with `release`. */
  acquire(start: () => void): void {
    if (this.jobs++ < this.#count) start()
    else this.#waiting.push(start)
  }

  release(): void {
    this.jobs--
    this.#waiting.shift()?.()
  }
}
