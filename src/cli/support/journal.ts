import { fstatSync } from 'node:fs'
import { attempt } from '../../base/util/attempt.ts'

/** The syslog severity of each log level (RFC 5424, 6.2.1). */
export const severities = { error: 3, warn: 4, info: 6, debug: 7 } as const

/** The severity of a JSON line of the log. */
export function severityOf(line: string): number {
  const level = /^{"level":"(warn|info|debug)"/.exec(line)?.[1] ?? 'error'
  return severities[level as keyof typeof severities]
}

/**
 * Whether a stream leads to systemd's journal. A process with redirected output also inherits JOURNAL_STREAM, so
 * systemd.exec(5) says to compare its device and inode numbers with those of the stream.
 */
export function isJournal(stream: object, journalStream: string | undefined): boolean {
  const { fd } = stream as { readonly fd?: number }
  if (!journalStream || fd === undefined) return false
  const stats = attempt(() => fstatSync(fd, { bigint: true }))
  return stats !== undefined && journalStream === `${stats.dev}:${stats.ino}`
}

/** Adds the prefix of sd-daemon(3) to each line, because the journal makes an entry of each. */
export function withPriority(severity: number, lines: string): string {
  return lines.replace(/[^\n]+/g, `<${severity}>$&`)
}
