import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { checkedJson, exactValue } from '../../../src/payloads/expressions/parse-json.ts'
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
  ['{"a":1', 'position 6'],
  ['{"a":"b', 'Unterminated string'],
  ['{', 'position 1'],
  ['[1,2', 'position 4'],
  ['{"a":', 'Unexpected end'],
  ['{"a":1,}', 'position 7'],
  [" {'a':1}", 'position 2'],
  ['{a:1}', 'position 1'],
  ['{"a":01}', 'position 6'],
  ['{"a":012345678901234567890}', 'position 6'],
  ['{"a":21,5}', 'position 8'],
  ['{"a":nano}', "Unexpected token 'a'$"],
  ['{"a":1nan}', 'position 6'],
  ['{"a":nan,"b":12345678901234567890,}', 'position 34'],
  ['{nan:1}', 'position 1'],
  ['{"a":1}{"a":2}', 'position 7'],
  ['{"a":1}\0x', 'position 7'],
  ['{"a":"\n"}', 'position 6'],
  ['[{"a":"\\x"}]', 'position 8'],
  [latin1('{"u":"°'), 'Unterminated string'],
])('%j is reported as broken', ([given, why]) => {
  for (const source of ['payload', 'payload.?a.orValue(0)'])
    expect(() => compileExpression(source).evaluate(recordOf(given))).toThrow(
      new RegExp(`the payload is invalid JSON: .*${why}`),
    )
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

test('long numbers keep their values, also beside those that stand for them while parsing', () => {
  const json =
    '{"__proto__":9007199254740993,"l":[9007199254740991,9007199254740992,9007199254740994.0,-1e300,nan],"s":"\\"nan"}'
  expect(Object.entries(exactValue(json, 100)!)).toEqual([
    ['__proto__', 9007199254740993n],
    ['l', [9007199254740991, 9007199254740992n, 9007199254740994, -1e300, NaN]],
    ['s', '"nan'],
  ])
})

test('a long key or text keeps its escapes', () => {
  for (let padding = 0; padding < 14; padding++) {
    const text = `"${'a'.repeat(32_755 + padding)}\\ud83d\\ude00\\\\\\""`
    const json = `{${text}:${text}}`
    const payload = new Payload(Buffer.from(json))
    expect(payload.value()).toEqual(JSON.parse(json))
    expect(payload.json('jsonb')).toEqual({ json: JSON.stringify(JSON.parse(json)), isRepaired: false, fits: true })
  }
})

test('the scan does not change what JSON.parse accepts, also on damaged texts', async () => {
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
      expect(attempt(() => exactValue(text, Infinity))).toBe(expected)
      expect(attempt(() => JSON.parse(checkedJson(text, 'jsonb').json))).toBe(expected)
    }),
    { numRuns: 500 },
  )
})

test('a long integer keeps its digits at each position, also after shorter runs of digits', () => {
  for (const filler of ['x', '1', '123456789012345x'])
    for (let length = 0; length < 40; length++) {
      const text = filler.repeat(40).slice(0, length)
      expect(new Payload(Buffer.from(`["${text}",9007199254740993]`)).value()).toEqual([text, 9007199254740993n])
    }
  expect(new Payload(Buffer.from('9007199254740993')).value()).toBe(9007199254740993n)
})
