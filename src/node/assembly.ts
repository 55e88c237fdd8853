import { limitOfKey } from '../admin/api/device-limit.ts'
import { selectorOf } from '../admin/desired/items.ts'
import { limitTest } from '../admin/devices/selection.ts'
import type { Hooks } from '../clients/connections/hooks.ts'
import { inSlices } from '../base/util/steps.ts'
import type { AccessInUse } from '../admin/routes/access.ts'
import { FleetBroker } from '../fleet/fleet-broker.ts'
import { DurabilityRules } from '../sessions/durability.ts'
import type { Observer } from '../clients/monitoring/observer.ts'
import { type NextAccess, type ReloadEffects, reloadEffects } from '../broker/reload-effects.ts'
import { alone } from '../cluster/alone.ts'
import type { LargeTableSync } from '../coordination/tables/large-tables.ts'
import { logInMethodsOf } from './config/auth.ts'
import { clusterWarnings } from './config/cluster.ts'
import type { Config } from './config/config.ts'
import type { StandIn } from './cluster.ts'
import { FileUsers } from './file-users.ts'
import { addFirstUser } from './first-user.ts'
import { policySetOf, type StoredView } from './policy-set.ts'
import { SettingsComparison } from './settings-comparison.ts'
import { recordedSettings } from './recorded-settings.ts'
import type { ReloadStep } from './reload-steps.ts'
import { PasswordClients } from './password-clients.ts'
import { RestrictedListeners } from './restricted-listeners.ts'
import { addStarterRules } from './starter-rules.ts'
import { StandInSettings } from './stand-in-settings.ts'
import type { PolicySet } from '../clients/access/authorization/authorization.ts'
import { watchSqlClients } from './sql-clients.ts'
import { NodeStoredAccess } from './stored-access.ts'
import { userDirectoryOf } from './user-directory.ts'
import { Outputs } from '../outputs/outputs.ts'
import { version } from '../base/version.ts'

import type { LogComponent } from '../admin/api/log-level.ts'
import type { Host, MemoryGauge } from '../base/host.ts'
import type { BrokerCoreOptions } from '../broker/options.ts'
import type { ClusterNode } from '../cluster/cluster.ts'
import { Collections } from '../coordination/collections/collections.ts'
import type { LoadedOutput } from '../outputs/definition.ts'
import type { IdentityReview } from '../clients/access/identity.ts'
import { OldPasswords } from '../clients/access/login/old-passwords.ts'
import type { Store } from '../store/port.ts'
import type { RecalledStandIn } from '../store/replica/recall.ts'
import { accessInUse, NodeAccess, type OpenHasher } from './access.ts'
import type { CreateServer } from './config/protocols.ts'
import type { ClientListeners } from './listeners.ts'
import type { Sequence, Wait } from './sequence.ts'
import { NodeStoredOutputs } from './stored-outputs.ts'
import { scopeOf } from './listed-users.ts'
import type { Replication } from './replication.ts'

/** The clock, the randomness and the log of a component. */
export type HostOf = (component: LogComponent) => Host

/** How clients reach a node. See `ClientListeners`. */
export interface Listeners extends Pick<ClientListeners, 'inUse' | 'nextRules' | 'disconnectAll'> {
  open(listeners: Config['listeners']): Wait
  empty(maxMs: number): Wait
  stopThreads(): Wait
}

export interface NodeReplica extends Pick<Replication, 'answerRecall' | 'refuseTakeovers' | 'requireCopy'> {
  stopStandIns(): Wait
}

export interface StoredParts {
  readonly store: Store
  readonly collections: Collections
  readonly storedOutputs: NodeStoredOutputs
}

/** Everything that differs between a process, the test broker and a simulation. */
export interface NodeHost<L extends Listeners>
  extends
    StoredParts,
    Pick<
      BrokerCoreOptions,
      'topics' | 'entryPages' | 'heapBytes' | 'connectionsRefused' | 'createMqttHandler' | 'payloadWorker'
    > {
  readonly hostOf: HostOf
  /** The data directory; undefined: there is none. */
  readonly data?: string | undefined
  readonly cluster?: { readonly node: ClusterNode; close(): Wait } | undefined
  readonly replication?: NodeReplica | undefined
  /** Only for a failed node that runs inside the process of another one. */
  readonly standIn?: (Pick<StandIn, 'started' | 'runner'> & Pick<RecalledStandIn, 'end'>) | undefined
  readonly hasher: OpenHasher
  /** Undefined: memory is not limited. */
  readonly memoryGauge?: MemoryGauge | undefined
  /** The protocols besides MQTT that have a listener, by name. */
  readonly protocols?: ReadonlyMap<string, CreateServer>
  readonly listenersOf: (broker: FleetBroker) => L
  readonly hooks: Hooks
  readonly observer: Observer
  /** Called before a weak password hash is replaced with this one. */
  readonly rehashed?: (hash: string) => void
}

/** If the store has outputs, their code is loaded from now on. Wait for `storedOutputs.applied` before the assembly. */
export function storedPartsOf(
  config: Config,
  { clock }: Host,
  store: Store,
  outputs: readonly LoadedOutput[],
): StoredParts {
  const collections = new Collections(store, clock)
  const storedOutputs = new NodeStoredOutputs(collections)
  storedOutputs.configure(outputs, config)
  return { store, collections, storedOutputs }
}

/**
 * A broker with the users, permissions, limits and outputs of a configuration, and the order of its start and stop.
 *
 *   constructor ─▶ broker.restore ─▶ start ─▶ finishStart ─▶ (drain) ─▶ stop ─▶ the host closes the store
 */
export class NodeAssembly<L extends Listeners = Listeners> {
  readonly broker: FleetBroker
  readonly listeners: L
  readonly outputs: Outputs
  readonly access: NodeAccess
  /** The users and rules that can be changed while the node runs. */
  readonly stored: NodeStoredAccess
  readonly fileUsers: FileUsers
  /** Undefined without a cluster, and for a stand-in. */
  readonly comparison: SettingsComparison | undefined
  /** Only for a stand-in. A node of 0.7.0 records no settings, so its stand-in has those of the node that runs it. */
  readonly standInSettings: StandInSettings | undefined
  /** Undefined without a cluster. */
  readonly sync: LargeTableSync | undefined
  accessInUse: AccessInUse
  readonly #config: Config
  readonly #host: NodeHost<L>
  /** Undefined for a stand-in, which has the configuration of another node. */
  readonly #restricted: RestrictedListeners | undefined
  readonly #passwordClients: PasswordClients
  #stopSqlClients: (() => void) | undefined

  /** @throws AuditError, ClusterIdentityError */
  constructor(given: Config, host: NodeHost<L>) {
    const { hostOf, hooks, store, collections, hasher, standIn, memoryGauge: gauge } = host
    const cluster = host.cluster?.node
    const accessHost = hostOf('access')
    const { clock } = accessHost
    const recorded = standIn && recordedSettings(store)
    const standInSettings = (this.standInSettings = recorded && new StandInSettings(recorded, given))
    const config = (this.#config = standInSettings?.configOf(given) ?? given)
    this.#host = host
    this.#restricted = standIn ? undefined : new RestrictedListeners(store)
    const oldPasswords = new OldPasswords(collections, store, clock)
    const access = (this.access = new NodeAccess(config, accessHost, hasher, host.data, collections, oldPasswords))
    const stored = (this.stored = new NodeStoredAccess(this, { collections, hasher, oldPasswords }, config, accessHost))
    const policySet = this.#policySetOf(config)
    this.accessInUse = accessInUse(config, policySet.policies, stored)
    const broker = (this.broker = new FleetBroker({
      ...host,
      ...reloadableOf(config),
      host: hostOf('broker'),
      version,
      memory: gauge && config.memory && { ...config.memory, gauge },
      cluster: cluster ?? alone,
      access: access.access,
      policySet,
    }))
    this.outputs = new Outputs(broker)
    this.comparison = cluster && !standIn ? new SettingsComparison(cluster, store, hooks, clock) : undefined
    this.comparison?.use(config)
    broker.parts.deadLetters.rulesMismatch = () => this.comparison?.rulesMismatch()
    if (standIn && standInSettings) {
      standInSettings.compare(broker, cluster!, standIn.runner.destinations.self)
      host.storedOutputs.adapt((ofHost) => standInSettings.outputs(ofHost))
    }
    host.storedOutputs.start(this.outputs, broker.parts.cluster.channel)
    this.sync = cluster && collections.share(cluster, clock)
    if (standIn) broker.devices.disable()
    else if (cluster) broker.devices.share()
    if (cluster) broker.commands.share()
    if (cluster) broker.desired.share()
    broker.desired.values.selectorOf = selectorOf
    broker.commands.isWithinLimit = (owner, device) => limitTest(limitOfKey(owner))(device)
    broker.devices.useUsers(userDirectoryOf(config, broker.parts, oldPasswords))
    collections.isCurrent = this.sync === undefined
    broker.parts.accounts.node = cluster?.node ?? ''
    this.fileUsers = new FileUsers(broker.parts, clock, hooks, standIn ? 'stand-in' : cluster ? 'member' : 'single')
    this.#followLogIns()
    this.#configureCluster(config)
    this.fileUsers.configure(config)
    this.#passwordClients = new PasswordClients(broker)
    if (!standIn) this.#passwordClients.configure(config)
    for (const [name, createServer] of host.protocols ?? []) broker.protocols.set(name, createServer(broker))
    standIn?.runner.serveFor(broker)
    this.listeners = host.listenersOf(broker)
  }

  #policySetOf(config: Config): PolicySet {
    const { hooks, standIn } = this.#host
    const policySet = policySetOf(config, hooks, this.stored.view)
    // A stand-in has no listeners, so those of its host say whether the general rules are in use.
    return standIn
      ? { ...policySet, isUnused: standIn.runner.parts.permissions.policySet.isUnused === true }
      : policySet
  }

  #configureCluster(config: Config): void {
    const { cluster, standIn } = this.#host
    if (!cluster || !config.cluster || standIn) return
    cluster.node.handover.absentOwners.policy = config.cluster.settings
    for (const [path, message] of clusterWarnings(config))
      this.broker.parts.host.log.warn({ key: path.join('.') }, message)
  }

  /** Needs no timer until `auth.sql` is configured. */
  #followSql(): void {
    const { access } = this
    const { clock, identities, watchdogs } = this.broker.parts
    if (access.sql)
      this.#stopSqlClients ??= watchSqlClients({
        clock,
        identities,
        clients: () => watchdogs.keys(),
        sql: () => access.sql,
      })
  }

  #followLogIns(): void {
    const { access, broker, fileUsers } = this
    const { remoteKeys } = access
    this.stored.oldPasswords.onReview = (judge) => broker.reviewLogIns(judge)()
    this.#followSql()
    fileUsers.database = () => access.logIns?.chain.directories.find(({ source }) => source === 'sql')
    fileUsers.onRemoved = (user) => access.rememberListed(user)
    fileUsers.isAgreed = () => this.comparison?.hasSameFileUsers() ?? true
    fileUsers.listedUsers = access.listedUsers
    access.listedUsers.isLostFromFiles = (user) => fileUsers.hasLost(user)
    access.onRehash = (user, hash) => {
      fileUsers.rehashed(user, hash)
      this.#host.rehashed?.(hash)
    }
    remoteKeys.onRemoved = () =>
      broker.reviewLogIns((one) => (one.source !== 'jwt' || remoteKeys.has(one.signedWith) ? one : undefined))()
  }

  /** Joins the cluster and opens the listeners. @throws ConfigError, ListenError; call `stop` then */
  *start(): Sequence {
    const { cluster, standIn, replication, store, collections, hooks } = this.#host
    const { clock, log } = this.broker.parts.host
    if (standIn)
      replication!.answerRecall({ clock, store, settleOutputs: (done) => this.outputs.settle(done), end: standIn.end })
    else this.fileUsers.check(this.#config)
    this.#restricted?.check(this.#config, hooks, this.stored.view)
    if (cluster) {
      cluster.node.start()
      yield (done) => cluster.node.whenReady(done)
      if (standIn) return standIn.started(cluster.node)
    }
    yield* this.#catchUp((isComplete) => addStarterRules(this.#config, hooks, this.broker, isComplete))
    yield addFirstUser(this.#config, this.stored, collections, log)
    yield this.listeners.open(this.#config.listeners)
  }

  /** Call it when nothing can fail any more, so that a start that fails deletes nobody. */
  *finishStart(): Sequence {
    // A stand-in accepts no clients, so its start has not waited for this.
    if (this.#host.standIn) yield* this.#catchUp()
    this.fileUsers.start()
    this.#restricted?.record(this.#config)
    this.broker.revocation.start()
  }

  /** Clients, wills and stored messages must not be judged by the users, rules and bans that this node had before its start. */
  *#catchUp(caughtUp?: (isComplete: boolean) => Sequence): Sequence {
    const { sync, broker } = this
    const { log } = broker.parts.host
    let hasAll = true
    if (sync)
      yield (done) =>
        sync.whenCaughtUp((isComplete) => {
          hasAll = isComplete
          if (!isComplete)
            log.warn({}, 'a node is not sending its users, ACL rules and bans; accepting clients without them')
          done()
        })
    if (caughtUp) yield* caughtUp(hasAll)
    this.stored.configure(this.#config)
    this.stored.settle()
    this.#host.collections.isCurrent = true
    yield this.#host.storedOutputs.applied()
    // A command may have been cancelled or acknowledged meanwhile.
    if (broker.commands.hasOpen) yield (done) => broker.commands.whenCaughtUp(done)
  }

  /**
   * Prepares a reload of the limits, tenants, queues, streams, users and rules, and changes nothing. Apply the steps in this turn.
   * @param ofHost the steps for listeners and outputs, which need the new streams, and decide who may stay connected
   */
  reloadSteps(given: Config, ofHost: readonly ReloadStep[] = []): ReloadStep[] {
    const { broker, stored, standInSettings } = this
    const { oldPasswords } = stored
    const next = standInSettings?.configOf(given) ?? given
    const policySet = this.#policySetOf(next)
    const changeLogIns = this.access.prepareReload(next)
    let disconnect = (): void => {}
    const reviewLogIns = (judge: IdentityReview): void => {
      disconnect = broker.reviewLogIns((...logIn) => oldPasswords.watch(judge(...logIn)))
    }
    return [
      ['stand-in settings', () => standInSettings?.useHostConfig(given)],
      // Before authentication, which also disconnects the clients of removed tenants.
      ['broker settings', () => broker.reload({ ...reloadableOf(next), memoryLimitBytes: next.memory?.limitBytes })],
      ['cluster settings', () => this.#configureCluster(next)],
      ...ofHost,
      [
        'comparison',
        () => this.comparison?.use({ ...next, listeners: this.listeners.inUse, hooks: this.#config.hooks }),
      ],
      ['authentication', () => reviewLogIns(changeLogIns())],
      ['built-in database', () => stored.configure(next)],
      ['users files', () => this.fileUsers.configure(next)],
      ['auth.sql', () => this.#followSql()],
      ['device registry', () => broker.devices.useUsers(userDirectoryOf(next, broker.parts, oldPasswords))],
      ['password clients', () => this.#host.standIn ?? this.#passwordClients.configure(next)],
      ['restricted listeners', () => this.#restricted?.record(next)],
      ['permissions', () => this.#usePolicies(next, policySet)],
      // After the permissions, which decide about the wills.
      ['revoked clients', () => disconnect()],
    ]
  }

  /** Determines again which sources of rules apply. */
  renewPolicies(config: Config): void {
    this.#usePolicies(config, this.#policySetOf(config))
  }

  #usePolicies(config: Config, policySet: PolicySet): void {
    this.broker.replacePermissions(policySet)
    this.accessInUse = accessInUse(config, policySet.policies, this.stored)
  }

  /** What a reload of this configuration would do to clients. */
  effectsOf(
    next: Config,
    stored: StoredView = this.stored.view,
    isRejected?: NextAccess['isRejected'],
  ): Promise<ReloadEffects> {
    this.fileUsers.check(next)
    const { auth, tenants } = next
    const policySet = policySetOf(next, this.#host.hooks, stored)
    const judge = this.access.judge(next, stored.users)
    const methodsOf = (name: string | undefined) => {
      const { own } = scopeOf(next, name)
      return own && logInMethodsOf(own)
    }
    const fileUsers = auth?.users?.users
    const access = {
      methodsOf,
      isRejected,
      fileUsers,
      listeners: this.listeners.nextRules(next),
      judge,
      policySet,
      tenants,
    }
    return inSlices(reloadEffects(this.broker.parts, access), this.broker.parts.clock)
  }

  /** Disconnects all clients in order. Waits for at most `graceMs` until they are gone, and for the answers to outputs. */
  *drain(graceMs: number): Sequence {
    this.#host.replication?.refuseTakeovers()
    this.broker.drain()
    const emptied = this.listeners.empty(graceMs)
    yield (done) => this.outputs.settle(done)
    yield emptied
  }

  /** The listeners must accept no more connections. */
  *stop(): Sequence {
    const { cluster, replication, storedOutputs } = this.#host
    const { broker, listeners } = this
    storedOutputs.stop()
    this.comparison?.stop()
    broker.devices.drain()
    listeners.disconnectAll()
    // The store must also record which sessions have lost their connection.
    yield listeners.empty(1000)
    broker.settle()
    yield replication?.stopStandIns()
    this.sync?.stop()
    broker.devices.stop()
    broker.commands.stop()
    broker.desired.stop()
    this.fileUsers.stop()
    this.stored.oldPasswords.stop()
    this.#stopSqlClients?.()
    this.#passwordClients.stop()
    broker.revocation.stop()
    replication?.requireCopy()
    yield cluster?.close()
    broker.stop()
    yield listeners.stopThreads()
    yield this.access.close()
  }
}

/** The settings of a broker that a reload replaces. */
function reloadableOf(config: Config) {
  const { durability, overflow, limits, rates, tenants, deadLetters, presence, reconnectLoops, destinations } = config
  const durabilityPolicy = { durability, rules: new DurabilityRules(config.durabilityByTopic), overflow }
  return {
    limits,
    growsWindow: config.growsWindow,
    queueQos0Messages: config.queueQos0Messages,
    durabilityPolicy,
    rates,
    tenants,
    deadLetters,
    presence,
    devices: config.devices,
    temporaryRefusals: config.temporaryRefusals,
    reconnectLoops,
    sharedSubscriptions: config.sharedSubscriptions,
    rewrite: config.rewrite,
    autoSubscribe: config.autoSubscribe,
    destinations,
    formats: config.formats,
  }
}
