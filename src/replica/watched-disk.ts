import type { Disk, DiskFile } from '../host.ts'
import { indexFolder } from '../store/index/files.ts'
import { frameHead } from '../store/index/frames.ts'
import { logFolder } from '../store/wal/segments.ts'

export const copiedFolders = [logFolder, indexFolder] as const

/** The lsn of the first byte of a log file; undefined for other files. */
export function firstLsnOf(name: string): number | undefined {
  const hex = /^log\/([0-9a-f]{16})\.seg$/.exec(name)?.[1]
  return hex === undefined ? undefined : Number(`0x${hex}`)
}

export class WatchedFile {
  /** In the database; undefined: it has none yet. */
  id: string | undefined = undefined
  /** The database has the bytes before this position, or is getting them. */
  copied = 0

  /** @param size as far as writes have ended */
  constructor(public size: number) {}
}

/** A disk that notes which parts of the store's files have changed. */
export class WatchedDisk implements Disk {
  /** By name. */
  readonly files = new Map<string, WatchedFile>()
  /** Counts changes that do not append: bytes that are read after one may not belong together with earlier ones. */
  rewrites = 0
  changed = (): void => {}

  constructor(readonly local: Disk) {
    for (const name of copiedFolders.flatMap((folder) => local.list(folder).map((own) => `${folder}/${own}`))) {
      const file = local.open(name, false)
      this.files.set(name, new WatchedFile(file.size))
      file.close()
    }
  }

  /** The lsn after the last byte of the log. */
  get logEnd(): number {
    return [...this.files].reduce((end, [name, { size }]) => Math.max(end, (firstLsnOf(name) ?? -size) + size), 0)
  }

  open(name: string, create: boolean): DiskFile {
    const file = this.local.open(name, create)
    if (create && copiedFolders.some((folder) => name.startsWith(`${folder}/`)))
      this.files.set(name, new WatchedFile(0))
    const watched = this.files.get(name)
    return watched ? this.#watch(file, watched) : file
  }

  remove(name: string): void {
    this.local.remove(name)
    if (this.files.delete(name)) this.changed()
  }

  rename(from: string, to: string): void {
    this.local.rename(from, to)
    const watched = this.files.get(from)
    if (watched === undefined) return
    this.files.delete(from)
    this.files.set(to, watched)
    this.changed()
  }

  readonly list: Disk['list'] = (folder) => this.local.list(folder)
  readonly makeFolder: Disk['makeFolder'] = (folder) => this.local.makeFolder(folder)
  readonly syncFolder: Disk['syncFolder'] = (folder, done) => this.local.syncFolder(folder, done)
  readonly freeBytes = (): number => this.local.freeBytes()
  readonly volumeBytes = (): number => this.local.volumeBytes?.() ?? Infinity

  #watch(file: DiskFile, watched: WatchedFile): DiskFile {
    const changedFrom = (position: number, size: number): void => {
      watched.copied = Math.min(watched.copied, position)
      watched.size = size
      this.changed()
    }
    return {
      get size() {
        return file.size
      },
      write: (pieces, position, done) => {
        const end = pieces.reduce((sum, { length }) => sum + length, position)
        // The index overwrites the empty frame at its end. A copy with a part of that is like a store after a crash.
        if (position + frameHead < watched.size) this.rewrites++
        file.write(pieces, position, (fault) => {
          changedFrom(position, fault ? watched.size : Math.max(watched.size, end))
          done(fault)
        })
      },
      truncate: (size) => {
        this.rewrites++
        try {
          file.truncate(size)
        } finally {
          // After an error the file may be shorter all the same. The store does not need the rest.
          changedFrom(size, size)
        }
      },
      sync: (done) => file.sync(done),
      read: (into, position, done) => file.read(into, position, done),
      readNow: (into, position) => file.readNow(into, position),
      close: () => file.close(),
    }
  }
}
