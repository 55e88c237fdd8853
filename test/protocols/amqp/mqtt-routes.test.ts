// What reaches MQTT clients from AMQP and STOMP, and the reverse. The expectations are those of RabbitMQ.
import { describe, expect, test } from 'vitest'
import { compileRules } from '../../../src/clients/access/rules/rules.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { DestinationCluster, persistent } from '../../destinations/destination-cluster.ts'
import { connectTo as connectStomp, stompOf } from '../stomp/support/client.ts'
import { Topology } from './support/bindings.ts'
import { amqpOf, connectTo, tableOf } from './support/client.ts'

type Rule = Parameters<typeof compileRules>[0][number]

/** AMQP and STOMP clients use the node `a`, and devices the last one. */
function start(nodes: string) {
  const cluster = new DestinationCluster(nodes, { withBroker: (broker) => void [amqpOf(broker), stompOf(broker)] })
  cluster.run(3000)
  const far = nodes.at(-1)!
  const amqp = new Topology(connectTo(cluster, 'a').channel())
  let clients = 0
  const subscriber = (filter: string, node = far): (() => string[]) => {
    const client = cluster.client(node, `subscriber${clients++}`)
    cluster.subscribe(client, filter, 1)
    return () => {
      cluster.run(500)
      return client.received.map(({ topic }) => topic)
    }
  }
  const send = (...topics: string[]): void => {
    const client = cluster.client(far, `publisher${clients++}`)
    for (const topic of topics) cluster.publish(client, topic, [topic])
    cluster.run(500)
  }
  const declare = (exchange: string, type: string, fields: Record<string, string>): void =>
    void amqp.channel.call(methods.exchangeDeclare, { exchange, type, arguments: tableOf(fields) })
  const deny = (actions: Rule['actions'], topic: string): void => {
    const who = { everybody: true } as const
    const rules: Rule[] = [
      { effect: 'allow', who, actions: ['publish', 'subscribe', 'receive'], topics: ['#', '$queue/#', '$amqp/#'] },
      { effect: 'deny', who, actions, topics: [topic] },
    ]
    for (const node of nodes)
      cluster.machine(node).broker.replacePermissions({ policies: [compileRules(rules)], named: (user) => ({ user }) })
  }
  return { cluster, far, amqp, subscriber, send, declare, deny }
}

type Setting = ReturnType<typeof start>

const ways: [string, (setting: Setting) => void][] = [
  ['a link', ({ amqp }) => amqp.exchange('x', 'topic').link('x', 'amq.topic', 'gw.#')],
  [
    'two links and a cycle',
    ({ amqp }) =>
      amqp.exchange('x', 'fanout').exchange('y', 'fanout').link('x', 'y').link('y', 'x').link('y', 'amq.topic'),
  ],
  ['a hash', ({ amqp }) => amqp.exchange('x', 'x-consistent-hash').link('x', 'amq.topic', '1')],
  ['an alternate exchange', ({ declare }) => declare('x', 'direct', { 'alternate-exchange': 'amq.topic' })],
  [
    'a link of an alternate exchange',
    ({ amqp, declare }) => {
      amqp.exchange('y', 'fanout').link('y', 'amq.topic')
      declare('x', 'direct', { 'alternate-exchange': 'y' })
    },
  ],
  [
    'the alternate exchange of a linked one',
    ({ amqp, declare }) => {
      declare('y', 'direct', { 'alternate-exchange': 'amq.topic' })
      amqp.exchange('x', 'fanout').link('x', 'y')
    },
  ],
  [
    'a delayed exchange',
    ({ amqp, declare }) => {
      declare('x', 'x-delayed-message', { 'x-delayed-type': 'fanout' })
      amqp.link('x', 'amq.topic')
    },
  ],
  ...['amq.topic', 'y'].map((target): (typeof ways)[number] => [
    `the dead-letter exchange ${target}`,
    ({ amqp }) => {
      amqp.exchange('x', 'fanout').exchange('y', 'fanout').link('y', 'amq.topic')
      amqp.queue('wait', { 'x-message-ttl': 10, 'x-dead-letter-exchange': target }).bind('wait', 'x')
    },
  ]),
]

describe.each(['a', 'ab'])('on the nodes %s', (nodes) => {
  test.for(ways)('a transient message reaches sleeping devices and each queue once through %s', ([, prepare]) => {
    const setting = start(nodes)
    const { cluster, far, amqp } = setting
    prepare(setting)
    amqp.queue('log').bind('log', 'amq.topic', 'gw.#')
    const filters = ['gw/1/2/cmd', 'gw/1.2/cmd', 'gw/#', 'other']
    for (const [n, filter] of filters.entries()) {
      const device = cluster.client(far, `device${n}`, persistent)
      cluster.subscribe(device, filter, 1)
      device.disconnect()
    }
    cluster.run(500)
    connectTo(cluster, 'a')
      .channel()
      .publish('x', 'gw.1.2.cmd', 'on', { headers: { 'x-delay': 100 } })
    cluster.run(3000)
    const woken = filters.map((_, n) => cluster.client(far, `device${n}`, persistent))
    cluster.run(1000)
    expect(woken.map(({ received }) => received.map(({ topic }) => topic))).toEqual([
      ['gw/1/2/cmd'],
      ['gw/1.2/cmd'],
      ['gw/1/2/cmd'],
      [],
    ])
    expect(amqp.take('log')).toEqual(['on'])
    cluster.audit()
  })

  test('transient messages of AMQP and STOMP wait for a sleeping device, in order', () => {
    const { cluster, far } = start(nodes)
    const device = cluster.client(far, 'device', persistent)
    cluster.subscribe(device, 'gw/1.2/+', 1)
    device.disconnect()
    cluster.run(500)
    const channel = connectTo(cluster, 'a').channel()
    for (const key of ['gw.1.2.flat', 'gw.1/2.exact']) channel.publish('amq.topic', key, 'm')
    cluster.run(500)
    connectStomp(cluster, 'a').send('SEND', { destination: '/topic/gw.1.2.stomp' }, 'm')
    cluster.run(500)
    const woken = cluster.client(far, 'device', persistent)
    cluster.run(1000)
    expect(woken.received.map(({ topic }) => topic)).toEqual(['gw/1.2/flat', 'gw/1.2/exact', 'gw/1.2/stomp'])
  })

  test('a full queue does not keep a transient message from the devices', () => {
    const { cluster, amqp, subscriber } = start(nodes)
    cluster.configure('$queue/q', { filter: 't/#', maxMessages: 1, overflow: 'reject' })
    const got = subscriber('t/#')
    cluster.subscribe(cluster.client('a', 'device', persistent), 't/#', 1)
    amqp.publish('amq.topic', 't.first')
    cluster.run(1000)
    expect(amqp.publish('amq.topic', 't.confirmed')).toBe('nack')
    connectTo(cluster, 'a').channel().publish('amq.topic', 't.transient', 'm')
    expect(got()).toEqual(['t/first', 't/transient'])
  })

  test('a binding gets a topic with dots by its flat key and by its exact key, once', () => {
    const { cluster, amqp, send } = start(nodes)
    const topics = ['a.b.c', 'a/b.c', 'a/b/c', 'a.x/c']
    const expected: Record<string, string[]> = {
      'a.b.c': ['a.b.c', 'a/b.c', 'a/b/c'],
      'a.b/c': ['a/b.c'],
      'a.*': ['a/b.c'],
      '*.*.c': topics,
      'a.#': topics,
      '#.b.c': ['a.b.c', 'a/b.c', 'a/b/c'],
      '#': topics,
      'b.#': [],
    }
    const keys = Object.keys(expected)
    // The topics have cached matches before the bindings exist.
    send(...topics)
    for (const key of keys) amqp.queue(key).bind(key, 'amq.topic', key)
    amqp.exchange('x').link('amq.topic', 'x', 'a.b.*').queue('linked').bind('linked', 'x', 'a.b.c')
    const stomp = connectStomp(cluster, 'a').call('SUBSCRIBE', { destination: '/topic/a.x.*', id: 's' })
    send(...topics)
    expect(Object.fromEntries(keys.map((key) => [key, amqp.take(key)]))).toEqual(expected)
    expect([amqp.take('linked'), stomp.texts]).toEqual([expected['a.b.c'], ['a.x/c']])
    for (const key of keys) amqp.unbind(key, 'amq.topic', key)
    send(...topics)
    expect(keys.flatMap((key) => amqp.take(key))).toEqual([])
    cluster.audit()
  })

  test('between AMQP clients, a slash in a key is no dot', () => {
    const { amqp, subscriber } = start(nodes)
    subscriber('a.b')
    const keys = ['a.b', 'a/b']
    for (const key of keys) amqp.queue(key).bind(key, 'amq.topic', key)
    for (const key of keys) amqp.publish('amq.topic', key)
    expect(keys.map((key) => amqp.take(key))).toEqual([['a.b'], ['a/b']])
  })

  test('a key reaches each filter with dots once, with a topic that the filter matches', () => {
    const { amqp, subscriber } = start(nodes)
    const filters = ['v1.0/#', 'v1.0/+/a.b', '+/0.p/a/b', 'v1.0/+', '#', '$share/g/#', '$share/h/v1.0/#']
    const got = filters.map((filter) => subscriber(filter))
    expect(amqp.publish('amq.topic', 'v1.0.p.a.b')).toBe('ack')
    const topics = got.map((one) => one())
    expect(topics.map(({ length }) => length)).toEqual([1, 1, 1, 0, 1, 1, 1])
    expect([topics[1], topics[2], topics[4]]).toEqual([['v1.0/p/a.b'], ['v1/0.p/a/b'], ['v1/0/p/a/b']])
  })

  test('a publisher needs the permission for the real topic', () => {
    const { amqp, subscriber, deny } = start(nodes)
    const got = ['a/b', 'a.b'].map((filter) => subscriber(filter))
    deny(['publish'], 'a.b')
    expect(amqp.publish('amq.topic', 'a.b')).toBe('ack')
    expect(got.map((one) => one())).toEqual([['a/b'], []])
  })

  test('a topic that a client may not receive stays hidden, also behind a new topic', () => {
    const { cluster, amqp, send, deny } = start(nodes)
    deny(['receive'], 'users/a.secret')
    amqp.exchange('dead', 'fanout').queue('letters').bind('letters', 'dead')
    amqp.queue('wait', { 'x-message-ttl': 10, 'x-dead-letter-exchange': 'dead' }).bind('wait', 'amq.topic', 'users.a.#')
    amqp.exchange('h', 'x-consistent-hash').link('amq.topic', 'h', 'users.a.#').queue('hashed').bind('hashed', 'h', '1')
    amqp.queue('plain').bind('plain', 'amq.topic', 'users.a.#')
    send('users/a.secret', 'users/a.open')
    cluster.run(2000)
    expect(['plain', 'letters', 'hashed'].map((queue) => amqp.take(queue))).toEqual(Array(3).fill(['users/a.open']))
  })
})

test('no MQTT client gets messages by the flat filters of bindings, and tenants stay apart', () => {
  const cluster = new DestinationCluster('a', { withBroker: amqpOf, logIns: true })
  const open = (username: string): Topology => new Topology(connectTo(cluster, 'a', { username }).channel())
  const queues = ['ann@north', 'bob@south', 'eve'].map((user) => open(user).queue('q').bind('q', 'amq.topic', '*.#'))
  const spy = cluster.client('a', 'spy', { username: 'eve' })
  cluster.subscribe(spy, '$godwit-partition/flat/#', 1)
  cluster.publish(cluster.client('a', 'device', { username: 'ann@north' }), 'a.b', ['m'])
  cluster.run(500)
  expect([...queues.map((amqp) => amqp.take('q')), spy.received]).toEqual([['m'], [], [], []])
})
