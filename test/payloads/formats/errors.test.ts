import { expect, test } from 'vitest'
import { DecodedPayload } from '../../../src/payloads/expressions/decoded-payload.ts'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { RecordError } from '../../../src/payloads/expressions/record.ts'
import { loadConfig } from '../../../src/node/config/config.ts'
import { cborFormat, type PayloadFormat, sparkplugFormat } from '../../../src/payloads/formats/formats.ts'
import { recordOf } from '../../support/http-outputs.ts'
import { encoded } from './sparkplug-payloads.ts'

const files: Record<string, string> = {
  'godwit.yaml': 'formats: [{ filter: a, format: protobuf, schema: m.proto, type: M }]',
  'm.proto': `syntax = "proto3"; import "google/protobuf/timestamp.proto"; enum E { OFF = 0; }
    message R { float temp = 1; string unit = 2; google.protobuf.Timestamp at = 3; }
    message M { repeated R readings = 1; E state = 2; map<string, R> rooms = 3; R last = 4; }`,
}
const readFile = (path: string): string => files[path.replace('./', '')] ?? expect.fail(path)
const [rule] = loadConfig({ flags: { config: 'godwit.yaml' }, env: {}, readFile }).formats ?? []
const protobuf = rule?.format ?? expect.fail('no format')
const cbor = cborFormat()
const hex = (text: string): Buffer => Buffer.from(text, 'hex')

/** The error that an output gets. Its message is in the dead letter, and its summary in the alarm. */
function errorOf(format: PayloadFormat, payload: Buffer): RecordError {
  try {
    compileExpression('payload').evaluate({ ...recordOf(payload), decoded: new DecodedPayload(format) })
  } catch (error) {
    if (error instanceof RecordError) return error
    throw error
  }
  return expect.fail('the payload was decoded')
}

test.each([
  ['0a000a020801', 'readings[1].temp: the schema has the type float, but the payload has an integer, bool or enum'],
  ['1200', 'state: the schema has the type enum, but the payload has a string, bytes, message or packed list'],
  ['1d00000000', 'rooms[0]: the schema has the type map, but the payload has a float or fixed32'],
  ['1a0412020801', 'rooms[0].value.temp: the schema has the type float'],
  ['210000000000000000', 'last: the schema has the type R, but the payload has a double or fixed64'],
  ['22031201ff', 'last.unit: a string is not valid UTF-8'],
  ['22020d00', 'last.temp: it is truncated inside a field'],
  ['0a0a1a0808ffffffffffff7f', 'readings[0].at: a time is not in the years 1 to 9999'],
])('Protobuf %s: %s', (bytes, text) => {
  const { message, summary } = errorOf(protobuf, hex(bytes))
  expect(message).toContain(`cannot decode the payload as M: field ${text}`)
  expect(summary).toContain(`field ${text}`)
})

test.each([
  [
    'a161618200c16178',
    'a[1]',
    'tag 1 needs a number of Unix seconds in the years 1 to 9999, but the payload has the type text',
  ],
  ['a163610a62c001', '["a\\nb"]', 'but the payload has the type integer'],
  ['81c4f5', '[0]', 'tag 4 needs a list of two integers, but the payload has the type boolean'],
  ['a16161a18000', 'a', 'a key must be a string, number, boolean or bytes, but the payload has the type list'],
  ['a161617f4101ff', 'a', 'a chunk of a string needs the type string, but the payload has the type bytes'],
])('CBOR %s: %s', (bytes, path, text) => {
  const { message, summary } = errorOf(cbor, hex(bytes))
  expect(message).toContain(`as CBOR: field ${path}: `)
  expect(message).toContain(text)
  expect(summary).toContain(text)
  expect(summary).not.toContain('field')
})

test('a long path is cut, and a limit of the whole payload names no field', () => {
  expect(errorOf(cbor, hex(`${`a178c8${'61'.repeat(200)}`.repeat(60)}c1f5`)).message.length).toBeLessThan(500)
  expect(errorOf(cbor, hex('81'.repeat(100))).message).toContain('as CBOR: it has more than 64 levels')
})

const wrong = { stringValue: 'secret' }
test.each([
  [{ datatype: 3, ...wrong }, ''],
  [{ datatype: 19, templateValue: { metrics: [{ name: 'in', datatype: 3, ...wrong }] } }, 'metric "in": '],
  [{ properties: { keys: ['low'], values: [{ type: 3, ...wrong }] } }, 'property "low": '],
  [
    { datatype: 16, datasetValue: { columns: ['a'], types: [3], rows: [{ elements: [wrong] }] } },
    'column "a" of row 1: ',
  ],
])('Sparkplug %j', (metric, part) => {
  const { message, summary } = errorOf(sparkplugFormat, encoded({ metrics: [{ name: 'm', ...metric }] }))
  const types = 'the data type is Int32, but the payload has a string_value'
  expect(message).toContain(`metric "m": ${part}${types}`)
  expect(summary).toBe(`cannot decode the payload as Sparkplug B: ${types}`)
})

test.each([protobuf, cbor, sparkplugFormat])('$name says so if a payload is JSON', (format) => {
  const large = JSON.stringify({ values: Array(50_000).fill(1) })
  for (const text of ['{"temp":21.5}', '[1,2]', '\uFEFF {\r\n "a": "ü"\r\n}\r\n', '{"a":1}\0', '21.5', 'true', large]) {
    const { message, summary } = errorOf(format, Buffer.from(text))
    expect(message, text.slice(0, 20)).toContain('it is JSON')
    expect(summary).toContain('it is JSON')
  }
  expect(errorOf(format, Buffer.from('{"temp":')).message).not.toContain('JSON')
})
