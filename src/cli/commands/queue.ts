import type { Command } from 'commander'
import { api, pagesOf } from '../../admin/api/index.ts'
import type { Purged, QueueItem, QueueSearch } from '../../admin/api/queue.ts'
import type { SessionName } from '../../admin/api/sessions.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { confirm } from '../support/confirm.ts'
import { commandGroup, duration, integer, topicFilter, topicName } from '../support/flags.ts'
import { note, silenced, usageError, type Io } from '../support/io.ts'
import { exportMessages } from '../support/messages/export.ts'
import {
  importFlags,
  type ImportFlags,
  importLines,
  importMessages,
  type ImportTarget,
} from '../support/messages/import.ts'
import { withTemporaryFile } from '../support/messages/source.ts'
import { type Column, numbers, printRows, shortened, type ShowFlags, showFlags } from '../support/output.ts'
import { bytesText, durationText, plural } from '../support/text.ts'

/** `godwit sessions queue`: shows and changes the messages that wait for a client. */
export function queueCommand(io: Io): Command {
  return commandGroup('queue', 'show, export, import, replay and delete the messages queued for a client')
    .addHelpText(
      'after',
      "\nThese commands work on one client's session queue. For named queues ($queue/NAME), see godwit queues.",
    )
    .addCommand(peekCommand(io))
    .addCommand(exportCommand(io))
    .addCommand(importCommand(io))
    .addCommand(replayCommand(io))
    .addCommand(purgeCommand(io))
}

/** Flags that name a session and select messages of its queue. */
interface QueueFlags extends AdminFlags {
  readonly user?: string
  readonly topic?: string
  readonly olderThan?: number
}

function sessionCommand(name: string, description: string): Command {
  return adminCommand(name, description)
    .argument('<client>', 'client ID')
    .option('--tenant <name>', "the client's tenant")
    .option('--user <name>', 'user name, if client IDs are scoped per user')
}

function selectionFlags(command: Command): Command {
  return command
    .option('-t, --topic <filter>', 'only messages that match this topic filter', topicFilter)
    .option('--older-than <time>', 'only messages stored at least this long ago, such as 12h', duration())
}

function nameOf(id: string, { tenant, user }: QueueFlags): SessionName {
  return { id, tenant, user }
}

function searchOf(id: string, flags: QueueFlags): SessionName & Omit<QueueSearch, 'from'> {
  return { ...nameOf(id, flags), filter: flags.topic, olderSeconds: flags.olderThan }
}

const peekHelp = `
States: "queued" has not been sent yet, "sent" is awaiting PUBACK or PUBREC, "released" is awaiting PUBCOMP.`

interface PeekFlags extends QueueFlags, ShowFlags {
  readonly limit: number
  readonly payload?: true
}

/** `godwit sessions queue peek`. */
function peekCommand(io: Io): Command {
  const command = selectionFlags(sessionCommand('peek', 'list queued and in-flight messages, oldest first'))
    .option('--limit <count>', 'most messages', integer(1, 1e9), 100)
    .option('--payload', 'also show the payloads')
  return showFlags(command)
    .addHelpText('after', peekHelp)
    .action((id: string, flags: PeekFlags) => peek(id, flags, io))
}

async function peek(id: string, flags: PeekFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const { limit, payload = false } = flags
  const items: QueueItem[] = []
  let from: number | undefined
  do {
    const range = { from, payload, limit: Math.min(limit - items.length, 1000) }
    const page = await client.call(api.sessionQueue.show, { ...searchOf(id, flags), ...range })
    items.push(...page.items)
    from = page.next
  } while (from !== undefined && items.length < limit)
  const shown = payload ? [...columns, payloadColumn] : columns
  printRows(items, shown, flags, io)
  if (from !== undefined && io.stderr.isTTY) note(io, 'there are more messages; increase --limit to see them')
}

const columns: readonly Column<QueueItem>[] = [
  numbers('POSITION', ({ position }) => position, String),
  'state',
  shortened('TOPIC', ({ topic }) => topic),
  'qos',
  numbers('BYTES', ({ bytes }) => bytes, bytesText),
  numbers('AGE', ({ ageSeconds }) => ageSeconds, durationText),
  { head: 'EXPIRES', plain: ({ expiresAt }) => expiresAt ?? '-' },
]

const payloadColumn: Column<QueueItem> = shortened('PAYLOAD', ({ payload }) => payload)

const exportHelp = `
The messages stay in the queue. Each one is a line of JSON; binary payloads are base64-encoded.`

const importHelp = `
The file contains one message per line, as written by "godwit sessions queue export", "godwit sub --json" or
"mosquitto_sub -F %j". The file is validated first: if any line is invalid, nothing is imported.`

const replayHelp = `
The messages are read from the client's queue, where they remain, or from a file.`

/** `godwit sessions queue export`. */
function exportCommand(io: Io): Command {
  return selectionFlags(sessionCommand('export', 'export queued and in-flight messages as NDJSON'))
    .option('-o, --output <file>', 'write to this file (default: stdout)')
    .addHelpText('after', exportHelp)
    .action(async (id: string, flags: QueueFlags & { readonly output?: string }) => {
      const client = await AdminClient.of(flags, io.env)
      await exportQueue(client, id, flags, { file: flags.output }, io)
    })
}

/** `godwit sessions queue import`. */
function importCommand(io: Io): Command {
  return importFlags(sessionCommand('import', 'import messages from a file into a session queue'))
    .argument('<file>', 'file with one message per line; - for stdin')
    .addHelpText('after', importHelp)
    .action(async (id: string, file: string, flags: QueueFlags & ImportFlags) => {
      const client = await AdminClient.of(flags, io.env)
      await importMessages(file, sessionTarget(client, nameOf(id, flags)), flags, io)
    })
}

interface ReplayFlags extends QueueFlags, ImportFlags {
  readonly from?: string
  readonly toTopic?: string
  readonly toClient?: string
}

/** `godwit sessions queue replay`. */
function replayCommand(io: Io): Command {
  const command = selectionFlags(sessionCommand('replay', 'resend queued or exported messages'))
  return importFlags(command)
    .option('--from <file>', 'replay messages from this file instead of the queue; - for stdin')
    .option('--to-topic <topic>', 'publish them to this topic', topicName)
    .option('--to-client <client>', "add them to this client's queue (default with --from: the named client)")
    .addHelpText('after', replayHelp)
    .action((id: string, flags: ReplayFlags) => replay(id, flags, io))
}

async function replay(id: string, flags: ReplayFlags, io: Io): Promise<void> {
  const { from, toTopic, toClient, topic, olderThan } = flags
  if (toTopic !== undefined && toClient !== undefined) throw usageError('specify --to-topic or --to-client, not both')
  if (from !== undefined && (topic ?? olderThan) !== undefined)
    throw usageError('--topic and --older-than apply only to queued messages, not to a file')
  if ((from ?? toTopic ?? toClient) === undefined)
    throw usageError('specify a destination: --to-topic TOPIC or --to-client CLIENT')
  const client = await AdminClient.of(flags, io.env)
  const target =
    toTopic === undefined
      ? sessionTarget(client, nameOf(toClient ?? id, flags))
      : topicTarget(client, toTopic, flags.tenant)
  if (from !== undefined) return importMessages(from, target, flags, io)
  // A copy, as the destination may be a topic to which the client has subscribed.
  await withTemporaryFile(`the queue of ${id}`, io, async (file, path) => {
    await exportQueue(client, id, flags, { file: path, quiet: true }, io)
    await importLines(file, target, flags, io)
  })
}

/** With `quiet` it prints neither the progress nor the number of messages. */
async function exportQueue(
  client: AdminClient,
  id: string,
  flags: QueueFlags,
  { file, quiet }: { readonly file: string | undefined; readonly quiet?: true },
  io: Io,
): Promise<void> {
  let missing = 0
  await exportMessages(file, quiet ? silenced(io) : io, async (from?: number) => {
    const page = await client.call(api.sessionQueue.show, { ...searchOf(id, flags), from, limit: 1000, payload: true })
    // A released QoS 2 message has already reached the client.
    const due = page.items.filter(({ state }) => state !== 'released')
    const items = due.filter(({ payload }) => payload !== undefined)
    missing += due.length - items.length
    return { ...page, items }
  })
  if (missing > 0) note(io, `${plural(missing, 'message')} skipped: corrupt, or not kept after sending`)
}

function sessionTarget(client: AdminClient, name: SessionName): ImportTarget {
  return {
    // The topic belongs to the tenant of the session.
    convert: ({ tenant: _, ...message }) => message,
    send: (messages, options) => client.call(api.sessionQueue.add, { ...name, messages, ...options }, Infinity),
  }
}

function topicTarget(client: AdminClient, topic: string, tenant: string | undefined): ImportTarget {
  return {
    convert: ({ subscriptionIds: _, ...message }) => ({ ...message, topic, retain: false, tenant }),
    send: (messages, options) => client.call(api.messages.publish, { messages, ...options }, Infinity),
  }
}

const purgeHelp = `
In-flight messages are kept, because the client may have received them. If the client is offline, --inflight also deletes
in-flight QoS 1 messages. A QoS 2 message that has been sent is always completed.`

interface PurgeFlags extends QueueFlags {
  readonly all?: true
  readonly inflight?: true
}

/** `godwit sessions queue purge`. */
function purgeCommand(io: Io): Command {
  return selectionFlags(sessionCommand('purge', 'delete queued messages'))
    .option('--all', 'all messages')
    .option('--inflight', 'also delete in-flight QoS 1 messages if the client is offline')
    .option('--dry-run', 'only count the messages')
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', purgeHelp)
    .action((id: string, flags: PurgeFlags) => purge(id, flags, io))
}

async function purge(id: string, flags: PurgeFlags, io: Io): Promise<void> {
  const isSelected = flags.topic !== undefined || flags.olderThan !== undefined
  if (isSelected === (flags.all === true))
    throw usageError('select messages with --topic or --older-than, or use --all')
  const client = await AdminClient.of(flags, io.env)
  const run = async (dryRun: boolean): Promise<Purged> => {
    const request = { ...searchOf(id, flags), inflight: flags.inflight, dryRun }
    const total = { purged: 0, inflight: 0 }
    for await (const answer of pagesOf((from?: number) => client.call(api.sessionQueue.purge, { ...request, from }))) {
      total.purged += answer.purged
      total.inflight += answer.inflight
    }
    return total
  }
  const found = flags.yes && !flags.dryRun ? undefined : await run(true)
  if (flags.dryRun) return report(found!, 'would be', io)
  if (found && found.purged > 0) await confirm(io, `Delete ${plural(found.purged, 'message')} for ${id}?`)
  const purged = found?.purged === 0 ? found : await run(false)
  report(purged, purged.purged === 1 ? 'was' : 'were', io)
}

function report({ purged, inflight }: Purged, verb: string, io: Io): void {
  note(io, `${plural(purged, 'message')} ${verb} deleted`)
  if (inflight > 0)
    note(io, `${plural(inflight, 'message')} in flight ${verb === 'would be' ? 'would stay' : 'stayed'}`)
}
