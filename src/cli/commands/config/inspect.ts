import type { ConfigChange, Setting } from '../../../admin/api/configuration.ts'
import { api } from '../../../admin/api/index.ts'
import type { Flags } from '../../../node/config/overrides.ts'
import {
  changesOf,
  needsRestart,
  settingsOf,
  settingsWithSecrets,
  withoutSecret,
} from '../../../node/config/settings.ts'
import { AdminClient, AdminRefusal, callAdmin, type AdminFlags } from '../../support/admin/client.ts'
import { canAsk, confirm } from '../../support/confirm.ts'
import { CliError, Exit, type Io, note, warn } from '../../support/io.ts'
import { printJson, printRows, rowsText, type Column, type ShowFlags } from '../../support/output.ts'
import { plural } from '../../support/text.ts'
import { loadAsStart } from './load.ts'

/** `godwit config show`. @throws ConfigError */
export function show(flags: Flags & ShowFlags, io: Io): void {
  const settings = settingsOf(loadAsStart(flags, io.env), { flags, env: io.env })
  printRows(settings, columns, flags, io)
}

const columns: readonly Column<Setting>[] = [
  { head: 'SETTING', plain: ({ key }) => key },
  { head: 'VALUE', plain: ({ value }) => valueText(value) },
  'source',
]

/** A value as in the file; `-` for none. */
function valueText(value: unknown): string {
  if (value === undefined) return '-'
  if (Array.isArray(value)) return value.join(', ')
  return typeof value === 'string' ? value : JSON.stringify(value)
}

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
      ? changesOf(settingsIn(before).map(withoutSecret), (await callAdmin(flags, io, api.config.show, {})).settings)
      : changesOf(settingsIn(before), settingsIn(after))
  if (changes.length === 0) return note(io, 'no differences')
  const rows = changes.map((change) => ({ ...change, restart: needsRestart(change.key) }))
  printRows<ChangeRow>(rows, changeColumns, flags, io)
  throw new CliError(Exit.failure, '')
}

function settingsIn(file: string): readonly Setting[] {
  const flags = { config: file }
  return settingsWithSecrets(loadAsStart(flags, {}), { flags, env: {} }, false)
}

interface ChangeRow extends ConfigChange {
  readonly restart: boolean
  readonly isApplied?: boolean
}

const whenText = ({ restart }: ChangeRow): string => (restart ? 'at the next start' : 'at a reload')

const changeColumns: readonly Column<ChangeRow>[] = [
  { head: 'SETTING', plain: ({ key }) => key },
  { head: 'BEFORE', plain: ({ before }) => valueText(before) },
  { head: 'AFTER', plain: ({ after }) => valueText(after) },
  { head: 'TAKES EFFECT', plain: whenText, shown: (row) => (row.isApplied ? 'now' : whenText(row)) },
]

/** `godwit config reload`. @throws CliError with exit code 3 when the configuration is invalid */
export async function reload(flags: AdminFlags & ShowFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const { dryRun = false, node } = flags
  const run = (isDry: boolean) =>
    client.call(api.config.reload, { node, dryRun: isDry }, Infinity).catch((error: unknown) => {
      if (!(error instanceof AdminRefusal) || error.error !== 'invalid-configuration') throw error
      throw new CliError(Exit.config, error.message)
    })
  // An invalid configuration goes on to the reload, which logs it.
  const planned = !dryRun && !flags.yes && canAsk(io) ? await run(true).catch(() => undefined) : undefined
  if (planned?.deleted) {
    const { users, names, sessions } = planned.deleted
    note(io, someOf(names, users))
    await confirm(io, `Remove ${plural(users, 'user')}, with ${plural(sessions, 'session')} on this node?`)
  }
  const report = await run(dryRun)
  if (flags.json) return printJson(io, report)
  const { changes, restart, disconnected, clients, subscriptions, deleted } = report
  const rows = [
    ...changes.map((change) => ({ ...change, restart: false, isApplied: !dryRun })),
    ...restart.map((change) => ({ ...change, restart: true })),
  ]
  if (rows.length > 0) io.stdout.write(rowsText<ChangeRow>(rows, changeColumns, flags, io))
  for (const file of report.files ?? []) note(io, `read ${file}`)
  const would = dryRun ? 'would ' : ''
  if (rows.length === 0) note(io, `no setting ${dryRun ? 'would change' : 'has changed'}`)
  if (!dryRun && changes.length > 0)
    note(io, `${plural(changes.length, 'changed setting')} ${changes.length === 1 ? 'is' : 'are'} now in effect`)
  if (deleted) {
    const what = `${plural(deleted.users, 'user')}, with ${plural(deleted.sessions, 'session')} on this node`
    note(io, `the reload ${dryRun ? 'would remove' : 'removed'} ${what}`)
    note(io, someOf(deleted.names, deleted.users))
    const { users, disabled = 0 } = deleted
    if (disabled > 0)
      note(io, `disabled, and deleted after a week unless added back to the file: ${plural(disabled, 'user')}`)
    if (users > disabled) note(io, `deleted immediately, with their sessions: ${plural(users - disabled, 'user')}`)
  }
  note(io, `the reload ${would}${dryRun ? 'disconnect' : 'disconnected'} ${plural(disconnected, 'client')}`)
  if (clients.length > 0) note(io, someOf(clients, disconnected))
  const are = subscriptions === 1 ? 'is' : 'are'
  note(io, `${plural(subscriptions, 'subscription')} ${dryRun ? 'would no longer be' : `${are} no longer`} allowed`)
  if (!dryRun && restart.length > 0) {
    note(io, 'these changes are not in effect yet, because they require a node restart:')
    note(io, someOf(restart.map(({ key }) => key)))
  }
  for (const warning of report.warnings ?? []) warn(io, warning)
}

function someOf(names: readonly string[], total = names.length): string {
  return `  ${names.join(', ')}${names.length < total ? ' and others' : ''}`
}
