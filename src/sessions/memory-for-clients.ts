import { MiB } from '../base/util/units.ts'

/** What Node.js 26 and the program take without mapped files, once the admin API is loaded. */
const programBytes = 48 * MiB
/** The discovery messages and the device list of a large home, with the room that their publisher must leave. */
const minRetainedBytes = 14 * MiB
/** Many client ids also fill the bounded tables of recent events, log-ins and reconnects. */
const clientTablesBytes = 4 * MiB
const minSessionBytes = 5 * MiB

/** From this part of the memory limit on, the memory guard reduces the load of all clients. */
export const guardedPart = 0.75

/**
 * The memory that the totals for sessions, queues and retained messages divide. It ends where the memory guard begins, so that a
 * share refuses one client before the guard refuses all. A container that is too small for the program still gets a quarter.
 */
export function memoryForClients(limitBytes: number): number {
  return Math.max(limitBytes * guardedPart - programBytes, limitBytes / 4)
}

/** The part of `memoryForClients` that the queues of sessions have even if the other totals are full. */
export function memoryForQueues(limitBytes: number): number {
  return Math.floor(memoryForClients(limitBytes) / 4)
}

/** The part of `memoryForClients` for retained messages. */
export function memoryForRetained(limitBytes: number): number {
  const forClients = Math.floor(memoryForClients(limitBytes))
  return Math.floor(Math.min(Math.max(forClients / 4, minRetainedBytes), forClients / 2))
}

/** The part of `memoryForClients` for sessions. @param heapBytes the limit of V8's heap */
export function memoryForSessions(limitBytes: number, heapBytes = Infinity): number {
  const rest = Math.floor(memoryForClients(limitBytes)) - memoryForRetained(limitBytes) - memoryForQueues(limitBytes)
  const inLimit = Math.max(rest - clientTablesBytes, Math.min(rest, minSessionBytes))
  // A small heap also needs room for the program, and for the retained state and the list entry of each device.
  const inHeap = Math.min(heapBytes / 2, 0.8 * memoryForClients(heapBytes))
  return Math.floor(Math.min(inLimit, inHeap))
}
