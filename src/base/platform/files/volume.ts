import { type StatsFs, statfsSync } from 'node:fs'

type Statfs = (path: string) => Pick<StatsFs, 'frsize' | 'blocks' | 'bavail'>

/**
 * The size of the file system that has a folder. Linux counts blocks in units of `frsize`. `bsize` is the best size for a transfer,
 * which is 256 times as large in folders that Docker Desktop shares. It blocks, and throws as `node:fs` does.
 */
export function volumeOf(path: string, statfs: Statfs = statfsSync): { freeBytes: number; totalBytes: number } {
  const { frsize, bavail, blocks } = statfs(path)
  return { freeBytes: bavail * frsize, totalBytes: blocks * frsize }
}
