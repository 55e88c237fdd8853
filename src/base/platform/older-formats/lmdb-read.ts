import { readSync } from 'node:fs'
import { join } from 'node:path'
import { DamagedIndexError } from '../../host.ts'
import { lmdbFile, readTree, type Tree } from './lmdb-file-check.ts'
import { openFile } from '../files/file-system.ts'

// The index of formats 1 to 3 is a B+ tree that lmdb-js 3 has written on a 64-bit machine. That package takes 22 MB, so godwit has
// its own reader.
// The numbers are sizes in bytes:
//
//   page         number 8 · txn 8 · unused 2 · flags 2 · size of the offsets 2 · unused 2 · offsets of the nodes, 2 each
//   branch node  child page 6 · key size 2 · key
//   leaf node    value size 4 · flags 2 · key size 2 · key · value, or the number of its first overflow page 8
//
// The offsets count from the end of the page header. Overflow pages are consecutive, and only the first has a header.

export type LmdbEntry = readonly [key: string, value: Uint8Array]

const pageHeaderBytes = 24
const nodeHeaderBytes = 8
const PageFlag = { branch: 1, leaf: 2, overflow: 4 } as const
const overflowNodeFlag = 1

interface IndexFile extends Tree {
  readonly descriptor: number
}

/**
 * All entries of the LMDB index in the folder `path`, ordered by key. No process may be writing to the index. LMDB has no checksums, so
 * only damage to the structure is detected.
 *
 * @throws DamagedIndexError, or the system's error
 */
export function* lmdbEntries(path: string): Generator<LmdbEntry, void, void> {
  using opened = openFile(join(path, lmdbFile))
  try {
    const file = { ...readTree(opened.descriptor), descriptor: opened.descriptor }
    let count = 0
    if (file.root !== undefined)
      for (const entry of entriesBelow(file, file.root, file.depth, new Set())) {
        count++
        yield entry
      }
    if (count !== file.entries) throw new DamagedIndexError(`it has ${count} entries instead of ${file.entries}`)
  } catch (error) {
    const isOutsidePage = /^ERR_(OUT_OF_RANGE|BUFFER_OUT_OF_BOUNDS)$/.test(String((error as { code?: unknown }).code))
    throw isOutsidePage ? new DamagedIndexError('an entry is outside its page', { cause: error }) : error
  }
}

function* entriesBelow(file: IndexFile, number: number, depth: number, seen: Set<number>): Generator<LmdbEntry> {
  if (seen.has(number)) throw new DamagedIndexError(`its page ${number} is used twice`)
  seen.add(number)
  const isLeaf = depth <= 1
  const page = readPage(file, number, isLeaf ? PageFlag.leaf : PageFlag.branch, file.pageBytes)
  for (let at = 0; at < page.readUInt16LE(20); at += 2) {
    const node = page.subarray(pageHeaderBytes + page.readUInt16LE(pageHeaderBytes + at))
    if (isLeaf) yield entryOf(file, node)
    else yield* entriesBelow(file, node.readUIntLE(0, 6), depth - 1, seen)
  }
}

function entryOf(file: IndexFile, node: Buffer): LmdbEntry {
  const valueBytes = node.readUInt32LE(0)
  const keyEnd = nodeHeaderBytes + node.readUInt16LE(6)
  const key = node.toString('utf8', nodeHeaderBytes, keyEnd)
  if ((node.readUInt16LE(4) & overflowNodeFlag) !== 0) {
    const pages = readPage(file, Number(node.readBigUInt64LE(keyEnd)), PageFlag.overflow, pageHeaderBytes + valueBytes)
    return [key, pages.subarray(pageHeaderBytes)]
  }
  if (keyEnd + valueBytes > node.length) throw new DamagedIndexError('an entry is outside its page')
  // The value is copied, so that it does not keep its whole page in memory.
  return [key, Buffer.from(node.subarray(keyEnd, keyEnd + valueBytes))]
}

function readPage(
  { descriptor, pageBytes, fileBytes }: IndexFile,
  number: number,
  flag: number,
  bytes: number,
): Buffer {
  const position = number * pageBytes
  if (position + bytes > fileBytes)
    throw new DamagedIndexError(`it is truncated: no page ${number} in ${fileBytes} bytes`)
  const page = Buffer.alloc(bytes)
  const count = readSync(descriptor, page, 0, bytes, position)
  if (count !== bytes || Number(page.readBigUInt64LE(0)) !== number || (page.readUInt16LE(18) & flag) === 0)
    throw new DamagedIndexError(`its page ${number} is invalid`)
  return page
}
