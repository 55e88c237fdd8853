import { once } from 'node:events'
import { createWriteStream, renameSync, rmSync, statSync } from 'node:fs'
import type { Writable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { faultText } from '../../../node/config/files.ts'
import { CliError, Exit, interruptible, note, type Io } from '../io.ts'
import { jsonLines } from '../output.ts'
import { countText, plural } from '../text.ts'
import { Progress } from '../progress.ts'
import { pagesOf } from '../../../admin/api/index.ts'

export interface ExportPage<Cursor> {
  readonly items: readonly object[]
  readonly next?: Cursor | undefined
  /** The number of messages on all pages; only on the first one. */
  readonly total?: number | undefined
}

/**
 * Writes messages as NDJSON, page by page.
 * @param to undefined: stdout
 * @param read gets `next` of the page before
 * @throws CliError when the file cannot be written
 */
export async function exportMessages<Cursor>(
  to: string | undefined,
  io: Io,
  read: (cursor: Cursor | undefined) => Promise<ExportPage<Cursor>>,
): Promise<void> {
  using progress = new Progress(io)
  let count = 0
  let total: number | undefined
  const write = async (out: Writable): Promise<void> => {
    for await (const page of pagesOf(read)) {
      if (page.items.length > 0 && !out.write(jsonLines(page.items))) await once(out, 'drain')
      count += page.items.length
      total ??= page.total
      progress.show(() => `exported: ${countText(count)}${total === undefined ? '' : ` of ${countText(total)}`}`)
    }
  }
  try {
    await (to === undefined ? write(io.stdout) : writeFile(to, io, write))
  } catch (error) {
    // A reader such as `head` has closed the pipe, which is no error.
    if ((error as NodeJS.ErrnoException).code !== 'EPIPE') throw error
  }
  progress.end()
  if (to !== undefined || io.stderr.isTTY) note(io, `${plural(count, 'message')} exported`)
}

/** Replaces the file at the end, so that an incomplete export never looks like a complete one. */
async function writeFile(path: string, io: Io, write: (out: Writable) => Promise<void>): Promise<void> {
  // Devices and pipes are written directly.
  const isSpecial = statSync(path, { throwIfNoEntry: false })?.isFile() === false
  const part = isSpecial ? path : `${path}.part`
  const out = createWriteStream(part, { mode: 0o600 })
  const writeAll = async (): Promise<void> => {
    await write(out)
    out.end()
    await finished(out)
  }
  try {
    // `finished` also rejects when the file cannot be opened.
    await interruptible(io, Promise.race([writeAll(), finished(out)]))
    if (!isSpecial) renameSync(part, path)
  } catch (error) {
    out.destroy()
    if (!isSpecial) rmSync(part, { force: true })
    if (error instanceof CliError) throw error
    throw new CliError(Exit.failure, `cannot write ${path}: ${faultText(error)}`)
  }
}
