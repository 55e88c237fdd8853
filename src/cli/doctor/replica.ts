import { api } from '../../api/index.ts'
import type { AdminClient } from '../admin/client.ts'
import { warningsOf } from '../replica/status.ts'
import type { Finding } from './finding.ts'

/** Checks the settings of the database in which a running node has its replica. */
export async function replicaFindings(client: AdminClient): Promise<readonly Finding[]> {
  const warnings = warningsOf(await client.call(api.replica.status, {}))
  return warnings.map((warning) => ({ level: 'warning', subject: 'replica', ...warning }))
}
