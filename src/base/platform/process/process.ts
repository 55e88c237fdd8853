import { writeFileSync } from 'node:fs'
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { attempt } from '../../util/attempt.ts'
import { MiB } from '../../util/units.ts'
import { isTuned, tuneV8 } from './tuning.ts'
import { tryReadText } from '../files/file-system.ts'

/** Bytes of heap in use. */
export function heapBytes(): number {
  // `process.memoryUsage()` opens a file, and so throws when there are no descriptors left.
  return getHeapStatistics().used_heap_size
}

/** From this number of sessions on, a start leaves so much garbage that collecting it is worth a pause. */
const manySessions = 10_000

/** Frees the garbage of a start with many sessions. V8 would keep it until there is load. */
export async function freeAfterRestore(sessions: number): Promise<void> {
  if (sessions >= manySessions) await freeMemory()
}

/** With these options the operator decides about the compilers, which may not be able to run at all. */
const compilerOption =
  /--(no[-_]?)?(opt|turbofan|maglev|sparkplug|jitless|lite[-_]mode|max[-_]opt\w*|disable[-_]opt\w*)\b/
const compilers = ['turbofan', 'sparkplug']

/** The intermediate compiler Maglev saves a quarter of the CPU time after a start, but adds 11% to the memory of a small broker. */
const minMemoryForMaglevBytes = 512 * MiB

let usesMaglev = false

/** Whether `useCompilers` has turned Maglev on. */
export function isMaglevOn(): boolean {
  return usesMaglev
}

/**
 * Turns V8's compilers of machine code off or on. While modules are loaded, they compile code that never runs again,
 * which would add 6% to the CPU time of a start and 8% to the idle memory.
 * @param limitBytes Maglev runs only if the memory limit is known and has room for it
 */
export function useCompilers(isOn: boolean, limitBytes = 0): void {
  if (compilerOption.test(`${process.execArgv.join(' ')} ${process.env.NODE_OPTIONS ?? ''}`)) return
  for (const name of compilers) tuneV8(isOn ? `--${name}` : `--no-${name}`)
  usesMaglev = isOn && limitBytes >= minMemoryForMaglevBytes
  tuneV8(usesMaglev ? '--maglev' : '--no-maglev')
  // A helper thread frees finished jobs only when it has nothing to compile, so they would add 14% to the peak while a fleet connects.
  tuneV8('--no-maglev-destroy-on-background')
}

let youngGrowthUsers = 0

/**
 * Lets V8's young generation grow, because a small one copies long-lived objects in many collections. V8 shrinks it again when
 * the process is idle. @returns a function that ends the growth, unless another caller still needs it
 */
export function allowYoungGrowth(): () => void {
  if (youngGrowthUsers++ === 0) tuneV8('--semi-space-growth-factor=2')
  return () => {
    if (--youngGrowthUsers === 0) tuneV8('--semi-space-growth-factor=1')
  }
}

let standIns = 0

/**
 * For the time of a stand-in, whose moves leave much garbage in the old generation. With enough memory, V8 would let that grow to
 * four times its live size. The young generation stays small, because it would take another 64 MiB.
 * @returns a function that ends the tuning
 */
export function tuneForStandIn(): () => void {
  standIns++
  adjustHeadroom()
  return () => void standIns--
}

/** The young generation grows to 64 MiB, which adds 32% to the peak of a start with 45,000 devices. A small node has no room for that. */
const minMemoryForYoungGrowthBytes = 768 * MiB

/**
 * Lets V8's young generation grow while a start reads its state, because a small one copies long-lived objects in many collections.
 * That saves 5% of the CPU time with 150,000 devices. @returns a function that shrinks it at once
 */
export function growYoungGeneration(limitBytes = Infinity): () => Promise<void> {
  const endGrowth = limitBytes >= minMemoryForYoungGrowthBytes ? allowYoungGrowth() : undefined
  return () => {
    endGrowth?.()
    adjustHeadroom()
    return freeMemory()
  }
}

/** With a memory limit of so many times V8's heap limit, the garbage of a start always fits. */
const heapLimitsForLateCollections = 2.5
const startGrowthFactor = 4
let defersCollections = false

/**
 * Makes major collections rare while a start reads its state. V8 would begin one for each 64 MiB of buffers, although almost everything
 * survives. With a million devices, that saves 13% of the CPU time, and adds 8% to the peak. @returns a function that ends it
 */
export function deferMajorCollections(limitBytes = 0): () => void {
  if (limitBytes < heapLimitsForLateCollections * getHeapStatistics().heap_size_limit) return () => {}
  const defer = (isOn: boolean): void => {
    defersCollections = isOn
    tuneV8(`--${isOn ? '' : 'no-'}external-memory-accounted-in-global-limit`)
    adjustHeadroom()
  }
  tuneV8(`--external-memory-max-growing-factor=${startGrowthFactor}`)
  defer(true)
  return () => defer(false)
}

/** A small heap may grow by this part of the memory limit, within these bounds, so that a connecting fleet causes few major collections. */
const headroom = { part: 1 / 16, minBytes: 32 * MiB, maxBytes: 96 * MiB } as const
const standInHeadroomPercent = 20
/** A large heap gets `largeHeadroom` if the memory limit is so many times its size. */
const ampleMemoryFactor = 8
/** Doubling a heap of any size would add 12% to the peak of 600,000 devices, and save no CPU time. */
const largeHeadroom = { bytes: 160 * MiB, minPercent: 25, maxPercent: 100 } as const

let memoryLimitBytes = 0

/**
 * Lets a small heap grow by `headroom` before the next major collection. V8 allows 8 MiB, and counts received chunks against
 * that, so under load it would collect several times a second. A connecting fleet would take 20% more CPU time.
 * Large heaps keep V8's own rule, unless `fitHeadroomTo` allows more.
 */
export function keepHeapHeadroom(): void {
  setInterval(adjustHeadroom, 1000).unref()
}

/**
 * V8 lets a large heap grow by as little as a tenth, and each major collection delays all clients. So one request of the admin API
 * could cause such a delay, and a fleet that connects one every two seconds.
 */
export function fitHeadroomTo(limitBytes: number): void {
  memoryLimitBytes = limitBytes
  adjustHeadroom()
}

function adjustHeadroom(): void {
  const percent = headroomPercent(heapBytes(), memoryLimitBytes, standIns > 0)
  tuneV8(`--heap-growing-percent=${defersCollections ? 100 * (startGrowthFactor - 1) : percent}`)
}

/** By how much a heap may grow before the next major collection; 0: V8 decides. */
export function headroomPercent(bytes: number, limitBytes: number, hasStandIn: boolean): number {
  const wantedBytes = hasStandIn ? 0 : Math.min(limitBytes * headroom.part, headroom.maxBytes)
  const percent = Math.round((100 * Math.max(wantedBytes, headroom.minBytes)) / bytes)
  const withLittleMemory = hasStandIn ? standInHeadroomPercent : 0
  const { minPercent, maxPercent } = largeHeadroom
  const withAmpleMemory = Math.min(maxPercent, Math.max(minPercent, Math.round((100 * largeHeadroom.bytes) / bytes)))
  const ofLargeHeap = bytes * ampleMemoryFactor <= limitBytes ? withAmpleMemory : withLittleMemory
  return percent < 50 ? ofLargeHeap : Math.max(percent, ofLargeHeap)
}

/**
 * Collects garbage and, unlike the function `gc`, makes the young generation small. Blocks: 0.1 s for 100,000 sessions.
 * Without it, a broker that has restored 45,000 devices keeps 46% more memory.
 */
async function freeMemory(): Promise<void> {
  if (!isTuned) return
  const { Session } = await import('node:inspector/promises')
  const session = new Session()
  session.connect()
  await session.post('HeapProfiler.collectGarbage')
  session.disconnect()
}

/**
 * Asks Linux to end this process first when the memory runs out. It would otherwise choose the largest process, which in
 * a container is the broker.
 */
export function preferForOomKill(): void {
  if (process.platform === 'linux') attempt(() => writeFileSync('/proc/self/oom_score_adj', '1000'))
}

let gc: ((options?: { type: 'minor' }) => void) | undefined

/** @returns a function that collects garbage synchronously, in the whole heap or in its young generation */
export function garbageCollector(part: 'all' | 'young' = 'all'): () => void {
  setFlagsFromString('--expose-gc')
  const collect = (gc ??= runInNewContext('gc') as NonNullable<typeof gc>)
  setFlagsFromString('--no-expose-gc')
  return part === 'all' ? () => collect() : () => collect({ type: 'minor' })
}

/** File descriptors for the store, reloads, links and the log. */
const reserve = 512

let fileLimit: number | undefined

/** Most sockets of clients at the same time: the limit of open files, less a reserve. */
export function maxSockets(): number {
  return maxFiles() - Math.min(reserve, Math.floor(maxFiles() / 2))
}

/** The limit of open files; Infinity if there is none, or it is not known. */
export function maxFiles(): number {
  return (fileLimit ??= fileLimitOfLinux() ?? reportedFileLimit())
}

/** A report needs 1 MB of memory, so Linux is asked directly. */
function fileLimitOfLinux(): number | undefined {
  const limits = tryReadText('/proc/self/limits') ?? ''
  const soft = /^Max open files +(\d+)/m.exec(limits)?.[1]
  return soft === undefined ? undefined : Number(soft)
}

function reportedFileLimit(): number {
  // Without this, the report resolves the host names of all peers.
  Object.assign(process.report, { excludeNetwork: true })
  const { userLimits } = process.report.getReport() as unknown as {
    userLimits?: { open_files: { soft: number | 'unlimited' } }
  }
  const limit = userLimits?.open_files.soft
  return typeof limit === 'number' ? limit : Infinity
}
