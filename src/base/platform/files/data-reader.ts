import { join, resolve } from 'node:path'
import type { Disk } from '../../host.ts'
import { DataFolderError, identityOf } from './data-folder.ts'
import { NodeDisk } from './node-disk.ts'
import { FolderLock, LockedError } from './folder-lock.ts'
import type { LmdbEntry } from '../older-formats/lmdb-read.ts'
import { readLmdbIndex } from '../older-formats/lmdb-folder.ts'

/** A data directory that no broker is using, opened read-only. */
export interface ReadableFolder {
  readonly path: string
  /** Writes fail. */
  readonly disk: Disk
  readonly storeId: number
  readonly format: number
  /** The LMDB index of an older version, if there is one. Can be iterated once. */
  readonly lmdb: Iterable<LmdbEntry> | undefined
  /** @throws DataFolderError when a broker has started in the folder meanwhile, as the data may be inconsistent then */
  close(): Promise<void>
}

/**
 * Opens a data directory for reading. It takes no lock, which would write to the folder, but checks it now and at the end.
 * @throws DataFolderError
 */
export async function readDataFolder(path: string): Promise<ReadableFolder> {
  const root = resolve(path)
  try {
    const identity = identityOf(root)
    if (identity === undefined) throw new DataFolderError('missing', `${root} contains no godwit data; check the path`)
    await FolderLock.assertFree(join(root, 'lock'))
    const lmdb = readLmdbIndex(root)
    const close = async (): Promise<void> => {
      await FolderLock.assertFree(join(root, 'lock')).catch((error: unknown) => {
        throw reasonOf(root, error)
      })
    }
    return { path: root, disk: new NodeDisk(root, 'r'), storeId: identity.id, format: identity.format, lmdb, close }
  } catch (error) {
    throw reasonOf(root, error)
  }
}

function reasonOf(root: string, error: unknown): unknown {
  if (error instanceof LockedError) {
    const who = error.pid === undefined ? 'a broker' : `a broker (process ${error.pid})`
    return new DataFolderError('locked', `${root} is in use by ${who}; stop it first, or read a copy`, error)
  }
  if (error instanceof DataFolderError || (error as { code?: unknown }).code === undefined) return error
  return new DataFolderError('unusable', `${root} cannot be read: ${(error as Error).message}`, error)
}
