import type { SqlFault } from '../../clients/access/login/sql-database.ts'
import { type AlarmKind, alarmKinds, kindNames } from '../api/alarm-kinds.ts'
import type { Alarm } from '../api/status.ts'
import type { FleetBroker } from '../../fleet/fleet-broker.ts'
import type { NodeStatus } from '../../cluster/cluster.ts'
import type { DrainProgress } from '../../cluster/drain.ts'
import type { LostWait } from '../../cluster/forwarding/lost-subscribers.ts'
import { Census } from '../../fleet/devices/census.ts'
import type { Clock, Log } from '../../base/host.ts'
import { LogThrottle } from '../../base/util/log-throttle.ts'
import type { OutputControl } from '../../outputs/control.ts'
import { timeText } from '../../base/platform/host.ts'
import type { Ledger } from '../../sessions/ledger.ts'
import type { StoreStats } from '../../store/disk-options.ts'
import type { ReplicaControl } from '../routes/replica.ts'
import { adminServices } from '../services.ts'
import { type AlarmCause, maxPerKind } from './alarm.ts'
import { certificateAlarms, type NodeCertificates } from './certificates.ts'
import { ClientAlarms } from './clients.ts'
import { ClockAlarms } from './clocks.ts'
import { commandAlarms, stallAlarms } from './commands.ts'
import {
  deviceAlarms,
  deviceCertificateAlarms,
  gatewayAlarms,
  namelessAlarms,
  sharedNameAlarms,
  valueAlarms,
} from './devices.ts'
import { desiredAlarms } from './desired.ts'
import { displacementAlarm } from './displacements.ts'
import { AlarmEvents } from './events.ts'
import { failedDrainAlarms } from './failed-drain.ts'
import { InheritedAlarms } from './inherited.ts'
import { LimitAlarms } from './limits.ts'
import { HookAlarms } from './hooks.ts'
import { logInDatabaseAlarms } from './log-in-database.ts'
import { LossAlarms } from './losses.ts'
import { lostSessionAlarms } from './lost-sessions.ts'
import { type MissingUsers, missingUsersAlarms } from './missing-users.ts'
import { NodeAlarms } from './node.ts'
import { offlineOwnerAlarms } from './offline-owners.ts'
import { OutputAlarms } from './outputs.ts'
import { remedyText } from './remedy.ts'
import { type ComparedNodes, kafkaAddressAlarms, type KafkaNodes, settingsAlarms } from './settings.ts'
import { SlowReplicaAlarm } from './slow-replica.ts'
import { TakeoverRoomAlarm } from './takeover-room.ts'
import { transactionAlarms } from './transactions.ts'
import { DestinationAlarms } from './destinations.ts'

export interface WatchedNode {
  readonly name: string
  readonly broker: FleetBroker
  /** The URL for browsers. Undefined: there is no admin listener. */
  readonly dashboard?: () => string | undefined
  readonly log: Log
  /** Undefined: nothing is stored. */
  readonly store: (() => StoreStats) | undefined
  readonly replica: ReplicaControl | undefined
  readonly outputs: OutputControl
  readonly certificates: () => NodeCertificates
  readonly settings?: ComparedNodes | undefined
  readonly fileUsers?: { readonly missing: MissingUsers | undefined }
  readonly logIns?: { readonly sqlFault: SqlFault | undefined }
  readonly kafka?: KafkaNodes | undefined
  readonly cluster:
    | {
        status(): readonly NodeStatus[]
        readonly failedDrain?: DrainProgress | undefined
        readonly forwarding: { readonly ledger: Ledger; readonly unserved: number }
        readonly lostSubscribers: { waits(): readonly LostWait[] }
      }
    | undefined
}

/** After a start, some alarms begin only when their cause has lasted for a minute. */
const warmUpMs = 70_000

interface AlarmCheck {
  problems(nowMs: number, nodes: readonly NodeStatus[]): Iterable<AlarmCause>
}

/**
 * The alarms of a node. The commands, the dashboard, the metrics, the events and the log all have them from here.
 *
 *   checks ──each second, and for each request──▶ problems ──compared with the last ones──▶ alarms that begin and end
 */
export class Alarms {
  /** The metrics of devices have their counts from here, too. */
  readonly census: Census
  readonly #node: WatchedNode
  readonly #clock: Clock
  readonly #checks: readonly AlarmCheck[]
  /** One for each kind, so that many alarms of clients do not hide another one. */
  readonly #throttles: ReadonlyMap<AlarmKind, LogThrottle>
  readonly #events: AlarmEvents
  readonly #inherited = new InheritedAlarms()
  #onStop = (): void => {}
  #active = new Map<string, Alarm>()
  #stopTimer = (): void => {}

  constructor(node: WatchedNode) {
    const services = adminServices(node.broker)
    const { clock, destinations } = services
    this.#node = node
    this.#clock = clock
    this.#events = new AlarmEvents(services, node.name)
    this.census = new Census(clock)
    node.broker.devices.observe(this.census)
    this.#checks = [
      this.#inherited,
      new NodeAlarms(services, node.replica),
      new SlowReplicaAlarm(() => node.replica?.replicator.stats),
      new TakeoverRoomAlarm(() => node.replica?.shortage()),
      new LossAlarms(node, services),
      new DestinationAlarms(destinations),
      new OutputAlarms(node.outputs),
      new ClientAlarms(services),
      new LimitAlarms(services),
      new HookAlarms(node.broker.parts.hookRunner),
      new ClockAlarms(node.broker.parts),
      { problems: () => node.replica?.displacements().map(displacementAlarm) ?? [] },
      { problems: () => failedDrainAlarms(node.cluster?.failedDrain) },
      { problems: () => lostSessionAlarms(node.cluster?.lostSubscribers.waits() ?? []) },
      { problems: () => offlineOwnerAlarms(services.publishing.sharedBacklogs.offlineOwners()) },
      { problems: () => transactionAlarms(destinations, clock.wall()) },
      { problems: () => deviceAlarms(this.census.outages) },
      { problems: () => gatewayAlarms(this.census.lostGateways) },
      { problems: () => sharedNameAlarms(this.census.lostSources) },
      { problems: () => valueAlarms(this.census.valueOutages) },
      { problems: () => namelessAlarms(this.census.overdue) },
      { problems: () => deviceCertificateAlarms(this.census.expiringCertificates) },
      { problems: () => commandAlarms(node.broker.commands) },
      { problems: () => stallAlarms(node.broker.commands.stalls) },
      { problems: () => desiredAlarms(node.broker.desired.values) },
      { problems: () => missingUsersAlarms(node.fileUsers?.missing) },
      { problems: () => logInDatabaseAlarms(node.logIns?.sqlFault) },
      { problems: () => settingsAlarms(node.settings) },
      { problems: () => kafkaAddressAlarms(node.kafka) },
      { problems: () => certificateAlarms(node.certificates(), clock.wall()) },
    ]
    this.#throttles = new Map(kindNames.map((kind) => [kind, new LogThrottle(clock)]))
  }

  start(): void {
    const startMs = this.#clock.now()
    this.#stopTimer = this.#clock.every(1000, () =>
      this.#events.update({
        alarms: this.read(),
        isComplete: this.#clock.now() - startMs >= warmUpMs && this.census.counts !== undefined,
        dashboard: this.#node.dashboard?.(),
      }),
    )
  }

  stop(): void {
    this.#stopTimer()
    this.#onStop()
  }

  /** Continues the alarms of a stand-in when it ends. @param node the one that it stands in for */
  inheritFrom(standIn: Alarms, node: string): void {
    standIn.#onStop = () => this.#inherited.add(node, standIn.#problems(), this.#clock.now())
  }

  /** The current alarms, the most urgent kind first. */
  read(): Alarm[] {
    const { log } = this.#node
    const before = this.#active
    const now = timeText(this.#clock.wall())
    this.#active = new Map()
    for (const problem of this.#problems()) {
      const id = JSON.stringify([problem.alarm, problem.reason, problem.names])
      const { severity } = alarmKinds[problem.alarm]
      const remedy = remedyText(problem.remedy, problem.names)
      this.#active.set(id, { ...problem, remedy, severity, since: before.get(id)?.since ?? now })
    }
    for (const [id, { alarm, reason, names, since }] of before)
      if (!this.#active.has(id))
        this.#throttles
          .get(alarm)!
          .log(`end ${id}`, (more) => log.info({ alarm, reason, ...names, since, ...more }, 'alarm cleared'))
    for (const [id, { alarm, reason, names, text, remedy }] of this.#active)
      if (!before.has(id))
        this.#throttles
          .get(alarm)!
          .log(id, (more) => log.warn({ alarm, reason, ...names, text, remedy, ...more }, 'alarm raised'))
    return [...this.#active.values()]
  }

  #problems(): AlarmCause[] {
    const { cluster } = this.#node
    const nowMs = this.#clock.now()
    const nodes = cluster?.status() ?? []
    const all = this.#checks.flatMap((check) => [...check.problems(nowMs, nodes)])
    return kindNames.flatMap((kind) => bounded(all.filter(({ alarm }) => alarm === kind)))
  }
}

function bounded(problems: readonly AlarmCause[]): readonly AlarmCause[] {
  if (problems.length <= maxPerKind + 1) return problems
  const { alarm, remedy } = problems[maxPerKind]!
  const text = `there are more alarms of this kind: ${alarmKinds[alarm].summary}`
  return [...problems.slice(0, maxPerKind), { alarm, text, remedy }]
}
