import type { Command } from 'commander'
import { api, type ApiRoute } from '../../../admin/api/index.ts'
import type { ListPage, SearchReport } from '../../../admin/api/pages.ts'
import { integer } from '../flags.ts'
import { CliError, Exit, note, usageError, whenClosed, type Io } from '../io.ts'
import { type Column, csvOption, isForScreen, jsonLines, rowsText, type ShowFlags } from '../output.ts'
import { Progress } from '../progress.ts'
import { countText, escapeControls } from '../text.ts'
import { AdminClient, type AdminFlags } from './client.ts'
import { untestedNotes } from './search.ts'

/** Flags of commands that show a list. */
export interface ListFlags extends AdminFlags, ShowFlags {
  readonly limit?: number
  /** Reads so many items, and prints them in reverse order. */
  readonly reversed?: number
}

/** For a list whose lines or columns depend on its items. */
type ListText<Row> = (items: readonly Row[], flags: ShowFlags) => string

/** Most items that the API returns at once. */
const pageItems = 1000
const shownOnTerminal = 100

export function listFlags(command: Command): Command {
  return command
    .option(
      '--limit <count>',
      `maximum number of lines (default: ${shownOnTerminal} on a terminal, otherwise all)`,
      integer(1, 1e9),
    )
    .option('--node <name>', 'only this cluster node')
    .option('--json', 'print each item as a line of JSON')
    .addOption(csvOption())
    .option('--no-headers', 'print no column names')
}

/**
 * Prints a list of the admin API page by page, so that the first lines appear at once.
 * @param query filters and order; undefined values are left out
 * @param afterTable gets the rows of a table for the screen
 */
export async function showList<Input extends object, Row extends object>(
  route: ApiRoute<
    Input,
    Omit<ListPage<Row>, 'total'> & { readonly total?: number; readonly incomplete?: readonly string[] | undefined }
  >,
  query: NoInfer<Input>,
  columns: readonly Column<NoInfer<Row>>[] | ListText<NoInfer<Row>>,
  flags: ListFlags,
  io: Io,
  afterTable?: (rows: readonly NoInfer<Row>[]) => void,
): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const textOf: ListText<Row> =
    typeof columns === 'function' ? columns : (rows, how) => rowsText(rows, columns, how, io)
  const isTable = isForScreen(flags, io)
  const linesOf: ListText<Row> = (rows, how) => (flags.json ? jsonLines(rows) : textOf(rows, how))
  // The columns of a table depend on all of its rows.
  const printsAtEnd = isTable || flags.reversed !== undefined
  const tableRows: Row[] = []
  const searches: SearchReport[] = []
  using progress = new Progress(io)
  const limit = flags.reversed ?? flags.limit ?? (isTable ? shownOnTerminal : Infinity)
  const closed = whenClosed(io.stdout)
  const missing = new Set<string>()
  let shown = 0
  let cursor: string | undefined
  let total = 0
  let isPartial = false
  let incomplete: readonly string[] = []
  do {
    const remaining = searches.at(-1)?.remaining
    if (remaining)
      progress.show(() => `searching: ${countText(shown)} found, about ${countText(remaining)} left to read`)
    const pageQuery = { ...query, node: flags.node, limit: Math.min(limit - shown, pageItems), cursor }
    const page = await client.call(route, pageQuery)
    if (!printsAtEnd && page.items.length > 0) progress.end()
    if (flags.node !== undefined && page.unreachable?.includes(flags.node)) throw noAnswer(flags.node)
    const headers = flags.headers && shown === 0 && (page.items.length > 0 || page.next === undefined)
    const lines = (): string => linesOf(page.items, { ...flags, headers })
    if (printsAtEnd) tableRows.push(...page.items)
    else if (!io.stdout.write(lines()) && (await Promise.race([closed, drained(io)]))) return
    for (const node of page.unreachable ?? []) missing.add(node)
    shown += page.items.length
    total = Math.max(total, page.total ?? 0)
    if (cursor === undefined) isPartial = page.isPartial === true
    incomplete = page.incomplete ?? []
    if (page.search) searches.push(page.search)
    cursor = page.next
  } while (cursor !== undefined && shown < limit)
  progress.end()
  if (printsAtEnd)
    io.stdout.write(linesOf(flags.reversed ? tableRows.toReversed().slice(0, flags.limit) : tableRows, flags))
  const offersMore = cursor !== undefined && io.stdout.isTTY && flags.reversed === undefined
  if (isPartial && offersMore) note(io, `showing the first ${countText(shown)}; increase --limit to see more`)
  else if (shown < total && offersMore)
    note(io, `${countText(shown)} of ${countText(total)}; increase --limit to see more`)
  for (const node of missing) note(io, `node ${node} did not respond: its items are missing`)
  for (const sentence of [...incomplete, ...untestedNotes(searches)]) note(io, sentence)
  afterTable?.(tableRows)
}

/** The only node that was asked did not answer. */
export function noAnswer(node: string): CliError {
  return new CliError(Exit.failure, `node ${escapeControls(node)} did not respond`)
}

function drained({ stdout }: Io): Promise<void> {
  return new Promise((resolve) => stdout.once('drain', resolve))
}

/**
 * A client for items whose ids belong to one node.
 * @param list command that shows the ids and their nodes
 * @throws CliError when the cluster has several nodes and none is named
 */
export async function clientForItems(flags: AdminFlags, list: string, io: Io): Promise<AdminClient> {
  const client = await AdminClient.of(flags, io.env)
  const { nodes } = await client.call(api.cluster.status, {})
  if (flags.node === undefined && nodes.length > 1)
    throw usageError(`specify --node, because IDs are per node: ${list} shows both the node and the ID`)
  return client
}
