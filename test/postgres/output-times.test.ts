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
    ['timestamp', '2026-01-15 08:30 UTC+02:00', '2026-01-15 08:30'],
    ['timestamptz[]', ['2026-01-15 08:30 GMT+02'], `{${time}}`],
    ['timestamptz[]', '{2026-01-15 08:30 GMT+02}', `{${time}}`],
    ['timetz', '08:30 UTC+02:00', '08:30+02'],
    ['tstzrange', '[2026-01-15 08:30 UTC+02:00,)', `[${time},)`],
    ['text', '08:30 UTC+02:00', '08:30 UTC+02:00'],
  ]
  await query(`create table t (${rows.map(([type], at) => `c${at} ${type}`).join()})`)
  const columns = Object.fromEntries(rows.map((_, at) => [`c${at}`, `payload[${at}]`]))
  const { send } = await writerOf(url, 't', { columns })
  const values = rows.map(([, given]) => given)
  expect(await send(values)).toBe('ok')
  for (const [at, [, , stored]] of rows.entries())
    expect.soft(await query(`select c${at}::text from t where c${at} <> '${stored}'`)).toEqual([])
  await expect(send(values.with(0, '2026-01-15 07:30:00 CET+01:00'))).rejects.toThrow('"CET+01:00" is ambiguous')
})
