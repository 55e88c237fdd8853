import { expect, test } from 'vitest'
import { parseStart, resolvedStart } from '../../../src/destinations/stream/start.ts'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { shapeOf } from '../../../src/outputs/postgres/values.ts'
import { parseTime } from '../../../src/base/platform/text/parse-time.ts'
import { findTimeZone } from '../../../src/base/platform/text/time-zone.ts'
import { recordOf } from '../../outputs/payload-record.ts'

const tenOClock = Date.UTC(2026, 0, 15, 10)

test.for([
  '2026-01-15T10:00:00Z',
  '2026-01-15t10:00:00z',
  '2026-01-15T10:00:00',
  '2026-01-15 10:00',
  '2026/1/15 10:0:0',
  '2026-01-15 10:00:00,000 UTC',
  '2026-01-15 11:00:00 GMT+0100',
  '2026-01-15T04:30:00-05:30',
  '2026-01-15T12:00+02',
  '2026-01-15T09:59:60Z',
  '20260115T100000Z',
  '20260115100000',
  20260115100000,
  '202601151000',
  202601151000,
  '20260115100000000',
  ' 1768471200\n',
  '1768471200.000',
  '1768471200000',
  '1768471200000000',
  '1768471200000000000',
  1768471200,
])('each reader takes %j', (given) => {
  const record = recordOf(JSON.stringify({ t: given }))
  expect(compileExpression('timestamp(payload.t)').evaluate(record)).toEqual(new Date(tenOClock))
  expect(resolvedStart(parseStart(String(given))!, 5)).toEqual({ atMs: tenOClock })
})

test.for([
  '',
  'now',
  '10:00',
  '15.01.2026',
  '2026-02-30',
  '2026-13-01',
  '2026-01-00',
  '2026-01-15 24:01',
  '2026-01-15 10:60',
  '2026-01-15T10:00:00+25:00',
  '2026-01-15 10:00:00 CET',
  '1e9',
  '0x10',
  '1'.repeat(100),
  NaN,
])('%j is no time', (given) => expect(parseTime(given)).toBeUndefined())

test('digits below a millisecond are kept apart, also before 1970', () => {
  expect(parseTime('1970-01-01T00:00:01.0020030049Z')).toEqual({ ms: 1002, nanos: 3004 })
  expect(parseTime('-0.0005')).toEqual({ ms: -1, nanos: 500_000 })
  expect(parseTime(1768471200000000001n)).toEqual({ ms: tenOClock, nanos: 1 })
  expect(parseTime('0001-01-01')?.ms).toBe(-62_135_596_800_000)
})

test.for([
  ['Europe/Berlin', '2026-07-15 10:00', '2027-01-01T00:00Z', '2026-07-15T08:00Z'],
  ['Europe/Berlin', '2026-07-15 10:00Z', '2027-01-01T00:00Z', '2026-07-15T10:00Z'],
  ['Europe/Berlin', '2026-03-29 01:59', '2027-01-01T00:00Z', '2026-03-29T00:59Z'],
  ['Europe/Berlin', '2026-03-29 02:30', '2027-01-01T00:00Z', '2026-03-29T01:30Z'],
  ['Europe/Berlin', '2026-03-29 03:00', '2020-01-01T00:00Z', '2026-03-29T01:00Z'],
  ['Europe/Berlin', '2026-10-25 02:30', '2026-10-25T00:30Z', '2026-10-25T00:30Z'],
  ['Europe/Berlin', '2026-10-25 02:30', '2026-10-25T01:10Z', '2026-10-25T00:30Z'],
  ['Europe/Berlin', '2026-10-25 02:30', '2026-10-25T01:29Z', '2026-10-25T01:30Z'],
  ['Europe/Berlin', '2026-10-25 03:00', '2020-01-01T00:00Z', '2026-10-25T02:00Z'],
  ['America/New_York', '2026-03-08 02:30', '2027-01-01T00:00Z', '2026-03-08T07:30Z'],
  ['America/New_York', '2026-11-01 01:30', '2026-11-01T05:30Z', '2026-11-01T05:30Z'],
  ['Australia/Lord_Howe', '2026-04-05 01:45', '2026-04-04T15:15Z', '2026-04-04T15:15Z'],
  ['-03:30', '2026-07-15', '2027-01-01T00:00Z', '2026-07-15T03:30Z'],
] as const)('in %s, %s that arrives at %s is %s', ([zone, text, arrival, expected]) => {
  const expression = compileExpression('timestamp(text)', findTimeZone(zone))
  expect(expression.evaluate(recordOf(text, Date.parse(arrival)))).toEqual(new Date(expected))
})

test.for(['Berlin', 'BST', 'CEST', '+2', '+24:00', '200', ''])('%j is no zone', (name) => {
  expect(findTimeZone(name)).toBeUndefined()
})

test.for<[string | undefined, unknown, string]>([
  [undefined, '2026-07-15 10:00:00.123456', '2026-07-15 10:00:00.123456'],
  [undefined, '260715', '260715'],
  [undefined, '1768471200', '2026-01-15T10:00:00.000Z'],
  [undefined, [1768471200, null], '{"2026-01-15T10:00:00.000Z",NULL}'],
  ['Europe/Berlin', '2026-07-15 10:00:00.123456', '2026-07-15T10:00:00.123456000+02:00'],
  ['Europe/Berlin', ['2026-07-15'], '{"2026-07-15T00:00:00.000+02:00"}'],
  ['-03:30', 1768471200, '2026-01-15T06:30:00.000-03:30'],
])('with the zone %s, a column of times gets %j as %s', ([zone, t, cell]) => {
  const shape = shapeOf(
    new Map([['t', compileExpression('payload.t', zone === undefined ? zone : findTimeZone(zone))]]),
  )
  expect(shape.row(recordOf(JSON.stringify({ t })), [{ kind: 'time', isArray: Array.isArray(t) }])).toEqual([cell])
})

test.for<[unknown, boolean]>([
  ['2026-01-15T10:00:00', true],
  [' 2026/1/15 10:00', true],
  ['20260115T1000', true],
  [20260115100000, true],
  ['2026-01-15T10:00:00Z', false],
  ['2026-01-15 11:00:00 GMT+0100', false],
  ['2026-01-15', false],
  [20260115, false],
  [1768471200, false],
  ['1768471200000', false],
])('an output needs a zone for %j: %s', ([t, needsZone]) => {
  const cell = (source: string, isInstant: boolean, zone?: string) => () => {
    const expression = compileExpression(source, zone === undefined ? zone : findTimeZone(zone), true)
    const type = { kind: 'time', isArray: source.startsWith('['), isInstant } as const
    return shapeOf(new Map([['t', expression]])).row(recordOf(JSON.stringify({ t })), [type])
  }
  for (const source of ['timestamp(payload.t)', 'payload.t', '[payload.t]']) {
    if (needsZone) expect(cell(source, true)).toThrow("has no time zone: set the output's timezone")
    else expect(cell(source, true)).not.toThrow()
    expect(cell(source, true, 'UTC')).not.toThrow()
  }
  expect(cell('payload.t', false)).not.toThrow()
  expect(cell(`timestamp(${JSON.stringify(t)})`, true)).not.toThrow()
})

test('a number is an offset if the stream has reached it, or if it is too small for a time', () => {
  expect(resolvedStart({ offset: 2e9 }, 2e9)).toEqual({ offset: 2e9 })
  expect(resolvedStart({ offset: 999_999_999 }, 5)).toEqual({ offset: 999_999_999 })
  expect(parseStart('1768471200000001')).toEqual({ atMs: tenOClock + 1 })
  for (const text of ['-1', '1.5', '9'.repeat(30)]) expect(parseStart(text)).toBeUndefined()
})

test('all spellings of a zone share its memory', () => {
  expect(findTimeZone('eUROPE/bERLIN')).toBe(findTimeZone('Europe/Berlin'))
})

test('digits that may be a current date with a short year are no Unix time', () => {
  for (const given of ['260115100000', 260115100000, 251231100000, 2601151000, '2026011510', 2026011510, 26011510])
    expect(parseTime(given, undefined, tenOClock)).toBeUndefined()
  expect(parseTime(900115100000, undefined, tenOClock)?.ms).toBe(900115100000)
  expect(parseTime(2026061510, undefined, tenOClock)?.ms).toBe(2026061510000)
  // On this day, both readings are current.
  expect(parseTime(2034061510, undefined, 2034061510000)?.ms).toBe(2034061510000)
})

test('a number of eight digits is a date if it can be one', () => {
  for (const given of [20260115, 20260115n])
    expect(parseTime(given, findTimeZone('Europe/Berlin'))?.ms).toBe(Date.UTC(2026, 0, 14, 23))
  expect(parseTime(20261315)?.ms).toBe(20261315000)
})

test.each([
  ['20300131120005.000', '2030-01-31T12:00:05.000Z'],
  ['20300131120005.25', '2030-01-31T12:00:05.250Z'],
  [20300131120005.5, '2030-01-31T12:00:05.500Z'],
])('%j, as GNSS modems send it, is no Unix time', (value, time) => {
  expect(new Date(parseTime(value)!.ms).toISOString()).toBe(time)
})
