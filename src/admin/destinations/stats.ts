import { baseAddress, partitionIndex } from '../../destinations/address.ts'
import { usedOffsets } from '../../destinations/log/gaps.ts'
import type { Destinations } from '../../destinations/destinations.ts'
import { filterSettingOf, maxBindings, maxConsumers, settingsOf } from '../api/destination-settings.ts'
import type { GroupSummary, SourceDetails, SourceSummary } from '../api/destinations.ts'
import { sum } from '../api/units.ts'
import type { HostedDestination } from '../../destinations/hosted-destination.ts'
import { timeText } from '../../base/platform/host.ts'
import type { PendingStream } from '../../destinations/creation/pending-streams.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { StreamReader } from '../../destinations/stream/reader.ts'
import type { MessageStream } from '../../destinations/stream/stream.ts'
import type { ClientDefinition, Definition } from '../../destinations/definition.ts'
import { declarationField, shownBinding } from './amqp.ts'

export function summaryOf(hosted: HostedDestination, node: string): SourceSummary {
  const { destination, stream, state, life } = hosted
  const { address, definition, messages, bytes } = destination
  const readers = [...destination.dispatchers]
  // Readers without a group are temporary. Counters that included them could decrease.
  const permanent = stream ? groupsOf(stream).map((one) => one.dispatcher) : readers
  return {
    name: baseAddress(address).slice(address.indexOf('/') + 1),
    node,
    origin: state.origin,
    state: life.is('retired') || !life.is('settled') ? 'moved' : destination.rejects ? 'full' : 'active',
    ...(life.is('retired') && { isEarlierPart: true }),
    ...filtersOf(definition),
    ...declarationField(address, definition),
    ...(hosted.bindings.size > 0 && { bindingCount: hosted.bindings.size }),
    messages,
    bytes,
    received: receivedBy(hosted),
    consumers: sum(readers, ({ members }) => members.all.length),
    inFlight: sum(readers, ({ inFlight }) => inFlight),
    acknowledged: sum(permanent, ({ acknowledged }) => acknowledged),
    redelivered: sum(permanent, ({ redelivered }) => redelivered),
  }
}

/** A stream that is created again begins after the offsets of the earlier one, which are not its messages. */
function receivedBy({ destination, state }: HostedDestination): number {
  return destination.received - usedOffsets(state.gaps ?? [], 0, state.first ?? 0)
}

function filtersOf(definition: Definition): Pick<SourceSummary, 'filter' | 'filters'> {
  const bindings = definition.kind === 'buffer' ? undefined : definition.bindings
  return { filter: definition.filter, ...(bindings && { filters: bindings.map(filterSettingOf) }) }
}

export function detailsOf(hosted: HostedDestination, node: string): SourceDetails {
  const { destination, stream, state } = hosted
  const members = [...destination.dispatchers].flatMap((dispatcher) => [...dispatcher.attached])
  return {
    ...summaryOf(hosted, node),
    createdAt: timeText(state.createdSeconds * 1000),
    storedBytes: destination.logs.reduce((bytes, log) => bytes + log.storedBytes, 0),
    ...(stream && { firstOffset: stream.offsetOf('earliest'), nextOffset: stream.log.end }),
    settings: settingsOf(state.definition as ClientDefinition),
    ...(hosted.bindings.size > 0 && { bindings: [...hosted.bindings].slice(0, maxBindings).map(shownBinding) }),
    clients: members.slice(0, maxConsumers).map(({ request, inFlight, window }) => ({
      client: clientIdOf(request.client),
      node: request.node || node,
      group: request.group,
      inFlight,
      prefetch: Math.min(request.prefetch, window.size),
    })),
  }
}

export function pendingSummaryOf(name: string, { definition }: PendingStream, node: string): SourceSummary {
  const counts = { messages: 0, bytes: 0, received: 0, consumers: 0, inFlight: 0, acknowledged: 0, redelivered: 0 }
  return { name, node, origin: 'api', state: 'pending', ...filtersOf(definition), ...counts }
}

export function pendingDetailsOf(name: string, pending: PendingStream, node: string): SourceDetails {
  const createdAt = timeText(pending.createdSeconds * 1000)
  const settings = settingsOf(pending.definition)
  return { ...pendingSummaryOf(name, pending, node), createdAt, storedBytes: 0, settings, clients: [] }
}

export function groupsOf({ readers }: MessageStream): StreamReader[] {
  return [...readers].filter(({ group }) => group !== undefined)
}

export function groupSummaryOf(stream: MessageStream, reader: StreamReader): GroupSummary {
  const { log } = stream
  const { group = '', offset, dispatcher } = reader
  const { inFlight, acknowledged, redelivered } = dispatcher
  const unread = usedOffsets(log.gaps, offset, log.end) - log.committed.hidden.count(offset, log.end)
  const lag = Math.min(unread, log.messages)
  return { group, offset, lag, consumers: stream.membersOf(reader), inFlight, acknowledged, redelivered }
}

export function largestLag(stream: MessageStream): number {
  return groupsOf(stream).reduce((most, group) => Math.max(most, groupSummaryOf(stream, group).lag), 0)
}

/** Undefined: it is the only one. */
export function partitionOf({ partitions }: Destinations, address: string): number | undefined {
  return partitions.countOf(baseAddress(address)) > 1 ? partitionIndex(address) : undefined
}

export function withPartition<Summary extends SourceSummary>(
  all: Destinations,
  hosted: HostedDestination,
  summary: Summary,
): Summary {
  const { destination } = hosted
  const partition = partitionOf(all, destination.address)
  if (partition === undefined) return summary
  const {
    name: _,
    origin: _origin,
    filter: _filter,
    filters: _filters,
    amqp: _amqp,
    bindingCount: _bindingCount,
    ...counts
  } = summaryOf(hosted, summary.node)
  const lag = hosted.stream ? largestLag(hosted.stream) : destination.messages
  const partitionCount = all.partitions.countOf(baseAddress(destination.address))
  return { ...summary, partitionCount, partitions: [{ partition, ...counts, lag }] }
}
