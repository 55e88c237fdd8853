import { ConnectionRates } from '../clients/limits/rates/connection-rates.ts'
import type { Hooks } from '../clients/connections/hooks.ts'
import { PausableClock } from '../base/util/pausable-clock.ts'
import { inSlices, urgentSliceMs } from '../base/util/steps.ts'
import { noOtherNodes } from '../admin/cluster/across-nodes.ts'
import { otherNodes } from '../admin/cluster/other-nodes.ts'
import { Alarms } from '../admin/alarms/alarms.ts'
import type { AdminApi } from '../admin/http/api.ts'
import type { ConfigurationControl } from '../admin/configuration.ts'
import type { LogLevels } from '../admin/log-levels.ts'
import { untilStored } from '../admin/full-disk.ts'
import type { Deletions, MissingSelection, RemovedUsers } from '../admin/api/configuration.ts'
import type { FleetBroker } from '../fleet/fleet-broker.ts'
import type { Observer } from '../clients/monitoring/observer.ts'
import type { ReloadEffects } from '../broker/reload-effects.ts'
import type { Config } from './config/config.ts'
import type { Host, Log } from '../base/host.ts'
import type { OpenHasher } from './access.ts'
import { loadAdminRoutes, NodeAdmin } from './admin.ts'
import type { StandIn } from './cluster.ts'
import type { GivenStreamRules } from './given-streams.ts'
import { checkLogInHook, loadHooks } from './hooks-module.ts'
import type { GivenRequest, GivenStream } from '../base/platform/net/given-streams.ts'
import { ClientListeners } from './listeners.ts'
import { ListenError } from './listen-error.ts'
import { applySteps, type ReloadStep } from './reload-steps.ts'
import { type ConfigurationSource, Reloads } from './reloads.ts'
import { type HostOf, NodeAssembly } from './assembly.ts'
import { closeParts, type NodeParts, openParts } from './parts.ts'
import { runSequence } from './sequence.ts'
import type { NodeStoredAccess } from './stored-access.ts'
import { type LoadedOutput, loadOutputs } from '../outputs/definition.ts'
import { writeConfigPath } from '../base/platform/files/config-path.ts'
import { nodeHost } from '../base/platform/host.ts'
import { nodeMemory } from '../base/platform/process/memory.ts'
import { PendingConnections } from '../base/platform/net/pending-connections.ts'
import { hashingThreads, PasswordPool } from '../base/platform/passwords/password-pool.ts'
import { freeAfterRestore, heapBytes, maxSockets } from '../base/platform/process/process.ts'
import type { StartStandIn } from './replication.ts'
import { JobThread } from '../base/platform/process/job-thread.ts'

export { ListenError, loadAdminRoutes }

export interface NodeOptions {
  /** Those of `Config.hooks` are added. */
  readonly hooks?: Hooks | undefined
  /** For `handle`. */
  readonly givenStreams?: Pick<GivenStreamRules, 'origins' | 'proxy'>
  /** Called when a drain has disconnected the clients. The store stays open until its promise resolves. */
  readonly draining?: (graceMs: number) => Promise<void>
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
 * @throws ConfigError when the module of `hooks` cannot be used, DataFolderError when the data directory cannot be used, ClusterIdentityError or JoinError when there is no certificate for
 * the cluster, ListenError when a listener cannot be opened; nothing runs then
 */
export async function startNode(config: Config, log: Log, options: NodeOptions = {}): Promise<RunningNode> {
  const { hasher = passwordPoolOf(config), restored = freeAfterRestore, logLevels } = options
  const hostOf: HostOf = (component) => nodeHost(logLevels?.of(component) ?? log)
  const hooks = await loadHooks(config, options.hooks)
  if (!options.defersAdminRoutes || config.cluster) await loadAdminRoutes()
  const parts = await openParts(config, hostOf, hasher, undefined, options.importsDamaged)
  // Other nodes may connect from now on, so the broker is created and restored before the next event.
  const node = await createNode(config, parts, { ...options, hooks })
  node.broker.restore(parts.recovered)
  await restored(node.broker.sessions.size)
  await node.start()
  if (config.store) recordConfigPath(config, log)
  return node
}

async function createNode(config: Config, parts: NodeParts, options: NodeOptions): Promise<RunningNode> {
  try {
    return new RunningNode(config, parts, options)
  } catch (error) {
    await closeParts(parts)
    throw error
  }
}

/** A full disk must not prevent the start. */
function recordConfigPath({ data, file }: Config, log: Log): void {
  try {
    writeConfigPath(data, file?.name)
  } catch (err) {
    log.warn({ err }, "cannot save the configuration file's path; pass it to godwit backup create with --config")
  }
}

/** The same from `src` and from `dist`. */
const payloadScript = new URL('../../dist/node/payload-worker.js', import.meta.url)

function passwordPoolOf({ memory }: Config): PasswordPool {
  return new PasswordPool({ threads: hashingThreads(memory?.limitBytes) })
}

/** Starts a failed node from its replica. It has no clients, and its log lines have the field `standInFor`. */
async function startStandIn(config: Config, standIn: StandIn, hooks: Hooks | undefined): Promise<RunningNode> {
  const own = standIn.runner.parts.host.log
  const at = (level: keyof Log) => (fields: object, message: string) =>
    own[level]({ ...fields, standInFor: standIn.node }, message)
  const host = nodeHost({ debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') })
  const clock = new PausableClock(host.clock)
  const hostOf: HostOf = () => ({ ...host, clock })
  const parts = await openParts(config, hostOf, passwordPoolOf(config), standIn)
  const node = await createNode(config, parts, { hooks })
  // The node that runs it serves its clients between the slices, while nothing of the stand-in runs.
  await clock.pauseDuring(() => inSlices(node.broker.restoreInSteps(parts.recovered), host.clock, urgentSliceMs))
  await node.start()
  return node
}

/** A `NodeAssembly` in a process: with sockets, alarms, the admin API and reloads from files. Restore its `broker` before `start`. */
export class RunningNode {
  readonly broker: FleetBroker
  /** The data directory; undefined: nothing is stored. */
  readonly data: string | undefined
  /** Resolves when the disk has failed, with a ReplicaError when the node was replaced, or with a ClusterIdentityError
   * when its cluster key was. All clients are disconnected then, and the process should end. */
  readonly failed: Promise<Error>
  /** Resolves when the node has left its cluster for good. The process should end then. */
  readonly left: Promise<void>
  listeners: readonly { readonly url: string }[] = []
  /** Reads the configuration again; undefined without `NodeOptions.configuration`. */
  readonly configuration: ConfigurationControl | undefined
  readonly #config: Config
  readonly #host: Host
  readonly #options: NodeOptions
  readonly #parts: NodeParts
  readonly #connectionRates: ConnectionRates
  readonly #pending: PendingConnections
  readonly #clientListeners: ClientListeners
  readonly #assembly: NodeAssembly<ClientListeners>
  /** The users and rules that can be changed while the node runs. */
  readonly stored: NodeStoredAccess
  readonly #alarms: Alarms
  readonly #admin: NodeAdmin
  #leave = () => {}
  #drained: Promise<void> | undefined
  #stopped: Promise<void> | undefined

  constructor(config: Config, parts: NodeParts, options: NodeOptions) {
    const { hostOf, standIn } = parts
    const { hooks = {}, observer = {}, configuration } = options
    const host = hostOf('broker')
    const { clock } = host
    const listenerHost = hostOf('listeners')
    const { limits } = config
    this.#config = config
    this.#host = host
    this.#options = options
    this.#parts = parts
    this.data = parts.data
    this.failed = parts.cluster?.failed ? Promise.race([parts.failed, parts.cluster.failed]) : parts.failed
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
    const assembly = (this.#assembly = new NodeAssembly(config, {
      ...parts,
      standIn: standIn && { ...standIn, end: this.#leave },
      hooks,
      heapBytes,
      payloadWorker: new JobThread(payloadScript, host.log),
      createMqttHandler: telemetry?.createMqttHandler,
      observer: telemetry?.observe(observer) ?? observer,
      memoryGauge: config.memory && nodeMemory(),
      connectionsRefused: () => Object.values(pending.refused).reduce((sum, count) => sum + count, 0),
      listenersOf: (broker) => new ClientListeners({ broker, host: listenerHost, pending, config }),
      rehashed: (hash) => this.#admin.callers.rehashed(hash),
    }))
    const { broker, outputs, access, listeners } = assembly
    const cluster = parts.cluster?.node
    this.broker = broker
    this.stored = assembly.stored
    this.#clientListeners = listeners
    const nodes = cluster ? otherNodes(cluster, broker.parts) : noOtherNodes
    this.#alarms = new Alarms({
      name: nodes.self,
      broker,
      dashboard: () => this.#admin.dashboardUrl,
      outputs,
      log: host.log,
      store: parts.storeStats,
      replica: parts.replication,
      cluster,
      settings: (assembly.comparison ?? assembly.standInSettings)?.exchange,
      certificates: () => ({ listeners, cluster: parts.cluster?.expiries() ?? [] }),
      kafka: broker.protocols.get('kafka')?.brokers,
      fileUsers: assembly.fileUsers,
      logIns: access,
    })
    const adminLog = hostOf('admin').log
    this.configuration =
      configuration && new Reloads(this, configuration, config, adminLog, access.access.audit, parts.storedOutputs)
    this.#admin = new NodeAdmin({
      otherNodes: nodes,
      config,
      host,
      log: adminLog,
      logLevels: options.logLevels,
      parts,
      assembly,
      alarms: this.#alarms,
      pending,
      connectionRates: admission,
      configuration: this.configuration,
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

  /** `serving`, unless the node is draining or no longer a member of its cluster. */
  get state(): string {
    return this.#admin.state
  }

  /** The node has begun to stop, so its store may already be closed. */
  get isStopping(): boolean {
    return this.#stopped !== undefined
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
      await runSequence(this.#assembly.start())
      this.listeners = this.#clientListeners.urls.map((url) => ({ url }))
      await this.#admin.open()
    } catch (error) {
      // Mosquitto may still have the port, and writes its file again when it stops.
      if (this.broker.sessions.counts.mostOnline === 0) this.#parts.discardImport?.()
      await this.close()
      throw error
    }
    this.#alarms.start()
    this.#admin.startMeasuring()
    const { replication, cluster } = this.#parts
    const start: StartStandIn = async (config, standIn) => {
      const node = await startStandIn(config, standIn, this.#options.hooks)
      this.#alarms.inheritFrom(node.#alarms, standIn.node)
      return node
    }
    replication?.start(cluster, this.broker, start, this.#options.tuneForStandIn)
    void runSequence(this.#assembly.finishStart())
    void this.failed.then((error) => {
      const isReplaced = error.name === 'ReplicaError'
      this.#parts.storedOutputs.stop()
      // That is the usual end of a stand-in.
      if (isReplaced && this.#parts.standIn) return
      replication?.reportDisplacement()
      const what = isReplaced ? 'this node was replaced' : 'the disk has failed'
      const text =
        error.name === 'ClusterIdentityError'
          ? 'the cluster key was replaced: all clients are disconnected, as users and ACL rules may be outdated'
          : `${what}: all clients are disconnected, as nothing can be stored`
      this.#host.log.error({ err: error }, text)
      void this.#clientListeners.close()
      this.#clientListeners.disconnectAll()
    })
  }

  /** Serves an MQTT client that the host program has accepted. */
  handle(stream: GivenStream, request: GivenRequest | undefined): void {
    const { allowPublic, auth, hooks: module } = this.#config
    const { hooks, givenStreams } = this.#options
    const acceptsOtherMachines = allowPublic || auth !== undefined || (module && hooks?.authenticate) !== undefined
    this.#clientListeners.handle(stream, request, { ...givenStreams, acceptsOtherMachines })
  }

  /** Reads the files of a configuration, and changes nothing. Apply the steps at once. @throws if it cannot be used */
  async reloadSteps(next: Config): Promise<ReloadStep[]> {
    const { storedOutputs, replication } = this.#parts
    this.#assembly.fileUsers.check(next)
    checkLogInHook(next, this.#options.hooks ?? {})
    const outputs = await loadOutputs(next.outputs)
    const changeListeners = await this.#clientListeners.prepareReload(next)
    // Nothing waits from here on, so the steps are made for the current users, rules and stand-ins.
    const ofProcess: ReloadStep[] = [
      ['API tokens', this.#admin.callers.prepareReload(next)],
      ['listeners', changeListeners],
      ['connection rates', () => this.#connectionRates.relimit(next.connectionRates, this.#host.clock.now())],
      ['pending connections', () => (this.#pending.limits = next.limits)],
      ['outputs', () => storedOutputs.configure(outputs, next)],
    ]
    return [...this.definitionSteps(next, ofProcess), ...(replication?.reloadSteps(next, outputs) ?? [])]
  }

  /** The steps that need no files. See `NodeAssembly.reloadSteps`. */
  definitionSteps(next: Config, ofProcess?: readonly ReloadStep[]): ReloadStep[] {
    return [...this.#assembly.reloadSteps(next, ofProcess), ['dashboard sessions', () => this.#admin.callers.review()]]
  }

  /** A stand-in has no listeners, and uses the outputs that its host has loaded. */
  standInSteps(next: Config, outputs: readonly LoadedOutput[]): ReloadStep[] {
    return this.definitionSteps(next, [['outputs', () => this.#parts.storedOutputs.configure(outputs, next)]])
  }

  // Callers may take the following functions from the object, so they are fields.

  /** Applies all settings that can change while the node runs. @throws if they cannot be used, and changes nothing */
  readonly reload = async (next: Config): Promise<void> => {
    applySteps(await this.reloadSteps(next))
    await this.#parts.storedOutputs.applied()
  }

  readonly tlsReloadFailed = (why: string): void => this.#clientListeners.reloadFailed(why)

  /** @param withListeners false for `definitionSteps`, which leaves them as they are */
  async effectsOf(next: Config, withListeners = true): Promise<ReloadEffects> {
    const isRejected = withListeners ? await this.#clientListeners.nextRejections(next) : undefined
    return this.#assembly.effectsOf(next, undefined, isRejected)
  }

  deletionsOf(next: Config): Promise<Deletions | undefined> {
    return inSlices(this.#assembly.fileUsers.deletionsOf(next), this.#host.clock)
  }

  async deleteMissingUsers(which: MissingSelection, dryRun: boolean): Promise<RemovedUsers> {
    const { parts } = this.broker
    const deleted = await this.#assembly.fileUsers.delete(which, dryRun)
    if (dryRun || deleted.users === 0) return deleted
    await untilStored(parts, (done) => parts.collections.whenConfirmed(done))
    return deleted
  }

  /** Refuses new clients, disconnects all (v5: 0x8B) and stops when they are gone, or after `graceMs`. */
  readonly drain = (graceMs = 5000): Promise<void> => (this.#drained ??= this.#drain(graceMs))

  async #drain(graceMs: number): Promise<void> {
    const closing = this.#clientListeners.close()
    await Promise.all([runSequence(this.#assembly.drain(graceMs)), this.#options.draining?.(graceMs)])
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
    this.#admin.stop()
    this.#alarms.stop()
    await runSequence(this.#assembly.stop())
    await this.#parts.tracing?.close()
    await this.#admin.close()
    await this.#parts.closeStore()
  }
}
