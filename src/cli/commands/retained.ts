import { isUtf8 } from 'node:buffer'
import type { Command } from 'commander'
import { api, pagesOf } from '../../admin/api/index.ts'
import type { RetainedItem, RetainedSearch } from '../../admin/api/retained.ts'
import type { QoS } from '../../base/message/topic.ts'
import { AdminClient, adminCommand, callAdmin, type AdminFlags } from '../support/admin/client.ts'
import { listFlags, type ListFlags, showList } from '../support/admin/list.ts'
import { warnOfUnknownTenant } from '../support/admin/unknown-tenant.ts'
import { confirm } from '../support/confirm.ts'
import { commandGroup, duration, integer, qos, topicFilter, topicName } from '../support/flags.ts'
import { wholeInput } from '../support/input.ts'
import { CliError, Exit, note, usageError, type Io } from '../support/io.ts'
import { exportMessages } from '../support/messages/export.ts'
import { importFlags, type ImportFlags, importMessages, type ImportTarget } from '../support/messages/import.ts'
import { type Column, numbers, printJson, shortened } from '../support/output.ts'
import { Progress } from '../support/progress.ts'
import { bytesText, countText, durationText, escapeControls, escapeControlsInLines, plural } from '../support/text.ts'

/** `godwit retained`: shows and changes retained messages. */
export function retainedCommand(io: Io): Command {
  return commandGroup('retained', 'list, set, delete, export and import retained messages')
    .addCommand(listCommand(io))
    .addCommand(getCommand(io))
    .addCommand(setCommand(io))
    .addCommand(removeCommand(io))
    .addCommand(exportCommand(io))
    .addCommand(importCommand(io))
}

/** Flags that select retained messages. */
interface SearchFlags extends AdminFlags {
  readonly olderThan?: number
  readonly newerThan?: number
  readonly largerThan?: number
  readonly smallerThan?: number
}

function searchFlags(command: Command): Command {
  return command
    .option('--tenant <name>', "this tenant's messages, with topics as its clients see them")
    .option('--older-than <time>', 'only messages set at least this long ago, such as 12h or 30d', duration())
    .option('--newer-than <time>', 'only messages set at most this long ago', duration())
    .option('--larger-than <bytes>', 'only messages with a payload larger than this', integer(0, 1e9))
    .option('--smaller-than <bytes>', 'only messages with a payload smaller than this', integer(0, 1e9))
}

/** The search as the admin API takes it. */
function searchOf(filter: string, flags: SearchFlags): RetainedSearch {
  const { tenant, olderThan, newerThan, largerThan, smallerThan } = flags
  return {
    filter,
    tenant,
    olderSeconds: olderThan,
    newerSeconds: newerThan,
    bytesAbove: largerThan,
    bytesBelow: smallerThan,
  }
}

/** `godwit retained ls`. */
function listCommand(io: Io): Command {
  const command = adminCommand('ls', 'list retained messages by topic, without their payloads')
  return listFlags(searchFlags(command.argument('[filter]', 'topic filter', topicFilter, '#'))).action(
    async (filter: string, flags: ListFlags & SearchFlags) => {
      const topics: Column<RetainedItem> = shortened('TOPIC', ({ topic, tenant }) =>
        tenant === flags.tenant ? topic : `$tenant/${tenant}/${topic}`,
      )
      await showList(api.retained.list, searchOf(filter, flags), [topics, ...columns], flags, io)
      await recordTenants(filter, flags, io)
    },
  )
}

/** `#` seems to select everything, but matches no topic of a tenant. */
async function recordTenants(filter: string, flags: SearchFlags, io: Io): Promise<void> {
  if (filter !== '#' || flags.tenant !== undefined) return
  const { total } = await callAdmin(flags, io, api.retained.list, { ...searchOf('$tenant/#', flags), limit: 1 })
  if (total)
    note(io, `not included: ${plural(total, 'message')} belonging to tenants; use --tenant or the filter '$tenant/#'`)
}

const columns: readonly Column<RetainedItem>[] = [
  numbers('BYTES', ({ bytes }) => bytes, bytesText),
  'qos',
  numbers('AGE', ({ ageSeconds }) => ageSeconds, durationText),
  { head: 'EXPIRES', plain: ({ expiresAt }) => expiresAt ?? '-' },
  shortened('CLIENT', ({ client }) => client),
]

/** `godwit retained get`. */
function getCommand(io: Io): Command {
  return adminCommand('get', 'print the payload of a retained message')
    .argument('<topic>', 'topic name')
    .option('--tenant <name>', 'tenant that the topic belongs to')
    .option('--json', 'print the whole message as JSON')
    .action(async (topic: string, flags: AdminFlags) => {
      const message = await callAdmin(flags, io, api.retained.get, { topic, tenant: flags.tenant, payload: true })
      if (flags.json) return printJson(io, message)
      const payload = Buffer.from(message.payload!, message.encoding)
      // A pipe gets exactly the payload, which may be binary.
      io.stdout.write(io.stdout.isTTY ? `${escapeControlsInLines(payload.toString())}\n` : payload)
    })
}

const setHelp = `
The message is also delivered to the topic's current subscribers.`

const removeHelp = `
Current subscribers receive an empty message, just as when a client deletes a retained message.`

interface SetFlags extends AdminFlags {
  readonly qos: QoS
  readonly expiresIn?: number
  readonly contentType?: string
}

/** `godwit retained set`. */
function setCommand(io: Io): Command {
  return adminCommand('set', 'publish a retained message')
    .argument('<topic>', 'topic name', topicName)
    .argument('[payload]', 'payload (default: read from stdin)')
    .option('--tenant <name>', 'tenant that the topic belongs to')
    .option('--qos <qos>', 'QoS: 0, 1 or 2', qos, 0)
    .option('--expires-in <time>', 'expire the message after this time, such as 12h or 30d', duration())
    .option('--content-type <type>', 'content type, such as application/json')
    .addHelpText('after', setHelp)
    .action(async (topic: string, text: string | undefined, flags: SetFlags) => {
      if (text === undefined && io.stdin.isTTY) throw usageError('specify the payload after the topic, or on stdin')
      const payload = text === undefined ? await wholeInput(io.stdin) : Buffer.from(text)
      if (payload.length === 0) throw usageError('an empty payload would delete the message; use godwit retained rm')
      const client = await AdminClient.of(flags, io.env)
      const encoding = isUtf8(payload) ? 'utf8' : 'base64'
      const { tenant, expiresIn, contentType } = flags
      const properties = { contentType, messageExpiryInterval: expiresIn }
      await client.call(api.retained.set, {
        topic,
        tenant,
        payload: payload.toString(encoding),
        encoding,
        qos: flags.qos,
        properties,
      })
      await warnOfUnknownTenant(client, tenant, io)
      note(io, `${topic} was set`)
    })
}

/** `godwit retained rm`. */
function removeCommand(io: Io): Command {
  const command = adminCommand('rm', 'delete the retained messages that match a topic filter')
  return searchFlags(command.argument('<filter>', 'topic filter', topicFilter))
    .option('--dry-run', 'only count the messages')
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', removeHelp)
    .action((filter: string, flags: SearchFlags) => remove(filter, flags, io))
}

async function remove(filter: string, flags: SearchFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const search = searchOf(filter, flags)
  const { total = 0 } = await client.call(api.retained.list, { ...search, limit: 1 })
  if (total === 0) throw new CliError(Exit.notFound, `no retained message matches ${escapeControls(filter)}`)
  if (flags.dryRun) return note(io, `${plural(total, 'retained message')} would be deleted`)
  await confirm(io, `Delete ${plural(total, 'retained message')}?`, flags.yes)
  let deleted = 0
  using progress = new Progress(io)
  for await (const page of pagesOf((cursor?: string) => client.call(api.retained.deleteAll, { ...search, cursor }))) {
    deleted += page.deleted
    progress.show(() => `deleted: ${countText(deleted)} of ${countText(total)}`)
  }
  progress.end()
  note(io, `${plural(deleted, 'retained message')} ${deleted === 1 ? 'was' : 'were'} deleted`)
}

const exportHelp = `
Each message is a line of JSON. Binary payloads are base64-encoded.`

const importHelp = `
The file contains one message per line, as written by "godwit retained export", "godwit sub --json" or
"mosquitto_sub -F %j". The file is validated first: if any line is invalid, nothing is imported.`

/** `godwit retained export`. */
function exportCommand(io: Io): Command {
  const command = adminCommand('export', 'export retained messages as NDJSON')
  return searchFlags(command.argument('[filter]', 'topic filter', topicFilter, '#'))
    .option('-o, --output <file>', 'write to this file (default: stdout)')
    .addHelpText('after', exportHelp)
    .action(async (filter: string, flags: SearchFlags & { readonly output?: string }) => {
      const client = await AdminClient.of(flags, io.env)
      const query = { ...searchOf(filter, flags), limit: 1000, payload: true }
      await exportMessages(flags.output, io, (cursor?: string) => client.call(api.retained.list, { ...query, cursor }))
      await recordTenants(filter, flags, io)
    })
}

/** `godwit retained import`. */
function importCommand(io: Io): Command {
  return importFlags(adminCommand('import', 'publish the messages in a file as retained messages'))
    .argument('<file>', 'file with one message per line; - for stdin')
    .option('--tenant <name>', 'import them for this tenant')
    .addHelpText('after', importHelp)
    .action(async (file: string, flags: AdminFlags & ImportFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const target: ImportTarget = {
        convert: ({ retain, subscriptionIds: _, ...message }) => {
          // The output of `sub` also contains messages that are not retained.
          if (retain === false) return undefined
          if (message['payload'] === '') throw new Error('payload: is empty, which would delete the retained message')
          return { ...message, retain: true, ...(flags.tenant !== undefined && { tenant: flags.tenant }) }
        },
        send: (messages, options) => client.call(api.messages.publish, { messages, ...options }, Infinity),
      }
      await warnOfUnknownTenant(client, flags.tenant, io)
      await importMessages(file, target, flags, io)
    })
}
