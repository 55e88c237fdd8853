import { mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { isReadableByOthers } from '../files/file-access.ts'
import { isMissing, isSystemError, sync, writeAtomically } from '../files/file-system.ts'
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
    if (isMissing(fault)) return undefined
    throw isSystemError(fault) ? cannot('read', file, fault) : fault
  }
}

/** Writes a file atomically and durably, readable only by its owner. @throws ClusterIdentityError */
export function writeSecret(file: string, text: string): void {
  try {
    writeAtomically(file, text, true)
    sync(dirname(file))
  } catch (fault) {
    throw isSystemError(fault) ? cannot('write', file, fault) : fault
  }
}

/** Creates a file. @returns false when it exists, perhaps incomplete @throws ClusterIdentityError */
export function claimFile(file: string, text: string): boolean {
  try {
    writeFileSync(file, text, { mode: 0o600, flag: 'wx', flush: true })
    sync(dirname(file))
    return true
  } catch (fault) {
    if ((fault as NodeJS.ErrnoException).code === 'EEXIST') return false
    throw isSystemError(fault) ? cannot('write', file, fault) : fault
  }
}

/** Removes a file durably. @throws ClusterIdentityError */
export function removeSecret(file: string): void {
  try {
    rmSync(file, { force: true })
    sync(dirname(file))
  } catch (fault) {
    throw isSystemError(fault) ? cannot('remove', file, fault) : fault
  }
}

/** @throws ClusterIdentityError */
export function makeSecretFolder(path: string): void {
  try {
    if (mkdirSync(path, { recursive: true, mode: 0o700 }) !== undefined) sync(dirname(path))
  } catch (fault) {
    throw isSystemError(fault) ? cannot('make', path, readOnlyCause(path, fault) as Error) : fault
  }
}

function cannot(verb: string, path: string, fault: Error): ClusterIdentityError {
  return new ClusterIdentityError(`cannot ${verb} ${path}: ${fault.message}`, { cause: fault })
}
