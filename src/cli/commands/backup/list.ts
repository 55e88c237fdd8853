import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { withFileFaults } from '../../support/errors.ts'
import { type Column, numbers, printRows, type ShowFlags } from '../../support/output.ts'
import { CliError, Exit, type Io, note } from '../../support/io.ts'
import { bytesText } from '../../support/text.ts'
import { type BackupSummary, manifestName, readManifest, summaryOf } from './manifest.ts'

/** `godwit backup ls`. Reads only the manifests. */
export async function list(directory: string, flags: ShowFlags, io: Io): Promise<void> {
  if (!existsSync(directory)) throw new CliError(Exit.notFound, `there is no directory ${directory}`)
  const names = await withFileFaults(`read ${directory}`, () => readdirSync(directory))
  const rows: BackupSummary[] = []
  let unreadable = 0
  for (const backup of [directory, ...names.map((name) => join(directory, name))])
    try {
      if (backup.endsWith('.partial')) note(io, `${backup} is incomplete`)
      else if (existsSync(join(backup, manifestName))) rows.push(summaryOf(backup, readManifest(backup)))
    } catch (error) {
      unreadable++
      note(io, (error as Error).message)
    }
  rows.sort((a, b) => Date.parse(a.created) - Date.parse(b.created))
  printRows(rows, columns, flags, io)
  if (unreadable > 0) throw new CliError(Exit.failure, '')
}

const columns: readonly Column<BackupSummary>[] = [
  { head: 'BACKUP', plain: ({ backup }) => backup },
  { head: 'CREATED', plain: ({ created }) => created },
  numbers('SIZE', ({ bytes }) => bytes, bytesText),
  numbers('SESSIONS', ({ sessions }) => sessions),
  numbers('QUEUED', ({ queued }) => queued),
  numbers('RETAINED', ({ retained }) => retained),
  { head: 'SOURCE', plain: ({ source, sound }) => (sound ? source : `${source} (damaged)`) },
]
