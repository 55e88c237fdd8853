import { size } from '../../admin/api/fields.ts'
import type { Limits } from '../../clients/limits/limits.ts'
import { memoryForClients, memoryForRetained, memoryForSessions } from '../../sessions/memory-for-clients.ts'
import { object } from './schema-parts.ts'

/** The program itself needs most of this. */
export const minMemoryBytes = 128 * 2 ** 20

const messageIdBytes = 180
/** A delayed message on disk takes half of this, and the rest is needed while its tables grow. */
const delayedMessageBytes = 200
/** A stream or partition, with the entries of the messages that are not packed yet. */
const destinationBytes = 64 * 1024

const memoryShape = {
  limitBytes: size(minMemoryBytes, 2 ** 40)
    .optional()
    .describe(
      'Memory limit for the process. Default: 85% of the lowest limit of its cgroup and the parent ' +
        "cgroups, or half of the machine's memory if there is no such limit.",
    ),
}

export const memorySchema = object(memoryShape, 'a map with limitBytes')

/** Memory of the machine, or the lower limit of the control group. */
export interface AvailableMemory {
  readonly bytes: number
  readonly isGroupLimit: boolean
  /** The limit of V8's heap, in which the sessions are. */
  readonly heapBytes?: number
}

/** The default memory limit. It leaves a part of a group's limit for kernel memory. */
export function defaultMemoryLimit({ bytes, isGroupLimit }: AvailableMemory): number {
  return Math.floor(bytes * (isGroupLimit ? 0.85 : 0.5))
}

/**
 * Default limits that depend on the memory limit. Any client fills sessions, queues and retained messages, so these totals fit into
 * `memoryForClients` together. Each of the others fits into it alone.
 */
export function limitsWithin(
  limitBytes: number,
  { packetBytes, deduplicationIds, clientQueues, delayedMessages }: Limits,
  heapBytes = Infinity,
): Partial<Limits> {
  const quarter = Math.floor(limitBytes / 4)
  // Message ids, destinations and small retained messages are in the heap.
  const inHeap = Math.min(quarter, Math.floor(heapBytes / 3))
  const forClients = Math.floor(memoryForClients(limitBytes))
  return {
    // The program itself takes about 64 MiB.
    bytesBeforeConnectTotal: Math.floor(Math.min(Math.max(limitBytes - 2 ** 26, 2 ** 24) / 6, 2 ** 28)),
    transactionBytesTotal: Math.floor(limitBytes / 8),
    // A message is copied several times on its way to the disk. Outputs and the admin API turn payloads into strings.
    packetBytes: Math.min(packetBytes, Math.floor(Math.min(limitBytes, heapBytes) / 16)),
    retainedBytes: Math.min(memoryForRetained(limitBytes), inHeap),
    deduplicationIds: Math.min(deduplicationIds, Math.floor(inHeap / messageIdBytes)),
    clientQueues: Math.min(clientQueues, Math.floor(inHeap / destinationBytes)),
    delayedMessages: Math.min(delayedMessages, Math.floor(Math.min(forClients, heapBytes) / delayedMessageBytes)),
    deadLetterBytes: quarter,
    sessionBytes: memoryForSessions(limitBytes, heapBytes),
  }
}
