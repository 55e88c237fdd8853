// The dashboard uses this file too, so it imports nothing that needs Node.js.

import type { Alarm } from './status.ts'

type Severity = 'warning' | 'critical'

/** `deploy/prometheus/alerts.yaml` has a rule for each kind, and `npm run docs` lists them. */
export const alarmKinds = {
  disk: { severity: 'critical', summary: 'the disk is full' },
  replica: { severity: 'critical', summary: 'the replica is not up to date' },
  'log-in-database': { severity: 'critical', summary: 'the auth.sql database cannot authenticate clients' },
  memory: { severity: 'critical', summary: 'memory is low' },
  'node-down': { severity: 'critical', summary: 'a node is unreachable' },
  'node-displaced': {
    severity: 'critical',
    summary: 'a second machine with the same name has displaced a running node',
  },
  'node-open': {
    severity: 'critical',
    summary: "a node allows what another node's authentication or permissions deny",
  },
  'drain-failed': { severity: 'critical', summary: 'a node is not accepting clients because its drain failed' },
  'no-node': { severity: 'critical', summary: 'a configured queue, stream or output has no node' },
  dropped: { severity: 'critical', summary: 'acknowledged messages were dropped' },
  overtaken: { severity: 'critical', summary: 'retention has removed messages that a reader had not read' },
  'output-full': { severity: 'critical', summary: "an output's buffer is full and is rejecting messages" },
  'output-blocked': { severity: 'critical', summary: 'an output has an error that only an operator can fix' },
  'certificate-expired': { severity: 'critical', summary: 'a certificate or revocation list has expired' },
  certificate: {
    severity: 'warning',
    summary: 'a certificate or revocation list expires soon, or its renewal has a problem',
  },
  'output-failing': { severity: 'warning', summary: "an output's target keeps failing" },
  'output-degraded': { severity: 'warning', summary: 'an output skips or rejects most messages' },
  'output-impaired': { severity: 'warning', summary: 'an output or bridge is only partly working' },
  'output-filling': { severity: 'warning', summary: "an output's buffer is nearly full" },
  'output-removed': { severity: 'warning', summary: 'an output that is no longer configured has unsent messages' },
  'dead-letters': { severity: 'warning', summary: 'there are new dead letters, or old ones will expire soon' },
  'sessions-lost': { severity: 'warning', summary: 'messages are waiting for sessions that a node has lost' },
  stalled: { severity: 'warning', summary: 'a consumer does not acknowledge its messages' },
  'owner-offline': { severity: 'warning', summary: 'messages are waiting for an offline member of a hashed group' },
  'transaction-open': { severity: 'warning', summary: "a Kafka transaction is blocking a stream's readers" },
  'disk-filling': { severity: 'warning', summary: 'queues and streams are filling the disk' },
  limit: { severity: 'warning', summary: 'a shared limit is nearly reached, or is rejecting requests' },
  'replica-slow': { severity: 'warning', summary: 'the replica database is responding slowly' },
  'no-failover': {
    severity: 'warning',
    summary: 'no other node has enough memory or disk space to take over this node',
  },
  'stand-in': { severity: 'warning', summary: 'a failed node was taken over, and has not returned' },
  'devices-silent': { severity: 'warning', summary: 'an unusually large part of a device group has gone silent' },
  'device-certificates': { severity: 'warning', summary: 'device certificates expire soon or have expired' },
  'command-stopped': { severity: 'warning', summary: 'a device command has stopped after too many failures' },
  'command-stalled': {
    severity: 'warning',
    summary: 'a command with a failure limit cannot proceed to more devices',
  },
  'desired-paused': { severity: 'warning', summary: 'desired values are not being sent after a restore' },
  'desired-stopped': {
    severity: 'warning',
    summary: 'a staged change of desired values has stopped after too many failures',
  },
  'hook-faulty': { severity: 'warning', summary: 'a hook has neither allowed nor denied a request' },
  'users-missing': { severity: 'warning', summary: 'users have disappeared from a file, and will be deleted' },
  'settings-differ': {
    severity: 'warning',
    summary: 'nodes have different settings, or advertise the same Kafka address',
  },
  'clocks-differ': { severity: 'warning', summary: 'node clocks differ by more than five seconds' },
  'takeover-loop': { severity: 'warning', summary: 'a client ID is taken over repeatedly' },
  'slow-clients': { severity: 'warning', summary: 'clients cannot keep up with their messages' },
} as const satisfies Record<string, { readonly severity: Severity; readonly summary: string }>

export type AlarmKind = keyof typeof alarmKinds

/** The most urgent first. */
export const kindNames = Object.keys(alarmKinds) as [AlarmKind, ...AlarmKind[]]

/** Nodes of newer releases can have other kinds. */
type Reported = Readonly<Omit<Alarm, 'alarm'> & { alarm: string }>

/** An alarm, and the node that has it. */
export interface NodeAlarm extends Reported {
  readonly node: string
  readonly severity: Severity
  /** Without names. */
  readonly summary: string
}

/**
 * The alarms of all nodes, the critical ones first. A node that has links but does not answer is one, as its alarms are unknown.
 * The nodes themselves report a missing link, when it lasts longer than a restart.
 */
export function alarmsOf(status: {
  readonly nodes: readonly {
    readonly node: string
    readonly alarms: readonly Reported[]
    readonly unlinked?: readonly string[] | undefined
  }[]
  readonly unreachable?: readonly string[]
}): NodeAlarm[] {
  const reported = status.nodes.flatMap(({ node, alarms }) => alarms.map((alarm) => ofNode(node, alarm)))
  const down = new Set(reported.filter(({ alarm }) => alarm === 'node-down').map(({ names }) => names?.node))
  const unlinked = new Set(status.nodes.flatMap((node) => node.unlinked ?? []))
  const silent = (status.unreachable ?? [])
    .filter((node) => !down.has(node) && !unlinked.has(node))
    .map((node) =>
      ofNode(node, {
        alarm: 'node-down',
        names: { node },
        text: `node ${node} is not responding, so its alarms are unknown`,
        remedy: "see godwit cluster status and that node's log",
      }),
    )
  const all = [...reported, ...silent]
  return ['critical', 'warning'].flatMap((level) => all.filter(({ severity }) => severity === level))
}

function ofNode(node: string, alarm: Reported): NodeAlarm {
  const kind = Object.hasOwn(alarmKinds, alarm.alarm) ? alarmKinds[alarm.alarm as AlarmKind] : undefined
  const severity = alarm.severity ?? kind?.severity ?? 'warning'
  return { ...alarm, node, severity, summary: kind?.summary ?? alarm.alarm }
}
