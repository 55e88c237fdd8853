import { availableParallelism } from 'node:os'
import { tryReadText } from '../files/file-system.ts'

// Limits of this process's control group (version 1 or 2) and its parents. Node.js reports only some of them.

/** Returns the text of a file, or undefined when it does not exist. */
type ReadText = (path: string) => string | undefined

/** The lowest memory limit in bytes; Infinity without a limit. */
export function memoryLimit(read: ReadText = tryReadText): number {
  const files = ['memory.max', 'memory.high', 'memory.limit_in_bytes']
  const limitsOf = (group: string): (string | undefined)[] => [
    ...files.map((file) => read(`${group}/${file}`)),
    // A container does not see its parent groups, but version 1 states their limit here.
    read(`${group}/memory.stat`)?.split('hierarchical_memory_limit ')[1],
  ]
  return lowest(groupsOf('memory', read).flatMap(limitsOf).map(numberIn))
}

/** The lowest CPU limit in processors; Infinity without a limit. */
export function processorLimit(read: ReadText = tryReadText): number {
  const limitOf = (group: string): number => {
    const [quota, period] = read(`${group}/cpu.max`)?.split(' ') ?? [
      read(`${group}/cpu.cfs_quota_us`),
      read(`${group}/cpu.cfs_period_us`),
    ]
    return numberIn(quota) / numberIn(period)
  }
  return lowest(groupsOf('cpu', read).map(limitOf))
}

/** Whole processors that this process may use. */
export function availableProcessors(): number {
  return Math.max(1, Math.floor(Math.min(availableParallelism(), processorLimit())))
}

/** The directories of the groups, the innermost first. */
function groupsOf(controller: string, read: ReadText): string[] {
  const groups: string[] = []
  for (const line of read('/proc/self/cgroup')?.split('\n') ?? []) {
    const [, controllers = '', path] = /^\d+:([^:]*):(\/.*)$/.exec(line) ?? []
    if (path === undefined || !(controllers === '' || controllers.split(',').includes(controller))) continue
    const root = controllers === '' ? '/sys/fs/cgroup' : `/sys/fs/cgroup/${controller}`
    for (let group = path.replace(/\/$/, ''); ; group = group.slice(0, group.lastIndexOf('/'))) {
      groups.push(root + group)
      if (group === '') break
    }
  }
  return groups
}

function numberIn(text: string | undefined): number {
  return Number.parseInt(text ?? '', 10)
}

/** "max" parses to NaN and -1 means no limit, so both are left out. */
function lowest(limits: readonly number[]): number {
  return Math.min(...limits.filter((limit) => limit > 0))
}
