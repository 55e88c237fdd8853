import { type Command, InvalidArgumentError, Option } from 'commander'
import { api, type ApiRoute } from '../../admin/api/index.ts'
import type { GroupSummary } from '../../admin/api/destinations.ts'
import { parseDuration } from '../../admin/api/units.ts'
import { AdminClient, callAdmin, type AdminFlags } from '../support/admin/client.ts'
import { listFlags, type ListFlags, showList } from '../support/admin/list.ts'
import { commandGroup, integer } from '../support/flags.ts'
import { type Column, numbers, rowsText, type ShowFlags } from '../support/output.ts'
import { CliError, Exit, type Io, note } from '../support/io.ts'
import { addCommand } from '../support/destinations/add.ts'
import {
  partFlag,
  partOf,
  partitionFlag,
  type PartitionFlags,
  removalFlags,
  destinationCommand,
  confirmedClient,
  noteRemoved,
  removeDestination,
} from '../support/destinations/command.ts'
import { parsePosition, positionRule } from '../support/destinations/position.ts'
import { listCommand, peekCommand, showCommand } from '../support/destinations/show.ts'
import { escapeControls, plural } from '../support/text.ts'
import { abortCommand, transactionsCommand } from './streams/transactions.ts'

/** A partition that is not counted has no figures, and a total has no offset. */
type GroupRow = { readonly group: string } & Partial<
  Record<'offset' | 'lag' | 'inFlight' | 'consumers', number | undefined>
>

const groupColumns: readonly Column<GroupRow>[] = [
  'group',
  numbers('OFFSET', ({ offset }) => offset, String),
  numbers('LAG', ({ lag }) => lag),
  numbers('INFLIGHT', ({ inFlight }) => inFlight),
  numbers('MEMBERS', ({ consumers }) => consumers),
]

/** With partitions, a line for each follows the total of a group. */
function groupsText(groups: readonly GroupSummary[], flags: ShowFlags, io: Io): string {
  if (!groups.some(({ partitions }) => partitions)) return rowsText(groups, groupColumns, flags, io)
  const rows = groups.flatMap(({ partitions = [], missingPartitions = [], ...total }) => [
    ...(partitions.length > 1 ? [{ ...total, offset: undefined, partition: 'all', node: '-' }] : []),
    ...partitions.map((one) => ({ group: total.group, ...one })),
    ...missingPartitions.map((partition) => ({ group: total.group, partition, node: '-' })),
  ])
  return rowsText<GroupRow & { partition: number | string; node: string }>(
    rows,
    [...groupColumns, 'partition', 'node'],
    flags,
    io,
  )
}

/** `godwit streams`. */
export function streamsCommand(io: Io): Command {
  return commandGroup('streams', 'create, show, replay and delete streams, and move their consumer groups')
    .addCommand(listCommand('stream', io))
    .addCommand(showCommand('stream', io))
    .addCommand(addCommand('stream', io))
    .addCommand(partitionFlag(removeCommand(io)))
    .addCommand(
      peekCommand('stream', io)
        .option('--from <position>', positionRule, parsePosition)
        .addOption(
          new Option('--last <count>', 'only the last N messages').argParser(integer(1, 1e9)).conflicts('from'),
        ),
    )
    .addCommand(partitionFlag(trimCommand(io)))
    .addCommand(partitionFlag(offsetsCommand(io)))
    .addCommand(partitionFlag(resetCommand(io)))
    .addCommand(partitionFlag(rewindCommand(io)))
    .addCommand(replayCommand(io))
    .addCommand(transactionsCommand(io))
    .addCommand(abortCommand(io))
}

function removeCommand(io: Io): Command {
  const description = 'delete a stream and its messages, or one of its consumer groups'
  return removalFlags(destinationCommand('stream', 'rm', description, 'history --yes', 'history --group billing'))
    .option('--group <name>', 'delete only this consumer group')
    .action(async (name: string, { group, ...flags }: PartitionFlags & { readonly group?: string }) => {
      if (group === undefined) return removeDestination('stream', name, flags, io)
      const client = await confirmedClient('stream', name, `Delete the group ${group}?`, flags, io)
      await client.call(api.streams.deleteGroup, { name, ...partOf(flags), group })
      note(io, `group ${group} was deleted`)
    })
}

function trimCommand(io: Io): Command {
  const examples = ['history --before 7d', 'history --before latest --yes']
  return removalFlags(destinationCommand('stream', 'trim', 'delete the messages before a position', ...examples))
    .requiredOption('--before <position>', positionRule, parsePosition)
    .action(async (name: string, { before, ...flags }: PartitionFlags & { readonly before: string }) => {
      const question = `Delete the messages in stream ${name} before ${before}?`
      const client = await confirmedClient('stream', name, question, flags, io)
      noteRemoved(await client.call(api.streams.trim, { name, ...partOf(flags), before }), io)
    })
}

function offsetsCommand(io: Io): Command {
  const command = destinationCommand(
    'stream',
    'offsets',
    'list the consumer groups with offset, lag and members',
    'history',
  )
  const help = `
A partition with no figures is unavailable, or the group has not started reading it. Its messages are not in the total.`
  return listFlags(command)
    .addHelpText('after', help)
    .action((name: string, flags: ListFlags & PartitionFlags) =>
      showList(
        api.streams.groups,
        { name, partition: flags.partition },
        (groups, how) => groupsText(groups, how, io),
        flags,
        io,
      ),
    )
}

function resetCommand(io: Io): Command {
  const description = 'set the offset of a consumer group, or create the group'
  return partFlag(destinationCommand('stream', 'reset', description, 'history billing --to earliest'))
    .argument('<group>', 'consumer group')
    .requiredOption('--to <position>', positionRule, parsePosition)
    .action((name: string, group: string, flags: AdminFlags & { readonly to: string }) =>
      moveGroup(api.streams.resetGroup, { name, group, to: flags.to }, flags, io),
    )
}

function rewindCommand(io: Io): Command {
  const examples = ['history billing --by 10m', 'history billing --by 500']
  return partFlag(
    destinationCommand('stream', 'rewind', 'rewind a consumer group from its current offset', ...examples),
  )
    .argument('<group>', 'consumer group')
    .requiredOption('--by <distance>', 'a number of messages, or a duration such as 10m', distance)
    .action((name: string, group: string, flags: AdminFlags & { readonly by: ReturnType<typeof distance> }) =>
      moveGroup(api.streams.rewindGroup, { name, group, ...flags.by }, flags, io),
    )
}

function distance(text: string): { messages: number } | { seconds: number } {
  if (/^[1-9][0-9]{0,14}$/.test(text)) return { messages: Number(text) }
  const seconds = parseDuration(text)
  if (seconds >= 1) return { seconds }
  throw new InvalidArgumentError('It must be a number of messages, or a duration such as 90s, 10m, 1h or 7d.')
}

async function moveGroup<Input extends object>(
  route: ApiRoute<Input, GroupSummary>,
  input: NoInfer<Input>,
  flags: PartitionFlags,
  io: Io,
): Promise<void> {
  const { group, offset, lag, partitions = [] } = await callAdmin(flags, io, route, { ...input, ...partOf(flags) })
  const place = partitions.length > 1 ? `in ${partitions.length} partitions` : `at offset ${offset}`
  note(io, `group ${group} resumes ${place}, with a lag of ${plural(lag, 'message')}`)
}

function replayCommand(io: Io): Command {
  const description = 'resend to a client the messages that match its subscriptions'
  return destinationCommand('stream', 'replay', description, 'history lamp-7 --since 14:00')
    .argument('<client>', 'client ID')
    .requiredOption('--since <position>', positionRule, parsePosition)
    .option('--user <name>', 'user name, if client IDs are scoped per user')
    .action(
      async (name: string, id: string, flags: AdminFlags & { readonly since: string; readonly user?: string }) => {
        const client = await AdminClient.of(flags, io.env)
        const request = { name, node: flags.node, client: id, user: flags.user, since: flags.since }
        const { messages, problem } = await client.call(api.streams.replay, request, Infinity)
        note(io, `${plural(messages, 'message was', 'messages were')} replayed to ${id}`)
        if (problem !== undefined)
          throw new CliError(Exit.failure, `the replay is incomplete: ${escapeControls(problem)}`)
      },
    )
}
