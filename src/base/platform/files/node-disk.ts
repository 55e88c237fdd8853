import { randomUUID } from 'node:crypto'
import {
  close,
  closeSync,
  fdatasync,
  fdatasyncSync,
  fstatSync,
  fsync,
  ftruncateSync,
  mkdirSync,
  open,
  openSync,
  read,
  readdirSync,
  readSync,
  unlinkSync,
  writev,
} from 'node:fs'
import { join } from 'node:path'
import type { Disk, DiskError, DiskFile } from '../../host.ts'
import { attempt } from '../../util/attempt.ts'
import { countStoreFile, reserveDescriptor, reservedStoreFiles, withSpareDescriptor } from '../process/descriptors.ts'
import { maxFiles } from '../process/process.ts'
import { folderSyncFlags, ifPresent, isWindows, lacksFolderSync, openFile, rename } from './file-system.ts'
import { isSystemEntry } from './system-entries.ts'
import { volumeOf } from './volume.ts'

/** For systems that report no limit of open files, or one that they do not grant. */
const mostOpenFiles = process.platform === 'linux' ? Infinity : 2048
const retryMs = 100

/** A folder of the file system. New files and folders are accessible only to their owner. */
export class NodeDisk implements Disk {
  readonly #root: string
  readonly #mode: 'r' | 'r+'

  /**
   * @param root an existing folder
   * @param mode for existing files; with 'r' their writes fail
   */
  constructor(root: string, mode: 'r' | 'r+' = 'r+') {
    this.#root = root
    this.#mode = mode
    reserveDescriptor()
  }

  get maxOpenFiles(): number {
    return Math.max(reservedStoreFiles, Math.min(Math.floor(maxFiles() / 4), mostOpenFiles))
  }

  list(folder: string): string[] {
    const entries = ifPresent(() => readdirSync(join(this.#root, folder), { withFileTypes: true })) ?? []
    return entries.flatMap((entry) => (entry.isFile() && !isSystemEntry(entry.name) ? [entry.name] : [])).sort()
  }

  makeFolder(folder: string): void {
    mkdirSync(join(this.#root, folder), { recursive: true, mode: 0o700 })
  }

  open(name: string, create: boolean): DiskFile {
    const descriptor = openSync(join(this.#root, name), create ? 'wx+' : this.#mode, 0o600)
    try {
      const file = new NodeFile(descriptor, fstatSync(descriptor).size)
      countStoreFile(1)
      return file
    } catch (error) {
      closeSync(descriptor)
      throw error
    }
  }

  withSpareFile<T>(name: string, read: (file: DiskFile) => T): T {
    return withSpareDescriptor(() => {
      using file = openFile(join(this.#root, name))
      return read(new NodeFile(file.descriptor, fstatSync(file.descriptor).size))
    })
  }

  remove(name: string): void {
    if (!isWindows()) return unlinkSync(join(this.#root, name))
    // Windows keeps the name of a deleted file, which cannot be opened or used again, until its last descriptor is closed. So the
    // file is first moved to the folder of the lock, which each start empties.
    const removed = join(this.#root, 'lock', `${randomUUID()}.removed`)
    this.makeFolder('lock')
    rename(join(this.#root, name), removed)
    attempt(() => unlinkSync(removed))
  }

  rename(from: string, to: string): void {
    rename(join(this.#root, from), join(this.#root, to))
  }

  syncFolder(folder: string, done: (error: DiskError | undefined) => void): void {
    const end = (error: NodeJS.ErrnoException | null): void =>
      done(error && !lacksFolderSync(error) ? error : undefined)
    open(join(this.#root, folder), folderSyncFlags(), (error, descriptor) => {
      // The store would take an error for a failed sync, and stop.
      if (error?.code === 'EMFILE' || error?.code === 'ENFILE')
        return void setTimeout(() => this.syncFolder(folder, done), retryMs)
      if (error) return end(error)
      fsync(descriptor, (error) => close(descriptor, (closing) => end(error ?? closing ?? null)))
    })
  }

  freeBytes(): number {
    return volumeOf(this.#root).freeBytes
  }

  volumeBytes(): number {
    return volumeOf(this.#root).totalBytes
  }
}

class NodeFile implements DiskFile {
  size: number
  readonly #descriptor: number
  /** System calls in progress. */
  #pending = 0
  #closed = false

  constructor(descriptor: number, size: number) {
    this.#descriptor = descriptor
    this.size = size
  }

  write(pieces: readonly Uint8Array[], position: number, done: (error: DiskError | undefined) => void): void {
    this.#begin()
    let left = pieces
    const next = () => writev(this.#descriptor, left, position, wrote)
    // The system may write only a part: on an almost full disk, and above 2 GiB.
    const wrote = (error: NodeJS.ErrnoException | null, count: number) => {
      if (!error) {
        position += count
        this.size = Math.max(this.size, position)
        left = remaining(left, count)
        if (left.length > 0 && count > 0) return next()
      }
      this.#end()
      done(error ?? (left.length > 0 ? zeroWriteFault() : undefined))
    }
    next()
  }

  sync(done: (error: DiskError | undefined) => void): void {
    this.#begin()
    fdatasync(this.#descriptor, (error) => {
      this.#end()
      done(error ?? undefined)
    })
  }

  read(into: Uint8Array, position: number, done: (error: DiskError | undefined, count: number) => void): void {
    this.#begin()
    let from = 0
    const next = () => read(this.#descriptor, into, from, into.length - from, position + from, got)
    const got = (error: NodeJS.ErrnoException | null, count: number) => {
      if (!error) {
        from += count
        if (from < into.length && count > 0) return next()
      }
      this.#end()
      done(error ?? undefined, from)
    }
    next()
  }

  readNow(into: Uint8Array, position: number): number {
    this.#assertOpen()
    let from = 0
    while (from < into.length) {
      const count = readSync(this.#descriptor, into, from, into.length - from, position + from)
      if (count === 0) break
      from += count
    }
    return from
  }

  truncate(size: number): void {
    this.#assertOpen()
    ftruncateSync(this.#descriptor, size)
    fdatasyncSync(this.#descriptor)
    this.size = size
  }

  close(blocks = false): void {
    if (this.#closed) return
    this.#closed = true
    if (this.#pending === 0) this.#close(blocks)
  }

  #begin(): void {
    this.#assertOpen()
    this.#pending++
  }

  // Closes after the last call, because the system reuses the descriptor's number: a late call would write to another file.
  #end(): void {
    if (--this.#pending === 0 && this.#closed) this.#close()
  }

  // Asynchronous by default: closing a removed file frees its pages, which takes 10 ms for a log segment.
  #close(blocks = false): void {
    countStoreFile(-1)
    if (blocks) attempt(() => closeSync(this.#descriptor))
    else close(this.#descriptor, () => undefined)
  }

  #assertOpen(): void {
    if (this.#closed) throw new Error('the file is closed')
  }
}

/** `pieces` without their first `count` bytes. */
function remaining(pieces: readonly Uint8Array[], count: number): readonly Uint8Array[] {
  let whole = 0
  while (whole < pieces.length && pieces[whole]!.length <= count) count -= pieces[whole++]!.length
  if (whole === pieces.length) return []
  return [pieces[whole]!.subarray(count), ...pieces.slice(whole + 1)]
}

function zeroWriteFault(): DiskError {
  return Object.assign(new Error('the system wrote no bytes'), { code: 'EIO' })
}
