// Finds the table of an output in the catalog, and creates what may be created.

import pg from 'pg'
import type { ProposedTypes } from '../proposal/types.ts'
import { addColumnsStatement, type ColumnDefinition, extraColumn } from './alter-table.ts'
import { creationStatement } from './create-table.ts'
import { defaultKey } from './default-table.ts'
import { CreationDeniedError, TableSetupError } from './failures.ts'
import { createPositions, positionsName } from './positions.ts'
import { findKey, type UpsertKey } from './upsert.ts'
import type { ColumnType, RowShape } from './values.ts'

export interface TargetTable {
  /** This and the other names are qualified and quoted. */
  readonly name: string
  /** With quotes also where SQL needs none, because PL/pgSQL reserves more words. */
  readonly quotedName: string
  readonly positions: string
  /** In the order of the shape, followed by the extra column with `hasExtra`. */
  readonly columns: readonly string[]
  readonly hasExtra: boolean
  /** The database has the encoding UTF8. */
  readonly isUnicode: boolean
  readonly types: readonly ColumnType[]
  /** For each column: the name of its type, if that is composite. */
  readonly composites: readonly (string | null)[]
  /** For each column: the modifier of its type, if that is an interval with one. */
  readonly intervalModifiers: readonly (number | null)[]
  readonly allowsPlpgsql: boolean
  /** The table may have a trigger that fires for a new row, and not for one with a stored key. */
  readonly hasAfterInsert: boolean
  /** COPY does not work with views and row-level security, and ignores rules. */
  readonly takesCopy: boolean
  /** Only with `onConflict: update`. */
  readonly key?: UpsertKey
}

interface CatalogColumn extends ColumnType {
  readonly column: string
  readonly typeName: string
  readonly isRequired: boolean
  readonly composite: string | null
  readonly intervalModifier: number | null
  readonly mayInsert: boolean
  readonly mayUpdate: boolean
  // The same in all rows.
  readonly isUnicode: boolean
  readonly path: string[]
  readonly allowsPlpgsql: boolean
  readonly hasAfterInsert: boolean
  readonly name: string
  readonly schema: string
  readonly takesCopy: boolean
  readonly hasPositions: boolean
}

const timeOutputs = `('timestamptz_out', 'timestamp_out', 'date_out')`

// `e` is the type within all domains and arrays. `pg_partition_tree` would lock each partition.
// With `quote_all_identifiers`, the names of functions have quotes.
const catalogColumns = `
  select format('%I.%I', nspname, relname) as name, quote_ident(nspname) as schema, attname as column,
    array[nspname, relname]::text[] as path, format_type(atttypid, atttypmod) as "typeName",
    exists (select from pg_language l where lanname = 'plpgsql' and has_language_privilege(l.oid, 'usage')) as "allowsPlpgsql",
    current_setting('server_encoding') = 'UTF8' as "isUnicode",
    has_column_privilege(c.oid, attnum, 'insert') as "mayInsert",
    has_column_privilege(c.oid, attnum, 'update') and has_column_privilege(c.oid, attnum, 'select') as "mayUpdate",
    case when e.oid = 'interval'::regtype then nullif(base.modifier, -1) end as "intervalModifier",
    relkind <> 'v' and not relhasrules and not row_security_active(c.oid) as "takesCopy",
    exists (select from pg_class where relnamespace = n.oid and relname = '${positionsName}') as "hasPositions",
    relkind = 'v' or exists (select from pg_trigger where not tgisinternal and tgtype & 7 = 5
      and (tgrelid = c.oid or c.oid in (select relid from pg_partition_ancestors(tgrelid)))) as "hasAfterInsert",
    case when t.typcategory = 'C' then format('%s.%I', t.typnamespace::regnamespace, t.typname) end as composite,
    t.typcategory = 'A' as "isArray",
    (select setting like '%MDY' and source not in ('user', 'database', 'database user', 'client')
      from pg_settings where name = 'DateStyle') as "isMonthFirst",
    btrim(e.typoutput::text, '"') = 'timestamptz_out' as "isInstant",
    (select array_agg(btrim(f.typoutput::text, '"') in ${timeOutputs} order by place) from (
        select a.atttypid, a.attnum from pg_attribute a where a.attrelid = e.typrelid and a.attnum > 0 and not a.attisdropped
        union all select rngsubtype, generate_series(1, 2) from pg_range where rngtypid = e.oid) fields (id, place)
      join pg_type f on f.oid = fields.id having bool_or(btrim(f.typoutput::text, '"') in ${timeOutputs})) as "timeFields",
    case when btrim(e.typoutput::text, '"') = 'json_out' then 'json'
      when btrim(e.typoutput::text, '"') = 'jsonb_out' then 'jsonb'
      when btrim(e.typoutput::text, '"') in ('int2out', 'int4out', 'int8out') then 'integer'
      when btrim(e.typoutput::text, '"') = 'byteaout' then 'bytes'
      when btrim(e.typoutput::text, '"') in ${timeOutputs} then 'time'
      when btrim(e.typoutput::text, '"') = 'timetz_out' or e.typname = 'tstzmultirange'
        or e.oid in (select rngtypid from pg_range where rngsubtype = 'timestamptz'::regtype) then 'zoned'
      when e.typcategory = 'N' then 'number'
      when e.typcategory = 'S' then 'text' else 'other' end as kind,
    attnotnull and not atthasdef and attidentity = '' and t.typdefault is null and not relhasrules
      and not exists (select from pg_trigger where not tgisinternal and tgtype & 7 = 7
        and (tgrelid = c.oid or c.oid in (select relid from pg_partition_ancestors(tgrelid)))) as "isRequired"
  from pg_class c
    join pg_namespace n on n.oid = relnamespace
    join pg_attribute on attrelid = c.oid and attnum > 0 and not attisdropped
    join pg_type t on t.oid = atttypid
    cross join lateral (
      with recursive nested (id, modifier, depth) as (select t.oid, atttypmod, 0 union all
        select coalesce(nullif(typbasetype, 0), typelem), greatest(modifier, typtypmod), depth + 1
        from nested join pg_type p on p.oid = id where typtype = 'd' or typcategory = 'A')
      select * from nested where id <> 0 order by depth desc limit 1) base
    join pg_type e on e.oid = base.id
  where c.oid = coalesce(to_regclass($1), to_regclass(lower($1)))
  order by attnum`

/**
 * A name is first taken as written, and then in small letters, as SQL stores a name without quotes.
 * @param path the name of the table, after that of its schema if one is given
 * @param proposeTypes for the SQL in the error if the table or a column is missing
 * @throws TableSetupError
 */
export async function prepareTable(
  client: pg.Client,
  path: readonly string[],
  shape: RowShape,
  onConflict: 'reject' | 'skip' | 'update',
  proposeTypes?: () => Promise<ProposedTypes>,
): Promise<TargetTable> {
  const needsKey = onConflict === 'update'
  const written = path.map(pg.escapeIdentifier).join('.')
  const inspect = async (): Promise<CatalogColumn[]> =>
    (await client.query<CatalogColumn>(catalogColumns, [written])).rows
  let found = await inspect()
  const missing = shape.columns.filter(({ name }) => columnOf(found, name) === undefined)
  const types = missing.length > 0 ? await proposeTypes?.() : undefined
  const proposed = missing.map(({ name, definition }) => ({ name, definition: types?.get(name) ?? definition }))
  if (found.length === 0) {
    const key = defaultKey(shape)
    const hasKey = needsKey || (onConflict === 'skip' && key === undefined)
    const statement = creationStatement(written, shape, proposed, hasKey ? [key ?? '…'] : [])
    if (key === undefined)
      throw new TableSetupError(`the table ${written} does not exist. Create it, with the types you need: ${statement}`)
    await create(client, written, statement, needsKey ? 'select, insert, update' : 'insert')
    found = await inspect()
  }
  const extra = shape.stored && extraOf(found, needsKey)
  const table = tableOf(found, shape, defaultKey(shape) === undefined ? proposed : [], extra)
  if (!found[0]!.hasPositions)
    await create(client, table.positions, createPositions(table.positions), 'select, insert, update')
  return needsKey ? { ...table, key: await findKey(client, table, shape) } : table
}

/** As `prepareTable`, but creates nothing. @param written quoted @throws TableSetupError */
export async function existingTable(client: pg.Client, written: string, shape: RowShape): Promise<TargetTable> {
  const { rows } = await client.query<CatalogColumn>(catalogColumns, [written])
  if (rows.length === 0) throw new TableSetupError(`the table ${written} does not exist`)
  return tableOf(rows, shape)
}

/** False: no row can violate a key, because there is none, or only on generated ids. Rules and triggers may write to other tables. */
export async function canConflict(client: pg.Client, { name, columns }: TargetTable): Promise<boolean> {
  const isOfTable = (id: string): string =>
    `(${id} = c.oid or c.oid in (select relid from pg_partition_ancestors(${id})))`
  const text = `select from pg_class c where oid = $1::regclass and (relkind not in ('r', 'p') or relhasrules
    or exists (select from pg_trigger where not tgisinternal and tgtype & 7 = 7 and ${isOfTable('tgrelid')})
    or exists (select from pg_index where (indisunique or indisexclusion) and ${isOfTable('indrelid')}
      and not exists (select from pg_attribute left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
        where attrelid = indrelid and attnum = any ((indkey::int2[])[0:indnkeyatts - 1])
          and format('"%s"', attname) <> all ($2)
          and (attidentity <> '' or pg_get_expr(adbin, adrelid) ~ '^"?nextval|(random_uuid|uuid_generate_v[14]|uuidv[47])"?[(]'))))`
  return (await client.query(text, [name, columns])).rows.length > 0
}

/** The quoted columns in the partition key of a table, also those in its expressions. */
export async function partitionKey(client: pg.Client, schema: string, table: string): Promise<string[]> {
  const text = `select attname from pg_depend join pg_attribute on (attrelid, attnum) = (objid, objsubid)
      join pg_class c on c.oid = objid join pg_namespace n on n.oid = relnamespace
    where classid = 'pg_class'::regclass and refobjid = objid and deptype = 'i' and nspname = $1 and relname = $2`
  const { rows } = await client.query<{ attname: string }>(text, [schema, table])
  return rows.map(({ attname }) => pg.escapeIdentifier(attname))
}

function columnOf(found: readonly CatalogColumn[], name: string): CatalogColumn | undefined {
  return found.find(({ column }) => column === name) ?? found.find(({ column }) => column === name.toLowerCase())
}

/** Rights that were granted for the other columns must remain sufficient. */
function extraOf(found: readonly CatalogColumn[], updates: boolean): CatalogColumn | undefined {
  const extra = found.find(({ column, typeName }) => column === extraColumn && typeName === 'jsonb')
  return extra?.mayInsert && (!updates || extra.mayUpdate) ? extra : undefined
}

/** @param missing the columns for which the error has an `alter table` */
function tableOf(
  found: readonly CatalogColumn[],
  shape: RowShape,
  missing: readonly ColumnDefinition[] = [],
  extra?: CatalogColumn,
): TargetTable {
  const { name, path, schema, takesCopy, hasAfterInsert, allowsPlpgsql, isUnicode } = found[0]!
  const filled = shape.columns.map(({ name: wanted }) => {
    const column = columnOf(found, wanted)
    if (column) return column
    const names = found.map((one) => one.column).join(', ')
    const problem = `the table ${name} has no column ${wanted}: add it, or set columns to some of ${names}`
    throw new TableSetupError(
      missing.length === 0 ? problem : `${problem}. Only its owner may add it: ${addColumnsStatement(name, missing)}`,
    )
  })
  if (extra) filled.push(extra)
  const unfilled = found.find((column) => column.isRequired && !filled.includes(column))
  if (unfilled)
    throw new TableSetupError(
      `the column ${unfilled.column} of ${name} needs a value: add it to columns, or give it a default`,
    )
  return {
    name,
    quotedName: path.map(pg.escapeIdentifier).join('.'),
    positions: `${schema}.${positionsName}`,
    columns: filled.map(({ column }) => pg.escapeIdentifier(column)),
    hasExtra: extra !== undefined,
    isUnicode,
    types: filled.map(({ typeName, kind, isArray, isInstant, timeFields, isMonthFirst }) => ({
      typeName,
      kind,
      isArray,
      isInstant,
      timeFields,
      isMonthFirst,
    })),
    composites: filled.map(({ composite }) => composite),
    intervalModifiers: filled.map(({ intervalModifier }) => intervalModifier),
    allowsPlpgsql,
    hasAfterInsert,
    takesCopy,
  }
}

async function create(client: pg.Client, name: string, statement: string, rights: string): Promise<void> {
  try {
    await client.query(statement)
  } catch (error) {
    if (!(error instanceof pg.DatabaseError)) throw error
    // Another output has created it at the same time.
    if (['42P07', '42710', '23505'].includes(error.code!)) return
    if (error.code !== '42501') throw error
    const { rows } = await client.query<{ role: string }>('select quote_ident(current_user) as role')
    const grant = `grant ${rights} on ${name} to ${rows[0]!.role}`
    throw new CreationDeniedError(error.message, `${statement}; ${grant}`)
  }
}
