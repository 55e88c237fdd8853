import { expect, test } from 'vitest'
import { LossAlarms } from '../../../src/admin/alarms/losses.ts'
import type { WatchedNode } from '../../../src/admin/alarms/alarms.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { queueDefaults } from '../../../src/destinations/definition.ts'
import type { FieldValue } from '../../../src/base/message/amqp/field-table.ts'
import { SeededRandom } from '../../support/random.ts'
import { caseCount } from '../../support/size.ts'
import { Topology } from './support/bindings.ts'
import { startAmqp, tableOf, type TestChannel } from './support/client.ts'

function start(options?: Parameters<typeof startAmqp>[0]) {
  const { server, connect } = startAmqp(options)
  const client = connect()
  return { server, connect, client, broker: server.broker, amqp: new Topology(client.channel()) }
}

const x = { exchange: 'x', type: 'direct', durable: true }
const declare = (fields: object) => (channel: TestChannel) => channel.call(methods.exchangeDeclare, { ...x, ...fields })
const remove = (fields: object) => (channel: TestChannel) => channel.call(methods.exchangeDelete, fields)
const bind = (fields: object) => (channel: TestChannel) =>
  channel.call(methods.queueBind, { queue: 'q', exchange: 'x', ...fields })
const unbind = (fields: object) => (channel: TestChannel) =>
  channel.call(methods.queueUnbind, { queue: 'q', exchange: 'x', ...fields })
const link = (source: string, destination: string) => (channel: TestChannel) =>
  channel.call(methods.exchangeBind, { source, destination })

test.for<[string, (channel: TestChannel) => unknown, RegExp | undefined]>([
  ['the same declaration', declare({ arguments: tableOf({ unknown: 1 }) }), undefined],
  [
    'another type',
    declare({ type: 'fanout' }),
    /^406 .*'type' for exchange 'x' .*received 'fanout' but current is 'direct'/,
  ],
  ['another durability', declare({ durable: false }), /^406 .*'durable'/],
  ['another auto-delete', declare({ autoDelete: true }), /^406 .*'auto_delete'/],
  ['another internal', declare({ internal: true }), /^406 .*'internal'/],
  ['another alternate', declare({ arguments: tableOf({ 'alternate-exchange': 'a' }) }), /^406 .*current is none/],
  [
    'a number as alternate',
    declare({ exchange: 'y', arguments: tableOf({ 'alternate-exchange': 1 }) }),
    /^406 .*invalid/,
  ],
  ['an unknown type', declare({ exchange: 'y', type: 'x-random' }), /^406 .*'x-random'/],
  ['a predeclared exchange', declare({ exchange: 'amq.topic', type: 'topic' }), undefined],
  ['a reserved name', declare({ exchange: 'amq.new' }), /^403 .*reserved prefix/],
  ['the default exchange', declare({ exchange: '' }), /^403/],
  ['passive with other flags', declare({ passive: true, type: '' }), undefined],
  ['passive and missing', declare({ passive: true, exchange: 'y' }), /^404 NOT_FOUND - no exchange 'y' in vhost '\/'/],
  ['deleting a missing exchange', remove({ exchange: 'y' }), undefined],
  ['deleting a predeclared exchange', remove({ exchange: 'amq.direct' }), /^403/],
  ['deleting a bound exchange if unused', remove({ exchange: 'x', ifUnused: true }), /^406 .*in use/],
  ['binding a missing queue', bind({ queue: 'r' }), /^404 .*no queue 'r'/],
  ['binding to a missing exchange', bind({ exchange: 'y' }), /^404 .*no exchange 'y'/],
  ['binding to the default exchange', bind({ exchange: '' }), /^403/],
  ['binding the exclusive queue of another connection', bind({ queue: 'theirs' }), /^405/],
  ['a wrong x-match', bind({ exchange: 'amq.match', arguments: tableOf({ 'x-match': 'some' }) }), /^406 .*x-match/],
  ['large arguments', bind({ arguments: tableOf({ a: 'a'.repeat(5000) }) }), /^406 .*must not exceed/],
  ['a key for the topic of a queue', bind({ exchange: 'amq.topic', routingKey: '$queue.#' }), /^403/],
  ['a key for a shared subscription', bind({ exchange: 'amq.topic', routingKey: '$share' }), /^403/],
  ['a key for the topics of tenants', bind({ exchange: 'amq.topic', routingKey: '$tenant.#' }), /^403/],
  ['unbinding a missing queue', unbind({ queue: 'r' }), undefined],
  ['unbinding from a missing exchange', unbind({ exchange: 'y' }), undefined],
  ['a link from a missing exchange', link('y', 'x'), /^404/],
  ['a link to a missing exchange', link('x', 'y'), /^404/],
  ['a link to the default exchange', link('x', ''), /^403/],
])('the answer to %s', ([, action, refusal]) => {
  const { amqp, connect } = start()
  connect().channel().call(methods.queueDeclare, { queue: 'theirs', exclusive: true })
  amqp.exchange('x').queue('q').bind('q', 'x', 'k')
  if (refusal) expect(() => action(amqp.channel)).toThrow(refusal)
  else expect(() => action(amqp.channel)).not.toThrow()
})

test('an empty queue and key mean the queue that was declared last', () => {
  const { amqp } = start()
  amqp.exchange('x').queue('q').bind('', 'x')
  expect([amqp.publish('x', 'q'), amqp.publish('x', '')]).toEqual(['ack', 'return'])
})

const many = (word: string, count: number): string => Array<string>(count).fill(word).join('.')

test.for<[type: string, bound: string, taken: string[], left: string[]]>([
  ['direct', '#', ['#'], ['a', '+', '']],
  ['direct', 'a/b', ['a/b'], ['a.b', 'a~2Fb']],
  ['direct', '', [''], ['.', '~']],
  ['topic', '*', ['a', 'a/b', '+'], ['', 'a.b']],
  ['topic', '+.#x', ['+.#x'], ['a.#x']],
  ['topic', '#.*', ['.', 'a'], ['']],
  ['topic', many('*', 96), [many('a', 96)], [many('a', 95), many('a', 97)]],
  ['topic', many('a', 120), [many('a', 120)], [many('a', 121)]],
  ['topic', `${many('#.a', 60)}.b`, [`${many('a', 120)}.b`], [many('a', 127)]],
])('a %s exchange with special words in its binding, row %#', ([type, bound, taken, left]) => {
  const { amqp } = start()
  amqp.exchange('x@y', type).queue('q').bind('q', 'x@y', bound)
  const answers = [...taken, ...left].map((key) => amqp.publish('x@y', key))
  expect(answers).toEqual([...taken.map(() => 'ack'), ...left.map(() => 'return')])
  expect(amqp.take('q')).toEqual(taken)
})

type Fields = Record<string, FieldValue>

test.for<[Fields, Fields, boolean]>([
  [{}, {}, true],
  [{ 'x-match': 'any' }, { a: 1 }, false],
  [{ a: 1, b: 2 }, { a: 1 }, false],
  [{ 'x-match': 'any', a: 1, b: 2 }, { a: 1 }, true],
  [{ a: 1 }, { a: '1' }, false],
  [{ a: null }, { a: 'any value' }, true],
  [{ a: null }, {}, false],
  [{ a: [1, 'b'] }, { a: [1, 'b'] }, true],
  [{ a: [1, 'b'] }, { a: [1, 'c'] }, false],
  [{ 'x-a': 1 }, {}, true],
  [{ 'x-match': 'all-with-x', 'x-a': 1 }, {}, false],
  [{ 'x-match': 'any-with-x', 'x-a': 1 }, { 'x-a': 1 }, true],
])('the binding %j takes the headers %j: %s', ([fields, headers, takes]) => {
  const { amqp } = start()
  amqp.queue('q').bind('q', 'amq.headers', 'ignored', fields)
  expect(amqp.publish('amq.headers', 'k', 'k', headers)).toBe(takes ? 'ack' : 'return')
  expect(amqp.take('q')).toHaveLength(Number(takes))
})

interface ModelBinding {
  readonly source: string
  readonly target: string
  readonly key: string
  readonly header: number
}

function wordsMatch([first, ...pattern]: string[], words: string[]): boolean {
  if (first === undefined) return words.length === 0
  if (first === '#')
    return wordsMatch(pattern, words) || (words.length > 0 && wordsMatch([first, ...pattern], words.slice(1)))
  return words.length > 0 && (first === '*' || first === words[0]) && wordsMatch(pattern, words.slice(1))
}

test.for(Array.from({ length: caseCount(4, 200) }, (_, seed) => seed))('routing equals a model, seed %i', (seed) => {
  const random = new SeededRandom(seed)
  const { amqp, broker, server } = start()
  const types = new Map(Object.entries({ d: 'direct', f: 'fanout', t: 'topic', u: 'topic', h: 'headers' }))
  const exchanges = [...types.keys()]
  const queues = ['q1', 'q2', 'q3']
  const keyOf = (words: string[]): string => Array.from({ length: random.below(4) }, () => random.pick(words)).join('.')
  const wordsOf = (key: string): string[] => (key === '' ? [] : key.split('.'))
  let bindings: ModelBinding[] = []
  const change = ({ source, target, key, header }: ModelBinding, isBound: boolean): void => {
    const fields = { exchange: source, queue: target, source, destination: target, routingKey: key }
    const all = { ...fields, arguments: tableOf({ n: header }) }
    if (types.has(target)) amqp.channel.call(isBound ? methods.exchangeBind : methods.exchangeUnbind, all)
    else if (isBound) amqp.channel.call(methods.queueBind, all)
    else amqp.channel.call(methods.queueUnbind, all)
  }
  for (const [name, type] of types) amqp.exchange(name, type)
  for (const queue of queues) amqp.queue(queue)
  for (let step = 0; step < 120; step++) {
    const [action, source, header] = [random.below(20), random.pick(exchanges), random.below(2)]
    if (action < 7) {
      const target = random.pick(random.once(2) ? queues : exchanges)
      bindings.push({ source, target, key: keyOf(['a', 'b', '*', '#']), header })
      change(bindings.at(-1)!, true)
    } else if (action < 9 && bindings.length > 0) {
      const gone = random.pick(bindings)
      bindings = bindings.filter((one) => JSON.stringify(one) !== JSON.stringify(gone))
      change(gone, false)
    } else if (action === 9) {
      bindings = bindings.filter((one) => one.source !== source && one.target !== source)
      amqp.channel.call(methods.exchangeDelete, { exchange: source })
      amqp.exchange(source, types.get(source))
    } else {
      const key = keyOf(['a', 'b'])
      const takes = (one: ModelBinding): boolean =>
        ({
          direct: one.key === key,
          topic: wordsMatch(wordsOf(one.key), wordsOf(key)),
          headers: one.header === header,
        })[types.get(one.source)!] ?? true
      const reached = new Set([source])
      for (const name of reached)
        for (const one of bindings) if (one.source === name && takes(one)) reached.add(one.target)
      const wanted = queues.map((queue) => (reached.has(queue) ? [key] : []))
      expect(amqp.publish(source, key, key, { n: header })).toBe(wanted.flat().length > 0 ? 'ack' : 'return')
      expect(queues.map((queue) => amqp.take(queue))).toEqual(wanted)
    }
  }
  for (const exchange of exchanges) amqp.channel.call(methods.exchangeDelete, { exchange })
  amqp.channel.client.close()
  server.advance(200)
  expect([broker.tree.size, broker.destinations.bindings.index.size]).toEqual([queues.length, 0])
  expect(broker.sessions.sessionMemory.total.used).toBe(0)
})

test('messages of devices pass the tests of amq.topic and of the exchanges behind it', () => {
  const { amqp, server } = start()
  amqp.queue('errors').bind('errors', 'amq.topic', '#.error')
  amqp.queue('red').link('amq.topic', 'amq.match', 'lamps.#').bind('red', 'amq.match', '', { color: 'red' })
  const red = { properties: { userProperties: { color: 'red' } } }
  server.client('lamp').publish('lamps/1/error', '1').publish('lamps/1', '2', red).publish('doors/1', '3', red)
  expect([amqp.take('errors'), amqp.take('red')]).toEqual([['1'], ['2']])
})

test('a queue with a test still takes what is published to its name, and an MQTT subscriber is a recipient', () => {
  const { amqp, server } = start()
  amqp.queue('q').bind('q', 'amq.topic', '#.error')
  expect([amqp.publish('', 'q'), amqp.publish('amq.topic', 'a')]).toEqual(['ack', 'return'])
  server.client('panel').subscribe('a')
  expect(amqp.publish('amq.topic', 'a')).toBe('ack')
  expect(amqp.take('q')).toEqual(['q'])
})

test.for<[string, (amqp: Topology) => unknown]>([
  ['an unbind', (amqp) => amqp.bind('q', 'x').unbind('q', 'x')],
  ['the deletion of the queue', (amqp) => amqp.bind('q', 'x').channel.call(methods.queueDelete, { queue: 'q' })],
  [
    'the deletion of the next exchange',
    (amqp) => amqp.link('x', 'y').channel.call(methods.exchangeDelete, { exchange: 'y' }),
  ],
  [
    'the end of a link',
    (amqp) => amqp.link('x', 'y').channel.call(methods.exchangeUnbind, { source: 'x', destination: 'y' }),
  ],
])('an auto-delete exchange ends with its last binding: %s', ([, bindAndEnd]) => {
  const { amqp } = start()
  amqp.exchange('x', 'direct', true).exchange('y').queue('q').unbind('q', 'x', 'never bound')
  expect(amqp.hasExchange('x')).toBe(true)
  bindAndEnd(amqp)
  expect(amqp.hasExchange('x')).toBe(false)
})

test('an auto-delete exchange stays until the last exclusive queue has ended with its connection', () => {
  const { amqp, connect } = start()
  amqp.exchange('x', 'fanout', true)
  const clients = ['a', 'b'].map((queue) => {
    const channel = connect().channel()
    channel.call(methods.queueDeclare, { queue, exclusive: true })
    channel.call(methods.queueBind, { queue, exchange: 'x' })
    return channel.client
  })
  expect(clients.map((client) => (client.close(), amqp.hasExchange('x')))).toEqual([true, false])
})

test('a full queue refuses what its bindings take from an exchange, and drops the messages of amq.topic with a nack', () => {
  const { amqp, broker } = start()
  const alarms = new LossAlarms({} as WatchedNode, broker.parts)
  amqp.exchange('x', 'topic').queue('full', { 'x-max-length': 1, 'x-overflow': 'reject-publish' }).queue('other')
  amqp.bind('full', 'x', '#.a').bind('full', 'amq.topic', 'a').bind('other', 'x', 'b')
  const answers = ['x a', 'x a', 'x b', 'amq.topic a'].map((route) =>
    amqp.publish(...(route.split(' ') as [string, string])),
  )
  expect(answers).toEqual(['ack', 'nack', 'ack', 'nack'])
  expect(broker.destinations.hosted.get('$queue/full')!.destination.losses).toMatchObject({ 'queue-full': 1 })
  expect([...alarms.problems(0)]).toMatchObject([{ alarm: 'dropped', names: { source: '$queue/full' } }])
  expect(amqp.take('full')).toEqual(['a'])
  expect(amqp.publish('x', 'a')).toBe('ack')
})

test('a queue of the operator keeps its filter and its limit when it is bound, unless it has partitions', () => {
  const destinations = new Map([
    ['$queue/q', { ...queueDefaults, filter: 'own', maxMessages: 3 }],
    ['$queue/parts', { ...queueDefaults, partitions: 2 }],
  ])
  const { amqp, server, broker } = start({ destinations })
  broker.restore({ sessions: [], retained: [] })
  server.advance(100)
  amqp
    .exchange('x')
    .bind('q', 'x')
    .bind('q', 'amq.topic', '#.b')
    .bind('q', 'amq.topic', 'own')
    .unbind('q', 'amq.topic', 'own')
  const keys = ['own', 'a', 'a.b', 'b', 'c.b', 'own']
  expect(keys.map((key) => amqp.publish('amq.topic', key))).toEqual(['ack', 'return', 'ack', 'ack', 'nack', 'nack'])
  expect(amqp.publish('x', '')).toBe('nack')
  expect(amqp.take('q')).toEqual(['own', 'a.b', 'b'])
  expect(() => amqp.bind('parts', 'x')).toThrow(/^406 .*has partitions/)
})

test.for<[string, object, (amqp: Topology, at: number) => unknown, RegExp]>([
  [
    'bindings of a queue',
    { subscriptionsPerSession: 5 },
    (amqp, at) => amqp.bind('q', 'x', `${at}`),
    /subscriptionsPerSession/,
  ],
  ['bindings', { sessionBytes: 50_000 }, (amqp, at) => amqp.bind('q', 'x', `${at}`), /limits.sessionBytes/],
  ['exchanges', { sessionBytes: 50_000 }, (amqp, at) => amqp.exchange(`${at}`), /limits.sessionBytes for exchanges/],
  ['links', { sessionBytes: 50_000 }, (amqp, at) => amqp.link('x', 'x', `${at}`), /limits.sessionBytes for exchanges/],
])('%s are limited, and a repetition needs no space', ([, limits, add, refusal]) => {
  const { amqp, client } = start({ limits })
  amqp.exchange('x').queue('q')
  expect(() => Array.from({ length: 100 }, (_, at) => add(amqp, at))).toThrow(refusal)
  expect(() => add(new Topology(client.channel()), 0)).not.toThrow()
})
