import type { Command } from 'commander'
import { api } from '../../admin/api/index.ts'
import type { OutputSummary } from '../../admin/api/outputs.ts'
import { rewindText } from '../../admin/api/rewind-text.ts'
import { AdminClient, adminCommand, type AdminFlags, AdminRefusal, callAdmin } from '../support/admin/client.ts'
import { listFlags, type ListFlags, showList } from '../support/admin/list.ts'
import { confirm } from '../support/confirm.ts'
import { parsePosition, positionRule } from '../support/destinations/position.ts'
import { commandGroup } from '../support/flags.ts'
import { Exit, type Io, note, warn } from '../support/io.ts'
import { lettersColumn, noteUncounted } from '../support/letters.ts'
import { type Column, numbers, printFields, printJson, shortened } from '../support/output.ts'
import { outputCommand } from './outputs/command.ts'
import { newFieldRows } from './outputs/new-fields.ts'
import { addCommand, changeLimitMs, connectorsCommand, definitionCommand, updateCommand } from './outputs/stored.ts'
import { testCommand } from './outputs/test.ts'
import { bytesText, durationText, plural } from '../support/text.ts'

const columns: readonly Column<OutputSummary>[] = [
  'name',
  'kind',
  'state',
  numbers('LAG', ({ lagMessages }) => lagMessages),
  numbers('BYTES', ({ lagBytes }) => lagBytes, bytesText),
  numbers('OLDEST', ({ lagSeconds }) => lagSeconds, durationText),
  numbers('SENT', ({ sent }) => sent),
  lettersColumn,
  'node',
  shortened('LAST ERROR', lastErrorOf),
]

function lastErrorOf(output: OutputSummary): string | undefined {
  const { lastError, warning } = output
  const letters = lettersCommand(output)
  return lastError === undefined ? warning : letters === undefined ? lastError : `${lastError}; see ${letters}`
}

function lettersCommand({ name, deadLetters, waitingLetters = deadLetters }: OutputSummary): string | undefined {
  return waitingLetters > 0 ? `godwit dlq ls --output ${name}` : undefined
}

/** A table on a terminal cuts the reasons, so those of degraded outputs follow it. */
function listOutputs(flags: ListFlags, io: Io): Promise<void> {
  return showList(api.outputs.list, {}, columns, flags, io, (outputs) => {
    noteUncounted(outputs, io)
    for (const output of outputs) if (output.state === 'degraded') note(io, `${output.name}: ${lastErrorOf(output)!}`)
  })
}

/** `godwit outputs`. */
export function outputsCommand(io: Io): Command {
  return commandGroup('outputs', 'create, show, pause, rewind and test outputs (data integrations) and bridges')
    .addCommand(
      listFlags(adminCommand('ls', 'list the outputs and bridges of all nodes, with their lag'))
        .addHelpText('after', '\nExample:\n  godwit outputs ls')
        .action((flags: ListFlags) => listOutputs(flags, io)),
    )
    .addCommand(showCommand(io))
    .addCommand(stateCommand('pause', 'stop sending, even after a restart; messages are buffered', io))
    .addCommand(stateCommand('resume', 'resume after a pause, or retry immediately after a failure', io))
    .addCommand(rewindCommand(io))
    .addCommand(testCommand(io))
    .addCommand(connectorsCommand(io))
    .addCommand(addCommand(io))
    .addCommand(definitionCommand(io))
    .addCommand(updateCommand(io))
    .addCommand(removeCommand(io))
}

function showCommand(io: Io): Command {
  return outputCommand('show', 'print an output with its target, lag and last error', 'readings')
    .option('--json', 'print JSON')
    .action(async (name: string, flags: AdminFlags) => {
      const output = await callAdmin(flags, io, api.outputs.show, { name, node: flags.node })
      if (flags.json) return printJson(io, output)
      const missingFields = output.missingFields?.map(
        ({ path, messages }) => `${path} (${plural(messages, 'message')})`,
      )
      const partitions = output.partitions?.map((one) => `${one.partition}: ${one.state}, lag ${one.lagMessages}`)
      const shown = {
        ...output,
        partitions: partitions?.join('; '),
        missingFields: missingFields?.join(', '),
        newFields: undefined,
        listLetters: lettersCommand(output),
      }
      const rows = Object.entries(shown).filter(([field]) => field !== 'schemaVersion')
      const newFields = newFieldRows(name, output.isStored === true, output.newFields ?? [])
      printFields(io, [...rows, ...newFields])
    })
}

function stateCommand(verb: 'pause' | 'resume', description: string, io: Io): Command {
  return outputCommand(verb, description, 'readings').action(async (name: string, flags: AdminFlags) => {
    const { lagMessages } = await callAdmin(flags, io, api.outputs[verb], { name, node: flags.node })
    note(io, `output ${name} was ${verb}d, with a lag of ${plural(lagMessages, 'message')}`)
  })
}

function rewindCommand(io: Io): Command {
  const description = 'move to another position, to resend or skip stored messages'
  return outputCommand('rewind', description, 'readings --to 10m', 'readings --to latest --yes')
    .requiredOption('--to <position>', positionRule, parsePosition)
    .option('--yes', 'do not ask for confirmation')
    .action(async (name: string, { to, ...flags }: AdminFlags & { readonly to: string }) => {
      const client = await AdminClient.of(flags, io.env)
      const { node, offset: before, partitions } = await client.call(api.outputs.show, { name, node: flags.node })
      const request = { name, node: partitions === undefined ? node : flags.node, to }
      const effect = rewindText(await client.call(api.outputs.rewindEffect, request), plural)
      const moved =
        partitions === undefined
          ? `the output ${name} from offset ${before}`
          : `${plural(partitions.length, 'partition')} of the output ${name}`
      await confirm(io, `Move ${moved} to ${to}? ${effect}`, flags.yes)
      const { offset, lagMessages, skippedUnsent = 0 } = await client.call(api.outputs.rewind, request)
      if (flags.yes) note(io, effect)
      if (partitions !== undefined)
        return note(
          io,
          `output ${name} skipped ${plural(skippedUnsent, 'unsent message')}, and has a lag of ${lagMessages}`,
        )
      note(io, `output ${name} resumes at offset ${offset}, with a lag of ${plural(lagMessages, 'message')}`)
      if (skippedUnsent)
        warn(io, `skipped ${plural(skippedUnsent, 'unsent message')}; --to ${before} sends those that are still stored`)
    })
}

/** The scope `operate` may not ask, and may still delete a buffer. */
async function isStored(client: AdminClient, name: string): Promise<boolean> {
  try {
    await client.call(api.storedOutputs.show, { name })
    return true
  } catch (error) {
    if (error instanceof AdminRefusal && error.exit !== Exit.failure) return false
    throw error
  }
}

interface RemoveFlags extends AdminFlags {
  readonly deleteMessages?: true
}

/** @returns the number of its unsent messages */
async function removeStored(client: AdminClient, name: string, flags: RemoveFlags, io: Io): Promise<number> {
  await confirm(io, `Remove the stored output ${name}?`, flags.yes)
  const { unsent, warning } = await client.call(api.storedOutputs.remove, { name }, changeLimitMs)
  note(io, `output ${name} was removed`)
  if (warning !== undefined) warn(io, warning)
  return unsent
}

function removeCommand(io: Io): Command {
  const examples = ['readings --yes', 'readings --delete-messages']
  return outputCommand('rm', 'remove a stored output, and keep its unsent messages', ...examples)
    .option('--delete-messages', 'delete the unsent messages too, or those of an output that is already removed')
    .option('--yes', 'do not ask for confirmation')
    .action((name: string, flags: RemoveFlags) => remove(name, flags, io))
}

async function remove(name: string, flags: RemoveFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const noteKept = (messages: number): void =>
    note(
      io,
      `the removed output ${name} keeps ${plural(messages, 'unsent message')}: send them with godwit outputs add --resume, or delete them with godwit outputs rm ${name} --delete-messages`,
    )
  if (await isStored(client, name)) {
    const unsent = await removeStored(client, name, flags, io)
    if (unsent === 0) return
    if (!flags.deleteMessages) return noteKept(unsent)
  }
  const { node, state, lagMessages } = await client.call(api.outputs.show, { name, node: flags.node })
  // In any other state the request is refused, with the reason.
  if (state === 'removed') {
    if (!flags.deleteMessages && lagMessages > 0) return noteKept(lagMessages)
    await confirm(io, `Delete the output ${name} with ${plural(lagMessages, 'unsent message')}?`, flags.yes)
  }
  const { messages } = await client.call(api.outputs.delete, { name, node })
  note(io, `output ${name} was deleted with ${plural(messages, 'unsent message')}`)
}
