import { expect, test, vi } from 'vitest'
import { AmqpError, type Answer } from '../../../src/protocols/amqp/wire/errors.ts'
import { contentFrames, heartbeatFrame, methodFrame, protocolHeader } from '../../../src/protocols/amqp/wire/frames.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { amqpOf, connectTo, type OpenOptions, startAmqp } from './support/client.ts'

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex')
const publish = (channel = 1): Buffer => methodFrame(channel, methods.basicPublish, { routingKey: 'q' })
const content = (body: Uint8Array, channel = 1, frameMax = 131_072): Buffer =>
  Buffer.concat(contentFrames(channel, hex('0000'), body, frameMax))
const headerBytes = 22
const header = (bodyBytes: number, channel = 1): Buffer => {
  const frame = content(hex(''), channel)
  frame.writeBigUInt64BE(BigInt(bodyBytes), 11)
  return frame
}

function start(options?: Parameters<typeof startAmqp>[0], open?: OpenOptions) {
  const started = startAmqp(options)
  const client = started.connect(open)
  const channel = client.channel()
  channel.call(methods.queueDeclare, { queue: 'q' })
  return { ...started, client, channel, input: started.server.broker.parts.turn.input }
}

test.each([
  ['AMQP 1.0', hex('414d5150 03010000')],
  ['another version', hex('414d5150 01010800')],
  ['uses TLS', hex('1603')],
  ['uses MQTT', hex('10')],
  ['does not use AMQP', Buffer.from('GET / HTTP/1.1')],
])('a wrong protocol header gets the right one: %s', (why, bytes) => {
  const { server, dial } = startAmqp()
  const client = dial()
  client.write(bytes)
  server.runTurns()
  expect([client.gotHeader, client.closed, client.closing]).toEqual([true, true, undefined])
  expect(server.log.at(-1)?.message).toContain(why)
})

test('the protocol header can arrive byte by byte, and the answer has the capabilities', () => {
  const { server, dial } = startAmqp()
  const client = dial()
  for (const byte of protocolHeader) client.write(Uint8Array.of(byte))
  const { serverProperties, mechanisms } = client.control.waitFor(methods.connectionStart)
  expect(String(mechanisms)).toBe('PLAIN AMQPLAIN')
  expect(serverProperties.get('capabilities')).toContainEqual(['publisher_confirms', true])
  expect(Object.fromEntries(serverProperties)).toMatchObject({
    product: 'godwit',
    version: '4.2.0',
    godwit_version: server.broker.version,
  })
})

test.each<[OpenOptions, string]>([
  [{ frameMax: 4095 }, '530 NOT_ALLOWED - negotiated frame_max'],
  [{ frameMax: 131_073 }, '530 NOT_ALLOWED - negotiated frame_max'],
  [{ channelMax: 2048 }, '530 NOT_ALLOWED - negotiated channel_max'],
  [{ mechanism: 'EXTERNAL' }, '503 COMMAND_INVALID'],
  [{ response: Buffer.from('guest') }, '502 SYNTAX_ERROR'],
  [{ mechanism: 'AMQPLAIN', response: hex('') }, '502 SYNTAX_ERROR - AMQPLAIN has no valid LOGIN'],
])('the handshake with %j is refused', (options, why) => {
  expect(() => startAmqp().connect(options)).toThrow(why)
})

test('limits of 0 and an empty virtual host stand for the defaults', () => {
  const { connection } = startAmqp().connect({ frameMax: 0, channelMax: 0, virtualHost: '' })
  expect(connection).toMatchObject({ frameMax: 131_072, channelMax: 2047, virtualHost: '/' })
})

test.each([
  [{}, 'test'],
  [{ connection_name: 'billing\n' }, 'billing\\x0a'],
  [{ product: 7 }, expect.stringMatching(/^auto-/)],
])('a client with the properties %j has the id %s', (clientProperties, id) => {
  expect(startAmqp().connect({ clientProperties }).connection.clientId).toEqual(id)
})

test('no channel opens before the handshake is complete, and an incomplete one ends', () => {
  const { server, dial } = startAmqp()
  const [early, silent] = [dial(), dial()]
  for (const client of [early, silent]) {
    client.write(protocolHeader)
    client.control.send(methods.connectionStartOk, { mechanism: 'PLAIN', response: Buffer.from('\0a\0b') })
  }
  expect(() => early.channel()).toThrow('503 COMMAND_INVALID - expected connection.tune-ok')
  server.advance(server.broker.parts.limits.connectSeconds * 1000 + 1000)
  expect(silent.closed).toBe(true)
})

test.each<[number, string, ...Uint8Array[]]>([
  [501, '131072 are allowed', hex('01 0001 00020001')],
  [501, '0xCE', hex('08 0000 00000000 00')],
  [501, 'type 9', hex('09 0000 00000000 ce')],
  [501, 'type 8', hex('08 0001 00000000 ce')],
  [501, 'too short', hex('01 0001 00000001 00 ce')],
  [501, 'too short', publish(), hex('02 0001 00000002 003c ce')],
  [501, 'longer than its content header', publish(), header(1), hex('03 0001 00000002 0000 ce')],
  [502, 'longer than the frame', hex('01 0001 00000005 003c0050 00 ce')],
  [502, 'bytes after its fields', hex('01 0001 00000005 005a000a 00 ce')],
  [503, 'only valid on channel 0', methodFrame(1, methods.connectionClose, {})],
  [503, 'not valid on channel 0', methodFrame(0, methods.channelOpen, {})],
  [504, "second 'channel.open'", methodFrame(1, methods.channelOpen, {})],
  [504, "expected 'channel.open'", publish(2)],
  [504, 'not open', header(1, 2)],
  [505, 'expected a method', header(1)],
  [505, 'expected a content header', publish(), publish()],
  [505, 'expected a content body', publish(), header(1), header(1)],
  [530, 'channel_max (2047)', methodFrame(2048, methods.channelOpen, {})],
  [540, 'method 7 of class 99', hex('01 0001 00000004 00630007 ce')],
  [540, 'basic.deliver', methodFrame(1, methods.basicDeliver, {})],
  [503, 'connection.update-secret-ok', methodFrame(0, methods.connectionUpdateSecretOk, {})],
])('a bad frame closes only its connection with %i: %s', (replyCode, why, ...frames) => {
  const { server, client, connect, input } = start()
  const other = connect().channel()
  client.write(Buffer.concat(frames))
  server.runTurns()
  expect(client.closing).toMatchObject({ replyCode, replyText: expect.stringContaining(why) as string })
  expect([client.closed, input.bytes, other.get('q')]).toEqual([true, 0, undefined])
})

test.each([0, 1, 4088, 4089, 300_000])('a body of %i bytes comes back in small frames', (length) => {
  const { channel, input } = start({}, { frameMax: 4096 })
  const body = Buffer.alloc(length, 'abcdefg')
  channel.publish('', 'q', body)
  expect(channel.get('q')!.body.equals(body)).toBe(true)
  expect(input.bytes).toBe(0)
})

test('the frames of two channels can alternate', () => {
  const { client, channel } = start()
  client.channel(2)
  const [one, two] = [content(Buffer.from('ab'), 1, 9), content(Buffer.from('cd'), 2, 9)]
  const half = headerBytes + 9
  for (const bytes of [publish(1), publish(2), one.subarray(0, half), two, one.subarray(half)]) client.write(bytes)
  expect([channel.get('q')?.text, channel.get('q')?.text]).toEqual(['cd', 'ab'])
})

test('route and properties are the same objects while their bytes repeat', () => {
  const { client, channel } = start()
  const { calls } = vi.spyOn(client.connection.channels.get(1)!.publisher, 'publish').mock
  for (const key of ['q', 'q', 'r']) channel.publish('', key, 'a', { properties: { type: key } })
  for (const at of [0, 1]) expect(calls.map((call) => call[at] === calls[0]![at])).toEqual([true, true, false])
})

test.each(['payloadBytes', 'packetBytes'])('a message above %s closes its channel before the body', (key) => {
  const { client, channel, input } = start({ limits: { [key]: 1000 } })
  client.write(Buffer.concat([publish(), header(1001)]))
  client.write(content(Buffer.alloc(1001)).subarray(headerBytes))
  expect(channel.untilClosed()).toMatchObject({
    replyCode: 406,
    replyText: expect.stringContaining(key) as string,
    methodId: 40,
  })
  expect([input.bytes, client.channel(1).get('q')]).toEqual([0, undefined])
})

test('the memory of a body follows what has arrived, and is freed with the connection', () => {
  const { client, input } = start()
  client.write(Buffer.concat([publish(), header(100_000_000), content(Buffer.alloc(1000)).subarray(headerBytes)]))
  expect([input.bytes, client.connection.inputBytes]).toEqual([2000, 2000])
  client.drop()
  expect(input.bytes).toBe(0)
})

test('channels count in limits.sessionBytes until they close', () => {
  const { connect } = startAmqp({ limits: { sessionBytes: 100_000 } })
  const openAll = (): number => {
    const client = connect()
    let count = 0
    expect(() => {
      for (; count < 1000; count++) client.channel()
    }).toThrow(/506.*limits.sessionBytes/)
    return count
  }
  const first = openAll()
  expect([first > 10, openAll()]).toEqual([true, first])
})

test.each([true, false])('a closing channel ignores frames, and can be opened again (crossing: %s)', (crosses) => {
  const { client, channel } = start()
  channel.answersClose = false
  const closing = channel.refusal(methods.queueDeclare, { queue: 'missing', passive: true })
  expect(closing).toMatchObject({ replyCode: 404, classId: 50, methodId: 10 })
  channel.publish('', 'q', 'ignored')
  if (crosses) channel.send(methods.channelClose)
  channel.send(methods.channelCloseOk)
  client.until(() => true)
  expect(channel.received.at(-1)?.method.name).toBe(crosses ? 'channel.close-ok' : 'channel.close')
  expect(client.channel(1).get('q')).toBeUndefined()
})

test('an open question holds the connection without a timeout, and its error closes the channel', () => {
  const { server, client, channel } = start({}, { heartbeat: 1 })
  let answer: Answer<void> = () => {}
  const then = vi.fn<() => void>()
  client.connection.channels.get(1)!.ask<void>((given) => (answer = given), then)
  const next = client.beginChannel(2)
  server.advance(10_000)
  expect([client.closed, next.received, client.heartbeats > 10]).toEqual([false, [], true])
  answer(new AmqpError('resourceLocked', 'locked'))
  next.waitFor(methods.channelOpenOk)
  expect([channel.closing?.replyCode, then.mock.calls]).toEqual([405, []])
})

test('heartbeats keep a connection, and three silent intervals end it', () => {
  const { server, client } = start({}, { heartbeat: 2 })
  for (let beats = 0; beats < 5; beats++) {
    client.write(heartbeatFrame)
    server.advance(5000)
  }
  expect([client.closed, client.heartbeats >= 12]).toEqual([false, true])
  server.advance(2000)
  expect([client.closed, client.closing?.replyCode]).toEqual([true, 320])
})

test('without heartbeats, a client may be idle', () => {
  const { server, client } = start()
  server.advance(200_000)
  expect([client.closed, client.heartbeats]).toEqual([false, 0])
})

test('deliveries that fill the output do not stop the input', () => {
  const { server, client, channel, connect } = start({ limits: { unsentBytes: 10_000 } })
  const other = connect().channel()
  other.call(methods.queueDeclare, { queue: 'results' })
  channel.call(methods.basicConsume, { queue: 'q' })
  client.unconfirmed = []
  for (let count = 0; count < 30; count++) other.publish('', 'q', Buffer.alloc(1000))
  server.runTurns()
  channel.publish('', 'results', 'done')
  expect([client.connection.output.congested, other.get('results')?.text]).toEqual([true, 'done'])
  const writes = client.unconfirmed
  client.unconfirmed = undefined
  for (const written of writes) written()
  expect(channel.waitForDeliveries(30)).toHaveLength(30)
})

test('a slow consumer is not stalled while it acknowledges', () => {
  const { server, client, channel } = start({ limits: { stallSeconds: 2 } })
  channel.call(methods.basicConsume, { queue: 'q' })
  client.unconfirmed = []
  for (let count = 0; count < 5; count++) channel.publish('', 'q')
  for (const { deliveryTag } of channel.waitForDeliveries(5)) {
    server.advance(1000)
    channel.ack(deliveryTag)
  }
  expect(client.closed).toBe(false)
  server.advance(4000)
  expect(client.closed).toBe(true)
})

test('a client that does not read its answers is no longer read', () => {
  const { server, client } = start({ limits: { unsentBytes: 10_000 } })
  client.unconfirmed = []
  client.write(Buffer.concat(Array<Buffer>(30_000).fill(methodFrame(1, methods.accessRequest, {}))))
  server.runTurns()
  expect([client.paused, client.connection.output.waitingBytes < 300_000]).toEqual([true, true])
})

test.each([
  [['connection.blocked'], ['full', undefined]],
  [[], []],
])('a client with the capabilities %j is told of a block once', (capabilities, blocks) => {
  const { server, client } = start({}, { capabilities })
  for (const why of [undefined, 'full', 'full', undefined]) client.connection.blocked(why)
  server.runTurns()
  expect(client.blocks).toEqual(blocks)
})

test('messages before the end of a connection are kept', () => {
  const { server, client, channel, connect } = start()
  channel.publish('', 'q', 'last')
  client.close()
  expect([client.closing, server.broker.connections]).toEqual([undefined, 0])
  expect(connect().channel().get('q')?.text).toBe('last')
})

test('a stop closes the connection with 320', () => {
  const { client, channel } = start()
  client.connection.close(Reason.serverShuttingDown)
  expect(channel.untilClosed()).toMatchObject({ replyCode: 320, replyText: 'CONNECTION_FORCED - server shutting down' })
})

test('a drain closes the connections of its node with 320, and refuses new ones', () => {
  const cluster = new TestCluster(['a', 'b'], { withBroker: amqpOf })
  const [drained, other] = [connectTo(cluster, 'a'), connectTo(cluster, 'b')]
  let isDone = false
  cluster.node('a').drain(100, ({ done }) => (isDone = done))
  cluster.until(() => isDone)
  expect([drained.closing?.replyCode, other.closed]).toEqual([320, false])
  expect(() => connectTo(cluster, 'a')).toThrow('320 CONNECTION_FORCED - this node is being drained')
})
