import { type Command, Option } from 'commander'
import type { CommandItem, RecipientFilter } from '../../admin/api/commands.ts'
import { api } from '../../admin/api/index.ts'
import { recipientResults, recipientStates, recipientStatuses } from '../../fleet/commands/states.ts'
import { adminCommand, type AdminFlags, callAdmin } from '../support/admin/client.ts'
import { type ListFlags, listFlags, showList } from '../support/admin/list.ts'
import { commandGroup } from '../support/flags.ts'
import { type Io, note, usageError, warn } from '../support/io.ts'
import { type FieldRow, isForScreen, printFields, printJson } from '../support/output.ts'
import { plural } from '../support/text.ts'
import { sendCommand } from './commands/send.ts'
import { commandColumns, detailRows, progressRows, recipientColumns, statusText } from './commands/text.ts'

/** `godwit commands`: sends commands to devices, and shows the outcome for each device. */
export function commandsCommand(io: Io): Command {
  return commandGroup(
    'commands',
    'send commands and OTA rollouts to devices, even sleeping ones, and track each outcome',
  )
    .addCommand(sendCommand(io))
    .addCommand(showCommand(io))
    .addCommand(listCommand(io))
    .addCommand(controlCommand('pause', io))
    .addCommand(controlCommand('resume', io))
    .addCommand(controlCommand('cancel', io))
}

const statusHelp = `
Statuses:
  waiting       the command has not been sent to the device yet
  sent          it was sent, but the device has not confirmed receipt
  delivered     the device has received it, but has not responded yet
  succeeded     the device acknowledged it, or responded if the command expects a response
  failed        the device responded with an error, timed out, or cannot receive the command
  unconfirmed   the command has ended, and the broker cannot tell whether the device has succeeded
  not-sent      the command stopped, expired, or was cancelled or superseded before reaching the device`

/** `godwit commands show ID`. */
function showCommand(io: Io): Command {
  const command = adminCommand('show', "show a command's device counts by status and reason, or list its devices")
    .argument('<id>', 'ID or name of the command')
    .addOption(new Option('--status <status>', 'list the devices with this status').choices(recipientStatuses))
    // The status replaces these two, which remain for existing scripts.
    .addOption(new Option('--state <state>').choices(recipientStates).hideHelp())
    .addOption(new Option('--result <result>').choices(recipientResults).hideHelp())
    .option('--without-remaining', 'omit devices that the command did not reach before it ended')
  return listFlags(command)
    .addHelpText('after', statusHelp)
    .action((id: string, flags: ListFlags & RecipientFilter) => show(id, flags, io))
}

async function show(id: string, flags: ListFlags & RecipientFilter, io: Io): Promise<void> {
  const { status, state, result, withoutRemaining, node } = flags
  const isScreen = isForScreen(flags, io)
  if (status ?? state ?? result ?? withoutRemaining) {
    const query = { id, status, state, result, withoutRemaining }
    return showList(api.commands.devices, query, recipientColumns(isScreen), flags, io)
  }
  if (flags.csv || flags.limit) throw usageError('--csv and --limit apply only to a device list: add --status')
  const command = await callAdmin(flags, io, api.commands.show, { id, node })
  if (flags.json) return printJson(io, command)
  const rows = [...detailRows(command, isScreen), ...(await reportRows(command, flags, io))]
  printFields(io, rows)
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
  return listFlags(adminCommand('ls', 'list commands with their counts by status, newest first')).action(
    (flags: ListFlags) => showList(api.commands.list, {}, commandColumns(isForScreen(flags, io)), flags, io),
  )
}

const controls = {
  pause: {
    summary: 'stop sending a command to more devices until you resume it',
    help: 'Devices that already have the command can still respond. A pause does not postpone the expiry.\nFor the other devices, later commands on the same topic wait until this one has reached them or has ended.',
    done: 'is paused',
  },
  resume: {
    summary: 'resume a command that was paused or stopped automatically',
    help: 'The command keeps its settings and counts. After a stop, it restarts with a small stage, and its failure limit applies to new failures.',
    done: 'was resumed',
  },
  cancel: {
    summary: 'permanently stop sending a command to more devices',
    help: 'A device that already has the command can still acknowledge it and respond.',
    done: 'was cancelled',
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
      const command = await callAdmin(flags, io, api.commands[action], { id })
      if (flags.json) return printJson(io, command)
      const what = action === 'cancel' && command.cancelled === null ? 'had already finished' : done
      note(io, `command ${command.id} ${what}: ${statusText(command)}`)
      for (const text of command.warnings ?? []) warn(io, text)
    })
}
