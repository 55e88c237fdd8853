import { readFileSync } from 'node:fs'
import { deflateSync, gzipSync } from 'node:zlib'
import { posix } from 'node:path'
import { decode as decodeCbor } from 'cborg'
import protobuf from 'protobufjs'
import { describe, expect, test } from 'vitest'
import { Preview, sampleRecord } from '../../../src/admin/outputs/preview.ts'
import { silentLog } from '../../../src/admin/api/log-level.ts'
import { loadConfig } from '../../../src/node/config/config.ts'
import { FormatError } from '../../../src/payloads/formats/decoded.ts'
import { cborFormat, Formats, type PayloadFormat, sparkplugFormat } from '../../../src/payloads/formats/formats.ts'
import { EdgeNodes } from '../../../src/payloads/formats/sparkplug/edge-nodes.ts'
import { comparedSettings } from '../../../src/node/compared-settings.ts'
import { DecodedPayload, decodedPayload } from '../../../src/payloads/expressions/decoded-payload.ts'
import { isLarge } from '../../../src/payloads/expressions/jobs.ts'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { toJson } from '../../../src/payloads/expressions/json.ts'
import { defaultShape, shapeOf } from '../../../src/outputs/postgres/values.ts'
import { nodeHost } from '../../../src/base/platform/host.ts'
import { recordOf } from '../../support/http-outputs.ts'
import { birth, encoded } from './sparkplug-payloads.ts'
import { noOrigin, sparkplugPart } from '../../../src/base/message/origin.ts'
import { bySize } from '../../support/size.ts'
import { finish } from '../../../src/base/util/steps.ts'

const hex = (text: string): Buffer => Buffer.from(text, 'hex')
const json = (format: PayloadFormat, bytes: Uint8Array, note?: string): string => toJson(format.decode(bytes, note))

function configOf(formats: object[], files: Record<string, string> = {}, config = 'godwit.yaml') {
  const all: Record<string, string> = { 'godwit.yaml': JSON.stringify({ formats }), ...files }
  const readFile = (path: string): string => all[posix.normalize(path)] ?? expect.fail('no such file')
  return loadConfig({ flags: { config }, env: {}, readFile })
}

const entry = { filter: 'a', format: 'protobuf', schema: 'acme/m.proto', type: 'acme.M' }
const source = (fields: string, head = '', syntax = 'proto3'): string =>
  `syntax = "${syntax}"; package acme; ${head} enum E { OFF = 0; ON = 1; } message M { ${fields} }`
const formatOf = (text: string, files = {}): PayloadFormat =>
  configOf([entry], { 'acme/m.proto': text, ...files }).formats![0]!.format

describe('CBOR', () => {
  test.each([
    ['1bffffffffffffffff', '18446744073709551615'],
    ['3bffffffffffffffff', '-18446744073709551616'],
    ['c249010000000000000000', '18446744073709551616'],
    ['c48221196ab3', '273.15'],
    ['82fa4a371b03fa47800008', '[3000000.75,65536.0625]'],
    ['83f93e00fa41ad999af7', '[1.5,21.7,null]'],
    ['a201022160', '{"1":2,"-2":""}'],
    ['bf61619f0102ffff', '{"a":[1,2]}'],
    ['7f616160626263ff', '"abc"'],
    ['5f41014102ff', '"AQI="'],
    ['d9d9f7c11a514b67b0', '"2013-03-21T20:04:00.000Z"'],
    ['c1fb41d452d9ec07e6b4', '"2013-03-21T20:04:00.123456Z"'],
    [`c0781b${Buffer.from('2013-03-21T20:04:00.000056Z').toString('hex')}`, '"2013-03-21T20:04:00.000056Z"'],
    ['d8206161', '{"tag":32,"value":"a"}'],
    ['a1695f5f70726f746f5f5fa1616101', '{"__proto__":{"a":1}}'],
  ])('%s is %s', (bytes, text) => expect(json(cborFormat(), hex(bytes))).toBe(text))

  test.each([
    ['not enough data', ''],
    ['not enough data', '9affffffff'],
    ['more data follows', '0101'],
    ['twice', 'a20101613102'],
    ['not valid UTF-8', '61ff'],
    ['unexpected break code', '81ff'],
    ['64 levels', '81'.repeat(100_000)],
    ['4 MiB', '00'.repeat(2 ** 22 + 1)],
  ])('refusal: %s', (why, bytes) => expect(() => json(cborFormat(), hex(bytes))).toThrow(why))

  test('a string in chunks is read, although `decode` of the library rejects it', () => {
    expect(() => void decodeCbor(hex('7f61616162ff'))).toThrow('indefinite length')
    expect(json(cborFormat(), hex('7f61616162ff'))).toBe('"ab"')
  })

  test('the default table gets the value and the bytes of a payload', () => {
    const bytes = `994e20${'01'.repeat(20_000)}`
    const record = { ...recordOf(hex(bytes)), decoded: new DecodedPayload(cborFormat()) }
    expect(defaultShape.row(record, []).slice(2)).toEqual([JSON.stringify(Array(20_000).fill(1)), `\\x${bytes}`])
  })
})

describe('Protobuf', () => {
  const signed = ['0', '-1', '2147483647', '-2147483648']
  const long = [...signed, '9007199254740993', '-4503599627370497', '-9223372036854775808', '9223372036854775807']
  test.each([
    ...['int32', 'sint32', 'sfixed32'].map((type) => [type, signed] as const),
    ...['int64', 'sint64', 'sfixed64'].map((type) => [type, long] as const),
    ...['uint32', 'fixed32'].map((type) => [type, ['4294967295']] as const),
    ...['uint64', 'fixed64'].map((type) => [type, ['4294967296', '18446744073709551615']] as const),
    ...['float', 'double'].map((type) => [type, ['21.7', '-1e-7']] as const),
  ])('%s is exact, packed or not', (type, values) => {
    for (const syntax of ['proto2', 'proto3']) {
      const text = source(`repeated ${type} v = 1;`, '', syntax)
      const reference = protobuf.parse(text).root.lookupType('M')
      expect(json(formatOf(text), reference.encode(reference.fromObject({ v: values })).finish())).toBe(
        `{"v":[${values.join()}]}`,
      )
    }
  })

  const imports = ['timestamp', 'duration', 'wrappers', 'struct', 'descriptor']
    .map((name) => `import "google/protobuf/${name}.proto";`)
    .join('')
  test.each([
    [
      'int32 a_b = 1; E e = 2; optional bool o = 3; M m = 4; repeated M r = 5; string constructor = 6;',
      '',
      '{"a_b":0,"e":"OFF","r":[],"constructor":""}',
    ],
    ['repeated E e = 1;', '080108071001', '{"e":["ON",7]}'],
    ['oneof o { int32 a = 1; int32 b = 2; }', '08011000', '{"b":0}'],
    ['map<string, E> m = 1;', '0a0b0a095f5f70726f746f5f5f', '{"m":{"__proto__":"OFF"}}'],
    ['map<sint64, M> m = 1;', '0a020801', '{"m":{"-1":{"m":{}}}}'],
    ['google.protobuf.Timestamp t = 1;', '0a0208010a0410c0843d', '{"t":"1970-01-01T00:00:01.001Z"}'],
    ['google.protobuf.Duration d = 1; google.protobuf.Int32Value i = 2;', '0a0208051200', '{"d":5,"i":0}'],
    ['google.protobuf.Struct s = 1;', '0a120a070a0161120220010a070a016212020800', '{"s":{"a":true,"b":null}}'],
  ])('%s', (fields, bytes, text) => expect(json(formatOf(source(fields, imports)), hex(bytes))).toBe(text))

  test('a Timestamp keeps its digits in JSON and in a time column', () => {
    const [format, bytes] = [formatOf(source('google.protobuf.Timestamp t = 1;', imports)), hex('0a05108194ef3a')]
    const time = '1970-01-01T00:00:00.123456001'
    expect(json(format, bytes)).toBe(`{"t":"${time}Z"}`)
    const record = { ...recordOf(bytes), decoded: new DecodedPayload(format) }
    const shape = shapeOf(new Map([['t', compileExpression('payload.t')]]))
    expect(shape.row(record, [{ kind: 'time', isArray: false }])).toEqual([`${time}+00:00`])
    expect(compileExpression('payload.t.getMilliseconds()').evaluate(record)).toBe(123n)
  })

  test.each([
    'message A { enum S { WRONG = 0; } } enum S { RIGHT = 0; }',
    'import "root.proto"; enum S { RIGHT = 0; }',
  ])('a type is found from the innermost scope outwards: %s', (head) => {
    const text = source('message B { enum S { NESTED = 0; } } S s = 1; map<bool, S> m = 2;', head)
    const format = formatOf(text, { 'root.proto': 'syntax = "proto3"; enum S { ROOT = 0; }' })
    expect(json(format, hex('1200'))).toBe('{"s":"RIGHT","m":{"false":"RIGHT"}}')
  })

  test('proto2 has groups, declared defaults and required fields', () => {
    const format = formatOf(
      source(
        'required int32 r = 1; optional E e = 2 [default = ON]; optional int64 n = 3 [default = -5]; optional group G = 4 { optional int32 x = 1; }',
        '',
        'proto2',
      ),
    )
    expect(json(format, hex('080123080224'))).toBe('{"r":1,"e":"ON","n":-5,"g":{"x":2}}')
    expect(() => json(format, hex(''))).toThrow('field r: it is required')
  })

  test('a field of the wrong type is an error, although the decoder of the library reads it as zero', () => {
    const [text, bytes] = [source('double temp = 1; int32 id = 2;'), hex('0d0000ac411007')]
    const reference = protobuf.parse(text).root.lookupType('M')
    expect(reference.toObject(reference.decode(bytes), { defaults: true })).toEqual({ temp: 0, id: 7 })
    expect(() => json(formatOf(text), bytes)).toThrow('field temp: the schema has the type double')
  })

  test('an import is found from the root of its project', () => {
    const format = formatOf(source('U u = 1;', 'import "base/u.proto";'), {
      'base/u.proto': 'syntax = "proto3"; message U { bool b = 1; }',
    })
    expect(json(format, hex('0a00'))).toBe('{"u":{"b":false}}')
  })

  test.each([
    ['values', '0a00'.repeat(1000)],
    ['field f0: the schema has the type int32', '1200'],
    ['is truncated inside a field', '0a0510'],
    ['none of its fields is in the schema', 'f87f01'],
    ['64 levels', '0b'.repeat(1000)],
  ])('refusal: %s', (why, bytes) => {
    const fields = Array.from({ length: 200 }, (_, at) => `int32 f${at} = ${at + 2};`).join('')
    expect(() => json(formatOf(source(`repeated M m = 1; ${fields}`)), hex(bytes))).toThrow(why)
  })
})

describe('Sparkplug', () => {
  const dataSet = { columns: ['a'], types: [1], rows: [{ elements: [{ intValue: 255 }] }] }
  test.each([
    [1, { intValue: 0xe9 }, '-23'],
    [1, { intValue: 0xffffffe9 }, '-23'],
    [2, { intValue: 0x8000 }, '-32768'],
    [2, { intValue: 0xffff8000 }, '-32768'],
    [3, { intValue: 0x80000000 }, '-2147483648'],
    [3, { longValue: -2 }, '-2'],
    [4, { longValue: '-9223372036854775807' }, '-9223372036854775807'],
    [5, { intValue: 0xffffffc8 }, '200'],
    [7, { longValue: -294_967_296 }, '4000000000'],
    [12, { stringValue: 'on\0\0' }, '"on"'],
    [7, { intValue: 0xffffffff }, '4294967295'],
    [7, { longValue: 0xffffffff }, '4294967295'],
    [8, { longValue: '18446744073709551615' }, '18446744073709551615'],
    [9, { floatValue: 21.7 }, '21.7'],
    [10, { doubleValue: 1, isNull: true }, 'null'],
    [11, { booleanValue: false }, 'false'],
    [13, { longValue: 5 }, '"1970-01-01T00:00:00.005Z"'],
    [16, { datasetValue: dataSet }, '{"columns":["a"],"types":["Int8"],"rows":[[-1]]}'],
    [23, { bytesValue: hex('d08a3075') }, '[-30000,30000]'],
    [32, { bytesValue: hex('0300000020') }, '[false,false,true]'],
    // The example of the specification, whose padding may have any value.
    ...['34d0', '34df'].map((bits): [number, object, string] => [
      32,
      { bytesValue: hex(`0c000000${bits}`) },
      '[false,false,true,true,false,true,false,false,true,true,false,true]',
    ]),
    // From Tahu's Python packer.
    [32, { bytesValue: hex('0300000001') }, '[true,false,false]'],
    // Both orders are possible.
    [32, { bytesValue: hex('0700000002') }, '[false,false,false,false,false,false,true]'],
    [32, { bytesValue: hex('0800000001') }, '[false,false,false,false,false,false,false,true]'],
    [33, { bytesValue: hex('4100004200') }, '["A","","B"]'],
    [33, { bytesValue: hex('b04300c2b04300') }, '["°C","°C"]'],
    [13, { longValue: '1800000000123456' }, '"2027-01-15T08:00:00.123456Z"'],
    [34, { bytesValue: Buffer.from(BigInt64Array.of(18n * 10n ** 17n).buffer) }, '["2027-01-15T08:00:00.000Z"]'],
  ])('type %i: %j', (datatype, value, text) => {
    const payload = encoded({ timestamp: 1e12, metrics: [{ name: 'm', datatype, ...value }] })
    expect(json(sparkplugFormat, payload)).toContain(`"value":${text},"timestamp":"2001-09-09T01:46:40.000Z"`)
  })

  test.each([
    [{ datatype: 1, intValue: 300 }, 'the integer 300 is not a valid Int8'],
    [{ datatype: 5, intValue: 300 }, 'the integer 300 is not a valid UInt8'],
    [{ datatype: 3, stringValue: '1' }, 'the data type is Int32, but the payload has a string_value'],
    [{ intValue: 1 }, 'it has no data type'],
    // Ticks of .NET, which would be in 1990 as nanoseconds.
    [{ timestamp: '639000000000000000' }, 'a time is not in the years'],
    [{ datatype: 32, bytesValue: hex('0c0000002c0b') }, 'its BooleanArray begins at the lowest bit'],
    [{ datatype: 32, bytesValue: hex('ffffffff') }, 'its BooleanArray ends inside'],
  ])('refusal of %j', (metric, why) =>
    expect(() => json(sparkplugFormat, encoded({ metrics: [{ name: 'm', ...metric }] }))).toThrow(`metric "m": ${why}`),
  )

  test.each([
    [1_800_000_000, 0, '2027-01-15T08:00:00.000Z'],
    [0, 1_800_000_000_001, '2027-01-15T08:00:00.001Z'],
    [86_400_000, 0, undefined],
    ['1800000000123456', 0, '2027-01-15T08:00:00.123456Z'],
    [0, '1800000000123456789', '2027-01-15T08:00:00.123456789Z'],
    ['18446744073709551615', 1_800_000_000_001, '2027-01-15T08:00:00.001Z'],
  ])('the timestamps %s of a metric and %s of its payload give %s', (own, timestamp, time) => {
    const text = json(sparkplugFormat, encoded({ timestamp, metrics: [{ name: 'm', timestamp: own }] }))
    expect(text).toContain(JSON.stringify({ name: 'm', type: 'Unknown', value: null, timestamp: time }))
  })

  function after(first: Buffer, metrics: object[]): string {
    const edges = new EdgeNodes({ resize: () => true })
    const payload = encoded({ seq: 1, metrics })
    edges.follow({ edge: 'e', device: '', kind: 'BIRTH' }, first, '')
    return json(sparkplugFormat, payload, edges.follow({ edge: 'e', device: '', kind: 'DATA' }, payload, ''))
  }

  /** Puts bytes in place of each `??`. */
  const withBytes = (bytes: string, metric: object): Buffer =>
    Buffer.from(
      encoded({ metrics: [metric] })
        .toString('latin1')
        .replaceAll('??', bytes),
      'latin1',
    )

  test('texts and names may be in Latin-1', () => {
    const properties = { keys: ['??'], values: [{ type: 12, stringValue: '??' }] }
    const first = withBytes('\xb0C', { name: 'in ??', alias: 1, datatype: 12, stringValue: '??', properties })
    expect(json(sparkplugFormat, first)).toContain('"value":"°C","alias":1,"properties":{"°C":"°C"}')
    expect(after(first, [{ alias: 1, stringValue: '' }])).toContain('"name":"in °C"')
  })

  test.each([
    ['UTF-8 that is cut off', 'ü??', 'a\xc3'],
    ['Shift JIS', '??', '\x82\xa0'],
  ])('%s is not read as Latin-1', (_, stringValue, bytes) =>
    expect(() => json(sparkplugFormat, withBytes(bytes, { name: 'm', stringValue }))).toThrow('neither UTF-8 nor'),
  )

  test('the members of a template have the types from the birth', () => {
    const first = encoded({
      metrics: [{ name: 'motor', alias: 0, datatype: 19, templateValue: { metrics: [{ name: 'rpm', datatype: 2 }] } }],
    })
    const properties = { keys: ['__proto__'], values: [{ type: 3, intValue: 192 }] }
    expect(
      after(first, [{ alias: 0, properties, templateValue: { metrics: [{ name: 'rpm', intValue: 0xffff }] } }]),
    ).toContain(
      '{"name":"motor","type":"Template","value":{"metrics":[{"name":"rpm","type":"Int16","value":-1}],"parameters":[]},"alias":0,"properties":{"__proto__":192}}',
    )
  })

  test.each([
    ['B0 D1 D2 D1 D2 D3', '["a",3]'],
    ['B0 D1 B0 D1 D2', '["a",3]'],
    ['B0 D1 D2 D1', '["a",3]'],
    ['B0 D1 D2 L1', 'seq was 1'],
    ['B0 D1 B2 D1', 'seq was 1'],
  ])('repetitions of births and data, and later data: %s', (steps, expected) => {
    const edges = new EdgeNodes({ resize: () => true })
    const notes = steps.split(' ').map(([kind, seq]) => {
      const metric = { alias: 1, ...(kind === 'B' && { name: 'a', datatype: 3 }) }
      const payload = encoded({ timestamp: kind === 'L' ? 2e12 : 1e12, seq: Number(seq), metrics: [metric] })
      return edges.follow({ edge: 'e', device: 'd', kind: kind === 'B' ? 'BIRTH' : 'DATA' }, payload, '')
    })
    expect(notes.at(-1)).toContain(expected)
  })

  const envelope = (body: Buffer): Buffer => encoded({ uuid: 'SPBV1.0_COMPRESSED', body })

  test.each([gzipSync, deflateSync])('a compressed payload has the value of its body: %#', (compress) => {
    const plain = birth(0, ...Array.from({ length: 5000 }, (_, at) => `m${at}`))
    expect(json(sparkplugFormat, envelope(compress(plain)))).toBe(json(sparkplugFormat, plain))
  })

  test.each([
    ['neither GZIP nor DEFLATE', hex('0102')],
    ['expands to more than', gzipSync(Buffer.alloc(1_000_000))],
    ['compressed twice', gzipSync(envelope(gzipSync(birth(0, 'a'))))],
  ])('refusal: %s', (why, body) => expect(() => json(sparkplugFormat, envelope(body))).toThrow(why))

  test.each([
    ['compressed', 3000, 10, true],
    ['compressed, with long names', 2000, 200, true],
    ['with only aliases', 10_000, 30, false],
  ])('an expression reads all metrics of a large message: %s', (_, count, nameLength, isCompressed) => {
    const aliases = Array.from({ length: count }, (_, alias) => alias)
    const names = aliases.map((alias) => String(alias).padStart(nameLength, 'x'))
    const first = encoded({ metrics: aliases.map((alias) => ({ name: names[alias], alias, datatype: 11 })) })
    const plain = encoded({ seq: 1, timestamp: 1e12, metrics: aliases.map((alias) => ({ alias, booleanValue: true })) })
    const payload = isCompressed ? envelope(gzipSync(plain)) : plain
    const edges = new EdgeNodes({ resize: () => true })
    edges.follow({ edge: 'e', device: '', kind: 'BIRTH' }, first, '')
    const sent = recordOf(payload)
    sent.message.origin = {
      ...noOrigin,
      sparkplug: sparkplugPart(edges.follow({ edge: 'e', device: '', kind: 'DATA' }, payload, '')),
    }
    const decoded = decodedPayload(new Formats([{ filter: '#', format: sparkplugFormat }]), sent.message)
    const metrics = compileExpression('sparkplug.flatten(payload.metrics)').evaluate({ ...sent, decoded })
    expect((metrics as { name: string }[]).map(({ name }) => name)).toEqual(names)
    expect(isLarge({ ...sent, decoded })).toBe(true)
  })

  describe('types that only the birth has', () => {
    const integer = (type?: number) => ({ type, intValue: 0xffff })
    const set = (key: string, value: object) => ({ keys: [key], values: [value] })
    const nested = (value: object) => set('range', { propertysetValue: set('low', value) })
    const listed = (...values: object[]) =>
      set('ranges', { propertysetsValue: { propertyset: values.map((value) => set('low', value)) } })
    const motor = (datatype?: number, isDefinition = false) => ({
      templateValue: { isDefinition, metrics: [{ name: 'rpm', datatype, intValue: 0xffff }] },
    })
    const parameter = (type?: number) => ({ templateValue: { parameters: [{ name: 'poles', ...integer(type) }] } })
    const read = (born: object[], sent: object): string =>
      after(encoded({ metrics: born.map((metric) => ({ name: 'm', datatype: 19, ...metric })) }), [
        { name: 'm', datatype: 19, ...sent },
      ])

    test.each([
      ['a property', [{ properties: set('low', integer(2)) }], { properties: set('low', integer()) }, '"low":-1'],
      ['a nested property', [{ properties: nested(integer(6)) }], { properties: nested(integer()) }, '"low":65535'],
      ['a list of properties', [{ properties: listed(integer(2)) }], { properties: listed(integer()) }, '"low":-1'],
      ['a parameter', [parameter(2)], parameter(), '"poles","type":"Int16","value":-1'],
      ['a repeated template', [motor(2), motor(2)], motor(), '"rpm","type":"Int16"'],
      ['a template after its definition', [motor(6, true), motor(2)], motor(), '"rpm","type":"Int16"'],
      ['a template before its definition', [motor(2), motor(6, true)], motor(), '"rpm","type":"Int16"'],
    ])('%s', (_, born, sent, expected) => expect(read(born, sent)).toContain(expected))

    test.each([
      ['a property of another level', [{ properties: set('low', integer(2)) }], { properties: nested(integer()) }],
      ['two types of a property', [{ properties: listed(integer(2), integer(6)) }], { properties: listed(integer()) }],
      ['two types of a parameter', [parameter(2), parameter(6), parameter(2)], parameter()],
      ['two types of a member', [motor(2), motor(6)], motor()],
    ])('refusal: %s', (_, born, sent) => expect(() => read(born, sent)).toThrow('it has no data type'))

    test('a birth with too many properties still gives names', () => {
      const properties = { keys: Array<string>(70_000).fill('k'), values: Array<object>(70_000).fill(integer(2)) }
      const first = encoded({ metrics: [{ name: 'm', alias: 1, datatype: 3, properties }] })
      expect(after(first, [{ alias: 1, intValue: 1 }])).toContain('"name":"m"')
    })
  })

  test('long names cannot multiply a small message', () => {
    expect(() => after(birth(0, 'n'.repeat(4000)), Array<object>(100).fill({ alias: 1 }))).toThrow(
      'too long for a message',
    )
  })

  test('any damaged byte gives a value or a reason', () => {
    const whole = encoded({ timestamp: 1, metrics: [{ name: 'm', datatype: 16, datasetValue: dataSet }] })
    for (const format of [sparkplugFormat, cborFormat()])
      for (let change = 0; change < 256 * whole.length; change += bySize(5, 1))
        try {
          json(format, whole.with(change >> 8, change & 255))
        } catch (error) {
          if (!(error instanceof FormatError)) throw error
        }
  })
})

describe('the key formats', () => {
  test.each([
    [{ filter: 'a/#/b' }, 'must be a topic filter'],
    [{ format: 'cbor' }, 'schema is only valid with the protobuf format'],
    [{ type: undefined }, 'requires a type'],
    [{ type: 'M' }, 'it has acme.M'],
    [{ schema: 'none' }, 'cannot read none'],
    [{ schema: 'bad' }, /bad: .*line 2/],
  ])('%j is refused', (change, why) => {
    expect(() => configOf([{ ...entry, ...change }], { 'acme/m.proto': source(''), bad: '\nmessage {' })).toThrow(why)
  })

  test('the first filter applies, also in tenants and to certificates', () => {
    const formats = new Formats(
      configOf([
        { filter: 'spBv1.0/#', format: 'sparkplug' },
        { filter: '#', format: 'cbor' },
      ]).formats,
    )
    const topics = [
      '$tenant/t/$sparkplug/certificates/spBv1.0/g/NBIRTH/n',
      '$tenant/t/a',
      'spBv1.0/STATE/host',
      '$SYS/a',
    ]
    expect(topics.map((topic) => formats.ofTopic(topic)?.name)).toEqual(['sparkplug', 'cbor', undefined, undefined])
    expect(formats.ofMessage('a', true, 0)).toBeUndefined()
  })

  test('nodes compare their schemas without comments', () => {
    const compared = (fields: string) =>
      finish(comparedSettings(configOf([entry], { 'acme/m.proto': source(fields) }), {}))
    expect(compared('bool a = 1;')).toEqual(compared('/** a */ bool a = 1;'))
    expect(compared('bool a = 1;')).not.toEqual(compared('bool b = 1;'))
  })

  test("Mosquitto's plugin becomes an entry", () => {
    const { formats } = configOf(
      [],
      { 'mosquitto.conf': 'plugin /usr/lib/mosquitto_sparkplug_aware.so\n' },
      'mosquitto.conf',
    )
    expect(formats).toEqual([{ filter: 'spBv1.0/#', format: sparkplugFormat }])
  })
})

test('the output of the guide gives the rows that it shows, or a dead letter without the birth', async () => {
  const guide = readFileSync('docs/guides/formats.md', 'utf8')
  const yaml = /```yaml\n([^`]*)/.exec(guide)![1]!
  const [born, data] = Array.from(guide.matchAll(/```json\n([^`]*)/g), (match) =>
    encoded(JSON.parse(match[1]!) as object),
  )
  const edges = new EdgeNodes({ resize: () => true })
  const device = { edge: 'spBv1.0/plant/gateway', device: 'pump' }
  edges.follow({ ...device, kind: 'BIRTH' }, born!, '')
  const names = edges.follow({ ...device, kind: 'DATA' }, data!, '')
  const { outputs, formats, limits } = configOf([], { 'godwit.yaml': yaml })
  const [output, host] = [outputs![0]!, nodeHost(silentLog)]
  const preview = new Preview(output, (await output.loadSink())({ host, broker: undefined }), host.clock)
  const sample = {
    topic: 'spBv1.0/plant/DDATA/gateway/pump',
    payload: data!.toString('base64'),
    encoding: 'base64',
    qos: 0,
    retain: false,
    client: '',
    user: '',
  } as const
  for (const birthNote of [names, undefined])
    await preview.addSample(
      sampleRecord({ ...sample, birthNote }, undefined, limits, 0, new Formats(formats)),
      output.filters,
    )
  const { messages, preview: rows } = await preview.read()
  expect(messages.map(({ result }) => result)).toEqual(['sent', 'dead-letter'])
  const cells = guide.match(/^\| 2026.*/gm)!.flatMap((row) => row.split(/Z? *\| */).slice(1, -1))
  expect(cells).toHaveLength(8)
  expect(rows.join()).toMatch(new RegExp(cells.join('.*'), 's'))
})
