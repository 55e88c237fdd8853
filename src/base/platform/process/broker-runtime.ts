// Settings of V8 for a process that only runs a broker. The library leaves them to its host program.

import { readdirSync } from 'node:fs'
import { availableParallelism, getPriority, setPriority } from 'node:os'
import { getHeapSpaceStatistics } from 'node:v8'
import { attempt } from '../../util/attempt.ts'
import { freeChunksEarly } from '../net/chunks.ts'
import { releaseFreeMemory } from '../net/epoll/system-calls.ts'
import { allowYoungGrowth, garbageCollector, isMaglevOn } from './process.ts'
import { isTuned, tuneV8 } from './tuning.ts'
import { tryReadText } from '../files/file-system.ts'

/**
 * Call it when the stored state is read: until then, no client waits for the main thread.
 * @param clients counts the connected clients
 * @returns stops its timers
 */
export function tuneForClients(hasOutputs: boolean, clients: () => number): () => void {
  // Parsing the modules has left free memory in the allocator.
  releaseFreeMemory()
  if (!isTuned) return () => {}
  // Helper threads free chunks too late for their memory to be reused. With large messages, the peak would be 7% higher.
  tuneV8('--no-concurrent-array-buffer-sweeping')
  freeChunksEarly(garbageCollector('young'))
  const stops: (() => void)[] = []
  if (availableParallelism() <= fewCores) {
    // On two cores, parallel collections cost 3 to 15% more CPU time for a message, and 8% of the rate of pipelined QoS 1.
    tuneV8('--no-parallel-scavenge')
    if (process.platform === 'linux') stops.push(preferMainThread(clients))
  }
  // All objects of a large JSON payload survive, so a larger young generation would hold clients for longer.
  if (!hasOutputs) stops.push(adaptYoungGeneration(clients))
  return () => stops.forEach((stop) => stop())
}

const fewCores = 2
const fleetClients = 1000
const fleetCheckMs = 100
/** By how much the nice value of V8's helper threads exceeds that of the main thread. A process may only raise it. */
const helperNiceness = { atStart: 4, withFleet: 10 } as const

/**
 * On few cores, V8's four helper threads would take most of the time from clients while they compile or mark the heap. A few busy
 * clients need optimized code soon, so the helpers keep some priority. The messages of a fleet would wait for the helpers instead,
 * and Maglev's code is fast enough meanwhile. At equal priorities, the 99th percentile of a fleet's latency is 27% higher.
 */
function preferMainThread(clients: () => number): () => void {
  attempt(() => lowerHelperPriority(helperNiceness.atStart))
  if (!isMaglevOn()) return () => {}
  const timer = setInterval(() => {
    if (clients() < fleetClients) return
    clearInterval(timer)
    attempt(() => lowerHelperPriority(helperNiceness.withFleet))
  }, fleetCheckMs).unref()
  return () => clearInterval(timer)
}

function lowerHelperPriority(niceness: number): void {
  const threads = readdirSync('/proc/self/task').map(Number)
  const statusOf = (thread: number): string => tryReadText(`/proc/self/task/${thread}/status`) ?? ''
  for (const thread of helpersAmong(threads, statusOf)) setPriority(thread, Math.min(19, getPriority() + niceness))
}

/**
 * Node.js blocks SIGUSR1, and no other signal, only while it creates V8's helpers, and they inherit that.
 * The first such thread runs their timers. Unless exactly four others have this mark, no thread is chosen.
 */
export function helpersAmong(threads: readonly number[], statusOf: (thread: number) => string): number[] {
  const marked = threads.filter((thread) => /^SigBlk:\s*0*200$/m.test(statusOf(thread))).sort((a, b) => a - b)
  return marked.length === 5 && !marked.includes(process.pid) ? marked.slice(1) : []
}

const maxYoungBytes = 3 * 1024 * 1024
const promotion = { bytes: 2 * 1024 * 1024, withinMs: 100, bytesPerClient: 4096 }
/** The young generation doubles while the old one is over so many times its size. */
const oldPerYoung = 128

/**
 * Lets the young generation grow to 4 MiB while many objects outlive it, such as briefly queued messages. V8 shrinks it when idle.
 * That saves 12% of the CPU time while 15,000 clients connect and disconnect in waves.
 * It also grows with the old generation, because each minor collection takes a millisecond or more beside a large one.
 */
function adaptYoungGeneration(clients: () => number): () => void {
  let lastOldBytes = Infinity
  let lastClients = 0
  let endGrowth: (() => void) | undefined
  const timer = setInterval(() => {
    const spaces = getHeapSpaceStatistics()
    const [young, old] = ['new_space', 'old_space'].map((name) => spaces.find((one) => one.space_name === name))
    if (!young || !old) return
    const youngBytes = young.space_used_size + young.space_available_size
    // The objects of new clients outlive a young generation of any size, so a larger one would only lengthen its collections.
    const ofNewClients = Math.max(0, clients() - lastClients) * promotion.bytesPerClient
    const promotes = old.space_used_size - lastOldBytes - ofNewClients > promotion.bytes
    const grows = (promotes && youngBytes < maxYoungBytes) || youngBytes * oldPerYoung < old.space_used_size
    if (!grows) endGrowth?.()
    endGrowth = grows ? (endGrowth ?? allowYoungGrowth()) : undefined
    lastOldBytes = old.space_used_size
    lastClients = clients()
  }, promotion.withinMs).unref()
  return () => clearInterval(timer)
}
