import { api } from '../../api/index.ts'
import { AdminClient, type AdminFlags, AdminRefusal } from '../admin/client.ts'
import { printJson, rowsText, type ShowFlags } from '../output.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { plural } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import { changeColumns } from './diff.ts'

/** `godwit config reload`. @throws CliError with exit code 3 when the configuration is invalid */
export async function reload(flags: AdminFlags & ShowFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const { dryRun = false, node } = flags
  const report = await client.call(api.config.reload, { node, dryRun }, Infinity).catch((fault: unknown) => {
    if (!(fault instanceof AdminRefusal) || fault.error !== 'invalid-configuration') throw fault
    throw new CliError(Exit.config, fault.message)
  })
  if (flags.json) return printJson(io, report)
  const { changes, restart, disconnected, clients, subscriptions } = report
  const rows = [
    ...changes.map((change) => ({ ...change, restart: false })),
    ...restart.map((change) => ({ ...change, restart: true })),
  ]
  if (rows.length > 0) io.stdout.write(rowsText(rows, changeColumns, flags, io))
  const would = dryRun ? 'would ' : ''
  if (rows.length === 0) note(io, `no setting ${dryRun ? 'would change' : 'has changed'}`)
  note(io, `the reload ${would}${dryRun ? 'disconnect' : 'has disconnected'} ${plural(disconnected, 'client')}`)
  if (clients.length > 0)
    note(io, `  ${clients.map(escapeControls).join(', ')}${clients.length < disconnected ? ' and others' : ''}`)
  const are = subscriptions === 1 ? 'is' : 'are'
  note(io, `${plural(subscriptions, 'subscription')} ${dryRun ? 'would no longer be' : `${are} no longer`} allowed`)
  if (!dryRun && restart.length > 0) note(io, 'some changes need a restart of the node')
}
