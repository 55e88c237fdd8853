import { ConnectionRates } from '../peers/limits/rates/connection-rates.ts'
import type { Hooks } from '../peers/connections/hooks.ts'
import { PausableClock } from '../base/util/pausable-clock.ts'
import { inSlices, urgentSliceMs } from '../base/util/steps.ts'
import { noOtherNodes } from '../admin/cluster/across-nodes.ts'
import { otherNodes } from '../admin/cluster/other-nodes.ts'
import { Alarms } from '../admin/alarms/alarms.ts'
import type { AdminApi } from '../admin/http/api.ts'
import type { ConfigurationControl } from '../admin/configuration.ts'
import type { LogLevels } from '../admin/log-levels.ts'
import type { AccessInUse } from '../admin/routes/access.ts'
import { untilStored } from '../admin/full-disk.ts'
import type { Deletions, RemovedUsers } from '../admin/api/configuration.ts'
import { FleetBroker } from '../fleet/fleet-broker.ts'
import { DurabilityRules } from '../sessions/durability.ts'
import type { Observer } from '../peers/monitoring/observer.ts'
import { type ReloadEffects, reloadEffects } from '../broker/reload-effects.ts'
import { alone } from '../cluster/alone.ts'
import type { LargeTableSync } from '../coordination/tables/large-tables.ts'
import { logInMethodsOf } from './config/auth.ts'
import type { Config } from './config/config.ts'
import type { DiskError, Host, Log } from '../base/host.ts'
import { accessInUse, type OpenHasher } from './access.ts'
import { loadAdminRoutes, NodeAdmin } from './admin.ts'
import type { StandIn } from './cluster.ts'
import { FileUsers } from './file-users.ts'
import { addFirstUser } from './first-user.ts'
import { ClientListeners } from './listeners.ts'
import { ListenError } from './listen-error.ts'
import { type ConfigurationSource, Reloads } from './reloads.ts'
import { type HostOf, type NodeParts, openParts } from './parts.ts'
import { policySetOf } from './policy-set.ts'
import { SettingsComparison } from './settings-comparison.ts'
import { NodeStoredAccess } from './stored-access.ts'
import { userDirectoryOf } from './user-directory.ts'
import { loadOutputs } from '../outputs/definition.ts'
import { Outputs } from '../outputs/outputs.ts'
import { writeConfigPath } from '../base/platform/files/config-path.ts'
import { nodeHost } from '../base/platform/host.ts'
import { nodeMemory } from '../base/platform/process/memory.ts'
import { PendingConnections } from '../base/platform/net/pending-connections.ts'
import { hashingThreads, PasswordPool } from '../base/platform/passwords/password-pool.ts'
import { freeAfterRestore, heapBytes, maxSockets } from '../base/platform/process/process.ts'
import { holdProgramFiles } from '../base/platform/process/program-files.ts'
import { version } from '../base/version.ts'
import type { StartStandIn } from './replication.ts'

export { ListenError, loadAdminRoutes }

export interface NodeOptions {
  readonly hooks?: Hooks | undefined
  readonly observer?: Observer | undefined
  /** Default: hashes passwords on threads. */
  readonly hasher?: OpenHasher | undefined
  /** Called with the number of sessions when all state is restored, before the listeners open. */
  readonly restored?: (sessions: number) => Promise<void>
  /** Called before a stand-in starts. @returns a function that is called when it has ended */
  readonly tuneForStandIn?: () => () => void
  /** Lets the node read its configuration again. */
  readonly configuration?: ConfigurationSource
  /** Logs of the components. Default: all use `log`. */
  readonly logLevels?: LogLevels
  /** Loads the admin routes at their first request, unless the node is part of a cluster. Default: at the start. */
  readonly defersAdminRoutes?: boolean
  /** Imports what can be read from a damaged `mosquittoDb`. */
  readonly importsDamaged?: boolean | undefined
}

/**
 * Starts a broker with its store, cluster and listeners.
 * @throws DataFolderError when the data directory cannot be used, ClusterIdentityError or JoinError when there is no certificate for
 * the cluster, ListenError when a listener cannot be opened; nothing runs then
 */
export async function startNode(config: Config, log: Log, options: NodeOptions = {}): Promise<RunningNode> {
  const { hasher = passwordPoolOf(config), restored = freeAfterRestore, logLevels } = options
  const hostOf: HostOf = (component) => nodeHost(logLevels?.of(component) ?? log)
  holdProgramFiles()
  if (!options.defersAdminRoutes || config.cluster) await loadAdminRoutes()
  const parts = await openParts(config, hostOf, hasher, undefined, options.importsDamaged)
  // Other nodes may connect from now on, so the broker is created and restored before the next event.
  const node = new RunningNode(config, hostOf, parts, options)
  node.broker.restore(parts.recovered)
  await restored(node.broker.sessions.size)
  await node.start()
  if (config.store) recordConfigPath(config, log)
  return node
}

/** A full disk must not prevent the start. */
function recordConfigPath({ data, file }: Config, log: Log): void {
  try {
    writeConfigPath(data, file?.name)
  } catch (err) {
    log.warn({ err }, 'the path of the configuration cannot be stored; give it to godwit backup create with --config')
  }
}

function passwordPoolOf({ memory }: Config): PasswordPool {
  return new PasswordPool({ threads: hashingThreads(memory?.limitBytes) })
}

/** Starts a failed node from its replica. It has no clients, and its log lines have the field `standInFor`. */
async function startStandIn(config: Config, standIn: StandIn, runner: FleetBroker, hooks: Hooks): Promise<RunningNode> {
  const own = runner.parts.host.log
  const at = (level: keyof Log) => (fields: object, message: string) =>
    own[level]({ ...fields, standInFor: standIn.node }, message)
  const {
    clock: processClock,
    random,
    log,
  } = nodeHost({ debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') })
  const clock = new PausableClock(processClock)
  const hostOf: HostOf = () => ({ clock, random, log })
  const parts = await openParts(config, hostOf, passwordPoolOf(config), standIn)
  const node = new RunningNode(config, hostOf, parts, { hooks })
  runner.serveFor(node.broker)
  // The node that runs it serves its clients between the slices, while nothing of the stand-in runs.
  await clock.pauseDuring(() => inSlices(node.broker.restoreInSteps(parts.recovered), processClock, urgentSliceMs))
  await node.start()
  return node
}

/** Restore its `broker` before `start`. */
export class RunningNode {
  readonly broker: FleetBroker
  /** The data directory; undefined: nothing is stored. */
  readonly data: string | undefined
  /** Resolves when the disk has failed, or with a ReplicaError when the node was replaced. All clients are disconnected then, and the process should end. */
  readonly failed: Promise<DiskError>
  /** Resolves when the node has left its cluster for good. The process should end then. */
  readonly left: Promise<void>
  listeners: readonly { readonly url: string }[] = []
  /** Reads the configuration again; undefined without `NodeOptions.configuration`. */
  readonly configuration: ConfigurationControl | undefined
  readonly #config: Config
  readonly #host: Host
  readonly #options: NodeOptions
  readonly #hooks: Hooks
  readonly #parts: NodeParts
  readonly #connectionRates: ConnectionRates
  readonly #pending: PendingConnections
  readonly #clientListeners: ClientListeners
  readonly #outputs: Outputs
  /** The users and rules that can be changed while the node runs. */
  readonly stored: NodeStoredAccess
  readonly #fileUsers: FileUsers
  readonly #sync: LargeTableSync | undefined
  readonly #comparison: SettingsComparison | undefined
  readonly #alarms: Alarms
  readonly #admin: NodeAdmin
  #accessInUse: AccessInUse
  #leave = () => {}
  #drained: Promise<void> | undefined
  #stopped: Promise<void> | undefined

  constructor(config: Config, hostOf: HostOf, parts: NodeParts, options: NodeOptions) {
    const { hooks = {}, observer = {}, configuration } = options
    const host = hostOf('broker')
    const { clock } = host
    const listenerHost = hostOf('listeners')
    const { limits } = config
    this.#config = config
    this.#host = host
    this.#options = options
    this.#hooks = hooks
    this.#parts = parts
    this.data = parts.data
    this.failed = parts.failed
    this.left = new Promise((resolve) => (this.#leave = resolve))
    const admission = (this.#connectionRates = new ConnectionRates(config.connectionRates))
    const pending = (this.#pending = new PendingConnections({
      clock,
      log: listenerHost.log,
      report: (remote, refusal) => this.broker.parts.refusals.socket(remote, refusal),
      admission,
      limits,
      maxSockets: maxSockets(),
    }))
    const telemetry = parts.tracing?.tracing
    const { collections } = parts
    const stored = (this.stored = new NodeStoredAccess(this, parts, config, hostOf('access')))
    const policySet = policySetOf(config, hooks, stored.view)
    this.#accessInUse = accessInUse(config, policySet.policies, stored)
    const broker = (this.broker = new FleetBroker({
      host,
      hooks,
      version,
      heapBytes,
      createMqttHandler: telemetry?.createMqttHandler,
      observer: telemetry?.observe(observer) ?? observer,
      store: parts.store,
      topics: parts.topics,
      entryPages: parts.entryPages,
      ...reloadableOf(config),
      memory: config.memory && { ...config.memory, gauge: nodeMemory() },
      cluster: parts.cluster?.node ?? alone,
      access: parts.access.access,
      policySet,
      collections,
      connectionsRefused: () => Object.values(pending.refused).reduce((sum, count) => sum + count, 0),
    }))
    const { storeStats: store, replication: replica } = parts
    const outputs = (this.#outputs = new Outputs(broker))
    const cluster = parts.cluster?.node
    // A stand-in has no clients, and the configuration of the node that runs it.
    this.#comparison =
      cluster && parts.role === 'node' ? new SettingsComparison(cluster.channel, hooks, clock) : undefined
    this.#comparison?.use(config)
    const settings = this.#comparison?.exchange
    const certificates = () => ({ listeners: this.#clientListeners, cluster: parts.cluster?.expiries() ?? [] })
    parts.storedOutputs.start(outputs, broker.parts.cluster.channel)
    this.#sync = parts.cluster && collections.share(parts.cluster.node, clock)
    if (parts.role === 'stand-in') broker.devices.disable()
    else if (cluster) broker.devices.share()
    if (cluster) broker.commands.share()
    broker.devices.useUsers(userDirectoryOf(config, broker.parts, parts.oldPasswords))
    parts.oldPasswords.onReview = (judge) => broker.reviewLogIns(judge)()
    collections.isCurrent = this.#sync === undefined
    const role = parts.role === 'stand-in' ? parts.role : cluster ? 'member' : 'single'
    broker.parts.accounts.node = cluster?.node ?? ''
    this.#fileUsers = new FileUsers(broker.parts, clock, hooks, role)
    this.#fileUsers.database = () => parts.access.logIns?.chain.directories.find(({ source }) => source === 'sql')
    parts.access.onRehash = (user, hash) => {
      this.#fileUsers.rehashed(user, hash)
      this.#admin.callers.rehashed(hash)
    }
    this.#fileUsers.configure(config)
    for (const [name, createServer] of parts.protocols) broker.protocols.set(name, createServer(broker))
    this.#alarms = new Alarms({
      broker,
      outputs,
      log: host.log,
      store,
      replica,
      cluster,
      settings,
      certificates,
      kafka: broker.protocols.get('kafka')?.brokers,
      fileUsers: this.#fileUsers,
      logIns: parts.access,
    })
    const others = cluster ? otherNodes(cluster, broker.parts) : noOtherNodes
    const { remoteKeys } = parts.access
    remoteKeys.onRemoved = () =>
      broker.reviewLogIns((one) => (one.source !== 'jwt' || remoteKeys.has(one.signedWith) ? one : undefined))()
    this.#clientListeners = new ClientListeners({ broker, host: listenerHost, pending, config })
    const adminLog = hostOf('admin').log
    this.configuration =
      configuration &&
      new Reloads(this, configuration, config, adminLog, parts.access.access.audit, parts.storedOutputs)
    this.#admin = new NodeAdmin({
      otherNodes: others,
      config,
      host,
      log: adminLog,
      logLevels: options.logLevels,
      parts,
      broker,
      outputs,
      alarms: this.#alarms,
      listeners: this.#clientListeners,
      pending,
      connectionRates: admission,
      configuration: this.configuration,
      accessInUse: () => this.#accessInUse,
      leave: this.#leave,
    })
  }

  /** URL of the admin listener, if there is one. */
  get admin(): string | undefined {
    return this.#admin.url
  }

  /** Creates a link for one log-in with the scope admin; undefined without an admin listener. */
  dashboardLink(): string | undefined {
    return this.#admin.dashboardLink()
  }

  /** The admin API, also without a listener. */
  get api(): AdminApi {
    return this.#admin.api
  }

  /** Undefined: the node has no cluster. */
  get cluster():
    { readonly node: string; readonly address: string; readonly directory: string | undefined } | undefined {
    const { cluster } = this.#config
    const open = this.#parts.cluster
    return cluster && open && { node: cluster.node, address: open.address, directory: cluster.directory }
  }

  /** Clients with an accepted CONNECT. */
  get clients(): number {
    return this.broker.sessions.online
  }

  async start(): Promise<void> {
    try {
      if (this.#parts.role === 'node') this.#fileUsers.check(this.#config)
      else this.#answerRecall()
      await this.#parts.cluster?.start()
      const caughtUp = this.#catchUp()
      if (this.#parts.role === 'node') {
        await caughtUp
        await addFirstUser(this.#config, this.stored, this.#parts.collections, this.#host.log)
      }
      await this.#clientListeners.open(this.#config.listeners)
      this.listeners = this.#clientListeners.urls.map((url) => ({ url }))
      await this.#admin.open()
      // Last, so that a start that fails deletes nobody.
      void caughtUp.then(() => {
        this.#fileUsers.start()
        this.broker.revocation.start()
      })
    } catch (error) {
      // Mosquitto may still have the port, and writes its file again when it stops.
      if (this.broker.sessions.counts.mostOnline === 0) this.#parts.discardImport?.()
      await this.close()
      throw error
    }
    this.#alarms.start()
    this.#admin.startMeasuring()
    const { replication, cluster } = this.#parts
    const start: StartStandIn = (config, standIn) => startStandIn(config, standIn, this.broker, this.#hooks)
    replication?.start(cluster, this.broker, start, this.#options.tuneForStandIn)
    void this.failed.then((error) => {
      const isReplaced = error.name === 'ReplicaError'
      this.#parts.storedOutputs.stop()
      // That is the usual end of a stand-in.
      if (isReplaced && this.#parts.role === 'stand-in') return
      const what = isReplaced ? 'this node was replaced' : 'the disk has failed'
      this.#host.log.error({ err: error }, `${what}: all clients are disconnected, as nothing can be stored`)
      void this.#clientListeners.close()
      this.#clientListeners.disconnectAll()
    })
  }

  #answerRecall(): void {
    this.#parts.replication!.answerRecall({
      clock: this.#host.clock,
      store: this.#parts.store,
      settleOutputs: (done) => void this.#outputs.settle().then(done),
      end: this.#leave,
    })
  }

  /** Clients, wills and stored messages must not be judged by the users, rules and bans that this node had before its start. */
  async #catchUp(): Promise<void> {
    const sync = this.#sync
    if (sync && !(await new Promise<boolean>((resolve) => sync.whenCaughtUp(resolve))))
      this.#host.log.warn({}, 'a node does not send its users, rules and bans; clients are accepted without them')
    this.stored.configure(this.#config)
    this.stored.settle()
    this.#parts.collections.isCurrent = true
    await this.#parts.storedOutputs.applied()
    // A command may have been cancelled or acknowledged meanwhile.
    if (this.broker.commands.hasOpen) await new Promise<void>((resolve) => this.broker.commands.whenCaughtUp(resolve))
  }

  // Callers may take the following functions from the object, so they are fields.

  /** Applies all settings that can change while the node runs. @throws on an error, and changes nothing */
  readonly reload = async (next: Config): Promise<void> => {
    // Reads all files first: on an error nothing has changed.
    this.#fileUsers.check(next)
    const outputs = await loadOutputs(next.outputs)
    const changeListeners = await this.#clientListeners.prepareReload(next)
    const changeCallers = this.#admin.callers.prepareReload(next)
    this.redefine(next, () => {
      changeCallers()
      changeListeners()
      this.#connectionRates.relimit(next.connectionRates, this.#host.clock.now())
      this.#pending.limits = next.limits
      this.#parts.storedOutputs.configure(outputs, next.connectors)
    })
    await this.#parts.storedOutputs.applied()
    await this.#parts.replication?.reload(next)
  }

  readonly tlsReloadFailed = (why: string): void => this.#clientListeners.reloadFailed(why)

  /** The part of a reload that reads no files: limits, tenants, queues, streams, users and rules. */
  redefine(next: Config, afterSettings?: () => void): void {
    const { broker } = this
    const { oldPasswords } = this.#parts
    const changeLogIns = this.#parts.access.prepareReload(next)
    const policySet = policySetOf(next, this.#hooks, this.stored.view)
    try {
      // Before the log-ins: clients of removed tenants are disconnected, too.
      broker.reload({ ...reloadableOf(next), memoryLimitBytes: next.memory?.limitBytes })
      afterSettings?.()
      this.#comparison?.use({ ...next, listeners: this.#clientListeners.inUse })
    } finally {
      // A failure of another setting must not leave a revoked client connected.
      const judge = changeLogIns()
      const disconnect = broker.reviewLogIns((one, authName) => oldPasswords.watch(judge(one, authName)))
      this.stored.configure(next)
      this.#fileUsers.configure(next)
      broker.devices.useUsers(userDirectoryOf(next, broker.parts, oldPasswords))
      broker.replacePermissions(policySet)
      this.#accessInUse = accessInUse(next, policySet.policies, this.stored)
      disconnect()
      this.#admin.callers.review()
    }
  }

  /** What a reload of this configuration would do to clients. */
  effectsOf(next: Config, stored = this.stored.view): Promise<ReloadEffects> {
    this.#fileUsers.check(next)
    const { auth, listenerAuth, tenants } = next
    const policySet = policySetOf(next, this.#hooks, stored)
    const judge = this.#parts.access.judge(next, stored.users)
    const methodsOf = (name: string | undefined) => {
      const own = name === undefined ? auth : listenerAuth?.get(name)
      return own && logInMethodsOf(own)
    }
    const access = { methodsOf, listeners: this.#clientListeners.nextRules(next), judge, policySet, tenants }
    return inSlices(reloadEffects(this.broker.parts, access), this.#host.clock)
  }

  deletionsOf(next: Config): Promise<Deletions | undefined> {
    return inSlices(this.#fileUsers.deletionsOf(next), this.#host.clock)
  }

  async deleteMissingUsers(name: string | undefined, dryRun: boolean): Promise<RemovedUsers> {
    const { parts } = this.broker
    const deleted = await this.#fileUsers.delete(name, dryRun)
    if (dryRun || deleted.users === 0) return deleted
    await untilStored(parts, (done) => parts.collections.whenConfirmed(done))
    return deleted
  }

  /** Refuses new clients, disconnects all (v5: 0x8B) and stops when they are gone, or after `graceMs`. */
  readonly drain = (graceMs = 5000): Promise<void> => (this.#drained ??= this.#drain(graceMs))

  async #drain(graceMs: number): Promise<void> {
    const closing = this.#clientListeners.close()
    this.#parts.replication?.refuseTakeovers()
    this.broker.drain()
    await Promise.all([this.#clientListeners.empty(graceMs), this.#outputs.settle()])
    await (this.#stopped ??= this.#stop())
    await closing
  }

  /** Stops at once. */
  readonly close = async (): Promise<void> => {
    const closing = this.#clientListeners.close()
    await (this.#stopped ??= this.#stop())
    await closing
  }

  async #stop(): Promise<void> {
    const { cluster, access, tracing, closeStore } = this.#parts
    this.#admin.endWaits()
    this.#parts.storedOutputs.stop()
    this.#alarms.stop()
    this.#comparison?.stop()
    this.#admin.stopMeasuring()
    this.broker.devices.drain()
    this.#clientListeners.disconnectAll()
    // The store must also record which sessions have lost their connection.
    await this.#clientListeners.empty(1000)
    this.broker.settle()
    await this.#parts.replication?.stopStandIns()
    this.#sync?.stop()
    this.broker.devices.stop()
    this.broker.commands.stop()
    this.#fileUsers.stop()
    this.#parts.oldPasswords.stop()
    this.broker.revocation.stop()
    await cluster?.close()
    this.broker.stop()
    await this.#clientListeners.stopThreads()
    await tracing?.close()
    await access.close()
    await this.#admin.close()
    await closeStore()
  }
}

/** The settings of a broker that a reload replaces. */
function reloadableOf(config: Config) {
  const { durability, overflow, limits, rates, tenants, deadLetters, presence, reconnectLoops, destinations } = config
  const durabilityPolicy = { durability, rules: new DurabilityRules(config.durabilityByTopic), overflow }
  return {
    limits,
    growsWindow: config.growsWindow,
    durabilityPolicy,
    rates,
    tenants,
    deadLetters,
    presence,
    devices: config.devices,
    temporaryRefusals: config.temporaryRefusals,
    reconnectLoops,
    destinations,
    formats: config.formats,
  }
}
