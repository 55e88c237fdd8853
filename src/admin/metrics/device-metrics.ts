import { type DeviceCounts, maxCountedGroups } from '../../fleet/devices/census.ts'
import { deviceStates } from '../../fleet/devices/states.ts'
import { type Metric, metricsFrom } from './metric.ts'

const { gauge } = metricsFrom<DeviceCounts | undefined>()

/** They have no values before the first scan of the list has ended, and can be a minute old. */
export const deviceMetrics: readonly Metric<DeviceCounts | undefined>[] = [
  gauge(
    'godwit_fleet_devices',
    'Devices, each counted once. All nodes report the whole cluster, so use `max by (state)`.',
    (counts) => (counts ? deviceStates.map((state) => [state, counts.all[state]]) : []),
    'state',
  ),
  {
    ...gauge(
      'godwit_devices',
      `Devices in the ${maxCountedGroups} largest groups; an empty group means no group. A device counts in each of its groups. All nodes report the whole cluster, so use \`max by (state, group)\`.`,
      (counts) =>
        [...(counts?.groups ?? [])].flatMap(([group, states]) =>
          deviceStates.map((state) => [state, states[state], group] as const),
        ),
      'state',
    ),
    secondLabel: 'group',
  },
]
