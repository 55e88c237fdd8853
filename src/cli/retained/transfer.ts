import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'
import { topicFilter } from '../flags.ts'
import type { Io } from '../io.ts'
import { exportMessages } from '../messages/export.ts'
import { importFlags, type ImportFlags, importMessages } from '../messages/import.ts'
import { searchFlags, type SearchFlags, searchOf } from './search.ts'

const exportHelp = `
Each message is a line of JSON. A payload that is not text is in base64.

Examples:
  godwit retained export > retained.ndjson
  godwit retained export 'homeassistant/#' --output homeassistant.ndjson`

const importHelp = `
The file has a message in each line, as "godwit retained export", "godwit sub --json" and "mosquitto_sub -F %j" write
it. It is checked first: if a line is not valid, nothing is imported.

Examples:
  godwit retained import retained.ndjson
  mosquitto_sub -h old-broker -t '#' --retained-only -W 5 -F %j | godwit retained import -`

/** `godwit retained export`. */
export function exportCommand(io: Io): Command {
  const command = adminCommand('export', 'write retained messages as NDJSON')
  return searchFlags(command.argument('[filter]', 'topic filter', topicFilter, '#'))
    .option('-o, --output <file>', 'write to this file (default: stdout)')
    .addHelpText('after', exportHelp)
    .action(async (filter: string, flags: AdminFlags & SearchFlags & { readonly output?: string }) => {
      const client = await AdminClient.of(flags, io.env)
      const query = { ...searchOf(filter, flags), limit: 1000, payload: true }
      await exportMessages(flags.output, io, (cursor?: string) => client.call(api.retained.list, { ...query, cursor }))
    })
}

/** `godwit retained import`. */
export function importCommand(io: Io): Command {
  return importFlags(adminCommand('import', 'publish the messages of a file as retained messages'))
    .argument('<file>', 'file with a message in each line; - for stdin')
    .option('--tenant <name>', 'import them for this tenant')
    .addHelpText('after', importHelp)
    .action(async (file: string, flags: AdminFlags & ImportFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const target = {
        convert: ({
          retain,
          subscriptionIds: _,
          ...message
        }: Readonly<Record<string, unknown>>): object | undefined => {
          // The output of `sub` also contains messages that are not retained.
          if (retain === false) return undefined
          if (message['payload'] === '') throw new Error('payload: it is empty, which would delete the message')
          return { ...message, retain: true, ...(flags.tenant !== undefined && { tenant: flags.tenant }) }
        },
        send: (messages: readonly object[], options: object) =>
          client.call(api.messages.publish, { messages, ...options }, Infinity),
      }
      await importMessages(file, target, flags, io)
    })
}
