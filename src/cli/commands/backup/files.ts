import { createHash } from 'node:crypto'
import { readSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { filesBelow, type SnapshotFile, stateEntries } from '../../../base/platform/files/data-snapshot.ts'
import { createFolder, sync } from '../../../base/platform/files/file-system.ts'
import { CliError, Exit, interruption, type Io } from '../../support/io.ts'
import { Progress } from '../../support/progress.ts'
import { bytesText } from '../../support/text.ts'
import type { BackupFile, Manifest } from './manifest.ts'

const pieceBytes = 1024 * 1024
/** A copy is synced in parts, so that a sync of the broker on the same disk never waits for a whole file. */
const syncBytes = 4 * pieceBytes

/** Computes checksums of files, and copies them. */
export class FileCopier {
  bytesRead = 0
  /** Set to stop at the next piece. */
  interrupted = false
  readonly #buffer = Buffer.allocUnsafeSlow(pieceBytes)

  /** @param target directory for a durable copy; undefined: none. @returns what was read, which may be less than expected */
  async read(file: SnapshotFile, target: string | undefined): Promise<BackupFile> {
    if (target === undefined) return this.#transfer(file, undefined)
    const path = resolve(target, file.name)
    createFolder(dirname(path))
    const copy = await open(path, 'wx', 0o600)
    const result = await this.#transfer(file, copy).finally(() => copy.close())
    sync(dirname(path))
    return result
  }

  /** Compares the files of a backup with its manifest. @param target as for `read`. @returns the differences */
  async check(backup: string, { files }: Manifest, target?: string): Promise<string[]> {
    const data = join(backup, 'data')
    const unlisted = new Set(stateEntries.flatMap((entry) => filesBelow(data, entry)))
    const problems: string[] = []
    for (const file of files) {
      const problem = unlisted.delete(file.name) ? await this.#checkFile(data, file, target) : 'missing'
      if (problem !== undefined) problems.push(`${file.name}: ${problem}`)
    }
    // Other files, such as those of file managers, have no effect on the store.
    const foreign = [...unlisted].filter((name) => /\/[0-9a-f]+\.(seg|1|2)$/.test(name))
    return [...problems, ...foreign.map((name) => `${name}: not part of this backup`)]
  }

  async #checkFile(data: string, file: BackupFile, target: string | undefined): Promise<string | undefined> {
    await using handle = await open(join(data, file.name), 'r')
    const { size } = await handle.stat()
    if (size !== file.bytes) return `${size} bytes instead of ${file.bytes}`
    const { sha256 } = await this.read({ ...file, descriptor: handle.fd }, target)
    return sha256 === file.sha256 ? undefined : 'wrong checksum'
  }

  async #transfer({ name, descriptor, bytes }: SnapshotFile, copy: FileHandle | undefined): Promise<BackupFile> {
    const hash = createHash('sha256')
    let at = 0
    while (at < bytes) {
      await setImmediate()
      if (this.interrupted) throw new CliError(Exit.interrupted, '')
      const count = readSync(descriptor, this.#buffer, 0, Math.min(pieceBytes, bytes - at), at)
      if (count === 0) break
      const piece = this.#buffer.subarray(0, count)
      hash.update(piece)
      await copy?.writeFile(piece)
      at += count
      this.bytesRead += count
      if (at % syncBytes === 0) await copy?.datasync()
    }
    await copy?.datasync()
    return { name, bytes: at, sha256: hash.digest('hex') }
  }
}

/** Runs `work` with a copier that shows its progress and stops at a signal. */
export async function withCopier<T>(io: Io, work: (copier: FileCopier) => Promise<T>): Promise<T> {
  const copier = new FileCopier()
  using interrupted = interruption(io)
  interrupted.signalled.catch(() => (copier.interrupted = true))
  using progress = new Progress(io)
  progress.poll(() => `${bytesText(copier.bytesRead)} read`)
  return await work(copier)
}

/** A time for names of files: `20260131T120000.000Z`. */
export function timeName(time: Date): string {
  return time.toISOString().replace(/[-:]/g, '')
}
