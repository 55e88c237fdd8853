import type { Command } from 'commander'
import type { DelayedItem } from '../api/stored-messages.ts'
import { api } from '../api/index.ts'
import { adminCommand, type AdminFlags } from './admin/client.ts'
import { clientForItems, listFlags, showList, type ListFlags } from './admin/list.ts'
import type { Column } from './output.ts'
import { confirm } from './confirm.ts'
import { commandGroup, integer } from './flags.ts'
import { type Io, note } from './io.ts'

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

const removeHelp = `
Examples:
  godwit delayed rm 17
  godwit delayed rm 17 --node b --yes`

/** `godwit delayed`: shows and cancels messages that were published to `$delayed/SECONDS/TOPIC`. */
export function delayedCommand(io: Io): Command {
  return commandGroup('delayed', 'list and cancel messages that are published later')
    .addCommand(
      listFlags(adminCommand('ls', 'list delayed messages, the next one first'))
        .addHelpText('after', listHelp)
        .action((flags: ListFlags) => showList(api.delayed.list, {}, columns, flags, io)),
    )
    .addCommand(
      adminCommand('rm', 'cancel a delayed message')
        .argument('<id>', 'id of the message, as `delayed ls` shows it', integer(0, Number.MAX_SAFE_INTEGER))
        .option('--node <name>', 'node of the message; required in a cluster')
        .option('--yes', 'do not ask for confirmation')
        .addHelpText('after', removeHelp)
        .action(async (id: number, flags: AdminFlags) => {
          const client = await clientForItems(flags, 'godwit delayed ls', io)
          await confirm(io, `Cancel delayed message ${id}?`, flags.yes)
          await client.call(api.delayed.delete, { id, node: flags.node })
          note(io, `message ${id} is cancelled`)
        }),
    )
}
