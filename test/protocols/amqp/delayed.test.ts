import { describe, expect, test } from 'vitest'
import { EncodedField, type FieldValue, splitTable } from '../../../src/base/message/amqp/field-table.ts'
import { compileRules } from '../../../src/clients/access/rules/rules.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import type { TestCluster, TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { DestinationCluster } from '../../destinations/destination-cluster.ts'
import { Deployment } from '../../sim/replica/deployment.ts'
import { startStomp } from '../stomp/support/client.ts'
import { Topology } from './support/bindings.ts'
import { amqpOf, AmqpTestClient, connectTo, type OpenOptions, startAmqp, tableOf } from './support/client.ts'

type Fields = Record<string, FieldValue>

const oneAtMost = { 'x-max-length': 1, 'x-overflow': 'reject-publish' }

class Client extends Topology {
  delayed(exchange: string, type = 'direct', fields: Fields = {}): this {
    const given = tableOf({ 'x-delayed-type': type, ...fields })
    this.channel.call(methods.exchangeDeclare, { exchange, type: 'x-delayed-message', arguments: given })
    return this
  }

  /** The exchange `later` leads to the queue `q`. */
  usual(fields: Fields = {}): this {
    return this.delayed('later').queue('q', fields).bind('q', 'later', 'k')
  }

  send(body: string, delay: FieldValue, exchange = 'later'): string {
    return this.publish(exchange, 'k', body, { 'x-delay': delay })
  }
}

function scene<Site extends TestCluster>(site: Site) {
  site.run(4000)
  const on = (node: string, options?: OpenOptions): Client => new Client(connectTo(site, node, options).channel())
  const takeAfter = (ms: number, queue = 'q', node = 'a'): string[] => {
    site.run(ms)
    return on(node).take(queue)
  }
  return { site, on, takeAfter, partsOf: (node = 'a') => site.machine(node).broker.parts }
}

function start(nodes = 'a', options: TestClusterOptions = {}) {
  return scene(new DestinationCluster(nodes, { withBroker: amqpOf, ...options }))
}

function startWithReplica() {
  const site = new Deployment(['a', 'b', 'c'], { withBroker: amqpOf, joinsAll: true, destinations: new Map() })
  for (const machine of site.machines.values()) machine.start()
  site.until(() => site.ready.length === 3)
  return scene(site)
}

const typed = (tag: string, hex: string): FieldValue =>
  new EncodedField(Buffer.concat([Buffer.from(tag), Buffer.from(hex, 'hex')]))

describe('the header x-delay', () => {
  // The tag and the bytes, as they are sent and delivered.
  const forms: [string, string][] = [
    ['b 78', 'b 88'],
    ['s 1388', 's ec78'],
    ['U 1388', 'U ec78'],
    ['I 00001388', 'I ffffec78'],
    ['l 0000000000001388', 'l ffffffffffffec78'],
    ['L 0000000000001388', 'L ffffffffffffec78'],
    ['B ff', 's ff01'],
    ['u 1388', 'I ffffec78'],
    ['i 00001388', 'l ffffffffffffec78'],
    ['f 459c4400', 'f c59c4400'],
    ['d 40b3888000000000', 'd c0b3888000000000'],
    ['D 010000c355', 'D 01ffff3cab'],
    ['S 0000000435303030', 'S 000000052d35303030'],
    ['S 000000052b35303030', 'S 000000052d35303030'],
  ]

  test.for([false, true])('keeps its type, and is negative on delivery (after a restart: %s)', (restarts) => {
    const { site, on, partsOf } = start()
    const client = on('a').usual()
    for (const [sent] of forms) {
      const headers = { 'x-delay': typed(sent[0]!, sent.slice(2)) }
      client.channel.publish('later', 'k', sent, { headers, properties: { deliveryMode: 2 } })
    }
    client.channel.waitForConfirms()
    expect(partsOf().delayed.size).toBe(forms.length)
    if (restarts) {
      site.crash('a', 'kill')
      site.restart('a')
    }
    site.run(6000)
    const { channel } = on('a')
    const delivered = forms.map(() => {
      const { text, properties } = channel.get('q')!
      const bytes = Buffer.from(splitTable(properties.headers!).get('x-delay')!.bytes)
      return [text, `${bytes.toString('latin1', 0, 1)} ${bytes.toString('hex', 1)}`]
    })
    expect(Object.fromEntries(delivered)).toEqual(Object.fromEntries(forms))
  })

  test.for([0, -500, '-500', 0.5, true, null])('%j asks for no delay', (delay) => {
    const client = start().on('a').usual()
    client.send('job', delay)
    expect(client.channel.get('q')?.headers.get('x-delay')).toBe(delay)
  })

  test.for(['soon', '', '1.5', NaN, 2n ** 62n])('%s is refused, but only by a delayed exchange', (delay) => {
    const client = start().on('a').usual().bind('q', 'amq.direct', 'k')
    expect([client.send('job', delay, 'amq.direct'), client.take('q')]).toEqual(['ack', ['job']])
    expect(() => client.send('job', delay)).toThrow(/^406 .*'x-delay' must be a whole number/)
  })
})

test.for(['nothing', 'kill', 'power', 'drain'] as const)(
  'messages are due to a tenth of a second after: %s',
  (event) => {
    const { site, on, partsOf } = start(event === 'drain' ? 'ab' : 'a')
    const last = event === 'drain' ? 'b' : 'a'
    on(last).usual()
    const { channel } = on('a')
    const delays = [20_870, 20_010, 20_440, 20_440, 20_430, 21_290, 20_655]
    const sentMs = site.time.now()
    for (const [at, ms] of delays.entries()) channel.publish('later', 'k', `${at}`, { headers: { 'x-delay': ms } })
    channel.waitForConfirms()
    if (event === 'drain') {
      const result = site.drain('a')
      site.until(() => result()?.done === true)
    } else if (event !== 'nothing') {
      site.crash('a', event)
      site.restart('a')
    }
    site.run(2000)
    const { delayed } = partsOf(last)
    expect(delayed.size).toBe(delays.length)
    for (const [at, ms] of delays.toSorted((a, b) => a - b).entries()) {
      while (delayed.size >= delays.length - at && site.time.now() < sentMs + 30_000) site.run(2)
      expect(site.time.now() - sentMs - ms).toBeGreaterThanOrEqual(0)
      expect(site.time.now() - sentMs - ms).toBeLessThan(115)
    }
    expect(on(last).take('q').join('')).toBe('1423605')
  },
)

test('a message is routed when it is due, with its properties, and its expiration begins then', () => {
  const { site, on, takeAfter } = start()
  const client = on('a').delayed('later', 'topic').queue('old').bind('old', 'later', '#')
  const properties = { messageId: 'm', priority: 3, expiration: '1300', deliveryMode: 2 }
  for (const body of 'ab')
    client.channel.publish('later', 'a.b', body, { properties, headers: { 'x-delay': 5000, try: 2 } })
  client.unbind('old', 'later', '#').queue('q').bind('q', 'later', 'a.*')
  site.run(6000)
  const got = client.channel.get('q')!
  expect(got).toMatchObject({ exchange: 'later', routingKey: 'a.b', headers: tableOf({ 'x-delay': -5000, try: 2 }) })
  expect(got.properties).toMatchObject({ messageId: Buffer.from('m'), priority: 3, expiration: Buffer.from('1300') })
  expect([client.take('old'), takeAfter(600)]).toEqual([[], []])
})

test('mandatory returns only a message without a delay, and waiting messages can be listed and cancelled', () => {
  const { on, partsOf, takeAfter } = start()
  const client = on('a').delayed('later')
  expect([0, 1000, 2 ** 33].map((ms) => client.send('job', ms))).toEqual(['return', 'ack', 'ack'])
  const { delayed } = partsOf()
  const [first, second] = [...delayed.scheduled()].map(({ id }) => delayed.describe(id)!)
  expect(first).toMatchObject({ topic: '$amqp/later/k', payloadBytes: 3 })
  expect(second!.dueSeconds - first!.dueSeconds).toBeCloseTo(2 ** 33 / 1000, -1)
  delayed.remove(first!.id)
  client.usual()
  expect(takeAfter(2000)).toEqual([])
})

test('a delay begins at the commit', () => {
  const { site, on, takeAfter } = start()
  const channel = on('a').usual().channel.client.channel()
  channel.call(methods.txSelect)
  for (const body of 'ab') channel.publish('later', 'k', body, { headers: { 'x-delay': 1000 } })
  site.run(2000)
  channel.call(methods.txCommit)
  expect([takeAfter(500), takeAfter(700)]).toEqual([[], ['a', 'b']])
})

describe('with other exchanges', () => {
  const withAlternate = (client: Client): unknown =>
    client.channel.call(methods.exchangeDeclare, {
      exchange: 'x',
      type: 'direct',
      arguments: tableOf({ 'alternate-exchange': 'later' }),
    })

  test.for<[string, (client: Client) => unknown]>([
    [
      'it is bound to another, as in MassTransit',
      (c) => c.delayed('x', 'fanout').exchange('y', 'fanout').link('x', 'y').bind('q', 'y'),
    ],
    ['another is bound to it', (c) => c.exchange('x', 'fanout').link('x', 'later')],
    ['two in a row delay once', (c) => c.delayed('x', 'fanout').link('x', 'later')],
    [
      'it has an alternate',
      (c) => c.delayed('x', 'topic', { 'alternate-exchange': 'amq.fanout' }).bind('q', 'amq.fanout'),
    ],
    ['it hashes', (c) => c.delayed('x', 'x-consistent-hash').bind('q', 'x', '1')],
    ['it is an alternate', withAlternate],
  ])('%s', ([, declare]) => {
    const { site, on, takeAfter } = start('ab')
    declare(on('b').usual())
    expect([on('a').send('job', 1000, 'x'), takeAfter(700)]).toEqual(['ack', []])
    site.run(500)
    expect(on('a').channel.get('q')).toMatchObject({ text: 'job', exchange: 'x', routingKey: 'k' })
    expect(takeAfter(2000)).toEqual([])
  })

  test('a message that only some queues would get later is refused', () => {
    const client = start().on('a').usual().exchange('x', 'fanout').link('x', 'later').queue('now').bind('now', 'x')
    expect(client.send('job', 0, 'x')).toBe('ack')
    expect(() => client.send('job', 1000, 'x')).toThrow(/^406 .*publish to that exchange itself/)
  })

  test('a dead letter waits, unless it has waited before', () => {
    const { site, on, takeAfter } = start()
    const client = on('a').usual({ 'x-dead-letter-exchange': 'later' }).bind('q', 'amq.direct', 'k')
    const { channel } = client
    client.send('job', 1000, 'amq.direct')
    channel.send(methods.basicReject, { deliveryTag: channel.get('q', false)!.deliveryTag })
    expect(takeAfter(700)).toEqual([])
    site.run(500)
    channel.send(methods.basicReject, { deliveryTag: channel.get('q', false)!.deliveryTag })
    site.run(100)
    const [death] = channel.get('q')!.headers.get('x-death') as Map<string, FieldValue>[]
    expect(death!.get('count')).toBe(2)
  })
})

describe('a confirmed message is kept', () => {
  test.for(['a', 'b'])('while its only queue, on node %s, is full', (node) => {
    const { on, takeAfter, partsOf } = start('ab')
    on(node).usual(oneAtMost).send('first', 0)
    expect(on('a').send('job', 500)).toBe('ack')
    expect([takeAfter(4500), partsOf().delayed.size, takeAfter(8000)]).toEqual([['first'], 1, ['job']])
  })

  test.for(['a', 'b'])('as a dead letter for a full queue on node %s, if another queue takes it', (node) => {
    const { on, takeAfter, partsOf } = start('ab')
    on(node).usual(oneAtMost).send('first', 0)
    on('a').queue('other').bind('other', 'later', 'k').send('job', 500)
    expect(takeAfter(1000, 'other')).toEqual(['job'])
    expect(partsOf(node).deadLetters.letter(0)).toMatchObject({ reason: 'queue-full', client: '$queue/q' })
  })

  test.for<[string, (client: Client) => unknown]>([
    ['binding', (client) => client.unbind('q', 'later', 'k')],
    ['queue', ({ channel }) => channel.call(methods.queueDelete, { queue: 'q' })],
    ['exchange', ({ channel }) => channel.call(methods.exchangeDelete, { exchange: 'later' })],
  ])('as a dead letter, if its %s is gone when it is due', ([, remove]) => {
    const { site, on, takeAfter, partsOf } = start()
    expect(on('a').usual().send('job', 2000)).toBe('ack')
    remove(on('a'))
    site.run(3000)
    expect(partsOf().deadLetters.letter(0)).toMatchObject({ reason: 'withdrawn' })
    expect(partsOf().delayed.size).toBe(0)
    on('a').usual()
    expect(takeAfter(1000)).toEqual([])
  })

  test('in its queue, while a delayed dead-letter exchange has no space', () => {
    const { on, takeAfter } = start('a', { limits: { delayedMessages: 1 } })
    const client = on('a').usual().queue('k', { 'x-message-ttl': 100, 'x-dead-letter-exchange': 'later' })
    expect([client.send('a', 2000), client.send('b', 100), client.send('c', 100, '')]).toEqual(['ack', 'nack', 'ack'])
    expect(takeAfter(5000)).toEqual(['a', 'c'])
  })

  test.for(['a', 'b', 'ab', 'ba'])('if it falls due while these nodes are down: %s', (down) => {
    const { site, on, takeAfter } = start('abc')
    on('b').usual()
    on('a').send('job', 2000)
    for (const node of down) site.crash(node, 'power')
    for (const node of down) {
      site.run(20_000)
      site.restart(node)
    }
    expect(takeAfter(15_000)).toEqual(['job'])
  })

  test('if it falls due during an outage of the replica', { tags: ['slow'] }, () => {
    const { site, on, takeAfter, partsOf } = startWithReplica()
    on('b').usual()
    for (const node of 'ab') for (const ms of [500, 30_000]) on(node).send(`${node}${ms}`, ms)
    site.database.cut.add('a').add('b').add('c')
    site.run(35_000)
    expect(partsOf().store.full).toBe(true)
    site.database.cut.clear()
    expect(takeAfter(35_000).sort()).toEqual(['a30000', 'a500', 'b30000', 'b500'])
  })

  test('if its node is lost and taken over', { tags: ['slow'] }, () => {
    const { site, on, takeAfter } = startWithReplica()
    const client = on('a').usual()
    for (const ms of [1000, 60_000]) client.send(`${ms}`, ms)
    site.destroy('a')
    expect([takeAfter(58_000, 'q', 'b'), takeAfter(5000, 'q', 'b')]).toEqual([['1000'], ['60000']])
  })
})

test('a message stays in its tenant', () => {
  const { site, on } = start('a', { logIns: true })
  const clients = ['ann@north', 'ann@south'].map((username) => on('a', { username }).usual())
  clients[0]!.send('job', 500)
  site.run(1000)
  expect(clients.map((client) => client.take('q'))).toEqual([['job'], []])
})

test('CC and BCC apply when the message is due, also after a restart', () => {
  const { site, on, takeAfter } = start()
  const client = on('a').usual().queue('blind').bind('blind', 'later', 'b')
  client.publish('later', 'none', 'job', { 'x-delay': 5000, CC: ['k'], BCC: ['b'] })
  site.crash('a', 'power')
  site.restart('a')
  expect([takeAfter(3000), takeAfter(3000), takeAfter(0, 'blind')]).toEqual([[], ['job'], ['job']])
})

test.for([
  ['$amqp/x/#', 0, true],
  ['$delayed/#', 0, true],
  ['$amqp/later/#', 1, false],
  ['other', 1, false],
] as const)('a rule that denies %s leaves %i of the waiting messages', ([topic, count, refusesNew]) => {
  const { server, connect } = startAmqp()
  const client = new Client(connect().channel()).usual().delayed('x', 'direct', { 'alternate-exchange': 'later' })
  client.send('job', 1000, 'x')
  const who = { everybody: true } as const
  const rules = compileRules([
    { effect: 'deny', who, actions: ['publish'], topics: [topic] },
    { effect: 'allow', who, actions: ['publish', 'subscribe', 'receive'], topics: ['$amqp/#', '$queue/#'] },
  ])
  server.broker.replacePermissions({ policies: [rules], named: (user) => ({ user }) })
  server.advance(2000)
  expect(client.take('q')).toHaveLength(count)
  client.channel.publish('x', 'k', '', { headers: { 'x-delay': 1000 } })
  server.runTurns()
  expect(client.channel.closing?.replyCode).toBe(refusesNew ? 403 : undefined)
})

test('a STOMP client can set the header', () => {
  const { server, connect } = startStomp()
  const amqp = new Client(new AmqpTestClient(amqpOf(server.broker), () => server.runTurns()).open().channel()).usual()
  const headers = { destination: '/exchange/later/k', 'x-delay': '1000' }
  const client = connect().call('SEND', headers, 'job')
  expect(amqp.take('q')).toEqual([])
  server.advance(1200)
  expect(amqp.take('q')).toEqual(['job'])
  expect(client.refusal('SEND', { ...headers, 'x-delay': 'soon', receipt: 'r' })).toContain('x-delay')
})

test.for([
  ['disk', 'ack'],
  ['memory', 'nack'],
] as const)('with payloads in the %s, a message beyond an eighth of the memory gets: %s', ([place, answer]) => {
  const { partsOf, on } = start()
  if (place === 'memory') partsOf().durabilityPolicy.durability = 'memory'
  const client = on('a').usual()
  partsOf().memory.setLimit(800_000)
  expect([1, 2, 3].map(() => client.send('x'.repeat(40_000), 60_000))).toEqual(['ack', 'ack', answer])
})
