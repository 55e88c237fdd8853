import { internalSessionText } from '../../cluster/internal-names.ts'
import { escapeControls } from '../terminal.ts'

/** A readable size: `12.4 MiB`. */
export function bytesText(bytes: number): string {
  if (bytes < 1024) return `${bytes} B`
  const power = Math.min(4, Math.floor(Math.log2(bytes) / 10))
  return `${(bytes / 1024 ** power).toFixed(1)} ${['KiB', 'MiB', 'GiB', 'TiB'][power - 1]!}`
}

export function countText(count: number): string {
  return count.toLocaleString('en-US')
}

/** `1 message`, `2,000 messages`. */
export function many(count: number, one: string, more = `${one}s`): string {
  return `${countText(count)} ${count === 1 ? one : more}`
}

/** An ISO time for JSON; null for never or unknown. */
export function timeOf(wallMs: number): string | null {
  // The latest time of a Date.
  return wallMs > 0 && wallMs <= 8.64e15 ? new Date(wallMs).toISOString() : null
}

/** Text from a client for a table: escaped and shortened. */
export function cell(text: string): string {
  const harmless = escapeControls(text)
  return harmless.length > mostCell ? `${harmless.slice(0, mostCell - 1)}…` : harmless
}

/** The client id of a session, or the purpose of an internal session of the cluster. */
export function ownerText(clientId: string): string {
  return internalSessionText(clientId) ?? clientId
}

const mostCell = 40

/** Formats a table. @param right columns that are aligned to the right */
export function table(rows: readonly (readonly string[])[], right: ReadonlySet<number> = new Set()): string {
  const widths: number[] = []
  for (const row of rows) for (const [at, text] of row.entries()) widths[at] = Math.max(widths[at] ?? 0, text.length)
  const line = (row: readonly string[]) =>
    row.map((text, at) => (right.has(at) ? text.padStart(widths[at]!) : text.padEnd(widths[at]!))).join('  ')
  return rows.map((row) => `${line(row).trimEnd()}\n`).join('')
}
