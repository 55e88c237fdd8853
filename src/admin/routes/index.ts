import { partitionContract } from '../api/destinations.ts'
import { messageContract } from '../api/messages.ts'
import { metricsContract, statsContract } from '../api/stats.ts'
import { subscriptionContract } from '../api/subscriptions.ts'
import type { PasswordHasher, Random } from '../../base/host.ts'
import type { Enrolment } from '../access/enrolment.ts'
import type { ConfigurationControl } from '../configuration.ts'
import type { Dashboard } from '../dashboard/dashboard.ts'
import type { LogLevels } from '../log-levels.ts'
import { scrape, type ScrapedNode } from '../metrics/scrape.ts'
import { openApiRoutes } from '../http/openapi.ts'
import { OutputAdmin } from '../outputs/output-admin.ts'
import type { OutputStore } from '../outputs/store.ts'
import { publishAll, publishWithin, unlessStopped } from '../messages/publishing.ts'
import type { BusiestSampler } from '../sessions/busiest.ts'
import { QueueAdmin } from '../sessions/queue.ts'
import { RetainedAdmin } from '../messages/retained.ts'
import { bind, type Route } from '../http/route.ts'
import type { RequestWaits } from '../http/waits.ts'
import { DeviceScans } from '../devices/scans.ts'
import { adminServices } from '../services.ts'
import { SessionAdmin } from '../sessions/sessions.ts'
import { DestinationAdmin } from '../destinations/destination-admin.ts'
import { SubscriptionAdmin } from '../sessions/subscriptions.ts'
import { type AccessInUse, accessRoutes } from './access.ts'
import { banRoutes } from './bans.ts'
import { clusterRoutes } from './cluster.ts'
import { commandRoutes } from './commands.ts'
import { desiredRoutes } from './desired.ts'
import { configurationRoutes, logRoutes } from './configuration.ts'
import { deadLetterRoutes, delayedRoutes, retainedRoutes } from './stored-messages.ts'
import { deviceRoutes } from './devices.ts'
import { eventRoutes, messageRoutes, traceRoutes } from './diagnostics.ts'
import { exchangeRoutes } from './exchanges.ts'
import { healthRoutes } from './health.ts'
import { historyRoutes } from './history.ts'
import { withImpacts } from './impacts.ts'
import { kafkaTransactionRoutes } from './kafka-transactions.ts'
import { liveRoutes, logInRoutes } from './dashboard.ts'
import { outputRoutes } from './outputs.ts'
import { queueRoutes, sessionRoutes } from './sessions.ts'
import { replicaRoutes } from './replica.ts'
import { workQueueRoutes } from './destinations.ts'
import { storedOutputRoutes } from './stored-outputs.ts'
import { streamRoutes } from './streams.ts'
import { type TokenParts, tokenRoutes } from './tokens.ts'
import { topicRoutes } from './topics.ts'
import { userCsvRoutes } from './user-csv.ts'
import { tenantStats } from '../../clients/statistics/tenant-stats.ts'

/** The parts of a node that the admin API shows and changes. */
export interface AdminParts extends ScrapedNode, TokenParts, Enrolment {
  /** The name of its copy in the replica. */
  readonly copy?: string | undefined
  /** A host program has its own settings and log. */
  readonly configuration?: ConfigurationControl | undefined
  readonly logLevels?: LogLevels | undefined
  readonly dashboard: Dashboard
  readonly access: () => AccessInUse
  readonly storedOutputs: OutputStore
  readonly busiest: BusiestSampler
  readonly waits: RequestWaits
  readonly random: Random
  readonly hasher: PasswordHasher
  /** The name of this node. */
  readonly name: string
}

/** All routes of the admin API. */
export function adminRoutes(node: AdminParts): readonly Route[] {
  const { broker, control, refusals, version } = node
  const services = adminServices(broker)
  const { clock, events, packetTrace } = services
  const sessions = new SessionAdmin(services, node.name)
  const subscriptions = new SubscriptionAdmin(services, node.name, sessions.index)
  const scans = new DeviceScans(services.devices, clock)
  const routes = withImpacts([
    ...healthRoutes(control),
    ...clusterRoutes(
      control,
      () => [...broker.destinations.hosted.keys()],
      () => broker.destinations.partitions.plannedMoves(),
      (absent) => node.replica?.absentCopy(absent),
    ),
    ...bind(partitionContract, { rebalance: () => ({ moves: broker.destinations.partitions.rebalance() }) }),
    ...eventRoutes(events, node.name),
    ...messageRoutes(node, node.busiest, node.name),
    ...replicaRoutes(node.replica, node.copy ?? node.name, clock),
    ...traceRoutes(packetTrace, node.name),
    ...bind(statsContract, {
      tenants: () => ({
        ...tenantStats(broker.tenants, broker.retained),
        ...(broker.protocols.has('amqp') && !broker.sessions.quotas.verifiesUsers() && { acceptsAll: true }),
      }),
      refusals,
    }),
    ...bind(metricsContract, { read: () => scrape(node) }),
    ...(node.configuration ? configurationRoutes(node.configuration, { scans, access: node.access, clock }) : []),
    ...(node.logLevels ? logRoutes(node.logLevels) : []),
    ...sessionRoutes(sessions, services, control),
    ...deviceRoutes(services, scans, node.access, node.ways),
    ...commandRoutes(services, scans, node.waits),
    ...desiredRoutes(services, scans),
    ...queueRoutes(new QueueAdmin(services, sessions)),
    ...retainedRoutes(new RetainedAdmin(services)),
    ...bind(messageContract, {
      publish: {
        handle: ({ body, sender }) =>
          sender?.bounds ? publishWithin(services, sender.bounds, body) : publishAll(services, body.messages, body),
        supplement: unlessStopped,
      },
    }),
    ...banRoutes(broker, node.name),
    ...deadLetterRoutes(services, node.name),
    ...delayedRoutes(services, node.name),
    ...bind(subscriptionContract, {
      list: ({ query }) => subscriptions.list(query),
      match: ({ query }) => subscriptions.match(query),
    }),
    ...workQueueRoutes(new DestinationAdmin('queue', services, node.name)),
    ...streamRoutes(new DestinationAdmin('stream', services, node.name), sessions),
    ...kafkaTransactionRoutes(broker, node.name),
    ...exchangeRoutes(broker),
    ...outputRoutes(new OutputAdmin(broker, node.outputs, node.name)),
    ...storedOutputRoutes(broker, node.storedOutputs, node.outputs, node.name),
    ...topicRoutes(broker, new DestinationAdmin('stream', services, node.name)),
    ...accessRoutes(node.access, services, scans, node),
    ...tokenRoutes(services, node),
    ...userCsvRoutes(node, services, scans),
    ...historyRoutes(node.dashboard.history, clock, (source) => broker.destinations.partitions.addressesOf(source)),
    ...liveRoutes(node.dashboard),
    ...logInRoutes({ ...node.dashboard, clock, name: node.name, version }),
  ])
  return [...routes, ...openApiRoutes(routes, version)]
}
