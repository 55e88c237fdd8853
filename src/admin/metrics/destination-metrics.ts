import type { SourceSummary } from '../api/destinations.ts'
import { sum } from '../api/units.ts'
import { baseAddress } from '../../destinations/address.ts'
import type { Destinations } from '../../destinations/destinations.ts'
import type { HostedDestination } from '../../destinations/hosted-destination.ts'
import type { MessageStream } from '../../destinations/stream/stream.ts'
import { groupsOf, groupSummaryOf, partitionOf, summaryOf } from '../destinations/stats.ts'
import { isShortLived } from '../destinations/amqp.ts'
import { type Metric, metricsFrom } from './metric.ts'

/** Clients can create queues, streams and groups, so the number and the length of labels are limited. */
const maxLabels = 200
const maxGroupLength = 256
const temporaryLabel = '$queue/(temporary)'

interface DestinationStats {
  readonly destinations: readonly (readonly [address: string, summary: SourceSummary, partition: number | undefined])[]
  /** The temporary queues of AMQP clients. They share one label, and have no counters, which would decrease. */
  readonly temporary: readonly SourceSummary[]
  readonly lags: readonly (readonly [group: string, lag: number, partition: number | undefined])[]
}

/** The figures of the queues and streams with the most messages, and their groups with the largest lag. */
export function destinationStats(hosted: readonly HostedDestination[], all: Destinations): DestinationStats {
  const largest = hosted
    .filter(({ state }) => !isShortLived(state.definition))
    .sort((a, b) => b.destination.messages - a.destination.messages)
    // Only operators define partitions, and a sum needs them all.
    .filter(({ destination }, rank) => rank < maxLabels || partitionOf(all, destination.address) !== undefined)
  const lags = largest.flatMap(({ stream }) => (stream ? lagsOf(stream, partitionOf(all, stream.address)) : []))
  const groups = new Set([...new Set(lags.sort((a, b) => b[1] - a[1]).map(([group]) => group))].slice(0, maxLabels))
  return {
    destinations: largest.map((one) => [
      baseAddress(one.destination.address),
      summaryOf(one, ''),
      partitionOf(all, one.destination.address),
    ]),
    temporary: hosted.filter(({ state }) => isShortLived(state.definition)).map((one) => summaryOf(one, '')),
    lags: lags.filter(([group]) => groups.has(group)),
  }
}

function lagsOf(stream: MessageStream, partition: number | undefined): DestinationStats['lags'] {
  return groupsOf(stream)
    .map((reader) => groupSummaryOf(stream, reader))
    .filter(({ group }) => group.length <= maxGroupLength)
    .map(({ group, lag }) => [`$share/${group}/${baseAddress(stream.address)}`, lag, partition])
}

const { counter, gauge } = metricsFrom<DestinationStats>()

const byDestination = [
  [gauge, 'messages', 'messages', 'Messages in a queue or stream, including those in flight.'],
  [gauge, 'bytes', 'bytes', 'Size of the messages in a queue or stream, before compression.'],
  [gauge, 'inflight_messages', 'inFlight', 'Messages that consumers have not acknowledged yet.'],
  [gauge, 'consumers', 'consumers', 'Consumers of a queue or stream, on all nodes.'],
  [counter, 'received_total', 'received', 'Messages that were added to a queue or stream.'],
  [counter, 'acknowledged_total', 'acknowledged', 'Messages acknowledged by queue consumers or by consumer groups.'],
  [counter, 'redelivered_total', 'redelivered', 'Redeliveries after a failure.'],
] as const

/** Metrics of a node that has queues or streams. */
export const destinationMetrics: readonly Metric<DestinationStats>[] = [
  ...byDestination.map(([define, name, field, help]) =>
    define(
      `godwit_source_${name}`,
      help,
      ({ destinations, temporary }) => [
        ...destinations.map(([address, summary, partition]) => [address, summary[field], partition] as const),
        ...(define === gauge && temporary.length > 0
          ? [[temporaryLabel, sum(temporary, (one) => one[field])] as const]
          : []),
      ],
      'source',
    ),
  ),
  gauge(
    'godwit_group_lag_messages',
    "Consumer group lag: the messages in the stream from the group's offset onward.",
    ({ lags }) => lags,
    'group',
  ),
]
