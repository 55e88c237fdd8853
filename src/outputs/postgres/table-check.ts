// Why a table that exists would refuse every row of an output. It only reads the catalog, so it waits for no lock and fires no trigger.

import type pg from 'pg'
import type { TableReport } from '../table-setup.ts'
import type { TargetTable } from './table.ts'
import type { RowShape } from './values.ts'

// $3 has the filled columns, and $4 those that an update changes. COPY may fill an identity column, unlike INSERT.
const selectFacts = `with filled as (select attname, attnum, attgenerated, attidentity, one = any ($4::text[]) as changes
    from unnest($3::text[]) one join pg_attribute on attrelid = $1::regclass and attname = (parse_ident(one))[1])
  select (select bool_and(has_column_privilege(c.oid, attnum, 'insert')) from filled) as "mayInsert",
    (select bool_and(not changes or has_column_privilege(c.oid, attnum, 'update')) from filled) as "mayUpdate",
    (select bool_and(has_column_privilege(c.oid, attnum, 'select')) from filled) as "mayRead",
    coalesce((select bool_and(has_table_privilege(to_regclass($2), one)) from unnest(array['select', 'insert', 'update']) one),
      has_schema_privilege(relnamespace, 'create')) as "mayNote",
    not row_security_active(c.oid) or exists (select from pg_policy, unnest(polroles) one
      where polrelid = c.oid and polpermissive and polcmd in ('*', 'a')
        and case when one = 0 then true else pg_has_role(one, 'usage') end) as "hasPolicy",
    (select min(s.oid::regclass::text) from pg_attrdef d
        join pg_depend on (classid, objid, refclassid) = ('pg_attrdef'::regclass, d.oid, 'pg_class'::regclass)
        join pg_class s on s.oid = refobjid
      where adrelid = c.oid and adnum not in (select attnum from filled)
        and case when s.relkind = 'S' then not has_sequence_privilege(s.oid, 'usage, update') end) as "deniedSequence",
    (select min(attname::text) from filled where attgenerated <> '' or (attidentity = 'a' and not $5)) as generated
  from pg_class c where c.oid = $1::regclass`

interface TableFacts extends Record<'mayInsert' | 'mayUpdate' | 'mayRead' | 'mayNote' | 'hasPolicy', boolean> {
  readonly deniedSequence: string | null
  readonly generated: string | null
}

/** @param table with its key, for `onConflict: update` */
export async function accessProblem(
  client: pg.Client,
  table: TargetTable,
  skipsConflicts: boolean,
): Promise<string | undefined> {
  const { name, positions, columns, key } = table
  const changed = key ? columns.filter((_, at) => !key.columns.includes(at)) : []
  const values = [name, positions, columns, changed, table.takesCopy && !skipsConflicts && !key]
  const facts = (await client.query<TableFacts>(selectFacts, values)).rows[0]!
  const mayNot = 'the user of the connector may not'
  if (!facts.mayInsert) return `${mayNot} write to ${name}`
  if (!facts.mayUpdate) return `${mayNot} update ${name}, which onConflict: update needs`
  if (key && !facts.mayRead) return `${mayNot} read ${name}, which onConflict: update needs`
  if (key && !table.allowsPlpgsql) return `${mayNot} use the language plpgsql, which onConflict: update needs`
  if (facts.deniedSequence !== null) return `${mayNot} use the sequence ${facts.deniedSequence}`
  if (!facts.hasPolicy) return `${name} has row-level security, and no policy lets the user of the connector insert`
  if (facts.generated !== null) return `the column ${facts.generated} of ${name} is generated: remove it from columns`
  return facts.mayNote ? undefined : `${mayNot} create or change ${positions}`
}

const number = '(smallint|integer|bigint|numeric|real|double precision)'
const time = '(date|timestamp)'
const named = (...types: string[]): RegExp => new RegExp(`^(${types.join('|')})($|[ (])`)
const scalars = named(number, time, 'boolean', 'uuid')

/** By the type that a new column would get: the types that cannot read its values. Other texts and fields may hold anything. */
const unsuitable: Readonly<Record<string, RegExp>> = {
  timestamptz: named(number, 'boolean', 'uuid'),
  boolean: named(number, time, 'uuid'),
  bigint: named('uuid'),
  numeric: named('uuid'),
  float8: named('uuid'),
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
