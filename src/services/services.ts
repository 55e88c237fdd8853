import type { Hooks } from '../access/hooks.ts'
import type { Clock, Host } from '../host.ts'
import type { OutputTurn } from '../mqtt/output.ts'
import type { Pace } from '../mqtt/pace.ts'
import type { TopicTable } from '../mqtt/topic.ts'
import type { StoredSessions } from './stored/stored-sessions.ts'
import type { RetainedStore } from '../retain/retained.ts'
import type { SubscriptionTree } from '../routing/tree.ts'
import type { Ledger } from '../sessions/ledger.ts'
import type { LocalSubscriber } from '../sessions/local-subscriber.ts'
import type { Sessions } from '../sessions/sessions.ts'
import type { TimingWheel } from '../sessions/wheel.ts'
import type { Store } from '../store/port.ts'
import type { AckGate } from './ack-gate.ts'
import type { Accounts } from './access/accounts.ts'
import type { PastBans } from './access/past-bans.ts'
import type { ClientAudit } from './access/audit.ts'
import type { SessionPermissions } from './access/authorization.ts'
import type { Client } from './client.ts'
import type { Cluster } from './cluster-port.ts'
import type { Collections } from './collections.ts'
import type { DurabilityPolicy } from './durability.ts'
import type { EventLog } from './monitoring/events.ts'
import type { HookRunner } from './access/hook-runner.ts'
import type { ClientIdentities } from './access/identities.ts'
import type { LimitWarnings } from './monitoring/limit-warnings.ts'
import type { Limits } from './limits.ts'
import type { MemoryGuard } from './memory.ts'
import type { Observer } from './observer.ts'
import type { Throttle } from './rates.ts'
import type { Tenants } from './tenants.ts'
import type { TopicActivity } from './monitoring/topic-activity.ts'
import type { Tracing } from './monitoring/trace.ts'
import type { Watchdog } from './watchdog.ts'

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
  readonly limits: Limits & Pick<DurabilityPolicy, 'overflow'>
  readonly durabilityPolicy: DurabilityPolicy
  // The state of the broker.
  readonly sessions: Sessions
  readonly stored: StoredSessions
  readonly tree: SubscriptionTree<LocalSubscriber>
  readonly retained: RetainedStore
  readonly topics: TopicTable
  readonly tenants: Tenants
  readonly collections: Collections
  readonly ledger: Ledger
  readonly events: EventLog
  readonly packetTrace: Tracing
  readonly activity: TopicActivity
  /** One for each open connection, before CONNECT and after. */
  readonly watchdogs: ReadonlyMap<Client, Watchdog>
  // Time and output.
  readonly wheel: TimingWheel
  readonly turn: OutputTurn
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
