import type { Command } from 'commander'
import { alarmsOf } from '../../admin/api/alarm-kinds.ts'
import { api } from '../../admin/api/index.ts'
import type { BrokerStatus } from '../../admin/api/status.ts'
import { adminCommand, callAdmin, type AdminFlags } from '../support/admin/client.ts'
import { type Column, isForScreen, numbers, printJson, rowsText, showFlags, type ShowFlags } from '../support/output.ts'
import { type Io, note } from '../support/io.ts'
import { bytesText, countText, durationText, plural } from '../support/text.ts'
import { escapeControls } from '../support/terminal.ts'
import { table, widthOf } from '../support/table.ts'

type Overview = BrokerStatus['nodes'][number]

/** `godwit status`: all nodes on one screen. */
export function statusCommand(io: Io): Command {
  return showFlags(adminCommand('status', 'show each node: clients, traffic, where its messages have gone, and alarms'))
    .addHelpText(
      'after',
      `
CLIENTS, SESSIONS, SUBSCRIPTIONS, RETAINED and QUEUED are the present numbers, and rates are those of the last minute.
The other figures count since the start of the node. COPIES begins with the messages that were queued then.
A node with STAND-IN ON has stopped or failed. Its row describes the stand-in that the named node runs from its replica.
QUEUED does not count the messages in queues and streams. Messages for other nodes are listed below the table.
  PUBLISHED = REFUSED + UNMATCHED (without a subscriber) + messages with subscribers
  COPIES    = DELIVERED + QUEUED + DROPPED + dead letters: a message has a copy for each subscriber`,
    )
    .action(async (flags: AdminFlags & ShowFlags) => {
      const answer = await callAdmin(flags, io, api.diagnostics.status, {})
      if (flags.json) return printJson(io, answer)
      if (isForScreen(flags, io)) io.stdout.write(screenOf(answer, flags, io))
      else {
        const columns = [...general, ...messages, alarms, ...replicaColumns(answer.nodes)]
        io.stdout.write(rowsText(answer.nodes, columns, flags, io))
        for (const text of answer.nodes.flatMap(standInNote)) note(io, text)
      }
      for (const node of answer.unreachable ?? []) note(io, `node ${escapeControls(node)} does not answer`)
    })
}

export function screenOf(status: BrokerStatus, flags: ShowFlags, io: Io): string {
  const { nodes } = status
  const drops = nodes.flatMap(({ node, messages: { dropped } }) => {
    const reasons = Object.entries(dropped).map(([reason, count]) => `${reason} ${countText(count)}`)
    return reasons.length === 0 ? [] : [`dropped on ${escapeControls(node)}: ${escapeControls(reasons.join(', '))}\n`]
  })
  const parts = [
    rowsText(nodes, [...general, ...replicaColumns(nodes)], flags, io) +
      [...nodes.flatMap(standInNote).map((text) => `${text}\n`), ...nodes.map(enginesLine)].join(''),
    rowsText(nodes, [general[0]!, ...messages], flags, io) +
      [...drops, ...nodes.map(lettersLine), ...nodes.flatMap(forwardingLines)].join('') +
      nodes.map(outputsLine).join(''),
    alarmLines(status) || 'no alarms\n',
  ]
  // The tables fit already; this wraps the sentences.
  return parts.join('\n').replace(/.+\n/g, (line) => table([[line.trimEnd()]], { width: widthOf(io.stdout) }))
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
  const engines = listeners.map(({ url, engine }) => `${url} by ${engine}`)
  if (threads > 0) engines.push(`${threads} I/O ${threads === 1 ? 'thread' : 'threads'}`)
  return engines.length === 0 ? '' : `${escapeControls(`sockets on ${node}: ${engines.join(', ')}`)}\n`
}

function lettersLine({ node, waitingLetters, messages: { deadLetters = 0 } }: Overview): string {
  if (deadLetters === 0 && !waitingLetters) return ''
  const waiting = waitingLetters === undefined ? '' : `${countText(waitingLetters)} waiting, `
  return `dead letters on ${escapeControls(node)}: ${waiting}${countText(deadLetters)} kept since the start\n`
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
  return `${escapeControls(`outputs on ${node}: ${states.join(', ')}; lag ${plural(outputs.lagMessages, 'message')}`)}\n`
}

function alarmLines(status: BrokerStatus): string {
  const lines = alarmsOf(status).flatMap(({ node, text, remedy }) => [
    `alarm on ${node}: ${text}`,
    ...(remedy === undefined ? [] : [`  what to do: ${remedy}`]),
  ])
  return lines.map((line) => `${escapeControls(line)}\n`).join('')
}

const general: readonly Column<Overview>[] = [
  'node',
  'version',
  numbers('UPTIME', ({ uptimeSeconds }) => Math.floor(uptimeSeconds), durationText),
  numbers('CLIENTS', ({ clients }) => clients),
  numbers('SESSIONS', ({ sessions }) => sessions),
  numbers('SUBSCRIPTIONS', ({ subscriptions }) => subscriptions),
  numbers('RETAINED', ({ retainedMessages }) => retainedMessages),
  numbers('IN/S', ({ rates }) => Math.round(rates.messagesIn)),
  numbers('OUT/S', ({ rates }) => Math.round(rates.messagesOut)),
  numbers('BYTES IN/S', ({ rates }) => Math.round(rates.bytesIn), bytesText),
  numbers('BYTES OUT/S', ({ rates }) => Math.round(rates.bytesOut), bytesText),
]

const messages: readonly Column<Overview>[] = [
  numbers('PUBLISHED', ({ messages: { published } }) => published),
  numbers('REFUSED', ({ messages: { refused } }) => refused),
  numbers('UNMATCHED', ({ messages: { unmatched } }) => unmatched),
  numbers('COPIES', ({ messages: { copies } }) => copies),
  numbers('DELIVERED', ({ messages: { delivered } }) => delivered),
  numbers('QUEUED', ({ messages: { queued } }) => queued),
  numbers('DROPPED', ({ messages: { dropped } }) => Object.values(dropped).reduce((sum, count) => sum + count, 0)),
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
