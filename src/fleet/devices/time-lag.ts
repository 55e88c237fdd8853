import type { Clock } from '../../base/host.ts'
import type { Channel } from '../../coordination/port/channel.ts'

/** A device that reports all the time is written once in this time, or four times in its `silentAfter`. */
export const maxPeriodMs = 45_000
const maxLagMs = 15 * 60_000
const lagsInSilence = 8
/** A time that is due reaches the other nodes within this time. */
const writeMs = 90_000
const lagKey = 'lag'

/**
 * How long the times in a row may be behind those that a node holds back. Each node announces the lag that its settings allow, and
 * all use the shortest one. So nothing is held back beside a node that announces none.
 */
export class TimeLag {
  /** This node holds back only what happens within this time after the last message in a row. 0: nothing. */
  holdMs = 0
  /** The same for any node, which may have other settings, or may have had them a moment ago. */
  mostMs = 0
  /** Called when `mostMs` has changed. */
  onChange: () => void = () => {}
  readonly #clock: Pick<Clock, 'now'>
  readonly #announcedMs = new Map<string, number>()
  #channel: Channel | undefined = undefined
  #ownMs = 0
  #keepUntilMs = 0

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  /** No node holds back times of a row whose last message is older than this. */
  get settledAfterMs(): number {
    return this.mostMs === 0 ? 0 : this.mostMs + writeMs
  }

  /** @param silenceMs the shortest `silentAfter` */
  configure(silenceMs: number): void {
    const lagMs = Math.min(maxLagMs, Math.floor(silenceMs / lagsInSilence))
    this.#ownMs = lagMs > maxPeriodMs ? lagMs : 0
    this.#channel?.announce(lagKey, this.#ownMs)
  }

  /** A single node holds back nothing. */
  share(channel: Channel): void {
    this.#channel = channel
    channel.announce(lagKey, this.#ownMs)
  }

  announced(node: string, key: string, value: number): void {
    if (key === lagKey) this.#announcedMs.set(node, value)
  }

  update(): void {
    if (this.#channel === undefined) return
    let [leastMs, mostMs] = [this.#ownMs, this.#ownMs]
    for (const { node, isReachable, hasFeature } of this.#channel.members()) {
      const lagMs = this.#announcedMs.get(node) ?? 0
      if (hasFeature) leastMs = Math.min(leastMs, lagMs)
      if (isReachable) mostMs = Math.max(mostMs, lagMs)
    }
    this.holdMs = leastMs
    const nowMs = this.#clock.now()
    if (mostMs >= this.mostMs) this.#keepUntilMs = nowMs + writeMs
    if (mostMs === this.mostMs || (mostMs < this.mostMs && nowMs < this.#keepUntilMs)) return
    this.mostMs = mostMs
    this.onChange()
  }
}
