import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import type { AcceptOptions } from '../../api/messages.ts'
import type { SessionName } from '../../api/sessions.ts'
import { AdminClient } from '../admin/client.ts'
import { topicName, usageError } from '../flags.ts'
import { type Io, note, silenced } from '../io.ts'
import { exportMessages } from '../messages/export.ts'
import { importFlags, type ImportFlags, importLines, importMessages, type ImportTarget } from '../messages/import.ts'
import { withTemporaryFile } from '../messages/source.ts'
import { plural } from '../text.ts'
import { nameOf, type QueueFlags, queuePage, searchOf, selectionFlags, sessionCommand } from './session.ts'

const exportHelp = `
The messages stay in the queue. Each one is a line of JSON; a payload that is not text is in base64.

Examples:
  godwit queue export sensor-1 > sensor-1.ndjson
  godwit queue export sensor-1 --topic 'commands/#' --output commands.ndjson`

const importHelp = `
The file has a message in each line, as "godwit queue export", "godwit sub --json" and "mosquitto_sub -F %j" write it.
It is checked first: if a line is not valid, nothing is imported.

Examples:
  godwit queue import sensor-1 sensor-1.ndjson
  godwit queue export sensor-1 --data ./old | godwit queue import sensor-1 - --data ./new`

const replayHelp = `
The messages come from the queue of the client, where they stay, or from a file.

Examples:
  godwit queue replay sensor-1 --to-topic replay/sensor-1
  godwit queue replay sensor-1 --to-client sensor-2
  godwit queue replay sensor-1 --from sensor-1.ndjson`

/** `godwit queue export`. */
export function exportCommand(io: Io): Command {
  return selectionFlags(sessionCommand('export', 'write queued and in-flight messages as NDJSON'))
    .option('-o, --output <file>', 'write to this file (default: stdout)')
    .addHelpText('after', exportHelp)
    .action(async (id: string, flags: QueueFlags & { readonly output?: string }) => {
      const client = await AdminClient.of(flags, io.env)
      await exportQueue(client, id, flags, { file: flags.output }, io)
    })
}

/** `godwit queue import`. */
export function importCommand(io: Io): Command {
  return importFlags(sessionCommand('import', 'add the messages of a file to a queue'))
    .argument('<file>', 'file with a message in each line; - for stdin')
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

/** `godwit queue replay`. */
export function replayCommand(io: Io): Command {
  const command = selectionFlags(sessionCommand('replay', 'send queued or exported messages again'))
  return importFlags(command)
    .option('--from <file>', 'messages of this file, in place of those in the queue; - for stdin')
    .option('--to-topic <topic>', 'publish them to this topic', topicName)
    .option('--to-client <client>', 'add them to the queue of this client (default with --from: the named client)')
    .addHelpText('after', replayHelp)
    .action((id: string, flags: ReplayFlags) => replay(id, flags, io))
}

async function replay(id: string, flags: ReplayFlags, io: Io): Promise<void> {
  const { from, toTopic, toClient, topic, olderThan } = flags
  if (toTopic !== undefined && toClient !== undefined) throw usageError('give --to-topic or --to-client, not both')
  if (from !== undefined && (topic ?? olderThan) !== undefined)
    throw usageError('--topic and --older-than select messages of the queue, not of a file')
  if ((from ?? toTopic ?? toClient) === undefined)
    throw usageError('say where to: --to-topic TOPIC or --to-client CLIENT')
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
    const page = await queuePage(client, nameOf(id, flags), searchOf(flags), { from, limit: 1000, payload: true })
    // A released QoS 2 message has already reached the client.
    const due = page.items.filter(({ state }) => state !== 'released')
    const items = due.filter(({ payload }) => payload !== undefined)
    missing += due.length - items.length
    return { ...page, items }
  })
  if (missing > 0) note(io, `${plural(missing, 'message')} left out: damaged, or not kept after it was sent`)
}

function sessionTarget(client: AdminClient, name: SessionName): ImportTarget {
  return {
    // The topic belongs to the tenant of the session.
    convert: ({ tenant: _, ...message }) => message,
    send: (messages: readonly object[], options: AcceptOptions) =>
      client.call(api.sessionQueue.add, { ...name, messages, ...options }, Infinity),
  }
}

function topicTarget(client: AdminClient, topic: string, tenant: string | undefined): ImportTarget {
  return {
    convert: ({ subscriptionIds: _, ...message }) => ({ ...message, topic, retain: false, tenant }),
    send: (messages: readonly object[], options: AcceptOptions) =>
      client.call(api.messages.publish, { messages, ...options }, Infinity),
  }
}
