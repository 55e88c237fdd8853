import { connectAsync } from 'mqtt'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { startBroker, temporaryFolder } from '../../../support/broker.ts'
import { InProcessBroker } from '../../../support/in-process-broker.ts'
import { payloads, send, withId } from '../producer.ts'
import { pollTimeoutMs } from '../../../support/timeouts.ts'

function setUp(options: ConstructorParameters<typeof InProcessBroker>[0] = {}, version: 4 | 5 = 5) {
  const server = new InProcessBroker(options)
  const subscriber = server.client('subscriber').subscribe('#')
  return { server, subscriber, producer: server.client('producer', {}, version) }
}

// Each step is "topic=payload" below $tx/.
test.each([
  ['no decision', '1/t=a', [0], ''],
  ['commit', '1/t=a 2/t=x 1/u/v=b 1/$commit', [0, 0, 0, 0], 'ab'],
  ['repeated commit', '1/t=a 1/$commit=1 1/$commit', [0, 0, 0], 'a'],
  ['abort', '1/t=a 1/$abort 1/$abort 1/t=b 1/$commit', [0, 0, 0, 0x83, 0x83], ''],
  ['packets after the commit', '1/t=a 1/$commit 1/t=b 1/$abort', [0, 0, 0x83, 0x83], 'a'],
  ['unknown transaction', '1/$commit 1/$abort', [0x83, 0], ''],
  ['wrong count', '1/t=a 1/$commit=2 1/$commit=1', [0, 0x83, 0x83], ''],
  ['count that is no number', '1/t=a 1/$commit=yes 1/$commit=0 1/$commit=1\n', [0, 0x99, 0x99, 0], 'a'],
  ['refused first message', '1/$SYS/x 1/t=a 1/$commit', [0x87, 0x83, 0x83], ''],
  ['refused last message', '1/t=a 1/$tenant/x/t 1/$commit', [0, 0x87, 0x83], ''],
  ['wrong topics', `/t 1 2/ 3/$tx/4/t 5/$delayed/1/t ${'x'.repeat(257)}/t`, Array(6).fill(0x90), ''],
  ['too many messages', '1/t=a 1/t=b 1/t=c 1/$commit', [0, 0, 0x97, 0x83], ''],
  ['too many bytes', `1/t=a 1/t=${'x'.repeat(900)} 1/$commit`, [0, 0x97, 0x83], ''],
  ['too many transactions', '1/t 2/t 3/t 1/$abort 3/t 4/t', [0, 0, 0x97, 0, 0x83, 0], ''],
])('%s', (_, steps, reasons, delivered) => {
  const { subscriber, producer } = setUp({
    limits: { transactions: 2, transactionMessages: 2, transactionBytes: 1000 },
  })
  const pairs = steps.split(' ').map((step) => step.split('='))
  expect(pairs.map(([topic, payload]) => send(producer, `$tx/${topic}`, payload))).toEqual(reasons)
  expect(payloads(subscriber).join('')).toBe(delivered)
})

test('MQTT 3.1.1: a commit that fails closes the connection', () => {
  const { subscriber, producer } = setUp({}, 4)
  for (const topic of ['1/t', '1/$commit', '2/t', '2/$SYS/x']) expect(send(producer, `$tx/${topic}`, '1')).toBe(0)
  expect(send(producer, '$tx/2/$commit')).toBeUndefined()
  expect([producer.closed, payloads(subscriber)]).toEqual([true, ['1']])
})

test('a message above the rate aborts its transaction', () => {
  const { server, producer } = setUp({
    rates: { client: { messages: { perSecond: 1, burst: 1 } }, user: {}, over: 'refuse' },
  })
  expect([1, 2, 3].map(() => send(producer, '$tx/1/t'))).toContain(0x97)
  server.advance(5000)
  expect(send(producer, '$tx/1/$commit')).toBe(0x83)
})

test('an expired message aborts its transaction', () => {
  const { server, producer } = setUp()
  send(producer, '$tx/1/t', '', { properties: { messageExpiryInterval: 1 } })
  server.advance(2000)
  expect(send(producer, '$tx/1/$commit')).toBe(0x83)
})

test('a commit can be repeated when a full queue has room again', () => {
  const { server, subscriber, producer } = setUp({ limits: { queueMessages: 1 } })
  server.broker.parts.limits.overflow = 'reject'
  server.client('offline', { clean: false }, 4).subscribe('t', 1).close()
  send(producer, 't', 'a')
  send(producer, '$tx/1/t', 'b')
  expect(send(producer, '$tx/1/$commit')).toBe(0x97)
  server.client('offline', { clean: true }, 4)
  expect(send(producer, '$tx/1/$commit')).toBe(0)
  expect(payloads(subscriber)).toEqual(['a', 'b'])
})

test('half messages with the same id count and arrive once', () => {
  const { subscriber, producer } = setUp({ limits: { deduplicationSeconds: 60 } })
  for (const id of 'aab') send(producer, '$tx/1/t', id, withId(id))
  expect(send(producer, '$tx/1/$commit', '2')).toBe(0)
  expect(payloads(subscriber)).toEqual(['a', 'b'])
})

describe('after the timeout', () => {
  const limits = { transactionSeconds: 2, transactionChecks: 2 }
  const asks = { properties: { responseTopic: 'check' } }
  test.each([
    ['the producer is asked and commits', asks, 3000, 0, ['id', 'a']],
    ['the last check is not answered', asks, 9000, 0x83, ['id', 'id']],
    ['there is no response topic', {}, 3000, 0x83, []],
  ])('%s', (_, options, waitMs, reason, delivered) => {
    const { server, subscriber, producer } = setUp({ limits })
    send(producer, '$tx/id/t', 'a', options)
    server.advance(waitMs)
    expect(send(producer, '$tx/id/$commit')).toBe(reason)
    expect(payloads(subscriber)).toEqual(delivered)
  })
})

test('mqtt.js: permissions, a restart, a retained message and a duplicate', async () => {
  const authorizePublish = (_: unknown, { topic }: { topic: string }): Promise<boolean> =>
    topic === 'secret' ? Promise.reject(new Error('no')) : Promise.resolve(true)
  const options = { data: temporaryFolder(), limits: { deduplicationSeconds: 600 }, hooks: { authorizePublish } }
  const start = async () => {
    const { node, port } = await startBroker(options)
    const client = await connectAsync(`mqtt://127.0.0.1:${port}`, { protocolVersion: 5, reconnectPeriod: 0 })
    onTestFinished(() => void client.end(true))
    return { node, client }
  }
  const first = await start()
  await first.client.publishAsync('t/once', 'original', { qos: 1, ...withId('1') })
  await Promise.all(
    [...'ab'].map((text) => first.client.publishAsync(`$tx/1/t/${text}`, text, { qos: 2, retain: true })),
  )
  await expect(first.client.publishAsync('$tx/2/secret', '', { qos: 1 })).rejects.toThrow()
  await expect(
    first.client.publishAsync('$tx/3/t', '', { qos: 1, properties: { responseTopic: 'secret' } }),
  ).rejects.toThrow()
  await first.node.close()

  const { client, node } = await start()
  const received: string[] = []
  client.on('message', (topic, payload) => received.push(`${topic} ${String(payload)}`))
  await client.subscribeAsync('t/#', { qos: 1 })
  await client.publishAsync('t/once', 'duplicate', { qos: 1, ...withId('1') })
  await expect(client.publishAsync('$tx/3/$commit', '', { qos: 1 })).rejects.toMatchObject({ code: 0x83 })
  await client.publishAsync('$tx/1/$commit', '2', { qos: 2 })
  await vi.waitFor(() => expect(received).toEqual(['t/a a', 't/b b']), pollTimeoutMs)
  expect(node.broker.retained.get('t/b')?.payloadLength).toBe(1)
})
