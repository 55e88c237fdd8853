import {
  closeSync,
  constants,
  mkdirSync,
  mkdtempDisposableSync,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
} from 'node:fs'
import { createServer, type Server } from 'node:net'
import { join, resolve } from 'node:path'
import { attempt } from '../../util/attempt.ts'
import { connectError, listening } from '../net/sockets.ts'
import { isMissing, isWindows, namesIn, openFile } from './file-system.ts'

/**
 * Locks a folder for one process with a listening Unix socket in it. The kernel closes the socket when the process ends in any
 * way. A file with a process id would remain, and in a container the next process often has the same id.
 *
 *   <pid>-<random>.new    bound, perhaps not listening yet
 *   <pid>-<random>.lock   listening, or its process has ended: names are unique, so it never listens again
 *
 * A process first creates its own socket and then looks for others. So of two processes that start together, at least one sees
 * the other. If both do, neither gets the lock.
 *
 * On Windows, Node has no sockets in folders. There the `.lock` is a file that its process keeps open without sharing it.
 */
export class FolderLock {
  #holder: LockHolder | undefined
  readonly #path: string

  private constructor(holder: LockHolder, path: string) {
    this.#holder = holder
    this.#path = path
  }

  /**
   * @param folder for the sockets; created if it does not exist
   * @param unique a random part of the socket's name
   * @throws LockedError when another process holds it, or the system's error
   */
  static async take(folder: string, unique: string): Promise<FolderLock> {
    mkdirSync(folder, { recursive: true, mode: 0o700 })
    const name = `${process.pid}-${unique}`
    const path = join(folder, `${name}.lock`)
    const lock = new FolderLock(isWindows() ? openExclusive(path) : await listen(folder, `${name}.new`), path)
    try {
      if (!isWindows()) renameSync(join(folder, `${name}.new`), path)
      const others = readdirSync(folder).filter((other) => other !== `${name}.lock`)
      for (const other of others)
        if (other.endsWith('.lock') && (await isHeld(folder, other))) throw new LockedError(parseInt(other))
      for (const other of others) attempt(() => rmSync(join(folder, other), { force: true }))
      return lock
    } catch (error) {
      lock.release()
      // The process that holds the lock has removed our socket.
      throw isMissing(error) ? new LockedError(undefined) : error
    }
  }

  /** Checks the lock without writing to the folder. @throws LockedError when another process holds it, or the system's error */
  static async assertFree(folder: string): Promise<void> {
    for (const name of namesIn(folder))
      if (name.endsWith('.lock') && (await isHeld(folder, name))) throw new LockedError(parseInt(name))
  }

  /** Safe to call twice. */
  release(): void {
    this.#holder?.close()
    this.#holder = undefined
    // A name that remains locks nothing.
    attempt(() => rmSync(this.#path, { force: true }))
  }
}

interface LockHolder {
  close(): void
}

/** Another process holds the lock. */
export class LockedError extends Error {
  override readonly name = 'LockedError'
  constructor(readonly pid: number | undefined) {
    super(pid === undefined ? 'locked' : `locked by process ${pid}`)
  }
}

/** `UV_FS_O_EXLOCK` of libuv on Windows: until the file is closed, each other open fails with EBUSY. */
const withoutSharing = 0x1000_0000

function openExclusive(path: string): LockHolder {
  const descriptor = openSync(path, constants.O_RDWR | constants.O_CREAT | constants.O_EXCL | withoutSharing)
  return { close: () => closeSync(descriptor) }
}

async function isHeld(folder: string, name: string): Promise<boolean> {
  if (!isWindows()) return isListening(folder, name)
  try {
    closeSync(openSync(join(folder, name), 'r'))
    return false
  } catch (error) {
    return !isMissing(error)
  }
}

function listen(folder: string, name: string): Promise<Server> {
  // Node unlinks the path of a listening socket at close; ours is renamed by then, so `release` unlinks it.
  const server = createServer((socket) => socket.destroy()).unref()
  return withAddress(folder, name, async (address) => {
    await listening(server, { path: address })
    // Later errors, such as EMFILE, are harmless: a connection in the backlog already shows that the lock is held.
    return server.on('error', () => undefined)
  })
}

/** In doubt true, for example with a full backlog or a socket of another user. */
async function isListening(folder: string, name: string): Promise<boolean> {
  const code = (await withAddress(folder, name, connectError))?.code
  return code !== 'ECONNREFUSED' && code !== 'ENOENT'
}

// Socket paths have at most 107 bytes (macOS: 103). On Linux, a path through the folder's descriptor is short enough.
async function withAddress<T>(folder: string, name: string, use: (address: string) => Promise<T>): Promise<T> {
  const path = join(folder, name)
  if (Buffer.byteLength(path) <= 103) return use(path)
  if (process.platform !== 'linux') return throughLink(folder, name, use)
  using opened = openFile(folder)
  return await use(`/proc/self/fd/${opened.descriptor}/${name}`)
}

/** In /tmp, because the temporary folder of a user on macOS takes half of the permitted length. */
async function throughLink<T>(folder: string, name: string, use: (address: string) => Promise<T>): Promise<T> {
  using short = mkdtempDisposableSync('/tmp/godwit-')
  symlinkSync(resolve(folder), join(short.path, 'lock'))
  return await use(join(short.path, 'lock', name))
}
