import { chmodSync, chownSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { attempt } from '../../util/attempt.ts'
import { isReadableByOthers } from '../files/file-access.ts'
import { isMissing, isSystemError, sync, writeAtomically } from '../files/file-system.ts'
import { readOnlyCause } from '../files/read-only.ts'
import { mountPrivately, withRemedy } from '../files/remedy.ts'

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
        `other users of this machine can read the secret ${file}: if none of them has read it, run chmod 600. If its file system ignores chmod, ${mountPrivately}`,
      )
    return text
  } catch (error) {
    if (isMissing(error)) return undefined
    throw isSystemError(error) ? cannot('read', file, error) : error
  }
}

/** Writes a file atomically and durably, readable only by its owner. @throws ClusterIdentityError */
export function writeSecret(file: string, text: string): void {
  try {
    writeAtomically(file, text, true)
    sync(dirname(file))
  } catch (error) {
    throw isSystemError(error) ? cannot('write', file, error) : error
  }
}

/** Gives files the owner and mode that `model` has now, so that a service can still read what root has written. */
export function keepingAccess(model: string): (files: readonly string[]) => void {
  const { uid, gid, mode } = statSync(model)
  return (files) => {
    // Only root can give files away. If they stay unreadable, the node reports that and does not confirm the step.
    for (const file of files)
      attempt(() => {
        chownSync(file, uid, gid)
        chmodSync(file, mode & 0o660)
      })
  }
}

/** Creates a file. @returns false when it exists, perhaps incomplete @throws ClusterIdentityError */
export function claimFile(file: string, text: string): boolean {
  try {
    writeFileSync(file, text, { mode: 0o600, flag: 'wx', flush: true })
    sync(dirname(file))
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false
    throw isSystemError(error) ? cannot('write', file, error) : error
  }
}

/** Removes a file durably. @throws ClusterIdentityError */
export function removeSecret(file: string): void {
  try {
    rmSync(file, { force: true })
    sync(dirname(file))
  } catch (error) {
    throw isSystemError(error) ? cannot('remove', file, error) : error
  }
}

/** @throws ClusterIdentityError */
export function makeSecretFolder(path: string): void {
  try {
    if (mkdirSync(path, { recursive: true, mode: 0o700 }) !== undefined) sync(dirname(path))
  } catch (error) {
    throw isSystemError(error) ? cannot('make', path, readOnlyCause(path, error) as Error) : error
  }
}

function cannot(verb: 'read' | 'write' | 'remove' | 'make', path: string, error: Error): ClusterIdentityError {
  const why = verb === 'read' ? error.message : withRemedy(verb === 'make' ? path : dirname(path), error)
  return new ClusterIdentityError(`cannot ${verb} ${path}: ${why}`, { cause: error })
}
