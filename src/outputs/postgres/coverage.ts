// The `Coverage` of an output, as further rows in the table of positions, so that it needs no other table or privilege.
//
//   stream                        next_offset
//   STREAM/run/ID                 the end of what the table has got of that run
//   STREAM/passed/FROM            the end of offsets that it has not got
//   STREAM/replayed/OFFSET/TIME   behind the original of a dead letter whose replay it has got

import pg from 'pg'
import type { Coverage, CoverageQuery, Position } from '../sink.ts'

/** A statement without parameters, as `movePosition`. Empty: there is nothing to store. */
export function recordCoverage(table: string, output: string, end: Position, coverage: Coverage): string {
  const rows = new Map<string, number>([
    ...coverage.runs.map(({ id, end: offset }) => [`run/${id}`, offset] as const),
    ...coverage.passed.map(([from, to]) => [`passed/${from}`, to] as const),
    ...coverage.replayed.map(([offset, atMs]) => [`replayed/${offset}/${atMs}`, offset + 1] as const),
  ])
  if (rows.size === 0) return ''
  const values = Array.from(rows, ([name, offset]) => {
    const key = [output, `${end.stream}/${name}`].map(pg.escapeLiteral).join()
    return `(${key}, ${end.generation}, ${offset}, ${end.atMs})`
  })
  return `insert into ${table} as p (output, stream, generation, next_offset, at_ms) values ${values.join()}
    on conflict (output, stream) do update set generation = excluded.generation, at_ms = excluded.at_ms,
      next_offset = case when p.stream like '%/passed/%' then greatest(p.next_offset, excluded.next_offset) else excluded.next_offset end`
}

export async function readCoverage(
  client: pg.Client,
  table: string,
  output: string,
  stream: string,
  { generation, offset }: CoverageQuery,
): Promise<Coverage> {
  const text = `select substr(stream, length($2) + 1) as name, next_offset::float8 as offset from ${table}
    where output = $1 and left(stream, length($2)) = $2 and generation >= $3 and next_offset > $4`
  const values = [output, `${stream}/`, generation, offset]
  const { rows } = await client.query<{ name: string; offset: number }>(text, values)
  const under = (prefix: string): [rest: string, offset: number][] =>
    rows.filter(({ name }) => name.startsWith(prefix)).map((row) => [row.name.slice(prefix.length), Number(row.offset)])
  return {
    runs: under('run/').map(([id, end]) => ({ id, end })),
    passed: under('passed/').map(([from, to]) => [Number(from), to]),
    replayed: under('replayed/').map(([rest, end]) => [end - 1, Number(rest.split('/')[1])]),
  }
}
