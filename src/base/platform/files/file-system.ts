import {
  closeSync,
  fsyncSync,
  mkdirSync,
  type OpenMode,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { dirname } from 'node:path'
import { attempt } from '../../util/attempt.ts'

// Blocking operations on files and folders. They throw as `node:fs` does.

/** The entries of a folder; none if it does not exist. */
export function namesIn(folder: string): string[] {
  return ifPresent(() => readdirSync(folder)) ?? []
}

/** The result of `read`; undefined if its file or folder does not exist. */
export function ifPresent<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch (error) {
    if (isMissing(error)) return undefined
    throw error
  }
}

/** The text of a file, such as one in /proc; undefined if it cannot be read. */
export function tryReadText(path: string): string | undefined {
  return attempt(() => readFileSync(path, 'utf8'))
}

/** Opens a file for a `using` declaration. */
export function openFile(path: string, flags: OpenMode = 'r'): Disposable & { readonly descriptor: number } {
  const descriptor = openSync(path, flags)
  return { descriptor, [Symbol.dispose]: () => closeSync(descriptor) }
}

/** Creates a folder and its missing parents, durably, for the owner only. */
export function createFolder(root: string): void {
  const first = mkdirSync(root, { recursive: true, mode: 0o700 })
  if (first === undefined) return
  for (let at = root; at.length >= first.length; at = dirname(at)) sync(dirname(at))
}

export function isWindows(): boolean {
  return process.platform === 'win32'
}

/** Windows refuses a rename while a program, such as a virus scanner, has the target open. There it is tried for a second. */
export function rename(from: string, to: string): void {
  for (let triesLeft = isWindows() ? 50 : 0; ; triesLeft--)
    try {
      return renameSync(from, to)
    } catch (error) {
      if (triesLeft === 0 || !['EPERM', 'EACCES', 'EBUSY'].includes((error as NodeJS.ErrnoException).code ?? ''))
        throw error
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20)
    }
}

/** Syncs the entries of a folder. */
export function sync(path: string): void {
  try {
    using file = openFile(path, folderSyncFlags())
    fsyncSync(file.descriptor)
  } catch (error) {
    if (!lacksFolderSync(error)) throw error
  }
}

/** `FlushFileBuffers` needs write access. Other systems do not open a folder for writing. */
export function folderSyncFlags(): 'r' | 'r+' {
  return isWindows() ? 'r+' : 'r'
}

/** Whether Windows has refused to sync a folder at all, as it does on some network and virtual drives. */
export function lacksFolderSync(error: unknown): boolean {
  const code = (error as NodeJS.ErrnoException | null)?.code ?? ''
  return isWindows() && ['EPERM', 'EISDIR', 'EINVAL', 'ENOTSUP'].includes(code)
}

/** Replaces a file atomically. Only its owner can read it at any time. @param flush syncs the content, but not the folder */
export function writeAtomically(file: string, text: string, flush: boolean): void {
  const draft = `${file}.new`
  rmSync(draft, { force: true })
  try {
    writeFileSync(draft, text, { mode: 0o600, flag: 'wx', flush })
    rename(draft, file)
  } catch (error) {
    rmSync(draft, { force: true })
    throw error
  }
}

export function isMissing(error: unknown): boolean {
  return (error as NodeJS.ErrnoException | undefined)?.code === 'ENOENT'
}

/** Whether a system call has failed, as opposed to a bug or one of our own errors. */
export function isSystemError(error: unknown): error is NodeJS.ErrnoException {
  return (error as NodeJS.ErrnoException).syscall !== undefined
}
