import { execFileSync } from 'node:child_process'
import { statfsSync } from 'node:fs'
import { attempt } from '../../util/attempt.ts'

type BlockCounts = Readonly<Record<'bsize' | 'blocks' | 'bavail', number>> & { readonly frsize?: number }

/**
 * The size of the file system that has a folder. Linux counts blocks in units of `frsize`. `bsize` is the best size for a transfer,
 * which is 256 times as large in folders that Docker Desktop shares. Methods block, and throw as `node:fs` does.
 */
export class Volume {
  readonly #path: string
  readonly #statfs: (path: string) => BlockCounts
  #blockBytes: number | undefined

  constructor(path: string, statfs: (path: string) => BlockCounts = statfsSync) {
    this.#path = path
    this.#statfs = statfs
  }

  freeBytes(): number {
    return this.#bytes('bavail')
  }

  totalBytes(): number {
    return this.#bytes('blocks')
  }

  #bytes(count: 'bavail' | 'blocks'): number {
    const counts = this.#statfs(this.#path)
    this.#blockBytes ??= counts.frsize || this.#askSystem(counts) || counts.bsize
    return counts[count] * this.#blockBytes
  }

  /** For a Node.js that does not report `frsize`. The usual file systems have 4 KiB for both sizes, and need no further process. */
  #askSystem({ bsize }: BlockCounts): number | undefined {
    if (process.platform !== 'linux' || bsize <= 4096) return undefined
    const args = ['-f', '-c', '%S', '--', this.#path]
    return attempt(() => Number(execFileSync('stat', args, { encoding: 'utf8', stdio: 'pipe', timeout: 5000 })))
  }
}
