import { describe, expect, test } from 'vitest'
import { readAclFile } from '../../src/clients/access/rules/acl-file.ts'
import { compileRules } from '../../src/clients/access/rules/rules.ts'
import { shownFilter } from '../../src/admin/sessions/sessions.ts'
import { explainDelivery } from '../../src/admin/messages/why.ts'
import { finish } from '../../src/base/util/steps.ts'
import { queueDefaults } from '../../src/destinations/definition.ts'
import { DestinationCluster, earliest, persistent, queue, stream } from './destination-cluster.ts'
import { DestinationBroker, numbers } from './kit.ts'

const worker = '$share/$queue:q/t/#'
const member = '$share/$stream:s:g/t/#'
const reader = '$share/$stream:s/t/#'

const start = () => new DestinationCluster('ab').configure(queue, { node: 'a' }).configure(stream, { node: 'a' })
const warnings = ({ broker }: Pick<DestinationBroker, 'broker'>) =>
  broker.parts.events.read({ type: 'warning', limit: 10 }).events

describe.each([4, 5] as const)('protocol level %i', (version) => {
  test.each([
    [worker, queue, 't/q'],
    [member, stream, 't/s'],
    [reader, stream, 't/s'],
  ])('%s gets each message once, under a topic that matches, on any node', (filter, address, substitute) => {
    const cluster = start()
    const options = { id: 'c', version, ...persistent }
    const first = cluster.consume('b', filter, options)
    cluster.send('a', ['matched'])
    cluster.send('b', ['direct'], undefined, address)
    expect(first.received.map(({ topic, text }) => [topic, text])).toEqual([
      ['t/a', 'matched'],
      [substitute, 'direct'],
    ])
    first.disconnect()
    cluster.run(500)
    cluster.send('b', ['offline'])
    cluster.powerCycle('b')
    const second = cluster.client('a', 'c', options)
    cluster.run(3000)
    cluster.send('b', ['moved'])
    second.unsubscribe(filter)
    cluster.run(500)
    cluster.send('b', ['unsubscribed'])
    expect(second.texts).toEqual(['offline', 'moved'])
    // As an ordinary shared subscription, it would have a second copy of each message.
    const match = cluster.machine('a').broker.tree.match(cluster.machine('a').broker.parts.topics.named('t/a'))
    expect(match.groups).toEqual([])
  })
})

test('both forms share a queue, and a consumer group', () => {
  const cluster = start()
  const pairs = [
    [worker, queue],
    [member, `$share/g/${stream}`],
  ].map((filters) => filters.map((filter) => cluster.consume('a', filter)))
  for (const text of numbers(0, 9)) cluster.send('a', [text], undefined, `t/${text}`)
  for (const pair of pairs) expect(pair.flatMap(({ texts }) => texts).sort()).toEqual(numbers(0, 9))
})

test.each([
  ['$share/$queue:q/#', 1],
  ['$share/$queue:q/+/#', 1],
  ['$share/$queue:q/t/+', 0x8f, '$queue/q has the filter t/#, which the filter in the subscription must cover'],
  ['$share/$queue:q/$queue/q', 0x8f, 'must cover'],
  ['$share/$queue:/t/#', 0x8f, 'the form is'],
  ['$share/$queue:q:g/t/#', 0x8f, 'the form is'],
  ['$share/$queue:q@north/t/#', 0x8f, 'the form is'],
  ['$share/$stream:s:/t/#', 0x8f, 'the form is'],
  ['$share/$queue:q/$tenant/north/#', 0x87, 'are reserved for the broker'],
  ['$share/$queue:new/u/#', 1],
  ['$share/$queues/t/#', 1],
])('%s is answered with %i', (filter, code, reason?: string) => {
  const { suback } = DestinationBroker.queue().consumer('c', { filter })
  expect(suback.granted).toEqual([code])
  if (reason !== undefined) expect(suback.properties?.reasonString).toContain(reason)
})

test('a filter that is too long with the name in place of its wildcard is refused', () => {
  const filter = `$share/$queue:${'q'.repeat(128)}/${'t'.repeat(65_000)}/+/+/+/+/+`
  expect(DestinationBroker.queue().consumer('c', { filter }).suback.granted).toEqual([0x8f])
})

test('another node refuses a filter that does not cover', () => {
  const cluster = start()
  const codes = ([4, 5] as const).map((version) => cluster.consume('b', '$share/$stream:s:g/t/a', { version }).granted)
  expect(codes).toEqual([0x80, 0x8f])
})

test('a queue without a filter accepts any, and QoS 2', () => {
  const broker = DestinationBroker.queue({ filter: undefined })
  const consumer = broker.consumer('c', { filter: '$share/$queue:q/a/+/#', qos: 2 })
  broker.publish('m', queue)
  expect([consumer.take(), consumer.open]).toMatchObject([['m'], [{ topic: 'a/q/q', qos: 2 }]])
})

test('after a change of the filter, a job that a consumer would discard is not sent to it, and is not lost', () => {
  const broker = DestinationBroker.queue()
  const consumer = broker.consumer('c', { filter: worker })
  broker.broker.destinations.declare(queue, { ...queueDefaults, filter: '#' }, 'api')
  broker.publish('other', 'u/a')
  expect(consumer.drain()).toEqual([])
  expect(warnings(broker)).toMatchObject([{ client: 'c', topic: 't/#' }])
  const wider = broker.consumer('d', { filter: '$share/$queue:q/+/#' })
  broker.advance(3000)
  expect(wider.drain()).toEqual(['other'])
})

test.each([
  [`${queue}/t/#`, 0],
  [queue, 0],
  ['$share/$queue:q/+/#', 0],
  ['$queue/new/u', 0],
  [`${queue}/t/a`, 1],
])('%s gives %i warnings', (filter, count) => {
  const broker = DestinationBroker.queue()
  expect(broker.consumer('c', { filter }).suback.granted).toEqual([1])
  const reason = '$queue/q has the filter t/#, and the one in the subscription has no effect'
  expect(warnings(broker).map((event) => event.reason)).toEqual(Array(count).fill(reason))
  expect(broker.log.filter(({ fields }) => fields['reason'] === reason)).toHaveLength(count)
})

test.each([
  ['$queue/my:jobs/job/#', 0x8f],
  ['$queue/größe', 0x8f],
  ['$share/g/$stream/a:b/x/#', 0x8f],
  ['$queue/jobs@north', 0x8f],
  ['$queue/+', 1],
  ['$stream/+/x', 1],
  ['$queues/a:b', 1],
])('a subscription to %s gets the code %i', (filter, code) => {
  expect(DestinationBroker.queue().consumer('c', { filter }).suback.granted).toEqual([code])
})

test.each([
  ['$queue/my:jobs', true],
  ['$stream/größe', true],
  ['$queue/jobs@north', true],
  [queue, false],
])('a message for %s is refused although a client watches all such topics: %s', (name, isRefused) => {
  const server = DestinationBroker.queue()
  for (const filter of ['$queue/+', '$stream/#']) server.consumer(filter, { filter })
  const { admission, parts } = server.broker
  const refusal = admission.missingDestination({ kind: 'plain', topic: parts.topics.named(name) })
  expect(refusal?.reason).toBe(isRefused ? 0x90 : undefined)
})

test('"#" alone gives a warning for users of Node-RED', () => {
  const broker = DestinationBroker.queue()
  broker.consumer('c', { filter: '$share/$queue:q/#' })
  expect(warnings(broker).map(({ reason }) => reason)).toEqual([expect.stringContaining('+/#')])
})

test.each([
  [
    'rules',
    () => {
      const topics = ['t/#', '$queue/#', stream]
      return compileRules([
        { effect: 'allow', who: { everybody: true }, actions: ['subscribe', 'shared', 'receive'], topics },
      ])
    },
  ],
  [
    'an acl_file',
    () =>
      readAclFile(
        'acl',
        ['t/#', '$queue/#', stream, `$share/g/${stream}`].map((topic) => `topic read ${topic}\n`).join(''),
        [],
      )!,
  ],
])('with %s, reading needs the address, and creating also the filter', (_, policy) => {
  const cluster = start()
  for (const { broker } of cluster.machines.values())
    broker.replacePermissions({ policies: [policy()], named: (user) => ({ user }) })
  const expected = {
    [worker]: 1,
    [member]: 1,
    [reader]: 1,
    '$share/$queue:q/#': 1,
    '$share/$stream:other:g/t/#': 0x87,
    '$share/$queue:new/secret/#': 0x8f,
    '$share/$queue:new/t/#': 1,
  }
  expect(Object.keys(expected).map((filter) => cluster.consume('b', filter, earliest).granted)).toEqual(
    Object.values(expected),
  )
})

test('a hook that denies the filter only prevents the creation', () => {
  const broker = DestinationBroker.queue(
    {},
    {
      hooks: {
        authorizeSubscribe: (_, { filter }) => filter !== '#' && filter !== '$queue/denied',
      },
    },
  )
  const filters = ['q/#', 'new/#', 'denied/u', 'new/u'].map((rest) => `$share/$queue:${rest}`)
  expect(filters.map((filter) => broker.consumer(filter, { filter }).suback.granted[0])).toEqual([1, 0x8f, 0x87, 1])
})

test('why and the list of subscriptions know the form', () => {
  const broker = DestinationBroker.queue()
  broker.consumer('c', { filter: worker })
  broker.broker.destinations.declare(queue, { ...queueDefaults, filter: '#' }, 'api')
  const resultFor = (topic: string) =>
    finish(explainDelivery(broker.broker, 'c', undefined, { topic, qos: 1, retain: false, size: 1 })).checks.find(
      ({ check }) => check === 'subscriptions',
    )?.result
  expect(['t/a', queue, 'u'].map(resultFor)).toEqual(['waits', 'waits', 'no'])
  expect(shownFilter('$share/$queue:q/$tenant/north/t/#')).toBe(worker)
})
