import type { Lsn } from './port.ts'
import { RecordType } from './records/records.ts'
import type { WriteAheadLog } from './wal/wal.ts'

const aliveMs = 10_000

/**
 * Records the time while clients are online and nothing else is written. After a crash, sessions that were online count as
 * disconnected at the time of the last record.
 */
export class AliveRecords {
  readonly #log: WriteAheadLog
  #idleSinceMs: number
  /** `log.next` at `#idleSinceMs`. */
  #idleNext: Lsn

  constructor(log: WriteAheadLog, nowMs: number) {
    this.#log = log
    this.#idleSinceMs = nowMs
    this.#idleNext = log.next
  }

  tick(nowMs: number, onlineSessions: number): void {
    const log = this.#log
    if (log.next !== this.#idleNext) {
      this.#idleNext = log.next
      this.#idleSinceMs = nowMs
    } else if (onlineSessions > 0 && nowMs - this.#idleSinceMs >= aliveMs && !log.full) {
      log.begin(RecordType.alive)
      log.end(false)
      log.commitSoon()
    }
  }
}
