import { expect, test } from 'vitest'
import { type Action, compileRules } from '../../../../src/clients/access/rules/rules.ts'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { connectTo } from '../support/client.ts'
import { ConsumerCluster, places } from './kit.ts'

function deny(cluster: ConsumerCluster, action: Action, topic: string): void {
  const who = { everybody: true } as const
  const policy = compileRules([
    { effect: 'allow', who, actions: ['publish', 'subscribe', 'receive'], topics: ['#', '$queue/#'] },
    { effect: 'deny', who, actions: [action], topics: [topic] },
  ])
  cluster.machine(cluster.consumerNode).broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
}

test.each([methods.basicConsume, methods.basicGet])(
  '$name needs the right to subscribe, and tells nothing without it',
  (method) => {
    const cluster = new ConsumerCluster('a').declare()
    deny(cluster, 'subscribe', '$queue/#')
    const codes = ['q', 'missing'].map((queue) => cluster.channel().refusal<object>(method, { queue }).replyCode)
    expect(codes).toEqual([403, 403])
  },
)

test('a client that loses this right gets no further message with basic.get', () => {
  const cluster = new ConsumerCluster('a').declare().fill('ab')
  const channel = cluster.channel()
  channel.get('q', false)
  deny(cluster, 'subscribe', '$queue/q')
  expect(() => channel.get('q')).toThrow('may no longer read')
  expect(cluster.counts()).toEqual([2, 0])
})

test.each(places)('a client on %s passes over the messages that it may not receive', (_, node) => {
  const cluster = new ConsumerCluster(node).declare()
  cluster.publisher.call(methods.queueBind, { queue: 'q', exchange: 'amq.topic', routingKey: 't.*' })
  deny(cluster, 'receive', 't/x')
  for (const text of 'xaxb') cluster.publisher.publish('amq.topic', `t.${text}`, text)
  cluster.publisher.waitForConfirms()
  const channel = cluster.channel()
  expect([channel.get('q')?.text, cluster.start(channel, { noAck: true }), channel.get('q')]).toEqual([
    'a',
    'b',
    undefined,
  ])
  expect(cluster.counts()[0]).toBe(2)
})

test('consumers of two tenants read their own queues of one name', () => {
  const cluster = new ConsumerCluster('a', 'a', { logIns: true })
  const channels = ['north', 'south'].map((tenant) => {
    const channel = connectTo(cluster, 'a', { username: `ann@${tenant}` }).channel()
    channel.call(methods.queueDeclare, { queue: 'q', durable: true })
    channel.publish('', 'q', tenant)
    channel.call(methods.basicConsume, { queue: 'q' })
    return channel
  })
  cluster.run(100)
  const seen = channels.map(({ deliveries }) => deliveries.map(({ routingKey, text }) => `${routingKey} ${text}`))
  expect(seen).toEqual([['q north'], ['q south']])
})
