import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import type { RetainedItem } from '../../api/retained.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'
import { listFlags, type ListFlags, showList } from '../admin/list.ts'
import { topicFilter } from '../flags.ts'
import { type Column, numbers, printJson, shortened } from '../output.ts'
import type { Io } from '../io.ts'
import { ageText, bytesText } from '../text.ts'
import { escapeControlsInLines } from '../terminal.ts'
import { searchFlags, type SearchFlags, searchOf } from './search.ts'

const listHelp = `
Examples:
  godwit retained ls
  godwit retained ls 'homeassistant/#' --larger-than 10000
  godwit retained ls 'lamp/+/state' --older-than 30d --json`

const getHelp = `
Examples:
  godwit retained get lamp/1/state
  godwit retained get firmware/latest > firmware.bin
  godwit retained get lamp/1/state --json`

/** `godwit retained ls`. */
export function listCommand(io: Io): Command {
  const command = adminCommand('ls', 'list retained messages by topic, without their payloads')
  return listFlags(searchFlags(command.argument('[filter]', 'topic filter', topicFilter, '#')))
    .addHelpText('after', listHelp)
    .action((filter: string, flags: ListFlags & SearchFlags) =>
      showList(api.retained.list, searchOf(filter, flags), columns, flags, io),
    )
}

const columns: readonly Column<RetainedItem>[] = [
  shortened('TOPIC', ({ topic }) => topic),
  numbers('BYTES', ({ bytes }) => bytes, bytesText),
  'qos',
  numbers('AGE', ({ ageSeconds }) => ageSeconds, ageText),
  { head: 'EXPIRES', plain: ({ expiresAt }) => expiresAt ?? '-' },
  shortened('CLIENT', ({ client }) => client),
]

/** `godwit retained get`. */
export function getCommand(io: Io): Command {
  return adminCommand('get', 'print the payload of a retained message')
    .argument('<topic>', 'topic name')
    .option('--tenant <name>', 'topic of this tenant')
    .option('--json', 'print the whole message as JSON')
    .addHelpText('after', getHelp)
    .action(async (topic: string, flags: AdminFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const message = await client.call(api.retained.get, { topic, tenant: flags.tenant, payload: true })
      if (flags.json) return printJson(io, message)
      const payload = Buffer.from(message.payload!, message.encoding)
      // A pipe gets exactly the payload, which may be binary.
      io.stdout.write(io.stdout.isTTY ? `${escapeControlsInLines(payload.toString())}\n` : payload)
    })
}
