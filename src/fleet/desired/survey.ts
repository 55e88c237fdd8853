import type { Clock } from '../../base/host.ts'
import type { Steps } from '../../base/util/steps.ts'
import type { Device } from '../devices/device.ts'
import type { Devices } from '../devices/devices.ts'
import { deviceKey } from '../devices/keys.ts'
import { timeOfChange } from './rows.ts'
import type { DesiredState, DesiredStatus } from '../devices/desired-status.ts'

/** What the last survey has found. */
export class SurveyResult {
  readonly counts: Record<DesiredState, number> = { 'in-sync': 0, pending: 0, stuck: 0 }
  /** The Unix time since which a device has drifted the longest. */
  oldestMs = Infinity
  /** The rollouts for which a device that is not silent still waits. */
  readonly awaited = new Set<string>()
  hasGatewayDrift = false
  visited = 0

  get drifted(): number {
    return this.counts.pending + this.counts.stuck
  }
}

/** The pause after a survey grows with the fleet, so that each urgency takes a fixed part of the CPU time. */
const pauses = {
  routine: { leastMs: 2000, perDeviceMs: 1 },
  gateway: { leastMs: 200, perDeviceMs: 0.05 },
  now: { leastMs: 0, perDeviceMs: 0 },
} as const

interface SurveyParts {
  readonly clock: Pick<Clock, 'now'>
  readonly devices: Pick<Devices, 'visit'>
  /** Gets the key of each device that has drifted. */
  readonly found: (key: string) => void
  /** @param isCurrent the values have not changed during the survey */
  readonly ended: (result: SurveyResult, isCurrent: boolean) => void
}

/** Finds the devices that have drifted, by visiting all. No survey runs while all are in sync and nothing changes. */
export class Survey {
  last = new SurveyResult()
  readonly #parts: SurveyParts
  /** IDs and users whose devices are visited ahead of the others. */
  readonly #names = new Set<string>()
  #ofNames: Steps<void> | undefined = undefined
  #ofAll: Steps<void> | undefined = undefined
  #endedMs = -Infinity
  /** The pause that applies. Infinity: no survey is wanted. */
  #pauseMs = Infinity

  constructor(parts: SurveyParts) {
    this.#parts = parts
  }

  request(urgency: keyof typeof pauses): void {
    const { leastMs, perDeviceMs } = pauses[urgency]
    this.#pauseMs = Math.min(this.#pauseMs, Math.max(leastMs, perDeviceMs * this.last.visited))
  }

  /** A gateway may be able to take messages now. Nothing lists the devices behind it. */
  gatewayChanged(): void {
    if (this.last.hasGatewayDrift || this.#ofAll || this.#pauseMs < Infinity) this.request('gateway')
  }

  /** The values of the devices with this ID or user may have changed. */
  add(name: string): void {
    this.#names.add(name)
    this.request('routine')
  }

  clear(): void {
    this.last = new SurveyResult()
    this.#names.clear()
    this.#ofNames = this.#ofAll = undefined
  }

  /** @returns whether there was work */
  step(): boolean {
    const { clock, devices, found } = this.#parts
    if (this.#ofNames === undefined && this.#names.size > 0) {
      this.#ofNames = devices.visit((device) => found(deviceKey(device)), [...this.#names])
      this.#names.clear()
    }
    if (this.#ofNames) {
      if (this.#ofNames.next().done) this.#ofNames = undefined
      return true
    }
    if (this.#ofAll === undefined && clock.now() - this.#endedMs < this.#pauseMs) return false
    if (this.#ofAll === undefined && this.#pauseMs === Infinity) return false
    if ((this.#ofAll ??= this.#visitAll()).next().done) this.#ofAll = undefined
    return true
  }

  *#visitAll(): Steps<void> {
    const { clock, devices, ended } = this.#parts
    const result = new SurveyResult()
    this.#pauseMs = Infinity
    yield* devices.visit((device) => this.#visit(device, result))
    const isCurrent = this.#pauseMs > 0
    this.last = result
    this.#endedMs = clock.now()
    if (result.drifted > 0) this.request('routine')
    ended(result, isCurrent)
  }

  #visit(device: Device, result: SurveyResult): void {
    const status = device.desired
    result.visited++
    if (status === undefined) return
    result.counts[status.state]++
    if (status.state === 'in-sync') return
    result.oldestMs = Math.min(result.oldestMs, sinceMsOf(device, status))
    result.hasGatewayDrift ||= device.isBehindGateway
    for (const { reason, change } of status.values)
      if (reason === 'stage' && device.state === 'active') result.awaited.add(change)
    if (device.state !== 'never-seen') this.#parts.found(deviceKey(device))
  }
}

/** Since when a device has been in sync, or has drifted. */
export function sinceMsOf(device: Device, { state, values }: DesiredStatus): number {
  const times = values
    .filter((value) => state === 'in-sync' || value.state !== 'in-sync')
    .map(({ name, change }) => Math.max(timeOfChange(change), device.reportedMs(name) ?? device.firstConnectMs ?? 0))
  return state === 'in-sync' ? Math.max(...times) : Math.min(...times)
}
