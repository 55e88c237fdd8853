import { Command, Option } from 'commander'
import { kindNames } from '../../admin/api/alarm-kinds.ts'
import type { ConnectFlags } from './check/measure.ts'
import { type CheckMeasurement, performanceData, printResult, stateOf, type Thresholds } from './check/result.ts'
import { adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { byteSize, commandGroup, decimal, integer } from '../support/flags.ts'
import { CliError, Exit, usageError, type Io } from '../support/io.ts'
import { bytesText } from '../support/text.ts'

const help = `
Each check prints one line with performance data, and exits with the code that Nagios, Icinga and others expect: 0 ok,
1 warning, 2 critical, 3 unknown. All checks except conn use the REST API; an API token with the read scope is enough.`

/** `godwit check`: checks for monitoring systems. */
export function checkCommand(io: Io): Command {
  return commandGroup('check', 'check one aspect of a node, for monitoring systems such as Nagios')
    .addHelpText('after', help)
    .addCommand(alarmsCommand(io))
    .addCommand(connCommand(io))
    .addCommand(clusterCommand(io))
    .addCommand(diskCommand(io))
    .addCommand(queueCommand(io))
    .addCommand(certCommand(io))
    .addCommand(lagCommand(io))
}

type CheckLimits = Omit<Thresholds, 'low'>

const measures = () => import('./check/measure.ts')

function alarmsCommand(io: Io): Command {
  return adminCommand('alarms', 'list the alarms of all nodes; the most urgent alarm determines the state')
    .option('--node <name>', 'only check alarms on this node')
    .addOption(new Option('--ignore <kind...>', 'alarm kinds to ignore').choices(kindNames))
    .action((flags: AdminFlags & { readonly ignore?: string[] }) =>
      run('alarms', undefined, io, async () => (await measures()).alarms(flags, io)),
    )
}

function connCommand(io: Io): Command {
  const command = new Command('conn')
    .description('connect to the broker as a client and measure the connection time')
    .argument('[url]', 'broker address', 'mqtt://127.0.0.1:1883')
    .option('-u, --username <name>', 'user name')
    .option('--pw-file <file>', 'file with the password on its first line')
    .option('--cafile <file>', 'trusted CA certificates (PEM), for mqtts:// and wss://')
    .option('--timeout <seconds>', 'connection timeout', decimal(0.1, 3600), 10)
  return thresholds(command, 'seconds', decimal(0, 3600), [1, 5]).action(
    (url: string, flags: ConnectFlags & CheckLimits) =>
      run('conn', { ...flags, low: false }, io, async () => (await measures()).connection(url, flags, io)),
  )
}

function clusterCommand(io: Io): Command {
  const command = nodeCommand('cluster', 'count the nodes that this one cannot reach', io)
  return thresholds(command, 'nodes', integer(0, 10_000), [1, 2])
}

function diskCommand(io: Io): Command {
  const command = nodeCommand('disk', 'check the free space for the data directory', io, true)
  return thresholds(command, 'size', byteSize, [2 * 2 ** 30, 512 * 2 ** 20], bytesText)
}

function queueCommand(io: Io): Command {
  const command = nodeCommand('queue', 'count the messages queued on the node, or for one client', io)
  command.option('--client <id>', 'only count messages for this client, on any node')
  return thresholds(command, 'messages', integer(0, 1e12), [100_000, 1_000_000])
}

function certCommand(io: Io): Command {
  const command = nodeCommand('cert', "check when the node's next certificate expires", io, true)
  return thresholds(command, 'days', integer(0, 10_000), [21, 7])
}

function lagCommand(io: Io): Command {
  const command = nodeCommand('lag', 'check the event loop delay over the last minute, which affects every client', io)
  return thresholds(command, 'seconds', decimal(0, 3600), [0.05, 0.5])
}

/** @param low low values are bad */
function nodeCommand(name: 'cluster' | 'disk' | 'queue' | 'cert' | 'lag', text: string, io: Io, low = false): Command {
  return adminCommand(name, text, true)
    .option('--node <name>', 'another node of the cluster')
    .action((flags: AdminFlags & CheckLimits) =>
      run(name, { ...flags, low }, io, async () => (await measures())[name](flags, io)),
    )
}

function thresholds(
  command: Command,
  unit: string,
  parse: (text: string) => number,
  [warning, critical]: readonly [number, number],
  shown: (value: number) => string = String,
): Command {
  return command
    .option(`-w, --warning <${unit}>`, `warning threshold (default: ${shown(warning)})`, parse)
    .option(`-c, --critical <${unit}>`, `critical threshold (default: ${shown(critical)})`, parse)
    .hook('preAction', (_, action) => {
      for (const [name, value] of Object.entries({ warning, critical }))
        if (action.getOptionValue(name) === undefined) action.setOptionValue(name, value)
    })
}

async function run(
  check: string,
  limits: Thresholds | undefined,
  io: Io,
  measure: () => Promise<CheckMeasurement>,
): Promise<void> {
  let measured: CheckMeasurement
  try {
    if (limits && (limits.low ? limits.critical > limits.warning : limits.critical < limits.warning))
      throw usageError(`the critical threshold must be ${limits.low ? 'below' : 'above'} the warning threshold`)
    measured = await measure()
  } catch (error) {
    if (error instanceof CliError && error.exit === Exit.interrupted) throw error
    return printResult(io, check, 'unknown', (error as Error).message)
  }
  printResult(io, check, stateOf(measured, limits), measured.text, performanceData(measured, limits), measured.details)
}
