import { type ApiCall, pagesOf } from '../../../admin/api/index.ts'
import { readAdminUrl } from '../../../base/platform/files/admin-files.ts'
import { plural } from '../text.ts'
import { withContext } from '../../commands/context/file.ts'
import { nodeOf } from '../admin/apply.ts'
import { AdminClient, type AdminFlags, AdminRefusal } from '../admin/client.ts'
import { dataFault } from '../errors.ts'
import type { CommonFlags } from '../flags.ts'
import { CliError, type Io, note } from '../io.ts'

/**
 * Asks the broker that runs on the data directory of a command's files.
 * @returns undefined if none runs, or it has no REST API
 * @throws CliError if one may run, but does not answer: what the files say would then be only a part of the truth
 */
export async function askRunning<Answer>(
  flags: CommonFlags & Pick<AdminFlags, 'tokenFile'>,
  { env }: Io,
  ask: (call: ApiCall, node: AdminFlags) => Promise<Answer>,
): Promise<Answer | undefined> {
  const node = { ...nodeOf(flags, env), ...(flags.tokenFile !== undefined && { tokenFile: flags.tokenFile }) }
  const url = await readAdminUrl(node.data).catch((error: unknown) => {
    throw dataFault(node.data, error) ?? error
  })
  if (node.admin === undefined && url === undefined) return undefined
  try {
    const client = await AdminClient.of(node, env)
    return await ask(client.within(600_000), node)
  } catch (error) {
    // Without a data directory, only a response shows that the broker runs.
    if (url === undefined && error instanceof CliError && !(error instanceof AdminRefusal)) return undefined
    throw error
  }
}

/** The stored entries for a list that begins with those of a file. A terminal gets only the first ones. */
export async function storedItems<Item>(
  read: (page: {
    limit: number
    cursor: string | undefined
  }) => Promise<{ items: readonly Item[]; total: number; next?: string }>,
  listed: number,
  { limit, json }: { readonly limit?: number; readonly json?: true },
  io: Io,
): Promise<Item[]> {
  const wanted = limit === undefined ? (io.stdout.isTTY && !json ? 100 : Infinity) : limit - listed
  const items: Item[] = []
  for await (const page of pagesOf((cursor?: string) => read({ limit: 1000, cursor }))) {
    items.push(...page.items)
    if (items.length < wanted) continue
    if (limit === undefined && page.total > wanted)
      note(io, `showing ${wanted} of ${plural(page.total, 'stored item')}; --limit shows more`)
    break
  }
  return items.slice(0, wanted)
}

/** Whether the flags lead to the broker through its data directory, so that its files are on this machine too. */
export function isLocal(flags: AdminFlags, { env }: Io): boolean {
  return withContext(flags, env).admin === undefined
}
