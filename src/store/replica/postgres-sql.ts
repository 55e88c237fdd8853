// The tables of database.ts. Names are found through the search path, which has only the configured schema.
//
// While any snapshot is open, PostgreSQL keeps each version of a row, and a lookup visits all versions with the same key. So
// what changes with each commit is in `replica_heads`, whose key includes the number of the commit. The head of a node
// overrides its row in `replica_copies`, and the size of its last log file in `replica_files`. Earlier versions know no heads,
// so a trigger moves the head into those tables when any version claims the copy.

import pg from 'pg'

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

/** For one transaction, because a pooler gives the session to other programs afterwards. */
const settings = Object.entries({
  lock_timeout: '2500',
  // With outdated statistics, each read of some chunks would sort all chunks of the file.
  enable_sort: 'off',
  // A plan that was made for a table with one row would later read all its versions.
  enable_seqscan: 'off',
  enable_bitmapscan: 'off',
  jit: 'off',
  // Otherwise a checkpoint syncs hundreds of megabytes at once, and all commits wait for it.
  backend_flush_after: '1MB',
}).map(([name, value]) => `${name} = '${value}'`)

/** A commit that has not waited for the standby is reported as a warning. */
const waitForStandby = `set_config('client_min_messages', 'warning', true), set_config('synchronous_commit',
  case current_setting('synchronous_commit') when 'remote_apply' then 'remote_apply' else 'on' end, true)`

/** @param schema a quoted name */
export const begin = (schema: string): string => `
  begin isolation level read committed; set local search_path = ${schema};
  ${settings.map((setting) => `set local ${setting};`).join(' ')} select ${waitForStandby}`

/** For a transaction that locks a copy, which it must not keep behind a cut link. */
export const limitIdleTime = 'set local idle_in_transaction_session_timeout = 5000'

/** Commits of other nodes wait behind a change of a table, and their leases must not end. */
export const limitLockTime = 'set local lock_timeout = 500'

/** $1: the schema. */
export const inspectSchema = `
  select count(space.oid) > 0 as "hasSchema", count(copies.oid) > 0 as "hasTables", count(attname) > 0 as "hasHeads"
  from pg_namespace as space
  left join pg_class as copies on relnamespace = space.oid and relname = 'replica_copies'
  left join pg_attribute on attrelid = copies.oid and attname = 'history'
  where nspname = $1`

/** $1: the schema. Nodes that start together change it one after the other. */
export const lockSchema = `select pg_advisory_xact_lock(hashtext('godwit replica'), hashtext($1))`

export const durabilitySettings = `
  select current_setting('fsync')::boolean as syncs, current_setting('synchronous_standby_names') <> '' as "hasStandby"`

const headOf = (node: string): string =>
  `select * from replica_heads as heads where heads.node = ${node} order by heads.commit desc limit 1`

const mergeHead = `
  declare head replica_heads;
  begin
    select * into head from (${headOf('old.node')}) as latest;
    delete from replica_heads where node = old.node and commit = head.commit;
    if tg_op = 'DELETE' then return old; end if;
    -- An earlier version does not continue the history. This one writes it back.
    new.history := null;
    if head.node is null then return new; end if;
    if new.stand_in is not null and current_setting('godwit.checked_lease', true) is distinct from 'on' and head.lease_end > clock_timestamp() then
      raise 'the lease of the replica has not ended';
    end if;
    update replica_files set size = head.tail_size where node = old.node and id = head.tail_id;
    new.last_commit := head.commit; new.published := head.published; new.synced := head.synced;
    return new;
  end`

/** A repetition writes the head again, because only a transaction that writes waits for the standby. */
const applyCommit = `
  declare
    owned record; head replica_heads; entry record; previous bigint;
    lease timestamptz := clock_timestamp() + lease_ms * interval '1 ms';
  begin
    perform ${waitForStandby};
    -- Naming the history makes this fail after a dump of an earlier version has replaced the table.
    select last_commit, published, synced, is_current, lease_end, history is null as unused into owned
    from replica_copies where node = of_node and epoch = of_epoch and holder = of_holder for no key update;
    if not found then return false; end if;
    select * into head from (${headOf('of_node')}) as latest;
    previous := head.commit;
    if coalesce(previous, owned.last_commit) not in (number - 1, number) then return false; end if;
    if owned.is_current <> now_current or owned.lease_end > lease or new_history is not null then
      update replica_copies set is_current = now_current, lease_end = lease, history = coalesce(new_history, history)
      where node = of_node;
    end if;
    if chunk_file is not null then
      insert into replica_chunks values (of_node, chunk_file, number, chunk_position, chunk_bytes) on conflict do nothing;
    end if;
    for entry in
      select * from json_to_recordset(changed) as listed (id text, name text, size bigint) order by name collate "C"
    loop
      if (entry.id, entry.name) is distinct from (head.tail_id, head.tail_name) then
        insert into replica_files values (of_node, entry.id, entry.name, entry.size)
        on conflict (node, id) do update set name = excluded.name, size = excluded.size;
      end if;
      continue when entry.name not like 'log/%' and entry.id is distinct from head.tail_id;
      if entry.id <> head.tail_id then
        update replica_files set size = head.tail_size where node = of_node and id = head.tail_id;
      end if;
      head.tail_id := entry.id; head.tail_name := entry.name; head.tail_size := entry.size;
    end loop;
    if cardinality(removed) > 0 then
      delete from replica_files where node = of_node and id = any (removed);
      insert into replica_removed select of_node, unnest(removed) on conflict do nothing;
    end if;
    delete from replica_heads where node = of_node and commit = previous;
    insert into replica_heads values (
      of_node, number, lease, case when new_synced is null then coalesce(head.published, owned.published) else number end,
      coalesce(new_synced, head.synced, owned.synced), head.tail_id, head.tail_name, head.tail_size
    );
    return true;
  end`

const inSchema = (schema: string): string =>
  `language plpgsql set search_path = ${schema} ${settings.map((setting) => `set ${setting}`).join(' ')}`

/** Extends the tables of `createTables`. Heads that exist already are those of tables that a dump has replaced. */
export const createHeads = (schema: string): string => `
  alter table replica_copies add history jsonb;
  drop table if exists replica_heads;
  create table replica_heads (
    node text, commit bigint, lease_end timestamptz not null, published bigint not null, synced bigint not null,
    tail_id text, tail_name text, tail_size bigint, primary key (node, commit)
  ) with (vacuum_truncate = false);
  create or replace function replica_merge_head() returns trigger ${inSchema(schema)} as $$${mergeHead}$$;
  create trigger merge_head before update of epoch or delete on replica_copies
  for each row execute function replica_merge_head();
  create or replace function replica_commit(
    of_node text, of_epoch bigint, of_holder text, number bigint, lease_ms float8, now_current boolean, new_synced bigint,
    new_history jsonb, changed json, removed text[], chunk_file text, chunk_position bigint, chunk_bytes bytea
  ) returns boolean ${inSchema(schema)} as $$${applyCommit}$$`

/** A function keeps its plans and settings without a session, and needs one round trip. */
export const commit = (schema: string): string =>
  `select ${schema}.replica_commit($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13) as "isApplied"`

const copies = `replica_copies as copy left join lateral (${headOf('copy.node')}) as head on true`

/** $1: the holder. The lock ends with its session, and so shows to other nodes whether that exists. */
export const showConnection = `select pg_advisory_lock_shared(hashtext('godwit holder'), hashtext($1))`

const isConnected = `hashtext(holder)::oid in (
  select objid from pg_locks where locktype = 'advisory' and classid = hashtext('godwit holder')::oid and objsubid = 2)`

const isClosed = `coalesce(history -> -1 @> jsonb_build_object('id', holder, 'isClosed', true), false)`

const state = `copy.node, epoch, holder, folder, stand_in as "standIn", address, store_id as "storeId", format,
  fails_over as "failsOver", is_current as "isCurrent", coalesce(head.commit, last_commit) as commit,
  coalesce(head.synced, copy.synced) as synced, ${isClosed} as "isClosed", ${isConnected} as "isConnected",
  ceil(extract(epoch from coalesce(head.lease_end, copy.lease_end) - clock_timestamp()) * 1000)::bigint as "leaseLeftMs"`

export const list = `select ${state} from ${copies} order by copy.node`

export const read = `
  select ${state}, history, (extract(epoch from clock_timestamp()) * 1000)::bigint as "readMs", (
    select coalesce(json_agg(json_build_object(
      'id', id, 'name', name, 'size', case when id = tail_id then tail_size else size end
    ) order by name), '[]')
    from replica_files where node = $1
  ) as files
  from ${copies} where copy.node = $1`

/** Tells the trigger that the caller checks the lease in the head. */
export const lockCopy = `select set_config('godwit.checked_lease', 'on', true) from replica_copies where node = $1 for update`

export const setHistory = 'update replica_copies set history = $2 where node = $1'

/** $2: the holder. */
export const recall = `
  update replica_copies set history = jsonb_set(history, '{-1,outputs}', '"recalled"')
  where node = $1 and holder = $2 and history -> -1 @> jsonb_build_object('id', holder, 'outputs', 'running')`

const claimColumns = 'epoch, holder, folder, stand_in, address, store_id, format, fails_over, lease_end'
const claimValues = `$2::bigint + 1, $3, $4, $5::text, $6, $7, $8, $9, clock_timestamp() + $10 * interval '1 ms'`

export const claimNew = `
  insert into replica_copies (node, ${claimColumns}) select $1, ${claimValues}
  on conflict do nothing returning published, last_commit as commit`

export const claimExisting = `
  update replica_copies set (${claimColumns}) = (${claimValues})
  where node = $1 and epoch = $2::bigint
  returning published, last_commit as commit`

/** $2: the last published commit. Files that were never published can be a whole store, so they are deleted later. */
export const dropUnpublished = `
  with listed as (select id from replica_files where node = $1),
  deleted as (delete from replica_chunks where node = $1 and commit > $2 and file in (table listed))
  insert into replica_removed
  select distinct node, file from replica_chunks where node = $1 and commit > $2 and file not in (table listed)
  on conflict do nothing`

/** The next 4 MiB of a file after a commit. The arguments are SQL. */
const nextChunks = (node: string, file: string, after: string, condition: string): string => `
  select commit, position, bytes from (
    select *, sum(octet_length(bytes)) over (order by commit rows unbounded preceding) - octet_length(bytes) as earlier
    from replica_chunks where node = ${node} and file = ${file} and commit > ${after} and ${condition}
    order by commit limit 4096
  ) as candidates where earlier < 4194304 order by commit`

/** The next published chunks. It has no parameters, so that COPY can run it. */
export function chunks(nodeName: string, fileId: string, after: number): string {
  const [node, file] = [pg.escapeLiteral(nodeName), pg.escapeLiteral(fileId)]
  const published = `
    select coalesce(head.published, copy.published) from ${copies}
    where copy.node = ${node} and exists (select from replica_files where node = ${node} and id = ${file})`
  return nextChunks(node, file, String(after), `commit <= (${published})`)
}

export const removedFiles = 'select file from replica_removed where node = $1'

/** Gives the last deleted commit; null at the end. */
export const deleteChunks = `
  with batch as (
    select max(commit) as last
    from (${nextChunks('$1', '$2', '$3', 'exists (select from replica_removed where node = $1 and file = $2)')}) as found
  ), deleted as (
    delete from replica_chunks where node = $1 and file = $2 and commit > $3 and commit <= (table batch)
  ), ended as (
    delete from replica_removed where node = $1 and file = $2 and (table batch) is null
  )
  table batch`
