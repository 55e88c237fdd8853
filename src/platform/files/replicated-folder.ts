import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Disk } from '../../host.ts'
import { type DataFolder, writeIdentity } from './data-folder.ts'
import { createFolder, sync } from './file-system.ts'

const markName = 'replica-id'
const storeEntries = ['log', 'index']

/** A data folder as replication needs it; see `ReplicatedFolder`. */
export class MarkedFolder {
  readonly disk: Disk
  storeId: number
  mark: string | undefined
  readonly #root: string

  constructor(root: string, { disk, storeId }: DataFolder) {
    const file = join(root, markName)
    this.#root = root
    this.disk = disk
    this.storeId = storeId
    this.mark = existsSync(file) ? readFileSync(file, 'utf8').trim() : undefined
  }

  setMark(mark: string): void {
    if (mark === this.mark) return
    const file = join(this.#root, markName)
    writeFileSync(`${file}.new`, `${mark}\n`, { mode: 0o600, flush: true })
    renameSync(`${file}.new`, file)
    sync(this.#root)
    this.mark = mark
  }

  reset(storeId: number, keeps: boolean): void {
    const root = this.#root
    if (keeps) this.#moveTo(join(root, 'replaced'))
    for (const name of storeEntries) removeFolder(join(root, name))
    writeIdentity(root, storeId)
    this.storeId = storeId
  }

  /** The result is a data folder of its own. It replaces the one of an earlier time. */
  #moveTo(aside: string): void {
    removeFolder(aside)
    createFolder(aside)
    for (const name of storeEntries)
      if (existsSync(join(this.#root, name))) renameSync(join(this.#root, name), join(aside, name))
    writeIdentity(aside, this.storeId)
  }
}

/** Contains the data folders of stand-ins. Their content is in the replica, so they can be removed. */
export function standInFolder(data: string, node = ''): string {
  return join(data, 'stand-ins', node && `node-${encodeURIComponent(node)}`)
}

export function removeFolder(path: string): void {
  rmSync(path, { recursive: true, force: true })
}
