import { accessSync, constants, existsSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Config } from '../../config/config.ts'
import { parseFile, valueAt, type ProblemPlace } from '../../config/file.ts'
import type { Flags } from '../../config/overrides.ts'
import { ConfigError, firstProblems, type Problem } from '../../config/problem.ts'
import { readToken } from '../../platform/files/admin-files.ts'
import { ClusterDirectory } from '../../platform/identity/cluster-directory.ts'
import { TlsContexts } from '../../platform/tls/contexts.ts'
import { Exit, CliError, type Io, note } from '../io.ts'
import { printRecord } from '../output.ts'
import { loadAsStart } from './load.ts'

/** `godwit config check`. @throws ConfigError; with `--json` a CliError with the same exit code */
export async function check(flags: Flags & { readonly json?: true }, io: Io): Promise<void> {
  const name = flags.config ?? (io.env['GODWIT_CONFIG'] || undefined)
  let problems: readonly Problem[] = []
  let warnings: readonly Problem[] = []
  try {
    const config = loadAsStart(flags, io.env)
    ;({ problems, warnings } = await checkNamedFiles(config))
  } catch (fault) {
    if (!(fault instanceof ConfigError)) throw fault
    problems = fault.problems
  }
  if (flags.json) {
    printRecord(io, { valid: problems.length === 0, problems, warnings })
    if (problems.length > 0) throw new CliError(Exit.config, '')
    return
  }
  for (const line of firstProblems(warnings)) note(io, `warning: ${line}`)
  if (problems.length > 0) throw new ConfigError(problems)
  note(io, `${name ?? 'the configuration of flags and variables'} is valid`)
}

interface Findings {
  readonly problems: readonly Problem[]
  readonly warnings: readonly Problem[]
}

/** Reads the files that only a start reads: certificates, tokens and the cluster directory. */
export async function checkNamedFiles(config: Config): Promise<Findings> {
  const problems: Problem[] = []
  const warnings: Problem[] = [...(config.auth?.warnings ?? [])]
  const file = config.file && parseFile(config.file.name, config.file.text, [])
  /** Flags and variables can also name most of these files. */
  const placeOf = (path: readonly PropertyKey[]): ProblemPlace => {
    return file && valueAt(file.written, path) !== undefined ? file.where(path) : { source: path.join('.') }
  }
  const attempt = async (path: readonly PropertyKey[], read: () => unknown): Promise<void> => {
    try {
      await read()
    } catch (fault) {
      problems.push({ ...placeOf(path), message: (fault as Error).message })
    }
  }
  for (const [at, { tls }] of config.listeners.entries())
    if (tls)
      await attempt(['listeners', at, 'tls'], async () => {
        const contexts = await TlsContexts.open(tls, Date.now())
        for (const message of contexts.warnings) warnings.push({ ...placeOf(['listeners', at, 'tls']), message })
      })
  const { admin, audit, cluster } = config
  const tokens = [
    [['admin', 'tokenFile'], admin?.tokenFile] as const,
    ...(admin?.tokens ?? []).map((token, at) => [['admin', 'tokens', at, 'file'], token.file] as const),
  ]
  // The start creates missing tokens.
  for (const [path, name] of tokens)
    if (name !== undefined && existsSync(name)) await attempt(path, () => readToken(name))
  if (cluster?.directory !== undefined)
    await attempt(['cluster', 'directory'], () => new ClusterDirectory(cluster.directory!))
  if (audit && audit.inData === undefined)
    await attempt(['audit', 'file'], () => accessSync(dirname(audit.file), constants.W_OK))
  return { problems, warnings }
}
