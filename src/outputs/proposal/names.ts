// The names that a proposed column or table cannot have.

import { extraColumn } from '../postgres/alter-table.ts'

/** The categories R and T of `pg_get_keywords()`, up to PostgreSQL 18. Without quotes, SQL refuses them or calls a function. */
const reservedWords = `all analyse analyze and any array as asc asymmetric authorization binary both case cast check collate
  collation column concurrently constraint create cross current_catalog current_date current_role current_schema current_time
  current_timestamp current_user default deferrable desc distinct do else end except false fetch for foreign freeze from full
  grant group having ilike in initially inner intersect into is isnull join lateral leading left like limit localtime
  localtimestamp natural not notnull null offset on only or order outer overlaps placing primary references returning right
  select session_user similar some symmetric system_user table tablesample then to trailing true union unique user using
  variadic verbose when where window with`

/** Every table has these already. */
const systemColumns = 'cmax cmin ctid tableoid xmax xmin'

export const reservedNames: ReadonlySet<string> = new Set(
  `${reservedWords} ${systemColumns} ${extraColumn}`.split(/\s+/),
)
