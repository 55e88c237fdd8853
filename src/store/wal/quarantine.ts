import type { Disk, DiskError, DiskFile, Log } from '../../base/host.ts'
import type { Lsn } from '../port.ts'

const folder = 'quarantine'

/** Saves damaged parts of the log for later examination, one file for each. */
export class Quarantine {
  readonly #disk: Disk
  readonly #log: Log
  #saving = 0
  #idle: (() => void) | undefined

  constructor(disk: Disk, log: Log) {
    this.#disk = disk
    this.#log = log
  }

  /**
   * Saves the damaged bytes of [from, to), in the background.
   * @returns the name of the file; '' if there are no bytes, or they cannot be saved
   */
  save(from: Lsn, to: Lsn, bytes: Buffer): string {
    if (bytes.length === 0) return ''
    const own = `${hex(from)}-${hex(to)}.bin`
    const name = `${folder}/${own}`
    let file: DiskFile
    try {
      // It may be incomplete from an earlier start.
      if (this.#disk.list(folder).includes(own)) this.#disk.remove(name)
      this.#disk.makeFolder(folder)
      file = this.#disk.open(name, true)
    } catch (error) {
      this.#log.error({ fault: error, name }, 'could not save the corrupt log bytes')
      return ''
    }
    this.#saving++
    const done = (error: DiskError | undefined) => {
      if (error) this.#log.error({ fault: error, name }, 'could not save the corrupt log bytes')
      file.close()
      if (--this.#saving === 0) this.#idle?.()
    }
    file.write([bytes], 0, (error) => {
      if (error) done(error)
      else file.sync(done)
    })
    return name
  }

  /** Calls `then` when nothing is being saved, possibly at once. */
  whenIdle(then: () => void): void {
    if (this.#saving === 0) then()
    else this.#idle = then
  }
}

function hex(lsn: Lsn): string {
  return lsn.toString(16).padStart(16, '0')
}
