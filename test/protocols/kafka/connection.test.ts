import type { KafkaServer } from '../../../src/protocols/kafka/server.ts'
import { expect, test, vi } from 'vitest'
import { apiVersions } from '../../../src/protocols/kafka/tables/api-versions.ts'
import { KafkaConnection, type OpenRequest } from '../../../src/protocols/kafka/connection.ts'
import { metadata } from '../../../src/protocols/kafka/tables/metadata.ts'
import { missingApis } from '../../../src/protocols/kafka/missing-apis.ts'
import { fetch } from '../../../src/protocols/kafka/records/fetch.ts'
import { produce } from '../../../src/protocols/kafka/tables/produce.ts'
import { saslHandshake } from '../../../src/protocols/kafka/tables/sasl.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { defaultListenerRules } from '../../../src/mqtt/listener-rules.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { encodeRequest, kafkaOf, KafkaTestClient } from './support/client.ts'

function start(options?: ConstructorParameters<typeof InProcessBroker>[0]) {
  const server = new InProcessBroker(options)
  const open = (): KafkaTestClient => new KafkaTestClient(kafkaOf(server.broker), () => server.runTurns())
  return { server, open, client: open() }
}

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex')

test.each([0, 1, 2, 3])('ApiVersions %i lists the APIs', (version) => {
  expect(start().client.call(apiVersions, {}, version).apis).toContainEqual({ key: 18, minVersion: 0, maxVersion: 3 })
})

test.each(Object.entries(missingApis))('%s is not advertised, and gets an error in each version', (_, { api }) => {
  const { client } = start()
  const topics = [{ name: 't', partitions: [{ index: 1 }] }]
  const request = { topics, items: [{ name: 't', configs: [{}], topics }] }
  for (let version = 0; version <= api.maxVersion; version++) {
    expect(JSON.stringify(client.call(api, request, version))).toContain('"errorCode":35')
  }
  expect(client.call(apiVersions, {}).apis.map(({ key }) => key)).not.toContain(api.key)
})

test('a newer ApiVersions is refused in format 0, and the client can ask again', () => {
  const { client } = start()
  client.connection.data(encodeRequest(apiVersions, {}, 4, 77))
  const { apis } = client.call(apiVersions, {})
  const refusal = client.received[0]!
  expect([refusal.readInt16BE(4), refusal.length]).toEqual([ErrorCode.unsupportedVersion, 10 + 6 * apis.length])
})

test.each([
  ['bytes; 2065536 are allowed', hex('00300000 0003')],
  ['bytes; 16000000 are allowed', hex('ffffffff')],
  ['uses TLS', hex('16030102')],
  ['uses MQTT', hex('100c0004')],
  ['longer than its frame', hex('00000000')],
  ['API 999 is not supported', hex('0000000a 03e7 0000 00000001 ffff')],
  ['version 13', encodeRequest(metadata, {}, 13)],
  ['a length of 2147483647', hex('0000000e 0003 0001 00000001 ffff 7fffffff')],
  ['not UTF-8', hex('0000000d 0011 0000 00000001 ffff 0001ff')],
  ['array items', encodeRequest(metadata, { topics: Array.from({ length: 50_001 }, () => ({})) }, 1)],
])('a bad request closes only its connection: %s', (why, bytes) => {
  const { server, client, open } = start({ limits: { packetBytes: 2_000_000 } })
  const other = open()
  client.call(metadata, {})
  client.connection.data(bytes)
  expect(other.call(metadata, {}).brokers).toHaveLength(1)
  expect(server.log.at(-1)?.message).toContain(why)
  expect([client.closed, server.broker.connections, server.broker.parts.turn.input.bytes]).toEqual([true, 1, 0])
})

test.each([
  [produce, 3],
  [fetch, 4],
])('the log names a client with records from before Kafka 0.11 (%#)', (api, version) => {
  const { server, client } = start()
  const warnings = [version, version - 1].map((each) => {
    client.send(api, {}, each)
    server.runTurns()
    return server.log.filter(({ message }) => message.includes('Kafka 0.11')).length
  })
  expect(warnings).toEqual([0, 1])
})

test('a large request needs a log-in, and takes memory only as it arrives', () => {
  const { client, open } = start()
  const unknown = open()
  client.call(metadata, {})
  for (const { connection } of [client, unknown]) connection.data(hex('00100000'))
  // Only Produce, which has the key 0, can be large as the first request.
  unknown.connection.data(hex('0003'))
  client.connection.data(Buffer.alloc(100))
  expect([client.connection.state, unknown.connection.state]).toEqual(['connected', 'closed'])
  expect(client.connection.heldBytes).toBeLessThan(1000)
})

test.each(['reads again', 'stalls'])('a client that does not read is paused, and then %s', (then) => {
  const { server, client } = start({ limits: { unsentBytes: 16_384, stallSeconds: 2 } })
  const unconfirmed: (() => void)[] = (client.unconfirmed = [])
  let sent = 0
  while (!client.paused && sent < 10_000) {
    client.connection.data(encodeRequest(metadata, {}, 1, sent++))
    server.runTurns()
  }
  expect(client.paused).toBe(true)
  expect(client.connection.heldBytes).toBeLessThan(200_000)
  if (then === 'stalls') {
    server.advance(5000)
    return expect(client.closed).toBe(true)
  }
  client.unconfirmed = undefined
  for (const written of unconfirmed) written()
  server.runTurns()
  expect(client.received.map((frame) => frame.readInt32BE())).toEqual(Array.from({ length: sent }, (_, id) => id))
  expect([client.paused, client.connection.heldBytes]).toEqual([false, 0])
})

test('a silent connection ends after the time for a log-in, and an idle one after ten minutes', () => {
  const { server, client, open } = start({ limits: { connectSeconds: 10 } })
  const silent = open()
  client.call(apiVersions, {})
  server.advance(11_000)
  expect([silent.closed, client.closed]).toEqual([true, false])
  server.advance(600_000)
  expect(client.closed).toBe(true)
})

test('connections with one client id are no reconnect loop', () => {
  const { open } = start({ reconnectLoops: { connections: 3, seconds: 60, banSeconds: 60 } })
  for (let count = 0; count < 10; count++) {
    const client = open()
    expect(client.call(metadata, {}).controllerId).toBe(1)
    client.close()
  }
})

const listener = { name: '', scheme: 'kafka', rules: defaultListenerRules }

test('pipelined requests are limited, and their answers keep the order', () => {
  const server = new InProcessBroker()
  const begun: OpenRequest[] = []
  const sent: number[] = []
  const stream = { remote: '', write: (bytes: Uint8Array) => sent.push(...bytes), pause() {}, end() {}, destroy() {} }
  const connection = new KafkaConnection(stream, listener, {
    broker: server.broker,
    request: (_client: unknown, _frame: Buffer, open: OpenRequest) =>
      begun.push(Object.assign(open, { isPipelined: true })),
  } as unknown as KafkaServer)
  connection.data(Buffer.alloc(4 * 1000))
  for (const at of [2, 1, 0, 5]) connection.answer(begun[at]!, [Uint8Array.of(at)])
  expect(begun).toHaveLength(256)
  server.runTurns()
  expect([sent, begun.length]).toEqual([[0, 1, 2], 259])
})

test('long requests of many connections take turns, and a short one passes them', () => {
  const server = new InProcessBroker()
  const { parts } = server.broker
  const now = parts.clock.now.bind(parts.clock)
  let spentMs = 0
  vi.spyOn(parts.clock, 'now').mockImplementation(() => now() + spentMs)
  const begun: number[] = []
  const send = (bytes: number): void => {
    const stream = { remote: '', write() {}, pause() {}, end() {}, destroy() {} }
    const request = Buffer.alloc(4 + bytes)
    request.writeUInt32BE(bytes)
    new KafkaConnection(stream, listener, {
      broker: server.broker,
      request() {
        spentMs += 100
        if (begun.push(bytes) === 3) parts.clock.endOfTurn(() => send(2))
      },
    } as unknown as KafkaServer).data(request)
  }
  for (const bytes of [2000, 2001, 2002, 2003, 1]) send(bytes)
  server.runTurns()
  expect(begun).toEqual([2000, 1, 2001, 2, 2002, 2003])
})

test('SCRAM is not offered unless it is enabled', () => {
  const { server, client } = start()
  const answer = client.call(saslHandshake, { mechanism: 'SCRAM-SHA-256' })
  expect(answer).toEqual({ errorCode: ErrorCode.unsupportedSaslMechanism, mechanisms: ['PLAIN'] })
  expect(server.log).toMatchObject([{ fields: { remedy: expect.stringContaining('auth.scram') as string } }])
})
