import { setTimeout } from 'node:timers/promises'
import type { Command } from 'commander'
import { api, type InputOf } from '../../../admin/api/index.ts'
import { withColumns } from '../../../admin/api/new-fields.ts'
import type { StoredOutput } from '../../../admin/api/stored-outputs.ts'
import { AdminClient, adminCommand, type AdminFlags, callAdmin } from '../../support/admin/client.ts'
import { confirm } from '../../support/confirm.ts'
import { CliError, Exit, type Io, note, usageError, warn } from '../../support/io.ts'
import { printJson, printRows, showFlags, type ShowFlags } from '../../support/output.ts'
import { escapeControls } from '../../support/text.ts'
import { outputCommand } from './command.ts'
import { chooseNewFields } from './new-fields.ts'

/** A change waits for all nodes several times. */
export const changeLimitMs = 60_000
const sampleSeconds = 5

interface SaveFlags extends AdminFlags {
  readonly resume?: true
  readonly createTable?: true
  readonly addColumn?: readonly string[]
}

const fileHelp = 'the definition as YAML or JSON, or - for stdin'

export function addCommand(io: Io): Command {
  return saveCommand('add', 'create a stored output on all nodes')
    .argument('<file>', fileHelp)
    .option('--resume', 'also send the messages left by a removed output with this name')
    .action((name: string, file: string, flags: SaveFlags) => saveFile('add', name, file, flags, io))
}

export function updateCommand(io: Io): Command {
  const collect = (field: string, earlier: readonly string[] = []): string[] => [...earlier, field]
  return saveCommand(
    'update',
    'replace the definition of a stored output, or add a column',
    'readings --add-column co2',
  )
    .argument('[file]', fileHelp)
    .option('--add-column <field>', 'instead of a file: store a new field that outputs show lists; repeatable', collect)
    .option('--yes', 'do not ask before --add-column changes the table')
    .action((name: string, file: string | undefined, flags: SaveFlags) => {
      if (file !== undefined && !flags.addColumn) return saveFile('update', name, file, flags, io)
      if (file === undefined && flags.addColumn) return addColumns(name, flags.addColumn, flags, io)
      throw usageError('specify either a file with the definition, or --add-column')
    })
}

export function definitionCommand(io: Io): Command {
  return outputCommand(
    'definition',
    'print the definition of a stored output as JSON',
    'readings > readings.json',
  ).action(async (name: string, flags: AdminFlags) =>
    printJson(io, (await callAdmin(flags, io, api.storedOutputs.show, { name, node: flags.node })).definition),
  )
}

export function connectorsCommand(io: Io): Command {
  return showFlags(adminCommand('connectors', 'list the targets that stored outputs can use'))
    .addHelpText('after', '\nExample:\n  godwit outputs connectors')
    .action(async (flags: AdminFlags & ShowFlags) => {
      const { items } = await callAdmin(flags, io, api.storedOutputs.connectors, {})
      printRows(items, ['name', 'kind', 'to'], flags, io)
    })
}

function saveCommand(verb: 'add' | 'update', description: string, ...examples: string[]): Command {
  return outputCommand(verb, description, 'readings readings.yaml', ...examples)
    .option('--create-table', 'create its table in PostgreSQL if it is missing, or add missing columns')
    .option('--dry-run', 'check the definition, and change nothing')
}

async function saveFile(verb: 'add' | 'update', name: string, file: string, flags: SaveFlags, io: Io): Promise<void> {
  const definition = await (await import('./definition-file.ts')).readDefinition(file, io)
  const client = await AdminClient.of(flags, io.env)
  const draft = { name, definition, node: flags.node }
  const { create, update } = api.storedOutputs
  const save = (dryRun: boolean): Promise<StoredOutput> =>
    verb === 'add'
      ? client.call(create, { ...draft, dryRun, resume: flags.resume }, changeLimitMs)
      : client.call(update, { ...draft, dryRun }, changeLimitMs)
  if (flags.createTable) {
    await save(true)
    await setUpTable(client, draft, flags, io, (statement) => note(io, `running: ${statement}`))
  }
  const { warnings = [] } = await save(flags.dryRun === true)
  for (const warning of warnings) warn(io, warning)
  note(io, `output ${name} ${flags.dryRun ? 'would be' : 'was'} ${verb === 'add' ? 'created' : 'changed'}`)
}

async function addColumns(name: string, wanted: readonly string[], flags: SaveFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const fields = await chooseNewFields(client, name, wanted)
  const { show, update } = api.storedOutputs
  const { definition: former, revision } = await client.call(show, { name })
  const draft = { name, definition: withColumns(former, fields), node: flags.node }
  await client.call(update, { ...draft, revision, dryRun: true }, changeLimitMs)
  const types = Object.fromEntries(fields.map(({ column, type }) => [column, type]))
  await setUpTable(client, { ...draft, types }, flags, io, async (statement) => {
    await confirm(io, `Run ${statement}?`, flags.yes)
    if (flags.yes) note(io, `running: ${statement}`)
  })
  if (!flags.dryRun) await client.call(update, { ...draft, revision }, changeLimitMs)
  const stores = flags.dryRun ? 'would store' : 'now stores'
  for (const { field, column } of fields) note(io, `output ${name} ${stores} ${field} in the column ${column}`)
}

/** Creates the table, or adds the columns that it lacks. @param announce gets the statement before it is run */
async function setUpTable(
  client: AdminClient,
  request: InputOf<typeof api.storedOutputs.checkTable>,
  { dryRun }: SaveFlags,
  io: Io,
  announce: (statement: string) => Promise<void> | void,
): Promise<void> {
  const { checkTable, createTable } = api.storedOutputs
  let report = await client.call(checkTable, request)
  // Nodes keep the latest payloads only after the first request.
  if (report.untyped?.length)
    note(io, `waiting up to ${sampleSeconds} s for messages that show the types of the columns`)
  for (let waited = 0; report.untyped?.length && waited < sampleSeconds; waited++) {
    await setTimeout(1000)
    report = await client.call(checkTable, request)
  }
  if (report.untyped?.length) warn(io, `no message shows the type of ${report.untyped.join(', ')}, so it is jsonb`)
  const { statement } = report
  if (statement !== undefined) {
    if (dryRun) return note(io, `would run: ${statement}`)
    await announce(statement)
    // A message that arrives now must not change the types that were shown.
    const shown = { ...request, types: { ...report.types, ...request.types } }
    report = await client.call(createTable, { ...shown, addColumns: true })
  }
  if (report.problem !== undefined) throw new CliError(Exit.refused, escapeControls(report.problem))
}
