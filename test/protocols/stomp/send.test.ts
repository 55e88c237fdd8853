import { expect, test } from 'vitest'
import { decodeContentProperties } from '../../../src/base/message/amqp/content-properties.ts'
import { propertiesOfHeaders } from '../../../src/protocols/stomp/properties.ts'
import { denyPublishing } from '../amqp/publish/support.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { connectTo, type Headers, startStomp, stompOf, type StompTestClient } from './support/client.ts'

const MiB = 2 ** 20
const queue = { destination: '/queue/q' }
const persistent = { ...queue, persistent: 'true' }

/** The bodies in the queue. */
function textsFor(client: StompTestClient): string[] {
  client.call('SEND', queue, 'end').call('SUBSCRIBE', { ...queue, id: 's' })
  client.until(() => client.texts.includes('end'))
  return client.texts.slice(0, -1)
}

const onDisk = (nodes = ['a']): TestCluster =>
  new TestCluster(nodes, { stores: 'disk', withBroker: stompOf, keeps: { reserveBytes: MiB } })

test.each([[['a']], [['a', 'b']]])('a message with its receipt survives a power failure of the nodes %j', (nodes) => {
  const cluster = onDisk(nodes)
  connectTo(cluster, 'a').call('SEND', persistent, '1')
  const client = connectTo(cluster, nodes.at(-1)!).call('SEND', persistent, '2')
  client.call('BEGIN', { transaction: 't' }).send('SEND', { ...persistent, transaction: 't' }, '3')
  client.call('COMMIT', { transaction: 't' }).call('SEND', persistent, '4')
  for (const node of nodes) cluster.crash(node, 'power')
  for (const node of nodes) cluster.restart(node)
  cluster.run(3000)
  expect(textsFor(connectTo(cluster, 'a'))).toEqual(['1', '2', '3', '4'])
})

test('the receipt of DISCONNECT comes last, and confirms messages without a receipt', () => {
  const cluster = onDisk()
  const client = connectTo(cluster, 'a')
  client.send('SEND', { ...persistent, receipt: 'a' }, '1')
  client.send('BEGIN', { transaction: 't', receipt: 'b' })
  client.send('SEND', persistent, '2')
  client.send('DISCONNECT', { receipt: 'c' })
  client.send('SEND', persistent, 'late')
  expect([client.untilClosed(), client.receipts]).toEqual([undefined, ['a', 'b', 'c']])
  cluster.crash('a', 'power')
  cluster.restart('a')
  expect(textsFor(connectTo(cluster, 'a'))).toEqual(['1', '2'])
})

test(
  'more frames than may wait for their receipts are all served after the socket has ended',
  { tags: ['slow'] },
  () => {
    const cluster = onDisk()
    const client = connectTo(cluster, 'a').call('SEND', persistent, 'first')
    client.write(`SEND\ndestination:/queue/q\nreceipt:${'r'.repeat(10_000)}\n\nm\0`.repeat(300))
    client.drop()
    cluster.until(() => client.connection.state === 'closed')
    expect(textsFor(connectTo(cluster, 'a'))).toHaveLength(301)
  },
)

test.each<[Headers, string]>([
  [{ destination: '/amq/queue/none' }, "no queue 'none'"],
  [{ destination: '/exchange/none/k' }, "no exchange 'none'"],
  [{ destination: '/topic/secret' }, 'secret was rejected'],
  [{ destination: '/topic/secret', transaction: 't' }, 'secret was rejected'],
  [{ ...queue, priority: 'high' }, 'priority'],
  [{ ...queue, expiration: '-1' }, 'expiration'],
  [{ ...queue, 'correlation-id': 'x'.repeat(256) }, 'correlation-id'],
  [{ ...queue, 'user-id': 'admin' }, 'user_id'],
  [{ ...queue, transaction: 'other' }, 'has not begun'],
])('refused SEND %# gets its ERROR after the earlier receipts, and nothing later is sent', (headers, cause) => {
  const cluster = onDisk()
  denyPublishing(cluster.machine('a').broker, 'secret')
  const client = connectTo(cluster, 'a')
  client.send('BEGIN', { transaction: 't' })
  client.send('SEND', { ...persistent, receipt: 'good' }, 'before')
  client.send('SEND', { ...headers, receipt: 'bad' })
  client.send('SEND', { ...persistent, receipt: 'later' }, 'after')
  expect(client.untilClosed()).toContain(cause)
  expect([client.receipts, client.error?.headers['receipt-id']]).toEqual([['good'], 'bad'])
  expect(textsFor(connectTo(cluster, 'a'))).toEqual(['before'])
})

test('a denied message without a receipt and a full queue get an ERROR, and a reply to nobody does not', () => {
  const { server, connect } = startStomp()
  denyPublishing(server.broker, 'secret')
  expect(connect().refusal('SEND', { destination: '/topic/secret' })).toContain('secret was rejected')
  const client = connect().call('SEND', { destination: '/reply-queue/gone' })
  client.call('SEND', { ...queue, 'x-max-length': '1', 'x-overflow': 'reject-publish' })
  expect(client.refusal('SEND', { ...queue, receipt: 'full' })).toContain('is full')
})

test('a full queue stops neither its neighbours nor a sender that asks for no receipt', () => {
  const { connect } = startStomp()
  const fanout = { destination: '/exchange/amq.fanout' }
  const limit = { 'x-max-length': '1', 'x-overflow': 'reject-publish', 'prefetch-count': '1', ack: 'client' }
  const stuck = connect().call('SUBSCRIBE', { ...fanout, ...limit, id: 's' })
  const healthy = connect().call('SUBSCRIBE', { ...fanout, id: 's' })
  const sender = connect()
  for (const text of ['1', '2', '3']) sender.send('SEND', { ...fanout, persistent: 'true' }, text)
  sender.call('SEND', queue)
  expect(sender.refusal('SEND', { ...fanout, receipt: 'full' })).toContain('is full')
  expect([stuck.waitForMessages(1).length, healthy.waitForMessages(4).length]).toEqual([1, 4])
})

test.for([1, 2])('a sender that asks for no receipt learns that one of %i queues lacks space', (queues) => {
  const { server, connect } = startStomp({ limits: { queueBytesTotal: 1_000_000 } })
  const fanout = { destination: '/exchange/amq.fanout' }
  const durable = { ...fanout, durable: 'true', 'auto-delete': 'false', 'prefetch-count': '1', ack: 'client' }
  for (let id = 0; id < queues; id++) connect().call('SUBSCRIBE', { ...durable, id: 's', 'x-queue-name': `q${id}` })
  const sender = connect()
  for (let count = 0; count < 20 && !sender.closed; count++) {
    sender.send('SEND', { ...fanout, persistent: 'true' }, Buffer.alloc(100_000))
    server.advance(100)
  }
  expect(sender.error?.headers['message']).toMatch(/q[01] is full/)
})

test('a full disk holds a publisher, which then continues in order', () => {
  const cluster = onDisk()
  const { disk, broker } = cluster.machine('a')
  const client = connectTo(cluster, 'a').call('SEND', persistent, '1')
  disk.capacity = MiB
  cluster.until(() => broker.parts.store.full)
  for (const text of ['2', '3']) client.send('SEND', { ...persistent, receipt: text }, text)
  cluster.run(1000)
  expect(client.receipts).toHaveLength(1)
  disk.capacity = Infinity
  expect(textsFor(client)).toEqual(['1', '2', '3'])
})

test('each message has its own headers, priority and expiry', () => {
  const { server, connect } = startStomp()
  const soon = String(Math.round(server.broker.parts.clock.wall()) + 500)
  const client = connect().call('SEND', { ...queue, 'x-max-priority': '9', expiration: '500' }, 'expired')
  client.call('SEND', { ...queue, expires: soon }, 'expired').call('SEND', { ...queue, expires: '0' }, 'kept')
  client.call('SEND', { ...queue, note: '1' }, 'a').call('SEND', { ...queue, note: '2' }, 'b')
  client.call('SEND', { ...queue, priority: '5' }, 'urgent')
  server.advance(2000)
  expect(textsFor(client)).toEqual(['urgent', 'kept', 'a', 'b'])
  expect(client.messages.flatMap(({ headers }) => headers['note'] ?? [])).toEqual(['1', '2'])
})

test.each([
  ['COMMIT', ['outside', 'result']],
  ['ABORT', ['job', 'outside']],
  ['DISCONNECT', ['job', 'outside']],
])('%s decides on the messages and acknowledgements of a transaction', (command, left) => {
  const { server, connect } = startStomp()
  const transaction = 't'
  const client = connect().call('SEND', queue, 'job')
  client.call('SUBSCRIBE', { ...queue, id: 's', ack: 'client' }).call('BEGIN', { transaction })
  client.call('ACK', { id: client.waitForMessages(1)[0]!.headers['ack']!, transaction })
  client.call('SEND', { ...queue, transaction }, 'result').call('SEND', queue, 'outside')
  client.call(command, { transaction }).drop()
  expect([textsFor(connect()), server.broker.parts.turn.input.bytes]).toEqual([left, 0])
})

test.each(['BEGIN', 'SEND'])('%s cannot fill the memory with open transactions', (command) => {
  const { server, connect } = startStomp()
  const { input } = server.broker.parts.turn
  Object.defineProperty(input, 'maxBytes', { value: 100_000 })
  const client = connect()
  for (let at = 0; at < 55; at++) {
    if (command === 'BEGIN' || at < 3) client.send('BEGIN', { transaction: String(at) })
    else client.send('SEND', { ...queue, transaction: String(at % 3) }, 'x'.repeat(1000))
    server.runTurns()
  }
  expect([client.untilClosed(), input.bytes]).toEqual([expect.stringContaining('commit more often'), 0])
})

test('a name without a prefix is a queue', () => {
  expect(textsFor(connectTo(onDisk(), 'a').call('SEND', { destination: 'q' }, '1'))).toEqual(['1'])
})

test.for([
  ['1700000000', 1_700_000_000n],
  ['2026-03-01', undefined],
] as const)('the header timestamp:%s gives the AMQP property %s', ([text, value]) => {
  const { timestamp, headers } = decodeContentProperties(
    propertiesOfHeaders(new Map([['timestamp', text]]), undefined, 0),
  )
  expect([timestamp?.readBigUInt64BE(), headers === undefined]).toEqual([value, value !== undefined])
})
