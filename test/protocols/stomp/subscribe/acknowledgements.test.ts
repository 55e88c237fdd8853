import { describe, expect, test } from 'vitest'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import type { Headers, StompTestClient } from '../support/client.ts'
import { StompCluster } from './kit.ts'

const q = '/queue/q'
const individual = { ack: 'client-individual' }

function answer(client: StompTestClient, command: string, at: number, more: Headers = {}): StompTestClient {
  const { headers } = client.waitForMessages(at + 1)[at]!
  const id = headers['ack'] === undefined ? { 'message-id': headers['message-id']! } : { id: headers['ack'] }
  return client.call(command, { ...id, ...more })
}

describe.each(['a', 'ab'])('on the nodes %s', (nodes) => {
  test.each([
    ['auto', '1.2', ''],
    ['client', '1.2', 'c*'],
    ['client', '1.0', 'c*'],
    ['client-individual', '1.1', 'a*c*'],
  ])('after an ACK of b with ack:%s in %s, the next subscriber gets "%s"', (ack, version, left) => {
    const cluster = new StompCluster(nodes).fill(q, 'abc')
    const first = cluster.subscriber(q, { ack }, { 'accept-version': version })
    expect(cluster.seen(first)).toBe('abc')
    answer(first, 'ACK', 1).close()
    expect(cluster.seen(cluster.subscriber(q))).toBe(left)
  })

  test('NACK returns a message, unless it has requeue:false', () => {
    const cluster = new StompCluster(nodes).fill(q, 'ab')
    const client = cluster.subscriber(q, individual)
    answer(answer(client, 'NACK', 0), 'NACK', 1, { requeue: 'false' })
    expect(cluster.seen(client)).toBe('aba*')
    client.drop()
    expect(cluster.seen(cluster.subscriber(q))).toBe('a*')
  })

  test('the deletion of its queue ends a subscription with an ERROR', () => {
    const cluster = new StompCluster(nodes).fill(q, 'a')
    const client = cluster.subscriber(q)
    cluster.amqp().call(methods.queueDelete, { queue: 'q' })
    expect(client.untilClosed()).toContain("the subscription to '/queue/q' has ended")
  })
})

test.each(['prefetch-count', 'activemq.prefetchSize'])('%s limits the unsettled messages', (name) => {
  const cluster = new StompCluster().fill(q, 'abcd')
  const client = cluster.subscriber(q, { ...individual, [name]: '2' })
  expect([cluster.seen(client), cluster.seen(answer(client, 'ACK', 1))]).toEqual(['ab', 'abc'])
})

test('a cumulative ACK spares other subscriptions, works after UNSUBSCRIBE, and may be repeated', () => {
  const cluster = new StompCluster().fill('/queue/other', 'x').fill(q, 'ab')
  const client = cluster.subscriber('/queue/other', { ack: 'client' })
  client.waitForMessages(1)
  client.call('SUBSCRIBE', { id: 't', destination: q, ack: 'client' }).waitForMessages(3)
  answer(answer(client.call('UNSUBSCRIBE', { id: 't' }), 'ACK', 2), 'ACK', 1).close()
  expect([q, '/queue/other'].map((name) => cluster.seen(cluster.subscriber(name)))).toEqual(['', 'x*'])
})

test.each([
  ['COMMIT', ''],
  ['ABORT', 'a*'],
])('after an ACK in a transaction and %s, the queue has "%s"', (command, left) => {
  const cluster = new StompCluster().fill(q, 'a')
  const transaction = { transaction: 't' }
  const client = cluster.subscriber(q, individual).call('BEGIN', transaction)
  answer(client, 'ACK', 0, transaction).call(command, transaction).close()
  expect(cluster.seen(cluster.subscriber(q))).toBe(left)
})

test.each<[string, Headers, string]>([
  ['SUBSCRIBE', { id: 't' }, "'destination' is missing"],
  ['SUBSCRIBE', { id: 's', destination: q }, "id 's' is already in use"],
  ['SUBSCRIBE', { id: 't', destination: q, selector: 'a = 1' }, "'selector' is not supported"],
  ['SUBSCRIBE', { id: 't', destination: q, browser: 'true' }, "'browser' is not supported"],
  ['SUBSCRIBE', { id: 't', destination: q, ack: 'never' }, "'ack' must be one of"],
  ['SUBSCRIBE', { id: 't', destination: q, 'prefetch-count': '-1' }, "'prefetch-count' must be"],
  ['SUBSCRIBE', { id: 't', destination: '/queue/new', 'x-max-length': 'many' }, "invalid arg 'x-max-length'"],
  ['SUBSCRIBE', { id: 't', destination: '/amq/queue/missing' }, "no queue 'missing'"],
  ['SUBSCRIBE', { id: 't', destination: '/exchange/missing/k' }, "no exchange 'missing'"],
  ['SUBSCRIBE', { id: 't', destination: '/topic/a', 'activemq.subscriptionName': 'n' }, "'client-id' in CONNECT"],
  ['UNSUBSCRIBE', { id: 't' }, "no subscription with the id 't'"],
  ['ACK', {}, "ACK needs the header 'id'"],
  ['NACK', { id: 'other.1.1' }, 'does not match a message on this connection'],
])('%s with %j is refused', (command, headers, why) => {
  expect(new StompCluster().subscriber(q).refusal(command, headers)).toContain(why)
})
