import type { Command } from 'commander'
import { api } from '../../../api/index.ts'
import type { DestinationKind } from '../../../api/destination-settings.ts'
import type { SourceDetails, DestinationItem, SourceSummary } from '../../../api/destinations.ts'
import { adminCommand, callAdmin, type AdminFlags } from '../admin/client.ts'
import { listFlags, type ListFlags, showList } from '../admin/list.ts'
import { type Column, jsonLines, numbers, rowsText, shortened, pairColumns } from '../output.ts'
import type { Io } from '../io.ts'
import { bytesText } from '../text.ts'
import { exampleNames, partFlag, destinationCommand } from './command.ts'

const columns: readonly Column<SourceSummary>[] = [
  'name',
  shortened('FILTER', ({ filter }) => filter),
  numbers('MESSAGES', ({ messages }) => messages),
  numbers('BYTES', ({ bytes }) => bytes, bytesText),
  numbers('INFLIGHT', ({ inFlight }) => inFlight),
  numbers('CONSUMERS', ({ consumers }) => consumers),
  'state',
  'origin',
  'node',
]

const consumerColumns: readonly Column<SourceDetails['clients'][number]>[] = [
  shortened('CONSUMER', ({ client }) => client),
  'node',
  shortened('GROUP', ({ group }) => group),
  numbers('INFLIGHT', ({ inFlight }) => inFlight),
  numbers('PREFETCH', ({ prefetch }) => prefetch),
]

const messageColumns: readonly Column<DestinationItem>[] = [
  numbers('OFFSET', ({ offset }) => offset, String),
  { head: 'TIME', plain: ({ at }) => at },
  shortened('TOPIC', ({ topic }) => topic),
  numbers('BYTES', ({ bytes }) => bytes, bytesText),
]

const deliveryColumns: readonly Column<DestinationItem>[] = [
  numbers('PRIORITY', ({ priority = 0 }) => priority),
  numbers('FAILURES', ({ failures = 0 }) => failures),
  shortened('CONSUMER', ({ consumer }) => consumer),
]

export function listCommand(kind: DestinationKind, io: Io): Command {
  return listFlags(adminCommand('ls', `list the ${kind}s of all nodes`))
    .addHelpText('after', `\nExample:\n  godwit ${kind}s ls`)
    .action((flags: ListFlags) => showList(api[`${kind}s`].list, {}, columns, flags, io))
}

export function showCommand(kind: DestinationKind, io: Io): Command {
  return partFlag(
    destinationCommand(kind, 'show', `print a ${kind} with its settings and consumers`, exampleNames[kind]),
  )
    .option('--json', 'print JSON')
    .action(async (name: string, flags: AdminFlags) => {
      const details = await callAdmin(flags, io, api[`${kind}s`].show, { name, node: flags.node })
      io.stdout.write(flags.json ? jsonLines([details]) : detailsText(details, io))
    })
}

interface PeekMessageFlags extends ListFlags {
  readonly payload?: true
  readonly from?: string
  readonly last?: number
}

export function peekCommand(kind: DestinationKind, io: Io): Command {
  const example = `${exampleNames[kind]} --payload --limit 10`
  return listFlags(destinationCommand(kind, 'peek', 'list messages without consuming them', example))
    .option('--payload', 'also show the payloads')
    .action((name: string, flags: PeekMessageFlags) => {
      const { payload, from, last, limit = last } = flags
      const shown = [...messageColumns, ...(kind === 'queue' ? deliveryColumns : [])]
      if (payload) shown.push(shortened('PAYLOAD', (item) => item.payload))
      const query = { name, payload, ...(kind === 'stream' && { from, last }) }
      return showList(api[`${kind}s`].peek, query, shown, { ...flags, ...(limit !== undefined && { limit }) }, io)
    })
}

function detailsText({ settings, clients, ...stats }: SourceDetails, io: Io): string {
  const shown = Object.entries(stats).filter(([name]) => name !== 'schemaVersion' && name !== 'filter')
  const parts = [shown, Object.entries(settings)].map((rows) => rowsText(rows, pairColumns(), { headers: false }, io))
  if (clients.length > 0) parts.push(rowsText(clients, consumerColumns, { headers: true }, io))
  return parts.join('\n')
}
