import { describe, expect, test } from 'vitest'
import { numbers } from './kit.ts'
import { earliest, persistent, queue, DestinationCluster, stream } from './destination-cluster.ts'

describe('creation', () => {
  test.each([queue, stream])('%s of the configuration exists once, also after an outage of its node', (address) => {
    const cluster = new DestinationCluster('abc').configure(address)
    const host = cluster.hostsOf(address)[0]!
    const other = host === 'a' ? 'b' : 'a'
    cluster.crash(host)
    cluster.powerCycle(other)
    cluster.run(20_000)
    cluster.send(other, ['kept'])
    cluster.restart(host)
    expect(cluster.hostsOf(address)).toEqual([host])
    cluster.run(5000)
    expect(cluster.consume(other, address, earliest).texts).toEqual(['kept'])
  })

  test('subscriptions on all nodes at once create one queue', () => {
    const cluster = new DestinationCluster('abc')
    const clients = ['a', 'b', 'c'].map((node) => cluster.client(node, node))
    for (const client of clients) client.subscribe(`${queue}/t/#`)
    cluster.until(() => clients.every(({ granted }) => granted === 1))
    cluster.send('b', numbers(0, 9))
    expect(cluster.hostsOf(queue)).toHaveLength(1)
    expect(clients.flatMap(({ texts }) => texts).sort()).toEqual(numbers(0, 9))
  })

  test('a subscription is refused if the node fails before it has created the queue', () => {
    const cluster = new DestinationCluster('ab')
    const creator = cluster.machine('a').broker.destinations.creation.creatorOf(queue)
    const client = cluster.client(creator === 'a' ? 'b' : 'a', 'consumer')
    client.subscribe(`${queue}/t/#`)
    cluster.crash(creator)
    cluster.until(() => client.granted !== undefined)
    expect(client.granted).toBe(0x80)
  })
})

test.each([
  [queue, queue],
  [stream, stream],
  [stream, `$share/g/${stream}`],
])('a message to %s reaches %s once from each node', (address, filter) => {
  const cluster = new DestinationCluster('abc').configure(address, { node: 'a' })
  const consumer = cluster.consume('b', filter, persistent)
  for (const node of 'abc') cluster.send(node, [node], undefined, address)
  expect(consumer.texts).toEqual(['a', 'b', 'c'])
  cluster.audit()
})

test('a full queue rejects publishers of another node until it has room', () => {
  const cluster = new DestinationCluster('ab').configure(queue, { node: 'a', maxMessages: 2 })
  expect(numbers(0, 3).flatMap((text) => cluster.send('b', [text]))).toEqual([0, 0, 0x97])
  const consumer = cluster.consume('b', queue)
  expect(cluster.send('b', ['3'])).toEqual([0])
  expect(consumer.texts).toEqual(['0', '1', '3'])
})

describe('a change of `node`', () => {
  test('moves a queue with its messages', () => {
    const cluster = new DestinationCluster('abc').configure(queue, { node: 'a' })
    cluster.send('c', ['old'])
    cluster.configure(queue, { node: 'b' }).send('c', ['new'])
    expect(cluster.hostsOf(queue)).toEqual(['b'])
    expect(cluster.consume('c', queue).texts).toEqual(['old', 'new'])
  })

  test.each([false, true])('keeps what an unreachable node has for the old one; restart: %s', (restarts) => {
    const cluster = new DestinationCluster('abc').configure(queue, { node: 'a' })
    cluster.partition(['c'], ['a', 'b'])
    expect(cluster.send('c', ['kept'])).toEqual([0])
    if (restarts) cluster.powerCycle('a')
    cluster.configure(queue, { node: 'b' }).run(20_000)
    cluster.heal()
    cluster.run(30_000)
    expect(cluster.consume('b', queue).texts).toEqual(['kept'])
    expect(cluster.hostsOf(queue)).toEqual(['b'])
  })

  test('leaves no gap for a reader that is offline', () => {
    const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' })
    cluster.consume('a', stream, { id: 'reader', ...persistent }).disconnect()
    cluster.send('a', ['old'])
    cluster.configure(stream, { node: 'b' }).send('a', ['new'])
    const reader = cluster.client('a', 'reader', persistent)
    cluster.run(500)
    expect(reader.texts).toEqual(['old', 'new'])
  })

  test('keeps the position when a reader subscribes again', () => {
    const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' })
    const reader = cluster.consume('a', stream)
    cluster.send('a', ['0'])
    cluster.configure(stream, { node: 'b' }).send('a', numbers(1, 5))
    cluster.subscribe(reader, stream, 1)
    cluster.send('a', ['5'])
    expect(reader.texts).toEqual(numbers(0, 6))
  })
})

describe('deletion', () => {
  test.each([queue, stream])('of %s lasts, and consumers continue when it is created again', (address) => {
    const cluster = new DestinationCluster('ab')
    const creator = cluster.machine('a').broker.destinations.creation.creatorOf(address)
    const other = creator === 'a' ? 'b' : 'a'
    const consumer = cluster.consume(other, `${address}/t/#`, { acks: false })
    cluster.withSmallTail(address).send(other, numbers(0, 5))
    cluster.machine(creator).broker.destinations.delete(address)
    cluster.powerCycle(creator)
    expect(cluster.consume(other, address).granted).toBe(0x8f)
    const publisher = cluster.client(creator, 'publisher')
    cluster.subscribe(publisher, `${address}/t/#`, 1)
    publisher.unsubscribe(`${address}/t/#`)
    publisher.publish('t/a', '5')
    cluster.run(2000)
    expect(consumer.texts).toEqual(address === queue ? ['0', '5'] : numbers(0, 6))
  })
})

describe('a reader', () => {
  test('that subscribes during an outage of the stream gets what is published after SUBACK', () => {
    const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' })
    cluster.send('b', ['before'])
    cluster.crash('a')
    const reader = cluster.consume('b', stream)
    cluster.send('b', ['after'])
    cluster.restart('a')
    cluster.run(5000)
    expect(reader.texts).toEqual(['after'])
  })

  test('continues when a second subscription of its session to the stream ends', () => {
    const cluster = new DestinationCluster('a').configure(stream)
    const reader = cluster.consume('a', stream, persistent)
    cluster.subscribe(reader, `${stream}/t/#`, 1)
    reader.unsubscribe(`${stream}/t/#`)
    cluster.send('a', ['m'])
    expect(reader.texts).toEqual(['m'])
  })
})

test.each(['t/#', stream])('property filters of %s hold after a restart and on another node', (filter) => {
  const cluster = new DestinationCluster('ab').configure(stream)
  const sendBoth = (text: string) => ['eu', 'us'].map((region) => cluster.send('b', [`${region} ${text}`], { region }))
  cluster.consume('a', filter, { id: 'reader', ...persistent, with: { 'match:region': 'eu' } }).disconnect()
  cluster.powerCycle('a')
  sendBoth('offline')
  const publisher = cluster.client('a', 'publisher')
  const reader = cluster.dial('b', 'reader', persistent)
  for (let ms = 0; ms < 40; ms++) {
    publisher.publish('t/a', 'during the handover')
    cluster.run(1)
  }
  sendBoth('moved')
  expect(reader.texts).toEqual(['eu offline', 'eu moved'])
})
