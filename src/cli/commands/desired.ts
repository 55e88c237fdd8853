import type { Command } from 'commander'
import type { DesiredAcceptance, DesiredChange, DesiredRemoval, DesiredSelection } from '../../admin/api/desired.ts'
import { api } from '../../admin/api/index.ts'
import { pairsText } from '../../admin/api/units.ts'
import { commandLimits } from '../../fleet/commands/states.ts'
import { AdminClient, adminCommand, type AdminFlags, callAdmin } from '../support/admin/client.ts'
import { type ListFlags, listFlags, showList } from '../support/admin/list.ts'
import { canAsk, confirm } from '../support/confirm.ts'
import { commandGroup, duration, integer } from '../support/flags.ts'
import { type Io, note, usageError, warner } from '../support/io.ts'
import { type Column, numbers, printJson } from '../support/output.ts'
import { countText, escapeControls, plural } from '../support/text.ts'
import { descriptionFlags, emptyValueWarnings, explainChoice, type FilterFlags, filterOf } from './devices/filter.ts'

/** `godwit desired`: keeps the settings of devices at the values that an operator wants. */
export function desiredCommand(io: Io): Command {
  return commandGroup('desired', 'set the values that devices should have (device shadow, twin)')
    .addCommand(setCommand(io))
    .addCommand(listCommand(io))
    .addCommand(removeCommand(io))
    .addCommand(resumeCommand(io))
}

interface SelectionFlags extends FilterFlags {
  readonly all?: true
}

function selectionFlags(command: Command): Command {
  return descriptionFlags(command.optionsGroup('Devices:')).option('--all', 'all devices').optionsGroup('Change:')
}

/** Undefined: no flag selects devices. */
function selectionOf(flags: SelectionFlags): DesiredSelection | undefined {
  const { id, user, group, tenant, where } = filterOf(flags)
  const to = { id, user, group, tenant, where, all: flags.all }
  return Object.values(to).some((value) => value !== undefined) ? to : undefined
}

const noSelection = 'select devices with --id, --user, --group, --tenant or --where, or use --all'

interface SetFlags extends SelectionFlags {
  readonly stopAfterFailures?: string
  readonly maxInProgress?: number
  readonly answerWithin?: number
}

const setHelp = `
The values hold for present and future devices, and never expire. A value for one device (--id without *) beats one for
a selection, and otherwise the newer wins. The attributes must be in devices.desired. The change ID is printed.

In a staged change, a device succeeds when it has reported the values and is heard from again, a sleeper only in a
later wake-up. It fails when it is stuck or falls silent.`

function setCommand(io: Io): Command {
  return selectionFlags(adminCommand('set', 'set desired values for devices').argument('<values...>', 'NAME=VALUE'))
    .option(
      '--stop-after-failures <devices>',
      'failure limit, such as 3 or 5%; it is also the size of the first stage, and each later stage doubles',
    )
    .option('--max-in-progress <devices>', 'maximum number of devices in one stage', integer(1, 10_000_000))
    .option(
      '--answer-within <time>',
      'in a staged change, a device also fails if it has not reported the values within this time',
      duration(commandLimits.expiresSeconds / 86_400),
    )
    .option('--dry-run', 'run all checks and count the devices, but change nothing')
    .option('--yes', 'do not ask for confirmation on a terminal')
    .option('--json', 'print JSON')
    .addHelpText('after', setHelp)
    .action((pairs: readonly string[], flags: SetFlags) => set(pairs, flags, io).catch(explainChoice))
}

async function set(pairs: readonly string[], flags: SetFlags, io: Io): Promise<void> {
  const { stopAfterFailures, maxInProgress, answerWithin } = flags
  const to = selectionOf(flags)
  if (to === undefined) throw usageError(noSelection)
  const request = { to, values: valuesOf(pairs), stopAfterFailures, maxInProgress, answerWithin }
  const client = await AdminClient.of(flags, io.env)
  const warn = warner(io)
  warn(emptyValueWarnings(flags))
  if (flags.dryRun || (!flags.yes && canAsk(io))) {
    const preview = await client.call(api.desired.set, { ...request, dryRun: true }, Infinity)
    warn(preview.warnings)
    if (flags.dryRun && flags.json) return printJson(io, preview)
    if (flags.dryRun) return void io.stdout.write(`would set ${effectText(preview)}\n`)
    if (preview.total > 1) await confirm(io, `Set ${effectText(preview)}?`)
  }
  const accepted = await client.call(api.desired.set, request, Infinity)
  warn(accepted.warnings)
  if (flags.json) return printJson(io, accepted)
  note(io, `set ${effectText(accepted)}`)
  io.stdout.write(`${accepted.id}\n`)
}

function valuesOf(pairs: readonly string[]): Record<string, string> {
  const values = new Map<string, string>()
  for (const pair of pairs) {
    const at = pair.indexOf('=')
    const [name, value] = [pair.slice(0, at), pair.slice(at + 1)]
    if (at < 1) throw usageError(`"${escapeControls(pair)}" is not NAME=VALUE, such as interval=300`)
    if (value === '') throw usageError(`${escapeControls(name)} has no value; to remove one, use godwit desired rm`)
    if (values.has(name)) throw usageError(`${escapeControls(name)} is given twice`)
    values.set(name, value)
  }
  return Object.fromEntries(values)
}

function changeText({ values, selection }: Pick<DesiredChange, 'values' | 'selection'>): string {
  return escapeControls(`${pairsText(values)} for ${selection}`)
}

function effectText(acceptance: DesiredAcceptance): string {
  return `${changeText(acceptance)} (${plural(acceptance.total, 'device')}, ${countText(acceptance.drifted)} to change)`
}

const columns: readonly Column<DesiredChange>[] = [
  { head: 'CHANGE', plain: ({ id }) => id },
  { head: 'VALUES', plain: ({ values }) => pairsText(values) },
  { head: 'FOR', plain: ({ selection }) => selection },
  numbers('DEVICES', ({ counts }) => counts.total),
  numbers('IN SYNC', ({ counts }) => counts['in-sync']),
  numbers('PENDING', ({ counts }) => counts.pending),
  numbers('STUCK', ({ counts }) => counts.stuck),
  {
    head: 'STAGES',
    plain: ({ stages }) =>
      stages
        ? `${stages.state}: ${stages.succeeded} succeeded, ${stages.inProgress} in progress, ${stages.failed} failed`
        : '-',
  },
  { head: 'SINCE', plain: ({ created }) => created },
]

function listCommand(io: Io): Command {
  const explainPause = (changes: readonly DesiredChange[]): void => {
    if (changes.some(({ reasons }) => reasons.paused))
      note(io, 'sending is paused after a restore: run godwit desired resume when these values are right')
  }
  return listFlags(
    adminCommand('ls', 'list the desired values, the latest first, and how far devices have converged'),
  ).action((flags: ListFlags) => showList(api.desired.list, {}, columns, flags, io, explainPause))
}

const removeHelp = `
Select the devices as in "desired set", or name one change. An earlier value for another selection then applies again.
Without one, a device keeps its setting. Removing a staged change also returns to the earlier value of its selection.`

function removeCommand(io: Io): Command {
  return selectionFlags(adminCommand('rm', 'remove desired values').argument('[attributes...]', 'default: all'))
    .option('--change <id>', 'remove this change, instead of the values of a selection')
    .option('--dry-run', 'only show what would be removed')
    .option('--yes', 'do not ask for confirmation')
    .option('--json', 'print JSON')
    .addHelpText('after', removeHelp)
    .action((names: readonly string[], flags: SelectionFlags) => remove(names, flags, io))
}

async function remove(names: readonly string[], flags: SelectionFlags, io: Io): Promise<void> {
  const [to, id] = [selectionOf(flags), flags.change]
  if (id === undefined && to === undefined) throw usageError(`${noSelection} or --change`)
  if (id !== undefined && (to || names.length > 0))
    throw usageError('--change takes neither a selection nor attributes')
  const client = await AdminClient.of(flags, io.env)
  const attributes = names.length > 0 ? names : undefined
  const preview = async (): Promise<DesiredRemoval> =>
    to
      ? client.call(api.desired.unset, { to, attributes, dryRun: true })
      : { removed: [await client.call(api.desired.show, { id: id! })], warnings: [] }
  if (!flags.yes && !flags.dryRun) await confirm(io, `Remove ${(await preview()).removed.map(changeText).join('; ')}?`)
  const removal = flags.dryRun
    ? await preview()
    : await (to ? client.call(api.desired.unset, { to, attributes }) : client.call(api.desired.delete, { id: id! }))
  warner(io)(removal.warnings)
  if (flags.json) return printJson(io, removal)
  for (const change of removal.removed) note(io, `${flags.dryRun ? 'would remove' : 'removed'} ${changeText(change)}`)
}

function resumeCommand(io: Io): Command {
  return adminCommand('resume', 'resume sending after a restore, or continue a staged change')
    .argument('[change]', 'ID of a staged change; it begins again with a first stage')
    .option('--json', 'print JSON')
    .action(async (id: string | undefined, flags: AdminFlags) => {
      const result =
        id === undefined
          ? await callAdmin(flags, io, api.desired.resume, {})
          : { wasPaused: true, ...(await callAdmin(flags, io, api.desired.resumeChange, { id })) }
      warner(io)(result.warnings)
      if (flags.json) return printJson(io, result)
      if (id !== undefined) note(io, `change ${id} continues`)
      else
        note(
          io,
          result.wasPaused ? 'sending has resumed' : 'sending was not paused; to continue a staged change, give its ID',
        )
    })
}
