import { type Command, Option } from 'commander'
import type { RecipientFilter } from '../../admin/api/commands.ts'
import { api } from '../../admin/api/index.ts'
import { recipientResults, recipientStates } from '../../fleet/commands/states.ts'
import { adminCommand, type AdminFlags, callAdmin } from '../support/admin/client.ts'
import { type ListFlags, listFlags, showList } from '../support/admin/list.ts'
import { commandGroup } from '../support/flags.ts'
import { type Io, note, usageError } from '../support/io.ts'
import { pairColumns, printJson, rowsText } from '../support/output.ts'
import { explainOldBroker, sendCommand } from './commands/send.ts'
import { commandColumns, detailRows, recipientColumns, statesText } from './commands/text.ts'

/** `godwit commands`: sends commands to devices, and shows the outcome for each device. */
export function commandsCommand(io: Io): Command {
  return commandGroup('commands', 'send commands to devices, also to sleeping ones, and see the outcome for each')
    .addCommand(sendCommand(io))
    .addCommand(showCommand(io))
    .addCommand(listCommand(io))
    .addCommand(cancelCommand(io))
}

const statesHelp = `
States:
  waiting       the command has not been sent to the device yet
  sent          it was sent, but is not acknowledged; a QoS 0 subscriber cannot acknowledge it
  acknowledged  the device has confirmed that it has received the command
  answered      the device has answered it
  expired       its time has ended before that
  cancelled     it was cancelled before that
  refused       it cannot be delivered to this device

Results:
  open          the state can still advance
  succeeded     acknowledged; or answered, if the command expects an answer
  unconfirmed   sent with QoS 0, or acknowledged only by a gateway
  failed        all other endings`

/** `godwit commands show ID`. */
function showCommand(io: Io): Command {
  const command = adminCommand('show', 'show the counts of a command by state and reason, or list its devices')
    .argument('<id>', 'id of the command')
    .addOption(new Option('--state <state>', 'list the devices in this state').choices(recipientStates))
    .addOption(new Option('--result <result>', 'list the devices with this result').choices(recipientResults))
    .option('--without-remaining', 'leave out the devices to which it was not sent before it ended')
  return listFlags(command)
    .addHelpText('after', statesHelp)
    .action((id: string, flags: ListFlags & RecipientFilter) => show(id, flags, io).catch(explainOldBroker))
}

async function show(id: string, flags: ListFlags & RecipientFilter, io: Io): Promise<void> {
  const { state, result, withoutRemaining, node } = flags
  if (state ?? result ?? withoutRemaining)
    return showList(api.commands.devices, { id, state, result, withoutRemaining }, recipientColumns, flags, io)
  if (flags.csv || flags.limit) throw usageError('--csv and --limit are for a list of devices: add --state or --result')
  const command = await callAdmin(flags, io, api.commands.show, { id, node })
  if (flags.json) return printJson(io, command)
  io.stdout.write(rowsText(detailRows(command), pairColumns(), { headers: false }, io))
}

/** `godwit commands ls`. */
function listCommand(io: Io): Command {
  return listFlags(adminCommand('ls', 'list commands with their results, the latest first')).action(
    (flags: ListFlags) => showList(api.commands.list, {}, commandColumns, flags, io).catch(explainOldBroker),
  )
}

/** `godwit commands cancel ID`. */
function cancelCommand(io: Io): Command {
  return adminCommand('cancel', 'send a command to no further device')
    .argument('<id>', 'id of the command')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nA device that already has the command can still acknowledge and answer it.')
    .action(async (id: string, flags: AdminFlags) => {
      const command = await callAdmin(flags, io, api.commands.cancel, { id }).catch(explainOldBroker)
      if (flags.json) return printJson(io, command)
      const what = command.cancelled === null ? 'had already finished' : 'was cancelled'
      note(io, `command ${command.id} ${what}: ${statesText(command)}`)
    })
}
