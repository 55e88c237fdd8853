import type { CommandItem, RecipientItem } from '../../../admin/api/commands.ts'
import { formatDuration } from '../../../admin/api/units.ts'
import {
  reasonSentence,
  type RecipientReason,
  recipientResults,
  recipientStates,
} from '../../../fleet/commands/states.ts'
import { type Column, type FieldRow, identifiers, numbers, shortened } from '../../support/output.ts'
import { countText, plural } from '../../support/text.ts'

// How `godwit commands` shows commands and their recipients.

/** A terminal shows the status in place of the states and results. Scripts rely on the order of the columns in a pipe. */
export function commandColumns(isForScreen: boolean): readonly Column<CommandItem>[] {
  const status: Column<CommandItem> = { head: 'STATUS', plain: isForScreen ? statusText : statusBesideResults }
  const name = identifiers('NAME', (command: CommandItem) => command.name)
  const results = recipientResults.map((result) =>
    numbers(result.toUpperCase(), ({ results }: CommandItem) => results[result]),
  )
  return [
    identifiers('ID', ({ id }) => id),
    ...(isForScreen ? [name] : []),
    'created',
    { head: 'STATE', plain: stateOf },
    numbers('DEVICES', ({ total }) => total),
    ...(isForScreen ? [status] : results),
    shortened('TOPIC', ({ topic }) => topic),
    identifiers('TO', ({ selection }) => selection),
    ...(isForScreen ? [] : [status, name]),
  ]
}

/** The column FAILED counts the result `failed`, which covers two statuses. */
function statusBesideResults(command: CommandItem): string {
  const notSent = command.statuses['not-sent']
  return `${statusText(command)}${notSent ? ' (FAILED includes not sent)' : ''}`
}

/** See `commandColumns`. */
export function recipientColumns(isForScreen: boolean): readonly Column<RecipientItem>[] {
  const status: Column<RecipientItem> = {
    head: 'STATUS',
    plain: (row) => row.status,
    shown: (row) => wordsOf(row.status),
  }
  return [
    identifiers('DEVICE', ({ id }) => id),
    ...(isForScreen ? [status] : (['state', 'result'] as const)),
    'since',
    { head: 'WHY', plain: ({ problem, detail }) => problem ?? detail ?? '-' },
    shortened('USER', ({ user }) => user),
    { head: 'TENANT', plain: ({ tenant }) => tenant ?? '-' },
    shortened('ANSWER', ({ answer }) => answer && payloadText(answer)),
    ...(isForScreen ? [] : [status]),
    shortened('PROGRESS', ({ progress }) => progress && payloadText(progress)),
    shortened('RETRY', ({ retry }) => retry && `${wordsOf(retry.status)} in ${retry.name ?? retry.id}`),
  ]
}

function wordsOf(status: string): string {
  return status.replace('-', ' ')
}

function stateOf({ cancelled, stopped, paused, finished }: CommandItem): string {
  if (stopped) return 'stopped'
  if (cancelled !== null) return 'cancelled'
  if (paused) return 'paused'
  return finished ? 'finished' : 'open'
}

function payloadText({ payload, encoding }: Pick<CommandItem, 'payload' | 'encoding'>): string | undefined {
  return encoding === 'base64' ? `base64:${payload}` : payload
}

const shownPayloadChars = 200

function excerptOf(text: string): string {
  return text.length > shownPayloadChars ? `${text.slice(0, shownPayloadChars)}… (--json shows all of it)` : text
}

/** Scripts also get a row for each state. */
export function detailRows(command: CommandItem, isForScreen: boolean): readonly FieldRow[] {
  const { answerTopic, devicesPerMinute, states } = command
  const countedStates = isForScreen ? [] : recipientStates.filter((state) => states[state] > 0)
  const payload = payloadText(command)
  return [
    ['command', command.id],
    ['name', command.name],
    ['state', stateOf(command)],
    ['status', statusText(command)],
    ['after retries', command.afterRetries && countsText(command.afterRetries)],
    ['retried by', command.retries?.map(({ id, name }) => name ?? id).join(', ')],
    ['to', command.selection],
    ...command.incomplete.map((sentence) => ['incomplete', sentence] as const),
    ['topic', command.topic],
    ['payload', payload && excerptOf(payload)],
    ['answer', answerTopic ?? (command.answer ? 'by correlation data' : undefined)],
    ['answer if', command.answerIf],
    ['succeeds if', command.succeedsIf],
    ['fails if', command.failsIf],
    ['answer within', command.answerWithin === undefined ? undefined : formatDuration(command.answerWithin)],
    ['stop after failures', command.stopAfterFailures?.toString()],
    ['max in progress', command.maxInProgress?.toString()],
    ['rate', devicesPerMinute === undefined ? undefined : `${plural(devicesPerMinute, 'device')} per minute`],
    ['created', command.created],
    ['expires', command.expires],
    [command.stopped ? 'stopped at' : 'cancelled at', command.cancelled ?? undefined],
    ['devices', String(command.total)],
    ...countedStates.map((state) => [state, String(states[state])] as const),
    ...reasonLines(command).map((line) => ['reason', line] as const),
    ...(command.warnings ?? []).map((text) => ['warning', text] as const),
    ...stageRows(command),
  ]
}

/** A row for each stage that has begun, and one for the devices of all later stages. */
function stageRows({ stages = [], total, finished, resumable }: CommandItem): FieldRow[] {
  const rows: FieldRow[] = []
  let before = 0
  for (const { size, statuses } of stages) {
    if (statuses.waiting + statuses['not-sent'] === size) break
    // The range says more than a number, because one entry can combine several stages.
    rows.push(['stage', `${rangeText(before + 1, before + size)}: ${countsText(statuses)}`])
    before += size
  }
  const next = stages[rows.length]
  if (next && (resumable || !finished))
    rows.push(['next stage', `${countText(next.size)} of the remaining ${plural(total - before, 'device')}`])
  return rows
}

function rangeText(first: number, last: number): string {
  return first === last ? `device ${countText(first)}` : `devices ${countText(first)} to ${countText(last)}`
}

export function progressRows(recipients: readonly RecipientItem[]): FieldRow[] {
  return recipients.flatMap(({ id, progress }) =>
    progress ? [['progress', `${id}: ${excerptOf(payloadText(progress)!)}`] as const] : [],
  )
}

/** `480 succeeded, 15 waiting, 5 not sent`: the most frequent status first. */
export function statusText({ statuses }: Pick<CommandItem, 'statuses'>): string {
  return countsText(statuses)
}

function countsText(counts: Record<string, number>): string {
  return Object.entries(counts)
    .filter(([, count]) => count > 0)
    .sort(([, a], [, b]) => b - a)
    .map(([status, count]) => `${countText(count)} ${wordsOf(status)}`)
    .join(', ')
}

/** `15 devices: the device is not connected`, for each reason. */
export function reasonLines(command: CommandItem): string[] {
  return Object.entries(command.reasons)
    .filter(([, count]) => count > 0)
    .sort(([, a], [, b]) => b - a)
    .map(([reason, count]) => `${plural(count, 'device')}: ${reasonSentence(reason as RecipientReason, command)}`)
}

const barWidth = 20

/** `[##########----------] 250 of 500: 250 succeeded, 250 waiting`. */
export function progressText(command: CommandItem): string {
  const { total, results } = command
  const ended = total - results.open
  const bar = '#'.repeat(Math.floor((barWidth * ended) / total)).padEnd(barWidth, '-')
  return `[${bar}] ${countText(ended)} of ${countText(total)}${command.paused ? ', paused' : ''}: ${statusText(command)}`
}
