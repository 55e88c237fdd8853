import { closeSync, existsSync, fstatSync, openSync, readFileSync, readSync } from 'node:fs'
import { rmSync, type Stats, statSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Disk } from '../../host.ts'
import { DataFolderError } from './data-folder.ts'
import { createFolder, ifPresent, isSystemError, rename, sync, writeAtomically } from './file-system.ts'
import { NodeDisk } from './node-disk.ts'

/** A file that is read in parts. */
export interface FileBytes {
  readonly size: number
  readonly modifiedMs: number
  /** See `fileVersion`. */
  readonly version: string
  /** Fewer bytes at the end of the file. They are valid until the next read. */
  read(position: number, length: number): Buffer
  close(): void
}

const windowBytes = 65_536

/** Opens a file read-only. Undefined: it does not exist. @throws as `node:fs` does */
export function openFileBytes(path: string): FileBytes | undefined {
  const descriptor = ifPresent(() => openSync(path, 'r'))
  if (descriptor === undefined) return undefined
  const stats = fstatSync(descriptor)
  let buffer = Buffer.allocUnsafe(2 * windowBytes)
  let start = 0
  let end = 0
  return {
    size: stats.size,
    modifiedMs: stats.mtimeMs,
    version: versionOf(stats),
    read(position, length) {
      const to = Math.min(position + length, stats.size)
      if (position < start || to > end) {
        // Aligned, so that reading backwards is as fast as reading forwards.
        start = end = position - (position % windowBytes)
        const wanted = Math.max(to - start, 2 * windowBytes)
        if (wanted > buffer.length) buffer = Buffer.allocUnsafe(wanted)
        for (let count = 1; count > 0 && end < start + wanted; end += count)
          count = readSync(descriptor, buffer, end - start, start + wanted - end, end)
        if (end < to) throw Object.assign(new Error('it was truncated while being read'), { syscall: 'read' })
      }
      return buffer.subarray(position - start, to - start)
    },
    close: () => closeSync(descriptor),
  }
}

/** A text that changes when the file is written. Undefined: the file does not exist or is not accessible. */
export function fileVersion(path: string): string | undefined {
  try {
    return versionOf(statSync(path))
  } catch (error) {
    if (isSystemError(error)) return undefined
    throw error
  }
}

function versionOf({ size, mtimeMs }: Stats): string {
  return `${size} bytes, modified at ${Math.floor(mtimeMs / 1000)}`
}

/**
 * Gives a data directory its first store atomically. The log is written to `import.new/log`, and then renamed. While `import.new`
 * exists without `log`, the directory counts as empty for another import, and cannot be used otherwise.
 */
export class ImportFolder {
  readonly #root: string
  readonly #draft: string
  readonly #mark: string

  constructor(data: string) {
    this.#root = resolve(data)
    this.#draft = join(this.#root, 'import.new')
    this.#mark = join(this.#root, 'imported')
  }

  get hasStore(): boolean {
    return this.#has('log') || (this.#has('index') && !existsSync(this.#draft))
  }

  /** The argument of `commit`; undefined: nothing was imported. */
  importedVersion(): string | undefined {
    return ifPresent(() => readFileSync(this.#mark, 'utf8').trim())
  }

  /**
   * An empty broker would tell each device that its session is gone.
   * @param importsAtStart the caller imports a mosquitto.db, and so repeats that import
   * @throws DataFolderError
   */
  checkFinished(importsAtStart = false): void {
    if (this.hasStore || !existsSync(this.#draft)) return
    if (importsAtStart && !existsSync(join(this.#draft, 'command'))) return
    const advice = `run it again, or remove ${this.#draft} to start without its data`
    throw new DataFolderError('unusable', `an import into ${this.#root} was interrupted; ${advice}`)
  }

  /** The disk for the new store, which must write no index. @param by what runs the import */
  begin(by: 'start' | 'command'): Disk {
    createFolder(this.#draft)
    writeFileSync(join(this.#draft, by), '')
    return new NodeDisk(this.#draft)
  }

  /** Call it after the new store is closed. */
  commit(version: string): void {
    writeAtomically(this.#mark, `${version}\n`, true)
    rename(join(this.#draft, 'log'), join(this.#root, 'log'))
    sync(this.#root)
    rmSync(this.#draft, { recursive: true })
  }

  /** Removes the store, and what an interrupted import has left. */
  clear(): void {
    if (this.#has('log')) {
      createFolder(this.#draft)
      rename(join(this.#root, 'log'), join(this.#draft, 'log'))
      sync(this.#root)
    }
    for (const path of [join(this.#root, 'index'), this.#mark, this.#draft])
      rmSync(path, { recursive: true, force: true })
  }

  #has(name: string): boolean {
    return existsSync(join(this.#root, name))
  }
}
