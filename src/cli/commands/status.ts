import type { Command } from 'commander'
import { alarmsOf } from '../../admin/api/alarm-kinds.ts'
import { api } from '../../admin/api/index.ts'
import type { BrokerStatus } from '../../admin/api/status.ts'
import { adminCommand, callAdmin, type AdminFlags } from '../support/admin/client.ts'
import {
  type Column,
  isForScreen,
  nodeText,
  numbers,
  printJson,
  rowsText,
  showFlags,
  type ShowFlags,
} from '../support/output.ts'
import { type Io, note } from '../support/io.ts'
import { bytesText, countText, durationText, escapeControls, plural, sum } from '../support/text.ts'
import { table, widthOf } from '../support/table.ts'

type Overview = BrokerStatus['nodes'][number]

export interface StatusFlags extends ShowFlags {
  readonly wide?: true
}

/** The output flags of a command that shows only its main columns on a terminal. */
export function statusFlags(command: Command): Command {
  return showFlags(command).option('--wide', 'show all columns on a terminal, as piped output does')
}

const help = `
HEALTH is ok, the severity of the node's most urgent alarm (warning or critical), or taken-over. A node that was taken
over has stopped or failed, and its row describes the stand-in that another node (STAND-IN ON) runs from its replica.
CLIENTS, SESSIONS, SUBSCRIPTIONS, RETAINED and QUEUED are current values, and rates cover the last minute.
The other figures are totals since the node started. COPIES includes the messages that were already queued at startup.
QUEUED excludes messages in queues and streams. Messages for other nodes are listed below the table.
On a terminal, PUBLISHED and UNMATCHED exclude the broker's own $SYS messages that had no subscriber.
DROPPED excludes dead letters; if there are any, a terminal shows them as DEAD-LETTERED.
With --wide, the totals add up as follows:
  PUBLISHED = REFUSED + UNMATCHED (no subscriber) + messages with subscribers
  COPIES    = DELIVERED + QUEUED + DROPPED + dead letters (one copy of a message per subscriber)`

/** `godwit status`: all nodes on one screen. */
export function statusCommand(io: Io): Command {
  return statusFlags(adminCommand('status', "show each node's health, clients, traffic, alarms and message totals"))
    .addHelpText('after', help)
    .action(async (flags: AdminFlags & StatusFlags) => {
      const answer = await callAdmin(flags, io, api.diagnostics.status, {})
      if (flags.json) return printJson(io, answer)
      if (isForScreen(flags, io)) io.stdout.write(screenOf(answer, flags, io))
      else {
        const columns: Column<Overview>[] = ['node', ...general, ...messages, alarms, ...replicaColumns(answer.nodes)]
        io.stdout.write(rowsText(answer.nodes, columns, flags, io))
        for (const text of answer.nodes.flatMap(standInNote)) note(io, text)
      }
      for (const node of answer.unreachable ?? []) note(io, `node ${node} is not responding`)
    })
}

export function screenOf(status: BrokerStatus, flags: StatusFlags, io: Io): string {
  const { nodes } = status
  const drops = nodes.flatMap(({ node, messages: { dropped } }) => {
    const reasons = Object.entries(dropped).map(([reason, count]) => `${reason} ${countText(count)}`)
    return reasons.length === 0 ? [] : [`dropped on ${nodeText(node)}: ${escapeControls(reasons.join(', '))}\n`]
  })
  const isWide = flags.wide === true || !io.stdout.isTTY
  const lead: Column<Overview>[] = io.stdout.isTTY ? ['node', health] : ['node']
  const details = isWide
    ? [...general, ...replicaColumns(nodes)]
    : [uptime, clients, messagesIn, messagesOut, ...replicaColumns(nodes).slice(0, 1)]
  const hasLetters = io.stdout.isTTY === true && nodes.some((node) => node.messages.deadLetters)
  const totals = [
    ...(isWide ? messages : [published, delivered, queued, refused, dropped]),
    ...(hasLetters ? [deadLettered] : []),
  ]
  const parts = [
    rowsText(nodes, [...lead, ...details], flags, io) +
      [...nodes.flatMap(standInNote).map((text) => `${text}\n`), ...(isWide ? nodes.map(enginesLine) : [])].join(''),
    alarmLines(status),
    rowsText(nodes, ['node', ...totals], flags, io) +
      [...drops, ...nodes.map(lettersLine), ...nodes.flatMap(forwardingLines)].join('') +
      nodes.map(outputsLine).join(''),
  ]
  return wrapped(parts.join('\n'), io)
}

/** Wraps the sentences to the width of the terminal. Tables fit already. */
export function wrapped(text: string, io: Io): string {
  return text.replace(/.+\n/g, (line) => table([[line.trimEnd()]], { width: widthOf(io.stdout) }))
}

/** The number of nodes whose own process has answered. */
export function runningCount(nodes: readonly Overview[]): number {
  return nodes.filter(({ standInOn }) => standInOn === undefined).length
}

function standInNote({ node, standInOn }: Overview): string[] {
  if (standInOn === undefined) return []
  return [escapeControls(`node ${node} has stopped or failed: its row describes its stand-in on node ${standInOn}`)]
}

function enginesLine({ node, listeners = [], threads = 0 }: Overview): string {
  const engines = listeners.map(({ url, engine }) => `${url} (${engine})`)
  if (threads > 0) engines.push(`${threads} I/O ${threads === 1 ? 'thread' : 'threads'}`)
  return engines.length === 0 ? '' : `${escapeControls(`sockets on ${nodeText(node)}: ${engines.join(', ')}`)}\n`
}

function lettersLine({ node, waitingLetters, messages: { deadLetters = 0 } }: Overview): string {
  if (deadLetters === 0 && !waitingLetters) return ''
  const waiting = waitingLetters === undefined ? '' : `${countText(waitingLetters)} waiting, `
  return `dead letters on ${nodeText(node)}: ${waiting}${countText(deadLetters)} kept since startup\n`
}

function forwardingLines({ node, forwarding }: Overview): string[] {
  const { waiting = 0, dropped = 0 } = forwarding ?? {}
  const name = escapeControls(node)
  return [
    ...(waiting > 0 ? [`also waiting on ${name}: ${plural(waiting, 'message')} for unreachable nodes\n`] : []),
    ...(dropped > 0 ? [`also dropped on ${name}: ${plural(dropped, 'message')} for other nodes\n`] : []),
  ]
}

function outputsLine({ node, outputs }: Overview): string {
  if (outputs === undefined) return ''
  const states = Object.entries(outputs.states).map(([state, count]) => `${count} ${state}`)
  return `${escapeControls(`outputs on ${nodeText(node)}: ${states.join(', ')}; lag ${plural(outputs.lagMessages, 'message')}`)}\n`
}

export function alarmLines(status: BrokerStatus): string {
  const lines = alarmsOf(status).flatMap(({ node, text, remedy }) => [
    `alarm on ${nodeText(node)}: ${text}`,
    ...(remedy === undefined ? [] : [`  what to do: ${remedy}`]),
  ])
  return lines.map((line) => `${escapeControls(line)}\n`).join('') || 'no alarms\n'
}

const health: Column<Overview> = {
  head: 'HEALTH',
  plain: (node) => (node.standInOn === undefined ? (alarmsOf({ nodes: [node] })[0]?.severity ?? 'ok') : 'taken-over'),
}

const uptime = numbers<Overview>('UPTIME', ({ uptimeSeconds }) => Math.floor(uptimeSeconds), durationText)
const clients = numbers<Overview>('CLIENTS', (node) => node.clients)
const messagesIn = numbers<Overview>('IN/S', ({ rates }) => Math.round(rates.messagesIn))
const messagesOut = numbers<Overview>('OUT/S', ({ rates }) => Math.round(rates.messagesOut))

const general: readonly Column<Overview>[] = [
  'version',
  uptime,
  clients,
  numbers('SESSIONS', ({ sessions }) => sessions),
  numbers('SUBSCRIPTIONS', ({ subscriptions }) => subscriptions),
  numbers('RETAINED', ({ retainedMessages }) => retainedMessages),
  messagesIn,
  messagesOut,
  numbers('BYTES IN/S', ({ rates }) => Math.round(rates.bytesIn), bytesText),
  numbers('BYTES OUT/S', ({ rates }) => Math.round(rates.bytesOut), bytesText),
]

/** On a terminal, the statistics that the broker publishes for nobody would look like misrouted traffic. */
function trafficColumn(head: string, field: 'published' | 'unmatched'): Column<Overview> {
  const shown = (node: Overview): string => countText(node.messages[field] - (node.unmatchedSys ?? 0))
  return { head, plain: (node) => node.messages[field], shown, right: true }
}

const published = trafficColumn('PUBLISHED', 'published')
const refused = numbers<Overview>('REFUSED', (node) => node.messages.refused)
const delivered = numbers<Overview>('DELIVERED', (node) => node.messages.delivered)
const queued = numbers<Overview>('QUEUED', (node) => node.messages.queued)
const dropped = numbers<Overview>('DROPPED', (node) => sum(Object.values(node.messages.dropped), (count) => count))
const deadLettered = numbers<Overview>('DEAD-LETTERED', (node) => node.messages.deadLetters ?? 0)

const messages: readonly Column<Overview>[] = [
  published,
  refused,
  trafficColumn('UNMATCHED', 'unmatched'),
  numbers('COPIES', ({ messages: { copies } }) => copies),
  delivered,
  queued,
  dropped,
]

const alarms: Column<Overview> = {
  head: 'ALARMS',
  plain: (node) => [...new Set(node.alarms.map(({ alarm }) => alarm))].join(','),
}

const replicaState: Column<Overview> = { head: 'REPLICA', plain: ({ replica }) => replica ?? 'none' }
const standInHost: Column<Overview> = { head: 'STAND-IN ON', plain: ({ standInOn }) => standInOn ?? '-' }

/** These come last, so that the other columns keep their positions in a pipe. */
function replicaColumns(nodes: readonly Overview[]): readonly Column<Overview>[] {
  if (runningCount(nodes) < nodes.length) return [replicaState, standInHost]
  return nodes.some(({ replica }) => replica) ? [replicaState] : []
}
