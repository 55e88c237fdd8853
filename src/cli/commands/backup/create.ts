import { mkdirSync, rmSync } from 'node:fs'
import { join, resolve, sep } from 'node:path'
import { identityOf } from '../../../base/platform/files/data-folder.ts'
import { DataSnapshot } from '../../../base/platform/files/data-snapshot.ts'
import { createFolder, rename, sync } from '../../../base/platform/files/file-system.ts'
import { readOnlyCause } from '../../../base/platform/files/read-only.ts'
import { withRemedy } from '../../../base/platform/files/remedy.ts'
import { version } from '../../../base/version.ts'
import { withFileFaults } from '../../support/errors.ts'
import { dataDirectory, type CommonFlags } from '../../support/flags.ts'
import { CliError, Exit, note, usageError, type Io } from '../../support/io.ts'
import { jsonLines } from '../../support/output.ts'
import { type FileCopier, timeName, withCopier } from './files.ts'
import {
  type BackupFile,
  configurationLines,
  contentText,
  type Manifest,
  summaryOf,
  writeManifest,
} from './manifest.ts'
import { saveConfiguration } from './save-configuration.ts'
import { inspectStore, type StoreContent } from './verify.ts'

const maxCopies = 4

/** `godwit backup create`. */
export function create(directory: string, flags: CommonFlags, io: Io): Promise<void> {
  const source = resolve(dataDirectory(flags.data, io.env))
  if ((resolve(directory) + sep).startsWith(source + sep))
    throw usageError(`${directory} is inside the data directory: choose a directory outside it`)
  return withFileFaults(`create a backup in ${directory}`, async () => {
    if (!identityOf(source))
      throw new CliError(Exit.data, `${source} contains no godwit data: specify a data directory with --data`)
    const now = new Date()
    const backup = join(directory, timeName(now))
    const partial = `${backup}.partial`
    createPartial(directory, partial)
    try {
      const { damage, ...content } = await withCopier(io, (copier) => copyStore(source, partial, copier))
      const configuration = saveConfiguration(partial, source, flags.config, io.env)
      const manifest = {
        created: now.toISOString(),
        version,
        source,
        sound: damage.length === 0,
        ...content,
        configuration,
      }
      writeManifest(partial, manifest)
      sync(partial)
      rename(partial, backup)
      sync(directory)
      for (const line of damage) note(io, line)
      report(backup, manifest, flags, io)
    } finally {
      rmSync(partial, { recursive: true, force: true })
    }
  })
}

function createPartial(directory: string, partial: string): void {
  try {
    createFolder(resolve(directory))
    mkdirSync(partial, { mode: 0o700 })
  } catch (error) {
    const why = withRemedy(directory, readOnlyCause(partial, error) as Error)
    throw new CliError(Exit.failure, `cannot create a backup in ${directory}: ${why}`)
  }
}

function report(backup: string, manifest: Manifest, { json }: CommonFlags, io: Io): void {
  io.stdout.write(json ? jsonLines([summaryOf(backup, manifest)]) : `${backup}\n`)
  note(io, `backed up ${contentText(manifest)}`)
  for (const line of configurationLines(manifest)) note(io, line)
  if (!manifest.sound) throw new CliError(Exit.failure, `${manifest.source} is damaged; the backup has the same damage`)
}

/**
 * A broker that restarts rewrites the ends of its files, which corrupts a copy in progress. So the copy is repeated until it
 * is intact, or has the same damage twice: that is damage of the store.
 */
async function copyStore(
  source: string,
  partial: string,
  copier: FileCopier,
): Promise<StoreContent & Pick<Manifest, 'files'>> {
  const target = join(partial, 'data')
  let lastDamage = ''
  for (let attempt = 0; attempt < maxCopies; attempt++) {
    rmSync(target, { recursive: true, force: true })
    const files = await copySnapshot(source, target, copier)
    if (!files) continue
    const content = await inspectStore(partial)
    const damage = content.damage.join('\n')
    if (damage === '' || damage === lastDamage) return { ...content, files }
    lastDamage = damage
  }
  throw new CliError(Exit.failure, `${source} changed during each of ${maxCopies} copies: is its broker restarting?`)
}

/** @returns undefined when there is no snapshot, or one of its files was truncated */
async function copySnapshot(source: string, target: string, copier: FileCopier): Promise<BackupFile[] | undefined> {
  const snapshot = new DataSnapshot(source)
  try {
    const files = snapshot.take()
    if (!files) return undefined
    const copies: BackupFile[] = []
    for (const file of files) {
      const copy = await copier.read(file, target)
      if (copy.bytes < file.bytes) return undefined
      copies.push(copy)
    }
    return copies
  } finally {
    snapshot.close()
  }
}
