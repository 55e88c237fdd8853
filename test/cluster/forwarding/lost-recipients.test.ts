import { describe, expect, test } from 'vitest'
import { lostRecipientMs } from '../../../src/coordination/port/cluster-port.ts'
import { lostSessionMs } from '../../../src/cluster/forwarding/lost-subscribers.ts'
import { encodeArguments, type ExchangeBinding } from '../../../src/destinations/bindings/binding.ts'
import { type Definition, queueDefaults, streamDefaults } from '../../../src/destinations/definition.ts'
import { DestinationCluster, earliest, persistent } from '../../destinations/destination-cluster.ts'
import { everyNth } from '../../support/selection.ts'

// Node b loses a recipient with its data, while node c confirms messages for it.

const texts = ['1', '2', '3']
const binding: ExchangeBinding = {
  exchange: 'amq.topic',
  type: 'topic',
  declaredMs: 1,
  routingKey: 't.*',
  arguments: encodeArguments(new Map()),
  owner: '',
}

interface Recipient {
  /** As its dead letters have it. */
  readonly name: string
  readonly topic: string
  readonly create: (cluster: DestinationCluster, node: string) => void
  readonly read: (cluster: DestinationCluster) => string[]
}

function declare(
  cluster: DestinationCluster,
  node: string,
  address: string,
  definition: Definition,
  bound?: ExchangeBinding,
) {
  const { process, broker } = cluster.machine(node)
  process.enter(() => {
    const hosted = broker.destinations.declare(address, definition, 'api')
    if (bound) hosted.bindings.add(bound)
  })
  cluster.run(2000)
}

const destination = (address: string, definition: Definition, topic: string, bound?: ExchangeBinding): Recipient => ({
  name: address,
  topic,
  create: (cluster, node) => declare(cluster, node, address, definition, bound),
  read: (cluster) => cluster.consume('a', address, earliest).texts,
})

const subscriber = (filter: string): Recipient => ({
  name: filter,
  topic: 't/a',
  create: (cluster, node) => {
    const client = cluster.client(node, 'device', { clean: false, expirySeconds: 10_000 })
    // Kept messages can arrive before SUBACK, so the client does not wait for it.
    client.subscribe(filter, 2)
    client.disconnect()
    cluster.run(2000)
    expect(client.texts).toEqual([])
  },
  read: (cluster) => visit(cluster, 'a', 'device'),
})

function visit(cluster: DestinationCluster, node: string, id: string) {
  const client = cluster.client(node, id, persistent)
  cluster.run(1000)
  client.disconnect()
  return client.texts
}

const recipients: Record<string, Recipient> = {
  'a queue': destination('$queue/q', queueDefaults, '$queue/q'),
  'a queue with a filter': destination('$queue/q', { ...queueDefaults, filter: 't/#' }, 't/a'),
  'a queue with a binding': destination('$queue/q', queueDefaults, 't/a', binding),
  'a stream': destination('$stream/s', { ...streamDefaults, filter: 't/#' }, 't/a'),
  'a session': subscriber('t/#'),
  'a shared subscription': subscriber('$share/g/t/#'),
}

/** @param create gives b the recipients that it loses */
function lose(
  how: 'empty' | 'backup' | 'evicted' | 'nothing',
  create: (cluster: DestinationCluster) => void,
  topic = 't/a',
) {
  const cluster = new DestinationCluster('abc')
  const restore = how === 'backup' ? cluster.machine('b').backUp() : undefined
  cluster.run(2000)
  create(cluster)
  cluster.crash('b')
  if (restore) restore()
  else if (how !== 'nothing') cluster.machine('b').replaceDisk()
  expect(cluster.send('c', texts, undefined, topic)).toEqual([0, 0, 0])
  if (how === 'evicted') cluster.machine('a').process.enter(() => cluster.node('a').evict('b'))
  cluster.run(1000)
  cluster.restart('b')
  cluster.run(6000)
  return cluster
}

function letters(cluster: DestinationCluster, node = 'c') {
  const { deadLetters } = cluster.machine(node).broker.parts
  return [...deadLetters.numbers()].map((seq) => {
    const { client, message } = deadLetters.letter(seq)!
    return `${client} ${Buffer.from(message.payload()).toString()}`
  })
}

/** Drains c, which ends the wait at once. @returns the dead letters, which have moved */
function giveUp(cluster: DestinationCluster) {
  const result = cluster.drain('c')
  cluster.until(() => result() !== undefined)
  return [...letters(cluster, 'a'), ...letters(cluster, 'b')].sort()
}

const returns = [
  ['empty', 'b'],
  ['backup', 'a'],
  ['empty', 'c'],
] as const

describe.each(Object.keys(recipients).map((kind, index) => [kind, index] as const))('%s', (kind, index) => {
  const { name, topic, create, read } = recipients[kind]!
  const onB = (cluster: DestinationCluster) => create(cluster, 'b')

  test.each(everyNth(returns, 3, index % 3))(
    'gets its messages once when its node returns without it (%s), and it returns on %s',
    (how, node) => {
      const cluster = lose(how, onB, topic)
      if (node === 'a') cluster.powerCycle('c')
      create(cluster, node)
      expect(read(cluster)).toEqual(texts)
      cluster.audit()
      expect(giveUp(cluster)).toEqual([])
    },
  )

  test.each(['empty', 'evicted'] as const)('leaves dead letters if it does not return (%s)', (how) => {
    expect(giveUp(lose(how, onB, topic))).toEqual(texts.map((text) => `${name} ${text}`))
  })
})

test('nothing is kept after an ordinary restart', () => {
  const all = Object.values(recipients).slice(2, 5)
  const cluster = lose('nothing', (cluster) => all.forEach(({ create }) => create(cluster, 'b')))
  expect([...all.map(({ read }) => read(cluster)), giveUp(cluster)]).toEqual([texts, texts, texts, []])
})

test.each(['a queue with a binding', 'a stream', 'a session', 'a shared subscription'])(
  '%s gets its messages when it returns after an eviction',
  (kind) => {
    const { topic, create, read } = recipients[kind]!
    const cluster = lose('evicted', (cluster) => create(cluster, 'b'), topic)
    create(cluster, 'a')
    expect([read(cluster), cluster.node('c').forwarding.evicted]).toEqual([texts, 0])
  },
)

test.each(['a session', 'a shared subscription'])('what an eviction keeps for %s survives a power cut', (kind) => {
  const { create, read } = recipients[kind]!
  const cluster = lose('evicted', (cluster) => create(cluster, 'b'))
  cluster.powerCycle('c')
  create(cluster, 'b')
  expect([read(cluster), giveUp(cluster)]).toEqual([texts, []])
})

test.each(['t/#', '$share/g/t/#'])(
  'a QoS 2 message that an evicted node may have delivered to %s is a dead letter',
  (filter) => {
    const cluster = new DestinationCluster('bc')
    subscriber(filter).create(cluster, 'b')
    const publisher = cluster.client('c', 'publisher')
    cluster.crash('b', 'kill', true)
    publisher.publish('t/a', 'sent', 2)
    cluster.run(15_000)
    publisher.publish('t/a', 'unsent', 2)
    cluster.run(100)
    expect(cluster.node('c').evict('b').messages).toBe(0)
    const device = cluster.persistentSubscriber('c', 'device', filter)
    cluster.run(2000)
    expect([device.texts, letters(cluster)]).toEqual([['unsent'], [`${filter} sent`]])
  },
)

test('the wait ends by itself, and each recipient has its own dead letters', () => {
  const kinds = ['a queue with a filter', 'a session']
  const cluster = lose('empty', (cluster) => kinds.forEach((kind) => recipients[kind]!.create(cluster, 'b')))
  const reported: string[] = []
  cluster.machine('c').broker.parts.deadLetters.onLetter = (_, key) => reported.push(key)
  cluster.time.stall(lostRecipientMs - 15_000)
  cluster.run(2000)
  expect(letters(cluster)).toEqual([])
  cluster.run(13_000)
  expect(letters(cluster)).toEqual(texts.map((text) => `$queue/q ${text}`))
  cluster.time.stall(lostSessionMs - lostRecipientMs)
  cluster.run(13_000)
  expect(letters(cluster).sort()).toEqual(['$queue/q', 't/#'].flatMap((name) => texts.map((text) => `${name} ${text}`)))
  expect(reported).toHaveLength(6)
  cluster.audit()
})

test.each([true, false])('only the lost sessions get the messages; all return: %s', (allReturn) => {
  const subscribe = (cluster: DestinationCluster, node: string, id: string) => {
    cluster.persistentSubscriber(node, id, 't/#').disconnect()
    cluster.run(2000)
  }
  const cluster = lose('empty', (cluster) => {
    subscribe(cluster, 'a', 'stays')
    for (const id of ['first', 'second']) subscribe(cluster, 'b', id)
  })
  for (const id of ['new', 'first', ...(allReturn ? ['second'] : [])]) subscribe(cluster, 'a', id)
  const received = ['stays', 'new', 'first', 'second'].map((id) => visit(cluster, 'a', id))
  expect(received).toEqual([texts, [], texts, allReturn ? texts : []])
  expect(giveUp(cluster)).toHaveLength(allReturn ? 0 : 3)
})

test('a session that expires while its node is down is not lost', () => {
  const cluster = lose('nothing', (cluster) => {
    const client = cluster.client('b', 'device', { clean: false, expirySeconds: 1 })
    cluster.subscribe(client, 't/#')
    client.disconnect()
    cluster.run(300)
  })
  recipients['a session']!.create(cluster, 'a')
  // The letters of a lost session would name its filter.
  expect([visit(cluster, 'a', 'device'), giveUp(cluster)]).toEqual([[], texts.map((text) => `device ${text}`)])
})

test.each([1, 5])('an expired session is not lost after %i starts that no other node has seen', (starts) => {
  const cluster = new DestinationCluster('abc')
  const client = cluster.client('b', 'device', { clean: false, expirySeconds: 1 })
  cluster.subscribe(client, 't/#')
  client.disconnect()
  cluster.run(300)
  cluster.crash('b')
  expect(cluster.send('c', texts, undefined, 't/a')).toEqual([0, 0, 0])
  cluster.partition(['b'], ['a', 'c'])
  cluster.run(1000)
  for (let start = 0; start < starts; start++) {
    cluster.restart('b')
    cluster.run(200)
    cluster.crash('b')
  }
  cluster.heal()
  cluster.restart('b')
  cluster.run(10_000)
  expect(giveUp(cluster)).toEqual([])
})
