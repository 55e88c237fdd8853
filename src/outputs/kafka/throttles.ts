import type { Clock } from '../../base/host.ts'
import { OneShotTimer } from '../reader/attempts.ts'

/** The warning outlasts a throttle time, so that it stays between two of them. */
const shownMs = 10_000

/** The times for which brokers have muted a client that exceeds its quota (KIP-219). They outlast the connections. */
export class Throttles {
  readonly #clock: Clock
  readonly #byBroker = new Map<string, { readonly ms: number; readonly untilMs: number }>()
  readonly #waits = new Set<() => void>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get warning(): string | undefined {
    for (const [broker, { ms, untilMs }] of this.#byBroker)
      if (this.#clock.now() < untilMs + shownMs)
        return `the output exceeds a quota on Kafka broker ${broker}, which throttles it by ${ms / 1000} s`
    return undefined
  }

  begin(broker: string, ms: number): void {
    if (ms > 0) this.#byBroker.set(broker, { ms, untilMs: this.#clock.now() + ms })
  }

  remainingMs(broker: string): number {
    return Math.max(0, (this.#byBroker.get(broker)?.untilMs ?? -Infinity) - this.#clock.now())
  }

  /** Resolves when the broker reads requests again, or at `endWaits`. */
  async wait(broker: string): Promise<void> {
    const ms = this.remainingMs(broker)
    if (ms === 0) return
    await new Promise<void>((resolve) => {
      const end = (): void => {
        timer.stop()
        this.#waits.delete(end)
        resolve()
      }
      const timer = new OneShotTimer(this.#clock, end)
      this.#waits.add(end)
      timer.start(ms)
    })
  }

  endWaits(): void {
    for (const end of this.#waits) end()
  }
}
