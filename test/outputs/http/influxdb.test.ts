import { expect, test } from 'vitest'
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
  ['ON', { tags: {} }, 'out text="ON"'],
  ['true', { tags: {} }, 'out flag=true'],
  [Buffer.of(0xff), { tags: {} }, 'out text="/w=="'],
  ['{"id":"a b","v":1}', { tags: { z: 'payload.none', id: 'payload.id', b: 'client' } }, 'out,b=c7,id=a\\ b v=1'],
  ['{"n":9007199254740993,"m":2}', { tags: {}, integers: ['n', 'm'] }, 'out n=9007199254740993i,m=2i'],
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
  ['{"a":null}', {}, 'gives no field'],
  ['{"":1}', {}, 'the name of a field is empty'],
  ['{"a\\nb":1}', {}, 'the name of a field has a control character'],
  ['{"a":{"b":1},"a_b":2}', {}, 'the field "a_b" twice'],
  ['{"a":1e999}', {}, 'no finite number'],
  ['{"a":1.5}', { integers: ['a'] }, 'no integer'],
  ['{"a":9223372036854775808}', { integers: ['a'] }, 'no integer'],
  [JSON.stringify(Array(1001).fill(0)), {}, 'more than 1000 fields'],
  [`{"${'a'.repeat(257)}":1}`, {}, 'more than 256 characters'],
  ['a\\', { tags: { t: 'payload' } }, 'the tag "t" has a control character, or a backslash'],
  ['[1]', { tags: { t: 'payload' } }, 'the tag "t" is a list or map'],
  ['#a', { measurement: 'payload' }, 'comment'],
  ['{}', { measurement: 'payload.none' }, 'the measurement is empty'],
  ['13.09.2020 14:26', { timestamp: 'payload' }, '"13.09.2020 14:26" is no time'],
  ['9999999999999', { timestamp: 'payload' }, 'the timestamp is no time'],
])('dead letter %#', async (payload, settings, why) => {
  await expect(lineOf(settings, recordOf(payload))).rejects.toMatchObject({
    name: 'RecordError',
    message: expect.stringContaining(why) as string,
  })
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
  const { port, requests } = await receiver()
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
