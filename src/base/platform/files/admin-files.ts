import { randomBytes } from 'node:crypto'
import { lstatSync, readFileSync, readlinkSync, rmSync, statSync, symlinkSync, unlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { ifPresent, isMissing, writeAtomically } from './file-system.ts'
import { EncodingError, readText } from './read-file.ts'
import { FolderLock, LockedError } from './folder-lock.ts'
import { isReadableByOthers } from './file-access.ts'
import { mountPrivately } from './remedy.ts'

// Two files in the data directory, with which commands on this machine find a running node and authenticate to it:
//
//   admin         URL of the admin listener while the node runs: http://127.0.0.1:18083. On a full disk, it is a link to the URL
//   admin-token   the bearer token, readable only by the owner (0600)

/** Default path of the token file. */
export function tokenFileOf(data: string): string {
  return join(resolve(data), 'admin-token')
}

/** A token file that cannot be used. The message names it and says what to do. */
export class AdminTokenError extends Error {
  override readonly name = 'AdminTokenError'
}

/** Reads the token, and creates the file if it does not exist. @throws AdminTokenError */
export function openToken(file: string): string {
  try {
    return readToken(file)
  } catch (error) {
    if (!isMissing((error as Error).cause)) throw error
  }
  const token = randomBytes(32).toString('base64url')
  try {
    writeAtomically(file, `${token}\n`, true)
  } catch (error) {
    throw new AdminTokenError(`cannot write the API token to ${file}: ${(error as Error).message}`, { cause: error })
  }
  // The next start and each command would refuse the file.
  if (isReadableByOthers(statSync(file))) {
    rmSync(file, { force: true })
    throw new AdminTokenError(
      `the file system of ${file} ignores file modes, so other users could read the API token: ${mountPrivately}, ` +
        'or specify a file elsewhere with GODWIT_ADMIN_TOKEN_FILE, such as /dev/shm/admin-token in a container',
    )
  }
  return token
}

/** @throws AdminTokenError; its cause is the system's error when the file cannot be read */
export function readToken(file: string): string {
  let text: string
  let isExposed: boolean
  try {
    text = readText(file)
    isExposed = isReadableByOthers(statSync(file))
  } catch (error) {
    // A power cut can leave a file of zeros on an SD card.
    if (error instanceof EncodingError) throw noTokenIn(file)
    throw new AdminTokenError(`cannot read the API token ${file}: ${(error as Error).message}`, { cause: error })
  }
  if (isExposed)
    throw new AdminTokenError(
      `other users of this machine can read the API token in ${file}: delete it, and the next start creates a new one`,
    )
  const token = text.trim()
  // Only characters that a header can contain without quotes.
  if (!/^[\w.~+/=-]{32,1024}$/.test(token)) throw noTokenIn(file)
  return token
}

function noTokenIn(file: string): AdminTokenError {
  return new AdminTokenError(`${file} contains no API token: delete it, and the next start creates one`)
}

/**
 * Writes the URL of the admin listener.
 * @throws the system's error; the file of an earlier process is removed in any case, so that no command uses its URL
 */
export function writeAdminUrl(data: string, url: string): void {
  removeAdminUrl(data)
  try {
    // Not synced: the file is useful only while the process runs.
    writeAtomically(urlFileOf(data), `${url}\n`, false)
  } catch (error) {
    if (!['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error
    // The operator needs the commands to free space. A short link is kept in its inode, so it needs no block.
    symlinkSync(url, urlFileOf(data))
  }
}

function urlFileOf(data: string): string {
  return join(resolve(data), 'admin')
}

export function removeAdminUrl(data: string): void {
  ifPresent(() => unlinkSync(urlFileOf(data)))
}

/**
 * URL of the admin listener of the node that uses this data directory; undefined without one. The file of a killed process is
 * ignored: another program may have its port now, and would receive the token.
 */
export async function readAdminUrl(data: string): Promise<string | undefined> {
  try {
    await FolderLock.assertFree(join(resolve(data), 'lock'))
    return undefined
  } catch (error) {
    if (!(error instanceof LockedError)) throw error
  }
  const file = urlFileOf(data)
  return ifPresent(() => (lstatSync(file).isSymbolicLink() ? readlinkSync(file) : readFileSync(file, 'utf8').trim()))
}
