// The tables of database.ts. Names are found through the search path, which has only the configured schema.

/** Without compression, which would limit the write rate. */
export const createTables = `
  create table replica_copies (
    node text primary key, epoch bigint not null, holder text not null, folder text not null, stand_in text,
    address text not null, store_id bigint not null, format integer not null, fails_over boolean not null,
    lease_end timestamptz not null, is_current boolean not null default false, last_commit bigint not null default 0,
    published bigint not null default 0, synced bigint not null default 0
  ) with (fillfactor = 20);
  create table replica_files (
    node text, id text, name text not null, size bigint not null, primary key (node, id)
  ) with (fillfactor = 50);
  create table replica_removed (node text, file text, primary key (node, file));
  create table replica_chunks (
    node text, file text, commit bigint, position bigint not null, bytes bytea not null, primary key (node, file, commit)
  ) with (vacuum_truncate = false, toast.vacuum_truncate = false);
  alter table replica_chunks alter bytes set storage external`

const settings = {
  default_transaction_isolation: 'read committed',
  // A commit that has not waited for the standby is reported as a warning.
  client_min_messages: 'warning',
  bytea_output: 'hex',
  // Sessions behind a cut link must neither keep their locks nor accumulate.
  lock_timeout: '2500',
  idle_in_transaction_session_timeout: '5000',
  tcp_keepalives_idle: '2',
  tcp_keepalives_interval: '1',
  tcp_keepalives_count: '3',
  // With outdated statistics, each read of some chunks would sort all chunks of the file.
  enable_sort: 'off',
  jit: 'off',
  // Otherwise a checkpoint syncs hundreds of megabytes at once, and all commits wait for it.
  backend_flush_after: '1MB',
}

/** $1: the schema. */
export const prepareSession = `
  select current_setting('transaction_read_only') = 'off' as "isPrimary",
    to_regnamespace(quote_ident($1)) is not null as "hasSchema",
    to_regclass(quote_ident($1) || '.replica_chunks') is not null as "hasTables",
    set_config('search_path', quote_ident($1), false),
    set_config('synchronous_commit',
      case current_setting('synchronous_commit') when 'remote_apply' then 'remote_apply' else 'on' end, false),
    ${Object.entries(settings)
      .map(([name, value]) => `set_config('${name}', '${value}', false)`)
      .join(', ')}`

const state = `node, epoch, holder, folder, stand_in as "standIn", address, store_id as "storeId", format,
  fails_over as "failsOver", is_current as "isCurrent", last_commit as commit, synced,
  ceil(extract(epoch from lease_end - clock_timestamp()) * 1000)::bigint as "leaseLeftMs"`

export const list = `select ${state} from replica_copies order by node`

export const read = `
  select ${state}, (
    select coalesce(json_agg(json_build_object('id', id, 'name', name, 'size', size) order by name), '[]')
    from replica_files where node = $1
  ) as files
  from replica_copies where node = $1`

const claimColumns = 'epoch, holder, folder, stand_in, address, store_id, format, fails_over, lease_end'
const claimValues = `$2::bigint + 1, $3, $4, $5::text, $6, $7, $8, $9, clock_timestamp() + $10 * interval '1 ms'`

export const claimNew = `
  insert into replica_copies (node, ${claimColumns}) select $1, ${claimValues} where $5::text is null
  on conflict do nothing returning published, last_commit as commit`

export const claimExisting = `
  update replica_copies set (${claimColumns}) = (${claimValues})
  where node = $1 and epoch = $2::bigint and ($5::text is null or is_current and lease_end <= clock_timestamp())
  returning published, last_commit as commit`

/** $2: the last published commit. Files that were never published can be a whole store, so they are deleted later. */
export const dropUnpublished = `
  with listed as (select id from replica_files where node = $1),
  deleted as (delete from replica_chunks where node = $1 and commit > $2 and file in (table listed))
  insert into replica_removed
  select distinct node, file from replica_chunks where node = $1 and commit > $2 and file not in (table listed)
  on conflict do nothing`

/** A repetition updates the copy again, because only a transaction that writes waits for the standby. */
export const commit = `
  with owned as (
    update replica_copies set last_commit = $4::bigint, lease_end = clock_timestamp() + $5 * interval '1 ms', is_current = $6,
      published = case when $7::bigint is null then published else $4::bigint end, synced = coalesce($7::bigint, synced)
    where node = $1 and epoch = $2 and holder = $3 and last_commit in ($4::bigint - 1, $4::bigint) returning node
  ), chunk as (
    insert into replica_chunks select node, $10::text, $4::bigint, $11, $12 from owned where $10::text is not null
    on conflict do nothing
  ), changed as (
    insert into replica_files
    select node, id, name, size from owned, json_to_recordset($8) as listed (id text, name text, size bigint)
    on conflict (node, id) do update set name = excluded.name, size = excluded.size
  ), unlisted as (
    delete from replica_files where node = $1 and id = any ($9::text[]) and exists (table owned)
  ), removed as (
    insert into replica_removed select node, unnest($9::text[]) from owned on conflict do nothing
  )
  select from owned`

/** The next 4 MiB of the file $2 after the commit $3. */
const nextChunks = (condition: string): string => `
  select commit, position, bytes from (
    select *, sum(octet_length(bytes)) over (order by commit rows unbounded preceding) - octet_length(bytes) as earlier
    from replica_chunks where node = $1 and file = $2 and commit > $3 and ${condition} order by commit limit 4096
  ) as candidates where earlier < 4194304 order by commit`

export const chunks = nextChunks(
  'commit <= (select published from replica_copies join replica_files using (node) where node = $1 and id = $2)',
)

export const removedFiles = 'select file from replica_removed where node = $1'

/** Gives the last deleted commit; null at the end. */
export const deleteChunks = `
  with batch as (
    select max(commit) as last
    from (${nextChunks('exists (select from replica_removed where node = $1 and file = $2)')}) as found
  ), deleted as (
    delete from replica_chunks where node = $1 and file = $2 and commit > $3 and commit <= (table batch)
  ), ended as (
    delete from replica_removed where node = $1 and file = $2 and (table batch) is null
  )
  table batch`
