import type { Channel } from '../coordination/port/channel.ts'
import type { AbsentDestinations } from './absent-destinations.ts'
import { GroupStarts } from './stream/group-starts.ts'
import { AddedProperties } from '../base/message/added-properties.ts'
import { Packings } from './log/packing.ts'
import { SegmentCache } from './log/segment.ts'
import { Slots } from './log/slots.ts'
import type { DottedTopics } from './bindings/dotted-topics.ts'
import type { FurtherCopies } from './bindings/further-copies.ts'
import type { DeadLetters } from './dead-letters.ts'
import type { BrokerServices } from '../clients/broker-services.ts'
import type { Quota } from '../base/quotas/quotas.ts'
import { Tasks } from '../base/util/tasks.ts'
import type { HostedDestinationParts } from './hosted-destination.ts'
import { BacklogMemory } from './queue/backlog-memory.ts'
import type { StreamContext } from './stream/stream.ts'
import { openDestinationTables } from './tables.ts'
import type { Formats } from '../payloads/formats/formats.ts'

export interface DestinationParts
  extends
    HostedDestinationParts,
    Pick<
      BrokerServices,
      | 'host'
      | 'clock'
      | 'wheel'
      | 'stored'
      | 'topics'
      | 'limits'
      | 'events'
      | 'tenants'
      | 'memory'
      | 'replicatedTables'
      | 'voters'
      | 'publisherOrigins'
      | 'permissions'
    > {
  readonly formats: Formats
  readonly furtherCopies: FurtherCopies
  readonly deadLetters: DeadLetters
  readonly absentDestinations: AbsentDestinations
}

/** An open message takes up to an eighth of this. */
const sessionBytesPerOpenMessage = 4096
/** Unless they would take more than a sixteenth of the memory. */
const minOpenMessages = 32_768
const maxFetches = 8

/** The limit follows the free space, so destinations are refused before the disk is full, whatever else is on it. */
export function spaceQuota({ sessions: { quotas, queueQuotas }, store, limits }: DestinationParts): Quota {
  if (!store.hasDisk) return quotas.create('limits.queueBytesTotal (queues and streams)', () => queueQuotas.totalBytes)
  const quota: Quota = quotas.create('limits.sourceDiskPercent', () =>
    Math.floor(((quota.used + (store.spareBytes ?? Infinity)) * limits.sourceDiskPercent) / 100),
  )
  return quota
}

export function destinationContext(parts: DestinationParts, channel: Channel, dotted: DottedTopics): StreamContext {
  const { sessions, stored, topics, clock, deadLetters, limits, memory } = parts
  const { ledger, slab, store, entryPages, quotas, sessionQuota } = sessions
  const tables = openDestinationTables(store)
  const tasks = new Tasks(clock)
  const backlogMemory = new BacklogMemory(quotas, memory)
  return {
    queues: { limits, ledger, slab, store, entryPages, queued: { bytes: 0 }, readsLost: false },
    compactionKeys: quotas.create('the part of memory.limitBytes for compacted keys', () => memory.tableBytes),
    backlogMemory,
    tables,
    formats: parts.formats,
    groupStarts: new GroupStarts(parts, channel.self),
    kafkaGroups: { members: () => 0, areKnown: () => channel.reachesAll(), changed() {} },
    openMessages: quotas.unlisted('open messages', () =>
      Math.max(Math.min(minOpenMessages, memory.tableBytes / 1024), limits.sessionBytes / sessionBytesPerOpenMessage),
    ),
    packings: new Packings(store, tasks, backlogMemory),
    fetches: new Slots(maxFetches),
    stored,
    topics,
    clock,
    deadLetters,
    dotted,
    limits,
    quotas,
    sessionQuota,
    tasks,
    cache: new SegmentCache(),
    properties: new AddedProperties(),
  }
}
