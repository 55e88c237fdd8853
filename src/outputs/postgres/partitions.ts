import type pg from 'pg'
import { mayBeOfRow } from './failures.ts'
import { begin, insertCells } from './insert.ts'
import { partitionKey, type TargetTable } from './table.ts'
import type { MessageRows, RowFault } from './trial.ts'
import { type Cell, localTimeOf, type RowShape } from './values.ts'

interface PartitionTarget {
  readonly client: pg.Client
  readonly table: TargetTable
  readonly shape: RowShape
  /** By the offset of the message. */
  readonly arrivalsMs: ReadonlyMap<number, number>
}

/** The messages that lack a partition which any message would need, such as that for a new month. */
export async function lackingPartition(
  target: PartitionTarget,
  faults: readonly Pick<RowFault, 'error' | 'message'>[],
): Promise<Set<MessageRows>> {
  const lacking = new Set<MessageRows>()
  const known = new Map<string, boolean>()
  for (const { error, message } of faults.filter((fault) => lacksPartition(fault.error))) {
    const name = `${error.schema}.${error.table} ${Math.floor(target.arrivalsMs.get(message.offset)! / 60_000)}`
    if (!known.has(name)) known.set(name, await isForAll(target, error, message))
    if (known.get(name)!) lacking.add(message)
  }
  return lacking
}

/** A check has the same code, but a name. */
function lacksPartition({ code, table = '', constraint = '' }: pg.DatabaseError): boolean {
  return code === '23514' && constraint === '' && table !== ''
}

async function isForAll(target: PartitionTarget, error: pg.DatabaseError, message: MessageRows): Promise<boolean> {
  const { client, table, shape, arrivalsMs } = target
  const key = await partitionKey(client, error.schema ?? '', error.table!)
  const isOwn = shape.columns.map(({ isArrivalTime }, at) => !isArrivalTime && key.includes(table.columns[at]!))
  if (!isOwn.includes(true)) return key.length > 0
  if (table.types.some(({ kind }, at) => isOwn[at]! && kind !== 'time')) return false
  // The time in a payload may be wrong, so the time of the arrival is tried in its place.
  const arrival = { ms: arrivalsMs.get(message.offset)!, nanos: 0 }
  const rows = message.rows.map((row) => row.slice(0, table.columns.length))
  const timely = rows.map((row) =>
    row.map((cell, at) => (isOwn[at] ? localTimeOf(arrival, shape.columns[at]!.expression?.timezone) : cell)),
  )
  const refusal = await refusalOf(target, timely)
  if (refusal !== undefined && lacksPartition(refusal) && refusal.table === error.table) return true
  // The partition may have been created since the error.
  return (await refusalOf(target, rows)) === undefined
}

async function refusalOf({ client, table }: PartitionTarget, rows: Cell[][]): Promise<pg.DatabaseError | undefined> {
  await client.query(begin)
  try {
    await insertCells(client, table, rows, false)
    return undefined
  } catch (error) {
    if (!mayBeOfRow(error)) throw error
    return error
  } finally {
    await client.query('rollback')
  }
}
