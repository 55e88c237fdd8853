import { alarmEventPrefix } from '../../base/message/event-topic.ts'
import { Message } from '../../base/message/message.ts'
import { noOrigin } from '../../base/message/origin.ts'
import { timeText } from '../../base/platform/host.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import type { ChannelMember } from '../../coordination/port/channel.ts'
import { json } from '../../coordination/port/wire/fields.ts'
import {
  array,
  boolean,
  number,
  objectWith,
  optional,
  string,
  type TypeOf,
} from '../../coordination/port/wire/shapes.ts'
import type { ReplicatedTable } from '../../coordination/tables/table.ts'
import { outputOfAddress } from '../../destinations/address.ts'
import type { Alarm } from '../api/status.ts'
import type { AdminServices } from '../services.ts'
import { type AlarmState, Announcements, type ReportedAlarm, reportedAlarmShape } from './announcements.ts'
import { alarmId, isAboutCluster } from './identity.ts'
import { graceMs } from './node.ts'
import { Lasting } from './recent.ts'
import { withoutTenantDetails } from './tenant-details.ts'

type EventServices = Pick<
  AdminServices,
  'clock' | 'cluster' | 'permissions' | 'publishing' | 'releases' | 'replicatedTables' | 'store' | 'topics'
>

/** What a node currently finds. */
export interface Findings {
  readonly alarms: readonly Alarm[]
  /** False: the node has just started, or is a stand-in, so a missing alarm may still exist. */
  readonly isComplete: boolean
  /** Undefined: the node has no admin listener. */
  readonly dashboard: string | undefined
}

const reportShape = objectWith({
  revision: number,
  alarms: array(reportedAlarmShape),
  isComplete: boolean,
  dashboard: optional(string),
})
type NodeReport = TypeOf<typeof reportShape>

/**
 * Publishes `$events/alarm/KIND`. Only some nodes may see a problem of the cluster, so each reports its alarms to all others.
 *
 *   alarms of each node ─▶ reports ──on the leader──▶ Announcements ─▶ events
 *
 * A node of 0.9.0 sends no report and never leads, but delivers the events like any message.
 */
export class AlarmEvents {
  readonly #announcements: Announcements
  readonly #services: EventServices
  readonly #node: string
  readonly #reports: ReplicatedTable<NodeReport>
  readonly #unreachable = new Lasting(graceMs)
  #away: ReadonlySet<string> = new Set()
  #firstUpdateMs: number | undefined = undefined

  /** Call it before the cluster starts. */
  constructor(services: EventServices, node: string) {
    this.#services = services
    this.#node = node
    this.#announcements = new Announcements(services.replicatedTables)
    this.#reports = services.replicatedTables.open({
      name: 'alarm-reports',
      isStored: false,
      codec: json(reportShape),
      merge: (known, other) => (isLater(other, known) ? other : known),
    })
  }

  /** Call it once a second. */
  update(findings: Findings): void {
    const { clock, cluster, releases, store } = this.#services
    const [nowMs, wallMs] = [clock.now(), Math.floor(clock.wall())]
    this.#firstUpdateMs ??= nowMs
    this.#report(findings, wallMs)
    this.#announcements.forgetOld(wallMs)
    const others = releases.upgradedNodes()
    this.#forgetReports(others, nowMs)
    const reachable = [this.#node, ...others.flatMap(({ node, isReachable }) => (isReachable ? node : []))].sort()
    // After a start, the other nodes need some time to link, and to send the events that this one has missed.
    const isCurrent = cluster.alone || (cluster.ready && nowMs - this.#firstUpdateMs >= graceMs)
    const leader = reachable.find(
      (node) =>
        this.#reports.get(node) !== undefined &&
        !(node === this.#node ? cluster.draining : cluster.nodes.isDraining(node)),
    )
    if (!isCurrent || (leader ?? this.#node) !== this.#node) return this.#announcements.pause()

    const reports = reachable.flatMap((node) => this.#reports.get(node) ?? [])
    const isKnown = (alarm: ReportedAlarm): boolean => {
      if (isAboutCluster(alarm)) return reports.some(({ isComplete }) => isComplete)
      if (reachable.includes(alarm.node)) return this.#reports.get(alarm.node)?.isComplete === true
      return !others.some(({ node }) => node === alarm.node)
    }
    const dashboard = findings.dashboard ?? reports.find((report) => report.dashboard !== undefined)?.dashboard
    const present = reports.flatMap(({ alarms }) => alarms)
    store.atomically(() => {
      for (const [state, alarm] of this.#announcements.update(present, isKnown, nowMs, wallMs))
        this.#publish(state, alarm, dashboard, wallMs)
    })
  }

  /** The counts in a text change every second, so a report is renewed only when an alarm begins or ends. */
  #report({ alarms: found, isComplete, dashboard }: Findings, wallMs: number): void {
    const { policySet } = this.#services.permissions
    const alarms = found.map((alarm) => withoutTenantDetails(reported(alarm, this.#node), policySet))
    const known = this.#reports.get(this.#node)
    const report = { revision: Math.max(wallMs, (known?.revision ?? 0) + 1), alarms, isComplete, dashboard }
    if (known === undefined || outlineOf(known) !== outlineOf(report)) this.#reports.merge(this.#node, report)
  }

  /** A node that returns must not raise the alarms that it had when it left. Only once, because its new report can precede its return. */
  #forgetReports(others: readonly ChannelMember[], nowMs: number): void {
    const before = this.#away
    const unreachable = others.flatMap(({ node, isReachable }) => (isReachable ? [] : node))
    this.#away = this.#unreachable.of(unreachable, nowMs)
    for (const node of this.#away) if (!before.has(node)) this.#reports.forget(node)
  }

  #publish(state: AlarmState, alarm: ReportedAlarm, dashboard: string | undefined, wallMs: number): void {
    const { publishing, topics } = this.#services
    const { reason, names, text } = alarm
    const payload = JSON.stringify({
      event: 'alarm',
      state,
      ...alarm,
      reason: reason ?? null,
      // A chat that shows only the text must not present the end as a second alarm.
      text: state === 'cleared' ? `cleared: ${text}` : text,
      // Not null, so that an output can append it to a text.
      dashboard: dashboard ?? '',
      time: timeText(wallMs),
    })
    const message = new Message(topics.named(alarmEventPrefix + alarm.alarm), 1, false, Buffer.from(payload))
    // An output does not get the events about itself, which would add to its problem.
    const output = names['output'] ?? outputOfAddress(names['source'] ?? '')
    if (output !== undefined) message.origin = { ...noOrigin, output }
    publishing.submit('presence', message)
  }
}

function reported({ alarm, severity, reason, names = {}, text, remedy, since }: Alarm, node: string): ReportedAlarm {
  const found = { alarm, reason, names: definedOnly(names), node }
  return { id: alarmId(found), ...found, severity: severity!, text, remedy: remedy!, since: since! }
}

function outlineOf({ alarms, isComplete, dashboard }: NodeReport): string {
  return JSON.stringify([isComplete, dashboard, alarms.map(({ id }) => id)])
}

function isLater(one: NodeReport, other: NodeReport): boolean {
  return one.revision === other.revision ? outlineOf(one) > outlineOf(other) : one.revision > other.revision
}
