import { Argument, type Command } from 'commander'
import { api } from '../../admin/api/index.ts'
import type { TraceStepRecord } from '../../admin/api/events.ts'
import type { TraceTarget } from '../../clients/monitoring/trace.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { decimal, duration } from '../support/flags.ts'
import { follow, LiveReader } from '../support/follow.ts'
import { type Io, note } from '../support/io.ts'
import { jsonLines } from '../support/output.ts'
import { escapeControls } from '../support/text.ts'

interface TraceFlags extends AdminFlags {
  readonly for: number
  readonly interval: number
  readonly payload?: true
}

type ShownStep = TraceStepRecord & { readonly node: string }

const help = `
Each node keeps the last 2,000 steps. Payloads are shown only with --payload, and then the first 500 bytes.`

/** `godwit trace`: follows the packets of a client, topic or address. */
export function traceCommand(io: Io): Command {
  return adminCommand('trace', 'trace the packets of a client, topic or address, and how the broker handles them')
    .addArgument(new Argument('<what>', 'what to trace').choices(['client', 'topic', 'ip']))
    .argument('<value>', 'a client ID, topic filter or IP address')
    .option('--for <time>', 'stop after this time, such as 90s or 10m', duration(1), 600)
    .option('--interval <seconds>', 'polling interval for new steps', decimal(0.1, 10), 0.5)
    .option('--payload', 'show payloads')
    .option('--json', 'print each step as a line of JSON')
    .addHelpText('after', help)
    .action((kind: TraceTarget['kind'], value: string, flags: TraceFlags) => trace({ kind, value }, flags, io))
}

async function trace(target: TraceTarget, flags: TraceFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const reader = new LiveReader(io, 'steps')
  const endMs = Date.now() + flags.for * 1000
  const start = async (): Promise<void> => {
    const seconds = Math.max(1, Math.ceil((endMs - Date.now()) / 1000))
    reader.begin(await client.call(api.traces.start, { ...target, seconds, payloads: flags.payload === true }))
  }
  await start()
  note(io, `tracing ${target.kind} ${target.value} for ${flags.for} s; press Ctrl-C to stop`)
  await follow(io, flags.interval * 1000, async () => {
    const answer = await client.call(api.traces.read, { ...target, after: reader.after })
    const steps = reader.read(answer, (part) => part.steps)
    io.stdout.write(flags.json ? jsonLines(steps) : steps.map(lineOf).join(''))
    if (Date.now() >= endMs) return true
    // A node has joined or was started again.
    if (answer.nodes.some(({ running }) => !running)) await start()
    return false
  })
}

/** `12:03:44.120 a PUBLISH     switch-3 plant/light QoS 1: 2 bytes` */
function lineOf({ at, node, step, client, remote, topic, qos, detail, payload }: ShownStep): string {
  const words = [
    at.slice(11, 23),
    node,
    step.padEnd(11),
    client === '' ? '-' : client,
    ...(step === 'CONNECT' && remote !== undefined ? [`from ${remote}`] : []),
    ...(topic === undefined ? [] : [topic]),
    ...(qos === undefined ? [] : [`QoS ${qos}`]),
  ]
  const more = [detail, payload].filter((text) => text !== undefined).join(': ')
  return `${escapeControls(words.join(' ') + (more === '' ? '' : `: ${more}`))}\n`
}
