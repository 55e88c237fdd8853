import { describe, expect, test } from 'vitest'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import { compileRules } from '../../../src/clients/access/rules/rules.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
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
    rule('allow', ['subscribe', 'receive'], '$queue/new'),
    rule('allow', ['publish'], '$queue/new', '$amqp/open/#', '$amqp/partly/#'),
  )
  const given = { 'x-dead-letter-exchange': exchange, ...(key && { 'x-dead-letter-routing-key': key }) }
  expect(refusalOf(connect(), methods.queueDeclare, declaring('new', given)).split(' ')[0]).toBe(code)
})

const diverting = { 'x-dead-letter-exchange': 'amq.topic', 'x-dead-letter-routing-key': 'own' }

test.each<[Rule['actions'], string, string]>([
  [['publish'], '403', '403'],
  [['publish', 'receive'], '403', '403'],
  [['publish', 'subscribe'], '403', 'none'],
  [['subscribe', 'receive'], 'none', 'none'],
])('with %o, a new queue with a dead-letter exchange gives %s, and an exclusive one %s', (actions, ...codes) => {
  const client = startWith(rule('allow', actions, '$queue/+'), rule('allow', ['publish'], 'own'))()
  const declarations = [declaring('diverting', diverting), declaring('locked', {}, { exclusive: true })]
  expect(declarations.map((one) => refusalOf(client, methods.queueDeclare, one).split(' ')[0])).toEqual(codes)
})

describe.each([[['a']], [['a', 'b']]])('a producer that may only publish, with the nodes %j,', (nodes) => {
  function start() {
    const cluster = new TestCluster(nodes, { withBroker: amqpOf, logIns: true })
    const policies = [
      compileRules([
        rule('allow', ['publish'], '$queue/q', '$stream/q', 'own'),
        { ...rule('allow', ['subscribe', 'receive'], '$queue/q', '$stream/q'), who: { users: ['worker'] } },
      ]),
    ]
    for (const node of nodes) cluster.machine(node).broker.replacePermissions({ policies, named: (user) => ({ user }) })
    const open = (node: string, username: string) => connectTo(cluster, node, { username }).channel()
    return { cluster, open, producer: open('a', 'producer'), worker: open(nodes.at(-1)!, 'worker') }
  }

  test('can repeat the declaration of a worker', () => {
    const { producer, worker } = start()
    const given = { ...diverting, 'x-message-ttl': 100 }
    declare(worker, 'q', given)
    expect(declare(producer, 'q', given).queue).toBe('q')
  })

  test.each([
    [{ 'x-message-ttl': 100 }, 0],
    [{ 'x-max-length': 1 }, 1],
    [{ 'x-max-length-bytes': 1 }, 0],
    [{ 'x-expires': 1000 }, 2],
  ])('can declare %o first, which removes nothing until the worker declares it too', (given, left) => {
    const { cluster, open, producer } = start()
    declare(producer, 'q', given)
    for (const text of ['1', '2']) producer.publish('', 'q', text, { properties: { deliveryMode: 2 } })
    cluster.run(3000)
    expect(declare(producer, 'q', given).messageCount).toBe(2)
    expect(declare(open(nodes.at(-1)!, 'worker'), 'q', given).messageCount).toBe(left)
    cluster.run(3000)
    expect(cluster.machine('a').broker.destinations.hosted.has('$queue/q')).toBe(!('x-expires' in given))
  })

  test('can declare a limit that refuses messages, which applies at once', () => {
    const { producer } = start()
    declare(producer, 'q', { 'x-max-length': 1, 'x-overflow': 'reject-publish' })
    for (const text of ['1', '2']) producer.publish('', 'q', text)
    expect(passive(producer, 'q').messageCount).toBe(1)
  })

  test('cannot limit the age of a stream', () => {
    const { cluster, producer, worker } = start()
    const given = { 'x-queue-type': 'stream', 'x-max-age': '1s' }
    const ages = [producer, worker].map((channel) => {
      declare(channel, 'q', given)
      const { definition } = cluster.machine('a').broker.destinations.hosted.get('$stream/q')!.state
      return definition.kind === 'stream' && definition.maxAgeSeconds
    })
    expect(ages).toEqual([undefined, 1])
  })
})

test.each(['a', 'b'])(
  'on node %s, a new binding of a stream needs its creator or the permission to publish',
  (node) => {
    const cluster = new TestCluster(['a', 'b'], { withBroker: amqpOf, logIns: true })
    const policies = [
      compileRules([
        rule('allow', ['subscribe', 'receive'], '$queue/+', '$stream/+', 'key'),
        { ...rule('allow', ['publish'], '$stream/+'), who: { users: ['writer'] } },
      ]),
    ]
    for (const { broker } of cluster.machines.values())
      broker.replacePermissions({ policies, named: (user) => ({ user }) })
    const channelOf = (username: string) => connectTo(cluster, 'a', { username }).channel()
    const { destinations } = cluster.machine('a').broker
    destinations.declare('$stream/operator', streamDefaults, 'api')
    destinations.declare('$stream/imported', streamDefaults, 'client', '$stream/imported')
    for (const user of ['reader', 'writer']) declare(channelOf(user), user, { 'x-queue-type': 'stream' })
    declare(channelOf('writer'), 'queue')
    const bind = (username: string): string[] =>
      ['operator', 'writer', 'reader', 'imported', 'queue'].map((queue) => {
        const binding = { queue, exchange: 'amq.topic', routingKey: 'key' }
        return refusalOf(connectTo(cluster, node, { username }), methods.queueBind, binding).split(' ')[0]!
      })
    expect(bind('reader')).toEqual(['403', '403', 'none', 'none', 'none'])
    // The reader can repeat the bindings of the writer.
    expect(new Set([...bind('writer'), ...bind('reader')])).toEqual(new Set(['none']))
  },
)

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
