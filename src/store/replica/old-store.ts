// A restore needs the space of the store that it replaces. All changes go through the log, so that store has data of its own
// only behind the part of the log that the copy has had: the last writes before a failure, which the classes `fsync` and `os`
// acknowledge without the database.

import type { Lsn } from '../port.ts'
import { attempt } from '../../base/util/attempt.ts'
import { bytesOf, type Copy, ReplicaError } from './database.ts'
import { type SealedList, sealedOf } from './sealed-files.ts'
import { firstLsnOf, type WatchedDisk } from './watched-disk.ts'
import { bytesText } from '../../base/util/quantities.ts'

/**
 * The files that a restore must move aside instead of deleting them. If the store has data of its own, these are all files, so
 * that a broker can read it. On a disk with little space, they are only the log files that contain this data.
 * @param sharedEnd the copy has had the log up to here
 * @throws ReplicaError if the copy does not fit beside them
 */
export function filesToKeep(disk: WatchedDisk, copy: Copy, sharedEnd: Lsn): string[] {
  const files = [...disk.files].map(([name, { size }]) => ({ name, size }))
  const own = files.filter(({ name, size }) => (firstLsnOf(name) ?? -Infinity) + size > sharedEnd)
  const freeBytes = attempt(() => disk.freeBytes()) ?? Infinity
  const availableBytes = freeBytes + bytesOf(files) - bytesOf(own)
  if (availableBytes < bytesOf(copy.files)) throw noSpaceError(copy, availableBytes, bytesOf(own))
  // The old store must not take more than half of the space that the node would have without it.
  const keepsAll = own.length > 0 && freeBytes - bytesOf(copy.files) >= bytesOf(files)
  return (keepsAll ? files : own).map(({ name }) => name)
}

/** The files of the old store that the copy has, too. They get no checksums: a node trusts its own disk, as at any start. */
export function filesToReuse(disk: WatchedDisk, copy: Copy, sharedEnd: Lsn): SealedList {
  const own = sealedOf(
    [...disk.files].map(([name, { size }]) => ({ name, size })),
    sharedEnd,
  )
  const sizes = new Map(own.map(({ name, size }) => [name, size]))
  const same = sealedOf(copy.files, sharedEnd).filter(({ name, size }) => sizes.get(name) === size)
  return { history: copy.history ?? [], files: same.map((file) => ({ ...file, sums: [] })) }
}

/** @param keptBytes the size of the files that cannot be deleted for the copy */
export function noSpaceError({ node, files }: Copy, availableBytes: number, keptBytes = 0): ReplicaError {
  const sizes = `it needs ${bytesText(bytesOf(files))}, and ${bytesText(Math.max(0, availableBytes))} are available`
  const kept =
    keptBytes > 0 ? ` in addition to ${bytesText(keptBytes)} of old data with writes that the replica may lack` : ''
  const remedy =
    'Free up space on that volume, or enlarge it. A "replaced" subdirectory of the data directory can be deleted'
  return new ReplicaError(`the replica of "${node}" does not fit into the data directory: ${sizes}${kept}. ${remedy}`)
}
