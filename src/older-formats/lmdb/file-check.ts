import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { DamagedIndexError } from '../../host.ts'

/** LMDB's file in the folder of an index of format 1 to 3. */
export const lmdbFile = 'data.mdb'

/**
 * Checks the meta pages of an LMDB file, because LMDB crashes the process (SIGSEGV, SIGBUS) when they are invalid.
 *
 *   page header (24: flags at 18) · MDB_meta                                    twice, for even and odd transactions
 *                                   magic 24 · version 28 · page size 48 · roots of free list and data 88, 136 · txn 152
 *
 * It detects files of another kind, overwritten meta pages and truncated files. LMDB has no checksums, so other damage is
 * not detected.
 *
 * @throws DamagedIndexError, or the system's error
 */
export function checkIndexFile(path: string): void {
  const descriptor = openSync(path, 'r')
  try {
    const { size } = fstatSync(descriptor)
    const meta = Buffer.alloc(metaBytes)
    const first = readMeta(descriptor, meta, 0)
    const second = readMeta(descriptor, meta, first.pageBytes)
    if (second.pageBytes !== first.pageBytes) throw new DamagedIndexError('its two meta pages do not match')
    const { roots, pageBytes } = first.transaction > second.transaction ? first : second
    const missing = roots.find((root) => root !== noPage && (Number(root) + 1) * pageBytes > size)
    if (missing !== undefined) throw new DamagedIndexError(`it is truncated: no page ${missing} in ${size} bytes`)
  } finally {
    closeSync(descriptor)
  }
}

const metaBytes = 160
const metaFlag = 8
const magic = 0xbeefc0de
/** The data version of lmdb-js, which is derived from LMDB 0.9; lmdb-js uses the upper bits for flags. */
const version = 2
const noPage = 0xffff_ffff_ffff_ffffn

function readMeta(descriptor: number, meta: Buffer, position: number) {
  const count = readSync(descriptor, meta, 0, metaBytes, position)
  const pageBytes = meta.readUInt32LE(48)
  const valid =
    count === metaBytes &&
    (meta.readUInt16LE(18) & metaFlag) !== 0 &&
    meta.readUInt32LE(24) === magic &&
    meta.readUInt16LE(28) === version &&
    pageBytes >= 512 &&
    pageBytes <= 65_536
  if (!valid) throw new DamagedIndexError(`no meta page of an index at ${position}`)
  const roots = [meta.readBigUInt64LE(88), meta.readBigUInt64LE(136)]
  return { pageBytes, roots, transaction: meta.readBigUInt64LE(152) }
}
