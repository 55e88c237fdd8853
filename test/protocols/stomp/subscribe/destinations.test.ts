import { expect, test } from 'vitest'
import { compileRules } from '../../../../src/clients/access/rules/rules.ts'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { parseDestination } from '../../../../src/protocols/stomp/destinations.ts'
import { connectTo, type Headers } from '../support/client.ts'
import { StompCluster } from './kit.ts'

const durable = { durable: 'true', 'auto-delete': 'false' }
const named = { 'activemq.subscriptionName': 'n' }

test.each([
  ['/queue/a/b', 'queue', '', 'a/b'],
  ['/amq/queue/a%2Fb', 'existing', '', 'a/b'],
  ['/topic/a.b', 'exchange', 'amq.topic', 'a.b'],
  ['/exchange/x', 'exchange', 'x', ''],
  ['/exchange/x/a/b', 'exchange', 'x', 'a/b'],
])('%s is parsed', (text, kind, exchange, routingKey) => {
  expect(parseDestination(text)).toEqual({ kind, exchange, routingKey })
})

test.each(['', 'queue/jobs', '/queue/', '/exchange//k', `/topic/${'x'.repeat(256)}`])(
  'text %# is no destination',
  (text) => {
    expect(() => parseDestination(text)).toThrow('invalid destination')
  },
)

test('topics have three wildcards, and their queues end with the subscriptions', () => {
  const cluster = new StompCluster('ab')
  const clients = ['t.*', 't.#', 't.>', 't.x.y'].map((key) => cluster.subscriber(`/topic/${key}`))
  cluster.fill('/topic/t.x', 'a').send('a', ['b'], undefined, 't/x/y')
  expect(clients.map((client) => cluster.seen(client))).toEqual(['a', 'ab', 'ab', 'b'])
  expect(clients[1]!.messages.map(({ headers }) => headers['destination'])).toEqual(['/topic/t.x', '/topic/t.x.y'])
  clients.pop()!.drop()
  for (const client of clients) client.call('UNSUBSCRIBE', { id: 's' })
  expect(cluster.queueNames).toEqual([])
})

test('a subscription to an exchange gets the messages of its key', () => {
  const cluster = new StompCluster()
  const client = cluster.subscriber('/exchange/amq.direct/k')
  cluster.fill('/exchange/amq.direct/other', 'x').fill('/exchange/amq.direct/k', 'a')
  expect([cluster.seen(client), client.messages[0]!.headers['destination']]).toEqual(['a', '/exchange/amq.direct/k'])
})

test('the headers of the first use become the arguments of a queue', () => {
  const cluster = new StompCluster()
  cluster.subscriber('/queue/q', { 'x-max-priority': '9' }).close()
  cluster.fill('/queue/q', 'a', { priority: '1' }).fill('/queue/q', 'b', { priority: '8' })
  expect(cluster.seen(cluster.subscriber('/queue/q'))).toBe('ba')
})

test('a stream is read from x-stream-offset', () => {
  const cluster = new StompCluster().fill('/queue/s', 'abc', { 'x-queue-type': 'stream' })
  const client = cluster.subscriber('/amq/queue/s', { 'x-stream-offset': 'first' })
  const second = client.waitForMessages(3)[1]!.headers['x-stream-offset']!
  expect(cluster.seen(cluster.subscriber('/amq/queue/s', { 'x-stream-offset': `offset=${second}` }))).toBe('bc')
  expect(cluster.seen(cluster.subscriber('/amq/queue/s', { 'x-stream-offset': 'timestamp=1' }))).toBe('abc')
})

test.each([
  ['reply-to alone', '/temp-queue/r'],
  ['SUBSCRIBE', 'own'],
])('a temporary queue by %s gets replies from another node', (_, id) => {
  const cluster = new StompCluster('ab')
  const server = cluster.subscriber('/queue/q')
  const client = connectTo(cluster, 'a')
  if (id === 'own') client.call('SUBSCRIBE', { id, destination: '/temp-queue/r' })
  for (const text of 'ab') client.call('SEND', { destination: '/queue/q', 'reply-to': '/temp-queue/r' }, text)
  for (const { headers, text } of server.waitForMessages(2))
    server.call('SEND', { destination: headers['reply-to']! }, text)
  const headers = { subscription: id, destination: '/temp-queue/r' }
  expect(client.waitForMessages(2)).toMatchObject(['a', 'b'].map((text) => ({ text, headers })))
})

test.each<Headers>([durable, named, { ...durable, 'x-queue-name': 'mine' }])(
  'a subscription with %j outlasts a power cut, until it is removed',
  (headers) => {
    const cluster = new StompCluster()
    const connect = { 'client-id': 'c' }
    cluster.subscriber('/topic/t', headers, connect).call('UNSUBSCRIBE', { id: 's' }).close()
    cluster.fill('/topic/t', 'a').powerCycle('a')
    const client = cluster.subscriber('/topic/t', headers, connect)
    expect(client.waitForMessages(1)).toMatchObject([{ text: 'a' }])
    client.close()
    cluster.stomp(connect).call('UNSUBSCRIBE', { id: 's', destination: '/topic/t', ...headers })
    expect(cluster.queueNames).toEqual([])
  },
)

test('UNSUBSCRIBE with durable:true does not delete an ordinary queue', () => {
  const cluster = new StompCluster()
  cluster.subscriber('/queue/q', durable).call('UNSUBSCRIBE', { id: 's', ...durable })
  expect(cluster.queueNames).toEqual(['$queue/q'])
})

test('a named subscription follows a change of its topic', () => {
  const cluster = new StompCluster()
  cluster.subscriber('/topic/old', named, { 'client-id': 'c' }).close()
  const client = cluster.subscriber('/topic/new', named, { 'client-id': 'c' })
  expect(cluster.fill('/topic/old', 'x').fill('/topic/new', 'a').seen(client)).toBe('a')
})

test('users have their own durable subscriptions, and tenants their own topics and queues', () => {
  const cluster = new StompCluster('a', { logIns: true })
  const as = (login: string): Headers => ({ login, passcode: 'guest' })
  const logins = ['ann@north', 'bob@north', 'ann@south']
  const topics = logins.map((login) => cluster.subscriber('/topic/t', durable, as(login)))
  const south = cluster.subscriber('/queue/q', {}, as('ann@south'))
  cluster.fill('/topic/t', 'ab', {}, as('ann@north')).fill('/queue/q', 'x', {}, as('ann@north'))
  expect([...topics, south].map((client) => cluster.seen(client))).toEqual(['ab', 'ab', '', ''])
  expect(topics[0]!.messages[0]!.headers['destination']).toBe('/topic/t')
})

test('a subscription needs its permissions, and a refused one leaves no queue', () => {
  const cluster = new StompCluster()
  cluster.amqp().call(methods.queueDeclare, { queue: 'secret', durable: true })
  const who = { everybody: true } as const
  const policy = compileRules([
    { effect: 'allow', who, actions: ['publish', 'subscribe', 'receive'], topics: ['#', '$queue/#'] },
    { effect: 'deny', who, actions: ['subscribe'], topics: ['secret', '$queue/secret', '$queue/missing'] },
    { effect: 'deny', who, actions: ['receive'], topics: ['t/x'] },
  ])
  cluster.machine('a').broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  for (const destination of ['/queue/secret', '/amq/queue/missing', '/topic/secret'])
    for (const more of [{}, durable])
      expect(cluster.stomp().refusal('SUBSCRIBE', { id: 's', destination, ...more })).toMatch(/permission|allow/)
  expect(cluster.queueNames).toEqual(['$queue/secret'])
  const client = cluster.subscriber('/topic/t.*')
  expect(cluster.fill('/topic/t.x', 'x').fill('/topic/t.a', 'a').seen(client)).toBe('a')
})
