import { SendPages } from '../../src/mqtt/send-pages.ts'
import { type Timed, TimingWheel } from '../../src/sessions/wheel.ts'
import { patch } from './patch.ts'

let current: Probe | undefined

// Patched prototypes give access to internal state, so that the broker needs no interface for tests.
patch(
  SendPages.prototype,
  'take',
  (take) =>
    function (this: SendPages, bytes) {
      current?.pages.add(this)
      return take.call(this, bytes)
    },
)
patch(
  TimingWheel.prototype,
  'schedule',
  (schedule) =>
    function (this: TimingWheel, item, atMs) {
      current?.timed.add(item)
      schedule.call(this, item, atMs)
    },
)

/** Observes the output pages and timers of a broker; only the newest probe is active. */
export class Probe {
  readonly pages = new Set<SendPages>()
  readonly timed = new Set<Timed>()

  watch<T>(make: () => T): T {
    // oxlint-disable-next-line typescript/no-this-alias
    current = this
    return make()
  }

  /** The size of the pages that are in use. */
  get lentBytes(): number {
    let bytes = 0
    for (const pages of this.pages) bytes += pages.lentBytes
    return bytes
  }

  /** The number of scheduled timers. */
  get timers(): number {
    let timers = 0
    for (const item of this.timed) if (item.tick >= 0) timers++
    return timers
  }
}
