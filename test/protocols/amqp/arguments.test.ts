// Checks each entry of the table "Arguments, headers and properties" of the reference.
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import type { FieldValue } from '../../../src/base/message/amqp/field-table.ts'
import { ConsumerCluster } from './consume/kit.ts'
import { AmqpClosed, type PublishOptions, tableOf } from './support/client.ts'

type Given = Record<string, FieldValue>

const reference = readFileSync(new URL('../../../docs/reference/amqp.md', import.meta.url), 'utf8')
const section = reference.split('\n## ').find((text) => text.startsWith('Arguments, headers and properties'))!
const entries = section.split('\n').flatMap((line) => {
  const [, place = '', names = '', result = ''] = line.split('|').map((cell) => cell.trim())
  return Array.from(names.matchAll(/`(.*?)`/g), ([, name]) => [place, name!, result] as const)
})

class Scene extends ConsumerCluster {
  constructor() {
    super('a')
    this.until(() => this.machine('a').broker.parts.cluster.ready)
  }

  /** What a new consumer gets. */
  read(fields: Parameters<ConsumerCluster['start']>[1] = {}, prefetch = 9): string {
    return this.start(this.channel(prefetch), fields)
  }

  wait(ms: number): this {
    this.run(ms)
    return this
  }

  put(body: string, options: PublishOptions = {}, exchange = '', key = 'q'): this {
    this.publisher.publish(exchange, key, body, options)
    this.publisher.waitForConfirms()
    return this
  }

  exchange(exchange: string, type: string, given: Given = {}): this {
    this.publisher.call(methods.exchangeDeclare, { exchange, type, arguments: tableOf(given) })
    return this
  }

  /** Binds `q` to a new exchange `x`. */
  bound(type: string, routingKey = '', ofBinding: Given = {}, ofExchange: Given = {}): this {
    const fields = { queue: 'q', exchange: 'x', routingKey, arguments: tableOf(ofBinding) }
    this.declare().exchange('x', type, ofExchange).publisher.call(methods.queueBind, fields)
    return this
  }

  get warnings(): string[] {
    return this.machine('a').log.flatMap(({ message }) => /^the argument (\S+) has no effect/.exec(message)?.[1] ?? [])
  }
}

function outcomeOf(act: () => unknown): string {
  try {
    return String(act())
  } catch (error) {
    if (error instanceof AmqpClosed) return error.message
    throw error
  }
}

const stream = { 'x-queue-type': 'stream' }
const first = { arguments: tableOf({ 'x-stream-offset': 'first' }) }
const toQ = { 'x-max-length': 0, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'q' }
const urgent = { properties: { priority: 1 } }
const twoKeys = (scene: Scene): string => scene.put('a', {}, 'x', 'k.1').put('b', {}, 'x', 'other').read()
const delayed = (scene: Scene, type: string): Scene =>
  scene.bound('x-delayed-message', 'k.*', {}, { 'x-delayed-type': type })
const twoHeaders = (scene: Scene): string =>
  scene
    .put('a', { headers: { h: 1 } }, 'x')
    .put('b', { headers: { h: 1, i: 2 } }, 'x')
    .read()
const large = 'x'.repeat(600)

/** For each entry that works: a use, and an outcome that it would not have without the entry. */
const effects: Record<string, readonly [use: (scene: Scene) => unknown, outcome: RegExp]> = {
  'x-queue-type': [(s) => s.declare('q', stream).fill('a').read(first) + s.read(first), /^aa$/],
  'x-message-ttl': [(s) => s.declare('q', { 'x-message-ttl': 500 }).fill('a').wait(1000).fill('b').read(), /^b$/],
  'x-expires': [(s) => s.declare('q', { 'x-expires': 500 }).wait(3000).counts(), /^404/],
  'x-dead-letter-exchange': [
    (s) => s.bound('fanout').declare('p', { 'x-max-length': 0, 'x-dead-letter-exchange': 'x' }).fill('a', 'p').read(),
    /^a$/,
  ],
  'x-dead-letter-routing-key': [(s) => s.declare().declare('p', toQ).fill('a', 'p').read(), /^a$/],
  'x-max-length': [(s) => s.declare('q', { 'x-max-length': 2 }).fill('abc').read(), /^bc$/],
  'x-max-length-bytes': [(s) => s.declare('q', { 'x-max-length-bytes': 1000 }).fill([large, large]).counts()[0], /^1$/],
  'x-overflow': [
    (s) => s.declare('q', { 'x-max-length': 1, 'x-overflow': 'reject-publish' }).put('a').put('b').read(),
    /^a$/,
  ],
  'x-max-priority': [(s) => s.declare('q', { 'x-max-priority': 1 }).put('a').put('b', urgent).read(), /^ba$/],
  'x-single-active-consumer': [
    (s) => `${s.declare('q', { 'x-single-active-consumer': true }).fill('ab').read({}, 1)},${s.read()}`,
    /^a,$/,
  ],
  'x-delivery-limit': [
    (s) => {
      const channel = s.declare('q', { 'x-queue-type': 'quorum', 'x-delivery-limit': 0 }).fill('ab').channel(1)
      s.start(channel)
      channel.send(methods.basicReject, { deliveryTag: 1, requeue: true })
      return s.take(channel)
    },
    /^b$/,
  ],
  'x-max-age': [
    (s) =>
      s
        .declare('q', { ...stream, 'x-max-age': '2s' })
        .fill('a')
        .wait(20_000)
        .fill('b')
        .read(first),
    /^b$/,
  ],
  direct: [(s) => twoKeys(s.bound('direct', 'k.1')), /^a$/],
  fanout: [(s) => twoKeys(s.bound('fanout', 'k.1')), /^ab$/],
  topic: [(s) => twoKeys(s.bound('topic', 'k.*')), /^a$/],
  headers: [(s) => twoHeaders(s.bound('headers', '', { h: 1, i: 2 })), /^b$/],
  'alternate-exchange': [
    (s) => s.bound('fanout').exchange('y', 'direct', { 'alternate-exchange': 'x' }).put('a', {}, 'y').read(),
    /^a$/,
  ],
  'x-consistent-hash': [(s) => twoKeys(s.bound('x-consistent-hash', '1')), /^ab$/],
  CC: [
    (s) =>
      s
        .declare()
        .put('a', { headers: { CC: ['q'] } }, '', 'other')
        .read(),
    /^a$/,
  ],
  BCC: [
    (s) =>
      s
        .declare()
        .put('a', { headers: { BCC: ['q'] } }, '', 'other')
        .read(),
    /^a$/,
  ],
  'x-match': [(s) => twoHeaders(s.bound('headers', '', { h: 1, i: 2, 'x-match': 'any' })), /^ab$/],
  exclusive: [(s) => s.declare().read({ exclusive: true }) + s.read(), /^403/],
  'no-ack': [(s) => s.declare().fill('ab').read({ noAck: true }, 1), /^ab$/],
  'prefetch-count': [(s) => s.declare().fill('abc').read({}, 2), /^ab$/],
  'x-stream-offset': [
    (s) =>
      s
        .declare('q', stream)
        .fill('abc')
        .read({ arguments: tableOf({ 'x-stream-offset': 1 }) }),
    /^bc$/,
  ],
  'x-delayed-message': [(s) => twoKeys(delayed(s, 'fanout')), /^ab$/],
  'x-delayed-type': [(s) => twoKeys(delayed(s, 'topic')), /^a$/],
  'x-delay': [
    (s) =>
      delayed(s, 'fanout')
        .put('a', { headers: { 'x-delay': 500 } }, 'x')
        .put('b', {}, 'x')
        .wait(1000)
        .read(),
    /^ba$/,
  ],
  mandatory: [(s) => s.put('a', { mandatory: true }).publisher.returns.length, /^1$/],
  delivery_mode: [
    (s) => {
      const device = s.client('a', 'device')
      s.subscribe(device, '$amqp/amq.direct/t')
      const channel = s.channel()
      for (const deliveryMode of [1, 2]) channel.publish('amq.direct', 't', 'a', { properties: { deliveryMode } })
      s.run(100)
      return device.received.map(({ qos }) => qos)
    },
    /^0,1$/,
  ],
  expiration: [
    (s) =>
      s
        .declare()
        .put('a', { properties: { expiration: '500' } })
        .put('b')
        .wait(1000)
        .read(),
    /^b$/,
  ],
  priority: [
    (s) =>
      s
        .declare('q', { 'x-queue-type': 'quorum' })
        .put('a')
        .put('b', { properties: { priority: 5 } })
        .read(),
    /^ba$/,
  ],
  reply_to: [
    (s) => {
      s.declare().start(s.publisher, { queue: 'amq.rabbitmq.reply-to', noAck: true })
      const request = s.put('a', { properties: { replyTo: 'amq.rabbitmq.reply-to' } }).publisher.get('q')!
      return s.put('b', {}, '', String(request.properties.replyTo)).take(s.publisher)
    },
    /^b$/,
  ],
  user_id: [
    (s) =>
      s
        .declare()
        .put('a', { properties: { userId: 'other' } })
        .counts(),
    /^406 .*user_id/,
  ],
}

const values: Given = { 'x-dead-letter-strategy': 'at-least-once' }

/** Sends one message along a path that has the entry. @returns what the consumer gets */
function use(scene: Scene, place: string, name: string): string {
  const given = (wanted: string): Given => (place === wanted ? { [name]: values[name] ?? 3 } : {})
  const isStream = place === 'Consumer' && name.startsWith('x-stream')
  scene.declare('q', isStream ? stream : given('Queue'))
  scene.exchange(
    'x',
    place === 'Exchange type' ? name : name.startsWith('hash-') ? 'x-consistent-hash' : 'fanout',
    given('Exchange'),
  )
  scene.publisher.call(methods.queueBind, { queue: 'q', exchange: 'x' })
  scene.publisher.call(methods.basicQos, { prefetchCount: 1, prefetchSize: name === 'prefetch_size' ? 1 : 0 })
  scene.start(scene.publisher, { noLocal: name === 'no-local', arguments: tableOf(given('Consumer')) })
  scene.put('a', { immediate: name === 'immediate', headers: given('Message') }, 'x').counts()
  return scene.take(scene.publisher)
}

test('the table lists all that works', () => {
  const working = entries.flatMap(([, name, result]) => (result === 'Works' ? [name] : []))
  expect(working.toSorted()).toEqual(Object.keys(effects).toSorted())
})

test.each(entries)('%s %s: %s', (place, name, result) => {
  const scene = new Scene()
  const expected = {
    Works: effects[name]?.[1],
    Refused: new RegExp(`^(406|540) .*\\b${name}\\b`),
    Warning: /^a$/,
    'No effect': /^a$/,
  }[result]
  const outcome = outcomeOf(() => (result === 'Works' ? effects[name]![0](scene) : use(scene, place, name)))
  expect(outcome).toMatch(expected!)
  expect(scene.warnings).toEqual(result === 'Warning' ? [name] : [])
})

test('values that ask for what the broker does get no warning, and a repeated argument gets one', () => {
  const scene = new Scene().declare('q', { 'x-queue-leader-locator': 'client-local', 'x-initial-cluster-size': 1 })
  scene.read({ arguments: tableOf({ 'x-priority': 0 }) })
  scene.read(first)
  scene.read(first)
  expect(scene.warnings).toEqual(['x-stream-offset'])
})

test.each<Given>([{ CC: [] }, { CC: 'ann@example.com' }, { note: 'CC' }])(
  'the headers %j name no routing key',
  (headers) => {
    expect(new Scene().declare().put('a', { headers }).read()).toBe('a')
  },
)
