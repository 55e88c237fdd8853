import type { Disk, DiskError, DiskFile } from '../../base/host.ts'
import { checksum } from '../../base/platform/files/checksum.ts'
import { attempt } from '../../base/util/attempt.ts'
import { MiB } from '../../base/util/units.ts'
import { ReplicaError } from './database.ts'
import { call, type Procedure, run } from './procedure.ts'

const blockBytes = MiB

/** The checksums of a file, one for each block, so that a part can be checked without reading the rest. */
export class BlockSums {
  constructor(
    public size = 0,
    readonly sums: number[] = [],
  ) {}

  /** The blocks with a byte in [from, to). */
  blocksOf(from: number, to: number): number[] {
    const first = Math.floor(from / blockBytes)
    return Array.from({ length: Math.ceil(Math.min(to, this.size) / blockBytes) - first }, (_, at) => first + at)
  }

  /** Writes consecutive pieces. @throws DiskError, ReplicaError */
  *write(file: DiskFile, pieces: readonly Uint8Array[], position: number): Procedure<void> {
    if (position === this.size) {
      yield* call((done) => file.write(pieces, position, done))
      for (const piece of pieces) this.#append(piece)
      return
    }
    const end = pieces.reduce((sum, { length }) => sum + length, position)
    const from = Math.min(position, this.size)
    yield* this.#expectIntact(file, from, end)
    yield* call((done) => file.write(pieces, position, done))
    this.size = Math.max(this.size, end)
    yield* this.#renew(file, from, end)
  }

  /** Leaves a shorter file as it is. @throws DiskError, ReplicaError */
  *truncate(file: DiskFile, size: number): Procedure<void> {
    if (size >= this.size) return
    yield* this.#expectIntact(file, size, size)
    file.truncate(size)
    this.size = size
    this.sums.length = Math.ceil(size / blockBytes)
    yield* this.#renew(file, size, size)
  }

  /** False also if a block cannot be read. */
  *matches(file: DiskFile, blocks = this.blocksOf(0, this.size)): Procedure<boolean> {
    const buffer = this.#buffer()
    try {
      for (const block of blocks) if ((yield* this.#read(file, block, buffer)) !== this.sums[block]) return false
      return true
    } catch {
      return false
    }
  }

  /** As `matches`, but blocks. */
  matchesNow(file: DiskFile, blocks: readonly number[]): boolean {
    return blocks.every((block) => {
      const into = this.#buffer().subarray(0, this.size - block * blockBytes)
      return attempt(() => checksum(into, 0, file.readNow(into, block * blockBytes), 0)) === this.sums[block]
    })
  }

  /** New checksums of these blocks would hide damage in the bytes that stay. */
  *#expectIntact(file: DiskFile, from: number, to: number): Procedure<void> {
    if (!(yield* this.matches(file, this.blocksOf(from, to))))
      throw new ReplicaError('a file from the replica was corrupted on this disk')
  }

  *#renew(file: DiskFile, from: number, to: number): Procedure<void> {
    const buffer = this.#buffer()
    for (const block of this.blocksOf(from, to)) this.sums[block] = yield* this.#read(file, block, buffer)
  }

  #append(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length;) {
      const block = Math.floor(this.size / blockBytes)
      const count = Math.min(bytes.length - at, (block + 1) * blockBytes - this.size)
      this.sums[block] = checksum(bytes, at, at + count, this.sums[block] ?? 0)
      this.size += count
      at += count
    }
  }

  #buffer(): Buffer {
    return Buffer.allocUnsafe(Math.min(blockBytes, this.size))
  }

  *#read(file: DiskFile, block: number, buffer: Buffer): Procedure<number> {
    const into = buffer.subarray(0, this.size - block * blockBytes)
    return checksum(into, 0, yield* call<number>((done) => file.read(into, block * blockBytes, done)), 0)
  }
}

/**
 * A disk that checks each block of some files when it is first read.
 * @param files by name. They must not be changed
 * @param damaged is called before the read fails with the error that it returns
 */
export function checkedDisk(
  disk: Disk,
  files: ReadonlyMap<string, BlockSums>,
  damaged: (name: string) => DiskError,
): Disk {
  const intact = new Map([...files.keys()].map((name) => [name, new Set<number>()]))
  const checked = (name: string, file: DiskFile): DiskFile =>
    files.has(name) ? checkedFile(file, files.get(name)!, intact.get(name)!, () => damaged(name)) : file
  const open: Disk['open'] = (name, create) => {
    try {
      return checked(name, disk.open(name, create))
    } catch (error) {
      throw intact.has(name) && (error as DiskError).code === 'ENOENT' ? damaged(name) : error
    }
  }
  return {
    open,
    maxOpenFiles: disk.maxOpenFiles,
    ...(disk.withSpareFile && {
      withSpareFile: (name, read) => disk.withSpareFile!(name, (file) => read(checked(name, file))),
    }),
    remove: (name) => {
      disk.remove(name)
      intact.delete(name)
    },
    list: (folder) => disk.list(folder),
    makeFolder: (folder) => disk.makeFolder(folder),
    rename: (from, to) => disk.rename(from, to),
    syncFolder: (folder, done) => disk.syncFolder(folder, done),
    freeBytes: () => disk.freeBytes(),
    volumeBytes: () => disk.volumeBytes?.() ?? Infinity,
  }
}

function checkedFile(file: DiskFile, sums: BlockSums, intact: Set<number>, damaged: () => DiskError): DiskFile {
  const unchecked = ({ length }: Uint8Array, position: number): number[] =>
    sums.blocksOf(position, position + length).filter((block) => !intact.has(block))
  const errorOf = (blocks: readonly number[], matches: boolean): DiskError | undefined => {
    if (!matches) return damaged()
    for (const block of blocks) intact.add(block)
    return undefined
  }
  function* read(into: Uint8Array, position: number): Procedure<number> {
    const blocks = unchecked(into, position)
    const error = blocks.length > 0 ? errorOf(blocks, yield* sums.matches(file, blocks)) : undefined
    // Also after damage, so that the broker has stopped when the reader learns of it.
    const count = yield* call<number>((done) => file.read(into, position, done))
    if (error) throw error
    return count
  }
  return {
    size: file.size,
    read: (into, position, done) => run(read(into, position), (error, count = 0) => done(error, count)),
    readNow: (into, position) => {
      const blocks = unchecked(into, position)
      const error = errorOf(blocks, sums.matchesNow(file, blocks))
      if (error) throw error
      return file.readNow(into, position)
    },
    write: (pieces, position, done) => file.write(pieces, position, done),
    truncate: (size) => file.truncate(size),
    sync: (done) => file.sync(done),
    close: (blocks) => file.close(blocks),
  }
}
