import { join } from 'node:path'
import { isEnding, outcomeAt, outcomeChars } from '../../../fleet/commands/outcomes.ts'
import { decodeHeader, partsOfKey, rowKey, rowKinds } from '../../../fleet/commands/rows.ts'
import type { OfflineStore } from '../../../store/inspect/offline.ts'
import { verifyStore } from '../../../store/inspect/verify.ts'
import { withFileFaults } from '../../support/errors.ts'
import type { CommonFlags } from '../../support/flags.ts'
import { CliError, Exit, type Io, note } from '../../support/io.ts'
import { printRecord } from '../../support/output.ts'
import { statsOf } from '../store/stats.ts'
import { withStore } from '../store/open.ts'
import { escapeControls } from '../../support/text.ts'
import { withCopier } from './files.ts'
import { configurationLines, contentText, type Manifest, readManifest, summaryOf } from './manifest.ts'
import { damagedCopies } from './restore-configuration.ts'

export type StoreContent = Pick<Manifest, 'sessions' | 'queued' | 'streamed' | 'retained' | 'commands'> & {
  readonly damage: readonly string[]
}

/** `godwit backup verify`. */
export function verify(backup: string, { json }: CommonFlags, io: Io): Promise<void> {
  return withFileFaults(`read ${backup}`, async () => {
    const manifest = readManifest(backup)
    const changed = await withCopier(io, (copier) => copier.check(backup, manifest))
    const ofStore = changed.length > 0 ? changed : (await inspectStore(backup)).damage
    const damage = [...ofStore, ...damagedCopies(backup, manifest)]
    const sound = damage.length === 0
    if (json) printRecord(io, { ...summaryOf(backup, manifest), sound, damage })
    else if (sound) io.stdout.write(`no damage found: ${contentText(manifest)}\n`)
    else io.stdout.write(damage.map((line) => `${escapeControls(line)}\n`).join(''))
    if (!json) for (const line of configurationLines(manifest)) note(io, line)
    if (!sound) throw new CliError(Exit.failure, `${backup} is damaged`)
  })
}

/** Reads the store of a backup as a start would, and verifies all of its records. */
export function inspectStore(backup: string): Promise<StoreContent> {
  return withStore(join(backup, 'data'), ({ store }) => {
    const { sessions, queued, streamed, retained } = statsOf(store)
    const damage = verifyStore(store).damage.map(({ place, what }) => `${place}: ${what}`)
    const commands = openCommands(store)
    return {
      ...(commands > 0 && { commands }),
      sessions,
      queued: queued.messages,
      streamed: streamed.messages,
      retained: retained.messages,
      damage,
    }
  })
}

/** The number of commands that have a recipient without a stored ending, and can be sent now or after a resume. */
function openCommands({ tables }: OfflineStore): number {
  const rows = tables.get('commands')
  const textOf = (key: string): string => (rows!.get(key) as string | undefined) ?? ''
  const open = new Set<string>()
  for (const key of rows?.keys() ?? []) {
    const { id, kind } = partsOfKey(key)
    const header = kind === rowKinds.outcomes && !open.has(id) && decodeHeader(id, textOf(rowKey(id, rowKinds.header)))
    if (!header || (header.cancelledMs !== undefined && !header.control?.isRevocable)) continue
    const row = textOf(key)
    for (let at = 0; at * outcomeChars < row.length; at++) if (!isEnding(outcomeAt(row, at), header)) open.add(id)
  }
  return open.size
}
