import { isExpiring, noticeChangeOf } from './certificates.ts'
import { type Device, graceShare, type Period, type Standing } from './device.ts'
import { maxSources } from './gateways/sources.ts'
import { countedValuesOf, isSameValue } from './value-outages.ts'

/** A gateway counts as lost for at least this time after the last of its devices has fallen silent. */
const lostGatewayMs = 86_400_000
const minPeriodMs = 3_600_000
const maxPeriodMs = 7 * 86_400_000
export const earlierPeriods = 3
const maxStandings = 20_000
const recentStandings = 8

/** Gives all devices that count alike the same object. */
export class Standings {
  readonly #all = new Map<string, Standing>()
  /** Saves the key if a device has the tenant and the groups of an earlier one. */
  readonly #recent: Standing[] = []

  /** Undefined: there are too many. */
  of(device: Device, nowMs: number): Standing | undefined {
    const { tenant, groups, state } = device
    const period = periodOf(device, nowMs)
    const isCertificateExpiring = isExpiring(device.expiryNotice, nowMs)
    const values = countedValuesOf(device)
    for (const one of this.#recent) {
      const isAlike =
        one.state === state && one.period === period && one.isCertificateExpiring === isCertificateExpiring
      if (!isAlike || one.tenant !== tenant || !areEqual(one.groups, groups, Object.is)) continue
      if (areEqual(one.values, values, isSameValue)) return one
    }
    const key = JSON.stringify([tenant, groups, state, period, isCertificateExpiring, values])
    let standing = this.#all.get(key)
    if (standing === undefined && this.#all.size < maxStandings)
      this.#all.set(key, (standing = { tenant, groups, state, period, isCertificateExpiring, values }))
    if (standing !== undefined && this.#recent.unshift(standing) > recentStandings) this.#recent.pop()
    return standing
  }
}

export function periodOf(device: Device, nowMs: number): Period {
  const { state, silentSinceMs } = device
  if (!device.isEstablished) return undefined
  if (state === 'active') return 'reporting'
  if (silentSinceMs === undefined) return device.lastConnectMs === undefined ? undefined : 'reporting'
  const { fromMs, lengthMs } = periodsOf(device, silentSinceMs)
  if (nowMs < fromMs) return 'reporting'
  const period = Math.floor((nowMs - fromMs) / lengthMs)
  return period <= earlierPeriods ? period : undefined
}

/** Whether the loss of a gateway can explain the silence of a device. */
export function isRecentlySilent(device: Device, nowMs: number): boolean {
  const { silentSinceMs } = device
  return silentSinceMs !== undefined && (nowMs - silentSinceMs < lostGatewayMs || periodOf(device, nowMs) === 0)
}

/** Before this time, only a change of its row gives a device another standing. */
export function standingEndOf(device: Device, nowMs: number): number {
  const sources = device.watchedSources
  if (sources.length >= maxSources) return nowMs
  const lossesMs = sources.flatMap(({ fromMs, untilMs }) => (untilMs > nowMs ? fromMs : []))
  return Math.min(periodEndOf(device, nowMs), noticeChangeOf(device.expiryNotice, nowMs), ...lossesMs)
}

function periodEndOf(device: Device, nowMs: number): number {
  const { silentSinceMs } = device
  if (silentSinceMs === undefined) return device.silenceDueMs
  if (device.naming === 'topic' && isRecentlySilent(device, nowMs)) return nowMs
  const period = periodOf(device, nowMs)
  if (period === undefined) return Infinity
  const { fromMs, lengthMs } = periodsOf(device, silentSinceMs)
  return Math.floor(period === 'reporting' ? fromMs : fromMs + (period + 1) * lengthMs)
}

function periodsOf(device: Device, silentSinceMs: number): { fromMs: number; lengthMs: number } {
  const lastSignMs = device.lastMessageMs ?? device.lastDisconnect?.atMs ?? device.lastConnectMs ?? silentSinceMs
  const limitMs = Math.min(maxPeriodMs, Math.max(0, silentSinceMs - lastSignMs))
  return { fromMs: silentSinceMs + graceShare * limitMs, lengthMs: Math.max(minPeriodMs, limitMs) }
}

function areEqual<T>(some: readonly T[], others: readonly T[], isSame: (one: T, other: T) => boolean): boolean {
  return some.length === others.length && some.every((one, at) => isSame(one, others[at]!))
}
