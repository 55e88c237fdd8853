import { describe, expect, test } from 'vitest'
import { condition, expression } from '../../../src/node/config/expression.ts'
import { Message } from '../../../src/base/message/message.ts'
import { noOrigin } from '../../../src/base/message/origin.ts'
import { encodeMessageProperties, noPropertyLimits } from '../../../src/base/message/message-properties.ts'
import { TopicTable } from '../../../src/base/message/topic.ts'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { toJson } from '../../../src/payloads/expressions/json.ts'
import { type OutputRecord, RecordError } from '../../../src/payloads/expressions/record.ts'

const topic = new TopicTable().named('$tenant/acme/plant/p7/telemetry')
const userProperties = [
  ['name', 'first'],
  ['name', 'second'],
  ['__proto__', 'p'],
] as const
const properties = encodeMessageProperties({ contentType: 'text/plain', userProperties }, noPropertyLimits)

function record(payload: string | Uint8Array): OutputRecord {
  const bytes = Buffer.from(payload)
  const message = new Message(topic, 1, false, bytes, 0, bytes.length, properties)
  message.origin = { ...noOrigin, client: 'c1', user: 'ann' }
  return { message, offset: 0, atMs: 1_700_000_000_123, id: () => 'id' }
}

function json(source: string, payload: string | Uint8Array): string | undefined {
  const value = compileExpression(source).evaluate(record(payload))
  return value === undefined ? undefined : toJson(value)
}

const reading = '{"temp":21.5,"n":3,"s":"on","no":null,"list":[1,2,3],"in":{"a":[{"b":1}]},"big":9007199254740993}'

describe('with a JSON payload', () => {
  test.for<[string, string | undefined]>([
    ['payload.temp > -50', 'true'],
    ['payload.temp * 1.8 + 32', '70.7'],
    ['[payload.n + 1, payload.n / 2, payload.n % 2, 7 / 2, -payload.n, (payload.n + 1) * 1.5]', '[4,1.5,1,3,-3,6]'],
    [
      '[payload.n == 3, payload.n != 3.0, payload.n in [1, 3], payload.n * 2.0 == 6, payload.s == 3]',
      '[true,false,true,true,false]',
    ],
    ["'a/' + levels[1] + '/' + string(payload.n)", '"a/p7/3"'],
    [
      '[topic, client, user, qos, retain, time]',
      '["plant/p7/telemetry","c1","ann",1,false,"2023-11-14T22:13:20.123Z"]',
    ],
    ["[properties.name, properties.contentType, properties['__proto__']]", '["first","text/plain","p"]'],
    ["[has(payload.x), has(payload.no), has(payload.x.y), has(payload['in'].a[0].b)]", '[false,true,false,true]'],
    [
      "{'t': payload.temp, 'd': levels[1], 'ok': true, 'l': [1, 'a'], '__proto__': 1}",
      '{"t":21.5,"d":"p7","ok":true,"l":[1,"a"],"__proto__":1}',
    ],
    ['payload', reading],
    ['text', JSON.stringify(reading)],
    ['payload.x', undefined],
    ['payload.x.y + 1 > 2', undefined],
    ['levels[9]', undefined],
    ['payload.toString', undefined],
    ['payload.no.x', undefined],
    ['payload.x > 1 && true', undefined],
    ['[payload.x > 1 || true, payload.s > 1 && false]', '[true,false]'],
    ['[payload.?x.orValue(0), payload.?n.orValue(0), payload.?x.hasValue()]', '[0,3,false]'],
    ["[payload.n > 5 ? 'high' : null, payload.no == null, user != null]", '[null,true,true]'],
    [
      '[payload.big, payload.big + 1, payload.big + payload.n, payload.big == 9007199254740992]',
      '[9007199254740993,9007199254740994,9007199254740996,false]',
    ],
    ['1700000000123.0 * 1000000 + 1', '1700000000123000001'],
    ['payload.list.filter(x, x > 1).map(x, x * 2)', '[4,6]'],
    ['payload.list.map(x, x != 2, payload.list.map(y, x * y))', '[[1,2,3],[3,6,9]]'],
    [
      '[payload.list.all(x, x > 0), payload.list.exists(x, x > 3), payload.list.exists_one(x, x == 2)]',
      '[true,false,true]',
    ],
    [
      "[payload.exists(k, k == 'n'), 'n' in payload, payload.list == [1, 2, 3], payload.list[payload.n - 1]]",
      '[true,true,true,3]',
    ],
    ['cel.bind(t, payload.n * 2, t + t)', '12'],
    [
      "[size(levels), payload.s.size(), levels.join('.'), topic.substring(payload.n), payload.s.upperAscii()]",
      '[3,2,"plant.p7.telemetry","nt/p7/telemetry","ON"]',
    ],
    [
      "[topic.matches('p[0-9]+/'), matches(topic, '^p7'), payload.s.matches(payload.s), topic.startsWith('plant')]",
      '[true,false,true,true]',
    ],
    [
      "[int(payload.temp), double('1.5'), uint(3) + 1u, type(payload.s) == string, type(payload) == map]",
      '[21,1.5,4,true,true]',
    ],
    [
      "[int(time), double(time), time.getHours('Europe/Berlin'), time - timestamp(1700000000)]",
      '[1700000000,1700000000.123,23,"0.123s"]',
    ],
    ["string(time + duration('1h'))", '"2023-11-14T23:13:20.123Z"'],
  ])('%s', ([source, expected]) => expect(json(source, reading)).toBe(expected))
})

test.for<[string | Uint8Array, string]>([
  ['21.5', '21.5'],
  ['null', 'null'],
  ['ON', '"ON"'],
  ['', '""'],
  ['\uFEFF{"a":1}', '{"a":1}'],
  ['\uFFFD', '"\uFFFD"'],
  [Uint8Array.of(0xff, 0), '"/wA="'],
  ['18446744073709551615', '18446744073709551615'],
  [
    '["\\"12345678901234567890",-9223372036854775807,0.12345678901234566]',
    '["\\"12345678901234567890",-9223372036854775807,0.12345678901234566]',
  ],
  ['{"__proto__":{"a":9007199254740993},"constructor":1}', '{"__proto__":{"a":9007199254740993},"constructor":1}'],
])('the payload %j is %s', ([payload, expected]) => {
  expect(json('payload', payload)).toBe(expected)
  expect(json('[payload][0]', payload)).toBe(expected)
  expect(json('has(payload.a.b) || payload.?x.hasValue()', payload)).toBe('false')
})

test.for([
  '1700000000.5',
  '1700000000500',
  '1700000000500000',
  '1700000000500000000',
  '"2023-11-14T23:13:20.500000+01:00"',
  '"2023-11-14 22:13:20.5"',
])('timestamp(%s)', (payload) => expect(json('timestamp(payload)', payload)).toBe('"2023-11-14T22:13:20.500Z"'))

const numbers = JSON.stringify(Array.from({ length: 2000 }, (_, at) => at))
const long = 'a'.repeat(20_000)

test.for<[string, RegExp, string]>([
  ['payload.s > 1', /^payload.s > 1: ">" is not defined for string and number$/, reading],
  ['payload.temp', /payload is of type string, not a JSON object/, 'ON'],
  ['payload.no + 1', /null and number/, reading],
  ['payload.big * payload.big', /overflow/, reading],
  ['1 / int(payload)', /division by zero/, '0'],
  ['int(payload)', /overflow/, '1e300'],
  ['timestamp(payload)', /years 1 to 9999/, '1e300'],
  ['timestamp(payload)', /is not a time: use Unix seconds/, '2023-02-30T00:00:00Z'],
  ['time.getHours(payload)', /time zone/, 'Nowhere'],
  ['payload.all(a, payload.all(b, a + b >= 0)) || true', /steps/, numbers],
  ['payload.map(a, payload)', /steps/, numbers],
  ['payload.map(a, text + text).size()', /steps/, numbers],
  ['payload.map(a, payload + payload).size()', /steps/, numbers],
  ['payload.all(a, a in payload)', /steps/, numbers],
  ["text.split('').join(text)", /steps/, long],
  ["text.lastIndexOf(text.substring(10000) + 'b')", /steps/, long],
  ['duration(text)', /steps/, '1'.repeat(100_000)],
  ['text.matches(text)', /256 characters/, long],
  ['payload.t.matches(payload.p)', /steps/, JSON.stringify({ t: long, p: '(a?){1000}b' })],
  ...[
    '(x|y){1,900}(x|y){1,900}',
    '((abcdefgh){30}){30}',
    '(abcdefgh[(]){900}',
    '(abcdefgh[[:alpha:](]){900}',
    '(abcdefgh\\Q(\\E){900}',
    '(abcdefgh)(?i){900}',
  ].map((pattern) => ['text.matches(text)', /too many repetitions/, pattern] as [string, RegExp, string]),
  ['text.matches(text)', /missing closing/, '('],
  ['payload', /100 levels/, '['.repeat(50_000) + ']'.repeat(50_000)],
  ['payload.a', /4 MiB/, `{"a":"${'a'.repeat(4 << 20)}"}`],
])('%s fails with %s', ([source, why, payload]) => {
  expect(() => json(source, payload)).toThrow(RecordError)
  expect(() => json(source, payload)).toThrow(why)
})

test('a pattern does not backtrack', () => {
  expect(json("text.matches('^(a+)+$')", `${long}!`)).toBe('false')
})

test('each evaluation has a new budget', () => {
  const doubled = compileExpression('payload.map(x, x * 2).size()')
  for (let round = 0; round < 50; round++) expect(doubled.evaluate(record(numbers))).toBe(2000n)
})

test('usesPublisher', () => {
  const sources = ['client', "user + ''", 'payload.user', 'levels.map(user, user)']
  expect(sources.map((source) => compileExpression(source).usesPublisher)).toEqual([true, true, false, false])
})

test.for<[unknown, RegExp]>([
  ['payload.temp >', /not a valid expression: .*\(column 15\)/],
  ['1 < paylod.temp', /"paylod" is not one of topic, .*\(column 5\)/],
  ['topic.rotate()', /no function rotate\(\) with 0 arguments/],
  ["topic.matches('(')", /missing closing.*\(column 15\)/],
  ['payload.a > 30 AND payload.b', /\); use && instead of AND$/],
  ['payload.a or payload.b', /; use \|\| instead of or$/],
  ['NOT payload.a', /; use ! instead of NOT$/],
  ["payload.or == 'this AND that' >", /\(column \d+\)$/],
  ['alarms/${clientid}', /join quoted text and values with \+/],
  ['topic > 3', /string > int/],
  ['topic', /type bool, not string/],
  ['', /not a valid expression/],
  [{ a: 1 }, /in quotes/],
])('the condition %j is refused', ([source, why]) => {
  expect(condition.safeParse(source).error?.issues.map(({ message }) => message)).toEqual([expect.stringMatching(why)])
})

test('numbers and booleans of YAML are expressions', () => {
  expect([expression.parse(1), condition.parse(true)]).toEqual(['1', 'true'])
})

test('a computed pattern may have the repetitions of an id', () => {
  const payload = { p: '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$', t: '01234567-89ab-cdef-0123-456789abcdef' }
  expect(json('payload.t.matches(payload.p)', JSON.stringify(payload))).toBe('true')
})

test.each([
  ['1', '+1', 1101n],
  ['false', '||false', false],
  ['true', '&&true', true],
])('a long chain %s%s… is evaluated or refused', (first, next, value) => {
  expect(compileExpression(first + next.repeat(1100)).evaluate(record('{}'))).toBe(value)
  expect(expression.safeParse(first + next.repeat(30_000)).error?.message).toContain('is not a valid expression')
})
