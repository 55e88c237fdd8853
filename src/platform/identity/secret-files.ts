import {
  closeSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { dirname } from 'node:path'
import { isReadableByOthers } from '../files/file-access.ts'
import { readOnlyCause } from '../read-only.ts'

/** An unusable file or folder with secrets. The message names it, and says what to do. */
export class ClusterIdentityError extends Error {
  override readonly name = 'ClusterIdentityError'
}

/** Undefined when the file does not exist. @throws ClusterIdentityError when it cannot be read, or when others can read it */
export function readSecret(file: string): string | undefined {
  try {
    const text = readFileSync(file, 'utf8')
    if (isReadableByOthers(statSync(file)))
      throw new ClusterIdentityError(
        `other users of this machine can read the secret ${file}: if none of them has read it, run chmod 600`,
      )
    return text
  } catch (fault) {
    if ((fault as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw isSystem(fault) ? cannot('read', file, fault) : fault
  }
}

/** Writes a file atomically and durably, readable only by its owner. @throws ClusterIdentityError */
export function writeSecret(file: string, text: string): void {
  const draft = `${file}.new`
  try {
    rmSync(draft, { force: true })
    writeFileSync(draft, text, { mode: 0o600, flag: 'wx', flush: true })
    renameSync(draft, file)
    syncFolder(dirname(file))
  } catch (fault) {
    throw isSystem(fault) ? cannot('write', file, fault) : fault
  }
}

/** Creates a file. @returns false when it exists, perhaps incomplete @throws ClusterIdentityError */
export function claimFile(file: string, text: string): boolean {
  try {
    writeFileSync(file, text, { mode: 0o600, flag: 'wx', flush: true })
    syncFolder(dirname(file))
    return true
  } catch (fault) {
    if ((fault as NodeJS.ErrnoException).code === 'EEXIST') return false
    throw isSystem(fault) ? cannot('write', file, fault) : fault
  }
}

/** Removes a file durably. @throws ClusterIdentityError */
export function removeSecret(file: string): void {
  try {
    rmSync(file, { force: true })
    syncFolder(dirname(file))
  } catch (fault) {
    throw isSystem(fault) ? cannot('remove', file, fault) : fault
  }
}

/** @throws ClusterIdentityError */
export function makeSecretFolder(path: string): void {
  try {
    if (mkdirSync(path, { recursive: true, mode: 0o700 }) !== undefined) syncFolder(dirname(path))
  } catch (fault) {
    throw isSystem(fault) ? cannot('make', path, readOnlyCause(path, fault) as Error) : fault
  }
}

function syncFolder(path: string): void {
  const descriptor = openSync(path, 'r')
  try {
    fsyncSync(descriptor)
  } finally {
    closeSync(descriptor)
  }
}

function isSystem(fault: unknown): fault is NodeJS.ErrnoException {
  return (fault as NodeJS.ErrnoException).syscall !== undefined
}

function cannot(verb: string, path: string, fault: Error): ClusterIdentityError {
  return new ClusterIdentityError(`cannot ${verb} ${path}: ${fault.message}`, { cause: fault })
}
