import type { DeviceTopic } from './gateways/device-topic.ts'
import type { DeviceSettings, GroupSettings } from './settings.ts'

/** The settings for a device with these groups. */
export function settingsFor(settings: DeviceSettings, groups: readonly string[]): GroupSettings {
  let identifyBy: GroupSettings['identifyBy'] | undefined
  let silentAfterMs = 0
  let isListed = true
  for (const group of groups) {
    const own = settings.groups.get(group)
    if (own === undefined) continue
    if (identifyBy !== 'user') identifyBy = own.identifyBy ?? identifyBy
    silentAfterMs = Math.max(silentAfterMs, own.silentAfterMs ?? 0)
    isListed &&= own.isListed !== false
  }
  return {
    identifyBy: identifyBy ?? settings.identifyBy,
    silentAfterMs: silentAfterMs || settings.silentAfterMs,
    isListed,
  }
}

/** The time of the entry of `devices.topics` for which a device reports precedes that of its groups. */
export function silenceOf(settings: DeviceSettings, groups: readonly string[], entry: DeviceTopic | undefined): number {
  return entry?.silentAfterMs ?? settingsFor(settings, groups).silentAfterMs
}

/** The background work must be fast enough for the group with the shortest time. */
export function shortestSilenceMs({ silentAfterMs, groups, topics }: DeviceSettings): number {
  return [...groups.values(), ...topics].reduce((ms, group) => Math.min(ms, group.silentAfterMs ?? ms), silentAfterMs)
}
