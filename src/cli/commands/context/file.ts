import { mkdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { hostPortText, parseHostPort } from '../../../base/util/host-port.ts'
import { parseJson } from '../../../base/util/attempt.ts'
import { ifPresent, writeAtomically } from '../../../base/platform/files/file-system.ts'
import type { AdminFlags } from '../../support/admin/client.ts'
import { CliError, Exit, usageError, type Io } from '../../support/io.ts'
import { expandHome } from '../../../base/platform/files/home.ts'
import { readText } from '../../../base/platform/files/read-file.ts'
import { characterFault } from '../../../base/platform/text/typed-text.ts'
import { shownUrl } from '../../../node/config/secrets.ts'

/** How to reach the admin listener of a node. */
export interface Context {
  readonly data?: string
  readonly admin?: string
  readonly tokenFile?: string
}

export interface ContextsFile {
  current?: string
  contexts: Record<string, Context>
}

/** It does not use zod, which takes longer to load than most commands run. @returns undefined: the value is invalid */
function contextsFileOf(value: unknown): ContextsFile | undefined {
  if (!isObject(value)) return undefined
  const { contexts, ...rest } = value
  if (!isObject(contexts) || !hasOnlyTexts(rest, ['current'])) return undefined
  const entries: [name: string, context: Context][] = []
  for (const [name, context] of Object.entries(contexts)) {
    if (!hasOnlyTexts(context, ['data', 'admin', 'tokenFile'])) return undefined
    const fields = Object.entries(context).map(
      ([key, text]) => [key, key === 'admin' ? text : expandHome(text)] as const,
    )
    entries.push([name, Object.fromEntries(fields)])
  }
  return { ...rest, contexts: Object.fromEntries(entries) }
}

function hasOnlyTexts(value: unknown, keys: readonly string[]): value is Record<string, string> {
  return isObject(value) && Object.entries(value).every(([key, text]) => keys.includes(key) && typeof text === 'string')
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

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
  const contexts = text === undefined ? { contexts: {} } : contextsFileOf(parseJson(text))
  if (contexts) return contexts
  const advice = characterFault(text!) ?? 'correct or delete it, and add the contexts again'
  throw new CliError(Exit.config, `${file} is damaged: ${advice}`)
}

export function writeContexts(contexts: ContextsFile, env: Io['env']): void {
  const file = fileOf(env)
  if (file === undefined) throw new CliError(Exit.failure, 'set HOME or XDG_CONFIG_HOME: contexts are stored there')
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 })
    writeAtomically(file, `${JSON.stringify(contexts, undefined, 2)}\n`, false)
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
