import { mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { open } from 'lmdb'
import { DamagedIndexError } from '../../host.ts'
import { checkIndexFile, lmdbFile } from './file-check.ts'

/**
 * All entries of the LMDB index in the folder `path`, ordered by key. No process may be writing to it.
 *
 * @param isReadOnly does not write to the folder: LMDB creates a lock file, so it opens a link in a temporary folder
 * @throws DamagedIndexError, or the system's error
 */
export function* lmdbEntries(
  path: string,
  isReadOnly: boolean,
): Generator<readonly [key: string, value: Uint8Array], void, void> {
  const file = join(resolve(path), lmdbFile)
  checkIndexFile(file)
  const folder = isReadOnly ? mkdtempSync(join(tmpdir(), 'godwit-index-')) : path
  try {
    if (isReadOnly) symlinkSync(file, join(folder, lmdbFile))
    const database = open<Buffer, Buffer>({
      path: folder,
      noSubdir: false,
      encoding: 'binary',
      keyEncoding: 'binary',
      readOnly: true,
    })
    try {
      for (const { key, value } of database.getRange({})) yield [key.toString(), value]
    } finally {
      void database.close()
    }
  } catch (error) {
    const { code, message } = error as Error & { code?: unknown }
    // Negative codes are LMDB's own and mean a damaged file; the others are errors of the system.
    throw typeof code === 'number' && code < 0 ? new DamagedIndexError(message, { cause: error }) : error
  } finally {
    if (isReadOnly) rmSync(folder, { recursive: true, force: true })
  }
}
