import mqttPacket from 'mqtt-packet'
import { expect, test } from 'vitest'
import type { Message } from '../../../src/base/message/message.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

const messages = 2000

/** A broker that needs `msEach` for each message and each closed connection, and records what it has handled. */
function slowBroker(msEach: number): { server: InProcessBroker; handled: string[] } {
  const handled: string[] = []
  const handle = (what: string) => {
    server.nowMs += msEach
    handled.push(what)
  }
  const published = ({ topic }: Message) => handle(topic.name)
  const disconnected = ({ id }: { id: string }) => handle(id)
  const server: InProcessBroker = new InProcessBroker({ observer: { published, disconnected } })
  return { server, handled }
}

function burst(name: string): { chunk: Buffer; topics: string[] } {
  const topics = Array.from({ length: messages }, (_, at) => `${name}/${at}`)
  return { chunk: Buffer.concat(topics.map((topic) => publish(topic))), topics }
}

function publish(topic: string): Buffer {
  return mqttPacket.generate({ cmd: 'publish', topic, payload: 'x', qos: 0, dup: false, retain: false })
}

/** Runs `load` while another client sends a message in each turn of the event loop. @returns the longest latency in ms */
function longestWait(server: InProcessBroker, load: () => void, isOver: () => boolean): number {
  const regular = server.client('regular', {}, 4)
  let longestMs = 0
  const send = (beganMs: number) => {
    // The message is read after all other work of this turn.
    server.atEndOfTurn(() => {
      regular.connection.data(publish('regular'))
      longestMs = Math.max(longestMs, server.nowMs - beganMs)
      if (!isOver()) send(server.nowMs)
    })
  }
  const beganMs = server.nowMs
  load()
  send(beganMs)
  server.runTurns()
  return longestMs
}

test.each([0.1, 0.3])(
  'while five clients send bursts, %d ms per message, another client waits less than 50 ms',
  (msEach) => {
    const { server, handled } = slowBroker(msEach)
    const bursts = Array.from({ length: 5 }, (_, at) => burst(`burst-${at}`))
    const clients = bursts.map((_, at) => server.client(`burst-${at}`, {}, 4))
    const load = () => clients.forEach(({ connection }, at) => connection.data(bursts[at]!.chunk))
    expect(longestWait(server, load, () => handled.length >= 5 * messages)).toBeLessThan(50)
    // All messages are handled, in order for each client, and no client waits for the whole burst of another one.
    for (const { topics } of bursts) {
      const own = topics[0]!.slice(0, 7)
      expect(handled.filter((topic) => topic.startsWith(own))).toEqual(topics)
    }
    const firstEnd = Math.min(...bursts.map(({ topics }) => handled.indexOf(topics.at(-1)!)))
    const lastBegin = Math.max(...bursts.map(({ topics }) => handled.indexOf(topics[1]!)))
    expect(lastBegin).toBeLessThan(firstEnd)
  },
)

test('while two thousand clients with wills disconnect, another client waits less than 50 ms', () => {
  const { server, handled } = slowBroker(0.3)
  const will = { topic: 'will', payload: Buffer.from('x'), qos: 1, retain: false } as const
  const clients = Array.from({ length: messages }, (_, at) => server.client(`device-${at}`, { will }, 4))
  const load = () => clients.forEach(({ connection }) => connection.closed())
  expect(longestWait(server, load, () => server.broker.connections === 1)).toBeLessThan(50)
  expect(handled.filter((id) => id !== 'regular')).toEqual(clients.map((_, at) => `device-${at}`))
  expect(server.broker.ledger.published).toBe(handled.length)
})

test('handles all packets of a client that reconnects while they wait, including its DISCONNECT', () => {
  const { server, handled } = slowBroker(0.3)
  const { chunk, topics } = burst('burst')
  const will = { topic: 'will', payload: Buffer.from('x'), qos: 0, retain: false } as const
  const { connection } = server.client('burst', { will }, 4)
  connection.data(Buffer.concat([chunk, mqttPacket.generate({ cmd: 'disconnect' })]))
  connection.closed()
  expect(handled.length).toBeLessThan(messages)
  const again = server.open(4)
  again.connection.data(
    mqttPacket.generate({ cmd: 'connect', clientId: 'burst', clean: true, protocolId: 'MQTT', protocolVersion: 4 }),
  )
  expect(handled).toEqual([...topics, 'burst'])
  server.runTurns()
  expect(again.takePackets()).toMatchObject([{ cmd: 'connack', returnCode: 0 }])
  // Its will does not count as a message.
  expect(server.broker.ledger.published).toBe(messages)
})

test('handles all packets of a client that closes its connection while they wait', () => {
  const { server, handled } = slowBroker(0.3)
  const { chunk, topics } = burst('burst')
  const client = server.client('burst', {}, 4)
  client.connection.data(Buffer.concat([chunk, mqttPacket.generate({ cmd: 'disconnect' })]))
  expect(handled.length).toBeLessThan(messages)
  client.close()
  expect(handled).toEqual([...topics, 'burst'])
  expect(server.broker.connections).toBe(0)
})

/** A broker with 8,192 filters that match `topics`. Each reading of its clock takes a millisecond. */
function brokerWithManyWildcards() {
  const { server, handled } = slowBroker(0)
  const filterOf = (bits: number) => Array.from({ length: 13 }, (_, at) => ((bits >> at) & 1 ? '+/' : 'a/')).join('')
  const subscribers = Array.from({ length: 16 }, (_, number) => {
    const subscriptions = Array.from({ length: 512 }, (_, at) => ({
      topic: `${filterOf(number * 512 + at)}+`,
      qos: 0 as const,
    }))
    const client = server.client(`subscriber-${number}`, {}, 4)
    client.connection.data(mqttPacket.generate({ cmd: 'subscribe', messageId: 1, subscriptions }))
    server.runTurns()
    client.takePackets()
    return client
  })
  let { nowMs } = server
  Object.defineProperty(server, 'nowMs', {
    get: () => nowMs++,
    set(value: number) {
      nowMs = value
    },
  })
  const topics = ['x', 'y', 'z'].map((last) => 'a/'.repeat(13) + last)
  return { server, handled, subscribers, topics }
}

test('serves another client in the middle of a long search for subscriptions', () => {
  const { server, handled, subscribers, topics } = brokerWithManyWildcards()
  const [burst, regular] = [server.client('burst', {}, 4), server.client('regular', {}, 4)]
  burst.connection.data(Buffer.concat(topics.map(publish)))
  regular.connection.data(publish('regular'))
  server.runTurns()
  expect(handled).toEqual(['regular', ...topics])
  for (const client of subscribers) expect(client.takePackets()).toMatchObject(topics.map((topic) => ({ topic })))
})

test.each(['closes', 'reconnects'])('handles all packets of a client that %s during a long search', (how) => {
  const { server, handled, topics } = brokerWithManyWildcards()
  const client = server.client('burst', {}, 4)
  client.connection.data(Buffer.concat(topics.map(publish)))
  expect(handled).toEqual([])
  if (how === 'closes') client.close()
  else server.open(4).connection.data(mqttPacket.generate({ cmd: 'connect', clientId: 'burst' }))
  expect(handled).toEqual([...topics, 'burst'])
})

/** Other work takes `otherMs` in each turn while a client sends a burst. @returns the time that the burst got in each turn */
function burstTimes(otherMs: number): number[] {
  const { server, handled } = slowBroker(0.5)
  const { chunk, topics } = burst('burst')
  const { connection } = server.client('burst', {}, 4)
  const times: number[] = []
  let sinceMs = server.nowMs
  const work = (): void => {
    times.push(server.nowMs - sinceMs)
    sinceMs = server.nowMs += otherMs
    if (handled.length < messages) server.atEndOfTurn(work)
  }
  server.atEndOfTurn(work)
  connection.data(chunk)
  server.runTurns()
  expect(handled).toEqual(topics)
  return times
}

test('gives a waiting client more time in long turns', () => {
  // The burst needs a second, which is 20 times a quarter of 200 ms.
  expect(burstTimes(200).length).toBeLessThan(25)
})

test.each([
  [20, 15],
  [200, 60],
  [5000, 110],
])('after %d ms of other work, gives a waiting client less than %d ms', (otherMs, mostMs) => {
  // The first entry is the time in which the chunk has arrived.
  expect(Math.max(...burstTimes(otherMs).slice(1))).toBeLessThan(mostMs)
})
