import { expect, test } from 'vitest'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { toJson } from '../../../src/payloads/expressions/json.ts'
import { RecordError } from '../../../src/payloads/expressions/record.ts'
import { recordOf } from '../../outputs/payload-record.ts'

const record = recordOf('{"n":2,"t":21.456,"s":"a😀b😀c","big":18446744073709551614,"list":[3,-1.5,7],"data":"AQL/"}')
const json = (source: string): string => toJson(compileExpression(source).evaluate(record)!)

test.for<[string, unknown]>([
  ["[size(b'€'), string(b'21°C 😀'), size(b'''ü\\xff\\377'''), b'\\\\ü' == bytes('\\\\ü')]", [3, '21°C 😀', 4, true]],
  ["[{1: 'a', 2: 'b'}.filter(k, k != 1), {true: 1}.map(k, !k), {'1': 1}.map(k, k)]", [[2], [false], ['1']]],
  ["cel.bind(m, {payload.n: 'a'}, m.map(k, [k + 1, m[k]]))", [[3, 'a']]],
  ["[string(b'\\xef\\xbf\\xbd'), b'a\\xff'.string()]", ['\uFFFD', 'a\uFFFD']],
  // Positions count code points.
  ["[size(payload.s), payload.s.indexOf('b'), payload.s.lastIndexOf('😀'), payload.s.indexOf('x')]", [5, 2, 3, -1]],
  ["[payload.s.indexOf('😀', payload.n), payload.s.lastIndexOf('😀', 2), payload.s.indexOf('', 5)]", [3, 1, 5]],
  ["[payload.s.lastIndexOf(''), ''.indexOf('a', 0)]", [5, -1]],
  [
    '[payload.s.charAt(1), payload.s.charAt(5), payload.s.substring(1, 3), payload.s.substring(4)]',
    ['😀', '', '😀b', 'c'],
  ],
  ["[payload.s.split(''), payload.s.split('', 2), ''.split('')]", [[...'a😀b😀c'], ['a', '😀b😀c'], []]],
  [
    "[',a,'.split(','), 'a,b,c'.split(',', 2), 'a,b'.split(',', 0), ''.split(',')]",
    [['', 'a', ''], ['a', 'b,c'], [], ['']],
  ],
  ["[payload.s.reverse(), ''.reverse()]", ['c😀b😀a', '']],
  ["['a.b.c'.replace('.', '$&'), 'a.b.c'.replace('.', '', 1), 'aa'.replace('a', 'b', 0)]", ['a$&b$&c', 'ab.c', 'aa']],
  [
    "['a😀'.replace('', '-'), 'ab'.replace('', '-', 2), 'ab'.replace('', '-', 1), ''.replace('', '-')]",
    ['-a-😀-', '-a-b', '-ab', '-'],
  ],
  ["['Größe Ä'.upperAscii(), 'GRÖSSE'.lowerAscii()]", ['GRößE Ä', 'grÖsse']],
  [String.raw`['\u0085\u00a0 a b\n'.trim(), '\ufeffa\u200b'.trim(), '  '.trim()]`, ['a b', '\ufeffa\u200b', '']],
  [String.raw`strings.quote('a"\\\n\a😀')`, String.raw`"a\"\\\n\a😀"`],
  [String.raw`['\uff5e' < '😀', 'a' < 'b', b'a' < b'b', false < true]`, [true, true, true, true]],
  ["'%s: %.1f%% of %d'.format([levels[1], payload.t, payload.n])", 'p7: 21.5% of 2'],
  [
    "'%.0f %.0f %.2f %.2f %f %.1f'.format([2.5, 3.5, 0.125, 1.005, 1, 1e21])",
    '2 4 0.12 1.00 1.000000 1000000000000000000000.0',
  ],
  ["'%e %.1e %.0e %f'.format([1234.5, -0.00125e-97, 2.5, -1.0 / 0.0])", '1.234500e+03 -1.3e-100 2e+00 -Infinity'],
  ["'%x %X %o %b %b %x'.format([-255, 'é', 8u, payload.n, true, b'\\x01'])", '-ff C3A9 10 10 1 01'],
  [
    "'%s'.format([{'b': [1u, null, 1e-7], 'a': duration('90s'), 'c': type(1)}])",
    '{a: 90s, b: [1, null, 0.0000001], c: int}',
  ],
  ["'%s %s'.format([timestamp(0), time])", '1970-01-01T00:00:00Z 2023-11-14T22:13:20.123Z'],
  ["[base64.decode(payload.data).hex(), base64.encode(b'ab'), string(base64.decode('YWI'))]", ['0102ff', 'YWI=', 'ab']],
  ['base64.decode(payload.data).at(0) * 256 + base64.decode(payload.data).at(1)', 258],
  [
    '[math.greatest(payload.list), math.least(payload.list), math.least(4), math.greatest(1, 2u, 2.5, -3)]',
    [7, -1.5, 4, 2.5],
  ],
  [
    '[math.round(2.5), math.round(-2.5), math.round(0.49999999999999994), math.round(payload.t * 10) / 10]',
    [3, -3, 0, 21.5],
  ],
  [
    '[math.ceil(-1.5), math.floor(-1.5), math.trunc(-1.5), math.sqrt(49), math.abs(-3), math.sign(-0.1)]',
    [-1, -2, -1, 7, 3, -1],
  ],
  ['[math.isNaN(math.sqrt(-1)), math.isInf(-1.0 / 0.0), math.isFinite(payload.t)]', [true, true, true]],
  ['[math.bitAnd(payload.n, 3), math.bitOr(4u, 1u), math.bitXor(-1, 1), math.bitNot(5)]', [2, 5, -2, -6]],
  ['[math.bitShiftLeft(-3, 1), math.bitShiftLeft(1, 64), math.bitShiftRight(-1, 60)]', [-6, 0, 15]],
  ['[string(math.bitNot(1u)), string(math.bitShiftLeft(1, 63))]', ['18446744073709551614', '-9223372036854775808']],
  ['[string(payload.big + 1), string(9223372036854775807u + 1u)]', ['18446744073709551615', '9223372036854775808']],
  [
    '[-7 / 2, -7 % 2, uint(3) - 5, 7u / 2u, 1u + 0.5, [5, 6][1u], {1u: 2}[1], {"u": 1u}]',
    [-3, -1, -2, 3, 1.5, 6, 2, { u: 1 }],
  ],
  ['[type(1u) == uint, type(1) == uint, 1u == 1, 1.0 == 1u, 2u > 1, 1 in [1u]]', [true, false, true, true, true, true]],
  [String.raw`[double(' 07.5\r\n'), double('+5'), int('12\u0000'), int(-1.9), int('-007')]`, [7.5, 5, 12, -1, -7]],
  [
    "[duration('-0.5s'), duration('1s') - duration('2.5s'), duration('-1.5s') + duration('1s')]",
    ['-0.5s', '-1.5s', '-0.5s'],
  ],
  [
    "[duration('-1h30m'), duration('0'), duration('.5ms1ns'), duration('100s')]",
    ['-5400s', '0s', '0.000500001s', '100s'],
  ],
  ["[duration('-90m').getHours(), duration('90m').getMinutes(), duration('-1.9s').getSeconds()]", [-1, 90, -1]],
  ["[duration('61.25s').getMilliseconds(), double(duration('-61.25s'))]", [250, -61.25]],
  [
    "[duration('-1.5s') < duration('-1s'), duration('200h1ns') == duration('200h'), duration('1m') == duration('60s')]",
    [true, false, true],
  ],
  [
    "[timestamp(1) - timestamp('1970-01-01T00:00:01.000000001Z'), timestamp(0) - time]",
    ['-0.000000001s', '-1700000000.123s'],
  ],
  [
    "[timestamp(0) + duration('-1ns'), duration('1s') + timestamp(0)]",
    ['1969-12-31T23:59:59.999Z', '1970-01-01T00:00:01.000Z'],
  ],
  ["[timestamp(0) + duration('1ns') > timestamp(0), int(timestamp(0) - duration('1ms'))]", [true, -1]],
  [
    "[time.getHours('+05:45'), time.getMinutes('Asia/Kathmandu'), time.getDate('02:00'), time.getHours('-02:30')]",
    [3, 58, 15, 19],
  ],
  [
    "[time.getDayOfWeek('Asia/Tokyo'), time.getDayOfMonth(), time.getMonth(), time.getMilliseconds('UTC')]",
    [3, 13, 10, 123],
  ],
  [
    "[timestamp('2024-12-31T23:30:00Z').getDayOfYear(), timestamp('2024-12-31T23:30:00Z').getDayOfYear('CET')]",
    [365, 0],
  ],
  [
    "[timestamp('2026-03-29T01:00:00Z').getHours('Europe/Berlin'), timestamp('0050-01-01').getFullYear('UTC')]",
    [3, 50],
  ],
])('%s', ([source, expected]) => expect(JSON.parse(json(source))).toEqual(expected))

test.for<[string, RegExp]>([
  ['9223372036854775807 + 1', /overflow/],
  ['-9223372036854775808 - 1', /overflow/],
  ['4611686018427387904 * 2', /overflow/],
  ['-9223372036854775808 / -1', /overflow/],
  ['-(-9223372036854775808)', /overflow/],
  ['math.abs(-9223372036854775808)', /overflow/],
  ['1u - 2u', /overflow/],
  ['18446744073709551615u + 1u', /overflow/],
  ['payload.big + 2', /overflow/],
  ['int(payload.big)', /overflow/],
  ['int(1e19)', /overflow/],
  ['int(-9223372036854775808.0)', /overflow/],
  ["int('9223372036854775808')", /overflow/],
  ['uint(-1)', /overflow/],
  ['1u % 0u', /division by zero/],
  ["int('0b11')", /contains an integer/],
  ["double(' ')", /cannot convert/],
  ["duration('2562048h')", /292 years/],
  ["duration('2000000h') + duration('2000000h')", /292 years/],
  ["timestamp('9999-01-01') - time", /292 years/],
  ["timestamp('9999-12-31T23:59:59Z') + duration('1s') > time", /years 1 to 9999/],
  ...['', '-', 's', '1', '1d', '1s ', '1.2.3s', '--1s'].map((text): [string, RegExp] => [
    `duration('${text}')`,
    /like 90s/,
  ]),
  ['dyn(time) + dyn(time)', /timestamp and timestamp/],
  ["dyn(duration('1s')) - dyn(time)", /duration and timestamp/],
  ['payload.s.charAt(6)', /out of range/],
  ['payload.s.substring(-1)', /out of range/],
  ['payload.s.substring(2, 1)', /before its start/],
  ["payload.s.indexOf('', 6)", /out of range/],
  ['payload.s.charAt(payload.t)', /not defined for string and number/],
  ["base64.decode('a*bc')", /Base64/],
  ["base64.decode('abcde')", /Base64/],
  ["base64.decode('YQ=')", /Base64/],
  ["string(b'a\\xff')", /valid UTF-8/],
  ['{topic: 1, topic: 2}', /same key twice/],
  ['{2: null, payload.n: 2}', /same key twice/],
  ["{1: 'a', '1': 'b'}", /same key twice/],
  ['math.least([])', /empty list/],
  ['math.greatest(1, payload.s)', /not defined for string/],
  ['math.bitShiftLeft(1, -1)', /negative/],
  ['math.bitAnd(payload.t, 1)', /not defined/],
  ["'%s %s'.format([1])", /too few/],
  ["'%y'.format([1])", /does not support "%y"/],
  ["'%.99f'.format([1])", /does not support/],
  ["'%d'.format(['a'])", /not defined for string/],
  ["text.replace('', text).replace('', text)", /steps/],
  ["cel.bind(l, text.split(''), '%s'.format([l.map(x, l)]))", /steps/],
])('%s fails with %s', ([source, why]) => {
  expect(() => json(source)).toThrow(RecordError)
  expect(() => json(source)).toThrow(why)
})

test('the type check knows the extensions', () => {
  const types = ['math.round(payload.t)', "topic.replace('/', '.')", 'base64.decode(text)', 'math.isNaN(payload.t)']
  expect(types.map((source) => compileExpression(source).type)).toEqual(['double', 'string', 'bytes', 'bool'])
  expect(() => compileExpression('math.pow(1, 2)')).toThrow('no function math.pow() with 2 arguments')
  expect(() => compileExpression('base64.encode(topic)')).toThrow("'base64.encode(string)'")
  expect(() => compileExpression('math')).toThrow('is not one of')
})
