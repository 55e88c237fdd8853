import type { Command } from 'commander'
import type { ApiRoute } from '../../../admin/api/index.ts'
import type { Affected } from '../../../admin/api/stored-messages.ts'
import { confirm } from '../confirm.ts'
import { CliError, Exit, type Io, note, usageError } from '../io.ts'
import { escapeControls, plural } from '../text.ts'
import { AdminClient, type AdminFlags } from './client.ts'

// Commands that change stored messages, which are selected by ids, by filters or with --all.

export interface BulkFlags extends AdminFlags {
  readonly all?: true
}

export function bulkFlags(command: Command): Command {
  return command
    .option('--all', 'all messages')
    .option('--node <name>', 'only messages on this node; required with IDs in a cluster')
    .option('--dry-run', 'only count the messages selected by filters or --all')
    .option('--yes', 'do not ask for confirmation')
}

/** @throws CliError unless the messages are selected in exactly one way */
export function checkSelection(hasIds: boolean, filters: object, flags: BulkFlags): void {
  const hasFilters = Object.values(filters).some((value) => value !== undefined)
  if ([hasIds, hasFilters, flags.all].filter(Boolean).length !== 1)
    throw usageError('select messages in exactly one way: by ID, with filters such as --topic, or with --all')
  if (hasIds && flags.dryRun) throw usageError('--dry-run works with filters and --all, not with IDs')
}

/**
 * Counts the selected messages on all nodes, asks for confirmation, and changes them.
 * @param words such as `Remove` and `removed`
 * @throws CliError when a part of the change was not made
 */
export async function changeSelected<Input extends object>(
  route: ApiRoute<Input, Affected & { readonly remaining?: number; readonly problem?: string }>,
  filters: NoInfer<Input>,
  [verb, done]: readonly [verb: string, done: string],
  flags: BulkFlags,
  io: Io,
): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const run = (dryRun: boolean) =>
    client.call(route, { ...filters, all: flags.all, node: flags.node, dryRun }, Infinity)
  let result = await run(flags.dryRun ?? !flags.yes)
  if (!flags.dryRun && !flags.yes && result.messages > 0) {
    await confirm(io, `${verb} ${plural(result.messages, 'message')}?`)
    result = await run(false)
  }
  const { messages, unreachable = [], remaining = 0, problem = '' } = result
  note(io, `${plural(messages, 'message')} ${flags.dryRun ? 'would be' : messages === 1 ? 'was' : 'were'} ${done}`)
  const errors = unreachable.map((node) => `node ${node} did not respond: its messages are not included`)
  if (remaining > 0)
    errors.push(`${plural(remaining, 'message remains', 'messages remain')}, the first because ${problem}`)
  if (errors.length > 0)
    throw new CliError(unreachable.length > 0 ? Exit.failure : Exit.refused, escapeControls(errors.join('; ')))
}
