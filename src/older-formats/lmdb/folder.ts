import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { DamagedIndexError } from '../../host.ts'
import { rename, sync } from '../../platform/files/file-system.ts'
import { checkIndexFile, lmdbFile } from './file-check.ts'
import type { LmdbEntry } from './entries.ts'

/** The first format without LMDB. */
const ownIndexFormat = 4

/**
 * The LMDB index of a data directory that is opened for writing, if it has one.
 * @throws DamagedIndexError also if it is missing in format 1 to 3, or an error with a `code`
 */
export async function openLmdbIndex(root: string, format: number): Promise<Iterable<LmdbEntry> | undefined> {
  const path = join(root, 'index')
  const file = join(path, lmdbFile)
  if (format >= ownIndexFormat) return existsSync(file) ? entriesOf(path, false) : undefined
  if (indexFolderOf(root) !== path) {
    rename(indexFolderOf(root), path)
    sync(root)
  }
  if (!existsSync(file)) throw new DamagedIndexError(`the index has no ${lmdbFile}`)
  checkIndexFile(file)
  return entriesOf(path, false)
}

/** The LMDB index of a data directory that must not be changed, if it has one. @throws an error with a `code` */
export async function readLmdbIndex(root: string): Promise<Iterable<LmdbEntry> | undefined> {
  const path = indexFolderOf(root)
  return existsSync(join(path, lmdbFile)) ? entriesOf(path, true) : undefined
}

/** An interrupted first start may have left the index under its temporary name. */
function indexFolderOf(root: string): string {
  const path = join(root, 'index')
  return !existsSync(path) && existsSync(`${path}.new`) ? `${path}.new` : path
}

async function entriesOf(path: string, isReadOnly: boolean): Promise<Iterable<LmdbEntry>> {
  const { lmdbEntries } = await import('./read.ts').catch((cause: unknown) => {
    const [why] = (cause as Error).message.split('\n')
    const advice = 'install it with "npm install lmdb@3" where godwit is installed'
    const message = `its index is of an earlier version, which needs the optional package lmdb; ${advice} (${why})`
    // The code shows that it is a fault of the installation, and no bug.
    throw Object.assign(new Error(message, { cause }), { code: 'LMDB_MISSING' })
  })
  return lmdbEntries(path, isReadOnly)
}
