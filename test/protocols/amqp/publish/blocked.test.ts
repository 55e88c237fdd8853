import { expect, test } from 'vitest'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { confirming, persistent, start, startOnDisk, textsIn } from './support.ts'

const MiB = 2 ** 20

function startWithLimit() {
  const started = startOnDisk(['a'], { keeps: { reserveBytes: MiB } })
  const { disk, broker } = started.cluster.machine('a')
  const setFull = (isFull: boolean): void => {
    disk.capacity = isFull ? MiB : Infinity
    started.cluster.until(() => broker.parts.store.full === isFull)
  }
  return { ...started, broker, setFull }
}

test.each([methods.confirmSelect, methods.txSelect, methods.basicQos])(
  'after $name, a full disk holds a publisher, which then continues in order',
  (mode) => {
    const { cluster, client, look, setFull } = startWithLimit()
    const channel = client.channel()
    channel.call<object>(mode)
    setFull(true)
    for (const text of ['a', 'b', 'c']) channel.publish('', 'q', text, persistent)
    if (mode === methods.txSelect) channel.send(methods.txCommit)
    const answers = channel.received.length
    cluster.run(1000)
    expect([client.blocks, channel.received.length, look.client.blocks]).toEqual([['the disk is full'], answers, []])
    setFull(false)
    cluster.run(500)
    expect([client.blocks.slice(1), channel.nacks, textsIn(look, 'q')]).toEqual([[undefined], [], ['a', 'b', 'c']])
  },
)

test('a connection that also consumes gets a nack, and can empty its queue', () => {
  const { cluster, client, setFull } = startWithLimit()
  const channel = confirming(client)
  channel.call(methods.basicQos, { prefetchCount: 1 })
  channel.call(methods.basicConsume, { queue: 'q' })
  for (const text of ['a', 'b']) channel.publish('', 'q', text)
  channel.waitForConfirms()
  setFull(true)
  channel.publish('', 'q', 'refused')
  channel.ack(1)
  channel.waitForDeliveries(2)
  expect([channel.nacks, client.blocks]).toEqual([[3], ['the disk is full']])
  setFull(false)
  cluster.until(() => client.blocks.length === 2)
})

test('a held client that has gone is removed', () => {
  const { cluster, client, setFull } = startWithLimit()
  const channel = client.channel()
  setFull(true)
  for (const text of ['a', 'b']) channel.publish('', 'q', text)
  client.drop()
  cluster.run(500)
  expect(client.connection.state).toBe('closed')
})

test('a shortage of memory holds a publisher', () => {
  let bytes = 0
  const gauge = { read: () => ({ residentBytes: bytes, usefulBytes: bytes, heapShare: 0 }), collect() {} }
  const { server, client } = start({ memory: { gauge, limitBytes: 100 * MiB } })
  const channel = confirming(client)
  bytes = 87 * MiB
  server.advance(200)
  channel.publish('', 'q')
  server.advance(3000)
  expect([client.blocks, channel.acks]).toEqual([['the broker is low on memory'], []])
  bytes = 0
  channel.waitForConfirms()
  expect([client.blocks.length, channel.acks]).toEqual([2, [1]])
})
