import { Command, CommanderError } from 'commander'
import { ConfigError } from '../node/config/problem.ts'
import { version } from '../base/version.ts'
import { chooseConfig } from './support/config-option.ts'
import { userFault } from './support/errors.ts'
import { examplesOf } from './support/examples.ts'
import { Exit, exitMeanings, noteError, type Io, usageError } from './support/io.ts'
import { withoutSecrets } from './support/secret-arguments.ts'
import { synonymError } from './support/synonyms.ts'
import { convertValues } from './support/typed-values.ts'

type CommandMaker = (io: Io) => Promise<Command>

/** In the order of the help. */
const groups: Readonly<Record<string, Readonly<Record<string, CommandMaker>>>> = {
  'Broker and clients:': {
    start: async (io) => (await import('./commands/start.ts')).startCommand(io),
    init: async (io) => (await import('./commands/init.ts')).initCommand(io),
    pub: async (io) => (await import('./commands/pub.ts')).pubCommand(io),
    sub: async (io) => (await import('./commands/sub.ts')).subCommand(io),
    rr: async (io) => (await import('./commands/rr.ts')).rrCommand(io),
    bench: async (io) => (await import('./commands/bench/command.ts')).benchCommand(io),
    simulate: async (io) => (await import('./commands/simulate.ts')).simulateCommand(io),
    conformance: async (io) => (await import('./commands/conformance.ts')).conformanceCommand(io),
  },
  'Inspect a running broker:': {
    status: async (io) => (await import('./commands/status.ts')).statusCommand(io),
    devices: async (io) => (await import('./commands/devices.ts')).devicesCommand(io),
    top: async (io) => (await import('./commands/top.ts')).topCommand(io),
    watch: async (io) => (await import('./commands/watch.ts')).watchCommand(io),
    dashboard: async (io) => (await import('./commands/dashboard.ts')).dashboardCommand(io),
    metrics: async (io) => (await import('./commands/metrics.ts')).metricsCommand(io),
    events: async (io) => (await import('./commands/events.ts')).eventsCommand(io),
    why: async (io) => (await import('./commands/why.ts')).whyCommand(io),
    trace: async (io) => (await import('./commands/trace.ts')).traceCommand(io),
  },
  'Sessions and messages:': {
    commands: async (io) => (await import('./commands/commands.ts')).commandsCommand(io),
    desired: async (io) => (await import('./commands/desired.ts')).desiredCommand(io),
    sessions: async (io) => (await import('./commands/sessions.ts')).sessionsCommand(io),
    subs: async (io) => (await import('./commands/subs.ts')).subsCommand(io),
    queues: async (io) => (await import('./commands/queues.ts')).queuesCommand(io),
    streams: async (io) => (await import('./commands/streams.ts')).streamsCommand(io),
    exchanges: async (io) => (await import('./commands/exchanges.ts')).exchangesCommand(io),
    bindings: async (io) => (await import('./commands/bindings.ts')).bindingsCommand(io),
    outputs: async (io) => (await import('./commands/outputs.ts')).outputsCommand(io),
    retained: async (io) => (await import('./commands/retained.ts')).retainedCommand(io),
    dlq: async (io) => (await import('./commands/dlq.ts')).dlqCommand(io),
    delayed: async (io) => (await import('./commands/delayed.ts')).delayedCommand(io),
  },
  'Users and permissions:': {
    users: async (io) => (await import('./commands/users.ts')).usersCommand(io),
    acl: async (io) => (await import('./commands/acl.ts')).aclCommand(io),
    tokens: async (io) => (await import('./commands/tokens.ts')).tokensCommand(io),
    bans: async (io) => (await import('./commands/bans.ts')).bansCommand(io),
    tenants: async (io) => (await import('./commands/tenants.ts')).tenantsCommand(io),
  },
  'Administration:': {
    cluster: async (io) => (await import('./commands/cluster.ts')).clusterCommand(io),
    config: async (io) => (await import('./commands/config.ts')).configCommand(io),
    defs: async (io) => (await import('./commands/defs.ts')).defsCommand(io),
    log: async (io) => (await import('./commands/log.ts')).logCommand(io),
    check: async (io) => (await import('./commands/check.ts')).checkCommand(io),
    doctor: async (io) => (await import('./commands/doctor.ts')).doctorCommand(io),
    store: async (io) => (await import('./commands/store.ts')).storeCommand(io),
    replica: async (io) => (await import('./commands/replica.ts')).replicaCommand(io),
    backup: async (io) => (await import('./commands/backup.ts')).backupCommand(io),
    restore: async (io) => (await import('./commands/backup.ts')).restoreCommand(io),
  },
  'This program:': {
    context: async (io) => (await import('./commands/context.ts')).contextCommand(io),
    completion: async (io) => (await import('./commands/completion.ts')).completionCommand(io),
    version: async (io) => (await import('./commands/version.ts')).versionCommand(io),
  },
}

/** Without quotes and comments, which shells treat differently. */
const firstSteps = `To try godwit, start a broker, subscribe and publish, each in its own terminal:
  godwit start
  godwit sub -t demo/hello
  godwit pub -t demo/hello -m hi
`

const exitHelp = `
Exit codes:
${Object.entries(exitMeanings)
  .map(([exit, meaning]) => `  ${exit.padEnd(4)} ${meaning}`)
  .join('\n')}`

/**
 * Runs one command line, without `node` and the script. @returns the exit code.
 */
export async function run(args: readonly string[], io: Io): Promise<Exit> {
  try {
    const root = (await program(args, io)).hook('preAction', (_root, command) => chooseConfig(command, io))
    // Before the parser, which would take the -h of `publish -h HOST` for a request for help.
    const misnamed = synonymError(root, args)
    if (misnamed !== undefined) throw usageError(misnamed)
    await root.parseAsync(args, { from: 'user' })
    return Exit.ok
  } catch (error) {
    // Monitoring systems take exit code 2 for a critical state.
    if (args[0] === 'check' && error instanceof CommanderError && error.exitCode !== 0) return Exit.config
    return reportFault(error, (text) => noteError(io, withoutSecrets(text, args, io.env)))
  }
}

/** @returns the program with the command that `args` name, or with all of them */
export async function program(args: readonly string[], io: Io): Promise<Command> {
  // Loads only the named command, to start faster. `completion` describes all of them.
  const first = args[0] === 'clients' ? 'sessions' : (args[0] ?? '')
  const loadsAll =
    first === 'completion' ||
    (first !== 'queue' && !Object.values(groups).some((makers) => Object.hasOwn(makers, first)))
  const root = new Command('godwit')
    .description('An MQTT broker for IoT fleets, with clients and administration tools.')
    .helpOption('-h, --help', 'show this help, or the help for a command')
    .helpCommand('help [command]', 'show help for a command')
    .version(version, '-v, --version', 'show the version')
    .enablePositionalOptions()
    .hook('preAction', (_root, command) => convertValues(command))
    .addHelpText('before', firstSteps)
    .addHelpText('after', exitHelp)
  if (/^(-v|--version)$/.test(first)) return styled(root, args, io)
  for (const [group, makers] of Object.entries(groups))
    for (const [name, make] of Object.entries(makers))
      if (loadsAll || name === first) root.addCommand((await make(io)).helpGroup(group))
  // The earlier name of `sessions queue`.
  if (first === 'completion' || (first === 'help' ? args[1] : first) === 'queue')
    root.addCommand((await import('./commands/queue.ts')).queueCommand(io), { hidden: true })
  return styled(root, args, io)
}

/** Help, examples, output and errors are the same for all commands. */
function styled(root: Command, args: readonly string[], io: Io): Command {
  const style = (command: Command, path: readonly string[]): void => {
    const isHost = command.options.some(({ short }) => short === '-h')
    if (command !== root) command.helpOption(isHost ? '--help' : '-h, --help', 'show this help')
    if (command.name() === 'ls') command.alias('list')
    const examples = command !== root && command.commands.length === 0 && examplesOf(path.join(' '))
    if (examples) command.addHelpText('after', examples)
    // Commander would end the process with exit code 1 at usage errors.
    command.exitOverride().configureOutput({
      writeOut: (text) => io.stdout.write(text),
      writeErr: (text) => io.stderr.write(text),
      outputError: (text, write) => write(withoutSecrets(text, args, io.env)),
      getOutHasColors: () => false,
      getErrHasColors: () => false,
    })
    for (const inner of command.commands) style(inner, [...path, inner.name()])
  }
  style(root, [])
  return root
}

/** Prints an error. @returns its exit code */
function reportFault(error: unknown, print: (text: string) => void): Exit {
  // Commander has already printed the error. It also throws after `--help`.
  if (error instanceof CommanderError) return error.exitCode === 0 ? Exit.ok : Exit.usage
  if (error instanceof ConfigError) {
    print(error.message)
    const { length } = error.problems
    print(`error: ${length === 1 ? 'a problem' : `${length} problems`} in the configuration`)
    return Exit.config
  }
  const known = userFault(error)
  if (known) {
    if (known.message) print(`error: ${known.message}`)
    return known.exit
  }
  print(`error: this is a bug in godwit, please report it\n${(error as Error).stack ?? String(error)}`)
  return Exit.failure
}
