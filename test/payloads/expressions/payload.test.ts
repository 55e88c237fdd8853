import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { JsonReader } from '../../../src/payloads/expressions/json-reader.ts'
import { Payload } from '../../../src/payloads/expressions/payload.ts'
import { type ColumnType, defaultShape, shapeOf } from '../../../src/outputs/postgres/values.ts'
import { recordOf } from '../../outputs/payload-record.ts'

const payload = compileExpression('payload')
const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1')

test.for<[string | Buffer, unknown, string]>([
  ['{"a":nan,"b":1.50}', { a: NaN, b: 1.5 }, '{"a":null,"b":1.50}'],
  ['[NaN, -nan, NAN, ovf]', [NaN, NaN, NaN, NaN], '[null, null, null, null]'],
  ['[inf,-inf,+Inf,-Infinity,"nan"]', [Infinity, -Infinity, Infinity, -Infinity, 'nan'], '[null,null,null,null,"nan"]'],
  ['{"a":1}\0', { a: 1 }, '{"a":1}'],
  ['21.5\r\n\0\0\0', 21.5, '21.5\r\n'],
  ['\uFEFF{"a":1}', { a: 1 }, '{"a":1}'],
  [latin1('{"u":"°C","ä":nan}\0'), { u: '°C', ä: NaN }, '{"u":"°C","ä":null}'],
  [
    Buffer.concat([Buffer.from('\uFEFF["°€😀","'), latin1('°é\xed\xa0\x80"]')]),
    ['°€😀', '°é\xed\xa0\x80'],
    '["°€😀","°é\xed\xa0\x80"]',
  ],
  [Buffer.from('\uFEFF{"u":"°"}', 'utf16le'), { u: '°' }, '{"u":"°"}'],
  [Buffer.from('\uFEFF{"u":"°"}', 'utf16le').swap16(), { u: '°' }, '{"u":"°"}'],
])('%j is repaired', ([given, value, json]) => {
  expect(payload.evaluate(recordOf(given))).toEqual(value)
  expect(new Payload(Buffer.from(given)).json('json')).toEqual({ json, isRepaired: true, fits: true })
  const hex = `\\x${Buffer.from(given).toString('hex')}`
  expect(defaultShape.row(recordOf(given), []).slice(2)).toEqual([json, hex])
})

test.for<[string | Buffer, string]>([
  ['{"a":1', 'unexpected end of input'],
  ['{"a":"b', 'unexpected end of input'],
  ['{', 'unexpected end of input'],
  ['[1,2', 'unexpected end of input'],
  ['{"a":1,}', 'unexpected character at position 8'],
  [" {'a':1}", 'unexpected character at position 3'],
  ['{a:1}', 'unexpected character at position 2'],
  ['{"a":01}', 'unexpected character at position 7'],
  ['{"a":21,5}', 'unexpected character at position 9'],
  ['{"a":nano}', 'unexpected character at position 6'],
  ['{"a":1}{"a":2}', 'unexpected character at position 8'],
  ['{"a":1}\0x', 'unexpected character at position 8'],
  ['{"a":"\n"}', 'unexpected character at position 7'],
  ['[{"a":"\\x"}]', 'the string at character 7'],
  [latin1('{"u":"°'), 'unexpected end of input'],
])('%j is reported as broken', ([given, why]) => {
  for (const source of ['payload', 'payload.?a.orValue(0)'])
    expect(() => compileExpression(source).evaluate(recordOf(given))).toThrow(`the payload is invalid JSON: ${why}`)
  expect(compileExpression('raw').evaluate(recordOf(given))).toEqual(Buffer.from(given))
  expect(defaultShape.row(recordOf(given), [])[2]).toBeNull()
})

test.for<string | Buffer>([
  'nan',
  '[INFO] up',
  '[12.5] up',
  '[12:00] up',
  '{{name}}',
  '21.5 C',
  '"a',
  '\0',
  '\x05\0',
  '{\x01',
  latin1('{\xff\x01'),
  latin1('\xff'),
])('%j stays as it is', (given) => expect(payload.evaluate(recordOf(given))).toEqual(given))

test.for<[ColumnType['kind'], string, string | Buffer, string | null]>([
  ['text', 'payload', 'ON\0', 'ON'],
  ['text', 'payload', latin1('{"u":"°"}'), '{"u":"°"}'],
  ['other', 'payload', '1.50\0', '1.50'],
  ['integer', 'payload', '23.0', '23'],
  ['other', 'payload', 'nan', null],
  ['text', 'payload', 'nan', 'nan'],
  ['integer', 'payload.a', '{"a":nan}', null],
  ['other', 'payload.a * 2', '{"a":nan}', null],
  ['json', 'payload', '\uFEFF["\\u00b0"]', '["\\u00b0"]'],
  ['jsonb', 'payload', '["\\u00b0\\n", "\\u0041"]', '["°\\n", "\\u0041"]'],
])('a column of the kind %s gets %s of %j as %j', ([kind, source, given, cell]) => {
  const shape = shapeOf(new Map([['c', compileExpression(source)]]))
  expect(shape.row(recordOf(given), [{ kind, isArray: false }])).toEqual([cell])
})

test('a long key or text may be divided at any place of an escape', () => {
  for (let padding = 0; padding < 14; padding++) {
    const text = `"${'a'.repeat(32_755 + padding)}\\ud83d\\ude00\\\\\\""`
    const json = `{${text}:${text}}`
    const payload = new Payload(Buffer.from(json))
    expect(payload.value()).toEqual(JSON.parse(json))
    expect(payload.json('jsonb')).toEqual({ json: JSON.stringify(JSON.parse(json)), isRepaired: false, fits: true })
  }
})

test('the reader agrees with JSON.parse, also on damaged texts', async () => {
  const attempt = (read: () => unknown): unknown => {
    try {
      return JSON.stringify(read(), (_, value: unknown) => (typeof value === 'bigint' ? Number(value) : value))
    } catch {
      return 'invalid'
    }
  }
  const edit = fc.constantFrom('', ' ', ...'{}[]",:\\-+.e0\n')
  await fc.assert(
    fc.property(fc.json({ stringUnit: 'binary' }), fc.nat(), fc.nat(1), edit, (json, place, removed, added) => {
      const at = place % json.length
      const text = json.slice(0, at) + added + json.slice(at + removed)
      const expected = attempt(() => JSON.parse(text))
      for (const goal of ['value', 'jsonb'] as const) {
        const reader = new JsonReader(text, goal)
        expect(attempt(() => (reader.read(), goal === 'value' ? reader.value : JSON.parse(reader.json)))).toBe(expected)
      }
    }),
    { numRuns: 500 },
  )
})
