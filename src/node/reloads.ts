import type { Audit, ReloadEvent } from '../clients/access/audit.ts'
import type { ConfigurationControl } from '../admin/configuration.ts'
import { AdminProblem } from '../admin/http/problem.ts'
import type {
  AppliedChanges,
  FileChange,
  ReloadReport,
  MissingSelection,
  RemovedUsers,
  Setting,
} from '../admin/api/configuration.ts'
import { keptUntilDeleted, nameOfAddress } from '../destinations/address.ts'
import type { Config } from './config/config.ts'
import { clusterWarnings } from './config/cluster.ts'
import { enabledUsersWarning } from './listed-users.ts'
import { filterWarnings } from './config/filter-warnings.ts'
import { descriptionOf } from './config/keys.ts'
import { ConfigError, firstProblems, problemText } from './config/problem.ts'
import type { Running } from './config/reload.ts'
import { changesOf, needsRestart, withoutSecret } from './config/settings.ts'
import { tenantWarnings } from './config/user-tenants.ts'
import type { Log } from '../base/host.ts'
import { TlsFileError } from '../base/platform/tls/contexts.ts'
import { applySteps, type ReloadStep } from './reload-steps.ts'
import type { NodeStoredOutputs } from './stored-outputs.ts'
import type { RunningNode } from './node.ts'
import { serial } from '../base/util/steps.ts'

interface Reading {
  readonly config: Config
  /** Absolute paths of all files that were read for it. */
  readonly files: readonly string[]
}

type AuditedReload = Omit<ReloadEvent, 'outcome' | 'why'>

/** Where the configuration of a node comes from. */
export interface ConfigurationSource {
  /** Reads it again. @throws ConfigError */
  read(running: Running): Promise<Reading>
  /** The running configuration with this change. @throws ConfigError */
  readChange(change: FileChange, running: Running): Promise<Config>
  /** With secrets. @param withLines slow for long files */
  settings(config: Config, withLines: boolean): readonly Setting[]
  /** The changed settings that need a restart. */
  restartKeys(before: Config, after: Config): readonly string[]
  /** The new configuration is in use. */
  applied(config: Config): void
}

/**
 * Reads the configuration of a running node again, one reload at a time.
 *
 *   read ─▶ report ─▶ build the steps ─▶ apply all steps
 *   └── a failure changes nothing ──┘
 */
export class Reloads implements ConfigurationControl {
  readonly #node: RunningNode
  readonly #source: ConfigurationSource
  readonly #first: Config
  readonly #log: Log
  readonly #audit: Audit | undefined
  readonly #outputs: NodeStoredOutputs
  #current: Config
  readonly #inTurn = serial()
  /** A reload by signal that has not begun. Further signals need no other one until then. */
  #next: Promise<void> | undefined

  constructor(
    node: RunningNode,
    source: ConfigurationSource,
    config: Config,
    log: Log,
    audit: Audit | undefined,
    outputs: NodeStoredOutputs,
  ) {
    this.#node = node
    this.#outputs = outputs
    this.#source = source
    this.#first = this.#current = config
    this.#log = log
    this.#audit = audit
  }

  /** Those that are in effect: a setting that needs a restart has its value of the start. */
  settings(withDescriptions = false): readonly Setting[] {
    const current = this.#source.settings(this.#current, true)
    const pending = new Set(this.#source.restartKeys(this.#first, this.#current))
    const kept =
      pending.size === 0 ? [] : this.#source.settings(this.#first, true).filter(({ key }) => pending.has(key))
    const settings = [...current.filter(({ key }) => !pending.has(key)), ...kept].map(withoutSecret)
    if (!withDescriptions) return settings
    return settings.map((setting) => ({ ...setting, description: descriptionOf(setting.key) }))
  }

  reload(dryRun: boolean): Promise<ReloadReport> {
    return this.#inTurn(() =>
      dryRun ? this.#review() : this.#apply('admin-api', (reading) => this.#reportOf(reading)),
    )
  }

  reloadBySignal(): Promise<void> {
    return (this.#next ??= this.#inTurn(() => {
      this.#next = undefined
      return this.#apply('signal', () => Promise.resolve())
    }).catch(() => {}))
  }

  apply(changes: readonly FileChange[]): Promise<AppliedChanges> {
    return this.#inTurn(async () => {
      let next = this.#current
      try {
        for (const change of changes)
          next = await this.#source.readChange(change, { config: next, open: this.#first.listeners })
      } catch (error) {
        if (!(error instanceof ConfigError)) throw error
        throw new AdminProblem(409, 'invalid-configuration', firstProblems(error.problems).join('; '))
      }
      const { disconnected, subscriptions } = await this.#node.effectsOf(next, false)
      await this.#use(next, this.#node.definitionSteps(next))
      this.#log.info({ files: changes.map(({ file }) => file) }, 'applied a change to users or definitions')
      const warnings = [...firstProblems(tenantWarnings(next))]
      return {
        disconnected,
        subscriptions,
        inCluster: next.cluster !== undefined,
        ...(warnings.length > 0 && { warnings }),
      }
    })
  }

  deleteMissingUsers(which: MissingSelection, dryRun: boolean): Promise<RemovedUsers> {
    return this.#inTurn(() => this.#node.deleteMissingUsers(which, dryRun))
  }

  /** @param reportOf called before the change */
  async #apply<Report>(by: ReloadEvent['by'], reportOf: (reading: Reading) => Promise<Report>): Promise<Report> {
    const log = this.#log
    const event: AuditedReload = { event: 'reload', party: {}, by, target: { file: this.#current.file?.name } }
    const { next, files, report, deleted, settings, sections, steps } = await this.#prepare(reportOf).catch(
      (error: unknown) => this.#reject(error, event),
    )
    const applied = { ...event, target: { ...event.target, sections } }
    if (deleted)
      log.warn(
        deleted,
        'users that were removed from the files are disabled, and will be deleted after a week or when replaced',
      )
    if (settings.length > 0) log.warn({ settings }, 'some changed settings take effect only after a restart')
    try {
      await this.#use(next, [...steps, ['log', () => this.#source.applied(next)]])
    } catch (error) {
      this.#audit?.write({ ...applied, outcome: 'partial', why: (error as Error).message })
      throw error
    }
    this.#audit?.write({ ...applied, outcome: 'done' })
    log.info({ files }, 'the configuration was reloaded')
    return report
  }

  /** Everything that can fail. It changes nothing. */
  async #prepare<Report>(reportOf: (reading: Reading) => Promise<Report>) {
    const reading = await this.#read()
    const { config: next, files } = reading
    return {
      next,
      files,
      report: await reportOf(reading),
      deleted: await this.#node.deletionsOf(next),
      settings: this.#source.restartKeys(this.#first, next),
      sections: changedSections(this.#current, next),
      // Last, because they must be applied at once.
      steps: await this.#node.reloadSteps(next),
    }
  }

  #reject(error: unknown, event: AuditedReload): never {
    const isConfig = error instanceof ConfigError
    const problems = isConfig ? firstProblems(error.problems) : [(error as Error).message]
    const why = 'the new configuration is invalid; the previous one remains in use'
    this.#log.error({ problems, count: isConfig ? error.problems.length : 1 }, why)
    const tlsFault = tlsFaultOf(error)
    if (tlsFault !== undefined) this.#node.tlsReloadFailed(tlsFault)
    this.#audit?.write({ ...event, outcome: 'failed', why: problems.join('; ') })
    throw invalid(why, problems)
  }

  /** The configuration is in use afterwards, even if this throws. @throws AdminProblem */
  async #use(next: Config, steps: readonly ReloadStep[]): Promise<void> {
    this.#current = next
    try {
      applySteps(steps)
      await this.#outputs.applied()
    } catch (err) {
      const why = 'the new configuration is in use, except for a part that had an internal error; restart the node'
      this.#log.error({ err }, why)
      throw new AdminProblem(500, 'failed', `${why} (${(err as Error).message})`)
    }
  }

  async #review(): Promise<ReloadReport> {
    try {
      return await this.#reportOf(await this.#read())
    } catch (error) {
      if (error instanceof TlsFileError) throw invalid('the new configuration is invalid', [error.message])
      if (!(error instanceof ConfigError)) throw error
      throw invalid('the new configuration is invalid', firstProblems(error.problems))
    }
  }

  #read(): Promise<Reading> {
    return this.#source.read({ config: this.#current, open: this.#first.listeners })
  }

  async #reportOf({ config: next, files }: Reading): Promise<ReloadReport> {
    const { disconnected, clients, subscriptions } = await this.#node.effectsOf(next)
    const [first, current, then] = [this.#first, this.#current, next].map((config) =>
      this.#source.settings(config, false),
    )
    const warnings = this.#warningsOf(next)
    return {
      changes: changesOf(current!, then!).filter(({ key }) => !needsRestart(key)),
      restart: changesOf(first!, then!).filter(({ key }) => needsRestart(key)),
      files: [...files],
      disconnected,
      clients: [...clients],
      subscriptions,
      deleted: await this.#node.deletionsOf(next),
      ...(warnings.length > 0 && { warnings }),
    }
  }

  #warningsOf(next: Config): string[] {
    const found = [...filterWarnings(next.file?.written), ...clusterWarnings(next)]
    const problems = found.map(([path, message]) => ({ source: path.join('.'), message }))
    for (const [address, { partitions = 1 }] of next.destinations ?? []) {
      const count = this.#node.broker.destinations.partitions.countOf(address)
      const source = `${keyOf(address)}.partitions`
      if (partitions < count)
        problems.unshift({ source, message: `the number cannot be reduced, and remains ${count}` })
    }
    for (const [address, { kind }] of this.#current.destinations ?? [])
      if (!next.destinations?.has(address))
        problems.unshift({ source: keyOf(address), message: keptUntilDeleted(kind, nameOfAddress(address)) })
    if (next.hooks && this.#first.hooks && next.hooks.digest !== this.#first.hooks.digest)
      problems.unshift({ source: 'hooks', message: 'the module has changed; the change takes effect after a restart' })
    const enabled = enabledUsersWarning(this.#current, next)
    if (enabled !== undefined) problems.unshift({ source: 'auth.users', message: enabled })
    return [...this.#outputs.problemsWith(next), ...firstProblems(problems)]
  }
}

/** `queues.jobs` for `$queue/jobs`. */
function keyOf(address: string): string {
  return address.slice(1).replace('/', 's.')
}

/** A comparison of all settings would be slow for long files. */
function changedSections(...configs: readonly [Config, Config]): readonly string[] {
  const [before, after] = configs.map(({ file }) => new Map<string, unknown>(Object.entries(file?.written ?? {})))
  const sections = new Set([...before!.keys(), ...after!.keys()])
  return [...sections].filter((name) => JSON.stringify(before!.get(name)) !== JSON.stringify(after!.get(name)))
}

/** The keys for the TLS files of a listener, in YAML and in a mosquitto.conf. */
const tlsFileKey = /^listeners\.\d+\.tls\.(sni\.\d+\.)?(cert|key|passphraseFile|ca|crl)\b|^(cert|key|ca|crl)file$/

/** Why a reload could not load the TLS files of a listener. Undefined: it has failed for another reason. */
function tlsFaultOf(error: unknown): string | undefined {
  if (error instanceof TlsFileError) return error.message
  const problem = error instanceof ConfigError ? error.problems.find(({ key = '' }) => tlsFileKey.test(key)) : undefined
  return problem && problemText(problem)
}

function invalid(why: string, problems: readonly string[]): AdminProblem {
  return new AdminProblem(409, 'invalid-configuration', `${why}: ${problems.join('; ')}`)
}
