import { describe, expect, test } from 'vitest'
import { DurabilityRules } from '../../../src/sessions/durability.ts'
import { InProcessBroker, type InProcessClient } from '../../support/in-process-broker.ts'

// Each refusal by a limit is logged once a minute for each client, with the key to change.

const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }

function subscribeOffline(server: InProcessBroker, clientId: string): void {
  server.client(clientId, kept).subscribe('a', 1).close()
}

function publish(client: InProcessClient, count: number): void {
  for (let messageId = 1; messageId <= count; messageId++)
    client.publish('a', 'x'.repeat(100), { qos: 1, messageId }).discardPackets()
}

describe.each(['drop-newest', 'drop-oldest', 'reject'] as const)('warns about a full queue, %s', (overflow) => {
  test.each([
    ['queueMessages', { queueMessages: 2 }],
    ['queueBytes', { queueBytes: 400 }],
    ['queueBytesTotal', { queueBytesTotal: 400 }],
  ])('%s', (key, limits) => {
    const server = new InProcessBroker({
      limits,
      durabilityPolicy: { durability: 'fsync', rules: new DurabilityRules([]), overflow },
    })
    subscribeOffline(server, 'sub')
    const publisher = server.client('pub')
    publish(publisher, 2)
    expect(server.log).toEqual([])
    publish(publisher, 5)
    const message = 'session queue is full: messages are dropped or rejected'
    const line = { fields: { client: 'sub', topic: 'a', limit: `limits.${key}` }, message }
    // With `reject`, the publisher has lines of its own.
    const lines = () => server.log.filter(({ fields }) => fields['client'] === 'sub')
    expect(lines()).toEqual([line])
    server.advance(59_900)
    publish(publisher, 1)
    expect(lines()).toHaveLength(1)
    server.advance(100)
    publish(publisher, 1)
    expect(lines().slice(1)).toEqual([{ ...line, fields: { ...line.fields, unsaid: 5 } }])
  })
})

test('names each client once per minute', () => {
  const server = new InProcessBroker({ limits: { queueMessages: 1 } })
  const publisher = server.client('pub')
  subscribeOffline(server, 'one')
  publish(publisher, 2)
  server.advance(50_000)
  subscribeOffline(server, 'two')
  publish(publisher, 2)
  server.advance(10_000)
  publish(publisher, 1)
  expect(server.log.map(({ fields }) => fields['client'])).toEqual(['one', 'two', 'one'])
})

test('warns about a subscription above the limit', () => {
  const server = new InProcessBroker({ limits: { subscriptionsPerSession: 1 } })
  server.client('sub').subscribe('a').subscribe('a').subscribe('b').subscribe('c')
  const remedy = expect.stringContaining('limits.subscriptionsPerSession') as string
  expect(server.log).toMatchObject(['b', 'c'].map((topic) => ({ fields: { client: 'sub', topic, remedy } })))
})

test.each([
  ['retainedMessages', { retainedMessages: 1 }],
  ['retainedBytes', { retainedBytes: 200 }],
])('warns about a message that is not retained: %s', (key, limits) => {
  const server = new InProcessBroker({ limits })
  const publisher = server.client('pub')
  for (const topic of ['a', 'b', 'c']) publisher.publish(topic, 'x', { retain: true })
  server.broker.inject({ topic: 'd', payload: Buffer.from('x'), qos: 0, retain: true })
  const message = 'message not retained: there are too many'
  expect(server.log).toEqual([
    { fields: { client: 'pub', topic: 'b', limit: `limits.${key}` }, message },
    { fields: { client: undefined, topic: 'd', limit: `limits.${key}`, unsaid: 1 }, message },
  ])
})
