import { expect, test } from 'vitest'
import { startPostgres } from './server.ts'
import { writerOf } from './writer.ts'

test('an offset after UTC or GMT has the sign of ISO 8601', async () => {
  const { url, query } = await startPostgres()
  const time = '2026-01-15 06:30Z'
  const rows: [type: string, given: unknown, stored: string][] = [
    ['timestamptz', '2026-01-15 08:30:00 UTC+02:00', time],
    ['timestamptz', '2026-01-15T01:30:00utc-5', time],
    ['timestamptz', 'Thu Jan 15 2026 07:30:00 GMT+0100', time],
    ['timestamptz', '2026-01-15 04:30 Etc/GMT+2', time],
    ['timestamptz', '15-Jan-2026 07:30 CET-1', time],
    ['timestamptz', '2026-01-15 01:30 AM-05:00', time],
    ['timestamp', '2026-01-15 08:30 UTC+02:00', '2026-01-15 06:30'],
    ['timestamp', '2026-01-15 08:30', '2026-01-15 08:30'],
    ['date', '2026-01-15T01:00+02:00', '2026-01-14'],
    ['tsrange', '[2026-01-15T08:30+02:00,)', '[2026-01-15 06:30,)'],
    ['timestamptz', 1896091200123001, '2030-01-31 12:00:00.123001Z'],
    ['timestamptz', 1896091200.123001, '2030-01-31 12:00:00.123001Z'],
    ['timestamptz', '1896091200123001', '2030-01-31 12:00:00.123001Z'],
    ['timestamptz[]', ['2026-01-15 08:30 GMT+02'], `{${time}}`],
    ['timestamptz[]', '{2026-01-15 08:30 GMT+02}', `{${time}}`],
    ['timetz', '08:30 UTC+02:00', '08:30+02'],
    ['tstzrange', '[2026-01-15 08:30 UTC+02:00,)', `[${time},)`],
    ['times', ['2026-01-15 08:30 UTC+02:00'], `{${time}}`],
    ['period', '[2026-01-15 08:30 UTC+02:00,)', `[${time},)`],
    ['own_range', '[2026-01-15 08:30 UTC+02:00,)', `[${time},)`],
    ['timestamptz', 'January-15-2026 01:30 EST+5', time],
    ['timestamptz', '2026-01-15 07:30 CET-1CEST', time],
    ['text', '08:30 UTC+02:00', '08:30 UTC+02:00'],
  ]
  await query(`create domain times as timestamptz[]; create domain period as tstzrange;
    create type own_range as range (subtype = timestamptz)`)
  await query(`create table t (${rows.map(([type], at) => `c${at} ${type}`).join()})`)
  const columns = Object.fromEntries(rows.map((_, at) => [`c${at}`, `payload[${at}]`]))
  const { send } = await writerOf(url, 't', { columns })
  const values = rows.map(([, given]) => given)
  expect(await send(values)).toBe('ok')
  for (const [at, [, , stored]] of rows.entries())
    expect.soft(await query(`select c${at}::text from t where c${at} <> '${stored}'`)).toEqual([])
  await expect(send(values.with(0, '2026-01-15 07:30'))).rejects.toThrow('has no time zone')
  for (const zone of ['CET+01:00', 'CET+1', 'CET+01', 'EST-5', 'CST+8', 'IST+5:30', 'ET-5', 'Europe/Berlin+1'])
    for (const text of [`2026-01-15 07:30:00 ${zone}`, `Jan 15 07:30 2026 ${zone}`])
      await expect(send(values.with(0, text))).rejects.toThrow(`"${zone}" is ambiguous`)
})

test('each way to write gives an interval the unit of its column, and a number no NaN', async () => {
  const { url, query } = await startPostgres()
  const rows: [type: string, given: unknown, stored: string | null][] = [
    ['int primary key', 1, '1'],
    ['interval minute', 90, '01:30:00'],
    ['interval minute', null, null],
    ['interval minute to second', '1:30', '00:01:30'],
    ['interval hour[]', [2, null], '{02:00:00,NULL}'],
    ['days', 5, '5 days'],
    ['days[]', [5], '{"5 days"}'],
    ['float8', 'nan', null],
    ['int', 'NaN', null],
    ['numeric[]', [1, '-nan'], '{1,NULL}'],
    ['text', 'nan', 'nan'],
  ]
  await query(`create domain days as interval day; alter role current_user set array_nulls = off;
    alter role current_user set quote_all_identifiers = on`)
  const columns = Object.fromEntries(rows.map((_, at) => [`c${at}`, `payload[${at}]`]))
  for (const onConflict of ['reject', 'skip', 'update']) {
    await query(`create table t_${onConflict} (${rows.map(([type], at) => `c${at} ${type}`).join()})`)
    const { send } = await writerOf(url, `t_${onConflict}`, { columns, onConflict })
    expect(await send(rows.map(([, given]) => given)), onConflict).toBe('ok')
    const [found] = await query(`select ${rows.map((_, at) => `c${at}::text`).join()} from t_${onConflict}`)
    expect(Object.values(found!), onConflict).toEqual(rows.map(([, , stored]) => stored))
  }
})

test('times in composite types and ranges follow the rules of time columns, and other fields stay', async () => {
  const { url, query } = await startPostgres()
  const time = '2026-01-15 06:30Z'
  const rows: [type: string, given: unknown, stored: string][] = [
    ['reading', '(2026-01-15 07:30,2026-01-15 07:30)', `(2026-01-15 07:30,${time})`],
    ['reading', '("UTC+2,""\\",)","Jan 15, 2026 08:30 UTC+2")', `("UTC+2,""\\",)",${time})`],
    ['reading', '(CET+1,)', '(CET+1,)'],
    ['reading[]', ['(,2026-01-15 07:30)', null], `{"(,${time})",NULL}`],
    ['tstzrange', '["2026-01-15 07:30",infinity)', `[${time},infinity)`],
    ['tstzrange', '(, 2026-01-15 06:30:00.000001Z]', '(,2026-01-15 06:30:00.000001Z]'],
    ['tstzrange', 'empty', 'empty'],
  ]
  await query(`create type reading as (gone int, note text, at timestamptz); alter type reading drop attribute gone;
    create table t (${rows.map(([type], at) => `c${at} ${type}`).join()})`)
  const columns = Object.fromEntries(rows.map((_, at) => [`c${at}`, `payload[${at}]`]))
  const { send } = await writerOf(url, 't', { columns, timezone: 'Europe/Berlin' })
  const values = rows.map(([, given]) => given)
  expect(await send(values)).toBe('ok')
  for (const [at, [type, , stored]] of rows.entries())
    expect.soft(await query(`select c${at}::text from t where c${at} <> '${stored}'::${type}`)).toEqual([])
  await expect(send(values.with(0, '(,2026-01-15 07:30 CET+1)'))).rejects.toThrow('"CET+1" is ambiguous')
})

test('a date that may begin with the day is not read month first', async () => {
  const { url, query } = await startPostgres()
  const rows: [type: string, given: unknown][] = [
    ['timestamptz', '05.12.2026 14:30:00'],
    ['date', '5.12.26'],
    ['date', '5-12-26'],
    ['timestamptz', '05/12/26,14:30:00+00'],
    ['date', '05/12/2026'],
    ['date', '5-12-2026'],
    ['date', '05 12 2026'],
    ['timestamp', '05/12/2026 14:30'],
    ['timestamptz', '05/12/2026 14:30:00+01'],
    ['daterange', '[05/12/2026,)'],
    ['date[]', '{2026-01-10,05/12/2026}'],
    ['date[]', ['05.12.2026']],
    ['date[]', '{05.12.2026}'],
    ['daterange', '[05.12.2026,)'],
  ]
  await query(`create table t (${rows.map(([type], at) => `c${at} ${type}`).join()})`)
  const columns = Object.fromEntries(rows.map((_, at) => [`c${at}`, `payload[${at}]`]))
  const values = rows.map(([, given]) => given)
  const { send } = await writerOf(url, 't', { columns })
  for (const value of values)
    await expect(send(values.map((one) => (one === value ? one : null)))).rejects.toThrow('month first')
  await query(`alter role current_user set DateStyle = 'ISO, DMY'`)
  expect(await (await writerOf(url, 't', { columns })).send(values)).toBe('ok')
  expect(JSON.stringify(await query('select t::text from t')).match(/2026-12-05/g)).toHaveLength(rows.length)
})

test('a date is read month first if no other order fits, or if the role asks for it', async () => {
  const { url, query } = await startPostgres()
  await query('create table t (id serial, day date)')
  const columns = { day: 'payload[0]' }
  const { send } = await writerOf(url, 't', { columns })
  for (const day of ['12/13/2026', '2026/12/13', '13 Dec 2026', 'Dec 13, 2026']) expect(await send([day])).toBe('ok')
  await query(`alter role current_user set DateStyle = 'ISO, MDY'`)
  expect(await (await writerOf(url, 't', { columns })).send(['12/05/2026'])).toBe('ok')
  expect(await query('select day::text from t order by id')).toEqual(
    [13, 13, 13, 13, '05'].map((day) => ({ day: `2026-12-${day}` })),
  )
})

test("a modem's offset in quarter hours is not read as hours", async () => {
  const { url, query } = await startPostgres()
  await query('create table t (at timestamptz)')
  const { send } = await writerOf(url, 't', { columns: { at: 'payload[0]' } })
  for (const offset of ['+04', '-8', '+12'])
    await expect(send([`2027/01/10,01:06:15${offset}`])).rejects.toThrow(`offset "${offset}" as hours`)
  for (const offset of ['+00', '+04:00']) expect(await send([`2027/01/10,01:06:15${offset}`])).toBe('ok')
})
