import { close, closeSync, openSync, stat, write, writeSync } from 'node:fs'
import type { Log } from '../../host.ts'
import { readOnlyCause } from './read-only.ts'
import { type FileId, fileIdOf, isRotated } from './rotation.ts'

/** Most bytes that wait for the disk. */
const maxBytes = 4 * 1024 * 1024

/** Appends lines to a file in the background. Lines that cannot be written are kept, up to a limit, and tried again. */
export class AuditFile {
  readonly #path: string
  readonly #log: Log
  #descriptor: number
  #id: FileId
  #lines: string[] = []
  /** Bytes that are being written, or could not be written. */
  #batch: Buffer = Buffer.alloc(0)
  #bytes = 0
  #writing = false
  #failed = false
  #cannotReopen = false
  #closed = false
  #idle: (() => void) | undefined
  /** Descriptor of a rotated file, to be closed after the current write. */
  #old: number | undefined

  /** Creates the file with mode 0600 if it does not exist. @throws as `node:fs` does */
  constructor(path: string, log: Log) {
    this.#path = path
    this.#log = log
    this.#descriptor = openAudit(path)
    this.#id = fileIdOf(this.#descriptor)
  }

  write(line: string): boolean {
    const bytes = Buffer.byteLength(line)
    if (this.#closed || this.#bytes + bytes > maxBytes) return false
    this.#bytes += bytes
    this.#lines.push(line)
    this.#next()
    return true
  }

  /** For logrotate: further lines go to a new file at the path. @throws as `node:fs` does */
  reopen(): void {
    const fresh = openAudit(this.#path)
    if (this.#old === undefined && this.#writing) this.#old = this.#descriptor
    else close(this.#descriptor, () => {})
    this.#descriptor = fresh
    this.#id = fileIdOf(fresh)
    this.#next()
  }

  /** Writes the remaining lines, then closes the file. */
  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    if (this.#writing) await new Promise<void>((resolve) => (this.#idle = resolve))
    const rest = Buffer.concat([this.#batch, Buffer.from(this.#lines.join(''))])
    try {
      for (let at = 0; at < rest.length;) at += writeSync(this.#descriptor, rest, at)
    } catch (err) {
      this.#logFailure(err as Error)
    }
    closeSync(this.#descriptor)
  }

  #next(): void {
    if (this.#writing) return
    if (this.#batch.length === 0) {
      if (this.#lines.length === 0) return
      this.#batch = Buffer.from(this.#lines.splice(0).join(''))
    }
    this.#writing = true
    const descriptor = this.#descriptor
    // logrotate may send no signal.
    stat(this.#path, { bigint: true }, (_error, atPath) => {
      const isStale = descriptor === this.#descriptor && isRotated(this.#id, atPath)
      this.#append(isStale ? this.#followRotation() : descriptor)
    })
  }

  /** @returns the descriptor of the new file, or that of the old one if the new one cannot be opened */
  #followRotation(): number {
    try {
      const old = this.#descriptor
      this.#descriptor = openAudit(this.#path)
      this.#id = fileIdOf(this.#descriptor)
      this.#cannotReopen = false
      close(old, () => {})
    } catch (error) {
      const fields = { err: (error as Error).message, file: this.#path }
      if (!this.#cannotReopen)
        this.#log.error(fields, 'the audit log cannot be reopened; writing continues in the old file')
      this.#cannotReopen = true
    }
    return this.#descriptor
  }

  #append(descriptor: number): void {
    write(descriptor, this.#batch, (error, written) => {
      this.#writing = false
      if (this.#old !== undefined) close(this.#old, () => {})
      this.#old = undefined
      if (error) this.#logFailure(error)
      else {
        this.#failed = false
        this.#bytes -= written
        this.#batch = this.#batch.subarray(written)
      }
      if (this.#idle) this.#idle()
      // After a fault, the next line triggers the next attempt.
      else if (!error) this.#next()
    })
  }

  #logFailure(err: Error): void {
    if (this.#failed) return
    this.#failed = true
    this.#log.error({ err: err.message, file: this.#path }, 'the audit log cannot be written')
  }
}

function openAudit(path: string): number {
  try {
    return openSync(path, 'a', 0o600)
  } catch (error) {
    throw readOnlyCause(path, error)
  }
}
