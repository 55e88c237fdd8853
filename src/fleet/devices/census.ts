import type { Clock } from '../../base/host.ts'
import { MultiMap } from '../../base/util/multi-map.ts'
import { isExpiring } from './certificates.ts'
import {
  type AttributeValue,
  type Device,
  type DeviceObserver,
  type DeviceOwner,
  type ListGap,
  noValues,
  type Standing,
} from './device.ts'
import { maxSources } from './gateways/sources.ts'
import { gatewayKey, userDeviceKey } from './keys.ts'
import { earlierPeriods, isRecentlySilent, periodOf } from './standing.ts'
import { type DeviceState, deviceStates } from './states.ts'
import {
  countedValuesOf,
  isSameValue,
  noneSilent,
  type SilentCounts,
  ValueCensus,
  type ValueOutage,
} from './value-outages.ts'

export type StateCounts = Record<DeviceState, number>

export interface DeviceCounts {
  /** Each device counts once. */
  readonly all: StateCounts
  /** The largest groups, of all tenants together. The name is empty for devices without a group. */
  readonly groups: ReadonlyMap<string, StateCounts>
}

/** Devices that have fallen silent together. */
export interface Outage extends Readonly<SilentCounts> {
  /** Undefined: the devices are in no group, or `isOfAll`. */
  readonly group: string | undefined
  readonly tenant: string | undefined
  /** No single group stands out, but all devices together do. */
  readonly isOfAll: boolean
  /** The devices that have reported until recently, including the silent ones. */
  readonly of: number
}

/** A gateway that is not connected, and of whose devices some have fallen silent since it has left. */
export interface LostGateway extends DeviceOwner {
  readonly client: string
  readonly reason: string | undefined
  silent: number
  /** The values in `devices.alarmBy` that all its silent devices have. */
  values: readonly AttributeValue[]
}

/** A source that has stopped reporting for devices which other sources keep active. */
export interface LostSource extends DeviceOwner {
  /** Undefined: the devices have too many sources to tell. */
  readonly client: string | undefined
  readonly place: string | undefined
  /** The least ID of its devices, so that all nodes name the same one. */
  id: string
  devices: number
}

/** Each has four time series. */
export const maxCountedGroups = 100
/** Further groups count only as a part of all devices. */
const maxTallies = 10_000
const maxOverdue = 100

const minSilent = 3
const unusualShare = 0.05

/** The devices of one group of one tenant, in one scan. */
class Tally {
  readonly states = noDevices()
  /** Established devices that are not overdue. */
  reporting = 0
  /** Established silent devices, by the period in which they fell silent. The latest period is the first. */
  readonly silent = new Array<number>(1 + earlierPeriods).fill(0)
  /** The devices of the latest period that are locked out. */
  refused = 0

  constructor(
    readonly group?: string,
    readonly tenant?: string,
  ) {}

  add({ state, period }: Standing, count: number): void {
    this.states[state] += count
    if (period === 'reporting') this.reporting += count
    else if (period !== undefined) this.silent[period]! += count
    if (period === 0 && state === 'refused') this.refused += count
  }

  /**
   * @param isKnown the last scan has found an outage; it then lasts down to half the threshold, so that it does not flap
   * @param explained the silent devices that another alarm is about
   */
  outage(isKnown: boolean, explained = noneSilent()): Omit<Outage, 'isOfAll'> | undefined {
    const [latest = 0, ...earlier] = this.silent
    const silent = latest - explained.silent
    const refused = this.refused - explained.refused
    const of = this.reporting + silent
    // A fleet that retires many devices in every period has as many in each earlier one. A past outage fills at most two.
    const threshold = Math.max(2 + unusualShare * of, 2 * Math.min(...earlier))
    const isUnusual = silent >= Math.max(minSilent, isKnown ? threshold / 2 : threshold)
    return isUnusual ? { group: this.group, tenant: this.tenant, silent, refused, of } : undefined
  }
}

/**
 * Counts the devices in each scan, and finds groups of which an unusual part has fallen silent.
 *
 * Devices that fail at the same moment have sent their last messages at different times, so they reach their limit over a time
 * as long as that limit. This time is a period, and only the devices that fell silent in the latest period make an outage.
 */
export class Census implements DeviceObserver {
  /** Of the last complete scan. */
  counts: DeviceCounts | undefined = undefined
  /** Of the last complete scan, the largest first. */
  outages: readonly Outage[] = []
  /** Of the last complete scan, the largest first. Their devices make no other outage, so that one failure is one alarm. */
  valueOutages: readonly ValueOutage[] = []
  /** The first users of the last complete scan that have fewer nameless clients than they had. */
  overdue: readonly ListGap[] = []
  /** Of the last complete scan, the largest first. Their devices make no outage, so that one failure is one alarm. */
  lostGateways: readonly LostGateway[] = []
  /** Of the last complete scan. */
  lostSources: readonly LostSource[] = []
  /** The devices of the last complete scan whose certificates are near their end, or past it. */
  expiringCertificates = 0
  #expiringCertificates = 0
  readonly #lostGateways = new Map<string, LostGateway>()
  readonly #lostSources = new Map<string, LostSource>()
  readonly #clock: Pick<Clock, 'wall'>
  #all = new Tally()
  #values = new ValueCensus<Tally>()
  #overdue: ListGap[] = []
  /** By tenant and group. */
  #tallies = new Map<string | undefined, Map<string | undefined, Tally>>()
  #tallyCount = 0
  #scanMs: number | undefined = undefined

  constructor(clock: Pick<Clock, 'wall'>) {
    this.#clock = clock
  }

  visited(device: Device): void {
    const { state, tenant, groups } = device
    const nowMs = (this.#scanMs ??= this.#clock.wall())
    if (device.naming === 'topic') this.#addSources(device, nowMs)
    const isExplained = this.#addToGateway(device, nowMs)
    const period = isExplained ? undefined : periodOf(device, nowMs)
    const values = isExplained ? noValues : countedValuesOf(device)
    const isCertificateExpiring = isExpiring(device.expiryNotice, nowMs)
    this.counted({ tenant, groups, state, period, isCertificateExpiring, values }, 1)
  }

  counted(standing: Standing, count: number): void {
    const { tenant, groups } = standing
    this.#all.add(standing, count)
    if (standing.isCertificateExpiring) this.#expiringCertificates += count
    if (groups.length === 0) this.#tallyOf(undefined, tenant)?.add(standing, count)
    for (const group of groups.length > 1 ? new Set(groups) : groups) this.#tallyOf(group, tenant)?.add(standing, count)
    if (standing.values.length === 0) return
    const names = groups.length === 0 ? [undefined] : [...new Set(groups)]
    this.#values.add(standing, count, [this.#all, ...names.flatMap((group) => this.#tallyOf(group, tenant) ?? [])])
  }

  /** Clients without a user come and go on any broker. */
  foundGap(gap: ListGap): void {
    if (gap.isOverdue && gap.user !== undefined && this.#overdue.length < maxOverdue) this.#overdue.push(gap)
  }

  scanEnded(): void {
    this.lostGateways = [...this.#lostGateways.values()].sort((one, other) => other.silent - one.silent)
    this.#lostGateways.clear()
    this.lostSources = [...this.#lostSources.values()].sort((one, other) => other.devices - one.devices)
    this.#lostSources.clear()
    const lost = new MultiMap<LostGateway>()
    for (const gateway of this.lostGateways) lost.add(userDeviceKey(gateway), gateway)
    this.overdue = this.#overdue.filter((gap) => gap.most - gap.connected > lost.count(userDeviceKey(gap)))
    this.#overdue = []
    const tallies = [...this.#tallies.values()].flatMap((byGroup) => [...byGroup.values()])
    this.counts = { all: this.#all.states, groups: largestGroups(tallies) }
    const { outages, explained } = this.#values.result()
    this.valueOutages = outages
    this.#values = new ValueCensus()
    this.outages = this.#outagesOf(tallies, explained)
    this.expiringCertificates = this.#expiringCertificates
    this.#expiringCertificates = 0
    this.#all = new Tally()
    this.#tallies = new Map()
    this.#tallyCount = 0
    this.#scanMs = undefined
  }

  /** @returns whether the loss of its gateway explains the silence of the device */
  #addToGateway(device: Device, nowMs: number): boolean {
    const { silentSinceMs, user, tenant } = device
    if (silentSinceMs === undefined || device.isConnected) return false
    const { gateway } = device
    // A client that reports for a single device is that device, as in a fleet with random ids.
    if (gateway === undefined || gateway.devices < 2) return false
    const { atMs = 0, reason } = device.lastDisconnect ?? {}
    if (silentSinceMs < atMs || !isRecentlySilent(device, nowMs)) return false
    const key = gatewayKey(device, gateway.client)
    const values = countedValuesOf(device)
    const lost = this.#lostGateways.getOrInsertComputed(key, () => ({
      client: gateway.client,
      user,
      tenant,
      reason,
      silent: 0,
      values,
    }))
    lost.silent++
    lost.values = lost.values.filter((one) => values.some((other) => isSameValue(one, other)))
    return true
  }

  #addSources(device: Device, nowMs: number): void {
    const { id, user, tenant, watchedSources } = device
    const lost: Pick<LostSource, 'client' | 'place'>[] = watchedSources.filter(
      ({ fromMs, untilMs }) => fromMs <= nowMs && nowMs < untilMs,
    )
    if (watchedSources.length >= maxSources) lost.push({ client: undefined, place: undefined })
    for (const { client, place } of lost) {
      const first = { client, place, user, tenant, id, devices: 0 }
      const source = this.#lostSources.getOrInsert(gatewayKey(device, client ?? ''), first)
      source.devices++
      if (id < source.id) Object.assign(source, { id, place })
    }
  }

  #tallyOf(group: string | undefined, tenant: string | undefined): Tally | undefined {
    const byGroup = this.#tallies.get(tenant)
    const known = byGroup?.get(group)
    if (known !== undefined || this.#tallyCount === maxTallies) return known
    const tally = new Tally(group, tenant)
    this.#tallies.set(tenant, (byGroup ?? new Map<string | undefined, Tally>()).set(group, tally))
    this.#tallyCount++
    return tally
  }

  #outagesOf(tallies: readonly Tally[], explained: ReadonlyMap<Tally, SilentCounts>): Outage[] {
    const known = new Set(
      this.outages.map(({ isOfAll, tenant, group }) => (isOfAll ? undefined : this.#tallies.get(tenant)?.get(group))),
    )
    const ofGroups = tallies.flatMap((tally) => tally.outage(known.has(tally), explained.get(tally)) ?? [])
    if (ofGroups.length > 0)
      return ofGroups.map((outage) => ({ ...outage, isOfAll: false })).sort((a, b) => b.silent - a.silent)
    const ofAll = this.#all.outage(this.outages[0]?.isOfAll === true, explained.get(this.#all))
    return ofAll ? [{ ...ofAll, isOfAll: true }] : []
  }
}

function largestGroups(tallies: readonly Tally[]): Map<string, StateCounts> {
  const groups = new Map<string, { total: number; readonly counts: StateCounts }>()
  for (const { group = '', states } of tallies) {
    const sum = groups.getOrInsertComputed(group, () => ({ total: 0, counts: noDevices() }))
    for (const state of deviceStates) {
      sum.counts[state] += states[state]
      sum.total += states[state]
    }
  }
  // Names decide between equal sizes, so that all nodes choose the same groups.
  const sorted = [...groups].sort(([a, ofA], [b, ofB]) => ofB.total - ofA.total || (a < b ? -1 : 1))
  return new Map(sorted.slice(0, maxCountedGroups).map(([group, { counts }]) => [group, counts]))
}

export function noDevices(): StateCounts {
  return { active: 0, silent: 0, refused: 0, 'never-seen': 0 }
}
