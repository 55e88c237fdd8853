import type { BanTarget } from '../../clients/access/bans/bans.ts'
import { type AnswerOf, api, type ApiCall } from '../api/index.ts'

/** Counts the delayed messages that a ban of these names withdraws. The empty tenant stands for clients that have none. */
export async function delayedOfBan(
  call: ApiCall,
  { client, user, tenant }: BanTarget,
): Promise<AnswerOf<typeof api.delayed.deleteAll>> {
  const found = await call(api.delayed.deleteAll, { client, user, tenant: tenant || undefined, dryRun: true })
  if (tenant !== '' || found.messages === 0) return found
  const ofTenants = await call(api.delayed.deleteAll, { client, user, filter: '$tenant/#', dryRun: true })
  return { ...found, messages: Math.max(0, found.messages - ofTenants.messages) }
}
