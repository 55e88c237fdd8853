import type { Desired } from '../../fleet/desired/desired.ts'
import { desiredStates } from '../../fleet/devices/desired-status.ts'
import { type Metric, metricsFrom } from './metric.ts'

interface DesiredStats {
  readonly desired: Pick<Desired, 'lastSurvey' | 'sent'>
  readonly wallMs: number
}

const { gauge, counter } = metricsFrom<DesiredStats>()

export const desiredMetrics: readonly Metric<DesiredStats>[] = [
  gauge(
    'godwit_desired_devices',
    'Devices that have desired values. The counts can be behind by one second per 1,000 devices. All nodes report the whole cluster, so use `max by (state)`.',
    ({ desired }) => desiredStates.map((state) => [state, desired.lastSurvey.counts[state]]),
    'state',
  ),
  gauge(
    'godwit_desired_oldest_drift_seconds',
    'The longest time for which a device has not reported its desired values; 0 if all are in sync.',
    ({ desired, wallMs }) => Math.max(0, Math.floor((wallMs - desired.lastSurvey.oldestMs) / 1000)),
  ),
  counter(
    'godwit_desired_messages_total',
    'Messages with desired values that this node has sent, including retries.',
    ({ desired }) => desired.sent,
  ),
]
