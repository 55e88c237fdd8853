import type { Command } from 'commander'
import { api } from '../../admin/api/index.ts'
import type { BrokerStatus } from '../../admin/api/status.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { jsonLines, type ShowFlags, showFlags } from '../support/output.ts'
import { decimal, integer } from '../support/flags.ts'
import { follow } from '../support/follow.ts'
import { type Io, note } from '../support/io.ts'
import { clockText, sum } from '../support/text.ts'
import { csvLine } from '../../admin/api/csv-text.ts'
import { runningCount } from './status.ts'

interface WatchFlags extends AdminFlags, ShowFlags {
  readonly interval: number
  readonly count?: number
}

const heads = {
  nodes: 'NODES',
  clients: 'CLIENTS',
  queued: 'QUEUED',
  publishedPerSecond: 'PUBLISHED/S',
  deliveredPerSecond: 'DELIVERED/S',
  refusedPerSecond: 'REFUSED/S',
  droppedPerSecond: 'DROPPED/S',
} as const
type WatchStats = Record<keyof typeof heads, number>
type NodeSample = BrokerStatus['nodes'][number]

const linesPerHeader = 20

/** `godwit watch`: a line of rates for each interval. */
export function watchCommand(io: Io): Command {
  return showFlags(adminCommand('watch', 'print a line of message rates for each interval, summed over all nodes'))
    .option('--interval <seconds>', 'interval between lines', decimal(0.1, 3600), 1)
    .option('-C, --count <n>', 'exit after this many lines (default: run until Ctrl-C)', integer(1, 1_000_000_000))
    .action((flags: WatchFlags) => watch(flags, io))
}

async function watch(flags: WatchFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  let before: (BrokerStatus & { readonly atMs: number }) | undefined
  let lines = 0
  await follow(io, flags.interval * 1000, async () => {
    const now = { ...(await client.call(api.diagnostics.status, {})), atMs: performance.now() }
    for (const node of now.unreachable ?? [])
      if (!before?.unreachable?.includes(node)) note(io, `node ${node} is not responding`)
    if (before) print(statsBetween(before.nodes, now.nodes, (now.atMs - before.atMs) / 1000), lines++, flags, io)
    before = now
    return lines === flags.count
  })
}

/** A node that is new or has restarted adds nothing to the rates of this interval. */
export function statsBetween(before: readonly NodeSample[], now: readonly NodeSample[], seconds: number): WatchStats {
  const earlier = new Map(before.map((sample) => [sample.node, sample]))
  const rate = (counter: (messages: NodeSample['messages']) => number): number => {
    const increase = sum(now, ({ node, messages, uptimeSeconds }) => {
      const last = earlier.get(node)
      return last && last.uptimeSeconds <= uptimeSeconds ? Math.max(0, counter(messages) - counter(last.messages)) : 0
    })
    // A single drop in a long interval must not be rounded to 0.
    const perSecond = increase / seconds
    return perSecond < 10 ? Number(perSecond.toPrecision(2)) : Math.round(perSecond)
  }
  return {
    nodes: runningCount(now),
    clients: sum(now, ({ clients }) => clients),
    queued: sum(now, ({ messages }) => messages.queued),
    publishedPerSecond: rate(({ published }) => published),
    deliveredPerSecond: rate(({ delivered }) => delivered),
    refusedPerSecond: rate(({ refused }) => refused),
    droppedPerSecond: rate(({ dropped }) => sum(Object.values(dropped), (count) => count)),
  }
}

function print(stats: WatchStats, index: number, { json, csv, headers }: ShowFlags, { stdout }: Io): void {
  const now = new Date()
  if (json) return void stdout.write(jsonLines([{ time: now.toISOString(), ...stats }]))
  const names = ['TIME', ...Object.values(heads)]
  const values = Object.keys(heads).map((key) => String(stats[key as keyof WatchStats]))
  if (csv)
    return void stdout.write((headers && index === 0 ? csvLine(names) : '') + csvLine([now.toISOString(), ...values]))
  // Fixed widths, because later lines are not known yet.
  const padded = (text: string, at: number): string => text.padStart(Math.max(8, names[at]!.length))
  const line = (cells: readonly string[]): string =>
    `${stdout.isTTY ? cells.map(padded).join(' ') : cells.join('\t')}\n`
  if (headers && (stdout.isTTY ? index % linesPerHeader : index) === 0) stdout.write(line(names))
  stdout.write(line([stdout.isTTY ? clockText(now) : now.toISOString(), ...values]))
}
