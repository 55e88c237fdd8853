import { DamagedIndexError } from '../../base/host.ts'
import type { DiskStoreOptions } from '../disk-options.ts'
import { type FrameKey, segmentHead } from '../wal/frame-format.ts'
import type { RecordReplay } from '../recovery/replay-records.ts'
import { Segments } from '../wal/segments.ts'
import type { LmdbEntry } from '../../base/platform/older-formats/lmdb-read.ts'
import { loadEntry } from '../older-formats/lmdb-entries.ts'
import { type IndexEnd, IndexReader } from './reader.ts'
import type { Steps } from '../../base/util/steps.ts'

/**
 * Passes the records of the index to `replay`: of the newest generation with a complete checkpoint, or of the LMDB
 * index of formats 1 to 3.
 * @returns where the next checkpoint continues; undefined: it must write the whole state to new files
 * @throws DamagedIndexError when a part is damaged in both files, StoreFormatError, CorruptRecordError, DiskError
 */
export function* loadIndex(
  options: DiskStoreOptions,
  key: FrameKey,
  replay: RecordReplay,
): Steps<IndexEnd | undefined> {
  const index = findIndex(options, key)
  if (!(index instanceof IndexReader)) {
    for (const entry of index) loadEntry(entry, replay)
    return undefined
  }
  try {
    const [gap] = index.gaps
    if (gap) throw new DamagedIndexError(`bytes ${gap.from} to ${gap.to} cannot be read from ${gap.files}`)
    yield* index.read(replay.indexed)
    for (const damage of index.damage)
      options.log.error(damage, 'an index file is corrupt; its copy is intact, and the next checkpoint rewrites both')
    return index.isAppendable ? index.end : undefined
  } finally {
    index.close()
  }
}

/**
 * The newest index. It is empty if there is none and the log contains all changes.
 * @throws DamagedIndexError, DiskError
 */
export function findIndex(
  { disk, lmdb }: Pick<DiskStoreOptions, 'disk' | 'lmdb'>,
  key: FrameKey,
): IndexReader | Iterable<LmdbEntry> {
  const index = IndexReader.open(disk, key) ?? lmdb
  if (index) return index
  if (isComplete(new Segments(disk))) return []
  throw new DamagedIndexError('the index is missing, and the log does not go back to the beginning')
}

/** Does the log contain all changes since the store was created? Then no index is needed. */
function isComplete(segments: Segments): boolean {
  return segments.all().every(({ first }, at, all) => first === (at === 0 ? 0 : all[at - 1]!.end - segmentHead))
}
