import type { DeviceSummary } from '../api/devices.ts'
import type { Device } from '../../fleet/devices/device.ts'
import { noDevices, type StateCounts } from '../../fleet/devices/census.ts'
import { type DesiredCounts, noDesiredCounts } from '../../fleet/devices/desired-status.ts'
import type { Steps } from '../../base/util/steps.ts'
import { pageSteps } from '../pages.ts'

interface Counts {
  total: number
  connected: number
  readonly states: StateCounts
  desired?: DesiredCounts
}

const shownValues = 100

/** Counts devices by state, in all and for each value of an attribute, or for each group or tenant. */
export class DeviceCounts {
  readonly #by: string | undefined
  readonly #all = noCounts()
  readonly #byValue = new Map<string | null, Counts & { readonly value: string | null }>()

  constructor(by: string | undefined) {
    this.#by = by
  }

  add(device: Device): void {
    const by = this.#by
    count(this.#all, device)
    if (by === undefined) return
    if (by !== 'group') this.#addTo((by === 'tenant' ? device.tenant : device.attribute(by)) || null, device)
    else if (device.groups.length === 0) this.#addTo(null, device)
    else for (const group of device.groups) this.#addTo(group, device)
  }

  *summary(): Steps<DeviceSummary> {
    if (this.#by === undefined) return this.#all
    const { items, total } = yield* pageSteps(
      this.#byValue.values(),
      { limit: shownValues, cursor: undefined, natural: true },
      { value: (counts) => -counts.total, id: ({ value }) => value ?? '' },
      (counts) => counts,
    )
    return { ...this.#all, by: [...items], otherValues: total - items.length }
  }

  #addTo(value: string | null, device: Device): void {
    const counts = this.#byValue.getOrInsertComputed(value, () => ({ value, ...noCounts() }))
    count(counts, device)
  }
}

function noCounts(): Counts {
  return { total: 0, connected: 0, states: noDevices() }
}

function count(counts: Counts, { state, isConnected, desired }: Device): void {
  counts.total++
  counts.states[state]++
  if (isConnected) counts.connected++
  if (desired === undefined) return
  counts.desired ??= noDesiredCounts()
  counts.desired.total++
  counts.desired[desired.state]++
}
