import { Command, Option } from 'commander'
import { decimal, integer, protocolVersion, qos } from '../../support/flags.ts'
import { CliError, Exit, note, silenced, usageError, type Io } from '../../support/io.ts'
import { csvOption, jsonLines, isForScreen, pairColumns, rowsText, type ShowFlags } from '../../support/output.ts'
import { Progress } from '../../support/progress.ts'
import { countText } from '../../support/text.ts'
import type { BenchOutcome } from './bench.ts'
import type { BenchVersion } from './frames.ts'
import {
  faultOf,
  modes,
  type BenchPublishOptions,
  type CommonOptions,
  type ConnectOptions,
  type SubscribeOptions,
  defaultPrefix,
} from './options.ts'
import { table } from '../../support/table.ts'

const maxClients = 1_000_000
const maxMessages = 1e12
const maxSeconds = 86_400

/** `godwit bench`: a load generator for any MQTT broker. */
export function benchCommand(io: Io): Command {
  return new Command('bench')
    .description('measure the throughput and latency of a broker, and count lost messages')
    .addCommand(pubCommand(io))
    .addCommand(subCommand(io))
    .addCommand(connCommand(io))
    .addCommand(latencyCommand(io))
}

function pubCommand(io: Io): Command {
  return publishFlags(subcommand('pub', 'publish as fast as possible, and count the messages that arrive'))
    .option('-C, --count <n>', 'number of messages', integer(1, maxMessages), 1_000_000)
    .option('--warmup <n>', 'number of warm-up messages before the measurement', integer(0, maxMessages), 0)
    .option('--window <n>', 'maximum in-flight messages per publisher', integer(1, 65_535), 1000)
    .option('-q, --qos <qos>', 'message QoS', qos, 0)
    .action((flags: PublishFlags) => publish('pub', io, flags))
}

function latencyCommand(io: Io): Command {
  return publishFlags(
    subcommand('latency', 'publish at a constant rate, and measure the latency of messages and acknowledgements'),
  )
    .option('--rate <n>', 'total messages per second across all publishers', integer(1, 10_000_000), 1000)
    .option('--seconds <s>', 'duration of the measurement', decimal(0.001, maxSeconds), 10)
    .option('--warmup-seconds <s>', 'warm-up time before the measurement', decimal(0, maxSeconds), 1)
    .option('--window <n>', 'maximum in-flight messages per publisher', integer(1, 65_535), 65_535)
    .option('-q, --qos <qos>', 'message QoS', qos, 1)
    .action((flags: LatencyFlags) => {
      const { rate, seconds, warmupSeconds } = flags
      const count = Math.max(flags.publishers, Math.round(rate * seconds))
      const timeout = flags.timeout + seconds + warmupSeconds
      return publish('latency', io, { ...flags, count, timeout, warmup: Math.round(rate * warmupSeconds) })
    })
}

function subCommand(io: Io): Command {
  return subcommand('sub', 'subscribe, and count the messages that arrive')
    .option('-t, --filter <filter>', 'topic filter', '#')
    .option('-S, --subscribers <n>', 'number of clients', integer(1, maxClients), 1)
    .option('--seconds <s>', 'duration of the measurement', decimal(0.001, maxSeconds), 10)
    .option('-C, --count <n>', 'stop after this many messages instead', integer(1, maxMessages))
    .option('-q, --qos <qos>', 'subscription QoS', qos, 0)
    .option(
      '--persistent',
      'resume the sessions of an earlier bench pub --persistent, with their queues; needs the same --prefix',
    )
    .action((options: SubscribeOptions) =>
      runAndReport('sub', io, options, async (progress) => (await import('./run.ts')).runSubscribe(options, progress)),
    )
}

function connCommand(io: Io): Command {
  return subcommand('conn', 'open idle connections, and count those that are lost')
    .option('-n, --connections <n>', 'number of clients', integer(1, maxClients), 1000)
    .option('--hold <s>', 'how long to hold the connections open', decimal(0, maxSeconds), 5)
    .action((options: ConnectOptions) =>
      runAndReport('conn', io, options, async (progress) => (await import('./run.ts')).runConnect(options, progress)),
    )
}

/** A subcommand with the common options. As with Mosquitto's clients, -h is the host. */
function subcommand(name: string, description: string): Command {
  const version = new Option('-V, --protocol-version <version>', 'mqttv311 or mqttv5')
    .argParser(protocolVersion)
    .default(4 satisfies BenchVersion, 'mqttv311')
  return new Command(name)
    .description(description)
    .option('-h, --host <host>', 'broker host name or address', '127.0.0.1')
    .option('-p, --port <port>', 'broker port', integer(1, 65_535), 1883)
    .addOption(version)
    .option('-u, --username <name>', 'user name')
    .option('-P, --pw <password>', 'password; visible to other users of this machine')
    .option('--prefix <text>', 'prefix for client IDs and topics', defaultPrefix)
    .option('--at-once <n>', 'number of concurrent connection attempts', integer(1, 10_000), 200)
    .option('--timeout <s>', 'time limit, in addition to --seconds and --hold', decimal(0.001, maxSeconds), 60)
    .option('--json', 'print the result as a line of JSON')
    .addOption(csvOption())
    .option('--quiet', 'suppress notes on stderr')
    .option('--no-headers', 'omit column headers in piped output')
}

function publishFlags(command: Command): Command {
  const subscribers =
    'number of subscribers (default: 1; in pairs mode, one per publisher, and any multiple of that is allowed)'
  return command
    .addOption(new Option('--mode <mode>', 'which subscribers receive which messages').choices(modes).default('pairs'))
    .option('-n, --publishers <n>', 'number of publishing clients', integer(1, maxClients), 1)
    .option('-S, --subscribers <n>', subscribers, integer(0, maxClients))
    .option(
      '--sub-port <port>',
      'port for the subscribers, to connect them to another node of a cluster',
      integer(1, 65_535),
    )
    .option('--sub-qos <qos>', 'subscription QoS (default: same as --qos)', qos)
    .option('--size <bytes>', 'payload size', integer(0, 100_000_000), 64)
    .option('--persistent', 'use persistent sessions for the subscribers')
    .option(
      '--offline',
      'like --persistent, but disconnect the subscribers before publishing, to measure queued messages',
    )
    .option('--order', 'number the messages, and check their order')
    .option('--settle <s>', 'idle time after which missing messages count as lost', decimal(0.001, maxSeconds), 3)
}

/** Some defaults depend on other options. */
type PublishFlags = Omit<BenchPublishOptions, 'subscribers' | 'subQos'> &
  Partial<Pick<BenchPublishOptions, 'subscribers' | 'subQos'>>
type LatencyFlags = PublishFlags & { readonly rate: number; readonly seconds: number; readonly warmupSeconds: number }

async function publish(name: string, io: Io, flags: PublishFlags): Promise<void> {
  const { mode, publishers, subscribers = mode === 'pairs' ? publishers : 1, subQos = flags.qos } = flags
  const options = { ...flags, subscribers, subQos }
  const error = faultOf(options)
  if (error !== undefined) throw usageError(error)
  await runAndReport(name, io, options, async (progress) =>
    new (await import('./run.ts')).PublishRun(options, progress).run(),
  )
}

async function runAndReport(
  name: string,
  given: Io,
  options: CommonOptions,
  run: (progress: Progress) => Promise<BenchOutcome>,
): Promise<void> {
  const io = options.quiet ? silenced(given) : given
  const progress = new Progress(io)
  const outcome = await run(progress).finally(() => progress.end())
  io.stdout.write(render(name, outcome, options, io))
  for (const problem of outcome.problems) note(io, `godwit bench: ${problem}`)
  if (!outcome.ok) throw new CliError(outcome.ending === 'timeout' ? Exit.timeout : Exit.failure, '')
}

/** Output for stdout: a line of JSON, a table for a terminal, or tab-separated values for a pipe. */
function render(command: string, { stats, ok, ending }: BenchOutcome, flags: ShowFlags, io: Io): string {
  if (flags.json) return jsonLines([{ bench: command, ok, ending, ...stats }])
  const rows = Object.entries(stats)
  if (!isForScreen(flags, io)) return rowsText(rows, pairColumns('figure', 'value'), flags, io)
  const cells = rows.map(([name, value]) => [name, typeof value === 'number' ? countText(value) : value])
  return table(cells, { right: new Set([1]) })
}
