import { type Command, Option } from 'commander'
import { type FullLetter, replayOne } from '../../admin/api/resend.ts'
import type { DeadLetterItem } from '../../admin/api/stored-messages.ts'
import { isDestinationName } from '../../destinations/address.ts'
import { encodeName } from '../../base/message/amqp/names.ts'
import { api } from '../../admin/api/index.ts'
import { letterReasons } from '../../admin/api/letter-reasons.ts'
import { type BulkFlags, bulkFlags, changeSelected, checkSelection } from '../support/admin/bulk.ts'
import { type AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { clientForItems, listFlags, showList, type ListFlags } from '../support/admin/list.ts'
import { searchFiltersOf, searchFlags } from '../support/admin/search.ts'
import type { MessageFilters } from '../../admin/api/search.ts'
import { formatOf, type Column, shortened } from '../support/output.ts'
import { confirm } from '../support/confirm.ts'
import { parseMoment, timeRule } from '../support/destinations/position.ts'
import { commandGroup, duration, integer, repeatedly, topicFilter } from '../support/flags.ts'
import { CliError, Exit, type Io, note } from '../support/io.ts'
import { escapeControls, escapeControlsInLines, plural } from '../support/text.ts'

interface LetterFilterFlags extends AdminFlags {
  readonly queue?: string
  readonly stream?: string
  readonly output?: string
  readonly since?: string
  readonly until?: string
  readonly topic?: string
  readonly reason?: (typeof letterReasons)[number]
  readonly client?: string
  readonly olderThan?: number
  readonly newerThan?: number
}

interface LetterFlags extends BulkFlags, LetterFilterFlags {
  readonly toClient?: string
}

const letterIds = repeatedly(integer(0, Number.MAX_SAFE_INTEGER))

const columns: readonly Column<DeadLetterItem>[] = [
  { head: 'TIME', plain: ({ at = '(damaged)' }) => at },
  'reason',
  'client',
  'topic',
  { head: 'QOS', plain: ({ qos = '' }) => qos, right: true },
  { head: 'BYTES', plain: ({ bytes = '' }) => bytes, right: true },
  { head: 'COUNT', plain: ({ count = '' }) => count, right: true },
  'node',
  { head: 'ID', plain: ({ id }) => id, right: true },
]

const detail: Column<DeadLetterItem> = { head: 'DETAIL', plain: (letter) => letter.detail ?? '-' }
const worker = shortened<DeadLetterItem>('WORKER', (letter) => letter.worker)

const listHelp = `
WORKER and DETAIL show the worker and the error from the last attempt.`

const replayHelp = `
A dead letter is removed once its message has been queued for the client or sent. A dead letter from a named queue returns
to that queue. One from a consumer group is appended to the stream, so all of the stream's readers receive it again.
A delayed message (reason withdrawn) is published immediately, regardless of its publisher's current permissions.
A denied message of an MQTT 3 client (reason publish-denied) is published only if that client may publish it now.`

/** `godwit dlq`: messages that did not reach a client. */
export function dlqCommand(io: Io): Command {
  return commandGroup('dlq', 'list, replay and remove undeliverable messages (dead letters)')
    .addCommand(
      listFlags(searchFlags(filterFlags(adminCommand('ls', 'list or search dead letters, newest first'))))
        .addHelpText('after', listHelp)
        .action((flags: ListFlags & LetterFilterFlags & MessageFilters) => {
          const filters = { ...filtersOf(flags), ...searchFiltersOf(flags) }
          // An output has no worker.
          const shown = flags.output === undefined ? [...columns, worker, detail] : [...columns, detail]
          return showList(api.deadLetters.list, filters, shown, flags, io)
        }),
    )
    .addCommand(
      adminCommand('show', 'print a dead letter with its payload')
        .argument('<id...>', 'dead letter IDs, as shown by `dlq ls`', letterIds)
        .option('--node <name>', 'node that holds the messages; required in a cluster')
        .addHelpText('after', '\nExample:\n  godwit dlq show 17')
        .action(async (ids: readonly number[], flags: AdminFlags) => {
          const client = await clientForItems(flags, 'godwit dlq ls', io)
          for (const id of ids) show(await client.call(api.deadLetters.show, { id, node: flags.node }), io)
        }),
    )
    .addCommand(
      letterCommand('replay', 'resend messages to the clients that did not receive them')
        .option('--to-client <client>', 'send them to this client')
        .addHelpText('after', replayHelp)
        .action(async (ids: readonly number[], flags: LetterFlags) => {
          const filters = selectionOf(ids, flags)
          const request = { ...filters, toClient: flags.toClient }
          if (ids.length === 0)
            return changeSelected(api.deadLetters.replayAll, request, ['Replay', 'replayed'], flags, io)
          const client = await clientForItems(flags, 'godwit dlq ls', io)
          for (const id of ids) await replay(client, id, flags, io)
        }),
    )
    .addCommand(
      letterCommand('rm', 'remove dead letters').action(async (ids: readonly number[], flags: LetterFlags) => {
        const filters = selectionOf(ids, flags)
        if (ids.length === 0)
          return changeSelected(api.deadLetters.deleteAll, filters, ['Remove', 'removed'], flags, io)
        const client = await clientForItems(flags, 'godwit dlq ls', io)
        await confirm(io, `Remove ${plural(ids.length, 'message')}?`, flags.yes)
        for (const id of ids) await client.call(api.deadLetters.delete, { id, node: flags.node })
        note(io, `${plural(ids.length, 'message')} removed`)
      }),
    )
}

function letterCommand(name: string, description: string): Command {
  return bulkFlags(
    filterFlags(
      adminCommand(name, description).argument('[id...]', 'dead letter IDs, as shown by `dlq ls`', letterIds),
    ),
  )
}

function filterFlags(command: Command): Command {
  return command
    .option('--queue <name>', 'only messages from this queue')
    .option('--stream <name>', "only messages from this stream's consumer groups")
    .option('--output <name>', 'only messages from this output or bridge')
    .option(
      '-t, --topic <filter>',
      "only messages that match this topic filter; add --tenant for a tenant's messages",
      topicFilter,
    )
    .addOption(new Option('--reason <reason>', 'only messages with this reason').choices(letterReasons))
    .option('--client <client>', 'only messages for this client, queue or consumer group, as shown by `dlq ls`')
    .option('--tenant <name>', 'only messages of this tenant')
    .option('--since <time>', `only dead letters since this time: ${timeRule}`, parseMoment)
    .option('--until <time>', 'only dead letters from before this time', parseMoment)
    .option('--older-than <time>', 'only dead letters at least this old, such as 7d', duration())
    .option('--newer-than <time>', 'only dead letters at most this old', duration())
}

function filtersOf(flags: LetterFilterFlags) {
  const { queue, stream, output, topic: filter, reason, client, tenant, since, until } = flags
  const times = { since, until, olderSeconds: flags.olderThan, newerSeconds: flags.newerThan }
  // AMQP clients can use any name.
  const name = queue === undefined || isDestinationName(queue) ? queue : encodeName(queue)
  return { queue: name, stream, output, filter, reason, client, tenant, ...times }
}

/** @throws CliError unless the letters are selected in exactly one way */
function selectionOf(ids: readonly number[], flags: LetterFlags): ReturnType<typeof filtersOf> {
  const filters = filtersOf(flags)
  checkSelection(ids.length > 0, filters, flags)
  return filters
}

function show({ payload = '', encoding, properties, ...letter }: FullLetter, io: Io): void {
  const line = ({ head, plain }: ReturnType<typeof formatOf<DeadLetterItem>>): string =>
    `${head.toLowerCase()}\t${escapeControls(String(plain(letter)))}\n`
  const fields = columns.map(formatOf).map(line)
  if (letter.worker !== undefined) fields.push(`worker\t${escapeControls(letter.worker)}\n`)
  if (letter.detail !== undefined) fields.push(`detail\t${escapeControls(letter.detail)}\n`)
  const more = properties ? `properties\t${escapeControls(JSON.stringify(properties))}\n` : ''
  io.stdout.write(`${fields.join('')}${more}payload (${encoding})\n${escapeControlsInLines(payload)}\n`)
}

async function replay(client: AdminClient, id: number, { node, toClient }: LetterFlags, io: Io): Promise<void> {
  const { recipient, problem } = await replayOne(client.call, { id, node }, toClient)
  if (problem !== undefined)
    throw new CliError(Exit.refused, escapeControls(`message ${id} was not sent to ${recipient}: ${problem}`))
  note(io, `message ${id} was sent to ${recipient}`)
}
