import { hash } from 'node:crypto'
import { resolve } from 'node:path'
import { definitionSections, type FileChange, sectionsText } from '../../../admin/api/configuration.ts'
import { api } from '../../../admin/api/index.ts'
import type { ParsedFile } from '../../../node/config/file.ts'
import { ConfigError } from '../../../node/config/problem.ts'
import { readAdminUrl } from '../../../base/platform/files/admin-files.ts'
import { localFiles } from '../config-option.ts'
import { defaultsFrom } from '../../commands/config/location.ts'
import { dataDirectory, type CommonFlags } from '../flags.ts'
import { CliError, note, type Io, warn } from '../io.ts'
import { plural } from '../text.ts'
import { AdminClient, type AdminFlags } from './client.ts'

/** With more names the request and its audit line would be too long, so the node reads all users. */
const maxNames = 1000

export function usersChange(file: string, names: readonly string[]): FileChange {
  return { part: 'users', file: resolve(file), ...(names.length <= maxNames && { names: [...names] }) }
}

/** @param file as it was before the change */
export function definitionsChange({ source, written }: ParsedFile, changed: readonly string[]): FileChange {
  // A node has one table for queues and streams.
  const both = changed.includes('queues') || changed.includes('streams') ? ['queues', 'streams'] : []
  const sections = definitionSections.filter((section) => [...changed, ...both].includes(section))
  return {
    part: 'definitions',
    file: resolve(source),
    sections,
    before: hash('sha256', sectionsText(written, sections)),
  }
}

/**
 * Applies saved changes in the broker that uses these files, and says whether that was possible. A failure is only a warning.
 * @returns that broker, if it has applied them
 */
export async function applyChanges(
  changes: readonly FileChange[],
  flags: CommonFlags,
  io: Io,
): Promise<AdminClient | undefined> {
  const advice = `${io.invocation} config reload, or SIGHUP`
  try {
    const node = nodeOf(flags, io.env)
    if (node.admin === undefined && (await readAdminUrl(node.data)) === undefined)
      return void note(
        io,
        `not applied yet: no broker with a REST API is running on ${node.data}. It takes effect at the next start, or after ${advice}`,
      )
    const client = await AdminClient.of(node, io.env)
    const { disconnected, subscriptions, inCluster, warnings } = await client.call(
      api.config.apply,
      { changes: [...changes] },
      60_000,
    )
    const effects = [
      'applied to the running broker',
      ...(disconnected > 0 ? [`${plural(disconnected, 'client')} disconnected`] : []),
      ...(subscriptions > 0 ? [`${plural(subscriptions, 'subscription')} no longer allowed`] : []),
      ...(inCluster ? ['the other nodes of its cluster are unchanged'] : []),
    ]
    note(io, effects.join('; '))
    for (const warning of warnings ?? []) warn(io, `in the running broker, ${warning}`)
    return client
  } catch (error) {
    if (!(error instanceof CliError || error instanceof ConfigError || 'code' in Object(error))) throw error
    warn(io, `saved, but not applied: ${(error as Error).message}`)
    note(io, `a broker that uses the file rereads the whole file after ${advice}`)
    return undefined
  }
}

/** Never the node of a context, which may be on another machine. A node with other files refuses the change. */
export function nodeOf(flags: CommonFlags, env: Io['env']): AdminFlags & { readonly data: string } {
  const config = flags.config ?? (env['GODWIT_CONFIG'] || localFiles()[0])
  const found = config === undefined ? undefined : defaultsFrom(config, flags, env)
  return { ...found, data: flags.data ?? found?.data ?? dataDirectory(undefined, env) }
}
