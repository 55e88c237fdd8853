// @run slow alone
import { expect, test } from 'vitest'
import {
  cborFormat,
  type PayloadFormat,
  protobufFormat,
  sparkplugFormat,
} from '../../../src/payloads/formats/formats.ts'
import { setMember } from '../../../src/payloads/formats/heap-cost.ts'
import { ProtobufSchema } from '../../../src/payloads/formats/protobuf/schema.ts'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { exactValue } from '../../../src/payloads/expressions/parse-json.ts'
import { garbageCollector, heapBytes } from '../../../src/base/platform/process/process.ts'
import { recordOf } from '../../outputs/payload-record.ts'
import { encoded } from './sparkplug-payloads.ts'

const count = 8000
const collect = garbageCollector()
type Parse = (limitBytes: number) => unknown

function heapOf(make: () => unknown): number {
  const kept = [make()]
  collect()
  const withValue = heapBytes()
  kept.pop()
  collect()
  return withValue - heapBytes()
}

function json(item: string): Parse {
  const text = `[${Array.from({ length: count }, (_, at) => item.replace('#', `${at}`)).join()}]`
  return (limitBytes) => exactValue(text, 100, limitBytes)
}

function binary(format: PayloadFormat, hex: string): Parse {
  return (limitBytes) => format.decode(Buffer.from(hex, 'hex'), undefined, limitBytes)
}

const source = 'syntax = "proto3"; message R { repeated R r = 1; map<int32, int32> m = 2; repeated bytes b = 3; }'
const schema = new ProtobufSchema('r.proto', () => source)
const cbor = (item: string): Parse => binary(cborFormat(), `9f${item.repeat(count)}ff`)
const protobuf = (item: string): Parse => binary(protobufFormat(schema, 'R'), item.repeat(count))
const sparkplug = (metric: object): Parse =>
  binary(
    sparkplugFormat,
    encoded({ metrics: [{ name: 'm', ...metric }] })
      .toString('hex')
      .repeat(count),
  )

test.each(
  Object.entries({
    'JSON with numeric keys': json('{"1000":0}'),
    'JSON with low numeric keys': json('{"30":0}'),
    'JSON with long integers': json('123456789012345678#'),
    'JSON with new keys': json('{"k#":0}'),
    'JSON with many keys': json(`{${Array.from({ length: 25 }, (_, at) => `"k${at}":0`).join()}}`),
    'JSON with empty containers': json('[[{}],{}]'),
    'CBOR with numeric keys': cbor('a11903e800'),
    'CBOR with empty maps': cbor('a0'),
    'CBOR with lists': cbor('818100'),
    'CBOR with bytes': cbor('4161'),
    'CBOR with tags': cbor('c6c6c100'),
    'Protobuf with numeric keys': protobuf('0a05120308e807'),
    'Protobuf with defaults': protobuf('0a00'),
    'Protobuf with bytes': protobuf('1a00'),
    'Sparkplug with numeric keys': sparkplug({ properties: { keys: ['1000'], values: [{}] } }),
    'Sparkplug with times': sparkplug({ datatype: 34, bytesValue: Buffer.alloc(80) }),
  }),
)('%s is refused if the limit is below its real size', (_, parse) => {
  const bytes = heapOf(() => parse(Infinity))
  expect(bytes / count).toBeLessThan(4000)
  expect(() => parse(0.8 * bytes)).toThrow('MiB of memory')
})

test('JSON with the same keys in each object needs little room', () => {
  expect(json('{"time":#,"value":1.5,"ok":true}')(150 * count)).toHaveLength(count)
})

test('a map of an expression with a numeric key is small', () => {
  const expression = compileExpression('payload.map(x, {x: 0})')
  const record = recordOf(JSON.stringify(Array(2000).fill('1000')))
  expect(heapOf(() => expression.evaluate(record)) / 2000).toBeLessThan(4000)
})

test('no key disturbs another one', () => {
  const keys = ['0', `${2 ** 30}`, '7', '__proto__', '1a', '']
  const map = {}
  for (const key of keys) setMember(map, key, key)
  expect(Object.entries(map)).toEqual(Object.entries(Object.fromEntries(keys.map((key) => [key, key]))))
})
