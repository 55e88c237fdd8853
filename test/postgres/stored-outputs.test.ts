import { readFileSync } from 'node:fs'
import pg from 'pg'
import { expect, test } from 'vitest'
import { startAdministered } from '../cli/administered.ts'
import { AuthFiles } from '../support/auth.ts'
import { eventually, outputNode } from '../support/stored-outputs.ts'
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
    columns: [{ name: column, type: 'integer' }],
  })
  expect((await stored.checkTable('out', { ...definition, columns: { b: '1' } })).problem).toContain('no column b')
  await query(`create user reader password 'password'`)
  expect((await stored.checkTable('out', { ...definition, connector: 'reader' })).problem).toContain('may not write')
  for (const a of [1, 2]) {
    await stored.create('out', definition)
    publish('t', JSON.stringify({ a }))
    await eventually(() => outputs.get('out')).toMatchObject({ sent: 1, dropped: 0, warning: undefined })
    await stored.remove('out')
  }
  expect(await query('select * from "x; y" order by 1')).toEqual([{ [column]: 1 }, { [column]: 2 }])

  const other = new pg.Client(url).on('error', () => {})
  await other.connect()
  await other.query('begin; lock table "x; y"; create table held (a int)')
  expect(await stored.checkTable('out', definition)).toMatchObject({ exists: true })
  await expect(stored.createTable('out', { ...definition, table: 'held' })).rejects.toThrow('lock timeout')
  await other.end()
})

test('the example of the guide stores a row', async () => {
  const guide = readFileSync('docs/guides/stored-outputs.md', 'utf8')
  const [yaml, json] = Array.from(guide.matchAll(/```\w+\n([^`]+)```/g), (match) => match[1]!)
  const { url, query } = await startPostgres()
  const files = new AuthFiles()
  const { connectors } = files.config(yaml!.replace(/postgres:\S+/, url))
  const { run, node } = await startAdministered({ config: { connectors } })
  const words = /`godwit (outputs add [^`]+)`/.exec(guide)![1]!.split(' ')
  expect(await run(words.map((word) => (word.endsWith('.json') ? files.write(word, json!) : word)))).toMatchObject({
    code: 0,
  })
  expect((await run(['outputs', 'connectors'])).out).toContain('plant\tpostgres')
  node.broker.inject({ topic: 'plant/1', payload: Buffer.from('{"temp":2.5}'), qos: 1, retain: false })
  await eventually(() => query('select temp from readings')).toEqual([{ temp: 2.5 }])
})
