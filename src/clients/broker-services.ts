import type { Hooks } from './connections/hooks.ts'
import type { Clock, Host } from '../base/host.ts'
import type { SendTurn } from '../mqtt/send-turn.ts'
import type { Pace } from '../base/util/pace.ts'
import type { TopicTable } from '../base/message/topic.ts'
import type { StoredSessions } from '../sessions/stored/stored-sessions.ts'
import type { Releases } from '../coordination/port/releases.ts'
import type { Voters } from '../coordination/quorum/voters.ts'
import type { ReplicatedTables } from '../coordination/tables/tables.ts'
import type { RetainedStore } from '../retain/retained.ts'
import type { SubscriptionTree } from '../routing/tree.ts'
import type { Ledger } from '../sessions/ledger.ts'
import type { LocalSubscriber } from '../sessions/local-subscriber.ts'
import type { Sessions } from '../sessions/sessions.ts'
import type { TimingWheel } from '../sessions/wheel.ts'
import type { Store } from '../store/port.ts'
import type { AckGate } from './connections/ack-gate.ts'
import type { Accounts } from './access/authorization/accounts.ts'
import type { PastBans } from './access/bans/past-bans.ts'
import type { ClientAudit } from './access/authorization/audit.ts'
import type { SessionPermissions } from './access/authorization/authorization.ts'
import type { Client } from './connections/client.ts'
import type { PublisherOrigins } from './access/authorization/publisher-origins.ts'
import type { Cluster } from '../coordination/port/cluster-port.ts'
import type { Collections } from '../coordination/collections/collections.ts'
import type { DurabilityPolicy } from '../sessions/durability.ts'
import type { EventLog } from './monitoring/events.ts'
import type { HookRunner } from './connections/hook-runner.ts'
import type { ClientIdentities } from './access/authorization/identities.ts'
import type { LimitWarnings } from './limits/limit-warnings.ts'
import type { Limits } from './limits/limits.ts'
import type { MemoryGuard } from './limits/memory.ts'
import type { CommandOrdering } from './connections/command-ordering.ts'
import type { ClientObserver } from './monitoring/client-observer.ts'
import type { Observer } from './monitoring/observer.ts'
import type { Throttle } from './limits/rates/throttle.ts'
import type { Tenants } from './limits/tenants.ts'
import type { TopicActivity } from './monitoring/topic-activity.ts'
import type { Tracing } from './monitoring/trace.ts'
import type { Watchdog } from './limits/watchdog.ts'
import type { Formats } from '../payloads/formats/formats.ts'
import type { Refusals } from './monitoring/refusals.ts'
import type { SparkplugTracker } from './monitoring/sparkplug-tracker.ts'

/** The parts of a broker that its handlers share. A handler picks the members that it uses. */
export interface BrokerServices {
  // From outside.
  readonly host: Host
  readonly clock: Clock
  readonly now: () => number
  readonly store: Store
  readonly cluster: Cluster
  readonly hooks: Hooks
  readonly observer: Observer
  readonly limits: Limits & Pick<DurabilityPolicy, 'overflow'> & { readonly queueQos0Messages?: boolean }
  readonly durabilityPolicy: DurabilityPolicy
  readonly formats: Formats
  // From the fleet, if the broker has one.
  readonly clientObserver: ClientObserver | undefined
  readonly commandOrdering: CommandOrdering | undefined
  readonly sparkplug: SparkplugTracker | undefined
  // The state of the broker.
  readonly sessions: Sessions
  readonly stored: StoredSessions
  readonly tree: SubscriptionTree<LocalSubscriber>
  readonly retained: RetainedStore
  readonly topics: TopicTable
  readonly tenants: Tenants
  readonly collections: Collections
  readonly replicatedTables: ReplicatedTables
  readonly voters: Voters
  readonly releases: Releases
  readonly publisherOrigins: PublisherOrigins
  readonly ledger: Ledger
  readonly events: EventLog
  readonly refusals: Refusals
  readonly packetTrace: Tracing
  readonly activity: TopicActivity
  /** One for each open connection, before CONNECT and after. */
  readonly watchdogs: ReadonlyMap<Client, Watchdog>
  // Time and output.
  readonly wheel: TimingWheel
  readonly turn: SendTurn
  readonly pace: Pace
  readonly gate: AckGate
  // Permissions and limits.
  readonly accounts: Accounts
  readonly pastBans: PastBans
  readonly identities: ClientIdentities
  readonly permissions: SessionPermissions
  readonly audit: ClientAudit
  readonly hookRunner: HookRunner
  readonly memory: MemoryGuard
  readonly throttle: Throttle
  readonly warnings: LimitWarnings
}
