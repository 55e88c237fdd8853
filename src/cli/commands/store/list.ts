import { internalSessionText } from '../../../sessions/stored/stored-sessions.ts'
import { unpackGrant } from '../../../routing/delivery.ts'
import type { Message } from '../../../base/message/message.ts'
import { neverExpires } from '../../../mqtt/session-expiry.ts'
import type { OfflineQueue, OfflineStore } from '../../../store/inspect/offline.ts'
import { Entry } from '../../../store/port.ts'
import { type Io, noteLines, usageError, CliError, Exit } from '../../support/io.ts'
import { printRecord } from '../../support/output.ts'
import type { StoreListFlags } from '../store.ts'
import { damageText, plainDamage } from './damages.ts'
import { statsOf, indexStats, tableStats, tablesText, timeOf, userQueues } from './stats.ts'
import { filesIn, type OpenedData, withStore } from './open.ts'
import type { ListedSession } from './sessions.ts'
import { bytesText, countText, escapeControls, plural, sum } from '../../support/text.ts'
import { csvLine } from '../../../admin/api/csv-text.ts'
import { table, widthOf } from '../../support/table.ts'

/** Prints the sessions and retained messages of a data directory. @throws CliError when damage was found */
export async function list(directory: string, flags: StoreListFlags, io: Io): Promise<void> {
  if (flags.csv && flags.sessions && flags.retained)
    throw usageError('a CSV file can hold only one list: specify --sessions or --retained')
  const listing = await withStore(directory, (opened) => listingOf(opened, flags))
  if (flags.json) printRecord(io, recordOf(listing))
  else if (flags.csv) printCsv(listing, io)
  else printListing(listing, io)
  if (listing.damage.length > 0) throw new CliError(Exit.failure, '')
}

type StoreListing = ReturnType<typeof listingOf>

function listingOf(opened: OpenedData, flags: StoreListFlags) {
  const {
    json,
    limit = json || flags.csv ? Infinity : 100,
    retained: showsRetained,
    sessions: showsSessions = !showsRetained,
  } = flags
  const { path, store, folder } = opened
  const log = filesIn(folder, 'log')
  const sessions = showsSessions ? userQueues(store) : undefined
  const retained = showsRetained ? [...store.retained.values()].slice(0, limit) : undefined
  return {
    summary: {
      directory: path,
      log: { segments: log.length, bytes: sum(log, ({ bytes }) => bytes) },
      index: indexStats(opened),
      ...statsOf(store),
      tables: tableStats(store),
    },
    sessions: sessions?.slice(0, limit).map((session) => sessionRow(session, store)),
    moreSessions: (sessions?.length ?? 0) - limit,
    retained: retained?.map((message) => retainedRow(message, store.aheadMs)),
    damage: store.damage.map(plainDamage),
  }
}

function recordOf({ summary, sessions, retained, damage }: StoreListing): object {
  const { sessions: sessionCount, ...stats } = summary
  return { ...stats, sessionCount, sessions, retainedMessages: retained, damage }
}

function printListing({ summary, sessions, moreSessions, retained, damage }: StoreListing, io: Io): void {
  const { log, index, queued, streamed } = summary
  const inStreams = `${countText(streamed.messages)} in streams and outputs (${bytesText(streamed.bytes)}), `
  const files = `log ${bytesText(log.bytes)} in ${plural(log.segments, 'segment')}, index ${bytesText(index.bytes)}`
  io.stdout.write(
    `${escapeControls(summary.directory)}: ${files}\n` +
      `${plural(summary.sessions, 'session')}, ${plural(queued.messages, 'message')} queued (${bytesText(queued.bytes)}), ` +
      (streamed.messages > 0 ? inStreams : '') +
      `${countText(summary.retained.messages)} retained (${bytesText(summary.retained.bytes)})\n`,
  )
  if (Object.keys(summary.tables).length > 0) io.stdout.write(`tables: ${tablesText(summary.tables)}\n`)
  if (sessions && sessions.length > 0) io.stdout.write(`\n${sessionTable(sessions, widthOf(io.stdout))}`)
  io.stdout.write(more(moreSessions, 'session'))
  if (retained && retained.length > 0) io.stdout.write(`\n${retainedTable(retained, widthOf(io.stdout))}`)
  if (retained) io.stdout.write(more(summary.retained.messages - retained.length, 'retained message'))
  if (damage.length > 0) noteLines(io, `\n${damageText(damage)}\nfor a complete check, run godwit store verify`)
}

const sessionHeads = ['CLIENT', 'EPOCH', 'CONNECTED', 'ENDS', 'QUEUED', 'BYTES', 'QOS 2', 'WILL', 'SUBSCRIPTIONS']
const retainedHeads = ['TOPIC', 'QOS', 'BYTES', 'EXPIRES']

function printCsv({ sessions, retained = [], damage }: StoreListing, io: Io): void {
  const records =
    sessions?.map(({ clientId, epoch, connected, ends, queued, incoming, will, subscriptions }) => [
      ownerText(clientId),
      epoch,
      connected,
      ends ?? '',
      queued.messages,
      queued.bytes,
      incoming.length,
      will?.topic ?? '',
      subscriptions.map(({ filter }) => filter).join(' '),
    ]) ?? retained.map(({ topic, qos, bytes, expires }) => [topic, qos, bytes, expires ?? ''])
  io.stdout.write([sessions ? sessionHeads : retainedHeads, ...records].map(csvLine).join(''))
  if (damage.length > 0) noteLines(io, damageText(damage))
}

type SessionRow = ReturnType<typeof sessionRow>
type RetainedRow = ReturnType<typeof retainedRow>

/** When the broker was last active, and by how much the wall clock is ahead of the store's time. */
type Times = Pick<OfflineStore, 'lastMs' | 'aheadMs'>

function sessionRow({ session, messages, bytes }: ListedSession, { lastMs, aheadMs }: Times) {
  const { head, subscriptions, incoming, queue } = session
  const { number, clientId, epoch, username, online, expirySeconds, endDueStoreMs, will, willDueStoreMs } = head
  return {
    clientId,
    number,
    epoch,
    ...(username !== undefined && { username }),
    // At the time when the broker stopped.
    connected: online,
    expirySeconds: neverExpires(expirySeconds) ? null : expirySeconds,
    ends: neverExpires(expirySeconds)
      ? null
      : timeOf((online ? lastMs + expirySeconds * 1000 : endDueStoreMs) + aheadMs),
    // Format 4 stores the conditions of a subscription as another one.
    subscriptions: [...subscriptions]
      .filter(([filter]) => !filter.startsWith('$match/'))
      .map(([filter, grant]) => ({ filter, ...unpackGrant(grant) })),
    queued: { messages, bytes, ...inFlight(queue) },
    incoming: [...incoming],
    ...(will && {
      will: {
        topic: will.topic,
        qos: will.qos,
        retain: will.retain,
        bytes: will.payload.length,
        due: timeOf((online ? lastMs + Math.min(will.delaySeconds, expirySeconds) * 1000 : willDueStoreMs) + aheadMs),
      },
    }),
  }
}

/** The store records only which messages wait for PUBCOMP, not which were sent. */
function inFlight({ entries }: OfflineQueue): { released: number } {
  let released = 0
  for (let seq = entries.head; seq < entries.next; seq++)
    if ((entries.entryOf(seq) & Entry.stateBits) === Entry.released) released++
  return { released }
}

function retainedRow(message: Message, aheadMs: number) {
  const { topic, qos, payloadLength, expiresAtMs } = message
  return { topic: topic.name, qos, bytes: payloadLength, expires: timeOf(expiresAtMs + aheadMs) }
}

/** Most filters in a row on a terminal. */
const maxFilters = 3

function sessionTable(sessions: readonly SessionRow[], width: number): string {
  const rows = sessions.map(({ clientId, epoch, connected, ends, subscriptions, queued, incoming, will }) => [
    escapeControls(ownerText(clientId)),
    String(epoch),
    connected ? 'yes' : 'no',
    ends ?? 'never',
    countText(queued.messages),
    bytesText(queued.bytes),
    countText(incoming.length),
    will ? escapeControls(will.topic) : '-',
    filtersText(
      subscriptions.map(({ filter }) => filter),
      Number.isFinite(width) ? maxFilters : Infinity,
    ),
  ])
  return table([sessionHeads, ...rows], { width, hasHeads: true, right: new Set([1, 4, 5, 6]), cut: new Set([0, 7]) })
}

function filtersText(filters: readonly string[], most: number): string {
  const shown = filters.slice(0, most).map(escapeControls).join(' ')
  return filters.length > most ? `${shown} and ${countText(filters.length - most)} more` : shown || '-'
}

function retainedTable(retained: readonly RetainedRow[], width: number): string {
  const rows = retained.map(({ topic, qos, bytes, expires }) => [
    escapeControls(topic),
    String(qos),
    bytesText(bytes),
    expires ?? 'never',
  ])
  return table([retainedHeads, ...rows], { width, hasHeads: true, right: new Set([1, 2]), cut: new Set([0]) })
}

function more(count: number, what: string): string {
  return count > 0 ? `and ${plural(count, `more ${what}`)}; --limit shows them\n` : ''
}

/** The client id of a session, or the purpose of an internal session of the cluster. */
function ownerText(clientId: string): string {
  return internalSessionText(clientId) ?? clientId
}
