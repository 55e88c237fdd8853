// @run slow
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { createServer as createTlsServer, type TlsOptions } from 'node:tls'
import { expect, onTestFinished, test } from 'vitest'
import { encodeMessageProperties, noPropertyLimits } from '../../src/base/message/message-properties.ts'
import { errorText, load } from '../node/config/given.ts'
import { datedCertificate, makeCertificates } from '../support/certificates.ts'
import { batchOf, closedSinkOf, outputGiven, recordOf } from '../support/http-outputs.ts'

const to = 'kafka://127.0.0.1/events'

test.each<[object, string]>([
  [{ to: 'kafka://host' }, 'to: must be a URL like kafka://'],
  [{ to: 'kafka://host/a/b' }, 'to: must be a URL like kafka://'],
  [{ to: 'kafka://host,/a' }, 'to: must be a URL like kafka://'],
  [{ to: 'kafka://host:99999/a' }, 'to: must be a URL like kafka://'],
  [{ to: 'kafka://ann:s3cret@host/a' }, 'to: must not contain a user or password'],
  [{ to, username: 'ann' }, 'username: requires "passwordFile"'],
  [{ to, sasl: 'PLAIN' }, 'sasl: requires "username"'],
  [{ to, passwordFile: 'secret' }, 'passwordFile: requires "username"'],
  [{ to, ca: 'secret' }, 'ca: has no effect'],
  [{ to, compression: 'zstd' }, 'compression: must be none, gzip'],
])('%j is refused', (settings, expected) => {
  const text = errorText(outputGiven(settings, { secret: 's3cret' }))
  expect(text).toContain(expected)
  expect(text).not.toContain('s3cret')
})

test('the nodes compare the expression for the key', () => {
  expect(load(outputGiven({ to, key: 'client' })).outputs![0]!.settings).toMatchObject({ key: 'client' })
})

test.each<[object, string, string, string]>([
  [{}, 'plant/7', 'm_1', '{"a": [5]}'],
  [{ key: 'levels[1]', value: 'payload.a' }, '7', 'm_1', '[5]'],
  [{ each: 'payload.a', key: 'key' }, '0', 'm_1-0', '5'],
])('the record with %j', async (settings, key, id, value) => {
  const userProperties = ['a', 'godwit-id', 'a'].map((name, at) => [name, String(at)] as const)
  const properties = encodeMessageProperties({ userProperties }, noPropertyLimits)
  const batch = batchOf(await closedSinkOf({ to, ...settings }), [recordOf('{"a": [5]}', { properties })])
  expect(batch.preview()).toEqual([`key ${key}\na: 0\na: 2\nmqtt-topic: plant/7\ngodwit-id: ${id}\n\n${value}`])
})

test.each<[Record<string, string>, string, string]>([
  [{}, 'key null', ''],
  [{ 'kafka-null': '', 'kafka-key': 'k', a: 'b' }, 'key k\na: b', 'null'],
  [{ 'kafka-key-base64': 'AGs=', 'kafka-header': 'YQ==' }, 'key \0k\na: null', ''],
  [
    { 'mqtt-topic': 'a', 'kafka-header': 'bXF0dC10b3BpYw==' },
    'key null\nproducer-mqtt-topic: a\nproducer-mqtt-topic: null',
    '',
  ],
])('a record of a Kafka producer with %j is unchanged, except for mqtt-topic', async (stored, head, value) => {
  const userProperties = Object.entries({ 'kafka-ts': '5', ...stored })
  const properties = encodeMessageProperties({ userProperties }, noPropertyLimits)
  const batch = batchOf(await closedSinkOf({ to }), [recordOf('', { topic: '$stream/s', properties })])
  expect(batch.preview()).toEqual([`${head}\ngodwit-id: m_1\n\n${value}`])
})

test('a message without the field of the key is refused', async () => {
  const sink = await closedSinkOf({ to, key: 'payload.id' })
  expect(() => batchOf(sink, [recordOf('{}')])).toThrow('key: payload.id reads a field')
})

test.each(['', '0000000100', 'e0028100ff', '0000000400000001', '0000000400000063', '485454502f312e31'])(
  'a server that answers "%s" is tried again',
  async (hex) => {
    const server = createServer((socket) => socket.on('error', () => {}).on('data', () => socket.write(hex, 'hex')))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void server.close())
    const { port } = server.address() as AddressInfo
    const sink = await closedSinkOf({ to: `kafka://127.0.0.1:${port}/events`, timeoutMs: 100 })
    expect(await new Promise((done) => sink.open(done, () => {}, 's'))).toMatchObject({ type: 'retry' })
  },
)

const needsCertificate = { requestCert: true, rejectUnauthorized: true }

test.each<[string, string, () => Promise<TlsOptions>]>([
  ['a future certificate', "check this machine's clock", () => datedCertificate('a', 1, 2)],
  ['an expired certificate', "check this machine's clock", () => datedCertificate('a', -2, -1)],
  ['mutual TLS 1.3', 'a client certificate', async () => ({ ...(await makeCertificates()), ...needsCertificate })],
  [
    'mutual TLS 1.2',
    'a client certificate',
    async () => ({ ...(await makeCertificates()), ...needsCertificate, maxVersion: 'TLSv1.2' }),
  ],
])('the error for a server with %s has "%s"', async (_, text, makeOptions) => {
  const options = await makeOptions()
  const server = createTlsServer(options)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const { port } = server.address() as AddressInfo
  const sink = await closedSinkOf({ to: `kafkas://127.0.0.1:${port}/t`, ca: 'ca' }, { ca: options.cert as string })
  const why = expect.stringContaining(text) as string
  expect(await new Promise((done) => sink.open(done, () => {}, 's'))).toMatchObject({ why })
})
