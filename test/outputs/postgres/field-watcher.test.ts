import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { columnLine, withColumns } from '../../../src/admin/api/new-fields.ts'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { joinNewFields, maxNewFields } from '../../../src/outputs/new-fields.ts'
import { FieldWatcher, noteNewFields } from '../../../src/outputs/postgres/field-watcher.ts'
import { MessageSampler } from '../../../src/outputs/postgres/message-sampler.ts'
import { recordOf } from '../payload-record.ts'
import { storedFields } from '../../../src/outputs/postgres/stored-fields.ts'
import type { OutputRecord } from '../../../src/payloads/expressions/record.ts'

function watching(sources: readonly string[], each?: string) {
  const time = { ms: 0 }
  const columns = new Map(sources.map((source, at) => [`c${at}`, { source }]))
  const watcher = new FieldWatcher(columns, each, { now: () => time.ms, wall: () => Date.UTC(2026, 0) })
  const observe = (record: OutputRecord): void => {
    watcher.observe(record, 't')
    if (record.note) noteNewFields(record, storedFields(sources, each))
  }
  return {
    time,
    observe,
    watcher,
    send: (payload: unknown): void => observe(recordOf(JSON.stringify(payload))),
    fields: (): string[] => watcher.list().map(({ field }) => field),
  }
}

test.each<[sources: string[], unstored: string]>([
  [['time'], 'a gps.lat gps.lon list'],
  [['payload.a', 'payload.gps.lat'], 'gps.lon list'],
  [['double(payload.a) / 10.0', 'payload.?gps[?"lon"].orValue(null)'], 'gps.lat list'],
  [['payload.gps', 'payload.list[0]'], 'a'],
  [['{"k": [payload.a, -payload.gps.lat]}', 'payload.list.map(x, x + payload.gps.lon)'], ''],
  [['payload.gps[levels[1]]'], 'a list'],
  [['has(payload.gps) ? payload.gps.lat : null', '"a" in payload', 'size(raw)'], 'a gps.lon list'],
  [['type(payload) == map ? payload.a : null', '"payload.list"'], 'gps.lat gps.lon list'],
  [['payload.a', 'payload'], ''],
  [['text'], ''],
  [['base64.encode(raw)'], ''],
])('the columns %j leave "%s" unstored', (sources, unstored) => {
  const { send, fields } = watching(sources)
  send({ a: 1, gps: { lat: 1, lon: 2 }, list: [1], nothing: null, empty: {} })
  expect(fields().join(' ').replaceAll('payload.', '')).toBe(unstored)
})

test.each<[sources: string[], unstored: string[]]>([
  [['item.v'], ['item.unit', 'payload.site']],
  [['item', 'payload.site'], []],
  [['item.v', 'payload.rows'], ['payload.site']],
  [['item.v', 'payload'], []],
])('with each, the columns %j leave %j unstored', (sources, unstored) => {
  const { observe, fields } = watching(sources, 'payload.rows')
  const rows = [{ v: 1 }, { v: 2, unit: 'K' }]
  const record = recordOf(JSON.stringify({ site: 'a', rows }))
  for (const [index, item] of rows.entries())
    observe({ ...record, element: { key: BigInt(index), item, index, shared: new Map() } })
  expect(fields().sort()).toEqual(unstored)
})

test('a payload without fields lists none', () => {
  const { observe, fields } = watching(['time'])
  for (const payload of ['', 'on', '21.5', '[{"a":1}]', '{"a":']) observe(recordOf(payload))
  expect(fields()).toEqual([])
})

test('a proposed column has an unused name, fits all values, and stores its field', () => {
  const { watcher, send } = watching(['time'])
  const payload = { C0: 1.5, [`it's "°C": #1`]: true, mixed: 1, a: { b: { c: { d: { e: 1 } } } }, no: 'x' }
  send({ ...payload, mixed: 'off', 'line\nbreak': 1 })
  send(payload)
  const fields = watcher.list()
  expect(fields.map(({ column, type }) => `${column} ${type}`)).toEqual([
    'c0_2 double precision',
    'it_s_c_1 boolean',
    'mixed text',
    'a_b_c_d jsonb',
    'no text',
  ])
  const lines = Object.entries(parse(fields.map(columnLine).join('\n')) as Record<string, string>)
  expect(lines).toEqual(fields.map(({ column, expression }) => [column, expression]))
  const values = lines.map(([, source]) => compileExpression(source).evaluate(recordOf(JSON.stringify(payload))))
  expect(values).toEqual([1.5, true, 1, { e: 1 }, 'x'])
  expect(() => withColumns({ columns: { MIXED: '1' } }, fields)).toThrow('already has a column mixed')
  expect(joinNewFields([...fields.slice(0, 3), ...fields.slice(1)])).toEqual(fields)
})

test('a changed output keeps the fields that it still does not store', () => {
  const [before, after] = [watching(['time']), watching(['payload.a.orValue(null)', 'payload.gps'])]
  before.send({ a: 1, b: 2, gps: { lat: 1 } })
  after.watcher.continueAfter(before.watcher)
  expect(after.watcher.list()).toMatchObject([{ field: 'payload.b', table: 't' }])
})

test('ids as keys fill the list only up to its limit, and make room later', () => {
  const { send, fields, time } = watching(['time'])
  for (let id = 0; id < 500; id++) send({ [`id${id}`]: 1 })
  expect(fields()).toHaveLength(maxNewFields)
  time.ms += 601_000
  send({ co2: 1 })
  time.ms += 86_400_000
  expect(fields()).toEqual(['payload.co2'])
  time.ms += 7 * 86_400_000
  expect(fields()).toEqual([])
})

test('one message with a further field is noticed among many', () => {
  const { send, fields } = watching(['payload.temp'])
  for (let at = 0; at < 5000; at++) send(at === 4321 ? { temp: at, co2: 400 } : { temp: at })
  expect(fields()).toEqual(['payload.co2'])
})

test.each([64, 100, 256])('few messages are examined, but some of each of %i devices that send in turn', (devices) => {
  const sampler = new MessageSampler()
  const examined = new Set<number>()
  for (let at = 0; at < 1000; at++) expect(sampler.chooses(20, 0)).toBe(true)
  let count = 0
  for (let at = 0; at < devices * 1000; at++) {
    if (!sampler.chooses(20, 0)) continue
    examined.add(at % devices)
    count++
  }
  expect(examined.size).toBe(devices)
  expect(count).toBeLessThan(devices * 20)
})
