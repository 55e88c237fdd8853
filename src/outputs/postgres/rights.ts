// The rights that the user of an output lacks, with the statements that give them. Names are looked up in the catalog, because
// `to_regclass` fails or finds nothing without the right to use the schema.

import pg from 'pg'
import { deniedCode, type MissingRight, missingRightsText } from '../../base/platform/postgres/grants.ts'
import { CreationDeniedError, TableSetupError } from './failures.ts'
import { positionsName } from './positions.ts'
import type { TargetTable } from './table.ts'
import type { RowShape } from './values.ts'

/** What an output does with its table. */
export interface TableUse {
  /** The name of the table, after that of its schema if one is given. */
  readonly path: readonly string[]
  readonly shape: RowShape
  readonly updatesConflicts: boolean
  /** The columns that an update leaves alone, if they are known. */
  readonly key?: TargetTable['key']
}

interface SchemaFacts {
  readonly role: string
  readonly schema: string
  readonly mayUse: boolean
  readonly mayCreate: boolean
  /** Null: the table does not exist. */
  readonly tableId: number | null
  readonly table: string | null
  /** Null: the table of positions does not exist. */
  readonly mayStorePositions: boolean | null
}

interface TableFacts {
  readonly mayInsert: boolean
  readonly mayUpdate: boolean
  readonly mayRead: boolean
  readonly mayUsePlpgsql: boolean
  readonly deniedSequences: string[]
}

/** The schemas of the search path, also those that `current_schemas` leaves out because the user may not use them. */
const searchPath = `array(select case when one[1] = '"$user"' then current_user::text
    when one[1] like '"%' then replace(substr(one[1], 2, length(one[1]) - 2), '""', '"') else lower(one[1]) end
  from regexp_matches(current_setting('search_path'), '"(?:[^"]|"")*"|[^,[:space:]]+', 'g') one)`

// $1 is the schema or null, and $2 the table. It chooses the schema in which the table is found, or else would be created.
const selectSchema = `select * from (
    select quote_ident(current_user) as role, quote_ident(nspname) as schema, place,
      has_schema_privilege(n.oid, 'usage') as "mayUse", has_schema_privilege(n.oid, 'create') as "mayCreate",
      c.oid as "tableId", quote_ident(nspname) || '.' || quote_ident(c.relname) as table, c.relname = $2 as "isExact",
      (select bool_and(has_table_privilege(p.oid, one)) from pg_class p, unnest(array['select', 'insert', 'update']) one
        where p.relnamespace = n.oid and p.relname = '${positionsName}') as "mayStorePositions"
    from unnest(case when $1::text is null then ${searchPath} else array[$1, lower($1)] end) with ordinality path (name, place)
      join pg_namespace n on nspname = path.name
      left join pg_class c on c.relnamespace = n.oid and c.relname in ($2::text, lower($2))) schemas
  order by "mayUse" and "tableId" is not null desc, "mayUse" and "mayCreate" desc, "tableId" is not null desc, "mayUse" desc,
    "isExact" desc, place
  limit 1`

// $2 has the filled columns, and $3 those that an update changes.
const selectTable = `with filled as (select distinct on (one) attnum, one = any ($3::text[]) as changes
    from unnest($2::text[]) one join pg_attribute on attrelid = $1 and attname in (one, lower(one))
    order by one, attname = one desc)
  select not exists (select from filled where not has_column_privilege($1::oid, attnum, 'insert')) as "mayInsert",
    not exists (select from filled where changes and not has_column_privilege($1::oid, attnum, 'update')) as "mayUpdate",
    not exists (select from filled where not has_column_privilege($1::oid, attnum, 'select')) as "mayRead",
    not exists (select from pg_language l where lanname = 'plpgsql' and not has_language_privilege(l.oid, 'usage')) as "mayUsePlpgsql",
    array(select distinct format('%I.%I', nspname, s.relname) from pg_attrdef d
        join pg_depend on (classid, objid, refclassid) = ('pg_attrdef'::regclass, d.oid, 'pg_class'::regclass)
        join pg_class s on s.oid = refobjid join pg_namespace n on n.oid = s.relnamespace
      where adrelid = $1 and adnum not in (select attnum from filled)
        and case when s.relkind = 'S' then not has_sequence_privilege(s.oid, 'usage, update') end order by 1) as "deniedSequences"`

const selectOwner = `select pg_has_role(relowner, 'usage') as "isOwner", relowner::regrole::text as owner
  from pg_class where oid = $1::regclass`

/** SQLSTATE `invalid_schema_name`. It also means that the user may use no schema of the search path. */
const noSchemaCode = '3F000'

/** Names all missing rights at once, so that one repair is enough. Undefined: none is missing. */
export async function rightsProblem(client: pg.Client, use: TableUse): Promise<string | undefined> {
  const facts = await schemaFacts(client, use)
  if (facts === undefined) return undefined
  const rights = [...schemaRights(facts), ...(await tableRights(client, facts, use))]
  return missingRightsText("the output's user", rights)
}

/** Without the right to use its schema, a table would seem not to exist. @throws TableSetupError */
export async function checkSchemaUse(client: pg.Client, use: TableUse): Promise<void> {
  if ((await schemaFacts(client, use))?.mayUse === false) throw new TableSetupError(await rightsProblem(client, use))
}

/**
 * Replaces an error that a missing right has caused by one that has the `grant`. It may roll back.
 * The rights are not checked in advance, because rules and triggers can make some of them unnecessary.
 * @throws TableSetupError
 */
export async function throwIfDenied(client: pg.Client, use: TableUse, error: unknown): Promise<void> {
  if (!(error instanceof CreationDeniedError) && !mayLackRight(error)) return
  await client.query('rollback')
  const problem = await rightsProblem(client, use)
  if (problem === undefined) return
  const alternative =
    error instanceof CreationDeniedError ? `. Or keep the privileges, and run: ${error.statements}` : ''
  throw new TableSetupError(problem + alternative)
}

/**
 * Undefined: the user may change the table.
 * @param table quoted
 * @param statement the `alter table` that adds a column
 */
export async function ownerProblem(client: pg.Client, table: string, statement: string): Promise<string | undefined> {
  const { rows } = await client.query<{ isOwner: boolean; owner: string }>(selectOwner, [table])
  const [facts] = rows
  if (facts === undefined || facts.isOwner) return undefined
  return `only the owner of ${table} may add a column, and no grant gives that privilege. Run this as ${facts.owner}: ${statement}`
}

/** A policy that refuses one row has the same code. */
function mayLackRight(error: unknown): boolean {
  if (!(error instanceof pg.DatabaseError)) return false
  return error.code === noSchemaCode || (error.code === deniedCode && error.routine !== 'ExecWithCheckOptions')
}

/** Undefined: there is no such schema. */
async function schemaFacts(client: pg.Client, { path }: TableUse): Promise<SchemaFacts | undefined> {
  return (await client.query<SchemaFacts>(selectSchema, [path.at(-2) ?? null, path.at(-1)])).rows[0]
}

function schemaRights({ role, schema, mayUse, mayCreate, table, mayStorePositions }: SchemaFacts): MissingRight[] {
  const rights: MissingRight[] = []
  const positions = `${schema}.${positionsName}`
  if (!mayUse)
    rights.push({ action: `use the schema ${schema}`, statement: `grant usage on schema ${schema} to ${role}` })
  if (!mayCreate && (table === null || mayStorePositions === null))
    rights.push({
      action: table === null ? `create a table in the schema ${schema}` : `create ${positions} for its position`,
      statement: `grant create on schema ${schema} to ${role}`,
    })
  if (mayStorePositions === false)
    rights.push({
      action: `store its position in ${positions}`,
      statement: `grant select, insert, update on ${positions} to ${role}`,
    })
  return rights
}

async function tableRights(
  client: pg.Client,
  { role, tableId, table }: SchemaFacts,
  { shape, updatesConflicts, key }: TableUse,
): Promise<MissingRight[]> {
  if (table === null) return []
  const filled = shape.columns.map(({ name }) => name)
  const changed = updatesConflicts ? filled.filter((_, at) => key?.columns.includes(at) !== true) : []
  const [facts] = (await client.query<TableFacts>(selectTable, [tableId, filled, changed])).rows
  if (facts === undefined) return []
  const rights: MissingRight[] = []
  const add = (action: string, right: string): void =>
    void rights.push({ action, statement: `grant ${right} to ${role}` })
  const forUpdate = 'for onConflict: update'
  if (!facts.mayInsert) add(`write to ${table}`, `insert on ${table}`)
  if (!facts.mayUpdate) add(`update ${table} ${forUpdate}`, `update on ${table}`)
  if (updatesConflicts && !facts.mayRead) add(`read ${table} ${forUpdate}`, `select on ${table}`)
  if (updatesConflicts && !facts.mayUsePlpgsql)
    add(`use the language plpgsql ${forUpdate}`, 'usage on language plpgsql')
  for (const sequence of facts.deniedSequences) add(`use the sequence ${sequence}`, `usage on sequence ${sequence}`)
  return rights
}
