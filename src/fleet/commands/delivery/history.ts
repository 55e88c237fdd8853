import type { Clock } from '../../../base/host.ts'

/** The first repeat has no pause, because a lost connection is the usual cause. A device that reboots gets 13 copies in a day. */
const pauses = { firstMs: 5000, factor: 3, maxMs: 6 * 3_600_000 } as const

/** What this node remembers of one open command beyond a connection. Recipients are named by their index. Times are monotonic. */
export class CommandHistory {
  /** The recipients that have held back a later command for lack of a subscription, with the `connectNumber` of that connection. */
  readonly heldBackOn = new Map<number, number>()
  readonly #clock: Clock
  readonly #unacknowledged = new Map<number, { readonly copies: number; readonly repeatMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The time until a recipient may get the command again; 0 or less: now. */
  pauseMs(index: number): number {
    return (this.#unacknowledged.get(index)?.repeatMs ?? -Infinity) - this.#clock.now()
  }

  /** @param isRepeat an earlier copy was sent, perhaps by another node */
  sent(index: number, isRepeat: boolean): void {
    const copies = (this.#unacknowledged.get(index)?.copies ?? Number(isRepeat)) + 1
    const pauseMs = copies === 1 ? 0 : Math.min(pauses.firstMs * pauses.factor ** (copies - 2), pauses.maxMs)
    this.#unacknowledged.set(index, { copies, repeatMs: this.#clock.now() + pauseMs })
  }

  acknowledged(index: number): void {
    this.#unacknowledged.delete(index)
  }
}
