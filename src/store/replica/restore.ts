import type { Disk, DiskError, DiskFile } from '../../base/host.ts'
import { attempt } from '../../base/util/attempt.ts'
import { MiB } from '../../base/util/units.ts'
import { BlockSums, checkedDisk } from './block-sums.ts'
import { bytesOf, type Chunk, type Copy, type CopyFile, type LogBranch, ReplicaError } from './database.ts'
import { sharedLogEnd } from './history.ts'
import { call, type Procedure } from './procedure.ts'
import { type SealedList, sealedOf } from './sealed-files.ts'
import { copiedFolders, WatchedDisk } from './watched-disk.ts'

/** See `ReplicaDatabase.chunks`. */
export type ReadChunks = (file: string, after: number) => Procedure<readonly (Chunk & { readonly commit: number })[]>

interface RestoredFile {
  readonly id: string
  readonly content: BlockSums
  /** The commit of its last chunk. */
  after: number
  /** It has no gap before this position. */
  filled: number
  /** `unconfirmed`: it is sealed unless the database has lost commits while its chunks were read. */
  state: 'open' | 'unconfirmed' | 'sealed'
}

/** `follow` ends after about this much, because a new claim discards what it has fetched since the last `compare`. */
export const roundBytes = 256 * MiB

/**
 * The files of a copy on a disk, for a restore, a warm copy and a returning node. It fetches only what the disk lacks.
 *
 *   compare ─▶ follow ─▶ compare ─▶ follow … ─▶ the caller claims the copy ─▶ complete
 *
 * A database that has lost commits gives their numbers to others, but only after a new claim. So an open file is continued
 * only within one claim. A sealed file (see sealed-files.ts) stays as long as the history of the copy contains it.
 */
export class RestoredFiles {
  readonly disk: Disk
  /** A store has read a damaged file. The next `complete` checks all files. */
  isDamaged = false
  /** By name. */
  readonly #files = new Map<string, RestoredFile>()
  #history: readonly LogBranch[] = []
  #claim = ''
  /** The highest commit that was seen under that claim. */
  #commit = 0

  constructor(disk: Disk) {
    this.disk = disk
  }

  get names(): string[] {
    return [...this.#files.keys()]
  }

  get bytes(): number {
    return bytesOf([...this.#files.values()].map(({ content }) => content))
  }

  get sealed(): SealedList {
    const files = [...this.#files].flatMap(([name, { id, state, content }]) =>
      state === 'sealed' ? [{ id, name, size: content.size, sums: content.sums }] : [],
    )
    return { history: this.#history, files }
  }

  /** Adds files that the disk has already. */
  adopt({ history, files }: SealedList): void {
    this.#history = history
    for (const { id, name, size, sums } of files)
      this.#files.set(name, { id, content: new BlockSums(size, sums), after: 0, filled: size, state: 'sealed' })
  }

  /** Forgets missing files, and removes those that are unknown or have another size. @throws DiskError */
  scan(): void {
    const found = new WatchedDisk(this.disk).files
    for (const name of new Set([...found.keys(), ...this.names]))
      if (found.get(name)?.size !== this.#files.get(name)?.content.size) this.remove(name)
  }

  /** @param blocks the space is free afterwards. Otherwise closing the file frees it in the background */
  remove(name: string, blocks = false): void {
    this.#files.delete(name)
    const file = blocks ? undefined : attempt(() => this.disk.open(name, false))
    attempt(() => this.disk.remove(name))
    file?.close()
  }

  /** Removes the files that may not be those of the copy, which was read after the last `follow`. */
  compare(copy: Copy): void {
    const { epoch, holder, commit, history = [] } = copy
    const branch = history.at(-1)
    // A database that has lost a claim repeats its epoch. Release 0.6 counts no claims, but measures `aheadMs` at each.
    const claim = [epoch, holder, branch?.id, branch?.claims ?? branch?.aheadMs].join()
    const continues = claim === this.#claim && commit >= this.#commit
    const own = { folder: '', history: this.#history, logEnd: Infinity, acknowledged: undefined }
    const shared = new Set(sealedOf(copy.files, continues ? Infinity : sharedLogEnd(copy, own)))
    const byName = new Map(copy.files.map((listed) => [listed.name, listed]))
    for (const [name, file] of this.#files) {
      const listed = byName.get(name)
      if (continues && file.state === 'unconfirmed') file.state = 'sealed'
      const isSame =
        listed?.id === file.id &&
        (file.state === 'sealed' ? shared.has(listed) && listed.size === file.content.size : continues)
      if (!isSame) this.remove(name)
    }
    this.#claim = claim
    this.#commit = commit
    this.#history = history
  }

  /** What the disk lacks of these files of the compared copy. */
  missingBytes(files: readonly CopyFile[]): number {
    return files.reduce((sum, { name, size }) => sum + Math.max(0, size - (this.#files.get(name)?.filled ?? 0)), 0)
  }

  /** Fetches files of the compared copy, which another process may be writing. @throws ReplicaError, DiskError */
  *follow(copy: Copy, read: ReadChunks, files = copy.files): Procedure<void> {
    const sealed = new Set(sealedOf(copy.files, copy.synced))
    let bytes = 0
    for (const listed of files) {
      const missing = this.missingBytes([listed])
      const seals = sealed.has(listed)
      if (this.#files.get(listed.name)?.state === 'sealed' || (missing === 0 && !seals)) continue
      if ((yield* this.#fetch(listed, copy.commit, read)) && seals) yield* this.#finish(listed, true)
      bytes += missing
      if (bytes >= roundBytes) return
    }
  }

  /** Makes the files equal to the copy, and syncs them. The open ones then belong to the store. @throws ReplicaError, DiskError */
  *complete(copy: Copy, read: ReadChunks): Procedure<void> {
    this.compare(copy)
    this.scan()
    // Recovery would take damage in an open file for the result of a crash.
    for (const [name, { state }] of this.#files) if (state !== 'sealed' || this.isDamaged) yield* this.verify(name)
    this.isDamaged = false
    const sealed = new Set(sealedOf(copy.files, copy.synced))
    for (const listed of copy.files) {
      const { name } = listed
      if (this.#files.get(name)?.state === 'sealed') continue
      if (!(yield* this.#fetch(listed, Infinity, read))) {
        const filled = this.#files.get(name)?.filled ?? 0
        this.remove(name)
        throw new ReplicaError(`the replica is missing part of ${name}, at byte ${filled}`)
      }
      yield* this.#finish(listed, sealed.has(listed))
    }
    for (const folder of copiedFolders) this.disk.makeFolder(folder)
    for (const folder of [...copiedFolders, '']) yield* call((done) => this.disk.syncFolder(folder, done))
    for (const [name, file] of this.#files)
      if (file.state === 'open') this.#files.delete(name)
      else file.state = 'sealed'
  }

  /** Reads a file. False: it was damaged, and is removed. @throws DiskError */
  *verify(name: string): Procedure<boolean> {
    const content = this.#files.get(name)?.content
    if (content === undefined || (yield* this.#withFile(name, (file) => content.matches(file)))) return true
    this.remove(name)
    return false
  }

  /** The completed disk for a store. It checks the sealed files as they are read, because `complete` has no time for that. */
  checked(disk: Disk, damaged: (error: DiskError) => void): Disk {
    return checkedDisk(disk, new Map([...this.#files].map(([name, { content }]) => [name, content])), (name) => {
      const error = new ReplicaError(`${name} in the warm copy is corrupt, and will be fetched again`)
      this.isDamaged = true
      damaged(error)
      return error
    })
  }

  /** Applies the chunks up to the commit `last` at least. False: the file is not complete, or was removed meanwhile. */
  *#fetch({ id, name, size }: CopyFile, last: number, read: ReadChunks): Procedure<boolean> {
    const restored = this.#files.get(name) ?? this.#create(id, name)
    while (restored.after < last) {
      const chunks = yield* read(id, restored.after)
      if (chunks.length === 0 || !this.#files.has(name)) break
      yield* this.#withFile(name, (file) => writeChunks(restored, file, chunks))
      restored.after = chunks.at(-1)!.commit
      this.#commit = Math.max(this.#commit, restored.after)
    }
    return this.#files.has(name) && restored.filled >= size
  }

  #create(id: string, name: string): RestoredFile {
    if (!/^(log|index)\/\w[\w.]*$/.test(name))
      throw new ReplicaError(
        `the replica has a file ${JSON.stringify(name)}, which does not belong in a data directory`,
      )
    for (const folder of copiedFolders) this.disk.makeFolder(folder)
    this.disk.open(name, true).close()
    const file: RestoredFile = { id, content: new BlockSums(), after: 0, filled: 0, state: 'open' }
    this.#files.set(name, file)
    return file
  }

  /** Cuts a file at its size, and syncs it. */
  *#finish({ name, size }: CopyFile, seals: boolean): Procedure<void> {
    const restored = this.#files.get(name)!
    yield* this.#withFile(name, function* (file) {
      yield* restored.content.truncate(file, size)
      yield* call((done) => file.sync(done))
    })
    restored.filled = size
    if (seals) restored.state = 'unconfirmed'
  }

  /** After an error the content of the file is not known, so it is removed. */
  *#withFile<T>(name: string, use: (file: DiskFile) => Procedure<T>): Procedure<T> {
    const file = this.disk.open(name, false)
    try {
      return yield* use(file)
    } catch (error) {
      this.remove(name)
      throw error
    } finally {
      file.close()
    }
  }
}

function* writeChunks(restored: RestoredFile, file: DiskFile, chunks: readonly Chunk[]): Procedure<void> {
  for (const { position, end, pieces } of joined(chunks)) {
    yield* restored.content.write(file, pieces, position)
    if (position <= restored.filled) restored.filled = Math.max(restored.filled, end)
  }
}

/** Consecutive chunks are written together. */
function joined(chunks: readonly Chunk[]): { position: number; end: number; pieces: Uint8Array[] }[] {
  const writes: ReturnType<typeof joined> = []
  for (const { position, bytes } of chunks) {
    if (writes.at(-1)?.end !== position) writes.push({ position, end: position, pieces: [] })
    const write = writes.at(-1)!
    write.pieces.push(bytes)
    write.end += bytes.length
  }
  return writes
}
