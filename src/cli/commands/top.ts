import type { Command } from 'commander'
import type { Busiest, SlowClient } from '../../admin/api/diagnostics.ts'
import { alarmsOf } from '../../admin/api/alarm-kinds.ts'
import { api } from '../../admin/api/index.ts'
import type { ListPage } from '../../admin/api/pages.ts'
import type { OfNodes } from '../../admin/api/route.ts'
import type { BrokerStatus } from '../../admin/api/status.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { type Column, jsonLine, nodeText, numbers, rowsText, shortened } from '../support/output.ts'
import { decimal } from '../support/flags.ts'
import { follow } from '../support/follow.ts'
import { CliError, Exit, type Io } from '../support/io.ts'
import { runningCount, screenOf } from './status.ts'
import { bytesText, countText, escapeControls, plural, sum } from '../support/text.ts'
import { table, widthOf } from '../support/table.ts'

interface TopFlags extends AdminFlags {
  readonly interval: number
}

// The alternate screen, without a cursor. Leaving it brings back what was there before.
const enter = '\x1b[?1049h\x1b[?25l'
const leave = '\x1b[?25h\x1b[?1049l'
const home = '\x1b[H'
const restOfLine = '\x1b[K'
const restOfScreen = '\x1b[J'

/** Lines in each list, when the terminal does not tell its height. */
const defaultRows = 10
/** The status is shortened to leave each list so many. */
const minRows = 3

const help = `
Press q or Ctrl-C to quit. When piped, the command measures for one interval and prints the result once.`

/** `godwit top`: the busiest clients and topics, and slow subscribers. */
export function topCommand(io: Io): Command {
  return adminCommand('top', 'show the busiest clients and topics, and slow subscribers, refreshed every second')
    .option('--interval <seconds>', 'refresh interval', decimal(1, 3600), 1)
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action(async (flags: TopFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const isScreen = io.stdout.isTTY === true && !flags.json
      // The first answer has the rates since an earlier request of unknown age, so a pipe gets the second one.
      let answers = 0
      if (isScreen) io.stdout.write(enter)
      const keys = isScreen && io.stdin.isTTY ? readKeys(io) : undefined
      let hasEnded = false
      try {
        await follow(
          io,
          flags.interval * 1000,
          async () => {
            const [status, top, slow] = await Promise.all([
              client.call(api.diagnostics.status, {}),
              client.call(api.diagnostics.top, { limit: 100 }),
              client.call(api.diagnostics.slow, { limit: 100 }),
            ])
            if (hasEnded) return true
            if (isScreen) io.stdout.write(drawn(textOf(status, top, slow, io), io))
            if (isScreen || ++answers < 2) return false
            const { nodes } = top
            const { nodes: nodeStatus, unreachable } = status
            const all = { schemaVersion: 1, status: nodeStatus, top: nodes, slow: slow.items, unreachable }
            io.stdout.write(flags.json ? jsonLine(all) : textOf(status, top, slow, io))
            return true
          },
          keys?.ended,
        )
      } finally {
        hasEnded = true
        keys?.stop()
        if (isScreen) io.stdout.write(leave)
      }
    })
}

/** `ended` resolves at q, and rejects at Ctrl-C, for which a terminal in raw mode sends no signal. */
function readKeys({ stdin }: Io): { readonly ended: Promise<true>; stop(): void } {
  const { promise: ended, resolve, reject } = Promise.withResolvers<true>()
  const onKeys = (keys: Buffer): void => {
    if (keys.includes('\x03')) reject(new CliError(Exit.interrupted, ''))
    else if (keys.includes('q') || keys.includes('Q')) resolve(true)
  }
  stdin.setRawMode?.(true)
  stdin.on('data', onKeys)
  const stop = (): void => {
    stdin.off('data', onKeys).pause()
    stdin.setRawMode?.(false)
  }
  return { ended, stop }
}

/** Replaces the screen line by line, so that it does not flicker. */
function drawn(text: string, { stdout }: Io): string {
  const lines = text.trimEnd().split('\n').slice(0, heightOf(stdout))
  // After a full line, the cursor is still on its last character, which would be erased.
  return `${home}${lines.map((line) => (line.length < widthOf(stdout) ? `${line}${restOfLine}` : line)).join('\r\n')}${restOfScreen}`
}

/** A terminal without a size reports 0. */
function heightOf(stdout: Io['stdout']): number | undefined {
  return (stdout as { rows?: number }).rows || undefined
}

/** The status and the lists, as much of them as fits the terminal. */
export function textOf(status: BrokerStatus, top: OfNodes<Busiest>, slow: ListPage<SlowClient>, io: Io): string {
  const flags = { headers: true }
  const clients = busiest(top.nodes.flatMap((node) => node.clients.map((one) => ({ node: node.node, ...one }))))
  const topics = busiest(merged(top.nodes))
  const lists = (rows: number): string =>
    [
      rowsText(clients.slice(0, rows), [...clientColumns, ...rates], flags, io),
      rowsText(topics.slice(0, rows), [...topicColumns, ...rates], flags, io),
      slow.items.length === 0 ? 'no slow subscribers\n' : rowsText(slow.items.slice(0, rows), slowColumns, flags, io),
    ].join('\n')
  const unreachable = (status.unreachable ?? []).map((node) => `node ${escapeControls(node)} is not responding\n`)
  const whole = unreachable.join('') + screenOf(status, flags, io)
  const height = heightOf(io.stdout)
  if (height === undefined) return `${whole}\n${lists(defaultRows)}`

  const space = height - 1 - lineCount(lists(minRows))
  const head = lineCount(whole) <= space ? whole : summaryOf(status, space, widthOf(io.stdout))
  const longest = Math.max(clients.length, topics.length, slow.items.length)
  let rows = 1
  while (rows < longest && lineCount(head) + 1 + lineCount(lists(rows + 1)) <= height) rows++
  return `${head}\n${lists(rows)}`
}

function lineCount(text: string): number {
  return text.split('\n').length - 1
}

/** Sums of all nodes and the number of alarms, then a line for each alarm as far as there is space. */
function summaryOf(status: BrokerStatus, space: number, width: number): string {
  const { nodes } = status
  const total = (count: (node: (typeof nodes)[number]) => number): string => countText(Math.round(sum(nodes, count)))
  const alarms = alarmsOf(status)
  const sums = [
    `nodes ${runningCount(nodes)}`,
    `clients ${total(({ clients }) => clients)}`,
    `in/s ${total(({ rates }) => rates.messagesIn)}`,
    `out/s ${total(({ rates }) => rates.messagesOut)}`,
    `dropped ${total(({ messages }) => sum(Object.values(messages.dropped), (count) => count))}`,
  ]
  const lines = [
    sums.join(', '),
    alarms.length === 0 ? 'no alarms' : `${plural(alarms.length, 'alarm')}; see godwit status`,
    ...alarms.map(({ node, text }) => escapeControls(`alarm on ${nodeText(node)}: ${text}`)),
  ]
  const rows = lines.slice(0, Math.max(2, space)).map((line) => [line])
  return table(rows, { width, cut: new Set([0]) })
}

interface Rated {
  readonly in: number
  readonly out: number
}

function busiest<Row extends Rated>(rows: readonly Row[]): Row[] {
  return [...rows].sort((a, b) => b.in + b.out - a.in - a.out)
}

/** Adds up the rates of each topic over all nodes. */
function merged(nodes: OfNodes<Busiest>['nodes']): (Rated & { readonly filter: string })[] {
  const sums = new Map<string, { filter: string; in: number; out: number }>()
  for (const { filter, in: published, out } of nodes.flatMap(({ topics }) => topics)) {
    const sum = sums.get(filter)
    sums.set(filter, { filter, in: (sum?.in ?? 0) + published, out: (sum?.out ?? 0) + out })
  }
  return [...sums.values()]
}

const rates: readonly Column<Rated>[] = [
  numbers('IN/S', ({ in: published }) => Math.round(published)),
  numbers('OUT/S', ({ out }) => Math.round(out)),
]

const clientColumns: readonly Column<{
  readonly node: string
  readonly client: string
  readonly tenant?: string | undefined
}>[] = [shortened('BUSIEST CLIENT', ({ client }) => client), 'tenant', 'node']

const topicColumns: readonly Column<{ readonly filter: string }>[] = [
  shortened('BUSIEST TOPICS', ({ filter }) => filter),
]

const slowColumns: readonly Column<SlowClient>[] = [
  shortened('SLOW SUBSCRIBER', ({ client }) => client),
  { head: 'ADDRESS', plain: ({ remote }) => remote },
  numbers(
    'NO ACK FOR',
    ({ unacknowledgedSeconds }) => unacknowledgedSeconds,
    (seconds) => `${seconds} s`,
  ),
  numbers('IN FLIGHT', ({ inFlight }) => inFlight),
  numbers('WINDOW', ({ window }) => window),
  numbers('QUEUED', ({ queued }) => queued),
  numbers('UNSENT', ({ unsentBytes }) => unsentBytes, bytesText),
]
