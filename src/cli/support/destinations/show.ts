import { type Command, Option } from 'commander'
import { declarationText } from '../../../admin/api/declaration-text.ts'
import { api } from '../../../admin/api/index.ts'
import type { DestinationKind } from '../../../admin/api/destination-settings.ts'
import type {
  SourceDetails,
  DestinationItem,
  EarlierPart,
  PartitionSummary,
  SourceSummary,
} from '../../../admin/api/destinations.ts'
import type { MessageFilters } from '../../../admin/api/search.ts'
import { searchFiltersOf, searchFlags } from '../admin/search.ts'
import { topicFilter } from '../flags.ts'
import { parseMoment, timeRule } from './position.ts'
import { adminCommand, callAdmin } from '../admin/client.ts'
import { listFlags, type ListFlags, showList } from '../admin/list.ts'
import {
  type Column,
  isForScreen,
  jsonLines,
  nodeText,
  numbers,
  rowsText,
  shortened,
  pairColumns,
  type ShowFlags,
} from '../output.ts'
import { type Io, note } from '../io.ts'
import { lettersColumn, noteUncounted } from '../letters.ts'
import { bytesText, plural } from '../text.ts'
import { exampleNames, partFlag, partitionFlag, type PartitionFlags, partOf, destinationCommand } from './command.ts'

const countColumns: readonly Column<Partial<Pick<SourceSummary, 'messages' | 'bytes' | 'inFlight' | 'consumers'>>>[] = [
  numbers('MESSAGES', ({ messages }) => messages),
  numbers('BYTES', ({ bytes }) => bytes, bytesText),
  numbers('INFLIGHT', ({ inFlight }) => inFlight),
  numbers('CONSUMERS', ({ consumers }) => consumers),
]

const columns: readonly Column<SourceSummary>[] = [
  'name',
  shortened(
    'FILTER',
    ({ filter, filters, bindingCount }) =>
      [filters ? JSON.stringify(filters) : filter, bindingCount && plural(bindingCount, 'binding')]
        .filter(Boolean)
        .join(' and ') || undefined,
  ),
  ...countColumns,
  'state',
  'origin',
  { head: 'NODE', plain: ({ node }) => node, shown: (row) => nodeText(row.node) + partitionsText(row) },
  lettersColumn,
]

// The AMQP columns are only for the screen, because a program that reads the output needs the same columns on each page.
const amqpColumn = shortened<SourceSummary>('AMQP', ({ amqp, hasOneCopy }) => amqp && declarationText(amqp, hasOneCopy))

const bindingColumns: readonly Column<NonNullable<SourceDetails['bindings']>[number]>[] = [
  shortened('EXCHANGE', ({ exchange }) => exchange),
  shortened('KEY', ({ routingKey }) => routingKey),
  shortened('ARGUMENTS', (binding) => tableText(binding.arguments)),
]

type PartitionRow = Partial<Omit<PartitionSummary, 'node'>> & { node?: string | undefined }

const partitionColumns: readonly Column<PartitionRow>[] = [
  'partition',
  'node',
  ...countColumns,
  numbers('LAG', ({ lag }) => lag),
  { head: 'STATE', plain: ({ state = 'unavailable' }) => state },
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

const amqpProperties = shortened<DestinationItem>('AMQP', ({ amqp }) => tableText(amqp?.properties))

export function listCommand(kind: DestinationKind, io: Io): Command {
  return listFlags(adminCommand('ls', `list the ${kind}s on all nodes`))
    .addHelpText('after', `\nExample:\n  godwit ${kind}s ls`)
    .option('--partitions', 'print one line per partition, with its node and lag')
    .action((flags: ListFlags & { readonly partitions?: true }) => {
      let withOneCopy = 0
      const text = (all: readonly SourceSummary[], how: ShowFlags): string => {
        withOneCopy += all.filter(({ hasOneCopy }) => hasOneCopy).length
        const showsAmqp = isForScreen(how, io) && all.some(({ amqp }) => amqp)
        if (!flags.partitions) return rowsText(all, showsAmqp ? [...columns, amqpColumn] : columns, how, io)
        const rows = all.flatMap((one) =>
          partitionRows(one, flags.node === undefined).map((row) => ({ name: one.name, ...row })),
        )
        return rowsText<PartitionRow & { name: string }>(rows, ['name', ...partitionColumns], how, io)
      }
      return showList(api[`${kind}s`].list, {}, text, flags, io, (rows) => {
        noteUncounted(rows, io)
        if (withOneCopy > 0)
          note(io, `without a replica, there is only one copy of ${plural(withOneCopy, 'quorum queue')}`)
      })
    })
}

export function showCommand(kind: DestinationKind, io: Io): Command {
  return partFlag(
    partitionFlag(
      destinationCommand(kind, 'show', `print a ${kind} with its settings and consumers`, exampleNames[kind]),
    ),
  )
    .option('--json', 'print JSON')
    .action(async (name: string, flags: PartitionFlags) => {
      const details = await callAdmin(flags, io, api[`${kind}s`].show, { name, ...partOf(flags) })
      if (flags.json) return void io.stdout.write(jsonLines([details]))
      io.stdout.write(detailsText(details, io))
      for (const part of details.earlierParts ?? []) note(io, `not included: ${earlierPartText(part)}`)
      if (isForScreen(flags, io))
        note(io, `the acknowledged and redelivered counts restart when the ${kind} moves or its node restarts`)
    })
}

interface PeekMessageFlags extends ListFlags, PartitionFlags, MessageFilters {
  readonly topic?: string
  readonly since?: string
  readonly until?: string
  readonly newest?: true
  readonly payload?: true
  readonly from?: string
  readonly last?: number
}

export function peekCommand(kind: DestinationKind, io: Io): Command {
  const examples = [
    '--payload --limit 10',
    '--topic meters/7 --newest --limit 5',
    "--where 'payload.order == 17' --since 2h",
  ].map((flags) => `${exampleNames[kind]} ${flags}`)
  const command = destinationCommand(kind, 'peek', 'list or search messages without consuming them', ...examples)
  return searchFlags(listFlags(partitionFlag(command)))
    .option('-t, --topic <filter>', 'only messages that match this topic filter', topicFilter)
    .option('--since <time>', `only messages since this time: ${timeRule}`, parseMoment)
    .option('--until <time>', 'only messages from before this time', parseMoment)
    .addOption(new Option('--newest', 'newest first').conflicts(['from', 'last']))
    .option('--payload', 'also show the payloads')
    .action((name: string, flags: PeekMessageFlags) => {
      const { payload, from, last, newest, limit = last } = flags
      const filters = { ...searchFiltersOf(flags), filter: flags.topic, since: flags.since, until: flags.until }
      const shown = [...messageColumns, ...(kind === 'queue' ? deliveryColumns : [])]
      if (payload) shown.push(shortened('PAYLOAD', (item) => item.payload))
      const query = { name, payload, partition: flags.partition, ...filters }
      const text = (items: readonly DestinationItem[], how: ShowFlags): string => {
        const first = items[0]?.partition === undefined ? [] : ['partition' as const]
        const ofAmqp = isForScreen(how, io) && items.some(({ amqp }) => amqp?.properties) ? [amqpProperties] : []
        return rowsText(items, [...first, ...shown, ...ofAmqp], how, io)
      }
      const route = api[`${kind}s`].peek
      // Only a search from the end can tell where the last matches begin.
      if (last !== undefined && Object.values(filters).some((value) => value !== undefined))
        return showList(route, { ...query, newest: true }, text, { ...flags, reversed: last }, io)
      const order = { newest, ...(kind === 'stream' && { from, last }) }
      return showList(route, { ...query, ...order }, text, { ...flags, ...(limit !== undefined && { limit }) }, io)
    })
}

function partitionsText({ partitions, partitionCount, earlierParts = [] }: SourceSummary): string {
  if (partitions === undefined) return ''
  const count = `${partitions.length === partitionCount ? '' : `${partitions.length} of `}${partitionCount} partitions`
  return earlierParts.length === 0
    ? ` (${count})`
    : ` (${count}, without ${plural(earlierParts.length, 'earlier part')})`
}

/** @param isOfAllNodes then a partition without an answer is unavailable */
function partitionRows(summary: SourceSummary, isOfAllNodes: boolean): PartitionRow[] {
  const { partitions, partitionCount = 1, earlierParts = [] } = summary
  if (partitions === undefined) return [{ ...summary, partition: 0 }]
  const answered = new Set(partitions.map(({ partition }) => partition))
  const unavailable = [...Array(partitionCount).keys()].filter((partition) => isOfAllNodes && !answered.has(partition))
  return [
    ...partitions,
    ...unavailable.map((partition) => ({ partition })),
    ...earlierParts.map(({ partition = 0, node, messages = 0 }): PartitionRow => ({
      partition,
      node,
      messages,
      state: 'moved',
    })),
  ]
}

function earlierPartText({ partition, node, messages }: EarlierPart): string {
  const part = `an earlier part${partition === undefined ? '' : ` of partition ${partition}`} on node ${node}`
  return messages === undefined ? `${part}, which is not responding` : `${plural(messages, 'message')} in ${part}`
}

function tableText(table: object = {}): string | undefined {
  return Object.keys(table).length === 0 ? undefined : JSON.stringify(table)
}

function detailsText(
  { amqp, hasOneCopy, bindings, settings, clients, partitions, unavailable = [], ...stats }: SourceDetails,
  io: Io,
): string {
  const shown = Object.entries({
    ...stats,
    ...(amqp && { amqp: declarationText(amqp, hasOneCopy), arguments: tableText(amqp.arguments) }),
    ...(amqp?.policy && { policy: tableText(amqp.policy) }),
  }).filter(([name]) => !['schemaVersion', 'filter', 'filters', 'partitionCount', 'earlierParts'].includes(name))
  const given = Object.entries({
    ...settings,
    ackSeconds: settings.ackSeconds ?? 'none',
    maxDeliveries: settings.maxDeliveries ?? 'none',
  }).flatMap(([name, value]) =>
    [value].flat().map((one): [string, unknown] => [name, typeof one === 'object' ? JSON.stringify(one) : one]),
  )
  const parts = [shown, given].map((rows) => rowsText(rows, pairColumns(), { headers: false }, io))
  if (partitions)
    parts.push(rowsText<PartitionRow>([...partitions, ...unavailable], partitionColumns, { headers: true }, io))
  if (bindings) parts.push(rowsText(bindings, bindingColumns, { headers: true }, io))
  if (clients.length > 0) parts.push(rowsText(clients, consumerColumns, { headers: true }, io))
  return parts.join('\n')
}
