import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { startAdministered } from '../../cli/administered.ts'
import { AuthFiles } from '../../support/auth.ts'
import { startBroker, temporaryFolder } from '../../support/broker.ts'
import { eventually, outputNode } from '../../support/stored-outputs.ts'
import { startPostgres } from './server.ts'

const columnsOf = (table: string): string =>
  `select string_agg(attname || ' ' || format_type(atttypid, null), ', ' order by attnum) as all
    from pg_attribute where attrelid = '${table}'::regclass and attnum > 0`

test('the command line lists new fields, and adds their columns after showing the statement', async () => {
  const { url, query } = await startPostgres()
  await query('create table fixed (temp float8)')
  const files = new AuthFiles()
  const columns = { temp: 'double(payload.temp)' }
  const fixed = { to: url, filter: 'plant/+', table: 'Fixed', columns }
  const { connectors, outputs } = files.config(JSON.stringify({ connectors: { db: { to: url } }, outputs: { fixed } }))
  const { run, node } = await startAdministered({ config: { connectors, outputs } })
  const publish = (payload: object): boolean =>
    node.broker.inject({ topic: 'plant/1', payload: Buffer.from(JSON.stringify(payload)), qos: 1, retain: false })
  const save = (verb: string, given: object, ...flags: string[]) => {
    const file = files.write('o.json', JSON.stringify({ connector: 'db', filter: 'plant/+', columns: given }))
    return run(['outputs', verb, 'readings', file, '--create-table', ...flags])
  }
  const addColumn = (...words: string[]) => run(['outputs', 'update', 'readings', '--add-column', ...words])
  const show = async (name: string): Promise<string> => (await run(['outputs', 'show', name])).out
  const table = async (): Promise<unknown> => (await query(columnsOf('readings')))[0]?.['all']

  expect(await save('add', columns)).toMatchObject({ code: 0 })
  publish({ temp: 1, co2: 400.5, door: { open: true } })
  await eventually(() => show('readings')).toContain('godwit outputs update readings --add-column co2')
  const statement = 'alter table public.readings add column if not exists "co2" double precision'
  expect(await addColumn('co2')).toMatchObject({ code: 2, err: expect.stringContaining(statement) as string })
  expect(await addColumn('co2', '--dry-run')).toMatchObject({
    code: 0,
    err: expect.stringContaining(statement) as string,
  })
  expect((await addColumn('voc', '--yes')).err).toContain('choose from co2, door_open')
  expect(await table()).toBe('temp double precision, godwit_extra jsonb')

  expect(await addColumn('payload.co2', '--yes')).toMatchObject({
    code: 0,
    err: expect.stringContaining(statement) as string,
  })
  expect((await show('readings')).match(/^newField\t\S+/gm)).toEqual(['newField\tpayload.door.open'])
  for (let count = 0; count < 20; count++) publish({ temp: 2 })
  await eventually(() => query('select from readings')).toHaveLength(21)
  expect(await show('readings')).not.toContain('warning')
  publish({ temp: 3, co2: 500 })
  await eventually(() => query('select temp, co2 from readings where co2 > 0')).toEqual([{ temp: 3, co2: 500 }])

  // The file drops co2, and gives temp another type. The table keeps both.
  const changed = await save('update', { temp: 'int(payload.temp)', device: 'levels[1]' })
  expect(changed).toMatchObject({
    code: 0,
    err: expect.stringContaining('add column if not exists "device"') as string,
  })
  expect(await table()).toBe('temp double precision, godwit_extra jsonb, co2 double precision, device text')

  await eventually(() => show('fixed')).toContain('payload.door.open')
  const advice = await show('fixed')
  await query(/first run\t(.*)/.exec(advice)?.[1] ?? '')
  expect(await query(columnsOf('fixed'))).toEqual([{ all: 'temp double precision, co2 double precision' }])
  expect(parse(/add to columns\t(.*)/.exec(advice)?.[1] ?? '')).toEqual({ co2: 'payload.co2.orValue(null)' })
  expect((await run(['outputs', 'update', 'fixed', '--add-column', 'co2'])).err).toContain('is in the configuration')
})

test('the scope read does not get the names of new fields', async () => {
  const { url, query } = await startPostgres()
  await query('create table o (a int)')
  const data = temporaryFolder()
  const tokens = (['read', 'operate'] as const).map((scope) => ({ scope, file: join(data, scope) }))
  const admin = { host: '127.0.0.1', port: 0, chosen: true, tokenFile: undefined, tokens }
  const o = { to: url, filter: 't', columns: { a: 'payload.a' } }
  const { outputs } = new AuthFiles().config(JSON.stringify({ outputs: { o } }))
  const { node } = await startBroker({ data, config: { admin, outputs } })
  const showAs = async (scope: string): Promise<string> => {
    const headers = { authorization: `Bearer ${readFileSync(join(data, scope), 'utf8').trim()}` }
    return (await fetch(`${node.admin}/v1/outputs/o`, { headers })).text()
  }
  node.broker.inject({ topic: 't', payload: Buffer.from('{"a":1,"secret":2}'), qos: 1, retain: false })
  await eventually(() => showAs('operate')).toContain('payload.secret')
  const shown = await showAs('read')
  expect(JSON.parse(shown)).toMatchObject({ name: 'o' })
  expect(shown).not.toContain('secret')
})

test('columns are added only on request, to a table that the user owns and the output can then use', async () => {
  const { url, query } = await startPostgres()
  await query(`create table t (a int); create view v as select * from t; create table strict (a int, r int not null);
    create user writer password 'password'; grant insert on t to writer`)
  const writer = { to: url.replace('godwit@', 'writer:password@') }
  const { stored } = await outputNode({ connectors: { db: { to: url }, writer } })
  const odd = `b" int; --'`
  const definition = { connector: 'db', filter: 'x', table: 't', columns: { A: 'payload.a', [odd]: 'payload.b' } }
  const options = { addColumns: true, types: { A: 'text', [odd]: 'boolean' } } as const
  const add = (changes: object) => stored.createTable('out', { ...definition, ...changes }, options)

  expect(await stored.createTable('out', definition)).toMatchObject({ missingColumns: [odd] })
  expect((await add({ connector: 'writer' })).problem).toMatch(/only the owner .* alter table public.t add column/)
  expect((await add({ table: 'v' })).problem).toContain('has no column')
  await expect(add({ table: 'strict' })).rejects.toThrow(/no column was added: .* needs a value/)
  expect(await query(columnsOf('strict'))).toEqual([{ all: 'a integer, r integer' }])
  expect(await query(columnsOf('t'))).toEqual([{ all: 'a integer' }])
  for (const report of await Promise.all([add({}), add({})])) expect(report.problem).toBeUndefined()
  expect(await query(columnsOf('t'))).toEqual([{ all: `a integer, ${odd} boolean` }])
})
