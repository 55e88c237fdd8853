import { expect, onTestFinished, test } from 'vitest'
import type { Host } from '../../../src/base/host.ts'
import type { OutputRecord } from '../../../src/payloads/expressions/record.ts'
import type { OpenResult, SendResult } from '../../../src/outputs/sink.ts'
import { clock } from '../../../src/base/platform/host.ts'
import { load } from '../../node/config/given.ts'
import { arrivalMs, batchOf, outputGiven, recordOf } from '../../support/http-outputs.ts'
import { startPostgres } from './server.ts'

// `each` and `onConflict: update`.

async function writerOf(settings: object) {
  const create = await load(outputGiven(settings)).outputs![0]!.loadSink()
  const sink = create({ host: { clock } as Host, broker: undefined })
  onTestFinished(() => sink.close())
  const stream = JSON.stringify(settings)
  const opened = await new Promise<OpenResult>((done) => sink.open(done, () => {}, stream))
  let offset = 0
  const send = (...records: (OutputRecord | object)[]): Promise<SendResult> => {
    const batch = batchOf(
      sink,
      records.map((one) => ('message' in one ? one : recordOf(JSON.stringify(one)))),
    )
    return new Promise((done) => batch.send({ stream, generation: 0, offset: ++offset, atMs: 0 }, done))
  }
  return { opened, send }
}

const confirmed = { type: 'confirmed' }
const replayed = (payload: object, atMs: number): OutputRecord =>
  recordOf(JSON.stringify(payload), { firstOffset: 0, atMs })

test('the elements of a message are inserted together or not at all', async () => {
  const { url: to, query } = await startPostgres()
  await query('create table out (k int, v int check (v > 0))')
  const { send } = await writerOf({ to, each: 'payload', columns: { k: 'key', v: 'item' } })
  expect(await send([1, 2, -3])).not.toEqual(confirmed)
  expect(await send([4, 5], [6])).toEqual(confirmed)
  expect((await query('select * from out')).map(Object.values)).toEqual([
    [0, 4],
    [1, 5],
    [0, 6],
  ])

  const latest = await writerOf({ to, table: 'latest', each: 'payload', onConflict: 'update' })
  expect(await latest.send({ a: 1, b: { c: 2 } }, { a: 'on' })).toEqual(confirmed)
  expect(await query('select topic, key, payload from latest order by key')).toEqual([
    { topic: 'plant/7', key: 'a', payload: 'on' },
    { topic: 'plant/7', key: 'b', payload: { c: 2 } },
  ])
})

test('the last message for a key wins, and a replayed dead letter only if it is newer', async () => {
  const { url: to, query } = await startPostgres()
  await query(`create table out (id serial primary key, "K $$'" int, at timestamptz, v varchar(9), unique ("K $$'") include (v));
    create table device (k int primary key, at timestamptz, v text[])`)
  const { send } = await writerOf({
    to,
    onConflict: 'update',
    each: 'payload',
    columns: { "K $$'": 'item.k', at: 'time', v: 'item.v' },
  })
  const values = async (): Promise<unknown[]> => (await query(`select v from out order by "K $$'"`)).map(({ v }) => v)
  expect(
    await send(
      [{ k: 7, v: 'a' }],
      [{ k: 8, v: 'b' }],
      [{ k: '07', v: `'"\\\t{,}` }],
      [{ k: 9, v: 'NULL' }],
      [{ k: 8 }],
    ),
  ).toEqual(confirmed)
  expect(await values()).toEqual([`'"\\\t{,}`, null, 'NULL'])

  const older = [
    replayed(
      [
        { k: 7, v: 'older' },
        { k: 10, v: 'new key' },
      ],
      arrivalMs - 1,
    ),
    replayed([{ k: 7, v: 'same ms' }], arrivalMs),
  ]
  const newer = replayed(
    [
      { k: 8, v: 'first' },
      { k: 8, v: 'newer' },
    ],
    arrivalMs + 1,
  )
  const afterClockStep = recordOf('[{"k":9,"v":"set back"}]', { atMs: arrivalMs - 1000 })
  expect(await send(...older, newer, afterClockStep)).toEqual(confirmed)
  const wanted = [`'"\\\t{,}`, 'newer', 'set back', 'new key']
  expect(await values()).toEqual(wanted)

  for (const bad of [{ k: 7, v: 'x'.repeat(10) }, { k: 'x' }, { k: 7, v: '\0' }])
    expect(await send([{ k: 8, v: 'not kept' }, bad])).not.toEqual(confirmed)
  expect(() => send([{ v: 'no key' }])).toThrow(/is part of the key, but has no value/)
  expect(await values()).toEqual(wanted)

  const device = await writerOf({
    to,
    table: 'device',
    onConflict: 'update',
    columns: { k: 1, at: 'payload.t', v: 'payload.v' },
  })
  await device.send({ t: 1.7e9, v: ['a', null] }, replayed({ t: 1.6e9, v: [] }, arrivalMs + 1))
  expect(await query('select v from device')).toEqual([{ v: ['a', null] }])
})

test('a table without one suitable key blocks the output', async () => {
  const { url: to, query } = await startPostgres()
  const none = /needs a primary key or unique constraint.*"k", "v".*alter table/
  const cases = [
    ['(k int, v int)', none],
    ['(id serial primary key, k int, v int)', none],
    ['(k int unique deferrable, v int)', none],
    ['(k int, v int); create unique index on NAME (k) where v > 0', none],
    ['(k int, v int); create unique index on NAME (k, abs(v))', none],
    ['(k int unique, v int unique)', /cannot choose among the keys \(k\) and \(v\)/],
    ['(k int primary key, v int unique)', undefined],
    ['(k int, v int, primary key (k, v))', undefined],
    ['(k int primary key, v int) partition by list (k); create table part partition of NAME default', undefined],
  ] as const
  for (const [at, [definition, why]] of cases.entries()) {
    await query(`create table NAME ${definition}`.replaceAll('NAME', `t${at}`))
    const { opened, send } = await writerOf({ to, table: `t${at}`, onConflict: 'update', columns: { k: 1, v: 2 } })
    if (why) expect(opened, definition).toMatchObject({ type: 'blocked', why: expect.stringMatching(why) as string })
    else expect([await send({}, {}), await query(`select * from t${at}`)]).toEqual([confirmed, [{ k: 1, v: 2 }]])
  }
})

test('the rows of a long list need several statements, and keep their order', async () => {
  const { url: to, query } = await startPostgres()
  await query('create table out (k int primary key, v int, filler text)')
  const columns = { k: 'key % 1500', v: 'item', filler: `'${'é'.repeat(50)}'` }
  const list = Array.from({ length: 2000 }, (_, at) => at)
  for (const [onConflict, min, max] of [
    ['skip', 0, 1499],
    ['update', 500, 1999],
  ] as const) {
    const { send } = await writerOf({ to, onConflict, each: 'payload', columns })
    expect(await send(list)).toEqual(confirmed)
    expect(await query('select count(*)::int, min(v), max(v) from out')).toEqual([{ count: 1500, min, max }])
  }
})
