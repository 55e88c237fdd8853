import { type Command, Argument, Option } from 'commander'
import type { LevelReport } from '../../admin/api/configuration.ts'
import { api } from '../../admin/api/index.ts'
import { type LogComponent, logComponents, type LogLevel, logLevels } from '../../admin/api/log-level.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { noAnswer } from '../support/admin/list.ts'
import { type Column, printRows, type ShowFlags, showFlags } from '../support/output.ts'
import { commandGroup, duration } from '../support/flags.ts'
import { note, usageError, type Io } from '../support/io.ts'

/** `godwit log`: shows and changes what a running node logs. */
export function logCommand(io: Io): Command {
  return commandGroup('log', 'show and change what a running node logs').addCommand(levelCommand(io))
}

interface LevelFlags extends AdminFlags, ShowFlags {
  readonly component?: LogComponent
  readonly for?: number
}

const help = `
Without a level, the command shows the current levels. A change lasts until the node stops, or for the time given with
--for. The level "configured" restores the configured level immediately. A change applies to all nodes of a cluster,
unless --node selects one.`

function levelCommand(io: Io): Command {
  return showFlags(adminCommand('level', 'show or change the log level of the nodes, or of one component'))
    .addArgument(new Argument('[level]', 'minimum severity to log').choices([...logLevels, 'configured']))
    .addOption(new Option('--component <name>', 'only this broker component').choices(logComponents))
    .option('--for <time>', 'restore the configured level after this time, such as 90s, 10m or 1h', duration(7))
    .option('--node <name>', 'only this cluster node')
    .addHelpText('after', help)
    .action((level: LogLevel | 'configured' | undefined, flags: LevelFlags) => changeLevel(level, flags, io))
}

async function changeLevel(level: LogLevel | 'configured' | undefined, flags: LevelFlags, io: Io): Promise<void> {
  const { component, for: seconds, node } = flags
  if (level === undefined && seconds !== undefined) throw usageError('--for needs a level')
  const client = await AdminClient.of(flags, io.env)
  const { nodes, unreachable = [] } = await (level === undefined
    ? client.call(api.logLevel.show, { node })
    : client.call(api.logLevel.set, { node, level, component, seconds }))
  if (node !== undefined && unreachable.includes(node)) throw noAnswer(node)
  const rows = nodes.flatMap(({ node: name, levels }) =>
    levels
      .filter((one) => component === undefined || one.component === component)
      .map((one) => ({ node: name, ...one })),
  )
  printRows(rows, columns, flags, io)
  const unchanged = level === undefined ? '' : ': its level is unchanged'
  for (const name of unreachable) note(io, `node ${name} is not responding${unchanged}`)
}

const columns: readonly Column<LevelReport & { readonly node: string }>[] = ['node', 'component', 'level', 'until']
