import { type Logger, pino } from 'pino'
import { LogLevels } from '../../admin/log-levels.ts'
import type { LogLevel } from '../../admin/api/log-level.ts'
import { clock } from '../../base/platform/host.ts'
import type { OutputStream } from './io.ts'
import { clockText, escapeControls, escapeControlsInLines } from './text.ts'

/** Takes the JSON lines of a log. */
export interface LogSink {
  write(line: string): void
}

/** The log of a node. */
export function createLog(level: LogLevel, sink: LogSink): Logger {
  const settings = {
    level,
    base: null,
    timestamp: pino.stdTimeFunctions.isoTime,
    formatters: { level: (label: string) => ({ level: label }) },
  }
  // JSON leaves C1 controls as they are, and logs are read in terminals. The escapes are valid in JSON.
  return pino(settings, { write: (line) => sink.write(escapeControlsInLines(line)) })
}

/** Writes JSON lines, or short lines on a terminal. */
export function logStream(stream: OutputStream): LogSink {
  return { write: (line) => void stream.write(stream.isTTY ? shortLine(line) : line) }
}

/** Gives each component of the node a log with a level of its own. */
export function createLogLevels(log: Logger, level: LogLevel): LogLevels {
  return new LogLevels(clock, log, () => log.child({}), level)
}

/** `12:03:44 warn  client refused reason="not authorized"`. Control characters are escaped, because fields contain text from clients. */
function shortLine(json: string): string {
  const { level, time, msg, ...fields } = JSON.parse(json) as { level: string; time: string; msg?: string }

  const details = Object.entries(fields).map(([name, value]) => ` ${name}=${shortValue(value)}`)
  return `${clockText(time)} ${level.padEnd(5)} ${escapeControls(`${msg ?? ''}${details.join('')}`)}\n`
}

function shortValue(value: unknown): string {
  if (typeof value === 'string') return /^[\w./:@#+-]+$/.test(value) ? value : JSON.stringify(value)
  // An error's stack is for the JSON log.
  if (typeof value === 'object' && value !== null && 'stack' in value && 'message' in value)
    return JSON.stringify(value.message)
  return JSON.stringify(value)
}
