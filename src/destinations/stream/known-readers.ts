import { hashOf } from '../../base/util/hash.ts'
import { ReaderTable, type ReaderTableParts } from './reader-table.ts'

/**
 * In which stream each group and persistent reader has stored its offset. Every node has a copy, so that this is still known when
 * the stream is deleted, or lost with its node.
 */
export class KnownReaders {
  readonly table: ReaderTable

  /** @param self the name of this node */
  constructor(parts: ReaderTableParts, self: string) {
    this.table = new ReaderTable(parts, { name: 'known-readers', self, maxValues: 100_000 })
  }

  /** Whether any stream with its address has stored this offset. */
  hasRead(key: string): boolean {
    return this.table.get(key) !== undefined
  }

  /** @param key of a stored offset @param streamHash a result of `hashOfStream` */
  hasReadOther(key: string, streamHash: number): boolean {
    const known = this.table.get(key)
    return known !== undefined && known !== streamHash
  }

  /** @param streamId undefined: the offset was removed from a stream that stays */
  record(key: string, streamId: string | undefined): void {
    this.table.set(key, streamId === undefined ? undefined : hashOfStream(streamId))
  }
}

/** Has 32 bits, and is never 0. */
export function hashOfStream(streamId: string): number {
  return hashOf(streamId) || 1
}
