import { expect, test, vi } from 'vitest'
import { MessageMemory, MemoryAccount } from '../../src/sessions/message-memory.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { DestinationCluster, earliest, persistent, queue, stream } from './destination-cluster.ts'
import { DestinationBroker, numbers } from './kit.ts'

const large = 'x'.repeat(20_000)
/** One owner has room for two large messages. */
const limitBytes = 8 * 4 * large.length

test('an owner leaves half of the room to others, and its recipients take turns', () => {
  const room = new MessageMemory(() => 4)
  const served: number[] = []
  const send = (at: number): void => {
    served.push(at)
    accounts[at]!.holdCopy(1, 1)
  }
  const accounts = ['a', 'a', 'a', 'a', 'a', 'b'].map((owner, at) => new MemoryAccount(room, owner, () => send(at)))
  for (const [at, account] of accounts.entries()) if (account.admits(1)) send(at)
  expect(served).toEqual([0, 1, 5])
  accounts[2]!.close()
  accounts[0]!.reached(1)
  expect(served).toEqual([0, 1, 5, 3])
})

test.for([0, 1] as const)('readers with QoS %i that do not read delay only large messages', (qos) => {
  const broker = DestinationBroker.stream()
  const { memory, sessions } = broker.broker.parts
  memory.setLimit(limitBytes)
  for (const text of ['small', large, large, large]) broker.publish(text)
  const stuck = broker.connect('stuck')
  stuck.client.confirmsWrites = false
  stuck.subscribe(stream, qos, earliest.with)
  expect(stuck.take()).toHaveLength(3)
  const other = broker.consumer('other', { qos, ...earliest })
  expect(other.drain()).toEqual(['small'])
  stuck.client.close()
  expect(other.drain()).toHaveLength(3)
  expect(sessions.messageMemory.bytes).toBe(0)
})

test.for(['sessions', 'remote readers'])('%s get large messages in turns, without acknowledging them', (kind) => {
  const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' })
  const ids = numbers(0, 8)
  if (kind === 'sessions') {
    for (const id of ids) cluster.consume('a', 't/a', { id, ...persistent }).disconnect()
    cluster.run(100)
  }
  cluster.send('a', [large, large, large])
  cluster.powerCycle('a')
  cluster.machine('a').broker.parts.memory.setLimit(limitBytes)
  let mostBytes = 0
  const take = vi.spyOn(MessageMemory.prototype, 'take')
  const isOfB = (room: MessageMemory) => room === cluster.machine('b').broker.sessions.messageMemory
  const rooms = () => (take.mock.contexts as MessageMemory[]).filter((room) => !isOfB(room))
  let count = 0
  for (const id of ids) {
    const client = cluster.client(kind === 'sessions' ? 'a' : 'b', id, {
      ...persistent,
      acks: false,
      receiveMaximum: 9,
    })
    client.onPacket = ({ cmd }) => void (cmd === 'publish' && count++)
    if (kind !== 'sessions') client.subscribe(stream, 1, earliest.with)
  }
  cluster.until(() => {
    mostBytes = Math.max(mostBytes, ...rooms().map(({ bytes }) => bytes))
    return count === 3 * ids.length
  })
  cluster.run(500)
  expect(mostBytes).toBeLessThan(3 * large.length)
  expect(new Set(rooms().map(({ bytes }) => bytes))).toEqual(new Set([0]))
  take.mockRestore()
})

test('retained messages for persistent sessions wait for the disk', () => {
  const broker = new InProcessBroker()
  const { store, sessions } = broker.broker.parts
  broker.client('publisher').publish('t', large, { qos: 1, messageId: 1, retain: true })
  const client = broker.client('c', { clean: false }, 4)
  const behind = vi.spyOn(store, 'behind', 'get').mockReturnValue(true)
  vi.spyOn(store, 'next', 'get').mockReturnValue(2 ** 30)
  vi.spyOn(store, 'written', 'get').mockReturnValue(1)
  expect(client.subscribe('t', 1).takePackets()).toMatchObject([{ cmd: 'suback' }])
  behind.mockReturnValue(false)
  sessions.scheduler.pumpDurable()
  broker.runTurns()
  expect(client.takePackets()).toMatchObject([{ cmd: 'publish' }])
})

test('the large dead letter of a group waits for the disk', () => {
  const broker = DestinationBroker.stream({ maxDeliveries: 1 })
  const { store, deadLetters } = broker.broker.parts
  const member = broker.consumer('c', { filter: `$share/g/${stream}` })
  broker.publish(large)
  const behind = vi.spyOn(store, 'behind', 'get').mockReturnValue(true)
  vi.spyOn(store, 'next', 'get').mockReturnValue(2 ** 30)
  vi.spyOn(store, 'written', 'get').mockReturnValue(1)
  member.ack(0x80)
  expect(deadLetters.size).toBe(0)
  behind.mockReturnValue(false)
  broker.advance(1000)
  expect(deadLetters.size).toBe(1)
})

test('the letters of one message are limited, and the other copies are counted as lost', () => {
  const deadLetters = { filters: ['#'], messages: 100, seconds: 60 }
  const broker = new InProcessBroker({ deadLetters, limits: { deadLetterBytes: 2 ** 26 } })
  for (const id of numbers(0, 20)) broker.client(id, { properties: { maximumPacketSize: 999 } }).subscribe('t', 1)
  broker.client('publisher').publish('t', Buffer.alloc(2 ** 20), { qos: 1, messageId: 1 })
  const { ledger } = broker.broker.parts
  expect([ledger.deadLetters['too-large'], ledger.lost['too-large']]).toEqual([16, 4])
})

test('remote readers that do not acknowledge leave another user its prefetch', () => {
  const cluster = new DestinationCluster('ab', { logIns: true, stores: 'memory' }).configure(stream, { node: 'a' })
  cluster.configure(queue, { node: 'a', filter: 'jobs' })
  const publisher = cluster.client('a', 'publisher', { username: 'ann' })
  for (const _ of numbers(0, 4)) publisher.publish('t/a', 'x'.repeat(2 ** 20), 1)
  for (const job of numbers(0, 5)) publisher.publish('jobs', job, 1)
  for (const _ of numbers(0, 8)) cluster.consume('b', stream, { username: 'eve', acks: false, ...earliest })
  cluster.until(() => cluster.destination(stream).dispatchers.every(({ inFlight }) => inFlight === 4))
  cluster.consume('b', queue, { username: 'kim', acks: false, with: { 'consumer-prefetch': '5' } })
  expect(cluster.destination(queue).dispatchers[0]!.inFlight).toBe(5)
})

test('the buffers of sent messages are collected only near the memory limit', () => {
  const use = { residentBytes: 2 ** 26, usefulBytes: 0, heapShare: 0 }
  const gauge = { read: () => use, collect: vi.fn<() => void>() }
  const { messageMemory } = new InProcessBroker({ memory: { limitBytes: 2 ** 28, gauge } }).broker.sessions
  const { line } = new MemoryAccount(messageMemory, 'a', () => {})
  for (const collections of [0, 2]) {
    for (const _ of numbers(0, 64)) messageMemory.release(messageMemory.take(line, 2 ** 20))
    expect(gauge.collect).toHaveBeenCalledTimes(collections)
    use.residentBytes *= 2
  }
})
