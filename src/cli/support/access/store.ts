import { affectsClients, previewLines } from '../../../admin/api/access-changes.ts'
import type { AccessPreview } from '../../../admin/api/access.ts'
import type { ApiCall } from '../../../admin/api/index.ts'
import { readAdminUrl } from '../../../base/platform/files/admin-files.ts'
import { AdminClient } from '../admin/client.ts'
import { defaultsFrom } from '../../commands/config/location.ts'
import { confirm, confirmOnTerminal } from '../confirm.ts'
import { withContext } from '../../commands/context/file.ts'
import { dataDirectory } from '../flags.ts'
import { type Io, note } from '../io.ts'
import { plural } from '../text.ts'
import { namesStore, otherBroker, type StoreFlags } from './flags.ts'

export function configOf({ config }: StoreFlags, env: Io['env']): string | undefined {
  return config ?? (env['GODWIT_CONFIG'] || undefined)
}

/** Adds to the flags where the broker of the configuration is. */
export async function located<Flags extends StoreFlags>(flags: Flags, env: Io['env']): Promise<Flags> {
  const config = (await otherBroker(flags, env)) === undefined ? configOf(flags, env) : flags.config
  if (config === undefined || (flags.admin ?? flags.context) !== undefined) return flags
  return { ...defaultsFrom(config, flags, env), ...flags }
}

/** Whether the flags, or the current context, lead to an admin listener. */
export async function findsBroker(flags: StoreFlags, env: Io['env']): Promise<boolean> {
  const { admin, data } = withContext(await located(flags, env), env)
  return (admin ?? (await readAdminUrl(dataDirectory(data, env)).catch(() => undefined))) !== undefined
}

/** Whether a command works on the store: it is told to, or it has no file and a broker runs. */
export async function usesStore(flags: StoreFlags, hasFile: () => boolean, env: Io['env']): Promise<boolean> {
  return namesStore(flags) || (!hasFile() && (await findsBroker(flags, env)))
}

/** Previews visit all sessions, and the removal of a group visits all users. */
const limitMs = 600_000

export async function storeCalls(flags: StoreFlags, io: Io): Promise<ApiCall> {
  const client = await AdminClient.of(await located(flags, io.env), io.env)
  return client.within(limitMs)
}

export function showPreview(preview: AccessPreview, io: Io): void {
  for (const line of previewLines(preview)) note(io, line)
}

/**
 * Shows who is affected, asks, and makes the change.
 * @param asks `if-affected`: a change that takes nothing from a client needs no confirmation, but a terminal asks if it has many users
 * @param question a function for a change of many users, which gets their number
 * @returns undefined for a dry run
 */
export async function previewed<Answer extends { readonly changed: number; readonly preview?: AccessPreview }>(
  change: (dryRun: boolean) => Promise<Answer>,
  { question, asks }: { question: string | ((changed: number) => string); asks: 'always' | 'if-affected' },
  flags: StoreFlags,
  io: Io,
): Promise<Answer | undefined> {
  const tried = await change(true)
  const [{ changed }, preview] = [tried, tried.preview!]
  const isBulk = typeof question !== 'string'
  const text = isBulk ? question(changed) : question
  const needsConfirmation = asks === 'always' || affectsClients(preview)
  if (needsConfirmation || flags.dryRun) showPreview(preview, io)
  if (flags.dryRun && isBulk) note(io, `would change ${plural(changed, 'user')}`)
  if (flags.dryRun) return undefined
  if (needsConfirmation) await confirm(io, text, flags.yes)
  else if (isBulk && changed > 1) await confirmOnTerminal(io, text, flags.yes)
  return change(false)
}
