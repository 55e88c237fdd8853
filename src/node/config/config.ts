import type { ReconnectLoopSettings } from '../../clients/access/bans/reconnect-loops.ts'
import type { ConnectionRateLimits } from '../../clients/limits/rates/connection-rates.ts'
import type { Rule } from '../../clients/access/rules/rules.ts'
import { finish, type Steps } from '../../base/util/steps.ts'
import type { LogLevel } from '../../admin/api/log-level.ts'
import type { DurabilityRule } from '../../sessions/durability.ts'
import { defaultLimits, type Limits } from '../../clients/limits/limits.ts'
import type { Rates } from '../../clients/limits/rates/throttle.ts'
import { type ConfiguredTenants, noTenants } from '../../clients/limits/tenants.ts'
import { defaultTemporaryRefusals, type TemporaryRefusals } from '../../mqtt/refused-connect.ts'
import type { Overflow } from '../../sessions/outbox-context.ts'
import type { Durability } from '../../store/port.ts'
import type { Hooks } from '../../clients/connections/hooks.ts'
import { type AdminConfig, adminListener, needsAllowPublic } from './admin.ts'
import { type AuthConfig, authOf, listenerAuthOf } from './auth.ts'
import { type ClusterConfig, clusterOf } from './cluster.ts'
import { type Connectors, connectorsOf } from './connectors.ts'
import { checkData, checkHomeData, type ContainsStore, dataOf } from './data-directory.ts'
import { type DevicesConfig, devicesOf } from './devices.ts'
import { durabilitiesOf } from './durability.ts'
import { type ParsedFile, parseFile, parseFileInSteps, withoutPastedSecret } from './file.ts'
import { besideFile, type ReadFile, type ReadPieces, tryRead } from './files.ts'
import { type FirstUser, firstUserOf, firstUserVariables } from './first-user.ts'
import { type HooksConfig, hooksOf } from './hooks.ts'
import type { Listener } from './listener.ts'
import { type LogDestination, logDestinationsOf } from './log.ts'
import { type AvailableMemory, defaultMemoryLimit, limitsWithin } from './memory.ts'
import { listenerAt } from './listener-overrides.ts'
import {
  checkProxyCertificates,
  checkTogether,
  configuredListeners,
  hasCertificates,
  openListener,
  withNodeHost,
} from './listeners.ts'
import { type Environment, flagOf, type Flags, type NameOf, readEnvironment, readFlags } from './overrides.ts'
import type { OutputDefinition } from '../../outputs/definition.ts'
import { allOutputs, readGiven } from './outputs/given.ts'
import type { OutputSections } from './outputs/sections.ts'
import { type PeopleConfig, peopleOf } from './people.ts'
import { authorizes, listenersWithoutRules } from './open-access.ts'
import { authorizationOf, checkDenials } from './permissions.ts'
import { ConfigError, type Problem } from './problem.ts'
import { connectionRatesOf } from './rates.ts'
import { type ReplicaConfig, replicaOf } from './replica.ts'
import { pskSettingsOf } from './psk.ts'
import { checkReload, type Running } from './reload.ts'
import { type DeadLetterPolicy, defaultDeadLetterPolicy } from '../../destinations/dead-letters.ts'
import type { Definitions } from '../../destinations/definition.ts'
import { type TracingConfig, tracingOf } from './tracing.ts'
import { cacheWithin, defaultStore, failoverStore, type StoreConfig } from './store.ts'
import { expandHome } from '../../base/platform/files/home.ts'
import { formatsOf } from './formats.ts'
import type { FormatRule } from '../../payloads/formats/formats.ts'
import type { AutoSubscription, RewriteRule } from '../../broker/rewrite/rules.ts'
import type { SharedSettings } from '../../routing/shared-strategy.ts'

/** The complete configuration with all defaults. Only `loadConfig` creates one, and it is never changed. */
export interface Config {
  readonly listeners: readonly Listener[]
  /** Data directory; not used when `store` is undefined. */
  readonly data: string
  /** Why `data` may not be the intended directory, if no flag or variable sets it. */
  readonly dataWarning?: string | undefined
  /** A database of Mosquitto, which a start imports into an empty data directory. */
  readonly mosquittoDb?: string | undefined
  /** Undefined when the durability is `memory` for all listeners and topics: nothing is stored on disk. */
  readonly store: StoreConfig | undefined
  /** Durability of messages that no listener received. Listeners have their own, with this default. */
  readonly durability: Durability
  /** Takes precedence over the listener's durability; the first match applies. */
  readonly durabilityByTopic: readonly DurabilityRule[]
  /** What happens when a queue is full. */
  readonly overflow: Overflow
  readonly queueQos0Messages?: boolean | undefined
  readonly temporaryRefusals?: TemporaryRefusals
  /** Number of I/O threads; undefined: `auto`. */
  readonly threads?: number | 'auto'
  readonly logLevel: LogLevel
  /** Undefined: stderr. */
  readonly logTo?: readonly LogDestination[] | undefined
  /** User of the system for a process that root has started. */
  readonly user?: string | undefined
  /** The limit for all listeners together; undefined: no limit. */
  readonly maxConnections?: number | undefined
  readonly limits: Limits
  /** `limits.inflightMessages` is not set, so the window of a fast client may grow beyond it. */
  readonly growsWindow?: boolean
  /** Listeners without log-in may accept other machines. */
  readonly allowPublic: boolean
  /** Undefined without a cluster. */
  readonly cluster: ClusterConfig | undefined
  /** Undefined: the store has no copy in a database. A reload keeps that of the start. */
  readonly replica?: ReplicaConfig | undefined
  /** Undefined: no admin listener. */
  readonly admin: AdminConfig | undefined
  /** Undefined: only tokens give access to the admin listener. */
  readonly people?: PeopleConfig | undefined
  /** How clients log in; undefined: no log-in needed. */
  readonly auth: AuthConfig | undefined
  /** Only at a start. */
  readonly firstUser?: FirstUser | undefined
  /** What replaces `auth` for some listeners, by their `authName`. */
  readonly listenerAuth?: ReadonlyMap<string, AuthConfig> | undefined
  readonly hooks?: HooksConfig | undefined
  /** Audit log of log-ins, refusals and administrative changes; undefined: none. */
  readonly audit: AuditConfig | undefined
  /** The ACL rules in the configuration file. Empty: `permissions: stored`. */
  readonly permissions: readonly Rule[] | undefined
  /** `permissions: allow-all`. */
  readonly allowsAll?: boolean | undefined
  readonly emqxAuthorization?: boolean | undefined
  /** Send rates of clients and users; undefined: unlimited. */
  readonly rates: Rates | undefined
  /** Tenants and their limits. */
  readonly tenants: ConfiguredTenants
  /** Memory limit of the process; undefined: no load shedding. */
  readonly memory: { readonly limitBytes: number } | undefined
  /** Undefined: messages are not traced. */
  readonly tracing?: TracingConfig | undefined
  /** Undefined: lost messages are only counted. */
  readonly deadLetters?: DeadLetterPolicy | undefined
  readonly presence?: boolean | undefined
  readonly devices?: DevicesConfig | undefined
  readonly reconnectLoops?: ReconnectLoopSettings | undefined
  readonly sharedSubscriptions?: SharedSettings | undefined
  readonly rewrite?: readonly RewriteRule[] | undefined
  readonly autoSubscribe?: readonly AutoSubscription[] | undefined
  /** Queues and streams. */
  readonly destinations?: Definitions | undefined
  readonly formats?: readonly FormatRule[] | undefined
  /** Outputs and bridges. */
  readonly outputs?: readonly OutputDefinition[] | undefined
  readonly connectors?: Connectors | undefined
  /** Connection limits for each client address. */
  readonly connectionRates: ConnectionRateLimits
  /** The configuration file as it was read, if there is one. */
  readonly file?: LoadedFile | undefined
}

interface LoadedFile extends TextFile, Pick<ParsedFile, 'written'> {
  /** A mosquitto.conf cannot be parsed again from its text, because it includes other files. */
  readonly converted?: ParsedFile
}

export interface TextFile {
  readonly name: string
  readonly text: string
}

export interface AuditConfig {
  readonly file: string
  /** Fallback in the data directory, when the folder of the configuration is read-only, as in a hardened service. */
  readonly inData?: string
}

export interface ConfigSources {
  readonly flags: Flags
  /** Names of the options in messages. Default: as flags of the command line. */
  readonly nameOf?: NameOf
  readonly env: Environment
  readonly readFile: ReadFile
  /** For files with users and rules. Default: `readFile`. */
  readonly readPieces?: ReadPieces
  /** Finds data that a start would leave behind in another directory. Default: there is none. */
  readonly containsStore?: ContainsStore
  /** For the default memory limit; without it, only a configured limit applies. */
  readonly memory?: AvailableMemory
  /** Open the admin listener without any configuration. Default: true. */
  readonly adminByDefault?: boolean
  /** Options of `createBroker`. */
  readonly sections?: OutputSections
  /** The hooks that were passed to `createBroker`. */
  readonly hooks?: Hooks
  /** At a reload: the current configuration, for `checkReload`. */
  readonly running?: Running
}

/**
 * Merges the sources of the configuration: flags take precedence over the environment, the file and the defaults.
 * @throws ConfigError with all mistakes and their places
 */
export function loadConfig(sources: ConfigSources): Config {
  return finish(readConfig(sources))
}

/** `loadConfig` in steps, because long files with users and rules take seconds. */
export function* readConfig(sources: ConfigSources): Steps<Config> {
  const { flags, nameOf = flagOf, env, readFile, readPieces, memory, adminByDefault = true, running } = sources
  const problems: Problem[] = []
  const fromFlags = readFlags(flags, nameOf, problems)
  const fromEnv = readEnvironment(env, problems)
  const read = openFile(sources, problems)
  const file = read && (yield* parseFileInSteps(read.name, read.text, problems))
  const values = file?.values

  const configured = configuredListeners(file)
  const publicByOverride = fromFlags.allowPublic ?? fromEnv.allowPublic
  const publicAsGiven = publicByOverride ?? values?.allowPublic ?? false
  const adminKeys = { flags: fromFlags.admin, env: fromEnv.admin, file }
  // A setting that is needed to open the REST API does not show that clients are meant to connect without authentication.
  const isOnlyForAdmin = publicAsGiven && needsAllowPublic(adminKeys) && !sources.hooks?.authenticate
  const allowPublic = publicAsGiven && !isOnlyForAdmin
  const isComplete = !file?.omitsListeners
  const replaced = { listeners: configured, isComplete, allowPublic: allowPublic && publicByOverride === true }
  const addresses = fromFlags.listeners ?? fromEnv.listeners
  const wanted = addresses?.map((address) => listenerAt(address, replaced, problems)) ?? configured
  const replicaUrl = replicaUrlOf(sources)
  const configuresReplica = (replicaUrl.url ?? values?.replica) !== undefined
  const usesReplica = running ? running.config.replica !== undefined : configuresReplica
  const override = {
    name: fromFlags.durability ?? fromEnv.durability,
    source: fromFlags.durability ? nameOf('durability') : 'GODWIT_DURABILITY',
  }
  const classes = { override, file, listeners: wanted, configuresReplica, usesReplica }
  const { durability, durabilityByTopic, byListener, onDisk } = durabilitiesOf(classes, problems)
  const cluster = clusterOf(fromFlags.cluster, fromEnv.cluster, file, problems)
  const psks = yield* pskSettingsOf(wanted, readPieces ?? ((name) => [readFile(name)]), problems)
  const listeners = wanted.map((listener, at) =>
    openListener(withNodeHost(listener, cluster?.advertise), byListener[at]!, psks.get(listener), readFile, problems),
  )
  const hasFirstUser = Boolean(env[firstUserVariables.name])
  const firstUser = running ? undefined : firstUserOf(env, readFile, problems)
  const hasGeneralAuth = hasFirstUser || values?.auth !== undefined
  const withoutLogIn = checkTogether(wanted, { allowPublic, isOnlyForAdmin, hasGeneralAuth }, problems)
  const hooksModule = hooksOf(file, readFile, withoutLogIn, problems)
  checkProxyCertificates(wanted, values?.auth, problems)
  const replica = replicaOf({ override: replicaUrl, file, node: cluster?.node, onDisk, readFile }, problems)
  const asked = { ...adminKeys, allowPublic: publicAsGiven, onDisk, byDefault: adminByDefault }
  const admin = adminListener(asked, problems)
  const asksForCertificates = configured.some(hasCertificates)
  const auth = yield* authOf({ file, readFile, readPieces, asksForCertificates, hasFirstUser }, problems)
  // Also of listeners that are not opened: their rules still apply to their stored sessions.
  const listenerAuth = yield* listenerAuthOf(configured, { file, readFile, readPieces }, problems)
  const access = {
    ...authorizationOf(file, fromEnv.permissions, { auth, listenerAuth }),
    auth,
    listenerAuth,
    listeners,
  }
  const { permissions, allowsAll, emqxAuthorization } = access
  checkDenials(file, problems)
  const formats = formatsOf(file, readFile, problems)
  const devicesInFile = devicesOf(file, formats, problems)
  const { sections = {} } = sources
  const givenDevices = { devices: sections.devices ?? undefined }
  const devices = readGiven(givenDevices, problems, (own, found) => devicesOf(own, formats, found)) ?? devicesInFile
  const people = peopleOf(file, devices, problems)
  const tracing = tracingOf(file, readFile, problems)
  const outputs = allOutputs(file, sections, readFile, problems)
  const connectors = [
    ...connectorsOf(file, readFile, problems),
    ...readGiven({ connectors: sections.connectors ?? undefined }, problems, (own, found) =>
      connectorsOf(own, readFile, found),
    ),
  ]
  if (running && problems.length === 0) checkReload(running, { ...access, file, isOnlyForAdmin }, problems)
  // A file that cannot be read may have the rules.
  const withoutRules =
    problems.some((one) => !withoutLogIn.includes(one)) || authorizes(sources.hooks)
      ? []
      : listenersWithoutRules(access, file)
  const hooks = hooksModule && { ...hooksModule, withoutRules }
  if (!hooks) problems.push(...withoutRules)
  const limitBytes = values?.memory?.limitBytes ?? (memory && defaultMemoryLimit(memory))
  const limits = { ...defaultLimits, ...(limitBytes && limitsWithin(limitBytes, defaultLimits, memory?.heapBytes)) }
  const destinationEntries = [...(values?.queues ?? []), ...(values?.streams ?? [])]
  const choosesData = onDisk && (fromFlags.data ?? fromEnv.data) === undefined
  const data = expandHome(fromFlags.data ?? fromEnv.data ?? dataOf(file, env))
  const { containsStore = () => false } = sources
  if (onDisk && !running) checkHomeData(data, file, containsStore, problems)
  // A reload keeps the directory of the start.
  const dataWarning = running
    ? running.config.dataWarning
    : choosesData
      ? checkData(file, env, containsStore, problems)
      : undefined
  if (problems.length > 0) throw configError(problems, file)

  return {
    listeners,
    data,
    dataWarning,
    mosquittoDb: file && values?.mosquittoDb && besideFile(file.source, values.mosquittoDb),
    store: onDisk
      ? {
          ...(cluster && usesReplica ? failoverStore : defaultStore),
          cacheBytes: cacheWithin(limitBytes),
          ...values?.store,
          ...fromEnv.store,
        }
      : undefined,
    durability,
    durabilityByTopic,
    overflow: fromEnv.overflow ?? values?.overflow ?? 'drop-newest',
    queueQos0Messages: values?.queueQos0Messages,
    temporaryRefusals: fromEnv.temporaryRefusals ?? values?.temporaryRefusals ?? defaultTemporaryRefusals,
    threads: fromEnv.threads ?? values?.threads ?? 'auto',
    logLevel: fromFlags.logLevel ?? fromEnv.logLevel ?? values?.logLevel ?? 'info',
    logTo: logDestinationsOf(file),
    user: values?.user,
    maxConnections: values?.maxConnections,
    limits: { ...limits, ...values?.limits, ...fromEnv.limits },
    growsWindow: (fromEnv.limits.inflightMessages ?? values?.limits?.inflightMessages) === undefined,
    allowPublic,
    cluster,
    replica: running ? running.config.replica : replica,
    admin,
    people,
    auth,
    firstUser,
    listenerAuth,
    hooks,
    audit: file && values?.audit && auditOf(file.source, values.audit.file),
    permissions,
    allowsAll,
    emqxAuthorization,
    rates: values?.rates,
    tenants: values?.tenants ?? noTenants,
    tracing,
    formats,
    deadLetters: file?.values.deadLetters ?? defaultDeadLetterPolicy,
    presence: file?.values.presence,
    devices,
    reconnectLoops: file?.values.reconnectLoops,
    sharedSubscriptions: file?.values.sharedSubscriptions,
    rewrite: file?.values.rewrite as RewriteRule[] | undefined,
    autoSubscribe: file?.values.autoSubscribe as AutoSubscription[] | undefined,
    destinations: destinationEntries.length > 0 ? new Map(destinationEntries) : undefined,
    outputs: outputs.length > 0 ? outputs : undefined,
    connectors: connectors.length > 0 ? new Map(connectors.map((one) => [one.name, one])) : undefined,
    memory: limitBytes === undefined ? undefined : { limitBytes },
    connectionRates: connectionRatesOf(values?.rates?.connections),
    file: read && file && { ...read, written: file.written, ...(file.notes && { converted: file }) },
  }
}

/**
 * Only the replica and the data directory. The rest may need flags of `start`, or files of another machine.
 * @throws ConfigError
 */
export function loadReplica(sources: ConfigSources): Pick<Config, 'replica' | 'data'> {
  const { flags, env, readFile } = sources
  const problems: Problem[] = []
  const fromEnv = readEnvironment(env, problems)
  const read = openFile(sources, problems)
  const file = read && parseFile(read.name, read.text, problems)
  const node = flags.node ?? fromEnv.cluster.node ?? file?.values.cluster?.node
  const replica = replicaOf({ override: replicaUrlOf(sources), file, node, onDisk: true, readFile }, problems)
  if (problems.length > 0) throw configError(problems, file)
  return { replica, data: flags.data ?? fromEnv.data ?? dataOf(file, env) }
}

function configError(problems: readonly Problem[], file: ParsedFile | undefined): ConfigError {
  return new ConfigError(problems.map((problem) => withoutPastedSecret(problem, file)))
}

function replicaUrlOf({ flags, nameOf = flagOf, env }: ConfigSources): { url: string | undefined; source: string } {
  if (flags.replica !== undefined) return { url: flags.replica, source: nameOf('replica') }
  return { url: env['GODWIT_REPLICA'] || undefined, source: 'GODWIT_REPLICA' }
}

function auditOf(source: string, named: string): AuditConfig {
  const file = besideFile(source, named)
  return file === named ? { file } : { file, inData: named.replace(/^.*[/\\]/, '') }
}

function openFile({ flags, nameOf = flagOf, env, readFile }: ConfigSources, problems: Problem[]): TextFile | undefined {
  const name = flags.config ?? (env['GODWIT_CONFIG'] || undefined)
  if (name === undefined) return undefined
  const source = flags.config === undefined ? 'GODWIT_CONFIG' : nameOf('config')
  const text = tryRead(readFile, name, false, (message) => problems.push({ source, message }))
  return text === undefined ? undefined : { name, text }
}
