// Log files do not use `fs.Utf8Stream`. After each failed `reopen`, it later closes the old file descriptor once more, and by then
// that number can belong to a client or to the store.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, closeSync, openSync, statSync } from 'node:fs'
import type { Socket } from 'node:net'
import { serviceRemedy } from '../../../base/platform/files/remedy.ts'
import { readOnlyCause } from '../../../base/platform/files/read-only.ts'
import { fileIdOf, isRotated } from '../../../base/platform/files/rotation.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { faultText } from '../../../node/config/files.ts'
import type { LogDestination } from '../../../node/config/log.ts'
import { CliError, Exit, type Io, type OutputStream, warn } from '../../support/io.ts'
import { isJournal, severityOf, withPriority } from '../../support/journal.ts'
import { logStream, type LogSink } from '../../support/logger.ts'
import { escapeControls } from '../../support/text.ts'

interface OpenLog extends LogSink {
  /** For logrotate: further lines go to new files at the paths. */
  reopen(): void
}

/** Opens the destinations of `logTo`. They stay open until the process ends. @throws CliError */
export async function openLog(destinations: readonly LogDestination[], io: Io): Promise<OpenLog> {
  const report = (text: string): void => warn(io, text)
  const sinks: (LogSink & Partial<OpenLog>)[] = []
  for (const to of new Set(destinations))
    if (to === 'syslog') sinks.push(await openSyslog(io.env, report))
    else sinks.push(typeof to === 'string' ? openStream(io[to], io.env) : new LogFile(to.file, report))
  return {
    write: (line) => sinks.forEach((sink) => sink.write(line)),
    reopen: () => sinks.forEach((sink) => sink.reopen?.()),
  }
}

function openStream(stream: OutputStream, env: Io['env']): LogSink {
  if (!isJournal(stream, env['JOURNAL_STREAM'])) return logStream(stream)
  return { write: (line) => void stream.write(withPriority(severityOf(line), line)) }
}

/** Writes each line at once, so that the last lines before a crash are in the file. */
class LogFile implements OpenLog {
  readonly #path: string
  readonly #report: (text: string) => void
  #descriptor: number
  #isFailing = false
  #cannotReopen = false

  constructor(path: string, report: (text: string) => void) {
    this.#path = path
    this.#report = report
    try {
      this.#descriptor = this.#open()
    } catch (error) {
      throw new CliError(Exit.failure, escapeControls(this.#faultOf(error)))
    }
  }

  write(line: string): void {
    // A logrotate rule may signal nobody, or only the Mosquitto service that this broker has replaced.
    const atPath = attempt(() => statSync(this.#path, { bigint: true }))
    try {
      if (isRotated(fileIdOf(this.#descriptor), atPath)) this.#reopen()
      appendFileSync(this.#descriptor, line)
      this.#isFailing = false
    } catch (error) {
      if (!this.#isFailing) this.#report(this.#faultOf(error))
      this.#isFailing = true
    }
  }

  reopen(): void {
    this.#cannotReopen = false
    this.#reopen()
  }

  #reopen(): void {
    try {
      const old = this.#descriptor
      this.#descriptor = this.#open()
      this.#cannotReopen = false
      closeSync(old)
    } catch (error) {
      if (!this.#cannotReopen) this.#report(`${this.#faultOf(error)}; writing continues in the old file`)
      this.#cannotReopen = true
    }
  }

  #open(): number {
    return openSync(this.#path, 'a', 0o640)
  }

  #faultOf(error: unknown): string {
    const why = (error as NodeJS.ErrnoException).code === 'ENOENT' ? 'its directory does not exist' : faultText(error)
    return `cannot write the log ${this.#path}: ${why}${serviceRemedy(this.#path, readOnlyCause(this.#path, error))}`
  }
}

/** The facility `daemon`, as its share of a priority (RFC 5424, 6.2.1). */
const daemon = 3 * 8
/** Above this, lines are dropped: a syslog daemon that hangs must not fill the memory. */
const maxUnsentBytes = 2 ** 20

/** Uses `logger` of util-linux, because Node.js has no datagrams on Unix sockets. It ends with its input. */
async function openSyslog(env: Io['env'], report: (text: string) => void): Promise<LogSink> {
  // Detached, so that Ctrl-C does not end it before the last lines.
  const child = spawn('logger', ['--tag', 'godwit', '--prio-prefix', '--size', '8192'], {
    stdio: ['pipe', 'ignore', 'ignore'],
    env: { PATH: env['PATH'] },
    detached: true,
  })
  await once(child, 'spawn').catch((error: unknown) => {
    throw new CliError(Exit.failure, `logTo: syslog requires the logger command from util-linux: ${faultText(error)}`)
  })
  const input = child.stdin as Socket
  child.once('exit', () => report('the logger process has exited: nothing is being sent to syslog')).unref()
  input.on('error', () => {}).unref()
  return {
    write(line) {
      if (input.writable && input.writableLength < maxUnsentBytes) input.write(`<${daemon + severityOf(line)}>${line}`)
    },
  }
}
