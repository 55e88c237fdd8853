import { expect, test } from 'vitest'
import { encodeMessageProperties, noPropertyLimits } from '../../../src/base/message/message-properties.ts'
import { RecordError } from '../../../src/payloads/expressions/record.ts'
import { batchOf, receiver, recordOf, send, sinkOf } from '../../support/http-outputs.ts'

/** The request for one message. */
async function requestFor(settings: object, record = recordOf('{"temp":21.5}')) {
  const { url, requests } = await receiver()
  expect(await send(await sinkOf({ to: url, ...settings }), record)).toEqual({ type: 'confirmed' })
  return requests[0]!
}

test('the default body has the whole message, whose text reaches no header', async () => {
  const properties = encodeMessageProperties({ userProperties: [['x-evil', 'a\r\nb: c']] }, noPropertyLimits)
  const { body, headers, url } = await requestFor({}, recordOf('{"temp":21.5}', { properties, topic: 'a/"\n' }))
  expect(JSON.parse(body.toString())).toEqual({
    id: 'm_1',
    time: '2023-11-14T22:13:20.123Z',
    topic: 'a/"\n',
    qos: 1,
    retain: false,
    client: 'c7',
    user: 'ann',
    encoding: 'json',
    properties: { 'x-evil': 'a\r\nb: c' },
    payload: { temp: 21.5 },
  })
  expect([url, Object.keys(headers).sort().join()]).toEqual([
    '/hook',
    'connection,content-length,content-type,host,user-agent,webhook-id,webhook-timestamp',
  ])
})

const deep = '['.repeat(101) + ']'.repeat(101)

test.each([
  ['a long integer', '{"n":12345678901234567890}', 'json', '{"n":12345678901234567890}'],
  ['text', 'ON ü', 'text', '"ON ü"'],
  ['nothing', '', 'text', '""'],
  ['the end of an object', '1,"id":"other"', 'text', '"1,\\"id\\":\\"other\\""'],
  ['JSON with nan in Latin-1', Buffer.from('[nan,"°",1.0]\0', 'latin1'), 'json', '[null,"°",1.0]'],
  ['deep JSON', deep, 'text', `"${deep}"`],
  ['bytes', Buffer.of(0xff, 0), 'base64', '"/wA="'],
])('a payload of %s in the default body', async (_, payload, encoding, json) => {
  const { body } = await requestFor({}, recordOf(payload))
  expect(body.toString()).toContain(`"encoding":"${encoding}","properties":{},"payload":${json}}`)
})

test('the default body says that JSON is broken', async () => {
  const { body } = await requestFor({}, recordOf('{"a":'))
  const error = 'the payload is invalid JSON: Unexpected end of JSON input'
  expect(JSON.parse(body.toString())).toMatchObject({ error, encoding: 'text', payload: '{"a":' })
})

test.each([
  ['{"t": payload.temp, "d": levels[1]}', '{"temp":21.5}', 'application/json', '{"t":21.5,"d":"7"}'],
  ['"hot: " + topic', '', 'text/plain; charset=utf-8', 'hot: plant/7'],
  ['raw', Buffer.of(0xff, 0), 'application/octet-stream', Buffer.of(0xff, 0)],
])('body: %s', async (source, payload, type, wanted) => {
  const { body, headers } = await requestFor({ body: source }, recordOf(payload))
  expect([headers['content-type'], body]).toEqual([type, Buffer.from(wanted)])
})

test('a body that reads a missing field makes a dead letter, and leaves the batch unchanged', async () => {
  const batch = (await sinkOf({ to: 'http://127.0.0.1/', body: 'payload.temp' })).batch()
  expect(() => batch.add(recordOf('{}'))).toThrow(RecordError)
  expect(batch.preview()).toEqual([])
})

test('a payload is copied, because it is valid only during add', async () => {
  const record = recordOf('before')
  const batch = batchOf(await sinkOf({ to: 'http://127.0.0.1/', body: 'raw' }), [record])
  record.message.source.fill(0x20)
  expect(batch.preview()[0]).toMatch(/\n\nbefore$/)
})

test('the signature is that of the example of Standard Webhooks; a retry has the same id and a new timestamp', async () => {
  const { url, requests } = await receiver()
  let wallMs = 1_614_265_330_999
  const keys = `whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\r\n${Buffer.alloc(32).toString('base64')}\r\n`
  const sink = await sinkOf({ to: url, body: 'raw', secretFile: 'keys' }, { keys }, () => wallMs)
  const record = recordOf('{"test": 2432232314}', { id: () => 'msg_p5jXN8AQM9LWM0D4loKWxJek' })
  await send(sink, record)
  wallMs += 5000
  await send(sink, record)
  const [first, second] = requests.map(({ headers }) => headers)
  expect(first!['webhook-signature']).toMatch(/^v1,g0hM9SsE\+OTPJTGt\/tmIKtSyZlE3uFJELVlNIOLJ1OE= v1,\S{44}$/)
  expect([first!['webhook-timestamp'], second!['webhook-timestamp']]).toEqual(['1614265330', '1614265335'])
  expect(second!['webhook-id']).toBe(first!['webhook-id'])
  expect(second!['webhook-signature']).not.toBe(first!['webhook-signature'])
})

test('a batch is an array with the id of each message, and its own id depends only on them', async () => {
  const { url, requests } = await receiver()
  for (const offsets of [[1, 2], [1, 2], [1], [1, 2, 3]]) {
    const sink = await sinkOf({ to: url, batch: 10, body: 'payload' })
    await send(sink, ...offsets.map((offset) => recordOf(`n${offset}`, { offset })))
  }
  expect(requests.slice(1, 3).map(({ body }) => body.toString())).toEqual([
    '[{"id":"m_1","body":"n1"},{"id":"m_2","body":"n2"}]',
    '[{"id":"m_1","body":"n1"}]',
  ])
  const ids = requests.map(({ headers }) => headers['webhook-id'])
  expect(ids.map((id) => ids.indexOf(id))).toEqual([0, 0, 2, 3])
})
