// Why a table that exists would refuse every row of an output. It only reads the catalog, so it fires no trigger, and waits for
// a lock only with a view or a foreign table.

import type pg from 'pg'
import { rightsProblem, type TableUse } from './rights.ts'
import type { TableReport } from './table-setup.ts'
import type { TargetTable } from './table.ts'
import type { RowShape } from './values.ts'

/** @param command as in `pg_policy.polcmd` */
const hasPolicy = (command: string): string => `(not row_security_active(c.oid) or exists (
  select from pg_policy, unnest(polroles) one where polrelid = c.oid and polpermissive and polcmd in ('*', '${command}')
    and case when one = 0 then true else pg_has_role(one, 'usage') end))`

// 8 is the bit for INSERT. The rules of type 2 and 3 are for UPDATE and INSERT.
// $2 has the filled columns. COPY may fill an identity column, unlike INSERT.
const selectFacts = `with filled as (select attname, attgenerated, attidentity
    from unnest($2::text[]) one join pg_attribute on attrelid = $1::regclass and attname = (parse_ident(one))[1])
  select
    ${hasPolicy('a')} as "hasPolicy",
    ${hasPolicy('r')} and ${hasPolicy('w')} as "hasUpdatePolicy",
    case when relkind in ('v', 'f') then pg_relation_is_updatable(c.oid, true) & 8 > 0 else relkind in ('r', 'p') end as "takesRows",
    relkind = 'p' and not exists (select from pg_inherits where inhparent = c.oid) as "lacksPartitions",
    exists (select from pg_index where indrelid = c.oid and not indimmediate) as "hasDeferrableKey",
    relkind <> 'v' and exists (select from pg_rewrite
      where ev_class = c.oid and ev_type in ('2', '3') and ev_enabled in ('O', 'A')) as "hasRule",
    (select min(attname::text) from filled where attgenerated <> '' or (attidentity = 'a' and not $3)) as generated
  from pg_class c where c.oid = $1::regclass`

interface TableFacts {
  readonly hasPolicy: boolean
  readonly hasUpdatePolicy: boolean
  readonly takesRows: boolean
  readonly lacksPartitions: boolean
  readonly hasDeferrableKey: boolean
  readonly hasRule: boolean
  readonly generated: string | null
}

/** @param table with its key, for `onConflict: update` */
export async function accessProblem(
  client: pg.Client,
  table: TargetTable,
  use: TableUse,
  skipsConflicts: boolean,
): Promise<string | undefined> {
  const { name, columns, key } = table
  const changed = key ? columns.filter((_, at) => !key.columns.includes(at)) : []
  const values = [name, columns, table.takesCopy && !skipsConflicts && !key]
  const facts = (await client.query<TableFacts>(selectFacts, values)).rows[0]!
  if (!facts.takesRows) return `${name} does not accept inserts: specify a table or an updatable view`
  if (facts.lacksPartitions) return `${name} is partitioned, and has no partitions`
  if (skipsConflicts && !key && facts.hasDeferrableKey)
    return `${name} has a deferrable constraint, which onConflict: skip cannot use`
  if ((skipsConflicts || key) && facts.hasRule)
    return `${name} has a rule for INSERT or UPDATE, which onConflict does not allow`
  const denied = await rightsProblem(client, { ...use, key })
  if (denied !== undefined) return denied
  if (!facts.hasPolicy) return `${name} has row-level security, and no policy lets the connector's user insert`
  if (changed.length > 0 && !facts.hasUpdatePolicy)
    return `${name} has row-level security, and no policy lets the connector's user read and update`
  if (facts.generated !== null) return `the column ${facts.generated} of ${name} is generated: remove it from columns`
  return undefined
}

const number = '(smallint|integer|bigint|numeric|real|double precision)'
const time = '(date|timestamp)'
const named = (...types: string[]): RegExp => new RegExp(`^(${types.join('|')})($|[ (])`)
const scalars = named(number, time, 'boolean', 'uuid')

/** By the type that a new column would get: the types that cannot read its values. Other texts and fields may hold anything. */
const unsuitable: Readonly<Record<string, RegExp>> = {
  timestamptz: named(number, 'boolean', 'uuid', 'time', 'interval'),
  boolean: named(number, time, 'uuid'),
  bigint: named('uuid'),
  numeric: named('uuid'),
  'double precision': named('uuid'),
}

export function typeProblem(shape: RowShape, found: TableReport['columns']): string | undefined {
  for (const { name, definition, expression, isArrivalTime } of shape.columns) {
    const column = found.find((one) => one.name === name) ?? found.find((one) => one.name === name.toLowerCase())!
    const source = expression?.source.trim() ?? name
    const isText = expression === undefined || source === 'topic'
    const refused = isArrivalTime ? unsuitable.timestamptz : isText ? scalars : unsuitable[definition]
    if (refused?.test(column.type))
      return `the column ${column.name} has the type ${column.type}, which cannot hold ${source}: change one of them`
  }
  return undefined
}
