import type { Disk, Host } from '../../base/host.ts'
import { attempt } from '../../base/util/attempt.ts'
import { MiB } from '../../base/util/units.ts'
import type { Copy, CopyFile, Done, ReplicaDatabase } from './database.ts'
import { call, type Procedure, run } from './procedure.ts'
import { type ReadChunks, RestoredFiles, roundBytes } from './restore.ts'
import { readSealedList, writeSealedList } from './sealed-files.ts'
import { firstLsnOf, logEndOf } from './watched-disk.ts'

export interface WarmCopyParts {
  readonly host: Host
  readonly database: Pick<ReplicaDatabase, 'read' | 'chunks'>
  /** The disk can spare this many further bytes. */
  readonly hasRoom: (bytes: number) => boolean
}

/** While the log grows faster, its end is not fetched: the next checkpoint usually deletes it. */
const busy = { bytesPerMs: (2 * MiB) / 1000, endBytes: 80 * MiB }
/** All files are read again after a start and then at long intervals, one at a time. */
const verifyMs = { file: 5000, all: 6 * 3_600_000 }
const interrupted = new Error('the warm copy is needed')

/** The files of another node's copy, which follow it while that node writes. */
export class WarmCopy {
  readonly files: RestoredFiles
  /** A takeover would fetch only the newest part. */
  isReady = false
  readonly #node: string
  readonly #parts: WarmCopyParts
  /** Undefined: no update runs. Otherwise those who have interrupted it. */
  #waiting: (() => void)[] | undefined = undefined
  /** Ends the wait for the database. */
  #answer: Done<never> | undefined = undefined
  #last = { logEnd: Infinity, atMs: 0 }
  #savedIds = ''
  #unverified: string[] = []
  #verifyAtMs = -Infinity
  #fault: string | undefined = undefined

  /** @throws DiskError */
  constructor(node: string, disk: Disk, parts: WarmCopyParts) {
    this.#node = node
    this.#parts = parts
    this.files = new RestoredFiles(disk)
    const saved = readSealedList(disk)
    if (saved) this.files.adopt(saved)
    this.files.scan()
  }

  /** Fetches what is new, unless that is being done. */
  update(): void {
    if (this.#waiting) return
    const waiting: (() => void)[] = (this.#waiting = [])
    run(this.#update(), (error) => {
      if (error && error !== interrupted) this.#failed(error.message)
      else this.#fault = undefined
      this.#waiting = undefined
      for (const then of waiting) then()
    })
  }

  /** Calls `then` when the files are not in use, possibly at once. It does not wait for the database. */
  interrupt(then: () => void): void {
    if (this.#waiting === undefined) return then()
    this.#waiting.push(then)
    this.#answer?.(interrupted)
  }

  *#update(): Procedure<void> {
    const { database, hasRoom } = this.#parts
    const { files } = this
    const read: ReadChunks = (file, after) => this.#ask((done) => database.chunks(this.#node, file, after, done))
    for (let hasMore = true; hasMore;) {
      const copy = yield* this.#ask<Copy | undefined>((done) => database.read(this.#node, done))
      if (copy === undefined) return void (this.isReady = false)
      files.compare(copy)
      if (!hasRoom(files.missingBytes(copy.files))) return void (this.isReady = false)
      yield* this.#save()
      yield* this.#verifyNext()
      const wanted = this.#wanted(copy)
      const before = files.missingBytes(wanted)
      this.isReady &&= before < roundBytes
      yield* files.follow(copy, read, wanted)
      const missing = files.missingBytes(wanted)
      this.isReady = missing === 0 && copy.isCurrent
      hasMore = before - missing >= roundBytes
    }
  }

  #wanted({ files }: Copy): readonly CopyFile[] {
    const last = this.#last
    const { logEnd, atMs } = (this.#last = { logEnd: logEndOf(files), atMs: this.#parts.host.clock.now() })
    if (logEnd - last.logEnd <= busy.bytesPerMs * (atMs - last.atMs)) return files
    return files.filter(({ name, size }) => (firstLsnOf(name) ?? -Infinity) + size < logEnd - busy.endBytes)
  }

  *#save(): Procedure<void> {
    const { sealed, disk } = this.files
    const ids = sealed.files.map(({ id }) => id).join()
    if (ids !== this.#savedIds) yield* writeSealedList(disk, sealed)
    this.#savedIds = ids
  }

  *#verifyNext(): Procedure<void> {
    const { clock, log } = this.#parts.host
    if (clock.now() < this.#verifyAtMs) return
    if (this.#unverified.length === 0) this.#unverified = this.files.names
    const file = this.#unverified.pop()
    this.#verifyAtMs = clock.now() + (this.#unverified.length > 0 ? verifyMs.file : verifyMs.all)
    if (file !== undefined && !(yield* this.files.verify(file)))
      log.warn({ node: this.#node, file }, 'a warm copy file is corrupt; fetching it again')
  }

  #failed(why: string): void {
    if (this.#fault === undefined) this.#parts.host.log.warn({ node: this.#node, why }, 'a warm copy cannot be updated')
    this.#fault = why
    this.isReady = false
    // Somebody may have deleted its files.
    attempt(() => this.files.scan())
  }

  *#ask<T>(start: (done: Done<T>) => void): Procedure<T> {
    if (this.#waiting?.length) throw interrupted
    return yield* call<T>((done) => {
      const answer: Done<T> = (error, result) => {
        if (this.#answer !== answer) return
        this.#answer = undefined
        done(error, result)
      }
      this.#answer = answer
      start(answer)
    })
  }
}
