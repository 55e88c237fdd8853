import { fstatSync, readSync } from 'node:fs'
import { DamagedIndexError } from '../../host.ts'
import { openFile } from '../files/file-system.ts'

/** LMDB's file in the folder of an index of format 1 to 3. */
export const lmdbFile = 'data.mdb'

/** The B+ tree of the last transaction. */
export interface Tree {
  readonly pageBytes: number
  readonly fileBytes: number
  /** Undefined if the tree is empty. */
  readonly root: number | undefined
  /** The number of pages from the root to a leaf. */
  readonly depth: number
  readonly entries: number
}

/** Checks the meta pages of an LMDB file. @throws DamagedIndexError, or the system's error */
export function checkIndexFile(path: string): void {
  using file = openFile(path)
  readTree(file.descriptor)
}

/**
 * Reads the two meta pages, which are for even and odd transactions. The numbers are offsets:
 *
 *   flags 18 · magic 24 · version 28 · page size 48 · root of the free list 88 · depth 102 · entries 128 · root 136 · txn 152
 *
 * The checks detect files of another kind, overwritten meta pages and truncated files.
 *
 * @throws DamagedIndexError, or the system's error
 */
export function readTree(descriptor: number): Tree {
  const { size } = fstatSync(descriptor)
  const first = readMeta(descriptor, 0)
  const second = readMeta(descriptor, first.pageBytes)
  if (second.pageBytes !== first.pageBytes) throw new DamagedIndexError('its two meta pages do not match')
  const { freeRoot, root, pageBytes, depth, entries } = first.transaction < second.transaction ? second : first
  const missing = [freeRoot, root].find((page) => page !== noPage && (Number(page) + 1) * pageBytes > size)
  if (missing !== undefined) throw new DamagedIndexError(`it is truncated: no page ${missing} in ${size} bytes`)
  return { pageBytes, fileBytes: size, root: root === noPage ? undefined : Number(root), depth, entries }
}

const metaBytes = 160
const metaFlag = 8
const magic = 0xbeefc0de
/** The data version of lmdb-js, which is derived from LMDB 0.9; lmdb-js uses the upper bits for flags. */
const version = 2
const noPage = 0xffff_ffff_ffff_ffffn

function readMeta(descriptor: number, position: number) {
  const meta = Buffer.alloc(metaBytes)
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
  return {
    pageBytes,
    freeRoot: meta.readBigUInt64LE(88),
    depth: meta.readUInt16LE(102),
    entries: Number(meta.readBigUInt64LE(128)),
    root: meta.readBigUInt64LE(136),
    transaction: meta.readBigUInt64LE(152),
  }
}
