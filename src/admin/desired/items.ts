import { timeText } from '../../base/platform/host.ts'
import { type Selection, timeOfChange } from '../../fleet/desired/rows.ts'
import { desiredReasons } from '../../fleet/devices/desired-status.ts'
import { sinceMsOf } from '../../fleet/desired/survey.ts'
import type { Selector } from '../../fleet/desired/values.ts'
import type { Device } from '../../fleet/devices/device.ts'
import type { DeviceItem } from '../api/devices.ts'
import { conditionsIn, descriptionTest, limitTest } from '../devices/selection.ts'

/** A desired value selects its devices as a filter does. @throws AdminProblem when `where` is invalid */
export function selectorOf(to: Selection): Selector {
  const [matches, isWithin] = [descriptionTest(to), limitTest(to.limit ?? {})]
  // No device reports the attributes of a limit.
  const attributes = conditionsIn(to.where ?? '').map(({ name }) => name)
  return { matches: to.limit ? (device) => matches(device) && isWithin(device) : matches, attributes }
}

/** The part of a device that shows its desired values. */
export function desiredItemOf(device: Device): Pick<DeviceItem, 'desired'> {
  const status = device.desired
  if (status === undefined) return {}
  const { state, reason, copies } = status
  const values = status.values.map(({ name, desired, reported, change, isForDevice, state: own }) => {
    const reportedMs = device.reportedMs(name)
    const value = {
      desired,
      reported: reported ?? null,
      inSync: own === 'in-sync',
      desiredSince: timeText(timeOfChange(change)),
      reportedSince: reportedMs === undefined ? null : timeText(reportedMs),
      change,
      forDevice: isForDevice,
    }
    return [name, value] as const
  })
  return {
    desired: {
      state,
      ...(reason && { reason, why: desiredReasons[reason] }),
      since: timeText(sinceMsOf(device, status)),
      attempts: copies,
      values: Object.fromEntries(values),
    },
  }
}
