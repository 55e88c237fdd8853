import type { Hooks } from '../clients/connections/hooks.ts'
import type { ReconnectLoopSettings } from '../clients/access/bans/reconnect-loops.ts'
import type { Host, MemoryGauge } from '../base/host.ts'
import type { TopicTable } from '../base/message/topic.ts'
import type { TemporaryRefusals } from '../mqtt/refused-connect.ts'
import type { DurabilityPolicy } from '../sessions/durability.ts'
import type { QueueEntryPages } from '../store/queue-entry-pages.ts'
import type { DeadLetterPolicy } from '../destinations/dead-letters.ts'
import type { Definitions } from '../destinations/definition.ts'
import type { Store } from '../store/port.ts'
import type { Access } from './connect/authentication.ts'
import type { Cluster } from '../coordination/port/cluster-port.ts'
import type { Collections } from '../coordination/collections/collections.ts'
import type { PolicySet } from '../clients/access/authorization/authorization.ts'
import type { Limits } from '../clients/limits/limits.ts'
import type { Observer } from '../clients/monitoring/observer.ts'
import type { Rates } from '../clients/limits/rates/throttle.ts'
import type { ConfiguredTenants } from '../clients/limits/tenants.ts'
import type { MqttHandler, MqttParts } from './mqtt-handler.ts'
import type { RewriteSettings } from './rewrite/topic-rewriting.ts'
import type { FormatRule } from '../payloads/formats/formats.ts'
import type { SharedSettings } from '../routing/shared-strategy.ts'
import type { JobWorker } from '../base/util/steps.ts'

/** What a reload of the configuration changes besides log-ins, permissions and the memory limit. */
interface ReloadableOptions extends RewriteSettings {
  readonly limits: Limits
  /** The window of a fast client may grow beyond `limits.inflightMessages`. Default: false. */
  readonly growsWindow?: boolean | undefined
  /** QoS 0 deliveries wait for offline clients. Default: false. */
  readonly queueQos0Messages?: boolean | undefined
  /** Default: fsync for all messages; a full queue drops the newest. */
  readonly durabilityPolicy?: DurabilityPolicy
  /** Default: unlimited. */
  readonly rates?: Rates | undefined
  /** Default: clients with a tenant are refused. */
  readonly tenants?: ConfiguredTenants
  /** Default: lost messages are only counted. */
  readonly deadLetters?: DeadLetterPolicy | undefined
  /** Publishes events when clients connect and disconnect. Default: false. */
  readonly presence?: boolean | undefined
  /** Default: `auto`. */
  readonly temporaryRefusals?: TemporaryRefusals | undefined
  /** Default: loops are only listed. */
  readonly reconnectLoops?: ReconnectLoopSettings | undefined
  /** Default: all groups are `balanced`. */
  readonly sharedSubscriptions?: SharedSettings | undefined
  /** The queues and streams of the configuration. */
  readonly destinations?: Definitions | undefined
  readonly formats?: readonly FormatRule[] | undefined
}

export interface BrokerCoreOptions extends ReloadableOptions {
  readonly host: Host
  readonly store: Store
  /** Shared with the store, so that each topic is one object. Default: a new table. */
  readonly topics?: TopicTable
  /** Shared with the store, so that queue entries that it has read are not in memory twice. Default: new pages. */
  readonly entryPages?: QueueEntryPages
  /** Default: those in `store`, which are not copied to other nodes. */
  readonly collections?: Collections
  readonly cluster: Cluster
  /** Default: clients need not log in. */
  readonly access?: Access
  readonly hooks: Hooks
  /** Default: every client may do everything. */
  readonly policySet?: PolicySet
  readonly observer: Observer
  /** Decodes and converts large payloads. Default: this thread does, and clients wait. */
  readonly payloadWorker?: JobWorker | undefined
  /** For tracing and the faults of tests. Default: creates an `MqttHandler`. */
  readonly createMqttHandler?: ((parts: MqttParts) => MqttHandler) | undefined
  readonly version: string
  /** Default: memory is not limited. */
  readonly memory?: { readonly gauge: MemoryGauge; readonly limitBytes: number } | undefined
  /** Bytes of heap in use, for `$SYS`. */
  readonly heapBytes: () => number
  /** Connections that listeners have refused, for `$SYS`. Default: 0. */
  readonly connectionsRefused?: () => number
}

export interface BrokerSettings extends ReloadableOptions {
  /** Default: unlimited. */
  readonly memoryLimitBytes?: number | undefined
}
