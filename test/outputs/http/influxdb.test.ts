import { expect, test } from 'vitest'
import { outputWarnings } from '../../../src/node/config/outputs.ts'
import { NothingToSend } from '../../../src/payloads/expressions/record.ts'
import { load } from '../../node/config/given.ts'
import { batchOf, receiver, recordOf, send, sinkOf } from '../../support/http-outputs.ts'

async function lineOf(settings: object, record: ReturnType<typeof recordOf>): Promise<string> {
  const sink = await sinkOf({ to: 'influxdb://127.0.0.1/iot', ...settings })
  return batchOf(sink, [record]).preview()[0]!.split('\n\n')[1]!.trimEnd()
}

test.each<[string | Buffer, object, string]>([
  ['{"a":20,"b":0.5,"c":true,"d":"x\\"\\\\","e":null}', {}, 'out,topic=plant/7 a=20,b=0.5,c=true,d="x\\"\\\\"'],
  [
    '{"gps":{"lat":1},"v":[2,3],"time":4,"topic":"t"}',
    {},
    'out,topic=plant/7 gps_lat=1,v_0=2,v_1=3,payload_time=4,payload_topic="t"',
  ],
  ['21.5', { tags: {} }, 'out value=21.5'],
  [' 07.5', { tags: {} }, 'out value=7.5,text=" 07.5"'],
  ['+5', { tags: {} }, 'out value=5,text="+5"'],
  ['{"a":1e999,"b":1}', { tags: {} }, 'out a="Infinity",b=1'],
  ['{"a":"n/a","b":1}', { tags: {}, integers: ['a', 'b'] }, 'out a="n/a",b=1i'],
  ['12E345', { tags: {} }, 'out text="12E345"'],
  ['ON', { tags: {} }, 'out text="ON"'],
  ['true', { tags: {} }, 'out flag=true'],
  [Buffer.of(0xff), { tags: {} }, 'out text="/w=="'],
  ['{"id":"a b","v":1}', { tags: { z: 'payload.none', id: 'payload.id', b: 'client' } }, 'out,b=c7,id=a\\ b v=1'],
  ['{"n":9007199254740993,"m":2}', { tags: {}, integers: ['n', 'm'] }, 'out n=9007199254740993i,m=2i'],
  [
    '{"n":9007199254740993,"m":-18446744073709551615,"k":9007199254740991}',
    { tags: {} },
    'out n_text="9007199254740993",m_text="-18446744073709551615",k=9007199254740991',
  ],
  ['9007199254740993', { tags: {} }, 'out value_text="9007199254740993"'],
  ['{}', { measurement: 'air', tags: {}, fields: { n: 'size(levels)', m: 'payload.none' } }, 'air n=2'],
  ['1', { measurement: 'levels[0] + " a,b=c"', tags: {} }, 'plant\\ a\\,b=c value=1'],
])('%s with %j', async (payload, settings, line) => {
  expect(await lineOf(settings, recordOf(payload, { offset: 7_000_042 }))).toBe(`${line} 1700000000123000042`)
})

test.each([
  ['1600000000', '1600000000000000001'],
  ['1600000000.25', '1600000000250000001'],
  ['1600000000250', '1600000000250000001'],
  ['"2020-09-13T14:26:40.25+02:00"', '1600000000250000001'],
  ['1600000000250999', '1600000000250000001'],
  ['1600000000250999999', '1600000000250000001'],
  ['null', '1700000000123000001'],
])('the timestamp %s', async (json, time) => {
  expect(await lineOf({ timestamp: 'payload.t', fields: { v: 1 }, tags: {} }, recordOf(`{"t":${json}}`))).toBe(
    `out v=1 ${time}`,
  )
})

test.each<[string, object, string]>([
  ['', {}, 'the payload is empty'],
  ['', { fields: { v: 'payload.v' } }, 'the payload is empty'],
  ['{"":1}', {}, 'a field name is empty'],
  ['{"a\\nb":1}', {}, 'a field name has a control character'],
  ['{"a":{"b":1},"a_b":2}', {}, 'the field "a_b" twice'],
  ['{"a":9007199254740993,"a_text":"x"}', {}, 'the field "a_text" twice'],
  ['{"a":1.5}', { integers: ['a'] }, 'not a 64-bit integer'],
  ['{"a":9223372036854775808}', { integers: ['a'] }, 'not a 64-bit integer'],
  [JSON.stringify(Array(1001).fill(0)), {}, 'more than 1000 fields'],
  [`{"${'a'.repeat(257)}":1}`, {}, 'more than 256 characters'],
  ['a\\', { tags: { t: 'payload' } }, 'the tag "t" has a control character, or a backslash'],
  ['[1]', { tags: { t: 'payload' } }, 'the tag "t" is a list or map'],
  ['#a', { measurement: 'payload' }, 'comment'],
  ['{"a":1}', { fields: { v: 'payload.b' } }, 'produces no fields'],
  ['{"a":1}', { measurement: 'payload.none' }, 'the measurement is empty'],
  ['{"a":1,', {}, 'the payload is invalid JSON'],
  ['13.09.2020 14:26', { timestamp: 'payload' }, '"13.09.2020 14:26" is not a time'],
  ['2020-09-13T14:26:40', { timestamp: 'payload' }, 'has no time zone'],
  ['2020-09-13T14:26:40', { timestamp: 'timestamp(payload)' }, 'has no time zone'],
  ['9999999999999', { timestamp: 'payload' }, 'the timestamp is not between the years'],
])('dead letter %#', async (payload, settings, why) => {
  await expect(lineOf(settings, recordOf(payload))).rejects.toMatchObject({
    name: 'RecordError',
    message: expect.stringContaining(why) as string,
  })
})

test.each<[string, object]>([
  ['{"value":null}', {}],
  ['null', {}],
  ['{"a":[null,{"b":null}]}', {}],
  ['{"v":null,"id":7}', { fields: { v: 'payload.v', w: 'payload.w' } }],
  ['{"a":null}', { fields: { v: 'payload.a.v' } }],
  ['NaN', {}],
  ['{"a":nan}', {}],
  ['# comment\n\nair t=nan', { lines: 'text' }],
])('%j with %j is skipped', async (payload, settings) => {
  await expect(lineOf(settings, recordOf(payload))).rejects.toThrow(NothingToSend)
})

const arrival = '1700000000123000001'

test.each<[string, object, string]>([
  ['air,z=1,a=2 t=1.50,n=-2i,u=3u,f=T,s="x, y=\\"" 5', {}, 'air,a=2,z=1 t=1.5,n=-2i,u=3u,f=true,s="x, y=\\"" 5'],
  ['# a="\r\n\n air  t=1  5 \r\nair t=2,h=nan 6\0', { precision: 's' }, 'air t=1 5000000000\nair t=2 6000000000'],
  ['air t=1 -5', { precision: 'us' }, 'air t=1 -5000'],
  [
    'air t=1\nair h=2\nair t=3',
    { precision: 's' },
    `air t=1 ${arrival}\nair h=2 ${arrival}\nair,godwit_repeat=1 t=3 1700000000123001001`,
  ],
  ['air,by=admin t=1 5', { tags: { by: 'user' } }, 'air,by=ann t=1 5'],
  ['air s="a\nb c=1" 5\na\\ b,c\\==\\, d\\ =1 6', {}, 'air s="a\nb c=1" 5\na\\ b,c\\==\\, d\\ =1 6'],
])('the lines %j with %j', async (payload, settings, lines) => {
  expect(await lineOf({ lines: 'text', ...settings }, recordOf(payload))).toBe(lines)
})

test.each([
  ['air', 'a space and a field must follow at column 4'],
  ['air,a t=1', 'a tag like name=value'],
  ['air t=1,', 'a field like'],
  ['air t=', '"t" is not a number'],
  ['air t=on', '"t" is not a number'],
  ['air t="open\nair t=1', '"t" is not a number'],
  ['air t=9223372036854775808i', 'not a 64-bit integer'],
  ['air t=1,t=2', 'the field "t" twice'],
  ['air time=1', 'does not allow a field named "time"'],
  ['air t=1 1.5', 'a whole number for the time'],
  ['air t=1 1700000000123', 'with precision: s'],
  [`air t="${'x'.repeat(300_000)}"`, 'more than 262144 characters'],
])('bad line %#', async (line, why) => {
  const written = lineOf({ lines: 'text', precision: 's' }, recordOf(`air t=1\n${line}`))
  await expect(written).rejects.toThrow(new RegExp(`^line 2.*${why}`))
})

test.each([
  [{ each: 'payload' }, '[1,2,3]'],
  [{ each: 'payload', timestamp: '1600000000' }, '[1,2,3]'],
  [{ lines: 'text' }, 'air t=1\nair t=2\nair t=3'],
])('with %j, no two messages give a point with one series and time', async (settings, payload) => {
  const sink = await sinkOf({ to: 'influxdb://127.0.0.1/iot', ...settings })
  const records = [0, 1, 2, 1000, 2000, 500_000, 999_000].map((offset) => recordOf(payload, { offset }))
  const lines = batchOf(sink, records).preview()[0]!.split('\n\n')[1]!.trimEnd().split('\n')
  expect(new Set(lines.map((line) => line.replace(/ .* /, ' '))).size).toBe(3 * records.length)
})

test('a type conflict in the words of version 3 renames the field', async () => {
  const error_message =
    "invalid column type for column 'v', expected iox::column_type::field::float, got iox::column_type::field::string"
  const { port, requests } = await receiver((response, { body }) =>
    body.includes(' v="')
      ? response.writeHead(400).end(JSON.stringify({ data: [{ error_message }] }))
      : response.writeHead(204).end(),
  )
  const sink = await sinkOf({ to: `influxdb://127.0.0.1:${port}/iot`, tags: {} })
  expect(await send(sink, recordOf('{"v":"n/a"}'))).toEqual({ type: 'confirmed' })
  expect(String(requests.at(-1)!.body)).toBe(`out v_text="n/a" ${arrival}\n`)
})

test.each([
  [
    'iot',
    { retentionPolicy: 'a week', username: 'a', passwordFile: 's' },
    '/write?db=iot&rp=a+week',
    'Basic YTp0b2tlbg==',
  ],
  [
    'proxy/a%2Fb+c&d',
    { org: 'my org', tokenFile: 's' },
    '/proxy/api/v2/write?org=my+org&bucket=a%2Fb%2Bc%26d',
    'Token token',
  ],
])('the request for /%s with %j', async (path, settings, url, authorization) => {
  const { port, requests } = await receiver((response) => response.writeHead(204).end())
  await send(await sinkOf({ to: `influxdb://127.0.0.1:${port}/${path}`, ...settings }, { s: 'token\n' }), recordOf('1'))
  expect(requests).toMatchObject([{ url, headers: { authorization } }])
})

test.each([
  [400, '{"code":"invalid","message":"unable to parse \'bucket,a=b\': missing fields"}', 'rejected'],
  [422, '{"code":"unprocessable entity","message":"partial write: field type conflict"}', 'rejected'],
  [400, '{"error":"partial write of line protocol occurred","data":[{"line_number":2}]}', 'rejected'],
  [400, '{"error":"database is required"}', 'blocked'],
  [400, 'Client sent an HTTP request to an HTTPS server.', 'blocked'],
  [404, '{"code":"not found","message":"bucket \\"iot\\" not found"}', 'blocked'],
  [500, '{"error":"timeout"}', 'retry'],
])('the answer %d %s', async (status, text, type) => {
  const { port } = await receiver((response) => response.writeHead(status).end(text))
  expect((await send(await sinkOf({ to: `influxdb://127.0.0.1:${port}/iot` }), recordOf('1'))).type).toBe(type)
})

test.each([
  ['1700000000', 'ns'],
  ['1700000000000000', 'ns'],
  ['1700000000', 'ms'],
])('the time %s of a line is refused with precision %s', async (time, precision) => {
  await expect(lineOf({ lines: 'text', precision }, recordOf(`m v=1 ${time}`))).rejects.toThrow('1970 with precision')
})

test.each([
  [400, 'confirmed'],
  [503, 'retry'],
  [404, 'rejected'],
  [200, 'rejected'],
])('a refusal of version 3 without a reason is repeated at /write, where %i gives %s', async (status, type) => {
  const message = 'write buffer error: parsing for line protocol failed'
  const error_message =
    "invalid column type for column 'v', expected iox::column_type::field::string, got iox::column_type::field::float"
  const { port, requests } = await receiver((response, { body, url }) => {
    if (body.includes(' v_number=')) return response.writeHead(204).end()
    if (url.includes('/v2/')) return response.writeHead(400).end(JSON.stringify({ code: 'invalid', message }))
    const answer = status === 400 ? { error: 'parsing failed for write_lp endpoint', data: { error_message } } : {}
    return response.writeHead(status).end(JSON.stringify(answer))
  })
  const settings = { to: `influxdb://127.0.0.1:${port}/proxy/a&b`, org: 'o', tokenFile: 's' }
  expect(await send(await sinkOf(settings, { s: 'token' }), recordOf('{"v":1}'))).toMatchObject({ type })
  expect(requests[1]).toMatchObject({ url: '/proxy/write?db=a%26b', headers: { authorization: 'Token token' } })
})

test('two outputs of the configuration with the same series get a warning', () => {
  const a = { filter: '#', to: 'influxdb://127.0.0.1/iot' }
  const outputs = { a, b: a, c: { ...a, measurement: 'a' }, d: { ...a, measurement: 'a', tags: { from: '"d"' } } }
  const warnings = outputWarnings(load({ file: JSON.stringify({ data: 'data', outputs }) }))
  expect(warnings).toEqual([[['outputs', 'c'], expect.stringContaining('the same measurement and tags as a')]])
})

test.each<[object, object, boolean]>([
  [{}, {}, true],
  [{ filter: 'a/+' }, { filter: ['c', '+/b'] }, true],
  [{ filter: 'a' }, { filter: undefined, stream: 's' }, true],
  [{ filter: 'a' }, { filter: 'a', tenant: 'north' }, true],
  [{ filter: 'a', tags: {} }, { filter: 'b', tags: {} }, true],
  [{}, { tags: { topic: 'topic' } }, true],
  [{ tags: { x: 'client', y: 'user' } }, { tags: { y: 'user', x: 'client' } }, true],
  [{ fields: { x: '1' } }, { fields: { x: '2', y: '2' } }, true],
  [{ filter: 'a' }, { filter: 'b' }, false],
  [{ filter: 'a', tags: { t: 'topic' } }, { filter: 'b', tags: { t: 'topic' } }, false],
  [{ fields: { x: '1' } }, { fields: { y: '2' } }, false],
  [{ org: 'x' }, { org: 'y' }, false],
])('the outputs %j and %j have a warning in their status, which raises an alarm: %s', (first, second, isShown) => {
  const common = { filter: '#', to: 'influxdb://127.0.0.1/iot', measurement: 'm' }
  const outputs = { a: { ...common, ...first }, b: { ...common, ...second } }
  const warnings = load({ file: JSON.stringify({ outputs }) }).outputs!.map(({ warning }) => warning)
  expect(warnings).toEqual([undefined, isShown ? expect.stringContaining('tags as a') : undefined])
})
