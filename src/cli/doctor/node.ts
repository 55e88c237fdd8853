import { isUnreachable } from '../../admin/control.ts'
import { alarmsOf } from '../../api/alarm-kinds.ts'
import type { ClusterStatus } from '../../api/cluster.ts'
import { api } from '../../api/index.ts'
import type { BrokerStatus } from '../../api/status.ts'
import type { AdminClient } from '../admin/client.ts'
import { warningsOf } from '../replica/status.ts'
import { plural } from '../text.ts'
import { ok, warning, type Finding } from './finding.ts'

const orphanedDays = 30

/** Checks a running node: its sessions, its links to other nodes, and the alarms of all nodes. */
export async function nodeFindings(client: AdminClient): Promise<readonly Finding[]> {
  const { nodes, state } = await client.call(api.cluster.status, {})
  const offline = { state: 'offline', offlineSeconds: orphanedDays * 86_400, limit: 1 } as const
  const { total } = await client.call(api.sessions.list, offline)
  const running =
    state === 'serving'
      ? ok('node', 'it runs and accepts clients')
      : warning('node', `it is ${state}`, 'restart it when it has ended')
  const away = `offline for more than ${orphanedDays} days`
  const removal = `godwit sessions rm --offline-for ${orphanedDays}d, first with --dry-run`
  const orphaned =
    total === 0
      ? ok('sessions', `none is ${away}`)
      : warning('sessions', `${plural(total, 'session')} ${away}`, removal)
  const status = await client.call(api.diagnostics.status, {})
  const database = warningsOf(await client.call(api.replica.status, {}))
  const replica = database.map(({ message, advice }) => warning('replica', message, advice))
  return [running, orphaned, ...(nodes.length > 1 ? links(nodes) : []), ...replica, ...alarms(status)]
}

function alarms(status: BrokerStatus): readonly Finding[] {
  const active = alarmsOf(status)
  if (active.length === 0) return [ok('alarms', 'there are none')]
  const isCluster = status.nodes.length > 1
  return active.map(({ alarm, severity, node, text, summary, reason, remedy }) => ({
    level: severity === 'critical' ? 'error' : 'warning',
    subject: `alarm ${alarm}`,
    message: isCluster ? `on node ${node}: ${text}` : text,
    redacted: reason === undefined ? summary : `${summary} (${reason})`,
    ...(remedy !== undefined && { advice: remedy }),
  }))
}

export function links(nodes: ClusterStatus['nodes']): readonly Finding[] {
  const lost = nodes.filter(isUnreachable)
  if (lost.length === 0) return [ok('cluster', 'there is a link to every other node')]
  return lost.map(({ node, address, state }) => ({
    level: 'error',
    subject: 'cluster',
    message: `no link to node ${node} at ${address} (${state})`,
    advice: `start it, or check the network; if it will not come back: godwit cluster evict ${node}`,
  }))
}
