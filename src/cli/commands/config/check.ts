import { existsSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { loadConfig, type Config } from '../../../node/config/config.ts'
import { parseFile, type ProblemPlace } from '../../../node/config/file.ts'
import { faultText, type ReadFile } from '../../../node/config/files.ts'
import { clusterWarnings } from '../../../node/config/cluster.ts'
import { filterWarnings } from '../../../node/config/filter-warnings.ts'
import { Conversion, importedUsersFile } from '../../../node/config/mosquitto/conversion.ts'
import { sqlPasswordFile } from '../../../node/config/mosquitto/go-auth.ts'
import { type ConfLine, results } from '../../../node/config/mosquitto/lines.ts'
import { outputWarnings } from '../../../node/config/outputs.ts'
import type { Flags } from '../../../node/config/overrides.ts'
import { uncoveredWarnings } from '../../../node/config/rule-sources.ts'
import { ConfigError, firstProblems, type Problem, problemText } from '../../../node/config/problem.ts'
import { reviewRules } from '../../../node/config/rule-review/context.ts'
import { loadHooks } from '../../../node/hooks-module.ts'
import { skippedImport } from '../../../node/mosquitto-db/skipped.ts'
import { readToken } from '../../../base/platform/files/admin-files.ts'
import { ClusterDirectory } from '../../../base/platform/identity/cluster-directory.ts'
import { TlsContexts } from '../../../base/platform/tls/contexts.ts'
import type { CommonFlags } from '../../support/flags.ts'
import { CliError, Exit, type Io, note, warn } from '../../support/io.ts'
import { printRecord } from '../../support/output.ts'
import { readTextFile, readWith } from '../../support/read-file.ts'
import { escapeControls } from '../../support/text.ts'
import { storedEntriesOf } from '../acl/review.ts'
import { brokerUserOf, isDenialCertain } from './broker-user.ts'
import { loadWithPaths } from './load.ts'
import { readableSecrets } from './readable-secrets.ts'
import { auditObstacles, type Obstacle, startObstacles } from './start-obstacles.ts'
import { unreadableFiles } from './unreadable-files.ts'
import { valueAt } from '../../../node/config/readings.ts'
import { destinationWarnings, tenantWarnings } from '../../../node/config/user-tenants.ts'

/** Enough for all options of a mosquitto.conf. */
const maxWarnings = 100

/** `godwit config check`. @throws ConfigError; with `--json` a CliError with the same exit code */
export async function check(flags: Flags & { readonly json?: true }, io: Io): Promise<void> {
  const name = flags.config ?? (io.env['GODWIT_CONFIG'] || undefined)
  let problems: readonly Problem[] = []
  let warnings: readonly Problem[] = []
  try {
    const { config, paths } = loadWithPaths(flags, io)
    const user = brokerUserOf(config)
    ;({ problems, warnings } = await checkNamedFiles(config, io.env, await startObstacles(config, user, io.env)))
    await loadHooks(config)
    for (const { file, message, advice } of unreadableFiles(config, paths)) {
      const found = { source: file, message: `${message}; ${advice}` }
      if (user.kind === 'owner' && isDenialCertain(user, file, 'read')) problems = [...problems, found]
      else warnings = [found, ...warnings]
    }
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error
    problems = error.problems
  }
  if (flags.json) {
    printRecord(io, { valid: problems.length === 0, problems, warnings })
    if (problems.length > 0) throw new CliError(Exit.config, '')
    return
  }
  for (const line of firstProblems(warnings, maxWarnings)) warn(io, line)
  if (problems.length > 0) throw new ConfigError(problems)
  if (name === undefined) warn(io, 'no configuration file was read; specify one with godwit config check FILE')
  note(io, `${name ?? 'the configuration from flags and variables'} is valid`)
}

interface Findings {
  readonly problems: readonly Problem[]
  readonly warnings: readonly Problem[]
}

/**
 * Reads the files that only a start reads: certificates, tokens and the cluster directory.
 * @param obstacles are added to the findings, with their places in the file
 */
export async function checkNamedFiles(
  config: Config,
  env: Io['env'] = {},
  obstacles: readonly Obstacle[] = [],
): Promise<Findings> {
  const user = brokerUserOf(config)
  const problems: Problem[] = []
  const auths = [config.auth, ...(config.listenerAuth?.values() ?? [])]
  const warnings = [
    ...(config.file?.converted?.notes ?? []),
    ...auths.flatMap((auth) => auth?.warnings ?? []),
    ...uncoveredWarnings(config),
    ...reviewRules(config, await storedEntriesOf(config, env)),
    ...tenantWarnings(config),
    ...readableSecrets(config),
  ]
  const file = config.file && (config.file.converted ?? parseFile(config.file.name, config.file.text, []))
  /** Flags and variables can also name most of these files. */
  const placeOf = (path: readonly PropertyKey[]): ProblemPlace => {
    return file && valueAt(file.written, path) !== undefined ? file.where(path) : { source: path.join('.') }
  }
  for (const [path, message] of [
    ...clusterWarnings(config),
    ...outputWarnings(config),
    ...destinationWarnings(config),
    ...filterWarnings(file?.written),
  ])
    warnings.push({ ...placeOf(path), message })
  const skipped = skippedImport(config)
  if (skipped) warnings.push({ source: config.mosquittoDb!, message: `${skipped.message}; ${skipped.advice}` })
  const attempt = async (path: readonly PropertyKey[], read: () => unknown): Promise<void> => {
    try {
      await read()
    } catch (error) {
      const { message, code, cause } = error as NodeJS.ErrnoException
      // The broker's secrets are meant to be closed to other users.
      const isDenied = (code ?? (cause as NodeJS.ErrnoException | undefined)?.code) === 'EACCES'
      ;(isDenied && user.kind === 'other' ? warnings : problems).push({ ...placeOf(path), message })
    }
  }
  for (const [at, { tls }] of config.listeners.entries())
    if (tls)
      await attempt(['listeners', at, 'tls'], async () => {
        const contexts = await TlsContexts.open(tls, Date.now())
        for (const message of contexts.warnings) warnings.push({ ...placeOf(['listeners', at, 'tls']), message })
      })
  const { admin, cluster } = config
  const tokens = [
    [['admin', 'tokenFile'], admin?.tokenFile] as const,
    ...(admin?.tokens ?? []).map((token, at) => [['admin', 'tokens', at, 'file'], token.file] as const),
  ]
  // The start creates missing tokens.
  for (const [path, name] of tokens)
    if (name !== undefined && existsSync(name)) await attempt(path, () => readToken(name))
  if (cluster?.directory !== undefined)
    await attempt(['cluster', 'directory'], () => new ClusterDirectory(cluster.directory!))
  for (const { key, message, isCertain } of [...auditObstacles(config, user), ...obstacles])
    (isCertain ? problems : warnings).push({ ...placeOf(key), message })
  return { problems, warnings }
}

export interface ConvertFlags extends CommonFlags {
  readonly output?: string
}

/** `godwit config convert`. @throws ConfigError, CliError */
export async function convert(file: string, { output, json }: ConvertFlags, io: Io): Promise<void> {
  const { config, lines, leftOut, hints, goAuth } = new Conversion(
    file,
    readWith(file, readTextFile, Exit.config),
    true,
  )
  const warnings = [...leftOut, ...hints].map(problemText)
  const password = goAuth?.password
  const problems = config === undefined ? [] : await problemsOf(config, password)
  if (password && output === undefined)
    warnings.push(
      `the database password is not printed: write it to the file ${sqlPasswordFile} beside the configuration, with mode 600, or use --output`,
    )
  else if (password && !existsSync(output!)) create(join(dirname(output!), sqlPasswordFile), `${password}\n`, true)
  if (config !== undefined && output !== undefined) create(output, config, /^ +password: /m.test(config))
  if (json) printRecord(io, { config, warnings, lines: lines.map(recordOf), problems })
  else {
    report(lines, warnings, io)
    if (output === undefined) io.stdout.write(config ?? '')
  }
  if (config === undefined)
    throw new CliError(Exit.config, 'no listener can be converted, so no configuration was written')
  if (problems.length > 0)
    throw new CliError(
      Exit.config,
      ['the configuration was written, but cannot be used yet:', ...firstProblems(problems).map(escapeControls)].join(
        '\n',
      ),
    )
  if (lines.some(({ result }) => result === 'unsupported')) throw new CliError(Exit.failure, '')
}

function recordOf({ source, line, option, result, note }: ConfLine): object {
  return { source, line, option, result, note }
}

function report(lines: readonly ConfLine[], warnings: readonly string[], io: Io): void {
  for (const line of lines) note(io, `${line.place}: ${line.option}: ${line.result}: ${line.note}`)
  for (const warning of warnings) warn(io, warning)
  note(io, results.map((name) => `${lines.filter(({ result }) => result === name).length} ${name}`).join(', '))
}

/** What `config check` would find. */
async function problemsOf(text: string, sqlPassword = ''): Promise<readonly Problem[]> {
  const config = 'output'
  const unwritten = new Map([
    [config, text],
    [importedUsersFile, ''],
    [sqlPasswordFile, sqlPassword],
  ])
  const readFile: ReadFile = (path, secret) => unwritten.get(path) ?? readTextFile(path, secret)
  try {
    return (await checkNamedFiles(loadConfig({ flags: { config }, env: {}, readFile }))).problems
  } catch (error) {
    if (error instanceof ConfigError) return error.problems
    throw error
  }
}

function create(file: string, text: string, isSecret: boolean): void {
  try {
    writeFileSync(file, text, { flag: 'wx', ...(isSecret && { mode: 0o600 }) })
  } catch (error) {
    const why = (error as NodeJS.ErrnoException).code === 'EEXIST' ? 'it already exists' : faultText(error)
    throw new CliError(Exit.config, `cannot create ${file}: ${why}`)
  }
}
