import { readFileSync } from 'node:fs'
import pg from 'pg'
import { expect, test } from 'vitest'
import { startAdministered } from '../../cli/administered.ts'
import { AuthFiles } from '../../support/auth.ts'
import { eventually, outputNode } from '../../support/stored-outputs.ts'
import { startPostgres } from './server.ts'

test('a table is checked, created and filled, also by a second output of the same name', async () => {
  const { url, query } = await startPostgres()
  const reader = { to: url.replace('godwit@', 'reader:password@') }
  const { stored, outputs, publish } = await outputNode({ connectors: { db: { to: url }, reader } })
  const column = `a" int); --'`
  const definition = { connector: 'db', filter: 't', table: 'x; y', columns: { [column]: 'payload.a' } }
  expect(await stored.checkTable('out', definition)).toMatchObject({ exists: false })
  await expect(stored.createTable('out', definition, { types: { [column]: 'int; --' as never } })).rejects.toThrow(
    'types',
  )
  await expect(stored.createTable('out', definition, { key: ['b'] })).rejects.toThrow('key: ')
  await expect(stored.createTable('out', { ...definition, onConflict: 'update' })).rejects.toThrow(
    'nothing was created',
  )
  await expect(stored.create('out', { ...definition, table: 'godwit_positions' })).rejects.toThrow('reserved')
  expect(await stored.createTable('out', definition, { types: { [column]: 'integer' } })).toEqual({
    exists: true,
    columns: [
      { name: column, type: 'integer' },
      { name: 'godwit_extra', type: 'jsonb' },
    ],
  })
  expect((await stored.checkTable('out', { ...definition, columns: { b: '1' } })).problem).toContain('no column b')
  await query(`create user reader password 'password'`)
  expect((await stored.checkTable('out', { ...definition, connector: 'reader' })).problem).toContain('grant insert on')
  for (const a of [1, 2]) {
    await stored.create('out', definition)
    publish('t', JSON.stringify({ a }))
    await eventually(() => outputs.get('out')).toMatchObject({ sent: 1, dropped: 0, warning: undefined })
    await stored.remove('out')
  }
  expect(await query('select * from "x; y" order by 1')).toMatchObject([{ [column]: 1 }, { [column]: 2 }])

  const other = new pg.Client(url).on('error', () => {})
  await other.connect()
  await other.query('begin; lock table "x; y"; create table held (a int)')
  expect(await stored.checkTable('out', definition)).toMatchObject({ exists: true })
  await expect(stored.createTable('out', { ...definition, table: 'held' })).rejects.toThrow('lock timeout')
  await other.end()
})

test('the example of the guide stores a row', async () => {
  const guide = readFileSync('docs/guides/data-integration.md', 'utf8').split('\n## Create an output at run time\n')[1]!
  const [yaml, json] = Array.from(guide.matchAll(/```\w+\n([^`]+)```/g), (match) => match[1]!)
  const { url, query } = await startPostgres()
  const files = new AuthFiles()
  const { connectors } = files.config(yaml!.replace(/postgres:\S+/, url))
  const { run, node } = await startAdministered({ config: { connectors } })
  const words = /`godwit (outputs add [^`]+)`/.exec(guide)![1]!.split(' ')
  expect(await run(words.map((word) => (word.endsWith('.json') ? files.write(word, json!) : word)))).toMatchObject({
    code: 0,
  })
  expect((await run(['outputs', 'connectors'])).out).toContain('iot\tpostgres')
  node.broker.inject({
    topic: 'devices/meter-1/telemetry',
    payload: Buffer.from('{"temp":2.5}'),
    qos: 1,
    retain: false,
  })
  await eventually(() => query('select temp from readings')).toEqual([{ temp: 2.5 }])
})

test('the check of a table finds missing rights and unsuitable columns', async () => {
  const { url, query } = await startPostgres()
  await query(`create user writer password 'password'; grant create on schema public to writer`)
  const { stored } = await outputNode({ connectors: { db: { to: url.replace('godwit@', 'writer:password@') } } })
  const columns = { k: 'payload.k', v: 'payload.v' }
  const update = { onConflict: 'update' }
  const keyed = 'k int primary key, v int, w int'
  const secured = 'grant all on T to writer; alter table T enable row level security; create policy p on T'
  const replacedBy = (relation: string) =>
    `alter table T rename to base_T; create ${relation}; grant all on T to writer`
  const cases: [parts: string, setup: string, settings: object, problem: string | undefined][] = [
    ['id serial, k int, v int', '', {}, 'may not use the sequence'],
    ['id serial, k int, v int', 'grant usage on sequence T_id_seq to writer', {}, undefined],
    ['k serial, v int, id int generated always as identity', '', {}, undefined],
    [keyed, 'grant update on T to writer', update, 'may not read'],
    [keyed, 'grant select, update (w) on T to writer', update, 'may not update'],
    [keyed, 'grant select (k, v), update (v) on T to writer', update, undefined],
    [keyed, 'alter table T enable row level security', {}, 'no policy'],
    [keyed, 'alter table T enable row level security; create policy p on T using (true)', {}, undefined],
    [keyed, `${secured} for insert with check (true)`, update, "lets the connector's user read and update"],
    [keyed, `${secured} using (true)`, update, undefined],
    [keyed, replacedBy('materialized view T as select 1 k, 1 v'), {}, 'does not accept inserts'],
    [keyed, replacedBy('view T as select max(k) k, 1 v from base_T'), {}, 'does not accept inserts'],
    [keyed, replacedBy('view T as select * from base_T'), {}, undefined],
    [keyed, replacedBy('table T (k int, v int) partition by list (k)'), {}, 'has no partitions'],
    ['k int unique deferrable, v int', '', { onConflict: 'skip' }, 'deferrable'],
    ['k int unique deferrable, v int', '', {}, undefined],
    [keyed, 'create rule r as on update to T do instead nothing', { onConflict: 'skip' }, 'has a rule'],
    ['k time', '', { columns: { k: 'time' } }, 'has the type time'],
    ['k interval', '', { columns: { k: 'time' } }, 'has the type interval'],
    ['k int, v int generated always as (k) stored', '', {}, 'is generated'],
    ['k int, v int generated always as identity', '', { onConflict: 'skip' }, 'is generated'],
    ['k int', '', { columns: { k: 'time' } }, 'has the type integer'],
    ['k float8', '', { columns: { k: 'topic' } }, 'has the type double precision'],
    ['k date', '', { columns: { k: 'size(topic) > 1' } }, 'has the type date'],
    ['k uuid', '', { columns: { k: 'size(topic)' } }, 'has the type uuid'],
    ['k int, v text', '', { columns: { k: 'levels[1]', v: 'time' } }, undefined],
    [
      'time timestamptz, topic text, payload int, payload_bytes bytea',
      '',
      { columns: undefined },
      'has the type integer',
    ],
  ]
  for (const [at, [parts, setup, settings, expected]] of cases.entries()) {
    const table = `t${at}`
    await query(`create table T (${parts}); grant insert on T to writer; ${setup}`.replaceAll('T', table))
    const { problem } = await stored.checkTable('out', { connector: 'db', filter: 't', table, columns, ...settings })
    expect.soft(problem, `${parts}; ${setup}`).toEqual(expected && expect.stringContaining(expected))
  }
})

test('a request to create a table accepts one that is created at the same time', async () => {
  const { url, query } = await startPostgres()
  const { stored } = await outputNode({ connectors: { db: { to: url } } })
  const other = new pg.Client(url).on('error', () => {})
  await other.connect()
  await other.query('begin; create table t (a int)')
  const created = stored.createTable('out', { connector: 'db', filter: 't', table: 't', columns: { a: 'payload.a' } })
  await eventually(() => query('select from pg_locks where not granted')).toHaveLength(1)
  await other.query('commit')
  expect(await created).toEqual({ exists: true, columns: [{ name: 'a', type: 'integer' }] })
  await other.end()
})
