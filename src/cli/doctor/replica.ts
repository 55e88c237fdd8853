import type { AdminClient } from '../admin/client.ts'
import { type ReplicaResponse, warningsOf } from '../replica/status.ts'
import type { Finding } from './finding.ts'

/** Checks the settings of the database in which a running node has its replica. */
export async function replicaFindings(client: AdminClient): Promise<readonly Finding[]> {
  const warnings = warningsOf(await client.get<ReplicaResponse>('/v1/replica'))
  return warnings.map((warning) => ({ level: 'warning', subject: 'replica', ...warning }))
}
