import type { Disk } from '../../base/host.ts'
import { attempt } from '../../base/util/attempt.ts'
import { sizesOf, type StoreSizes } from '../disk-options.ts'
import { call, type Procedure } from './procedure.ts'
import type { RestoredFiles } from './restore.ts'
import { WarmCopy, type WarmCopyParts } from './warm-copy.ts'

/** One folder for each other node, which its warm copy and its stand-in use in turn. */
export interface WarmFolders {
  nodes(): string[]
  /** Creates the folder, or removes from it what is no part of a warm copy. */
  prepare(node: string): Disk
  remove(node: string): void
}

interface WarmCopiesParts extends Omit<WarmCopyParts, 'hasRoom'> {
  readonly folders: WarmFolders
  /** The data directory, which contains the folders. */
  readonly disk: Disk
  readonly sizes: Partial<StoreSizes> | undefined
  /** False: a folder exists only while its stand-in runs. */
  readonly isEnabled: boolean
}

interface KeptCopy {
  readonly copy: WarmCopy
  wantedMs: number
  /** A stand-in has its files. */
  isLent: boolean
}

/** The files of a node that has chosen another successor stay this long, because it may choose this one again. */
const unwantedMs = 10 * 60_000
/** Free space in multiples of `store.reserveBytes`. The difference keeps a file from being removed and fetched in turn. */
const reserves = { toKeep: 4, toFetch: 8 }

/** The warm copies on this node. They only use space that nothing else needs, so that space counts as free. */
export class WarmCopies {
  readonly #parts: WarmCopiesParts
  readonly #kept = new Map<string, KeptCopy>()
  readonly #reserveBytes: number

  constructor(parts: WarmCopiesParts) {
    const { disk, sizes, folders, isEnabled } = parts
    this.#parts = parts
    this.#reserveBytes = sizesOf({ ...sizes, disk }).reserveBytes
    for (const node of folders.nodes()) if (!isEnabled || !attempt(() => this.#open(node))) folders.remove(node)
  }

  isReady(node: string): boolean {
    return this.#kept.get(node)?.copy.isReady ?? false
  }

  /** Call it about once a second. @param wanted the nodes whose successor this one is */
  update(wanted: readonly string[], members: readonly string[]): void {
    const nowMs = this.#parts.host.clock.now()
    attempt(() => this.makeRoom())
    if (this.#parts.isEnabled) for (const node of wanted) attempt(() => this.#open(node))
    for (const [node, kept] of this.#kept) {
      if (kept.isLent || wanted.includes(node)) kept.wantedMs = nowMs
      if (kept.isLent || !wanted.includes(node)) kept.copy.isReady = false
      else kept.copy.update()
      if (!members.includes(node) || nowMs - kept.wantedMs > unwantedMs) this.#remove(node, kept)
    }
  }

  /**
   * Removes files until `bytes` can be written and a margin is still free.
   * @returns the free space, including that of the remaining files
   * @throws DiskError
   */
  makeRoom(bytes = 0): number {
    const { disk } = this.#parts
    const neededBytes = bytes + reserves.toKeep * this.#reserveBytes
    const idle = [...this.#kept.values()].filter(({ isLent }) => !isLent).sort((a, b) => a.wantedMs - b.wantedMs)
    let freeBytes = disk.freeBytes()
    for (const { copy } of idle)
      while (freeBytes <= neededBytes && copy.files.bytes > 0) {
        copy.files.remove(copy.files.names.at(-1)!, true)
        copy.isReady = false
        freeBytes = disk.freeBytes()
      }
    return idle.reduce((sum, { copy }) => sum + copy.files.bytes, freeBytes)
  }

  /** Gives the folder of a node to its stand-in, until `takeBack`. @throws DiskError */
  *lend(node: string): Procedure<RestoredFiles> {
    const { folders, host } = this.#parts
    const kept = this.#open(node)
    kept.isLent = true
    yield* call((done) => kept.copy.interrupt(() => host.clock.endOfTurn(() => done(undefined))))
    folders.prepare(node)
    return kept.copy.files
  }

  /** The stand-in has closed its store, or could not start. */
  takeBack(node: string): void {
    const kept = this.#kept.get(node)
    if (kept === undefined) return
    kept.isLent = false
    attempt(() => kept.copy.files.scan())
    if (!this.#parts.isEnabled) this.#remove(node, kept)
  }

  /** Waits until no file is being written. Do not call `update` afterwards. */
  async close(): Promise<void> {
    for (const { copy } of this.#kept.values()) await new Promise<void>((resolve) => copy.interrupt(resolve))
  }

  #open(node: string): KeptCopy {
    const { folders, host, database, disk } = this.#parts
    const hasRoom = (bytes: number): boolean => disk.freeBytes() - bytes > reserves.toFetch * this.#reserveBytes
    return this.#kept.getOrInsertComputed(node, () => {
      const copy = new WarmCopy(node, folders.prepare(node), { host, database, hasRoom })
      return { copy, wantedMs: host.clock.now(), isLent: false }
    })
  }

  #remove(node: string, kept: KeptCopy): void {
    const { files } = kept.copy
    kept.copy.interrupt(() => {
      if (kept.isLent) return
      this.#kept.delete(node)
      for (const name of files.names) files.remove(name)
      attempt(() => this.#parts.folders.remove(node))
    })
  }
}
