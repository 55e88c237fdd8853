import { api } from '../../api/index.ts'
import { usageError } from '../flags.ts'
import type { Io } from '../io.ts'
import { AdminClient, type AdminFlags } from './client.ts'

/**
 * A client for items whose ids belong to one node.
 * @param list command that shows the ids and their nodes
 * @throws CliError when the cluster has several nodes and none is named
 */
export async function clientForItems(flags: AdminFlags, list: string, io: Io): Promise<AdminClient> {
  const client = await AdminClient.of(flags, io.env)
  const { nodes } = await client.call(api.cluster.status, {})
  if (flags.node === undefined && nodes.length > 1)
    throw usageError(`give --node, as each node has its own ids: ${list} shows both`)
  return client
}
