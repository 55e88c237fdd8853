import { hash } from 'node:crypto'
import { lchownSync, lstatSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { sync } from '../../../base/platform/files/file-system.ts'
import { isSameDirectory } from '../../../base/platform/files/same-path.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { canAsk, confirm } from '../../support/confirm.ts'
import { withFileFaults } from '../../support/errors.ts'
import { CliError, Exit, type Io, note, warn } from '../../support/io.ts'
import { escapeControls } from '../../support/text.ts'
import type { RestoreFlags } from '../backup.ts'
import { defaultsFrom } from '../config/location.ts'
import { type ConfigurationFile, copyOf, gapLines, type Manifest } from './manifest.ts'
import { isRegularFile } from './named-files.ts'

interface Placement {
  readonly file: ConfigurationFile
  readonly target: string
  /** The target is in the directory of `--config-to`. Otherwise only the backup names it. */
  readonly isRequested: boolean
}

/**
 * Offers the configuration files of a backup. It replaces no file, and writes only into the directory of `--config-to`, and to
 * paths that the operator has seen and confirmed on a terminal.
 * @param data the restored data directory
 */
export async function restoreConfiguration(
  backup: string,
  manifest: Manifest,
  data: string,
  flags: RestoreFlags,
  io: Io,
): Promise<void> {
  const placements = (manifest.configuration?.files ?? []).map((file) => placementOf(file, flags.configTo))
  const absent: Placement[] = []
  for (const placement of placements) {
    const { file, target } = placement
    const copy = copyOf(backup, file)
    if (hasContent(target, file)) continue
    if (!hasContent(copy, file)) warn(io, `cannot restore ${target}, because ${copy} is damaged`)
    else if (attempt(() => lstatSync(target))) note(io, `kept ${target}, which differs from ${copy}`)
    else absent.push(placement)
  }
  const install = async ({ file, target }: Placement): Promise<void> => {
    if (flags.dryRun) return note(io, `would restore ${target}`)
    const content = readFileSync(copyOf(backup, file))
    await withFileFaults(escapeControls(`restore ${target}`), () => createFile(target, content, data))
    note(io, `restored ${target}`)
  }
  for (const placement of absent.filter(({ isRequested }) => isRequested)) await install(placement)
  const offered = absent.filter(({ isRequested }) => !isRequested)
  for (const { file, target } of offered) note(io, `${target} does not exist; its copy is ${copyOf(backup, file)}`)
  if (offered.length > 0) {
    if (await agrees(flags, io)) for (const placement of offered) await install(placement)
    else warn(io, 'copy these files into place before you start the broker')
  }
  for (const line of gapLines(manifest)) note(io, line)
  const [main] = placements
  const used = main && attempt(() => hasContent(main.target, main.file) && defaultsFrom(main.target, {}, io.env).data)
  if (used && !isSameDirectory(used, data))
    warn(io, `${main.target} uses the data directory ${used}; start the broker with --data ${data}`)
}

/** The copies in a backup that differ from its manifest. */
export function damagedCopies(backup: string, { configuration }: Manifest): string[] {
  return (configuration?.files ?? [])
    .filter((file) => !hasContent(copyOf(backup, file), file))
    .map((file) => `${copyOf('', file)}: missing, or wrong checksum`)
}

function placementOf(file: ConfigurationFile, folder: string | undefined): Placement {
  return folder !== undefined && file.isBeside
    ? { file, target: resolve(folder, file.name), isRequested: true }
    : { file, target: resolve(file.path), isRequested: false }
}

function hasContent(path: string, { sha256 }: ConfigurationFile): boolean {
  return isRegularFile(path) && attempt(() => hash('sha256', readFileSync(path))) === sha256
}

/** `--yes` is no answer to this question, because it was given before the paths were shown. */
async function agrees({ yes, dryRun }: RestoreFlags, io: Io): Promise<boolean> {
  if (yes || dryRun || !canAsk(io)) return false
  try {
    await confirm(io, 'Create these files?')
    return true
  } catch (error) {
    if (error instanceof CliError && error.exit === Exit.refused) return false
    throw error
  }
}

/** After a restore by root, the file and its new folders belong to the owner of `data`, so that the broker can read it. */
function createFile(path: string, content: Buffer, data: string): void {
  const first = mkdirSync(dirname(path), { recursive: true, mode: 0o700 }) ?? path
  try {
    writeFileSync(path, content, { mode: 0o600, flag: 'wx', flush: true })
  } catch (error) {
    // A part of a users file would lock out the other users.
    if ((error as NodeJS.ErrnoException).syscall !== 'open') rmSync(path, { force: true })
    throw error
  }
  const { uid, gid } = statSync(data)
  for (let at = path; at.length >= first.length; at = dirname(at)) {
    if (process.getuid?.() === 0 && uid !== 0) lchownSync(at, uid, gid)
    sync(dirname(at))
  }
}
