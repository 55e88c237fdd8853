import type { Disk, DiskError, DiskFile, Log } from '../../base/host.ts'
import { isDiskFull } from '../faults.ts'
import type { FrameKey } from '../wal/frame-format.ts'
import type { RecordWriter } from '../records/codec.ts'
import { copies, fileName, generationsIn, indexFolder, removeGenerations } from './files.ts'
import { frameHead, FrameKind, sealFrame } from './frames.ts'
import type { IndexEnd } from './reader.ts'

export interface IndexWriterOptions {
  readonly disk: Disk
  readonly key: FrameKey
  readonly log: Log
  /** Undefined: the first checkpoint creates a new generation. */
  readonly end: IndexEnd | undefined
  /** A new generation is created when the files have grown to twice the first checkpoint plus this. */
  readonly spareBytes: number
  /**
   * Called after a failed sync and other final errors. The files cannot be used any more, because a later frame might
   * follow one that never reached the disk. No other callback is called afterwards.
   */
  failed(error: DiskError): void
}

/** @param refusal the disk is full: the checkpoint has failed, and its frames are discarded */
type IndexWriteDone = (refusal: DiskError | undefined) => void
type WriteCallback = (error: DiskError | undefined) => void
type WriteStep = (next: IndexWriteDone) => void

const noSpace: DiskError = Object.assign(new Error('ENOSPC: no space left on device'), { code: 'ENOSPC' })

/**
 * Writes checkpoints to both files of a generation. Each frame is synced in both before the next one is written.
 *
 *   begin ─▶ append … append ─▶ finish          the frames are valid when `finish` is done
 *
 *   before   index/1  [ whole state │ checkpoint │ checkpoint ]          each has two files, .1 and .2
 *   small    index/1  [ whole state │ checkpoint │ checkpoint │ checkpoint ]
 *   large    index/2  [ whole state ]                                    then index/1 is removed
 */
export class IndexWriter {
  readonly #options: IndexWriterOptions
  /** `position` is that of the next frame. */
  #end: IndexEnd = { generation: 0, position: 0, basePosition: 0 }
  /** The generation has a complete checkpoint, and the next one may be appended. */
  #isAppendable: boolean
  /** The end of the last complete checkpoint, where the index continues after a refusal. */
  #complete: IndexEnd | undefined
  /** Files were created or removed. An abandoned generation that came back after a crash could hide later checkpoints. */
  #hasNewNames = false
  #files: DiskFile[] = []
  /** Frames are being written. */
  #isBusy = false
  #closed: (() => void) | undefined = undefined

  constructor(options: IndexWriterOptions) {
    this.#options = options
    this.#isAppendable = options.end !== undefined
    this.#complete = options.end
    if (options.end) this.#end = options.end
  }

  get bytes(): number {
    return this.#end.position * copies.length
  }

  /**
   * Begins a checkpoint. Blocks while it opens files.
   * @param rewrites tries a new generation, which fits on a full disk if most of the state was deleted
   * @returns true: the checkpoint must contain the whole state, not only the changes
   * @throws DiskError
   */
  begin(rewrites = false): boolean {
    if (this.#isAppendable && !rewrites && !this.#isOutgrown()) {
      if (this.#files.length === 0) this.#reopen()
      return false
    }
    this.#isAppendable = false
    this.#hasNewNames = true
    this.#closeFiles()
    this.#options.disk.makeFolder(indexFolder)
    this.#end = { generation: (generationsIn(this.#options.disk)[0] ?? 0) + 1, position: 0, basePosition: 0 }
    try {
      for (const copy of copies) this.#open(copy, true)
    } catch (error) {
      this.#abandon()
      throw error
    }
    return true
  }

  /** Writes a frame. Its records begin at `frameHead`, and must not change until `done` is called. */
  append(frame: RecordWriter, done: IndexWriteDone): void {
    const checkSpace: WriteStep = (next) =>
      this.#hasSpaceFor(frame.at) ? next(undefined) : this.#discard(noSpace, next)
    this.#run([checkSpace, ...this.#frame(frame, FrameKind.changes)], done)
  }

  /** A checkpoint that does not fit must leave the last bytes to the log. */
  #hasSpaceFor(bytes: number): boolean {
    try {
      const freeBytes = this.#options.disk.freeBytes()
      // A privileged process can write even if nothing is free.
      return freeBytes <= 0 || freeBytes > bytes * (copies.length + 0.5)
    } catch {
      return true
    }
  }

  /** Writes the last frame of a checkpoint. */
  finish(frame: RecordWriter, done: IndexWriteDone): void {
    const steps = this.#frame(frame, FrameKind.checkpoint)
    if (this.#hasNewNames) steps.push(this.#syncNames)
    if (!this.#isAppendable) steps.push(this.#replaceOthers)
    this.#run([...steps, this.#confirm], done)
  }

  /** Closes the files once nothing is being written. */
  close(): Promise<void> {
    return new Promise((resolve) => {
      this.#closed = () => {
        this.#closeFiles()
        resolve()
      }
      if (!this.#isBusy) this.#closed()
    })
  }

  #frame({ buffer, at: length }: RecordWriter, kind: number): WriteStep[] {
    sealFrame(buffer, length, kind, this.#end.position, this.#options.key)
    return [
      (next) =>
        this.#write(buffer.subarray(0, length), (refusal) =>
          refusal ? this.#discard(refusal, next) : next(undefined),
        ),
      (next) => this.#each((file, done) => file.sync(done), this.#orFail(next)),
      (next) => {
        this.#end = { ...this.#end, position: this.#end.position + length }
        next(undefined)
      },
    ]
  }

  readonly #syncNames: WriteStep = (next) => {
    this.#hasNewNames = false
    const root = this.#orFail(next)
    this.#options.disk.syncFolder(
      indexFolder,
      this.#orFail(() => this.#options.disk.syncFolder('', root)),
    )
  }

  /** The first checkpoint of a generation is synced, so the old files are not needed any more. */
  readonly #replaceOthers: WriteStep = (next) => {
    const { generation, position } = this.#end
    this.#end = { generation, position, basePosition: position }
    this.#isAppendable = true
    this.#remove((other) => other !== generation)
    next(undefined)
  }

  /** An empty frame behind a checkpoint proves that the checkpoint was synced. The next checkpoint overwrites it. */
  readonly #confirm: WriteStep = (next) => {
    this.#complete = this.#end
    const frame = Buffer.alloc(frameHead)
    sealFrame(frame, frameHead, FrameKind.changes, this.#end.position, this.#options.key)
    // If there is no space for it, the checkpoint after the next start writes new files.
    this.#write(frame, () => next(undefined))
  }

  #write(bytes: Uint8Array, next: IndexWriteDone): void {
    const { position } = this.#end
    const answered = (error: DiskError | undefined) => {
      if (error && !isDiskFull(error)) return this.#fail(error)
      next(error)
    }
    this.#each((file, done) => file.write([bytes], position, done), answered)
  }

  /** Calls `call` for both files, and `answered` with the worst error when both are done. */
  #each(call: (file: DiskFile, done: WriteCallback) => void, answered: WriteCallback): void {
    let left = this.#files.length
    let worst: DiskError | undefined
    for (const file of this.#files)
      call(file, (error) => {
        if (worst === undefined || isDiskFull(worst)) worst = error ?? worst
        if (--left === 0) answered(worst)
      })
  }

  /** Runs the steps one after the other, until one fails. */
  #run(steps: readonly WriteStep[], done: IndexWriteDone): void {
    this.#isBusy = true
    let at = 0
    const next = (refusal: DiskError | undefined) => {
      if (this.#closed) return this.#closed()
      const step = refusal ? undefined : steps[at++]
      if (step) return step(next)
      this.#isBusy = false
      done(refusal)
    }
    next(undefined)
  }

  #orFail(next: IndexWriteDone): WriteCallback {
    return (error) => (error ? this.#fail(error) : next(undefined))
  }

  #fail(error: DiskError): void {
    this.#isBusy = false
    this.#closed?.()
    this.#options.failed(error)
  }

  #isOutgrown(): boolean {
    const { position, basePosition } = this.#end
    // Both generations must fit on the disk.
    return (
      position > basePosition * 2 + this.#options.spareBytes &&
      this.#options.disk.freeBytes() > position * copies.length * 2
    )
  }

  /** Opens the files of the current generation. */
  #reopen(): void {
    const { position } = this.#end
    try {
      for (const copy of copies) {
        const file = this.#open(copy, false)
        // Removes the frames of an incomplete checkpoint.
        if (file.size > position + frameHead) file.truncate(position)
      }
    } catch (error) {
      // Frames are written to all open files, so there must be both or none.
      this.#closeFiles()
      throw error
    }
  }

  #open(copy: number, create: boolean): DiskFile {
    const file = this.#options.disk.open(fileName(this.#end.generation, copy), create)
    this.#files.push(file)
    return file
  }

  #closeFiles(): void {
    for (const file of this.#files.splice(0)) file.close()
  }

  /** Gives back the space of an incomplete checkpoint. */
  #discard(refusal: DiskError, next: IndexWriteDone): void {
    if (!this.#isAppendable) {
      this.#abandon()
      return next(refusal)
    }
    this.#end = this.#complete!
    this.#closeFiles()
    try {
      this.#reopen()
    } catch (error) {
      return next(error as DiskError)
    }
    this.#confirm(() => next(refusal))
  }

  #abandon(): void {
    this.#closeFiles()
    if (!this.#remove((generation) => generation === this.#end.generation)) this.#complete = undefined
    this.#isAppendable = this.#complete !== undefined
    this.#end = this.#complete ?? this.#end
  }

  #remove(isOld: (generation: number) => boolean): boolean {
    try {
      removeGenerations(this.#options.disk, isOld)
      return true
    } catch (error) {
      this.#options.log.warn({ fault: String(error) }, 'old index files could not be removed')
      return false
    }
  }
}
