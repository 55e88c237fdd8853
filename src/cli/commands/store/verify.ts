import { verifyStore } from '../../../store/inspect/verify.ts'
import { type Io, CliError, Exit } from '../../support/io.ts'
import { printRecord } from '../../support/output.ts'
import { damageText, plainDamage } from './damages.ts'
import { statsOf, indexStats, tableStats, tablesText, timeOf } from './stats.ts'
import { filesIn, withStore, type OpenedData } from './open.ts'
import { bytesText, countText, escapeControls, plural, sum } from '../../support/text.ts'
import { table, widthOf } from '../../support/table.ts'

/** Reads a whole data directory, and prints its figures. @throws CliError when something is damaged */
export async function verify(directory: string, json: boolean, io: Io): Promise<void> {
  const report = await withStore(directory, reportOf)
  if (json) printRecord(io, report)
  else io.stdout.write(asText(report, widthOf(io.stdout)))
  if (!report.sound) throw new CliError(Exit.failure, '')
}

function reportOf(opened: OpenedData) {
  const { path, folder, store } = opened
  const { segments, records, damage } = verifyStore(store)
  return {
    sound: damage.length === 0,
    directory: path,
    lastHeardOf: timeOf(store.lastMs + store.aheadMs),
    format: folder.format,
    storeId: folder.storeId,
    log: {
      segments: segments.length,
      bytes: sum(segments, ({ bytes }) => bytes),
      frames: sum(segments, ({ frames }) => frames),
      records: Object.fromEntries(records),
      replayBytes: store.replayBytes,
      tornBytes: store.tornBytes,
    },
    index: indexStats(opened),
    ...statsOf(store),
    tables: tableStats(store),
    quarantine: filesIn(folder, 'quarantine'),
    damage: damage.map(plainDamage),
  }
}

function asText(report: ReturnType<typeof reportOf>, width: number): string {
  const { sound, directory, format, storeId, log, index, sessions, queued, streamed, retained } = report
  const { lastHeardOf, tables, quarantine, damage } = report
  const records = Object.entries(log.records).map(([type, count]) => `${countText(count)} ${type}`)
  const id = storeId.toString(16).padStart(8, '0')
  const rows = [
    ['last active', lastHeardOf ?? 'never'],
    ['log', `${plural(log.segments, 'segment')}, ${bytesText(log.bytes)}, ${plural(log.frames, 'frame')}`],
    ['records', records.join(', ') || 'none'],
    ['to replay', bytesText(log.replayBytes)],
    ['index', `${plural(index.entries, 'entry', 'entries')}, ${bytesText(index.bytes)}`],
    ['sessions', countText(sessions)],
    ['queued', `${plural(queued.messages, 'message')}, ${bytesText(queued.bytes)}`],
    ['in streams', `${plural(streamed.messages, 'message')}, ${bytesText(streamed.bytes)}`],
    ['retained', `${plural(retained.messages, 'message')}, ${bytesText(retained.bytes)}`],
    ['tables', tablesText(tables)],
  ]
  if (log.tornBytes > 0)
    rows.push([
      'incomplete end',
      `${bytesText(log.tornBytes)} of an interrupted write that was never acknowledged: no damage`,
    ])
  for (const { name, bytes } of quarantine) rows.push(['quarantined', `${escapeControls(name)}, ${bytesText(bytes)}`])
  const stats = table(
    rows.map(([name, text]) => [`  ${name}`, text!]),
    { width },
  )
  const verdict = sound ? 'no damage found\n' : damageText(damage)
  return `${escapeControls(directory)}: format ${format}, store ${id}\n\n${stats}\n${verdict}`
}
