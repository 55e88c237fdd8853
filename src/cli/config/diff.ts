import type { ConfigChange, Setting } from '../../api/configuration.ts'
import { api } from '../../api/index.ts'
import { changesOf, needsRestart, settingsWithSecrets, withoutSecret } from '../../config/settings.ts'
import { AdminClient, type AdminFlags } from '../admin/client.ts'
import { type Column, printRows, type ShowFlags } from '../output.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { loadAsStart } from './load.ts'
import { valueText } from './show.ts'

/**
 * `godwit config diff`.
 * @param after undefined: the running node
 * @throws ConfigError; CliError with exit code 1 when there are differences
 */
export async function diff(
  before: string,
  after: string | undefined,
  flags: AdminFlags & ShowFlags,
  io: Io,
): Promise<void> {
  // A node does not send its secrets.
  const changes =
    after === undefined
      ? changesOf(settingsIn(before).map(withoutSecret), await running(flags, io))
      : changesOf(settingsIn(before), settingsIn(after))
  if (changes.length === 0) return note(io, 'no differences')
  const rows = changes.map((change) => ({ ...change, restart: needsRestart(change.key) }))
  printRows(rows, changeColumns, flags, io)
  throw new CliError(Exit.failure, '')
}

function settingsIn(file: string): readonly Setting[] {
  const flags = { config: file }
  return settingsWithSecrets(loadAsStart(flags, {}), { flags, env: {} }, false)
}

async function running(flags: AdminFlags, io: Io): Promise<readonly Setting[]> {
  const client = await AdminClient.of(flags, io.env)
  return (await client.call(api.config.show, {})).settings
}

export const changeColumns: readonly Column<ConfigChange & { readonly restart: boolean }>[] = [
  { head: 'SETTING', plain: ({ key }) => key },
  { head: 'BEFORE', plain: ({ before }) => valueText(before) },
  { head: 'AFTER', plain: ({ after }) => valueText(after) },
  { head: 'TAKES EFFECT', plain: ({ restart }) => (restart ? 'at the next start' : 'at a reload') },
]
