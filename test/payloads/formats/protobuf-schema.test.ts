import { expect, test } from 'vitest'
import { ValueBudget } from '../../../src/payloads/formats/decoded.ts'
import { decodeProtobuf } from '../../../src/payloads/formats/protobuf/decode.ts'
import { ProtobufSchema } from '../../../src/payloads/formats/protobuf/schema.ts'
import { toJson } from '../../../src/payloads/expressions/json.ts'

function decoded(source: string, hex = '', name = 'M'): string {
  const type = new ProtobufSchema('m.proto', () => source).type(name)
  return toJson(decodeProtobuf(type, Buffer.from(hex, 'hex'), new ValueBudget(hex.length)))
}

const withDefault = (type: string, literal: string): string =>
  decoded(`enum E { FALSE = 0; TRUE = 1; INF = 2; } message M { optional ${type} v = 1 [default = ${literal}]; }`)
const imports = (...names: string[]): string => names.map((name) => `import "google/protobuf/${name}.proto";`).join('')

test.each([
  ['string', String.raw`"\302\260C"`, '"°C"'],
  ['string', String.raw`"°\u00e4\U0001F600\ud83d\ude00😀"`, '"°ä😀😀😀"'],
  ['string', String.raw`"\xc2" /* "x" */ '\xb0]' "//\\n\n\""`, String.raw`"°]//\\n\n\""`],
  ['string', '""', '""'],
  ['bytes', String.raw`"\xff"`, '"/w=="'],
  ['bytes', String.raw`"ÿ\0"`, '"w78A"'],
  ['bytes', '"abcd"', '"YWJjZA=="'],
  ['int64', '9007199254740993, deprecated = true', '9007199254740993'],
  ['sint64', '-0x8000000000000000', '-9223372036854775808'],
  ['fixed64', '18446744073709551615', '18446744073709551615'],
  ['int32', '- 017', '-15'],
  ['float', '16777217', '16777216'],
  ['float', '21.7', '21.7'],
  ['double', '-.5e-3', '-0.0005'],
  ['double', '010', '8'],
  ['double', '-inf', 'null'],
  ['bool', 'true', 'true'],
  ['E', 'TRUE', '"TRUE"'],
  ['E', 'INF', '"INF"'],
])('the default of a %s, %s, is %s', (type, literal, value) =>
  expect(withDefault(type, literal)).toBe(`{"v":${value}}`),
)

test.each([
  ['string', String.raw`"\xff"`],
  ['string', String.raw`"\q"`],
  ['string', String.raw`"\ud83d"`],
  ['string', String.raw`"\U00110000"`],
  ['string', '5'],
  ['int32', '2147483648'],
  ['uint64', '-1'],
  ['int64', '1.5'],
  ['int64', '1 2'],
  ['double', '"1"'],
  ['bool', '1'],
  ['E', 'NONE'],
  ['E', 'constructor'],
  ['M', '1'],
])('the default of a %s cannot be %s', (type, literal) =>
  expect(() => withDefault(type, literal)).toThrow('M.v: its default'),
)

test('keywords can be names, and comments are ignored', () => {
  const source = `// it's [default = 1]
    message package { optional int32 default = 1 [default = 2]; optional int32 group = 2; }
    message M { optional package package = 1; map<bool, package> oneof = 2; }`
  expect(decoded(source, '0a00')).toBe('{"package":{"default":2},"oneof":{}}')
})

test('a package applies to the messages before it', () => {
  expect(decoded('syntax = "proto3"; message M { p.q.N n = 1; } package p.q; message N {}', '0a00', 'p.q.M')).toBe(
    '{"n":{}}',
  )
})

test('an option can have angle brackets', () => {
  const fields = 'int32 a = 1 [(rules) = { r < r: < n: 1 > > }]; map<bool, bool> m = 2;'
  expect(decoded(`syntax = "proto3"; message M { ${fields} }`)).toBe('{"a":0,"m":{}}')
})

test.each([['api'], ['api', 'type'], ['any', 'type', 'source_context', 'api'], ['type', 'any']])(
  'files of Google that share types can be imported: %s %s',
  (...names) => {
    const source = `${imports(...names)} message M { optional google.protobuf.SourceContext c = 1; }`
    expect(decoded(source, '0a00')).toBe('{"c":{"file_name":""}}')
  },
)

const group = 'group G = 1 { optional int32 y = 2 [default = 7]; }'
test.each([
  [`oneof o { ${group} int32 n = 3; }`, '18010b10050c', '{"g":{"y":5}}'],
  [`oneof o { ${group} int32 n = 3; }`, '0b0c1801', '{"n":1}'],
  [`oneof o { group H = 2 { oneof p { ${group} } } ${group} }`, '130b0c14', '{"h":{"g":{"y":7}}}'],
  [`repeated group H = 2 { oneof p { ${group} } }`, '130b0c141314', '{"h":[{"g":{"y":7}},{}]}'],
  ['oneof o { group MyGroup = 1 [(a) = { b: 1 }] {} } optional MyGroup m = 2;', '0b0c1200', '{"myGroup":{},"m":{}}'],
  [
    `optional N n = 2; message N { extensions 1; } extend N { optional ${group} }`,
    '12020b0c',
    '{"n":{".M.g":{"y":7}}}',
  ],
])('groups: %s, %s', (fields, hex, value) => expect(decoded(`message M { ${fields} }`, hex)).toBe(value))

test('a Timestamp with negative nanoseconds is before its second', () => {
  const source = `${imports('timestamp')} message M { optional google.protobuf.Timestamp t = 1; }`
  expect(decoded(source, '0a0d080110ffffffffffffffffff01')).toBe('{"t":"1970-01-01T00:00:00.999999999Z"}')
})

test('an error has the line of the file', () => {
  expect(() => decoded('message M { optional string s = 1 [default =\n"a"\n"b"]; }\npackage\np;\nmessage {')).toThrow(
    'line 6',
  )
})
