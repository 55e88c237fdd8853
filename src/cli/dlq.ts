import type { Command } from 'commander'
import type { DeadLetterItem } from '../api/stored-messages.ts'
import { type AnswerOf, api } from '../api/index.ts'
import type { DestinationKind } from '../api/destination-settings.ts'
import { parseFilter, type QoS } from '../mqtt/topic.ts'
import { type AdminClient, adminCommand, type AdminFlags } from './admin/client.ts'
import { clientForItems, listFlags, showList, type ListFlags } from './admin/list.ts'
import { formatOf, type Column } from './output.ts'
import { confirm } from './confirm.ts'
import { commandGroup, integer, repeatedly } from './flags.ts'
import { CliError, Exit, type Io, note } from './io.ts'
import { plural } from './text.ts'
import { escapeControls, escapeControlsInLines } from './terminal.ts'

type FullLetter = AnswerOf<typeof api.deadLetters.show>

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

const listHelp = `
Those of sessions are kept if the configuration has a section deadLetters. Queues and streams do not need it.

Examples:
  godwit dlq ls
  godwit dlq ls --json | jq 'select(.client == "lamp-7")'`

const replayHelp = `
A letter is removed when its message is in the queue of the client, or was sent. The letter of a named queue goes back
into that queue. That of a consumer group is appended to the stream, so all its readers get it again.

Examples:
  godwit dlq replay 17
  godwit dlq replay 17 18 19 --to-client lamp-8`

/** `godwit dlq`: messages that did not reach a client. */
export function dlqCommand(io: Io): Command {
  return commandGroup('dlq', 'list, replay and remove messages that did not reach a client (dead letters)')
    .addCommand(
      listFlags(adminCommand('ls', 'list dead letters, the latest first'))
        .addHelpText('after', listHelp)
        .action((flags: ListFlags) => showList(api.deadLetters.list, {}, columns, flags, io)),
    )
    .addCommand(
      letterCommand('show', 'print a dead letter with its payload')
        .addHelpText('after', '\nExample:\n  godwit dlq show 17')
        .action(async (ids: readonly number[], flags: AdminFlags) => {
          const client = await clientForItems(flags, 'godwit dlq ls', io)
          for (const id of ids) show(await client.call(api.deadLetters.show, { id, node: flags.node }), io)
        }),
    )
    .addCommand(
      letterCommand('replay', 'send messages again, to the clients that did not get them')
        .option('--to-client <client>', 'send them to this client')
        .addHelpText('after', replayHelp)
        .action(async (ids: readonly number[], flags: AdminFlags & { readonly toClient?: string }) => {
          const client = await clientForItems(flags, 'godwit dlq ls', io)
          for (const id of ids) await replay(client, id, flags, io)
        }),
    )
    .addCommand(
      letterCommand('rm', 'remove dead letters')
        .option('--yes', 'do not ask for confirmation')
        .addHelpText('after', '\nExample:\n  godwit dlq rm 17 18 --yes')
        .action(async (ids: readonly number[], flags: AdminFlags) => {
          const client = await clientForItems(flags, 'godwit dlq ls', io)
          await confirm(io, `Remove ${plural(ids.length, 'message')}?`, flags.yes)
          for (const id of ids) await client.call(api.deadLetters.delete, { id, node: flags.node })
          note(io, `${plural(ids.length, 'message')} removed`)
        }),
    )
}

function letterCommand(name: string, description: string): Command {
  const ids = repeatedly(integer(0, Number.MAX_SAFE_INTEGER))
  return adminCommand(name, description)
    .argument('<id...>', 'ids, as `dlq ls` shows them', ids)
    .option('--node <name>', 'node of the messages; required in a cluster')
}

function show({ payload = '', encoding, properties, ...letter }: FullLetter, io: Io): void {
  const line = ({ head, plain }: ReturnType<typeof formatOf<DeadLetterItem>>): string =>
    `${head.toLowerCase()}\t${escapeControls(String(plain(letter)))}\n`
  const fields = columns.map(formatOf).map(line)
  const more = properties ? `properties\t${escapeControls(JSON.stringify(properties))}\n` : ''
  io.stdout.write(`${fields.join('')}${more}payload (${encoding})\n${escapeControlsInLines(payload)}\n`)
}

async function replay(
  client: AdminClient,
  id: number,
  flags: AdminFlags & { readonly toClient?: string },
  io: Io,
): Promise<void> {
  const letter = await client.call(api.deadLetters.show, { id, node: flags.node })
  const to =
    letter.isOfSource && flags.toClient === undefined
      ? await addToDestination(client, letter)
      : await addToSession(client, letter, flags.toClient)
  await client.call(api.deadLetters.delete, { id, node: flags.node })
  note(io, `message ${id} was sent to ${escapeControls(to)}`)
}

function messageOf({ topic, qos, payload, encoding, properties }: FullLetter) {
  return { topic: topic!, qos: qos as QoS, payload: payload!, encoding, properties }
}

/** @returns the address of the queue or stream */
async function addToDestination(client: AdminClient, letter: FullLetter): Promise<string> {
  const { filter: address } = parseFilter(letter.client!)
  const [kind, name] = address.slice(1).split('/') as [DestinationKind, string]
  await client.call(api[`${kind}s`].add, { ...messageOf(letter), name })
  return address
}

/** @returns the client id */
async function addToSession(client: AdminClient, letter: FullLetter, to = letter.client ?? ''): Promise<string> {
  const { id, tenant } = letter
  const body = { id: to, tenant, messages: [messageOf(letter)] }
  const { refused, stopped } = await client.call(api.sessionQueue.add, body)
  const problem = refused[0] ?? stopped
  if (problem)
    throw new CliError(
      Exit.refused,
      `message ${id} was not sent to ${escapeControls(to)}: ${escapeControls(problem.reason)}`,
    )
  return to
}
