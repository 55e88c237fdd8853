import { hash } from 'node:crypto'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { stateEntries } from '../../../base/platform/files/data-snapshot.ts'
import { readText } from '../../../base/platform/files/read-file.ts'
import { CliError, Exit } from '../../support/io.ts'
import { bytesText, plural, sum } from '../../support/text.ts'

// A backup is a directory:
//
//   backup.json   the manifest; written last
//   data/         the files of the data directory
//   config/       the configuration file, and the files in its directory that it names
//   elsewhere/    the other files that it names, under their absolute paths

export const manifestName = 'backup.json'
const format = 1

const count = z.int().min(0)
const fileSchema = z.object({
  name: z.string().refine(isStateFile, 'is not a data directory file'),
  bytes: count,
  sha256: z.string(),
})
const configurationFileSchema = z.object({
  /** Relative to the directory of the configuration file if `isBeside`, and otherwise to the root. */
  name: z.string().refine(staysInside, 'points outside its directory'),
  isBeside: z.boolean(),
  /** Where the broker has read it. */
  path: z.string(),
  sha256: z.string(),
})
const configurationSchema = z.object({
  /** The configuration file first. */
  files: z.array(configurationFileSchema),
  /** What could not be copied, with the reason. */
  missing: z.array(z.string()),
  /** The keys and passwords that are not copied on purpose. */
  leftOut: z.array(z.string()),
})
const manifestSchema = z.object({
  created: z.iso.datetime(),
  version: z.string(),
  source: z.string(),
  sessions: count,
  queued: count,
  /** The messages in streams and outputs. A backup without this field counts them in `queued`. */
  streamed: count.optional(),
  retained: count,
  /** The commands for devices that were open. Absent: none. */
  commands: count.optional(),
  /** False: the store was damaged when it was copied. */
  sound: z.boolean(),
  files: z.array(fileSchema),
  /** Backups of 0.5.0 and earlier have none. */
  configuration: configurationSchema.optional(),
})
export type ConfigurationFile = z.infer<typeof configurationFileSchema>
export type SavedConfiguration = z.infer<typeof configurationSchema>
export type BackupFile = z.infer<typeof fileSchema>
export type Manifest = z.infer<typeof manifestSchema>
export type BackupSummary = Omit<Manifest, 'files'> & { readonly backup: string; readonly bytes: number }

export function writeManifest(backup: string, manifest: Manifest): void {
  const checksums = { sha256: checksumOf(manifest), configurationSha256: configurationChecksumOf(manifest) }
  const text = JSON.stringify({ format, ...manifest, ...checksums }, undefined, 2)
  writeFileSync(join(backup, manifestName), `${text}\n`, { mode: 0o600, flush: true })
}

/** @throws CliError when it is missing, damaged or of a newer format */
export function readManifest(backup: string): Manifest {
  const file = join(backup, manifestName)
  if (!existsSync(file))
    throw new CliError(Exit.notFound, `${backup} is not a backup: cannot find ${manifestName}; see godwit backup ls`)
  const damaged = (cause: string): CliError => new CliError(Exit.failure, `${file} is damaged: ${cause}`)
  let fields: { readonly format?: unknown; readonly sha256?: unknown; readonly configurationSha256?: unknown }
  try {
    fields = Object(JSON.parse(readText(file))) as object
  } catch (fault) {
    throw fault instanceof SyntaxError ? damaged('it is not JSON') : fault
  }
  if (Number(fields.format) > format)
    throw new CliError(Exit.data, `${backup} was written by a newer version; use that version`)
  const { data, error } = manifestSchema.safeParse(fields)
  if (error) throw damaged(`${error.issues[0]!.path.join('.')}: ${error.issues[0]!.message}`)
  if (fields.sha256 !== checksumOf(data) || fields.configurationSha256 !== configurationChecksumOf(data))
    throw damaged('wrong checksum')
  return data
}

export function summaryOf(backup: string, { files, ...rest }: Manifest): BackupSummary {
  return { backup, ...rest, bytes: sum(files, ({ bytes }) => bytes) }
}

export function contentText({ sessions, queued, streamed = 0, retained, files }: Manifest): string {
  const size = bytesText(sum(files, ({ bytes }) => bytes))
  const counts = [
    plural(sessions, 'session'),
    plural(queued, 'queued message'),
    ...(streamed > 0 ? [`${plural(streamed, 'message')} in streams and outputs`] : []),
    plural(retained, 'retained message'),
  ]
  return `${counts.join(', ')} (${size})`
}

export function copyOf(backup: string, { name, isBeside }: ConfigurationFile): string {
  return join(backup, isBeside ? 'config' : 'elsewhere', name)
}

/** Which files a backup has besides the store, and which it lacks. */
export function configurationLines(manifest: Manifest): string[] {
  const paths = manifest.configuration?.files.map(({ path }) => path) ?? []
  return [...paths.map((path) => `included: ${path}`), ...gapLines(manifest)]
}

/** What a broker may need that the backup lacks. */
export function gapLines({ configuration }: Manifest): string[] {
  const none = 'not included: configuration, users and ACL files'
  if (!configuration) return [`${none}, because an earlier version created this backup`]
  const { files, missing, leftOut } = configuration
  return [
    ...(files.length + missing.length === 0
      ? [`${none}; if the broker has any, specify its configuration with backup create --config`]
      : []),
    ...missing.map((what) => `warning: the backup does not include ${what}`),
    ...leftOut.map((what) => `not included: ${what}`),
  ]
}

function checksumOf(manifest: Manifest): string {
  // The schema puts the fields in a fixed order. It omits the later fields, so that earlier versions accept the checksum.
  return hash(
    'sha256',
    JSON.stringify(manifestSchema.omit({ streamed: true, commands: true, configuration: true }).parse(manifest)),
  )
}

function configurationChecksumOf({ configuration }: Manifest): string | undefined {
  return configuration && hash('sha256', JSON.stringify(configurationSchema.parse(configuration)))
}

function staysInside(name: string): boolean {
  return !/^[a-z]:|\0/i.test(name) && name.split(/[/\\]/).every((part) => !['', '.', '..'].includes(part))
}

/** A restore must not write outside the data directory. */
function isStateFile(name: string): boolean {
  const parts = name.split(/[/\\]/)
  return stateEntries.some((entry) => entry === parts[0]) && !parts.includes('..') && !name.includes('\0')
}
