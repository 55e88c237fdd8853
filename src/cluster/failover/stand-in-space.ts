import { bytesOf, type Copy } from '../../replica/database.ts'
import type { WatchedDisk } from '../../replica/watched-disk.ts'
import { sizesOf, type StoreSizes } from '../../store/disk-options.ts'
import { attempt } from '../../util/attempt.ts'

/** How many more bytes must be free before this node can take a copy over. 0: it has the space. */
export type MissingSpace = (copy: Copy) => number

/**
 * The node must go on storing the messages of its own clients. So its reserve stays free, and so does an eighth of the size of
 * its store, because by default its queues and streams may use only 90% of what they have and what is free.
 */
export function missingSpaceOn(disk: WatchedDisk, sizes: Partial<StoreSizes> | undefined): MissingSpace {
  return ({ files }) => {
    const spareBytes = attempt(() => disk.freeBytes() - sizesOf({ ...sizes, disk }).reserveBytes) ?? Infinity
    return Math.max(0, Math.ceil(bytesOf(files) + bytesOf(disk.files.values()) / 8 - spareBytes))
  }
}
