import { expect, test } from 'vitest'
import { compileRules } from '../../src/access/rules/rules.ts'
import { methods } from '../../src/amqp/wire/methods.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { amqpOf, connectTo, startAmqp } from './support/client.ts'
import { declare, declaring, passive, refusalOf } from './support/queues.ts'

type Rule = Parameters<typeof compileRules>[0][number]

const rule = (effect: Rule['effect'], actions: Rule['actions'], ...topics: string[]): Rule => ({
  effect,
  who: { everybody: true },
  actions,
  topics,
})

/** The queue `q` exists. */
function startWith(...rules: Rule[]) {
  const { server, connect } = startAmqp()
  declare(connect().channel(), 'q')
  server.broker.replacePermissions({ policies: [compileRules(rules)], named: (user) => ({ user }) })
  return connect
}

test.each<[Rule['actions'], string]>([
  [['subscribe'], 'none none none none'],
  [['publish'], 'none none 403 403'],
  [['receive'], '403 403 403 403'],
])('with %o, declare, passive declare, purge and delete give %s', (actions, codes) => {
  const client = startWith(rule('allow', actions, '$queue/q'))()
  const tries = (queue: string): string[] => [
    refusalOf(client, methods.queueDeclare, declaring(queue)),
    refusalOf(client, methods.queueDeclare, { queue, passive: true }),
    refusalOf(client, methods.queuePurge, { queue }),
    refusalOf(client, methods.queueDelete, { queue }),
  ]
  const codesOf = (queue: string): string =>
    tries(queue)
      .map((text) => text.split(' ')[0])
      .join(' ')
  expect([codesOf('q'), codesOf('missing')]).toEqual([codes, '403 403 403 403'])
})

test('one rule allows all queues that the broker names, in publishing and consuming too', () => {
  const connect = startWith(rule('allow', ['publish', 'subscribe', 'receive'], '$queue/amq.gen'))
  const [owner, other] = [connect().channel(), connect().channel()]
  const { queue } = declare(owner, '', {}, { exclusive: true })
  owner.call(methods.basicConsume, { queue, noAck: true })
  other.publish('', queue, 'm')
  expect(owner.waitForDeliveries(1)[0]!.text).toBe('m')
  expect(refusalOf(startWith(rule('allow', ['subscribe'], '$queue/q'))(), methods.queueDeclare, {})).toMatch(/^403/)
})

test.each([
  ['open', undefined, 'none'],
  ['partly', 'a', 'none'],
  ['partly', 'secret', '403'],
  ['partly', undefined, '403'],
  ['closed', 'a', '403'],
  ['', 'new', 'none'],
  ['', undefined, '403'],
  ['amq.topic', undefined, '403'],
])('the dead-letter exchange "%s" with the key %s gives %s', (exchange, key, code) => {
  const connect = startWith(
    rule('deny', ['publish'], '$amqp/partly/secret'),
    rule('allow', ['publish'], '$queue/new', '$amqp/open/#', '$amqp/partly/#'),
  )
  const given = { 'x-dead-letter-exchange': exchange, ...(key && { 'x-dead-letter-routing-key': key }) }
  expect(refusalOf(connect(), methods.queueDeclare, declaring('new', given)).split(' ')[0]).toBe(code)
})

test('the hooks are asked, and can allow publishing alone', () => {
  const hooks = {
    authorizeSubscribe: () => false,
    authorizePublish: (_: unknown, { topic }: { topic: string }) => topic === '$queue/q',
  }
  const client = startAmqp({ hooks }).connect()
  const results = [
    refusalOf(client, methods.queueDeclare, declaring('q')),
    refusalOf(client, methods.queueDeclare, declaring('r')),
    refusalOf(client, methods.queuePurge, { queue: 'q' }),
  ]
  expect(results.map((text) => text.split(' ')[0])).toEqual(['none', '403', '403'])
})

test('each tenant has its own queues', () => {
  const cluster = new TestCluster(['a'], { withBroker: amqpOf, logIns: true })
  const channelOf = (username: string) => connectTo(cluster, 'a', { username }).channel()
  const [north, south] = [channelOf('ann@north'), channelOf('bob@south')]
  declare(north, 'q@south', {}, { exclusive: true })
  declare(north, 'q')
  declare(south, 'q', { 'x-max-length': 1 })
  north.publish('', 'q', 'm')
  expect([passive(north, 'q').messageCount, passive(south, 'q').messageCount]).toEqual([1, 0])
  expect(refusalOf(south.client, methods.queueDeclare, { queue: 'q@south', passive: true })).toMatch(/^404/)
})
