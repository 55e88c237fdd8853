import { openSync, readSync } from 'node:fs'
import { totalmem } from 'node:os'
import { getHeapStatistics } from 'node:v8'
import { resourceLimits } from 'node:worker_threads'
import type { MemoryGauge } from '../../host.ts'
import { MiB } from '../../util/units.ts'
import { releaseFreeMemory } from '../net/epoll/system-calls.ts'
import { memoryLimit } from './control-groups.ts'
import { garbageCollector } from './process.ts'
import { tuneV8 } from './tuning.ts'

/**
 * Memory of this process, without mapped files, because the system can reclaim their pages.
 */
export function nodeMemory(): MemoryGauge {
  const residentBytes = residentReader()
  const began = getHeapStatistics()
  // Memory of the program and its libraries, before the first client.
  const baseBytes = residentBytes() - began.total_heap_size - began.external_memory
  const heapLimitBytes = oldSpaceLimit()
  const collectGarbage = garbageCollector()
  return {
    heapLimitBytes,
    read() {
      const { total_heap_size, external_memory, used_heap_size } = getHeapStatistics()
      return {
        residentBytes: residentBytes(),
        usefulBytes: baseBytes + total_heap_size + external_memory,
        heapShare: used_heap_size / heapLimitBytes,
      }
    },
    collect(compacts) {
      // Otherwise V8 keeps pages that are a third empty, as after many connections that have each left a session.
      // The flag makes such a heap 9% smaller.
      if (compacts) tuneV8('--optimize-for-size')
      collectGarbage()
      if (compacts) tuneV8('--no-optimize-for-size')
      releaseFreeMemory()
    },
  }
}

/**
 * The bytes of live objects at which V8 ends the process. V8 reports only the sum with the young generation, which is a small part
 * unless options set the sizes.
 */
export function oldSpaceLimit(
  options = `${process.env.NODE_OPTIONS ?? ''} ${process.execArgv.join(' ')}`,
  totalBytes = getHeapStatistics().heap_size_limit,
): number {
  const sizes = { old: resourceLimits.maxOldGenerationSizeMb ?? 0, semi: 0 }
  for (const [, space, size] of options.matchAll(/-max[-_](old|semi)[-_]space[-_]size="?(\d+)/g))
    sizes[space as keyof typeof sizes] = Number(size)
  return Math.min(sizes.old * MiB || Infinity, totalBytes - 3 * sizes.semi * MiB)
}

/** Keeps its file open, because opening it would fail when no file descriptors are left. */
function residentReader(): () => number {
  if (process.platform !== 'linux') return () => process.memoryUsage.rss()
  const file = openSync('/proc/self/statm', 'r')
  const text = Buffer.alloc(128)
  const statm = (): string => text.toString('latin1', 0, readSync(file, text, 0, text.length, 0))
  return statmReader(statm, process.memoryUsage.rss())
}

/**
 * Converts the pages of /proc/self/statm to bytes. A page has 4 KiB on most machines, 16 KiB on a Raspberry Pi 5, and 64 KiB on
 * some ARM servers. Node does not tell the size, so it is the one that fits `rssBytes`, which the kernel only estimates.
 */
export function statmReader(statm: () => string, rssBytes: number): () => number {
  const estimate = rssBytes / Number(statm().split(' ')[1])
  const pageBytes = [65_536, 16_384].find((bytes) => estimate > bytes / 2) ?? 4096
  return () => {
    const [, resident, shared] = statm().split(' ')
    return (Number(resident) - Number(shared)) * pageBytes
  }
}

/** The memory of the machine, or the limit of the process's control groups where that is lower. */
export function availableMemory() {
  const machine = totalmem()
  // `constrainedMemory` reads only the innermost control group.
  const group = Math.min(process.constrainedMemory() || Infinity, memoryLimit())
  return { bytes: Math.min(group, machine), isGroupLimit: group < machine, heapBytes: oldSpaceLimit() }
}
