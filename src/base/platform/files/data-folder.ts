import { parseJson } from '../../util/attempt.ts'
import { randomBytes } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { DamagedIndexError, type Disk } from '../../host.ts'
import { identityName } from './data-location.ts'
import { createFolder, namesIn, sync, writeAtomically } from './file-system.ts'
import { NodeDisk } from './node-disk.ts'
import { FolderLock, LockedError } from './folder-lock.ts'
import { replicaMarkerName, restoreMarkerName } from './restore-marker.ts'
import { readOnlyCause } from './read-only.ts'
import { withRemedy } from './remedy.ts'
import { isSystemEntry } from './system-entries.ts'
import { format as currentFormat } from './store-format.ts'
import type { LmdbEntry } from '../older-formats/lmdb-read.ts'
import { openLmdbIndex } from '../older-formats/lmdb-folder.ts'

/** Content of `store.json`. */
export interface FolderIdentity {
  readonly format: number
  /** Random 32 bits that identify the store. */
  readonly id: number
}

/** The data directory of a broker, locked for this process. */
export interface DataFolder {
  readonly disk: Disk
  /** The LMDB index of an older version, if there is one. Can be iterated once. */
  readonly lmdb: Iterable<LmdbEntry> | undefined
  /** Random 32 bits that identify the store, so that files copied from another one are detected. */
  readonly storeId: number
  /** Identifies the folder of the log in its file system. A copy has another one. */
  filesId(): string
  /** The format that it had when it was opened, if that is an older one. */
  readonly olderFormat: number | undefined
  /** Converts an error of opening the store: a damaged index becomes a DataFolderError, others stay as they are. */
  refusal(error: unknown): unknown
  /** Releases the lock. Does not close files that were opened through `disk`. */
  close(): Promise<void>
}

/** Why a folder cannot be used. `missing` is possible only without `create`. */
export type DataFolderReason = 'missing' | 'foreign' | 'newer' | 'damaged' | 'locked' | 'unusable'

/** A folder that cannot be used. The message names it, and says what to do. */
export class DataFolderError extends Error {
  override readonly name = 'DataFolderError'
  constructor(
    readonly reason: DataFolderReason,
    message: string,
    cause?: unknown,
  ) {
    super(message, { cause })
  }
}

/**
 * Opens a broker's data directory:
 *
 *   store.json   the format and the store's id; a folder with this file is a data directory
 *   lock/        the lock, see `FolderLock`
 *   log/         the commit log; the store writes it, and quarantine/
 *   index/       the index, which the store writes; LMDB until format 3
 *
 * @param create allows a new or empty folder
 * @throws DataFolderError
 */
export async function openDataFolder(path: string, create: boolean): Promise<DataFolder> {
  const root = resolve(path)
  try {
    return await open(root, create)
  } catch (error) {
    if (error instanceof DataFolderError) throw error
    if (error instanceof DamagedIndexError) throw damaged(root, error)
    if (error instanceof LockedError) {
      const who = error.pid === undefined ? 'another broker' : `another broker (process ${error.pid})`
      throw new DataFolderError('locked', `${root} is in use by ${who}; stop it, or use another data directory`, error)
    }
    // A bug of ours, not an error of the system.
    if ((error as { code?: unknown }).code === undefined) throw error
    const cause = readOnlyCause(join(root, 'lock'), error) as Error
    throw new DataFolderError('unusable', `${root} cannot be used: ${withRemedy(root, cause)}`, cause)
  }
}

async function open(root: string, create: boolean): Promise<DataFolder> {
  // Checked before the lock is taken, so that nothing is written to a folder that is not a data directory.
  const isNew = identityOf(root) === undefined
  if (isNew && !create) throw new DataFolderError('missing', `${root} contains no godwit data; check the path`)
  if (isNew) createFolder(root)
  const lock = await FolderLock.take(join(root, 'lock'), randomBytes(8).toString('hex'))
  try {
    // Checked again, because another process may have changed it before this one had the lock.
    const found = identityOf(root)
    const lmdb = found && openLmdbIndex(root, found.format)
    const storeId = found?.id ?? randomBytes(4).readUInt32LE()
    // Before anything else, so that an older version refuses the new format.
    if (found === undefined || found.format < currentFormat) writeIdentity(root, storeId)
    return {
      disk: new NodeDisk(root),
      lmdb,
      storeId,
      filesId() {
        createFolder(join(root, 'log'))
        const { ino, birthtimeNs } = statSync(join(root, 'log'), { bigint: true })
        return `${ino} ${birthtimeNs}`
      },
      olderFormat: found && found.format < currentFormat ? found.format : undefined,
      refusal: (fault) => (fault instanceof DamagedIndexError ? damaged(root, fault) : fault),
      close: () => Promise.resolve(lock.release()),
    }
  } catch (error) {
    lock.release()
    throw error
  }
}

/** Allowed in a new folder: the marks for a restore from a replica, and leftovers of an interrupted first start. */
const ignoredNames = new Set([restoreMarkerName, replicaMarkerName, 'lock', 'index.new', `${identityName}.new`])

/** Undefined for a folder in which a store can be created. Read-only. @throws DataFolderError */
export function identityOf(root: string): FolderIdentity | undefined {
  const names = namesIn(root)
  if (names.includes(identityName)) return parseIdentity(root, readFileSync(join(root, identityName), 'utf8'))
  const unexpected = names.find((name) => !ignoredNames.has(name) && !isSystemEntry(name))
  if (unexpected === undefined) return undefined
  throw new DataFolderError(
    'foreign',
    `${root} is not a godwit data directory: it contains "${unexpected}" and no ${identityName}; specify an empty or new directory`,
  )
}

function parseIdentity(root: string, text: string): FolderIdentity {
  const { store, format, id } = Object(parseJson(text)) as Record<string, unknown>
  // Checked first, because a newer version may have changed the other fields.
  if (store === 'godwit' && typeof format === 'number' && format > currentFormat)
    throw new DataFolderError(
      'newer',
      `${root} was written by a newer version (format ${format}; this version reads up to ${currentFormat}); use that version`,
    )
  const known = store === 'godwit' && typeof format === 'number' && format >= 1 && format === Math.floor(format)
  if (!known || typeof id !== 'number' || id !== id >>> 0)
    throw new DataFolderError(
      'damaged',
      `${join(root, identityName)} is corrupt or was not written by godwit; restore it from a backup`,
    )
  return { format, id }
}

/** Atomic and durable. */
export function writeIdentity(root: string, id: number): void {
  writeAtomically(join(root, identityName), `${JSON.stringify({ store: 'godwit', format: currentFormat, id })}\n`, true)
  sync(root)
}

function damaged(root: string, cause: DamagedIndexError): DataFolderError {
  return new DataFolderError(
    'damaged',
    `${root} is corrupt: ${cause.message}; restore the whole directory from a backup`,
    cause,
  )
}
