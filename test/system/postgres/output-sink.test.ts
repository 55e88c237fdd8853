import { expect, onTestFinished, test } from 'vitest'
import type { Clock } from '../../../src/base/host.ts'
import { Message } from '../../../src/base/message/message.ts'
import { noOrigin } from '../../../src/base/message/origin.ts'
import { Topic } from '../../../src/base/message/topic.ts'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { PostgresSink, type PostgresSinkSettings } from '../../../src/outputs/postgres/sink.ts'
import type { OutputRecord } from '../../../src/payloads/expressions/record.ts'
import type { Batch, OpenResult, PositionQuery, Position, SendResult } from '../../../src/outputs/sink.ts'
import { clock } from '../../../src/base/platform/host.ts'
import { canMount } from '../../support/mounts.ts'
import { Link } from './link.ts'
import { type Postgres, startPooler, startPostgres, useSmallDisk } from './server.ts'

type Payload = string | Buffer
type Options = Partial<Omit<PostgresSinkSettings, 'columns'>> & {
  readonly columns?: Record<string, string>
  readonly stream?: string
  readonly clock?: Clock
}

const atMs = Date.UTC(2026, 0, 2, 3, 4, 5, 678)
const confirmed = { type: 'confirmed' }
const failed = (type: string, why: string): object =>
  expect.objectContaining({ type, why: expect.stringContaining(why) as string }) as object
const position = (offset: number, stream = 'one'): Position => ({ stream, generation: 1, offset, atMs })

function recordOf(payload: Payload, offset: number): OutputRecord {
  const message = new Message(new Topic('plant/7', Buffer.from('plant/7')), 1, false, Buffer.from(payload))
  message.origin = { ...noOrigin, client: 'sensor' }
  return { message, offset, atMs, id: () => String(offset) }
}

/** Uses a sink as an output does. */
class Writer {
  readonly sink: PostgresSink
  offset = 0
  lost: Promise<string> | undefined
  readonly #stream: string

  constructor(url: string, table: string, { columns, stream = 'one', clock: own = clock, ...more }: Options = {}) {
    const compiled = columns && new Map(Object.entries(columns).map(([key, text]) => [key, compileExpression(text)]))
    const settings = { url, name: table, table: table.split('.'), columns: compiled, skipsConflicts: false, ...more }
    this.sink = new PostgresSink(settings, own)
    this.#stream = stream
    onTestFinished(() => this.sink.close())
  }

  async open(query?: PositionQuery): Promise<OpenResult> {
    this.sink.close()
    const result = await new Promise<OpenResult>((done) => {
      this.lost = new Promise((lost) => this.sink.open(done, lost, this.#stream, query))
    })
    if (result.type === 'open') this.offset = result.position?.offset ?? 0
    return result
  }

  async opened(): Promise<this> {
    expect(await this.open()).toMatchObject({ type: 'open' })
    return this
  }

  batch(...payloads: Payload[]): Batch {
    const batch = this.sink.batch()
    for (const payload of payloads) {
      const steps = batch.add(recordOf(payload, this.offset++))
      if (steps) while (steps.next().done !== true);
    }
    return batch
  }

  send(...payloads: Payload[]): Promise<SendResult> {
    const batch = this.batch(...payloads)
    return new Promise((done) => batch.send(position(this.offset, this.#stream), done))
  }
}

async function column({ query }: Postgres, select: string): Promise<unknown[]> {
  return (await query(select)).map((row) => Object.values(row)[0])
}

test('the default table takes every payload, as jsonb or as bytes', async () => {
  const database = await startPostgres()
  const json = [
    '{"a": 1}',
    '21.5',
    'null',
    '"a\\tb\\\\n\\\\."',
    '"\\\\u0000"',
    '[12345678901234567890123.10]',
    '"é😀"',
    '"12e34567"',
    `"${'['.repeat(5000)}"`,
  ]
  const bytes = [
    '',
    'ON',
    '\\.',
    'a\0b',
    '{"a":',
    '"\\u0000"',
    '"\\ud800"',
    '"\\udc00\\ud800"',
    '"\\\\\\u0000"',
    '1e999999',
    '1e-99999',
    `0.${'1'.repeat(20_000)}`,
    '['.repeat(50_000) + ']'.repeat(50_000),
    Buffer.from([0x22, 0xff, 0x22]),
    Buffer.from([0x22, 0xed, 0xa0, 0x80, 0x22]),
  ]
  const writer = await new Writer(database.url, 'Messages').opened()
  expect(await writer.send(...json, '\t{"a":\r\n"\\ud83d\\ude00"}\n', ...bytes)).toEqual(confirmed)
  const row = { time: new Date(atMs), topic: 'plant/7', payload: null, payload_bytes: null }
  expect(await database.query('select time, topic, payload::text, payload_bytes from "Messages"')).toEqual([
    ...[...json, '{"a": "😀"}'].map((payload) => ({ ...row, payload })),
    ...bytes.map((one) => ({ ...row, payload_bytes: Buffer.from(one) })),
  ])
  expect(await writer.open()).toMatchObject({ type: 'open', position: position(json.length + 1 + bytes.length) })
})

test('values fit the types of their columns, with COPY and with INSERT', async () => {
  const database = await startPostgres()
  await database.query(`create domain document as jsonb; create type mood as enum ('good'); create schema "Plant";
    alter database postgres set timezone = 'UTC'`)
  const attack = `'); drop table x; --\t\\N\n\\.\n`
  const cases: readonly (readonly [type: string, source: string, payload: Payload, stored: string | null])[] = [
    ['text', 'payload.a', JSON.stringify({ a: attack }), attack],
    ['text', 'payload.a', '{"a":{"b":[1,null]}}', '{"b":[1,null]}'],
    ['text', 'payload', '{ "a": 1.0 }', '{ "a": 1.0 }'],
    ['text', 'payload', '', ''],
    ['text', 'payload.a', '{}', null],
    ['int', 'levels[1]', '', '7'],
    ['int', 'payload.a', '{"a":null}', null],
    ['bigint', '9007199254740993', '', '9007199254740993'],
    ['numeric', 'payload', '12345678901234567890.123', '12345678901234567890.123'],
    ['float8', 'payload.a', '{"a":-1.5e-7}', '-1.5e-07'],
    ['boolean', 'payload', 'ON', 'true'],
    ['mood', 'payload.a', '{"a":"good"}', 'good'],
    ['jsonb', 'payload', '{"a":9007199254740993}', '{"a": 9007199254740993}'],
    ['jsonb', 'payload', 'ON', '"ON"'],
    ['document', 'payload.a', '{"a":"x"}', '"x"'],
    ['bytea', 'payload', Buffer.from([0, 255]), '\\x00ff'],
    ['bytea', 'payload.a', '{"a":"\\\\x"}', '\\x5c78'],
    ['timestamp', 'time', '', '2026-01-02 03:04:05.678'],
    ['timestamptz', 'payload.a', '{"a":1767323045.5}', '2026-01-02 03:04:05.5+00'],
    ['timestamptz', 'payload.a', '{"a":1767323045678}', '2026-01-02 03:04:05.678+00'],
    ['timestamptz', 'payload.a', '{"a":"2026-01-02T04:00:00+01:00"}', '2026-01-02 03:00:00+00'],
    ['text[]', 'payload', '["a\\"\\\\,",null,"NULL"]', '{"a\\"\\\\,",NULL,"NULL"}'],
    ['int[]', 'payload.a', '{"a":[[1,2],[3,4]]}', '{{1,2},{3,4}}'],
    ['jsonb[]', 'payload.a', '{"a":[[1],"x"]}', '{[1],"\\"x\\""}'],
  ]
  await database.query(cases.map(([type], at) => `create table "Plant".t${at} ("Value" ${type})`).join(';'))
  for (const [at, [, source, payload]] of cases.entries())
    for (const skipsConflicts of [false, true]) {
      const writer = new Writer(database.url, `Plant.t${at}`, { columns: { Value: source }, skipsConflicts })
      expect(await (await writer.opened()).send(payload), `case ${at}`).toEqual(confirmed)
      writer.sink.close()
    }
  const selects = cases.map((_, at) => `array(select "Value"::text from "Plant".t${at}) as t${at}`)
  const [stored] = await database.query(`select ${selects.join()}`)
  expect(Object.values(stored!)).toEqual(cases.map(([, , , value]) => [value, value]))
})

test('only the content of a message is rejected, and mistakes of the setup block', async () => {
  const database = await startPostgres()
  const { url, query } = database
  await query(`create table checked (n int primary key check (n > 0), word varchar(3), search tsquery);
    create function refuse() returns trigger language plpgsql as
      $$ begin if new.n = 13 then raise 'unlucky'; end if; return new; end $$;
    create trigger refuse before insert on checked for each row execute function refuse();
    create table by_time (time timestamptz, n int) partition by range (time);
    create table strict (n int, other int not null, id serial);
    create table altered (n int);
    create view shown as select n from altered`)
  const columns = { N: 'payload.n', word: 'payload.word', search: 'payload.search' }
  const bad = [
    ['{"n":1}', '23505'],
    ['{"n":-1}', '23514'],
    ['{}', '23502'],
    ['{"n":"x"}', '22P02'],
    ['{"n":1e10}', '22003'],
    ['{"n":13}', 'unlucky'],
    ['{"n":3,"word":"long"}', '22001'],
    ['{"n":3,"word":"\\u0000"}', '22021'],
    ['{"n":3,"search":"a & &"}', '42601'],
  ] as const
  const writer = await new Writer(url, 'CHECKED', { columns }).opened()
  expect(await writer.send('{"n":1}')).toEqual(confirmed)
  for (const [payload, why] of bad) expect(await writer.send('{"n":2}', payload)).toEqual(failed('rejected', why))
  const [first, second] = [writer.send('{}'), writer.send('{"n":4}')]
  expect([(await first).type, (await second).type]).toEqual(['rejected', 'retry'])
  expect(await writer.send('{"n":5}')).toEqual(confirmed)

  const skipping = await new Writer(url, 'checked', { columns, skipsConflicts: true }).opened()
  expect(await skipping.send('{"n":1}')).toEqual(confirmed)
  for (const [payload, why] of bad.slice(1)) expect(await skipping.send(payload)).toEqual(failed('rejected', why))
  const many = Array.from({ length: 12_000 }, (_, at) => `{"n":${5 + (at % 2)}}`)
  expect(await skipping.send(...many, '{"n":7}')).toEqual(confirmed)
  expect(await column(database, 'select n from checked')).toEqual([1, 5, 6, 7])

  const n = { columns: { n: 'payload' } }
  const byTime = await new Writer(url, 'by_time', { columns: { time: 'time', n: 'payload' } }).opened()
  expect(await byTime.send('1')).toEqual(failed('blocked', 'no partition'))
  await query(`create table by_value partition of by_time default partition by list (abs(n));
    create table ones partition of by_value for values in (1)`)
  expect(await byTime.send('1')).toEqual(confirmed)
  expect(await byTime.send('2')).toEqual(failed('rejected', 'no partition'))
  expect(await new Writer(url, 'strict', n).open()).toEqual(failed('blocked', 'column other of public.strict needs'))
  expect(await new Writer(url, 'strict').open()).toEqual(failed('blocked', 'has no column time'))
  expect(await new Writer(url, 'nowhere.t').open()).toEqual(failed('blocked', 'schema "nowhere" does not exist'))
  expect(await new Writer(`${url}x`, 't').open()).toEqual(failed('blocked', '"postgresx" does not exist'))
  expect(await (await new Writer(url, 'shown', n).opened()).send('1')).toEqual(confirmed)

  const altered = await new Writer(url, 'altered', n).opened()
  expect(() => altered.batch(Buffer.from([255]))).toThrow('column n: cannot convert payload from bytes to integer')
  await query('drop view shown; truncate altered; alter table altered alter n type timestamptz using null')
  expect(await altered.send('1')).toMatchObject(failed('retry', 'has changed'))
  await altered.opened()
  await query('alter table altered add other int not null')
  expect(await altered.send('1')).toEqual(failed('blocked', 'needs a value'))
  await query('drop table checked')
  expect(await writer.send('{"n":8}')).toEqual(failed('blocked', '42P01'))
})

test('a user without rights is told the statements that make the output work', async () => {
  const { url, query } = await startPostgres()
  await query(`create user app password 'secret'`)
  const own = url.replace('godwit@', 'app@')
  for (const password of ['wrong', undefined])
    expect(await new Writer(own, 't', { password }).open()).toMatchObject(
      failed('blocked', password ? 'password' : 'none is configured'),
    )
  const follow = async (writer: Writer): Promise<string> => {
    const result = await writer.open()
    const statements = result.type === 'blocked' ? result.why.slice(result.why.indexOf('create table')) : 'not blocked'
    await query(statements)
    return statements
  }
  const writer = new Writer(own, 'messages', { password: 'secret' })
  expect(await follow(writer)).toContain('grant insert on "messages" to app')
  expect(await follow(writer)).toContain('godwit_positions')
  expect(await (await writer.opened()).send('1')).toEqual(confirmed)

  const columns = { time: 'time', device: 'levels[1]', temperature: 'payload.temp' }
  const readings = new Writer(own, 'readings', { password: 'secret', columns })
  expect(await follow(readings)).toBe(
    'create table "readings" ("time" timestamptz, "device" text, "temperature" jsonb, "godwit_extra" jsonb); create index on "readings" ("time")',
  )
  expect(await (await readings.opened()).send('{"temp":1}')).toEqual(
    failed('blocked', 'grant insert on public.readings to app'),
  )
  await query(`grant insert on readings to app; alter table readings enable row level security;
    create policy adding on readings for insert with check (true)`)
  expect(await (await readings.opened()).send('{"temp":1}')).toEqual(confirmed)
})

test('of two writers with one stream only one inserts, and other brokers are independent', async () => {
  const database = await startPostgres()
  await database.query(`create table plain (n int); create table keyed (n int primary key)`)
  const pooled = database.url.replace(String(database.port), String(await startPooler(database)))
  for (const [table, url] of [
    ['plain', database.url],
    ['keyed', pooled],
  ] as const) {
    const writers = ['one', 'one', 'two'].map((stream) => new Writer(url, table, { columns: { n: 'payload' }, stream }))
    for (let round = 0; round < 4; round++) {
      await Promise.all(writers.map((writer) => writer.opened()))
      const results = await Promise.all(writers.map((one, at) => one.send(String(one.offset + (at === 2 ? 10 : 0)))))
      expect([results[0]!.type, results[1]!.type].sort()).toEqual(['confirmed', 'retry'])
      expect(results[2]).toEqual(confirmed)
    }
    expect(await column(database, `select n from ${table} order by n`)).toEqual([0, 1, 2, 3, 10, 11, 12, 13])
  }
})

test('a commit whose answer is lost is not repeated, also if it ends after the next log-in', async () => {
  const database = await startPostgres()
  await database.query(`create table t (n int); create table gate (is_open boolean); insert into gate values (false);
    create function wait() returns trigger language plpgsql as
      $$ begin while not (select is_open from gate) loop perform pg_sleep(0.01); end loop; return null; end $$;
    create constraint trigger wait after insert on t initially deferred for each row execute function wait()`)
  const link = await Link.to(database.port)
  const writer = await new Writer(`postgres://godwit@${link.address}/postgres`, 't', {
    columns: { n: 'payload' },
  }).opened()
  const sent = writer.send('1')
  const sleepers = `select pid from pg_stat_activity where wait_event = 'PgSleep'`
  await expect.poll(() => database.query(sleepers), { timeout: 30_000 }).toHaveLength(1)
  link.cut()
  link.restore()
  expect(await sent).toMatchObject({ type: 'retry', isBroken: true })
  expect(await writer.open()).toMatchObject({ type: 'open', position: undefined })
  const repeated = writer.send('1')
  await database.query('update gate set is_open = true')
  expect(await repeated).toMatchObject(failed('retry', 'position'))
  expect(await writer.open()).toMatchObject({ type: 'open', position: position(1) })
  expect(await column(database, 'select n from t')).toEqual([1])
})

test('a server that is killed, hangs or is read-only is tried again, and keeps what it confirmed', async () => {
  const database = await startPostgres()
  await database.query(`alter database postgres set synchronous_commit = off;
    create table t (n int, mode text default current_setting('synchronous_commit'))`)
  await database.query('checkpoint')
  const ticks = new Set<() => void>()
  const every: Clock['every'] = (_, tick) => (ticks.add(tick), () => ticks.delete(tick))
  const writer = await new Writer(database.url, 't', { columns: { n: 'payload' }, clock: { ...clock, every } }).opened()
  expect(await writer.send('1')).toEqual(confirmed)
  await database.kill()
  expect(await writer.lost).toContain('has closed')
  expect(await writer.open()).toMatchObject(failed('retry', 'ECONNREFUSED'))
  await database.start()
  expect(await writer.open()).toMatchObject({ type: 'open', position: position(1) })
  expect(await database.query('select * from t')).toEqual([{ n: 1, mode: 'on' }])

  database.signal('SIGSTOP')
  onTestFinished(clock.every(1, () => ticks.forEach((tick) => tick())))
  expect(await writer.send('2')).toMatchObject(failed('retry', 'no response within 30 s'))
  database.signal('SIGCONT')

  await database.query('alter database postgres set default_transaction_read_only = on')
  expect(await new Writer(database.url, 't').open()).toMatchObject(failed('retry', 'standby, or read-only'))
})

test('a dump that is restored during a connection is noticed, and each schema is a place of its own', async () => {
  const { url, query } = await startPostgres()
  await query('create schema other')
  const checks = new Set<() => void>()
  const every: Clock['every'] = (ms, tick) =>
    ms === 10_000 ? (checks.add(tick), () => checks.delete(tick)) : clock.every(ms, tick)
  const writer = await new Writer(url, 't', { clock: { ...clock, every } }).opened()
  expect(await writer.send('1')).toEqual(confirmed)
  await query('truncate t, godwit_positions')
  expect(await writer.send('2')).toMatchObject(failed('retry', 'position'))
  expect(await (await writer.opened()).send('1')).toEqual(confirmed)

  const { place } = (await writer.open()) as { place: string }
  expect(await new Writer(`${url}?application_name=a`, 'u').open()).toMatchObject({ place })
  const moved = new Writer(url, 'other.t', { name: 't' })
  expect(await moved.open({ unsettledPlace: place })).toMatchObject({ place, position: position(1), isUnsettled: true })
  expect(await moved.open()).not.toMatchObject({ place })

  await query('truncate t, godwit_positions')
  for (const check of checks) check()
  expect(await writer.lost).toContain('position')
})

test('no batch of another connection arrives after a fence, and a fence fails after such a batch', async () => {
  const { url, query } = await startPostgres()
  const [old, writer] = [await new Writer(url, 't').opened(), await new Writer(url, 't').opened()]
  const fence = (offset: number): Promise<SendResult> =>
    new Promise((done) => writer.sink.fence({ ...position(offset), generation: 2 }, done))
  expect(await old.send('1')).toEqual(confirmed)
  expect(await fence(0)).toMatchObject(failed('retry', 'position'))
  await writer.opened()
  expect(await fence(1)).toEqual(confirmed)
  expect(await old.send('2')).toMatchObject(failed('retry', 'position'))
  expect(await query('select from t')).toHaveLength(1)
})

test('a dump that differs only in the position of a former source is noticed', async () => {
  const { url, query } = await startPostgres()
  const checks = new Set<() => void>()
  const every: Clock['every'] = (ms, tick) =>
    ms === 10_000 ? (checks.add(tick), () => checks.delete(tick)) : clock.every(ms, tick)
  expect(await (await new Writer(url, 't').opened()).send('1')).toEqual(confirmed)
  const writer = new Writer(url, 't', { stream: 'two', clock: { ...clock, every } })
  const found = await writer.open({ previousStreams: ['one'] })
  expect(found).toMatchObject({ position: undefined, previousPositions: [position(1)] })
  await query('truncate t, godwit_positions')
  for (const check of checks) check()
  expect(await writer.lost).toContain('position')
})

test.runIf(canMount)('a full disk is tried again', async () => {
  const database = await startPostgres()
  const disk = await useSmallDisk(database)
  const writer = await new Writer(database.url, 't').opened()
  disk.fill()
  expect(await writer.send('1')).toMatchObject(failed('retry', '53100'))
  disk.free()
  expect(await (await writer.opened()).send('1')).toEqual(confirmed)
  expect(await column(database, 'select payload from t')).toEqual([1])
})

test('a preview needs no database', () => {
  const writer = new Writer('postgres://127.0.0.1:1/none', 't', {
    columns: { at: 'time', a: 'payload.a', b: 'payload.b' },
  })
  expect(writer.batch('{"a":1.5}').preview()).toEqual(['{"at":"2026-01-02T03:04:05.678Z","a":"1.5","b":null}'])
})
