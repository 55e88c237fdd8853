import { constants, fstatSync, fsyncSync, ftruncateSync, statSync, writeFileSync } from 'node:fs'
import { access, type FileHandle, open, readFile, realpath, rm, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { ifPresent, isMissing, isSystemError, openFile, rename, sync } from './file-system.ts'
import { chunksOf, decodeText, textPieces } from './read-file.ts'
import { chmodHint, isReadableByOthers } from './file-access.ts'
import { directoryInPlaceOfFile } from './remedy.ts'

/** A file with secrets that cannot be read or changed. The message names it, and says what to do. */
export class OwnedFileError extends Error {
  override readonly name = 'OwnedFileError'
}

/**
 * Reads a file with secrets.
 * @param byAdministrator the reader is a command of an administrator; the file may be readable by the group of the broker
 * @throws as `node:fs` does, and OwnedFileError when others on the machine may read it
 */
export function readOwned(file: string, byAdministrator = false): string {
  return [...readOwnedPieces(file, undefined, byAdministrator)].join('')
}

/** `readOwned` in pieces, as `readPieces` does. */
export function* readOwnedPieces(file: string, guessed?: () => void, byAdministrator = false): Generator<string, void> {
  using opened = openFile(file)
  const stats = fstatSync(opened.descriptor)
  const broker = byAdministrator ? { user: stats.uid, groups: [stats.gid] } : undefined
  // Reading a directory fails with a better message.
  if (!stats.isDirectory() && isReadableByOthers(stats, broker))
    throw new OwnedFileError(`other users of this machine can read ${file}: ${chmodHint(file)}`)
  yield* textPieces(chunksOf(opened.descriptor), guessed)
}

/** A draft that is older belongs to a process that has ended. */
const staleDraftMs = 10_000

/**
 * Changes a file with secrets atomically and durably; it is never readable by others. A draft next to the file is also the
 * lock, so that concurrent changes are not lost. A file is written in place if it is a mount point, if its folder is read-only,
 * or if the draft cannot get its owner and mode. Editors ignore the lock: if the file changes meanwhile, `change` is called again
 * with the new text.
 * @param change gets the text (undefined without a file) and returns the new one, or undefined to leave the file as it is
 * @param options `isSecret: false` keeps the access that others have to the file
 * @throws OwnedFileError, and what `change` throws; the file is unchanged then
 */
export async function changeOwned(
  file: string,
  change: (text: string | undefined) => string | undefined | Promise<string | undefined>,
  { isSecret } = { isSecret: true },
): Promise<void> {
  // Symbolic links are kept.
  const real = await realpath(file).catch((error: Error) => {
    if (isMissing(error)) return file
    throw new OwnedFileError(`cannot change ${file}: ${error.message}`, { cause: error })
  })
  const draft = `${real}.new`
  for (;;) {
    const handle = await createDraft(draft, real)
    try {
      const version = versionOf(real)
      const before = version === undefined ? undefined : decodeText(await readFile(real))
      const after = await change(before)
      if (after === undefined || after === before) return await removeDraft(handle, draft)
      const replaces = handle && (before === undefined || (await keepOwner(handle, real, isSecret)))
      if (replaces) {
        await handle.writeFile(after)
        await handle.sync()
        await handle.close()
      }
      // Nothing is awaited until the file is replaced: a turn of a busy broker is long enough for an editor to save the file.
      const isUnchanged = versionOf(real) === version
      if (isUnchanged && replaces && replaceFile(draft, real)) break
      if (isUnchanged) writeInPlace(real, after)
      await removeDraft(handle, draft)
      if (isUnchanged) return
    } catch (error) {
      await removeDraft(handle, draft)
      if (!isSystemError(error)) throw error
      const why = error.code === 'EISDIR' ? directoryInPlaceOfFile : error.message
      throw new OwnedFileError(`cannot change ${file}: ${why}`, { cause: error })
    }
  }
  sync(dirname(real))
}

/** @returns false when the file is a mount point, such as a single file that is mounted into a container */
function replaceFile(draft: string, file: string): boolean {
  try {
    rename(draft, file)
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EBUSY') return false
    throw error
  }
}

/** A single write, so that readers find the old or the new text. Blank lines cover the rest of a longer old text until it is cut. */
function writeInPlace(file: string, text: string): void {
  using opened = openFile(file, 'r+')
  const bytes = Buffer.from(text)
  const { size } = fstatSync(opened.descriptor)
  writeFileSync(opened.descriptor, Buffer.concat([bytes, Buffer.alloc(Math.max(0, size - bytes.length), '\n')]))
  ftruncateSync(opened.descriptor, bytes.length)
  fsyncSync(opened.descriptor)
}

/** Changes with each write to the file; undefined when it does not exist. */
function versionOf(file: string): string | undefined {
  const stats = ifPresent(() => statSync(file, { bigint: true }))
  return stats && [stats.ino, stats.size, stats.mtimeNs, stats.ctimeNs].join(' ')
}

/** @returns undefined when the folder cannot be written, but the file can */
async function createDraft(draft: string, file: string): Promise<FileHandle | undefined> {
  try {
    return await open(draft, 'wx', 0o600)
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    if (code === 'EROFS' || code === 'EACCES' || code === 'EPERM') {
      const isWritable = await access(file, constants.W_OK).then(
        () => true,
        () => false,
      )
      if (isWritable) return undefined
    }
    if (code !== 'EEXIST') throw new OwnedFileError(`cannot write ${draft}: ${message}`, { cause: error })
  }
  const { mtimeMs } = await stat(draft).catch(() => ({ mtimeMs: Date.now() }))
  if (Date.now() - mtimeMs < staleDraftMs)
    throw new OwnedFileError(`another process is writing ${draft}: try again in a few seconds`)
  await rm(draft, { force: true })
  return open(draft, 'wx', 0o600).catch((error: Error) => {
    throw new OwnedFileError(`cannot write ${draft}: ${error.message}`, { cause: error })
  })
}

/**
 * Keeps owner, group and mode, so that the broker can still read the file after a change by another user.
 * @returns false when this process has access only through a group, or the file system refuses such changes
 */
async function keepOwner(handle: FileHandle, file: string, isSecret: boolean): Promise<boolean> {
  const [now, then] = await Promise.all([handle.stat(), stat(file)])
  const mode = then.mode & (isSecret ? 0o770 : 0o777)
  try {
    if (now.uid !== then.uid || now.gid !== then.gid) await handle.chown(then.uid, then.gid)
    if ((now.mode & 0o777) !== mode) await handle.chmod(mode)
    return true
  } catch (error) {
    if (['EPERM', 'ENOTSUP', 'ENOSYS'].includes((error as NodeJS.ErrnoException).code ?? '')) return false
    throw error
  }
}

async function removeDraft(handle: FileHandle | undefined, draft: string): Promise<void> {
  if (!handle) return
  await handle.close().catch(() => {})
  await rm(draft, { force: true })
}
