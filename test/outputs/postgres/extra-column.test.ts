import { expect, test } from 'vitest'
import { elementsOf, withElement } from '../../../src/payloads/expressions/each.ts'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import type { OutputRecord } from '../../../src/payloads/expressions/record.ts'
import { creationStatement } from '../../../src/outputs/postgres/create-table.ts'
import { extraCell } from '../../../src/outputs/postgres/extra-column.ts'
import { storedFields } from '../../../src/outputs/postgres/stored-fields.ts'
import { defaultShape, shapeOf } from '../../../src/outputs/postgres/values.ts'
import { recordOf } from '../payload-record.ts'

function extraOf(record: OutputRecord, columns: string[], each?: string): unknown {
  return JSON.parse(extraCell(record, storedFields(columns, each), true) ?? 'null')
}

test.each<[string, string | null]>([
  ['{"temp":1,"gps":{"lat":1}}', null],
  ['{"gps":null}', null],
  ['{"temperature":1,"gps":{"lat":1,"lon":2},"no":null}', '{"temperature":1,"gps":{"lon":2},"no":null}'],
  ['{"gps":"no fix","id":9007199254740993}', '{"gps":"no fix","id":9007199254740993}'],
  ['{"__proto__":{"a":[0]},"":""}', '{"__proto__":{"a":[0]},"":""}'],
  [String.raw`{"a":"\u0000\\\u0000\\u0000\udc00😀"}`, String.raw`{"a":"\\u0000\\\\u0000\\u0000\\udc00😀"}`],
  ...['', '21.5', 'on', '[1]', '{"a":'].map((payload): [string, null] => [payload, null]),
])('the payload %s leaves %s', (payload, expected) => {
  expect(extraCell(recordOf(payload), storedFields(['payload.temp', 'payload.gps.lat'], undefined), true)).toBe(
    expected,
  )
})

test('a large payload is converted across pauses', () => {
  const others = Object.fromEntries(Array.from({ length: 5000 }, (_, at) => [`f${at}`, { at }]))
  expect(extraOf(recordOf(JSON.stringify({ temp: 1, ...others })), ['payload.temp'])).toEqual(others)
})

test.each([1, 50_000])(
  'with each, a rest of the payload of %i characters is repeated only if it is short',
  (length) => {
    const site = 'a'.repeat(length)
    const record = recordOf(JSON.stringify({ site, rows: [{ v: 1 }, { v: 2, unit: 'K' }] }))
    const shared = new Map<unknown, unknown>()
    const extras = [...elementsOf(compileExpression('payload.rows')).entries(record)].map(([key, item], index) =>
      extraOf(withElement(record, { key, item, index, shared }), ['item.v'], 'payload.rows'),
    )
    expect(extras).toEqual([{ payload: { site } }, { item: { unit: 'K' }, ...(length === 1 && { payload: { site } }) }])
  },
)

test.each<[Record<string, string>, string[], string]>([
  [{ v: 'payload.v' }, [], '("v" jsonb, "godwit_extra" jsonb)'],
  [{ all: 'payload' }, [], '("all" jsonb)'],
  [{ godwit_extra: 'topic' }, [], '("godwit_extra" text)'],
  [{ a: 'timestamp(text)', b: 'time' }, [], '("a" timestamptz, "b" timestamptz); create index on t ("b")'],
  [{ a: 'timestamp(text)' }, [], '("a" timestamptz); create index on t ("a")'],
  [{ a: 'timestamp(text)' }, ['"a"'], '("a" timestamptz, primary key ("a"))'],
])('the columns %j with the key %j give the table %s', (columns, key, expected) => {
  const shape = shapeOf(new Map(Object.entries(columns).map(([name, source]) => [name, compileExpression(source)])))
  expect(creationStatement('t', shape, shape.columns, key)).toBe(`create table t ${expected}`)
})

test('the default table gets nothing more', () => {
  expect(creationStatement('t', defaultShape, defaultShape.columns, [])).toMatch(/"payload_bytes" bytea\)$/)
})
