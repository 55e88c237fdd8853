import { verifyStore } from '../../../store/inspect/verify.ts'
import type { Io } from '../../support/io.ts'
import { jsonLines } from '../../support/output.ts'
import { escapeControls } from '../../support/terminal.ts'
import { damageText, type PlainDamage, plainDamage } from './damages.ts'
import { statsOf, indexStats, type QueueStats, tableStats, tablesText, timeOf } from './stats.ts'
import { filesIn, withStore } from './open.ts'
import { bytesText, countText, plural, sum } from '../../support/text.ts'
import { table, widthOf } from '../../support/table.ts'

interface Report extends QueueStats {
  readonly directory: string
  /** Time of the last write; null without any. */
  readonly lastHeardOf: string | null
  readonly format: number
  readonly storeId: number
  readonly log: {
    readonly segments: number
    readonly bytes: number
    readonly frames: number
    /** By type. */
    readonly records: ReadonlyMap<string, number>
    /** Size of the log that a start replays. */
    readonly replayBytes: number
    /** Size of an incomplete write at the end of the log. */
    readonly tornBytes: number
  }
  readonly index: { readonly bytes: number; readonly entries: number }
  readonly tables: Record<string, number>
  readonly quarantine: readonly { readonly name: string; readonly bytes: number }[]
  readonly damage: readonly PlainDamage[]
}

/** Reads a whole data directory, and prints its figures. @returns false when something is damaged */
export async function verify(directory: string, json: boolean, io: Io): Promise<boolean> {
  const report = await withStore(directory, (opened): Report => {
    const { path, folder, store } = opened
    const { segments, records, damage } = verifyStore(store)
    return {
      directory: path,
      lastHeardOf: timeOf(store.lastMs + store.aheadMs),
      format: folder.format,
      storeId: folder.storeId,
      log: {
        segments: segments.length,
        bytes: sum(segments, ({ bytes }) => bytes),
        frames: sum(segments, ({ frames }) => frames),
        records,
        replayBytes: store.replayBytes,
        tornBytes: store.tornBytes,
      },
      index: indexStats(opened),
      ...statsOf(store),
      tables: tableStats(store),
      quarantine: filesIn(folder, 'quarantine'),
      damage: damage.map(plainDamage),
    }
  })
  const sound = report.damage.length === 0
  io.stdout.write(json ? asJson(report, sound) : asText(report, sound, widthOf(io.stdout)))
  return sound
}

function asJson({ log, ...report }: Report, sound: boolean): string {
  const plain = { ...log, records: Object.fromEntries(log.records) }
  return jsonLines([{ sound, ...report, log: plain }])
}

function asText(
  { directory, format, storeId, log, index, sessions, queued, retained, ...rest }: Report,
  sound: boolean,
  width: number,
): string {
  const { lastHeardOf, tables, quarantine, damage } = rest
  const records = [...log.records].map(([type, count]) => `${countText(count)} ${type}`)
  const id = storeId.toString(16).padStart(8, '0')
  const rows = [
    ['last active', lastHeardOf ?? 'never'],
    ['log', `${plural(log.segments, 'segment')}, ${bytesText(log.bytes)}, ${plural(log.frames, 'frame')}`],
    ['records', records.join(', ') || 'none'],
    ['to replay', bytesText(log.replayBytes)],
    ['index', `${plural(index.entries, 'entry', 'entries')}, ${bytesText(index.bytes)}`],
    ['sessions', countText(sessions)],
    ['queued', `${plural(queued.messages, 'message')}, ${bytesText(queued.bytes)}`],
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
  const verdict = sound ? 'nothing is damaged\n' : damageText(damage)
  return `${escapeControls(directory)}: format ${format}, store ${id}\n\n${stats}\n${verdict}`
}
