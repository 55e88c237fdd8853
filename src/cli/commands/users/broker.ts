import { api } from '../../../admin/api/index.ts'
import { located } from '../../support/access/store.ts'
import { nodeOf, usersChange } from '../../support/admin/apply.ts'
import { AdminClient } from '../../support/admin/client.ts'
import type { Io } from '../../support/io.ts'
import type { FileFlags } from '../users.ts'

export const limitMs = 600_000

/** @throws CliError, also if the broker does not use the file */
export async function brokerOf(file: string | undefined, flags: FileFlags, io: Io): Promise<AdminClient> {
  if (file === undefined) return AdminClient.of(await located(flags, io.env), io.env)
  const client = await AdminClient.of(nodeOf(flags, io.env), io.env)
  // Without names this changes nothing.
  await client.call(api.config.apply, { changes: [usersChange(file, [])] }, limitMs)
  return client
}
