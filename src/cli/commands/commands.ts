import { type Command, Option } from 'commander'
import type { CommandItem, RecipientFilter } from '../../admin/api/commands.ts'
import { api } from '../../admin/api/index.ts'
import { recipientResults, recipientStates, recipientStatuses } from '../../fleet/commands/states.ts'
import { adminCommand, type AdminFlags, callAdmin } from '../support/admin/client.ts'
import { type ListFlags, listFlags, showList } from '../support/admin/list.ts'
import { commandGroup } from '../support/flags.ts'
import { type Io, note, usageError } from '../support/io.ts'
import { isForScreen, pairColumns, printJson, rowsText } from '../support/output.ts'
import { plural } from '../support/text.ts'
import { explainOldBroker, sendCommand } from './commands/send.ts'
import {
  commandColumns,
  detailRows,
  type FieldRow,
  progressRows,
  recipientColumns,
  statusText,
} from './commands/text.ts'

/** `godwit commands`: sends commands to devices, and shows the outcome for each device. */
export function commandsCommand(io: Io): Command {
  return commandGroup('commands', 'send commands to devices, also to sleeping ones, and see the outcome for each')
    .addCommand(sendCommand(io))
    .addCommand(showCommand(io))
    .addCommand(listCommand(io))
    .addCommand(controlCommand('pause', io))
    .addCommand(controlCommand('resume', io))
    .addCommand(cancelCommand(io))
}

const statusHelp = `
Statuses:
  waiting       the command has not been sent to the device yet
  sent          it was sent, but the device has not confirmed that it has received it
  delivered     the device has received it, and has not answered yet
  succeeded     the device has acknowledged it; or has answered it, if the command expects an answer
  failed        the device has answered with an error, has not responded in time, or cannot get the command
  unconfirmed   the command has ended, and the broker cannot tell whether the device has succeeded
  not-sent      it has stopped, expired, or was cancelled or superseded before it was sent to the device

JSON, CSV and pipes also have the state and the result, from which the status is derived.

States:
  waiting       the command has not been sent to the device yet
  sent          it was sent, but is not acknowledged; a QoS 0 subscriber cannot acknowledge it
  acknowledged  the device has confirmed that it has received the command
  answered      the device has answered it
  expired       its time has ended before that
  cancelled     it was cancelled before that
  refused       it cannot be delivered to this device

Results:
  open          the status waiting, sent or delivered
  succeeded     the status succeeded
  unconfirmed   the status unconfirmed
  failed        the status failed or not-sent`

/** `godwit commands show ID`. */
function showCommand(io: Io): Command {
  const command = adminCommand('show', 'show the counts of a command by status and reason, or list its devices')
    .argument('<id>', 'ID or name of the command')
    .addOption(new Option('--status <status>', 'list the devices with this status').choices(recipientStatuses))
    .addOption(new Option('--state <state>', 'list the devices in this state').choices(recipientStates))
    .addOption(new Option('--result <result>', 'list the devices with this result').choices(recipientResults))
    .option('--without-remaining', 'leave out the devices to which it was not sent before it ended')
  return listFlags(command)
    .addHelpText('after', statusHelp)
    .action((id: string, flags: ListFlags & RecipientFilter) => show(id, flags, io).catch(explainOldBroker))
}

async function show(id: string, flags: ListFlags & RecipientFilter, io: Io): Promise<void> {
  const { status, state, result, withoutRemaining, node } = flags
  const isScreen = isForScreen(flags, io)
  if (status ?? state ?? result ?? withoutRemaining) {
    const query = { id, status, state, result, withoutRemaining }
    return showList(api.commands.devices, query, recipientColumns(isScreen), flags, io)
  }
  if (flags.csv || flags.limit) throw usageError('--csv and --limit are for a list of devices: add --status')
  const command = await callAdmin(flags, io, api.commands.show, { id, node })
  if (flags.json) return printJson(io, command)
  const rows = [...detailRows(command, isScreen), ...(await reportRows(command, flags, io))]
  io.stdout.write(rowsText(rows, pairColumns(), { headers: false }, io))
}

const listedReports = 10

/** The latest progress reports of the first devices that are in progress. */
async function reportRows(command: CommandItem, flags: AdminFlags, io: Io): Promise<FieldRow[]> {
  const rows: FieldRow[] = []
  if (command.failsIf === undefined) return rows
  const { id } = command
  for (const status of ['delivered', 'sent'] as const) {
    if (command.statuses[status] === 0) continue
    const query = { id, status, limit: listedReports, node: flags.node }
    const { items, total } = await callAdmin(flags, io, api.commands.devices, query)
    rows.push(...progressRows(items))
    if (total > items.length) rows.push(['progress', `--status ${status} lists all ${plural(total, 'device')}`])
  }
  return rows
}

/** `godwit commands ls`. */
function listCommand(io: Io): Command {
  return listFlags(adminCommand('ls', 'list commands with their counts by status, the latest first')).action(
    (flags: ListFlags) =>
      showList(api.commands.list, {}, commandColumns(isForScreen(flags, io)), flags, io).catch(explainOldBroker),
  )
}

const controls = {
  pause: {
    summary: 'send a command to no further device until you resume it',
    help: 'Devices that already have the command can still answer it. A pause does not postpone the expiry.',
    done: 'is paused',
  },
  resume: {
    summary: 'continue a command that is paused or has stopped itself',
    help: 'The command keeps its settings and counts. After a stop, it begins with a small stage again, and its failure limit applies to further failures.',
    done: 'was resumed',
  },
} as const

/** `godwit commands pause ID` and `godwit commands resume ID`. */
function controlCommand(action: keyof typeof controls, io: Io): Command {
  const { summary, help, done } = controls[action]
  return adminCommand(action, summary)
    .argument('<id>', 'ID or name of the command')
    .option('--json', 'print JSON')
    .addHelpText('after', `\n${help}`)
    .action(async (id: string, flags: AdminFlags) => {
      const command = await callAdmin(flags, io, api.commands[action], { id }).catch((error: unknown) =>
        explainOldBroker(error, action),
      )
      if (flags.json) return printJson(io, command)
      note(io, `command ${command.id} ${done}: ${statusText(command)}`)
    })
}

/** `godwit commands cancel ID`. */
function cancelCommand(io: Io): Command {
  return adminCommand('cancel', 'send a command to no further device, and end it for good')
    .argument('<id>', 'ID or name of the command')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nA device that already has the command can still acknowledge and answer it.')
    .action(async (id: string, flags: AdminFlags) => {
      const command = await callAdmin(flags, io, api.commands.cancel, { id }).catch(explainOldBroker)
      if (flags.json) return printJson(io, command)
      const what = command.cancelled === null ? 'had already finished' : 'was cancelled'
      note(io, `command ${command.id} ${what}: ${statusText(command)}`)
    })
}
