import { isUtf8 } from 'node:buffer'
import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import type { QoS } from '../../mqtt/topic.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'
import { confirm } from '../confirm.ts'
import { duration, qos, topicFilter, topicName, usageError } from '../flags.ts'
import { wholeInput } from '../input.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { Progress } from '../progress.ts'
import { countText, plural } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import { type SearchFlags, searchFlags, searchOf } from './search.ts'

const setHelp = `
The message also reaches the clients that have subscribed to the topic.

Examples:
  godwit retained set lamp/1/state on
  godwit retained set lamp/1/state on --expires-in 7d --qos 1
  cat firmware.bin | godwit retained set firmware/latest`

const removeHelp = `
Clients that have subscribed to a topic get an empty message, as when a client deletes it.

Examples:
  godwit retained rm lamp/1/state
  godwit retained rm 'homeassistant/+/old-bridge/#' --dry-run
  godwit retained rm '#' --older-than 365d --yes`

interface SetFlags extends AdminFlags {
  readonly qos: QoS
  readonly expiresIn?: number
  readonly contentType?: string
}

/** `godwit retained set`. */
export function setCommand(io: Io): Command {
  return adminCommand('set', 'publish a retained message')
    .argument('<topic>', 'topic name', topicName)
    .argument('[payload]', 'payload (default: read from stdin)')
    .option('--tenant <name>', 'topic of this tenant')
    .option('--qos <qos>', 'QoS: 0, 1 or 2', qos, 0)
    .option('--expires-in <time>', 'delete it after this time, such as 12h or 30d', duration())
    .option('--content-type <type>', 'content type, such as application/json')
    .addHelpText('after', setHelp)
    .action(async (topic: string, text: string | undefined, flags: SetFlags) => {
      if (text === undefined && io.stdin.isTTY) throw usageError('give the payload behind the topic, or on stdin')
      const payload = text === undefined ? await wholeInput(io.stdin) : Buffer.from(text)
      if (payload.length === 0) throw usageError('an empty payload would delete the message; use godwit retained rm')
      const client = await AdminClient.of(flags, io.env)
      const encoding = isUtf8(payload) ? 'utf8' : 'base64'
      const { tenant, expiresIn, contentType } = flags
      const properties = {
        ...(contentType !== undefined && { contentType }),
        ...(expiresIn !== undefined && { messageExpiryInterval: expiresIn }),
      }
      await client.call(api.retained.set, {
        topic,
        tenant,
        payload: payload.toString(encoding),
        encoding,
        qos: flags.qos,
        properties,
      })
      note(io, `${escapeControls(topic)} was set`)
    })
}

/** `godwit retained rm`. */
export function removeCommand(io: Io): Command {
  const command = adminCommand('rm', 'delete the retained messages that match a topic filter')
  return searchFlags(command.argument('<filter>', 'topic filter', topicFilter))
    .option('--dry-run', 'only count the messages')
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', removeHelp)
    .action((filter: string, flags: AdminFlags & SearchFlags) => remove(filter, flags, io))
}

async function remove(filter: string, flags: AdminFlags & SearchFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const search = searchOf(filter, flags)
  const { total = 0 } = await client.call(api.retained.list, { ...search, limit: 1 })
  if (total === 0) throw new CliError(Exit.notFound, `no retained message matches ${escapeControls(filter)}`)
  if (flags.dryRun) return note(io, `${plural(total, 'retained message')} would be deleted`)
  await confirm(io, `Delete ${plural(total, 'retained message')}?`, flags.yes)
  const progress = new Progress(io)
  let deleted = 0
  let cursor: string | undefined
  try {
    do {
      const answer = await client.call(api.retained.deleteAll, { ...search, cursor })
      deleted += answer.deleted
      cursor = answer.next
      progress.show(() => `deleted: ${countText(deleted)} of ${countText(total)}`)
    } while (cursor !== undefined)
  } finally {
    progress.end()
  }
  note(io, `${plural(deleted, 'retained message')} ${deleted === 1 ? 'was' : 'were'} deleted`)
}
