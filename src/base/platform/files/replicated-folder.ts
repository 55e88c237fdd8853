import { existsSync, linkSync, readFileSync, rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import type { Disk } from '../../host.ts'
import { attempt, parseJson } from '../../util/attempt.ts'
import { markerOf } from '../older-formats/replica-files.ts'
import { type DataFolder, writeIdentity } from './data-folder.ts'
import { createFolder, ifPresent, namesIn, rename, sync, writeAtomically } from './file-system.ts'
import { NodeDisk } from './node-disk.ts'
import { PositionFile } from './position-file.ts'

const markerName = 'replica-id'
/** Not in the file of the marker, which earlier versions read. Both are valid only for the marker that they contain. */
const historyName = 'replica-history'
const acknowledgedName = 'replica-acknowledged'
const storeEntries = ['log', 'index']

/** The content of the file `replica-history`. */
interface StoredHistory<Entry> {
  readonly mark: string
  readonly history: readonly Entry[]
}

/** A data directory as replication needs it; see `ReplicatedFolder`. */
export class MarkedFolder<Entry> {
  readonly disk: Disk
  storeId: number
  marker: string | undefined
  history: readonly Entry[] | undefined
  #acknowledged: PositionFile
  readonly #root: string

  constructor(root: string, { disk, storeId }: DataFolder) {
    const file = join(root, markerName)
    this.#root = root
    this.disk = disk
    this.storeId = storeId
    this.marker = existsSync(file) ? readFileSync(file, 'utf8').trim() : undefined
    this.history = this.#readHistory()
    this.#acknowledged = this.#positionFile()
  }

  get acknowledged(): number | undefined {
    return this.#acknowledged.position
  }

  acknowledge(lsn: number): void {
    this.#acknowledged.raise(lsn)
  }

  setMarker(marker: string, history?: readonly Entry[]): void {
    if (history && history !== this.history) {
      const stored: StoredHistory<Entry> = { mark: marker, history }
      this.#replace(historyName, JSON.stringify(stored))
    }
    this.history = history
    if (marker === this.marker) return
    this.#replace(markerName, marker)
    this.marker = marker
    this.#acknowledged = this.#positionFile()
  }

  close(): Promise<void> {
    return this.#acknowledged.close()
  }

  reset(storeId: number, kept: readonly string[], reused: readonly string[]): void {
    const root = this.#root
    if (kept.length > 0) this.#moveTo(join(root, 'replaced'), kept, new Set(reused))
    // The folders are new ones, because `DataFolder.filesId` must show that the store was restored.
    for (const folder of storeEntries) {
      const old = join(root, `${folder}.old`)
      removeFolder(old)
      ifPresent(() => rename(join(root, folder), old))
      for (const name of reused.filter((one) => one.startsWith(`${folder}/`))) {
        createFolder(join(root, folder))
        ifPresent(() => rename(join(old, basename(name)), join(root, name)))
      }
      removeFolder(old)
    }
    writeIdentity(root, storeId)
    this.storeId = storeId
  }

  #positionFile(): PositionFile {
    return new PositionFile(join(this.#root, acknowledgedName), this.marker ?? '')
  }

  #readHistory(): readonly Entry[] | undefined {
    const text = ifPresent(() => readFileSync(join(this.#root, historyName), 'utf8')) ?? ''
    const stored = parseJson(text) as StoredHistory<Entry> | undefined
    return markerOf(stored) === this.marker ? stored?.history : undefined
  }

  #replace(name: string, line: string): void {
    writeAtomically(join(this.#root, name), `${line}\n`, true)
    sync(this.#root)
  }

  /** With all files, the result is a data directory of its own. It replaces the one of an earlier time. */
  #moveTo(aside: string, names: readonly string[], reused: ReadonlySet<string>): void {
    removeFolder(aside)
    for (const folder of storeEntries) createFolder(join(aside, folder))
    for (const name of names) {
      const [from, to] = [join(this.#root, name), join(aside, name)]
      // On a file system without hard links, the restore fetches the file again.
      if (reused.has(name)) attempt(() => linkSync(from, to))
      if (!existsSync(to)) rename(from, to)
    }
    for (const folder of storeEntries) sync(join(aside, folder))
    writeIdentity(aside, this.storeId)
  }
}

/** Contains the data directories of stand-ins and warm copies. Their content is in the replica, so they can be removed. */
export function standInFolder(data: string, node = ''): string {
  return join(data, 'stand-ins', node && `node-${encodeURIComponent(node)}`)
}

/** The folders in `standInFolder`; see `WarmFolders`. */
export class StandInFolders {
  readonly #data: string
  readonly #keptNames: readonly string[]

  /** @param listName a file that belongs to a warm copy, besides those of the store */
  constructor(data: string, listName: string) {
    this.#data = data
    this.#keptNames = [...storeEntries, listName]
  }

  nodes(): string[] {
    const names = namesIn(standInFolder(this.#data)).filter((name) => /^node-./.test(name))
    return names.flatMap((name) => attempt(() => decodeURIComponent(name.slice('node-'.length))) ?? [])
  }

  prepare(node: string): Disk {
    const root = standInFolder(this.#data, node)
    createFolder(root)
    for (const name of namesIn(root)) if (!this.#keptNames.includes(name)) removeFolder(join(root, name))
    // A restore sets the id.
    writeIdentity(root, 0)
    return new NodeDisk(root)
  }

  remove(node: string): void {
    removeFolder(standInFolder(this.#data, node))
  }
}

/** Moves the folder of a stand-in to where no start removes it. @returns its new path */
export function keepStandInFolder(data: string, node: string): string {
  const kept = join(data, `diverged-${encodeURIComponent(node)}-${Date.now()}`)
  rename(standInFolder(data, node), kept)
  sync(data)
  return kept
}

export function removeFolder(path: string): void {
  rmSync(path, { recursive: true, force: true })
}
