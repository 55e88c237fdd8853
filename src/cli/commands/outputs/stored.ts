import type { Command } from 'commander'
import { api } from '../../../api/index.ts'
import type { StoredOutput } from '../../../api/stored-outputs.ts'
import { AdminClient, adminCommand, type AdminFlags, callAdmin } from '../../support/admin/client.ts'
import { CliError, Exit, type Io, note } from '../../support/io.ts'
import { printJson, printRows, showFlags, type ShowFlags } from '../../support/output.ts'
import { escapeControls } from '../../support/terminal.ts'
import { outputCommand } from './command.ts'

/** A change waits for all nodes several times. */
export const changeLimitMs = 60_000

interface SaveFlags extends AdminFlags {
  readonly dryRun?: true
  readonly resume?: true
  readonly createTable?: true
}

export function addCommand(io: Io): Command {
  return saveCommand('add', 'create a stored output on all nodes', io).option(
    '--resume',
    'also send the messages that a removed output of this name has left',
  )
}

export function updateCommand(io: Io): Command {
  return saveCommand('update', 'replace the definition of a stored output', io)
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
  return showFlags(adminCommand('connectors', 'list the destinations that stored outputs can use'))
    .addHelpText('after', '\nExample:\n  godwit outputs connectors')
    .action(async (flags: AdminFlags & ShowFlags) => {
      const { items } = await callAdmin(flags, io, api.storedOutputs.connectors, {})
      printRows(items, ['name', 'kind', 'to'], flags, io)
    })
}

function saveCommand(verb: 'add' | 'update', description: string, io: Io): Command {
  return outputCommand(verb, description, 'readings readings.yaml')
    .argument('<file>', 'the definition as YAML or JSON, or - for stdin')
    .option('--create-table', 'create its table in PostgreSQL if it is missing')
    .option('--dry-run', 'check the definition, and change nothing')
    .action(async (name: string, file: string, flags: SaveFlags) => {
      const definition = await (await import('./definition-file.ts')).readDefinition(file, io)
      const client = await AdminClient.of(flags, io.env)
      const draft = { name, definition, node: flags.node }
      const { create, update, createTable, checkTable } = api.storedOutputs
      const save = (dryRun: boolean): Promise<StoredOutput> =>
        verb === 'add'
          ? client.call(create, { ...draft, dryRun, resume: flags.resume }, changeLimitMs)
          : client.call(update, { ...draft, dryRun }, changeLimitMs)
      if (flags.createTable) {
        await save(true)
        const { problem, statement } = await client.call(flags.dryRun ? checkTable : createTable, draft)
        if (problem !== undefined) throw new CliError(Exit.refused, escapeControls(problem))
        if (statement !== undefined) note(io, `would run: ${escapeControls(statement)}`)
      }
      const { warnings = [] } = await save(flags.dryRun === true)
      for (const warning of warnings) note(io, `warning: ${escapeControls(warning)}`)
      note(io, `output ${name} ${flags.dryRun ? 'would be' : 'was'} ${verb === 'add' ? 'created' : 'changed'}`)
    })
}
