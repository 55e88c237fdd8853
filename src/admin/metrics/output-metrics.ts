import type { OutputStats } from '../../outputs/control.ts'
import { type Metric, metricsFrom } from './metric.ts'

const { counter, gauge } = metricsFrom<readonly OutputStats[]>()

const isIn =
  (wanted: OutputStats['state']) =>
  ({ state }: OutputStats): number =>
    Number(state === wanted)

const byOutput: readonly (readonly [typeof gauge, string, (stats: OutputStats) => number | undefined, string])[] = [
  [gauge, 'up', isIn('running'), '1 while an output or bridge runs without errors.'],
  [gauge, 'degraded', isIn('degraded'), '1 while it skips or rejects most messages.'],
  [
    gauge,
    'absent_fields',
    (one) => one.missingFields?.filter(({ isAbsent, hasStopped }) => isAbsent || hasStopped).length ?? 0,
    'Fields used in its expressions that no message contains, or that were renamed on some topics.',
  ],
  [gauge, 'paused', isIn('paused'), '1 while an operator has paused it.'],
  [gauge, 'blocked', isIn('blocked'), '1 while it has an error that only an operator can fix.'],
  [gauge, 'lag_messages', (one) => one.lagMessages, 'Messages that the target has not confirmed.'],
  [gauge, 'lag_bytes', (one) => one.lagBytes, 'Size of the messages that the target has not confirmed.'],
  [gauge, 'lag_seconds', (one) => one.lagMs / 1000, 'Age of the oldest unconfirmed message.'],
  [gauge, 'limit_bytes', (one) => one.maxBytes, '`maxBytes` of its buffer.'],
  [counter, 'sent_total', (one) => one.sent, 'Messages that the target has confirmed.'],
  [counter, 'skipped_total', (one) => one.skipped, 'Messages that did not match `when`, or that a rewind has skipped.'],
  [
    counter,
    'undecided_total',
    (one) => one.undecided,
    'Skipped messages whose payload has no fields for `when` to read.',
  ],
  [counter, 'retries_total', (one) => one.retries, 'Failed attempts.'],
  [counter, 'dead_letters_total', (one) => one.deadLetters, 'Messages that can never be sent.'],
  [counter, 'expired_total', (one) => one.expired, 'Messages that expired before they were sent.'],
  [
    counter,
    'dropped_total',
    (one) => one.dropped,
    'Messages that a limit has removed before they were sent or refilled.',
  ],
]

/** Metrics of a node that runs outputs or bridges. Only the configuration creates them, so their labels need no limit. */
export const outputMetrics: readonly Metric<readonly OutputStats[]>[] = byOutput.map(([define, name, read, help]) =>
  define(
    `godwit_output_${name}`,
    help,
    (outputs) => outputs.flatMap((one) => (read(one) === undefined ? [] : [[one.name, read(one)!] as const])),
    'output',
  ),
)
