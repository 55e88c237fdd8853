import type { ConnectionRates } from '../clients/limits/rates/connection-rates.ts'
import { singleNodeControl } from '../admin/cluster/single-node-control.ts'
import type { Alarms } from '../admin/alarms/alarms.ts'
import { AdminApi } from '../admin/http/api.ts'
import type { OtherNodes } from '../admin/cluster/across-nodes.ts'
import { clusterControl } from '../admin/cluster/cluster-control.ts'
import type { ClusterControl } from '../admin/cluster/control.ts'
import type { ConfigurationControl } from '../admin/configuration.ts'
import { createDashboard, type Dashboard } from '../admin/dashboard/dashboard.ts'
import { browserUrl, dashboardUrl, logInLink } from '../admin/dashboard/link.ts'
import { type AdminOptions, type OpenAdmin, openAdmin } from '../admin/http/listener.ts'
import { RequestWaits } from '../admin/http/waits.ts'
import { LoopDelays } from '../admin/metrics/loop-delays.ts'
import type { MetricSources } from '../admin/metrics/scrape.ts'
import type { LogLevels } from '../admin/log-levels.ts'
import { healthRoutes } from '../admin/routes/health.ts'
import { BusiestSampler } from '../admin/sessions/busiest.ts'
import type { Refusals } from '../admin/api/stats.ts'
import type { AdminConfig } from './config/admin.ts'
import type { Config } from './config/config.ts'
import type { Host, Log } from '../base/host.ts'
import { hostPortText } from '../base/util/host-port.ts'
import type { ClientListeners } from './listeners.ts'
import { ListenError } from './listen-error.ts'
import type { PendingConnections } from '../base/platform/net/pending-connections.ts'
import { lazyModule } from '../base/platform/process/descriptors.ts'
import { processUsage } from '../base/platform/process/process-stats.ts'
import { version } from '../base/version.ts'
import type { NodeAssembly } from './assembly.ts'
import { NodeCallers } from './callers.ts'
import type { NodeParts } from './parts.ts'

/** The routes and their schemas take about 5 MB, which a broker does not need until it is administered. */
export const loadAdminRoutes = lazyModule(() => import('../admin/routes/index.ts'))

/** What the admin API shows and changes. */
interface AdministeredNode {
  readonly config: Config
  readonly host: Host
  /** The log of the component `admin`. */
  readonly log: Log
  readonly logLevels: LogLevels | undefined
  readonly parts: Pick<
    NodeParts,
    'data' | 'collections' | 'cluster' | 'replication' | 'hasher' | 'storedOutputs' | 'storeStats' | 'volumeBytes'
  >
  readonly assembly: NodeAssembly<ClientListeners>
  readonly otherNodes: OtherNodes
  readonly alarms: Alarms
  readonly pending: PendingConnections
  readonly connectionRates: ConnectionRates
  readonly configuration: ConfigurationControl | undefined
  /** Called when the node has left its cluster for good. */
  readonly leave: () => void
}

/** The admin API of a node, with its listener and its dashboard. */
export class NodeAdmin {
  readonly callers: NodeCallers
  readonly #node: AdministeredNode
  readonly #delays: LoopDelays
  /** Its first sample covers the time since the start, so it is not created with the routes. */
  readonly #busiest: BusiestSampler
  readonly #waits: RequestWaits
  #listener: OpenAdmin | undefined
  #api: AdminApi | undefined
  #dashboard: Dashboard | undefined
  #dashboardUrl: string | undefined
  #control: ClusterControl | undefined

  constructor(node: AdministeredNode) {
    this.#node = node
    this.callers = new NodeCallers(node.config, node.assembly, node.parts, node.otherNodes.self)
    this.#delays = new LoopDelays(node.host.clock)
    this.#busiest = new BusiestSampler(node.assembly.broker)
    this.#waits = new RequestWaits(node.host.clock)
    this.callers.ways.tokens.onDelete(() => this.#dashboard?.feed.endLoggedOut())
  }

  /** Undefined: there is no listener. */
  get url(): string | undefined {
    return this.#listener?.url
  }

  /** Where a browser finds the dashboard. Undefined: there is no listener. */
  get dashboardUrl(): string | undefined {
    return (
      this.#listener && (this.#dashboardUrl ??= dashboardUrl(browserUrl(this.#listener.url, this.#node.config.admin)))
    )
  }

  /** As in the response to `/ready`. Only a node without a cluster can lack the API, and such a node always serves. */
  get state(): string {
    return this.#control?.status().state ?? 'serving'
  }

  /** Also without a listener. */
  get api(): AdminApi {
    return (this.#api ??= this.#createApi())
  }

  /** See `RunningNode.dashboardLink`. */
  dashboardLink(): string | undefined {
    if (this.#listener === undefined || this.#dashboard === undefined) return undefined
    const url = browserUrl(this.#listener.url, this.#node.config.admin)
    return logInLink(url, this.#dashboard.logIns.createCode(this.#listener.api.callers.owner).secret)
  }

  /** Opens the listener, if one is configured. @throws ListenError, AdminTokenError */
  async open(): Promise<void> {
    const { config, parts, pending } = this.#node
    if (config.admin) this.#listener = await openAdminListener(config.admin, this.#options())
    if (this.#listener) {
      this.callers.start(this.#listener.api.callers)
      pending.adminSockets = this.#listener.extraSockets
    }
    // The other nodes of a cluster also ask nodes that have no admin listener.
    this.#api = this.#listener?.api ?? (parts.cluster && this.#createApi())
  }

  /** Starts the measurements that only the admin API reads. */
  startMeasuring(): void {
    if (this.#api === undefined) return
    this.#delays.start()
    this.#dashboard?.history.start()
  }

  /** Ends the measurements, and answers the requests that wait for devices while the broker can still be read. */
  stop(): void {
    this.#waits.close()
    this.#delays.stop()
    this.#dashboard?.history.stop()
  }

  async close(): Promise<void> {
    // The listener would wait for the event streams.
    this.#dashboard?.feed.close()
    await this.#listener?.close()
    this.#dashboard?.close()
    this.#node.logLevels?.close()
  }

  /** Without a listener, so no token is valid. */
  #createApi(): AdminApi {
    return new AdminApi({ ...this.#options(), tokens: [], host: '' })
  }

  #options(): Omit<AdminOptions, keyof AdminConfig> {
    const { assembly, config, host, parts, pending, connectionRates, alarms } = this.#node
    const { broker, listeners, outputs, access } = assembly
    const { sessions } = broker
    const { data, cluster } = parts
    const control = cluster
      ? clusterControl({
          cluster: cluster.node,
          clusterId: cluster.clusterId,
          log: host.log,
          sessions,
          afterAnswer: (leave) => host.clock.endOfTurn(leave),
          left: this.#node.leave,
        })
      : singleNodeControl(host.clock.wall(), sessions)
    this.#control = control
    const refusals = (): Refusals => ({
      connections: pending.refused,
      rates: { ...connectionRates.refused },
      logIns: broker.clients.authentication.counts,
      reasons: Object.fromEntries(broker.ledger.refusals),
    })
    const nodes = this.#node.otherNodes
    const shared = {
      broker,
      control,
      refusals,
      version,
      outputs,
      sockets: listeners,
      measured: this.#measured(),
      alarms,
      replica: parts.replication,
    }
    const publicUrl = config.admin?.publicUrl
    const { ways } = this.callers
    const dashboard = (this.#dashboard ??= createDashboard({
      ...shared,
      nodes,
      listeners: () => listeners.urls,
      publicUrl,
      lan: config.admin?.lan === true,
      delays: this.#delays,
      logIns: ways.logIns,
      people: ways.people,
      api: () => this.api,
    }))
    return {
      data,
      dashboard,
      ways: { ...ways, publicUrl: dashboard.publicUrl },
      waits: this.#waits,
      memoryBytes: broker.parts.memory.limitBytes,
      freeSockets: () => pending.freeSockets,
      // Health checks come regularly, so they must not load the other routes.
      routes: healthRoutes(control),
      loadRoutes: async () =>
        (await loadAdminRoutes()).adminRoutes({
          ...shared,
          busiest: this.#busiest,
          waits: this.#waits,
          random: host.random,
          hasher: parts.hasher,
          storedOutputs: parts.storedOutputs,
          configuration: this.#node.configuration,
          logLevels: this.#node.logLevels,
          dashboard,
          access: () => assembly.accessInUse,
          ways,
          people: ways.people,
          directories: () => access.logIns?.chain.directories ?? [],
          isTokenFile: (name) => this.api.callers.hasTokenFile(name),
          name: nodes.self,
          copy: config.replica?.node,
        }),
      nodes,
      audited: (event) => access.access.audit?.administered(event),
      hasAuditLog: () => access.access.audit !== undefined,
      log: this.#node.log,
    }
  }

  #measured(): MetricSources {
    const { config, parts, assembly } = this.#node
    const { cluster, storeStats, volumeBytes } = parts
    return {
      process: () => ({ ...processUsage(), ...this.#delays.read() }),
      certificates: () => [
        ...assembly.listeners.certificateExpiries(),
        ...(cluster && config.cluster ? [['cluster', cluster.expiries()[0]?.expiresMs ?? Infinity] as const] : []),
      ],
      store: storeStats,
      volumeBytes,
      handovers: cluster && (() => cluster.node.handover.counts),
    }
  }
}

/** @throws ListenError, AdminTokenError */
async function openAdminListener(
  config: AdminConfig,
  options: Omit<AdminOptions, keyof AdminConfig>,
): Promise<OpenAdmin> {
  try {
    return await openAdmin({ ...config, ...options })
  } catch (error) {
    const system =
      (error as { syscall?: string }).syscall === 'listen' || (error as { code?: string }).code === 'ENOTFOUND'
    throw system ? new ListenError(`http://${hostPortText(config)}`, error) : error
  }
}
