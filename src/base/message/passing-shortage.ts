import type { PausableConnection } from './publisher.ts'

/**
 * A shortage that ends without the help of any client, such as a disk that is behind. It pauses publishers, and their messages are
 * accepted. A shortage that only a consumer or an operator can end is a `Refusal`: a paused connection may be that consumer.
 */
export class PassingShortage {
  readonly #lasts: () => boolean
  readonly #paused = new Set<PausableConnection>()

  constructor(lasts: () => boolean) {
    this.#lasts = lasts
  }

  get hasPaused(): boolean {
    return this.#paused.size > 0
  }

  /** Holds a publisher until `review` finds that the shortage is over. */
  pause(publisher: PausableConnection): void {
    if (this.#paused.has(publisher)) return
    this.#paused.add(publisher)
    publisher.hold()
  }

  /** Call it when the shortage may be over, but not while a message is routed: publishers may continue at once. */
  review(): void {
    if (this.#paused.size === 0 || this.#lasts()) return
    const paused = [...this.#paused]
    this.#paused.clear()
    for (const publisher of paused) publisher.release()
  }
}
