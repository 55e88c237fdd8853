import type { ClusterStatus } from './api/cluster.ts'
import type { NodeOverview } from './api/status.ts'
import { sum } from './api/units.ts'
import type { FleetBroker } from '../fleet/fleet-broker.ts'
import type { OutputControl } from '../outputs/control.ts'
import { accountOfNode } from './messages/accounting.ts'
import type { Alarms } from './alarms/alarms.ts'
import { type ClusterControl, isUnreachable } from './cluster/control.ts'
import type { ReplicaControl } from './routes/replica.ts'

export interface OverviewParts {
  readonly broker: FleetBroker
  readonly control: Pick<ClusterControl, 'status'>
  readonly version: string
  readonly sockets?: { readonly engines: NonNullable<NodeOverview['listeners']>; readonly threads: number }
  readonly replica?: ReplicaControl | undefined
  readonly outputs: OutputControl
  readonly alarms: Pick<Alarms, 'read'>
}

export function overviewOf(parts: OverviewParts): NodeOverview {
  const { broker, control, version, sockets, replica, outputs, alarms } = parts
  const { sessions, retained, ledger } = broker
  const cluster = control.status()
  const unlinked = cluster.nodes.filter(isUnreachable).map(({ node }) => node)
  const standInOn = cluster.nodes.find(({ state }) => state === 'self')?.standInOn
  return {
    ...(standInOn !== undefined && { standInOn }),
    version,
    uptimeSeconds: broker.uptimeSeconds,
    clients: sessions.online,
    sessions: sessions.size,
    subscriptions: sessions.charges.subscriptions,
    retainedMessages: retained.userMessages,
    waitingLetters: broker.parts.deadLetters.waiting(),
    rates: broker.rates.read(),
    messages: accountOfNode(ledger),
    ...(ledger.unmatchedSys > 0 && { unmatchedSys: ledger.unmatchedSys }),
    ...forwardingField(cluster),
    ...(unlinked.length > 0 && { unlinked }),
    ...(sockets && { listeners: sockets.engines, threads: sockets.threads }),
    ...(replica && { replica: replica.replicator.stats.state }),
    ...(outputs.hosted.size > 0 && { outputs: outputTotals(outputs) }),
    alarms: alarms.read(),
  }
}

function forwardingField({ nodes, lost, unserved }: ClusterStatus): Pick<NodeOverview, 'forwarding'> {
  const waiting = sum(nodes.filter(isUnreachable), ({ queueMessages }) => queueMessages)
  const dropped = unserved + sum(Object.values(lost), (count) => count)
  return waiting + dropped === 0 ? {} : { forwarding: { waiting, dropped } }
}

function outputTotals({ hosted }: OutputControl): NodeOverview['outputs'] {
  const states: Record<string, number> = {}
  let lagMessages = 0
  for (const output of hosted.values()) {
    const stats = output.stats()
    states[stats.state] = (states[stats.state] ?? 0) + 1
    lagMessages += stats.lagMessages
  }
  return { states, lagMessages }
}
