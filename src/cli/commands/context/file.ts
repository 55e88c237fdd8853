import { mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { z } from 'zod'
import { hostPortText, parseHostPort } from '../../../base/util/host-port.ts'
import { parseJson } from '../../../base/util/attempt.ts'
import { ifPresent } from '../../../base/platform/files/file-system.ts'
import type { AdminFlags } from '../../support/admin/client.ts'
import { CliError, Exit, usageError, type Io } from '../../support/io.ts'
import { expandHome } from '../../../base/platform/files/home.ts'
import { readText } from '../../../base/platform/files/read-file.ts'
import { characterFault } from '../../../base/platform/text/typed-text.ts'
import { shownUrl } from '../../../node/config/secrets.ts'

const path = z.string().overwrite((text) => expandHome(text))

/** How to reach the admin listener of a node. */
const context = z.strictObject({
  data: path.exactOptional(),
  admin: z.string().exactOptional(),
  tokenFile: path.exactOptional(),
})
export type Context = Readonly<z.output<typeof context>>

const fileSchema = z.strictObject({ current: z.string().exactOptional(), contexts: z.record(z.string(), context) })
export type ContextsFile = z.output<typeof fileSchema>

/** The file with the contexts of the user; undefined when the environment names no folder. */
function fileOf(env: Io['env']): string | undefined {
  const home = env['HOME'] || env['USERPROFILE']
  const folder = env['XDG_CONFIG_HOME'] || (home && join(home, '.config'))
  return folder ? join(folder, 'godwit', 'contexts.json') : undefined
}

/** @throws CliError when the file is damaged */
export function readContexts(env: Io['env']): ContextsFile {
  const file = fileOf(env)
  let text: string | undefined
  try {
    text = file && ifPresent(() => readText(file))
  } catch (error) {
    throw new CliError(Exit.failure, `cannot read ${file}: ${(error as Error).message}`)
  }
  const contexts = text === undefined ? { contexts: {} } : fileSchema.safeParse(parseJson(text)).data
  if (contexts) return contexts
  const advice = characterFault(text!) ?? 'correct or delete it, and add the contexts again'
  throw new CliError(Exit.config, `${file} is damaged: ${advice}`)
}

export function writeContexts(contexts: ContextsFile, env: Io['env']): void {
  const file = fileOf(env)
  if (file === undefined) throw new CliError(Exit.failure, 'set HOME or XDG_CONFIG_HOME: contexts are stored there')
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 })
    writeFileSync(`${file}.new`, `${JSON.stringify(contexts, undefined, 2)}\n`, { mode: 0o600 })
    renameSync(`${file}.new`, file)
  } catch (error) {
    throw new CliError(Exit.failure, `cannot write ${file}: ${(error as Error).message}`)
  }
}

/**
 * Adds the selected context to the flags: the one of `--context`, GODWIT_CONTEXT or `context use`, in this order. Flags and
 * variables that name a node take precedence over contexts for all commands.
 * @throws CliError when it does not exist
 */
export function withContext(flags: AdminFlags, env: Io['env']): AdminFlags {
  const { data, admin, tokenFile, context } = flags
  if (data !== undefined || admin !== undefined) {
    if (context !== undefined) throw usageError('--context already selects the node, so omit --data and --admin')
    return flags
  }
  const name = context ?? (env['GODWIT_CONTEXT'] || undefined)
  if (name === undefined && env['GODWIT_DATA']) return flags
  const { current, contexts } = readContexts(env)
  const chosen = name ?? current
  if (chosen === undefined) return flags
  return { ...contextNamed(chosen, contexts), ...(tokenFile !== undefined && { tokenFile }) }
}

/** @throws CliError */
export function contextNamed(name: string, contexts: ContextsFile['contexts']): Context {
  if (Object.hasOwn(contexts, name)) return contexts[name]!
  throw new CliError(Exit.notFound, `there is no context ${JSON.stringify(name)}: see godwit context ls`)
}

/** Checks and normalizes the value of --admin. @throws CliError */
export function adminAddress(text: string): string {
  const address = parseHostPort(text)
  if (typeof address === 'string') throw usageError(`--admin: ${JSON.stringify(shownUrl(text))}: ${address}`)
  return hostPortText(address)
}
