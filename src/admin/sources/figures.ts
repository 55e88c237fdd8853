import { z } from 'zod'
import type { HostedSource } from '../../destinations/hosted-source.ts'
import { dateOf } from '../../platform/host.ts'
import type { Dispatcher } from '../../destinations/dispatch/dispatcher.ts'
import type { Source } from '../../destinations/source.ts'
import type { WorkQueue } from '../../destinations/queue/work-queue.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { StreamReader } from '../../destinations/stream/reader.ts'
import { MessageStream } from '../../destinations/stream/stream.ts'
import { settingsOf } from './settings.ts'

// Queues, streams and consumer groups as the admin API shows them.

const maxConsumers = 1000

const deliveryFields = {
  consumers: z.int(),
  inFlight: z.int().describe('Messages that were sent and are not acknowledged.'),
  acknowledged: z.int().describe('Since the start of the node. For a stream: by its consumer groups.'),
  redelivered: z.int().describe('Since the start of the node.'),
}

export const sourceSummary = z.object({
  name: z.string(),
  node: z.string(),
  origin: z.enum(['configuration', 'api', 'client']).describe('Who has defined it.'),
  state: z.enum(['active', 'full', 'moved']).describe('`full` refuses messages. `moved`: another node takes them.'),
  filter: z.string().optional(),
  messages: z.int().describe('Including those in flight.'),
  bytes: z.int().describe('Of topics, properties and payloads, before compression.'),
  received: z.int().describe('Messages since it was created. For a stream, this is the next offset.'),
  ...deliveryFields,
})

export const sourceDetails = sourceSummary.extend({
  createdAt: z.iso.datetime(),
  storedBytes: z.int().describe('After compression.'),
  firstOffset: z.int().optional().describe('Of a stream.'),
  settings: z.record(z.string(), z.union([z.string(), z.number(), z.boolean()]).optional()),
  clients: z
    .array(
      z.object({
        client: z.string(),
        node: z.string(),
        group: z.string().optional(),
        inFlight: z.int(),
        prefetch: z.int(),
      }),
    )
    .describe(`The first ${maxConsumers} consumers.`),
})

export const groupSummary = z.object({
  group: z.string(),
  offset: z.int().describe('Of the oldest message that is not acknowledged.'),
  lag: z.int().describe('Messages from the offset on. In a compacted stream there can be fewer.'),
  ...deliveryFields,
})

export type SourceSummary = z.output<typeof sourceSummary>
export type SourceDetails = z.output<typeof sourceDetails>
export type GroupSummary = z.output<typeof groupSummary>

export function summaryOf({ source, state }: HostedSource, node: string): SourceSummary {
  const { address, definition, messages, bytes, received } = source
  const readers = readersOf(source)
  // Readers without a group are temporary. Counters that included them could decrease.
  const permanent = source instanceof MessageStream ? groupsOf(source) : readers
  return {
    name: address.slice(address.indexOf('/') + 1),
    node,
    origin: state.origin,
    state: state.isRetired ? 'moved' : source.rejects ? 'full' : 'active',
    ...{ filter: definition.filter, messages, bytes, received },
    consumers: sum(readers, ({ members }) => members.all.length),
    inFlight: sum(readers, ({ inFlight }) => inFlight),
    acknowledged: sum(permanent, ({ acknowledged }) => acknowledged),
    redelivered: sum(permanent, ({ redelivered }) => redelivered),
  }
}

export function detailsOf(hosted: HostedSource, node: string): SourceDetails {
  const { source, state } = hosted
  const members = readersOf(source).flatMap(({ dispatcher }) => dispatcher.members.all)
  return {
    ...summaryOf(hosted, node),
    createdAt: dateOf(state.createdSeconds * 1000).toISOString(),
    storedBytes: source.logs.reduce((bytes, log) => bytes + log.storedBytes, 0),
    ...(source instanceof MessageStream && { firstOffset: source.offsetOf('earliest') }),
    settings: settingsOf(state.definition),
    clients: members.slice(0, maxConsumers).map(({ request, inFlight }) => ({
      client: clientIdOf(request.client),
      node: request.node || node,
      group: request.group,
      inFlight,
      prefetch: request.prefetch,
    })),
  }
}

export function groupsOf({ readers }: MessageStream): StreamReader[] {
  return [...readers].filter(({ group }) => group !== undefined)
}

export function groupSummaryOf({ log }: MessageStream, { group = '', offset, dispatcher }: StreamReader): GroupSummary {
  const { members, inFlight, acknowledged, redelivered } = dispatcher
  const lag = Math.min(log.end - offset, log.messages)
  return { group, offset, lag, consumers: members.all.length, inFlight, acknowledged, redelivered }
}

type Readers = readonly { readonly dispatcher: Dispatcher }[]

function readersOf(source: Source): Readers {
  return source instanceof MessageStream ? [...source.readers] : [source as WorkQueue]
}

function sum(readers: Readers, count: (dispatcher: Dispatcher) => number): number {
  return readers.reduce((total, { dispatcher }) => total + count(dispatcher), 0)
}
