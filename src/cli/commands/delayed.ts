import type { Command } from 'commander'
import type { DelayedItem } from '../../admin/api/stored-messages.ts'
import { api } from '../../admin/api/index.ts'
import { type BulkFlags, bulkFlags, changeSelected, checkSelection } from '../support/admin/bulk.ts'
import { adminCommand } from '../support/admin/client.ts'
import { clientForItems, listFlags, showList, type ListFlags } from '../support/admin/list.ts'
import type { Column } from '../support/output.ts'
import { confirm } from '../support/confirm.ts'
import { commandGroup, duration, integer, topicFilter } from '../support/flags.ts'
import { type Io, note } from '../support/io.ts'

const columns: readonly Column<DelayedItem>[] = [
  { head: 'DUE', plain: ({ dueAt }) => dueAt },
  { head: 'TOPIC', plain: ({ topic = '(damaged)' }) => topic },
  { head: 'QOS', plain: ({ qos = '' }) => qos, right: true },
  { head: 'BYTES', plain: ({ bytes = '' }) => bytes, right: true },
  'node',
  { head: 'ID', plain: ({ id }) => id, right: true },
]

const listHelp = `
Examples:
  godwit pub -t '$delayed/3600/lamp/1/set' -m off     # published after an hour
  godwit delayed ls`

/** `godwit delayed`: shows and cancels messages that were published to `$delayed/SECONDS/TOPIC`. */
export function delayedCommand(io: Io): Command {
  return commandGroup('delayed', 'list and cancel delayed messages')
    .addCommand(
      listFlags(adminCommand('ls', 'list delayed messages, soonest first'))
        .addHelpText('after', listHelp)
        .action((flags: ListFlags) => showList(api.delayed.list, {}, columns, flags, io)),
    )
    .addCommand(removeCommand(io))
}

interface CancelFlags extends BulkFlags {
  readonly topic?: string
  readonly client?: string
  readonly user?: string
  readonly dueWithin?: number
  readonly dueAfter?: number
}

function removeCommand(io: Io): Command {
  const command = adminCommand('rm', 'cancel delayed messages, without keeping dead letters')
    .argument('[id]', 'message ID, as shown by `delayed ls`', integer(0, Number.MAX_SAFE_INTEGER))
    .option(
      '-t, --topic <filter>',
      "only messages that match this topic filter; add --tenant for a tenant's messages",
      topicFilter,
    )
    .option('--client <id>', 'only messages published by this client')
    .option('--user <name>', 'only messages published by this user')
    .option('--tenant <name>', 'only messages of this tenant')
    .option('--due-within <time>', 'only messages due within this time, such as 1h', duration())
    .option('--due-after <time>', 'only messages due later than this time from now', duration())
  return bulkFlags(command).action((id: number | undefined, flags: CancelFlags) => remove(id, flags, io))
}

async function remove(id: number | undefined, flags: CancelFlags, io: Io): Promise<void> {
  const { topic: filter, user, tenant, dueWithin: dueWithinSeconds, dueAfter: dueAfterSeconds } = flags
  const filters = { filter, client: flags.client, user, tenant, dueWithinSeconds, dueAfterSeconds }
  checkSelection(id !== undefined, filters, flags)
  if (id === undefined) return changeSelected(api.delayed.deleteAll, filters, ['Cancel', 'cancelled'], flags, io)
  const client = await clientForItems(flags, 'godwit delayed ls', io)
  await confirm(io, `Cancel delayed message ${id}?`, flags.yes)
  await client.call(api.delayed.delete, { id, node: flags.node })
  note(io, `message ${id} was cancelled`)
}
