import type { Disk, Log } from '../base/host.ts'
import type { Lsn } from './port.ts'

/** The free space of the disk at the last update. */
export class DiskSpace {
  freeBytes = Infinity
  /** Less than the reserve is free. */
  isLow = false
  readonly #disk: Disk
  readonly #log: Log
  readonly #reserveBytes: number
  /** Lsn at the last update. */
  #updatedAt: Lsn = 0

  constructor(disk: Disk, log: Log, reserveBytes: number) {
    this.#disk = disk
    this.#log = log
    this.#reserveBytes = reserveBytes
  }

  get spareBytes(): number {
    return Math.max(0, this.freeBytes - this.#reserveBytes)
  }

  /** The log has grown so much since the last update that the disk may be full. */
  isOutdated(next: Lsn): boolean {
    return next - this.#updatedAt > this.#reserveBytes / 4
  }

  /**
   * Returns whether `isLow` has changed.
   * @param next end of the log
   * @param written end of the part that is on disk
   */
  update(next: Lsn, written: Lsn): boolean {
    this.#updatedAt = next
    try {
      this.freeBytes = this.#disk.freeBytes() - (next - written)
    } catch (error) {
      this.#log.warn({ fault: String(error) }, 'cannot determine the free disk space')
      return false
    }
    const wasLow = this.isLow
    this.isLow = this.freeBytes < this.#reserveBytes
    return this.isLow !== wasLow
  }
}
