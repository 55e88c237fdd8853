import assert from 'node:assert/strict'
import type { Disk, DiskFile } from '../../../src/base/host.ts'
import type { LogBranch } from '../../../src/store/replica/database.ts'
import type { ReplicatedFolder } from '../../../src/store/replica/open.ts'
import { sealedListName } from '../../../src/store/replica/sealed-files.ts'
import type { WarmFolders } from '../../../src/store/replica/warm-copies.ts'
import { copiedFolders } from '../../../src/store/replica/watched-disk.ts'
import type { SimDisk } from '../disk.ts'
import type { Process } from '../process.ts'
import type { SimulatedDatabase } from './database.ts'

export class Folder implements ReplicatedFolder {
  marker: string | undefined = undefined
  history: readonly LogBranch[] | undefined = undefined
  acknowledged: number | undefined = undefined
  /** A restore has replaced a store. */
  wasReplaced = false
  /** The files that the last restore has moved aside. They still use their space. */
  kept: readonly string[] = []

  constructor(
    public disk: Disk,
    public storeId: number,
  ) {}

  setMarker(marker: string, history?: readonly LogBranch[]): void {
    if (marker !== this.marker) this.acknowledged = undefined
    this.marker = marker
    this.history = history
  }

  acknowledge(lsn: number): void {
    this.acknowledged = Math.max(lsn, this.acknowledged ?? 0)
  }

  reset(storeId: number, kept: readonly string[], reused: readonly string[]): void {
    const names = storeFiles(this.disk)
    // A stand-in keeps nothing, so this is a whole disk.
    if (kept.length > 0) moveAside(this.disk as SimDisk, kept)
    for (const name of names) if (!reused.includes(name)) this.disk.remove(name)
    this.storeId = storeId
    this.wasReplaced ||= names.length > 0
    this.kept = kept
  }
}

function moveAside(disk: SimDisk, names: readonly string[]): void {
  for (const name of disk.list('replaced')) disk.remove(`replaced/${name}`)
  // `MarkedFolder` syncs these moves. An unsynced rename could be repeated by a power cut, and remove a restored file.
  for (const name of names) disk.put(`replaced/${name.replace('/', '-')}`, disk.contentOf(name)!)
}

export function storeFiles(disk: Disk, prefix = ''): string[] {
  return copiedFolders.flatMap((folder) => disk.list(prefix + folder).map((name) => `${prefix}${folder}/${name}`))
}

/** Whatever files a restore has reused, its result is the copy, byte for byte. */
export function checkRestored(disk: Disk, database: SimulatedDatabase, node: string, holder: string): void {
  const row = database.rows.get(node)
  if (row?.holder !== holder) return
  const names = row.files.map(({ name }) => name).sort()
  assert.equal(new Set(names).size, names.length, `the copy of ${node} keeps deleted files under their names`)
  assert.deepEqual(storeFiles(disk).sort(), names)
  for (const { id, name, size } of row.files) {
    const copied = Buffer.alloc(size)
    for (const { file, position, bytes } of row.chunks) if (file === id) Buffer.from(bytes).copy(copied, position)
    const file = disk.open(name, false)
    const restored = Buffer.alloc(file.size)
    file.readNow(restored, 0)
    file.close()
    assert(restored.equals(copied), `${name} of ${node} differs from the copy`)
  }
}

/** @param nodes all that may have a folder */
export function warmFolders(disk: Disk, process: Process, nodes: readonly string[]): WarmFolders {
  return {
    nodes: () => nodes.filter((node) => storeFiles(standInDisk(disk, node, process)).length > 0),
    prepare(node) {
      const own = standInDisk(disk, node, process)
      for (const name of own.list('')) if (name !== sealedListName) own.remove(name)
      return own
    },
    remove(node) {
      const own = standInDisk(disk, node, process)
      for (const name of [...own.list(''), ...storeFiles(own)]) own.remove(name)
    },
  }
}

/** The folder for a node on the disk of another one. Its calls end only while `process` runs. */
export function standInDisk(disk: Disk, node: string, process: Process): Disk {
  const path = (name: string) => `stand-ins/${node}${name && '/'}${name}`
  const inProcess =
    <Results extends unknown[]>(done: (...results: Results) => void) =>
    (...results: Results) =>
      process.enter(() => done(...results))
  const fileOf = (file: DiskFile): DiskFile => ({
    ...file,
    get size() {
      return file.size
    },
    write: (pieces, position, done) => file.write(pieces, position, inProcess(done)),
    read: (into, position, done) => file.read(into, position, inProcess(done)),
    sync: (done) => file.sync(inProcess(done)),
  })
  return {
    list: (folder) => disk.list(path(folder)),
    makeFolder() {},
    open: (name, create) => fileOf(disk.open(path(name), create)),
    remove: (name) => disk.remove(path(name)),
    rename: (from, to) => disk.rename(path(from), path(to)),
    syncFolder: (folder, done) => disk.syncFolder(path(folder), inProcess(done)),
    freeBytes: () => disk.freeBytes(),
  }
}
