// The dashboard uses this file too, so it imports nothing.

type Severity = 'warning' | 'critical'

/** `deploy/prometheus/alerts.yaml` has a rule for each kind, and `npm run docs` lists them. */
export const alarmKinds = {
  disk: { severity: 'critical', summary: 'the disk is full' },
  replica: { severity: 'critical', summary: 'the replica is not current' },
  'log-in-database': { severity: 'critical', summary: 'the database of auth.sql cannot check log-ins' },
  memory: { severity: 'critical', summary: 'memory is short' },
  'node-down': { severity: 'critical', summary: 'a node is not reachable' },
  'node-displaced': {
    severity: 'critical',
    summary: 'a second machine with the same name has displaced a running node',
  },
  'node-open': { severity: 'critical', summary: 'a node allows what the log-ins or permissions of another one refuse' },
  'drain-failed': { severity: 'critical', summary: 'a node accepts no clients, because its drain has failed' },
  'no-node': { severity: 'critical', summary: 'a configured queue, stream or output has no node' },
  dropped: { severity: 'critical', summary: 'acknowledged messages were dropped' },
  overtaken: { severity: 'critical', summary: 'retention has removed messages that a reader had not read' },
  'output-full': { severity: 'critical', summary: 'the buffer of an output is full, and refuses messages' },
  'output-blocked': { severity: 'critical', summary: 'an output has an error that only an operator can remove' },
  'certificate-expired': { severity: 'critical', summary: 'a certificate or revocation list has expired' },
  certificate: {
    severity: 'warning',
    summary: 'a certificate or revocation list expires soon, or its renewal is faulty',
  },
  'output-failing': { severity: 'warning', summary: 'the target of an output keeps failing' },
  'output-degraded': { severity: 'warning', summary: 'an output skips or rejects most messages' },
  'output-impaired': { severity: 'warning', summary: 'a part of an output or bridge does not work' },
  'output-filling': { severity: 'warning', summary: 'the buffer of an output is nearly full' },
  'output-removed': { severity: 'warning', summary: 'an output that is no longer configured has unsent messages' },
  'dead-letters': { severity: 'warning', summary: 'there are new dead letters' },
  'sessions-lost': { severity: 'warning', summary: 'messages are waiting for sessions that a node has lost' },
  stalled: { severity: 'warning', summary: 'a consumer does not acknowledge its messages' },
  'transaction-open': { severity: 'warning', summary: 'a Kafka transaction holds back the readers of a stream' },
  'disk-filling': { severity: 'warning', summary: 'queues and streams are filling the disk' },
  limit: { severity: 'warning', summary: 'a shared limit is nearly reached, or refuses requests' },
  'replica-slow': { severity: 'warning', summary: 'the database of the replica answers slowly' },
  'no-failover': {
    severity: 'warning',
    summary: 'no other node has the memory or the disk space to take this one over',
  },
  'stand-in': { severity: 'warning', summary: 'a failed node was taken over, and has not returned' },
  'devices-silent': { severity: 'warning', summary: 'an unusual part of a group of devices has fallen silent' },
  'device-certificates': { severity: 'warning', summary: 'certificates of devices expire soon, or have expired' },
  'command-stopped': { severity: 'warning', summary: 'a command for devices has stopped after too many failures' },
  'command-stalled': {
    severity: 'warning',
    summary: 'a command with a limit of failures cannot go to further devices',
  },
  'users-missing': { severity: 'warning', summary: 'users have disappeared from a file, and will be deleted' },
  'settings-differ': {
    severity: 'warning',
    summary: 'nodes differ in their settings, or announce the same Kafka address',
  },
  'clocks-differ': { severity: 'warning', summary: 'the clocks of nodes differ by more than five seconds' },
  'takeover-loop': { severity: 'warning', summary: 'a client id is taken over repeatedly' },
  'slow-clients': { severity: 'warning', summary: 'clients are too slow for their messages' },
} as const satisfies Record<string, { readonly severity: Severity; readonly summary: string }>

export type AlarmKind = keyof typeof alarmKinds

/** The most urgent first. */
export const kindNames = Object.keys(alarmKinds) as [AlarmKind, ...AlarmKind[]]

/** Nodes of newer releases can have other kinds. */
interface Reported {
  readonly alarm: string
  readonly text: string
  readonly severity?: Severity | undefined
  readonly reason?: string | undefined
  readonly names?:
    | {
        readonly [Name in 'client' | 'command' | 'tenant' | 'group' | 'source' | 'node' | 'output']?: string | undefined
      }
    | undefined
  readonly remedy?: string | undefined
  readonly since?: string | undefined
}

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
        text: `node ${node} does not answer, so its alarms are unknown`,
        remedy: 'see godwit cluster status, and the log of that node',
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
