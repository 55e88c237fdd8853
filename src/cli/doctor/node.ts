import type { ClusterStatus } from '../../admin/control.ts'
import { isUnreachable } from '../check/measure.ts'
import type { AdminClient } from '../admin/client.ts'
import { plural } from '../text.ts'
import type { Finding } from './finding.ts'

const orphanedDays = 30

/** Checks a running node: its sessions, and its links to other nodes. */
export async function nodeFindings(client: AdminClient): Promise<readonly Finding[]> {
  const { nodes, state } = await client.get<ClusterStatus>('/v1/cluster')
  const offline = `state=offline&offlineSeconds=${orphanedDays * 86_400}&limit=1`
  const { total } = await client.get<{ readonly total: number }>(`/v1/sessions?${offline}`)
  const running: Finding =
    state === 'serving'
      ? { level: 'ok', subject: 'node', message: 'it runs and accepts clients' }
      : { level: 'warning', subject: 'node', message: `it is ${state}`, advice: 'restart it when it has ended' }
  const orphaned: Finding =
    total === 0
      ? { level: 'ok', subject: 'sessions', message: `none is offline for more than ${orphanedDays} days` }
      : {
          level: 'warning',
          subject: 'sessions',
          message: `${plural(total, 'session')} offline for more than ${orphanedDays} days`,
          advice: `godwit sessions rm --offline-for ${orphanedDays}d, first with --dry-run`,
        }
  return [running, orphaned, ...(nodes.length > 1 ? links(nodes) : [])]
}

export function links(nodes: ClusterStatus['nodes']): readonly Finding[] {
  const lost = nodes.filter(isUnreachable)
  if (lost.length === 0) return [{ level: 'ok', subject: 'cluster', message: 'there is a link to every other node' }]
  return lost.map(({ node, address, state }) => ({
    level: 'error',
    subject: 'cluster',
    message: `no link to node ${node} at ${address} (${state})`,
    advice: `start it, or check the network; if it will not come back: godwit cluster evict ${node}`,
  }))
}
