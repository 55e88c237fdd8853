import { randomBytes } from 'node:crypto'
import { existsSync, lchownSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join, resolve, sep } from 'node:path'
import { identityOf } from '../../../base/platform/files/data-folder.ts'
import { stateEntries } from '../../../base/platform/files/data-snapshot.ts'
import { createFolder, namesIn, rename, sync } from '../../../base/platform/files/file-system.ts'
import { handedOverNames } from '../../../base/platform/files/handed-over.ts'
import { type KeptRow, keptAccessName, writeKeptAccess } from '../../../base/platform/files/kept-access.ts'
import { isSystemEntry } from '../../../base/platform/files/system-entries.ts'
import { FolderLock, LockedError } from '../../../base/platform/files/folder-lock.ts'
import { replicaMarkerName, restoreMarkerName, restoreMarkerText } from '../../../base/platform/files/restore-marker.ts'
import type { RestoreFlags } from '../backup.ts'
import { confirm } from '../../support/confirm.ts'
import { withFileFaults } from '../../support/errors.ts'
import { dataDirectory } from '../../support/flags.ts'
import { CliError, Exit, note, usageError, type Io, warn } from '../../support/io.ts'
import { escapeControls, plural } from '../../support/text.ts'
import { timeName, withCopier } from './files.ts'
import { laterAccess } from './later-access.ts'
import { contentText, type Manifest, readManifest } from './manifest.ts'
import { restoreConfiguration } from './restore-configuration.ts'

/** Inside the data directory, which may be a mount point and so cannot be renamed. */
const partialName = 'restore.partial'

const outputsWarning =
  'warning: any outputs and bridges resend the messages that they had not yet delivered at the time of the backup. ' +
  'A PostgreSQL output skips the rows that it has already inserted, ' +
  'but can repeat them if there was another restore, a rewind or a database switch since the backup'

/** `godwit restore`. */
export function restore(backup: string, flags: RestoreFlags, io: Io): Promise<void> {
  const data = resolve(dataDirectory(flags.data, io.env))
  const inUse = (error: unknown): never => {
    throw error instanceof LockedError
      ? new CliError(Exit.data, `${data} is ${error.message}: stop the broker first`)
      : error
  }
  return withFileFaults(`restore to ${data}`, async () => {
    const manifest = readManifest(backup)
    if ((data + sep).startsWith(resolve(backup) + sep)) throw usageError(`--data: ${data} is inside the backup`)
    await FolderLock.assertFree(join(data, 'lock')).catch(inUse)
    const replaces = checkTarget(data, flags.replace ?? false)
    if (!manifest.sound) warn(io, 'this is a backup of a damaged data directory; see godwit backup verify')
    if (manifest.commands) note(io, commandsWarning(manifest.commands))
    if ((manifest.streamed ?? manifest.queued) > 0) note(io, outputsWarning)
    const content = `${contentText(manifest)} from ${manifest.created} to ${data}`
    const kept = replaces ? await keptAccess(backup, manifest.created, data, flags, io) : []
    if (flags.dryRun) {
      await readBackup(backup, manifest, undefined, io)
      note(io, `would restore ${content}`)
      return restoreConfiguration(backup, manifest, data, flags, io)
    }
    if (replaces) await confirm(io, `Replace the data in ${data} with the backup from ${manifest.created}?`, flags.yes)
    createFolder(data)
    const lock = await FolderLock.take(join(data, 'lock'), randomBytes(8).toString('hex')).catch(inUse)
    // Checked again, because a broker may have run before the lock was taken.
    try {
      await install(backup, manifest, data, checkTarget(data, replaces), { streamGap: flags.streamGap, kept }, io)
    } finally {
      lock.release()
    }
    note(io, `restored ${content}`)
    await restoreConfiguration(backup, manifest, data, flags, io)
  })
}

/** Lists the revocations that the restore does not undo. */
async function keptAccess(
  backup: string,
  created: string,
  data: string,
  { exact }: RestoreFlags,
  io: Io,
): Promise<readonly KeptRow[]> {
  if (exact) {
    warn(io, 'stored users, passwords, rules, bans and device attributes all revert to the time of the backup')
    return []
  }
  const { rows, lines, doubt } = await laterAccess(backup, data, Date.parse(created))
  if (doubt !== undefined)
    warn(
      io,
      `repeat any user removals, password changes and bans since the backup, because the current data cannot be read completely: ${doubt}`,
    )
  if (lines.length > 0) note(io, 'these changes since the backup stay in effect; add --exact to undo them too:')
  for (const line of lines) note(io, `  ${line}`)
  note(
    io,
    'stored users and allow rules that were added since the backup are removed, and bans that were lifted return',
  )
  return rows
}

function commandsWarning(count: number): string {
  return (
    `warning: the backup has ${plural(count, 'open command')}, which the broker cancels at startup. ` +
    'To continue one, repeat its godwit commands send with --remaining-in ID as the selection; some of those devices may have received it after the backup'
  )
}

/** @returns whether `data` has a store, or remains of one. @throws CliError when it must not be written to */
function checkTarget(data: string, mayReplace: boolean): boolean {
  const names = namesIn(data)
  const other = names.find((name) => !['lock', partialName].includes(name) && !isSystemEntry(name))
  if (other === undefined) return false
  const isStore = names.includes('store.json') || names.includes(partialName)
  if (!isStore)
    throw new CliError(
      Exit.data,
      `${data} contains "${escapeControls(other)}" but no godwit data: choose an empty or new directory`,
    )
  if (!mayReplace)
    throw new CliError(Exit.refused, `${data} already contains godwit data: choose another directory, or add --replace`)
  return true
}

async function readBackup(backup: string, manifest: Manifest, target: string | undefined, io: Io): Promise<void> {
  const problems = await withCopier(io, (copier) => copier.check(backup, manifest, target))
  for (const problem of problems) note(io, problem)
  if (problems.length > 0) throw new CliError(Exit.failure, `${backup} is damaged; nothing was restored`)
  // Refuses a format that this version cannot start with.
  identityOf(join(backup, 'data'))
}

async function install(
  backup: string,
  manifest: Manifest,
  data: string,
  replaces: boolean,
  { streamGap, kept }: { readonly streamGap: number | undefined; readonly kept: readonly KeptRow[] },
  io: Io,
): Promise<void> {
  const partial = join(data, partialName)
  const removePartial = (): void => rmSync(partial, { recursive: true, force: true })
  removePartial()
  try {
    adoptOwner(data, join(data, 'lock'))
    await readBackup(backup, manifest, partial, io)
    writeFileSync(join(partial, restoreMarkerName), restoreMarkerText(streamGap), { mode: 0o600, flush: true })
    writeKeptAccess(partial, kept)
    adoptOwner(data, partial)
  } catch (error) {
    removePartial()
    throw error
  }
  // Before the replaced data leaves, so that a repeated restore still finds its revocations.
  if (kept.length > 0) move([keptAccessName], partial, data)
  else writeKeptAccess(data, [])
  // store.json is moved away first and put in place last, so no broker starts with a mix of two stores after a crash.
  if (replaces) {
    const replaced = join(data, `replaced-${timeName(new Date())}`)
    createFolder(replaced)
    // Without `replica-id`, a start neither continues the copy in the replica nor overwrites the restored store.
    if (existsSync(join(data, 'replica-id')))
      note(io, 'the previous data has a replica: delete it with godwit replica rm before you start the broker')
    move([...stateEntries.toReversed(), 'replica-id', ...handedOverNames], data, replaced)
    note(io, `the previous data is in ${replaced}; delete it when you no longer need it`)
  }
  rmSync(join(data, replicaMarkerName), { force: true })
  move([restoreMarkerName, ...stateEntries], partial, data)
  removePartial()
}

function move(names: readonly string[], from: string, to: string): void {
  for (const name of names.filter((one) => existsSync(join(from, one)))) {
    rename(join(from, name), join(to, name))
    sync(to)
    sync(from)
  }
}

/** After a restore by root, the user of the broker must be able to use the files. */
function adoptOwner(data: string, folder: string): void {
  const { uid, gid } = statSync(data)
  if (process.getuid?.() !== 0 || uid === 0) return
  for (const name of [...readdirSync(folder, { recursive: true, encoding: 'utf8' }), ''])
    lchownSync(join(folder, name), uid, gid)
}
