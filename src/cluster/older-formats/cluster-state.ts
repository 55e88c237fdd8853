import { isInternalSession } from '../../sessions/stored/stored-sessions.ts'
import type { RecoveredSession, Store } from '../../store/port.ts'
import type { Table } from '../../store/tables/table.ts'
import { type ClusterTables, type ExportRow, type ReceivedRow, rowKey } from '../tables.ts'
import { seqOfPacketId } from '../../sessions/ring.ts'

/** The messages of a stream between nodes that format 4 counts as one epoch. */
const epochMessages = 16_384

/** Moves the state that format 4 kept in internal sessions into tables. A crash leaves each session in one of the two forms. */
export function convertClusterState(store: Store, tables: ClusterTables, sessions: readonly RecoveredSession[]): void {
  let numbers: Map<string, number> | undefined
  const numberOf = (clientId: string) =>
    (numbers ??= new Map(sessions.map(({ clientId, number }) => [clientId, number]))).get(clientId)
  for (const session of sessions.filter(isInternalSession))
    store.atomically(() => {
      if (!convert(session, tables, numberOf)) return
      store.ended(session.number)
      session.queue.release()
      // The list of the recovered sessions stays in memory, and would keep the subscriptions there.
      session.subscriptions.clear()
    })
}

/** Copies the state in an internal session into `tables`. Returns false if the session has no state of the cluster. */
function convert(
  session: RecoveredSession,
  tables: ClusterTables,
  numberOf: (clientId: string) => number | undefined,
): boolean {
  const [kind, ...path] = session.clientId.slice(1).split('/')
  const node = path.slice(0, -1).join('/')
  const texts = () => [...session.subscriptions.keys()]
  if (kind === 'node') tables.node.set('incarnation', session.epoch)
  else if (kind === 'serial') tables.serials.set(node, session.epoch)
  else if (kind === 'in') convertStream(session, rowKey(node, path.at(-1) ?? ''), tables.incomingStreams)
  else if (kind === 'table') convertShard(session, node, tables)
  else if (kind === 'seen') setRows(tables.received, numberOf(path.join('/')), [noRanges, ...texts().map(receivedRow)])
  else if (kind === 'given') setRows(tables.exports, numberOf(path.join('/')), texts().map(exportRow))
  else return false
  return true
}

/** In the session of an incoming stream, each packet id stands for the first message with this id since the start of the epoch. */
function convertStream({ epoch, incoming }: RecoveredSession, key: string, streams: Table<number>): void {
  const first = epoch * epochMessages
  const offset = incoming.reduce((last, id) => Math.max(last, seqOfPacketId(id, first) - first), -1)
  if (offset >= 0) streams.set(key, first + offset)
}

/** In the session of a shard, the subscription `KEY` has the lower 32 bits of a value, and `^KEY` has the upper 32 bits. */
function convertShard({ subscriptions }: RecoveredSession, node: string, tables: ClusterTables): void {
  const { peerValues, peerVersions } = tables
  for (const [key, lower] of subscriptions) {
    const value = ((subscriptions.get(`^${key}`) ?? 0) >>> 0) * 2 ** 32 + (lower >>> 0)
    if (key === '^incarnation' || key === '^version')
      peerVersions.set(node, { incarnation: 0, version: 0, ...peerVersions.get(node), [key.slice(1)]: value })
    else if (!key.startsWith('^')) peerValues.set(rowKey(node, key), value)
  }
}

/** @param session the number of the session that the notes describe, or undefined if that session has ended */
function setRows<T>(table: Table<T>, session: number | undefined, notes: readonly T[]): void {
  if (session === undefined) return
  for (const [index, note] of notes.entries()) table.set(rowKey(session, index), note)
}

/** A duplicate filter exists as long as it has a note. */
const noRanges: ReceivedRow = { kind: 'ranges', floors: [], ranges: [] }

/**
 * Parses a note of a duplicate filter: `floor 17 b`, `span 3 17 b`, `since 17 b`, `exact`, or `seen 20,2,5 b` for the serials 20, 22
 * and 27 of node b.
 */
function receivedRow(text: string): ReceivedRow {
  const [kind, numbers = '', ...rest] = text.split(' ')
  const node = rest.join(' ')
  const serial = Number(numbers)
  if (kind === 'floor') return { kind: 'ranges', floors: [[node, serial]], ranges: [] }
  if (kind === 'span')
    return { kind: 'ranges', floors: [], ranges: [[rest.slice(1).join(' '), serial, Number(rest[0])]] }
  if (kind === 'since') return { kind: 'direct-since', node, serial }
  if (kind === 'exact') return { kind: 'records-direct' }
  let last = 0
  return { kind: 'serials', node, serials: numbers.split(',').map((step) => (last += Number(step))) }
}

function exportRow(text: string): ExportRow {
  const { to, at, missed, heard } = JSON.parse(text) as {
    to: string
    at: number
    missed: string[]
    heard: [string, number][]
  }
  return { to, completedTo: at, missingNodes: missed, receivedUpTo: heard }
}
