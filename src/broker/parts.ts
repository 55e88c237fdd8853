import { SendTurn } from '../mqtt/send-turn.ts'
import { Pace } from '../base/util/pace.ts'
import { Slab, type Message } from '../base/message/message.ts'
import { TopicTable } from '../base/message/topic.ts'
import { skipFullQueues } from '../destinations/bindings/full-recipients.ts'
import { FurtherCopies } from '../destinations/bindings/further-copies.ts'
import { isRoutable } from '../destinations/bindings/routable.ts'
import { DeadLetters, type LetterExchanges } from '../destinations/dead-letters.ts'
import { DelayedRoutes } from '../destinations/bindings/delayed-routes.ts'
import { DelayedMessages } from './publish/delayed/delayed.ts'
import { AbsentDestinations } from '../destinations/absent-destinations.ts'
import { PartitionRoutes } from '../destinations/partitions/routes.ts'
import { Fullness, FullQueues } from '../destinations/full-queues.ts'
import { BridgeMesh } from './publish/deduplication/bridge-mesh.ts'
import { PublisherOrigins } from '../clients/access/authorization/publisher-origins.ts'
import { StoredSessions } from '../sessions/stored/stored-sessions.ts'
import { Releases } from '../coordination/port/releases.ts'
import { Voters } from '../coordination/quorum/voters.ts'
import { ReplicatedTables } from '../coordination/tables/tables.ts'
import { RetainedStore } from '../retain/retained.ts'
import { Ledger } from '../sessions/ledger.ts'
import type { SessionEffects } from '../sessions/session-context.ts'
import { Sessions } from '../sessions/sessions.ts'
import { TimingWheel } from '../sessions/wheel.ts'
import type { Store } from '../store/port.ts'
import { AckGate } from '../clients/connections/ack-gate.ts'
import { Accounts } from '../clients/access/authorization/accounts.ts'
import { PastBans } from '../clients/access/bans/past-bans.ts'
import { ClientAudit } from '../clients/access/authorization/audit.ts'
import { type Access, requiresLogIn } from './connect/authentication.ts'
import { ConnectionShares } from './connect/connection-shares.ts'
import { openToAll, SessionPermissions } from '../clients/access/authorization/authorization.ts'
import type { Client } from '../clients/connections/client.ts'
import { Collections } from '../coordination/collections/collections.ts'
import { heldMemory } from '../clients/statistics/stats.ts'
import { DurabilityRules, type DurabilityPolicy } from '../sessions/durability.ts'
import { EventLog } from '../clients/monitoring/events.ts'
import { HookRunner } from '../clients/connections/hook-runner.ts'
import { ClientIdentities } from '../clients/access/authorization/identities.ts'
import { LimitWarnings } from '../clients/limits/limit-warnings.ts'
import type { Limits } from '../clients/limits/limits.ts'
import { MemoryGuard } from '../clients/limits/memory.ts'
import type { BrokerCoreOptions } from './options.ts'
import { noRates, Throttle } from '../clients/limits/rates/throttle.ts'
import { SessionTree } from './session-tree.ts'
import { noTenants, Tenants } from '../clients/limits/tenants.ts'
import { TopicActivity } from '../clients/monitoring/topic-activity.ts'
import { Tracing } from '../clients/monitoring/trace.ts'
import type { Watchdog } from '../clients/limits/watchdog.ts'
import type { BrokerServices } from '../clients/broker-services.ts'
import type { Broker } from './broker.ts'
import type { RouterParts } from './publish/message-router.ts'
import { Formats } from '../payloads/formats/formats.ts'
import type { ClientObserver } from '../clients/monitoring/client-observer.ts'
import type { Feature } from './feature.ts'
import { denialBy } from './publish/admission/needs.ts'
import { Refusals } from '../clients/monitoring/refusals.ts'

type Mutable<T> = { -readonly [Name in keyof T]: T[Name] }

/** All shared parts. Each handler gets this object, and declares the members that it uses. */
export interface BrokerParts extends BrokerServices, Omit<RouterParts, keyof BrokerServices> {
  readonly access: Access
  readonly clientObserver: (ClientObserver & Feature) | undefined
  readonly connectionShares: ConnectionShares
  readonly delayed: DelayedMessages
  readonly delayedRoutes: DelayedRoutes
  // A reload changes these two in place.
  readonly limits: Mutable<Limits> & Pick<Mutable<DurabilityPolicy>, 'overflow'> & { queueQos0Messages: boolean }
  readonly durabilityPolicy: Mutable<DurabilityPolicy>
  readonly watchdogs: Map<Client, Watchdog>
}

/** All that the broker knows of the fleet. */
export type FleetParts = Pick<BrokerParts, 'clientObserver' | 'commandOrdering' | 'sparkplug'>

function defaultDurabilityPolicy({ highestDurability }: Store): DurabilityPolicy {
  return { durability: highestDurability, rules: new DurabilityRules([]), overflow: 'drop-newest' }
}

/**
 * Creates the parts in the order of their dependencies.
 * @param effects what changes of a session cause in other parts
 * @param later what is built from the parts; it is not read before the first message
 */
export function createParts(
  options: BrokerCoreOptions,
  effects: SessionEffects,
  later: Pick<Broker, 'publishing' | 'destinations' | 'admission'>,
  createFleet: (parts: BrokerServices) => FleetParts | undefined,
): BrokerParts {
  const { host, store, cluster, hooks, observer } = options
  const { clock, log, random } = host
  const access = options.access ?? { logIns: undefined, audit: undefined }
  const durabilityPolicy = { ...(options.durabilityPolicy ?? defaultDurabilityPolicy(store)) }
  const limits = {
    ...options.limits,
    overflow: durabilityPolicy.overflow,
    growsWindow: options.growsWindow === true,
    queueQos0Messages: options.queueQos0Messages === true,
  }
  const now = (): number => clock.now()
  const secret = (): number => random.below(0x1_0000_0000)

  const ledger = new Ledger()
  const events = new EventLog(clock, observer)
  const watchdogs = new Map<Client, Watchdog>()
  const wheel = new TimingWheel(now())
  const turn = new SendTurn((run) => clock.endOfTurn(run))
  const pace = new Pace(clock, () => turn.flush(true))
  const topics = options.topics ?? new TopicTable(secret())
  if (options.memory) topics.fitInto(options.memory.limitBytes)
  const tree = new SessionTree({
    hashKey: [secret(), secret()],
    pace,
    ...(!cluster.alone && {
      onChange: (session, filter, present) => cluster.subscriptionChanged(session, filter, present),
    }),
  })
  const tenants = new Tenants(options.tenants ?? noTenants)
  const memory: MemoryGuard = new MemoryGuard(options.memory?.limitBytes ?? Infinity, {
    topics,
    gauge: options.memory?.gauge,
    held: () => heldMemory({ sessions, retained, tree, watchdogs }),
    clients: () => watchdogs.keys(),
    turn,
    ledger,
    events,
    log,
    now,
  })
  const retained = new RetainedStore({
    get messages() {
      return memory.refusesNew ? 0 : limits.retainedMessages
    },
    get bytes() {
      return memory.refusesNew ? 0 : limits.retainedBytes
    },
    get tombstoneBytes() {
      return memory.tableBytes
    },
  })
  const { entryPages } = options
  const fullQueues = new FullQueues(tree.hashKey)
  const sessions: Sessions = new Sessions({
    slab: new Slab(),
    entryPages,
    effects,
    ledger,
    store,
    limits,
    clock,
    wheel,
    memoryLimitBytes: () => memory.limitBytes,
    retainedBytes: () => retained.bytes,
    onReleased: (bytes) => memory.countGarbage(bytes),
    verifiesUsers: () => requiresLogIn(access) || hooks.authenticate !== undefined || hooks.exchange !== undefined,
    isClustered: !cluster.alone,
  })
  retained.share(sessions.quotas, limits, tree.hashKey)
  const activity = new TopicActivity(clock)
  if (options.memory) activity.fitInto(options.memory.limitBytes)
  retained.onCleared = (name) => activity.forget(name)
  const stored = new StoredSessions()
  const delayed = new DelayedMessages({
    queues: sessions,
    sessions,
    stored,
    topics,
    wheel,
    clock,
    limits,
    tenants,
    quotas: sessions.quotas,
    memoryLimitBytes: () => memory.limitBytes,
    target: () => later.publishing.delayed,
  })
  const publish = (letter: Message): void => void later.publishing.submit('dead-letter', letter)
  const partitionRoutes = new PartitionRoutes(tree.hashKey)
  const furtherCopies = new FurtherCopies({ topics, tree, fullQueues, partitionRoutes }, later)
  const delayedRoutes = new DelayedRoutes({ fullQueues, tree, cluster, partitionRoutes, furtherCopies, topics }, later)
  const exchanges: LetterExchanges = {
    delayed: (letter, delayMs) => delayedRoutes.delayed(letter, delayMs),
    alternateOf: (prefix, name) => later.destinations.bindings.exchanges.find(prefix, name)?.alternate,
    isReady: () => cluster.ready,
    isAtLimit: (letter) =>
      [letter, ...furtherCopies.of(letter).map(({ message }) => message)].some((one) => {
        const address = fullQueues.matching(one.topic, one.origin) ?? fullQueues.boundTo(one)
        return address !== undefined && fullQueues.fullnessOf(address) >= Fullness.limit
      }),
    isRoutable: (letter) => isRoutable({ tree, cluster, partitionRoutes, furtherCopies }, later.destinations, letter),
    publish(letter) {
      if (!letter.origin.amqp?.isOfDelayedExchange)
        skipFullQueues({ fullQueues, tree, cluster, partitionRoutes, furtherCopies }, later.destinations, letter)
      return later.publishing.submit('dead-letter-exchange', letter)
    },
  }
  const deadLetters = new DeadLetters({ queues: sessions, stored, topics, clock, log, publish, exchanges })
  const gate = new AckGate(store, durabilityPolicy.durability)
  const identities = new ClientIdentities({ wheel, clock, hostAuthenticates: hooks.authenticate !== undefined })
  const permissions = new SessionPermissions(options.policySet ?? openToAll, identities)
  const collections = options.collections ?? new Collections(store, clock)
  // No spread: V8 reads the fields of a plain literal fastest, and each PUBLISH reads some.
  const parts: Mutable<BrokerParts> = {
    host,
    clock,
    now,
    store,
    cluster,
    hooks,
    observer,
    access,
    limits,
    durabilityPolicy,
    formats: new Formats(options.formats, options.payloadWorker),
    sessions,
    stored,
    delayed,
    delayedRoutes,
    deadLetters,
    fullQueues,
    connectionShares: new ConnectionShares(sessions.quotas, tenants, access),
    publisherOrigins: new PublisherOrigins(),
    mesh: new BridgeMesh({ host, store, clock, wheel, tree, retained }),
    absentDestinations: new AbsentDestinations(
      { queues: sessions, stored, cluster, clock, log, topics, hashKey: tree.hashKey, deadLetters },
      later,
    ),
    partitionRoutes,
    furtherCopies,
    tree,
    retained,
    topics,
    tenants,
    collections,
    replicatedTables: new ReplicatedTables(store, cluster, clock),
    voters: new Voters(cluster, store),
    releases: new Releases(cluster),
    accounts: new Accounts(collections),
    pastBans: new PastBans(collections, clock),
    ledger,
    events,
    refusals: new Refusals({
      log,
      clock,
      events,
      hasUser: (client, user) => permissions.hasUser(client, user),
      certificateUserOf: ({ authName }) =>
        (authName === undefined ? parts.access.logIns : parts.access.byListener?.get(authName))?.certificateUser,
      explain(who, permission, topic) {
        const rights =
          'key' in who ? permissions.ofAbsent(who.user, who.key) : (who.session?.rights ?? permissions.of(who))
        return denialBy(rights, permission, topic)
      },
      onCertificate: (refusal) => parts.clientObserver?.certificateRefused(refusal),
      onRefused: (client, report, reason) => parts.clientObserver?.refused(client, report, reason),
    }),
    activity,
    packetTrace: new Tracing({ clock, store }),
    watchdogs,
    wheel,
    turn,
    pace,
    gate,
    identities,
    memory,
    permissions,
    audit: new ClientAudit(access, identities),
    hookRunner: new HookRunner(hooks, wheel, now, limits),
    throttle: new Throttle(options.rates ?? noRates, { wheel, ledger, events, log, tenants, now }),
    warnings: new LimitWarnings({ log, clock, events, sessions, retained, tenants, memory, denialBy }),
    clientObserver: undefined,
    commandOrdering: undefined,
    sparkplug: undefined,
  }
  return Object.assign(parts, createFleet(parts))
}
