import { setLatest } from '../../clients/access/login/counts.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Collection } from '../../coordination/collections/collections.ts'
import { Timer } from '../../sessions/wheel.ts'
import { bucketCount } from '../../base/util/bucket-map.ts'

export type KnownDevicesParts = Pick<BrokerServices, 'collections' | 'store' | 'clock' | 'wheel'>

interface KnownDevice {
  /** The Unix day of a log-in, at most `renewDays` before the last one. */
  readonly day: number
}

/** Beyond `atFirstLogIn` rows, a device is stored at its second log-in, which a random client id never has. */
export const maxKnownDevices = { atFirstLogIn: 2000, stored: 10_000, unstored: 10_000 }
const renewDays = 30
const expiryDays = 180
const dayMs = 86_400_000
const sweepMs = 1000

/** The devices that have logged in with a password on any node, by `Attempt.device`. A row is written at most once a month. */
export class KnownDevices {
  readonly #parts: KnownDevicesParts
  readonly #stored: Collection<KnownDevice>
  /** In the order of their last log-in. */
  readonly #unstored = new Map<string, true>()
  readonly #timer = new Timer(() => this.#sweep())
  #nextBucket = 0

  constructor(parts: KnownDevicesParts) {
    this.#parts = parts
    this.#stored = parts.collections.of('known-devices')
    this.#stored.onChange((device) => {
      // Each node removes expired rows itself, and one that has not done so yet sends them again.
      this.#expire(device)
      this.#scheduleSweep()
    })
    this.#scheduleSweep()
  }

  has(device: string): boolean {
    return this.#stored.has(device) || this.#unstored.has(device)
  }

  loggedIn(device: string): void {
    const day = this.#today()
    const known = this.#stored.get(device)
    if (known && day < known.day + renewDays) return
    const maxRows = this.#unstored.delete(device) ? maxKnownDevices.stored : maxKnownDevices.atFirstLogIn
    if ((known || this.#stored.size < maxRows) && !this.#parts.store.full) this.#stored.set(device, { day })
    else setLatest(this.#unstored, device, true, maxKnownDevices.unstored)
  }

  #scheduleSweep(): void {
    const { wheel, clock } = this.#parts
    if (this.#timer.dueMs === Infinity && this.#stored.size > 0) wheel.schedule(this.#timer, clock.now() + sweepMs)
  }

  #sweep(): void {
    for (const [device] of this.#stored.rows.bucket(this.#nextBucket)) this.#expire(device)
    this.#nextBucket = (this.#nextBucket + 1) % bucketCount
    this.#timer.dueMs = Infinity
    this.#scheduleSweep()
  }

  #expire(device: string): void {
    const known = this.#stored.get(device)
    if (known && known.day + expiryDays <= this.#today()) this.#stored.forget(device)
  }

  #today(): number {
    return Math.floor(this.#parts.clock.wall() / dayMs)
  }
}
