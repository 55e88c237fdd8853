import { describe, expect, test } from 'vitest'
import { Message } from '../../src/base/message/message.ts'
import { Topic } from '../../src/base/message/topic.ts'
import type { Client } from './client.ts'
import { slowHooks } from './hooks.ts'
import { faultFreeSimulation, deliveriesOn, connectClient, subscribeOptions, subscribe, publishOptions } from './kit.ts'
import type { BrokerSimulation } from './simulation.ts'

// Regression tests for bugs that random seeds found, each in a minimal simulation. Where a test has no assertion, the
// simulation itself checks: `SimulatedLink` for packets before CONNACK and the order of acknowledgements, `BrokerSimulation` for
// leaks.

test('reads packets behind CONNECT after it has sent CONNACK', () => {
  const simulation = faultFreeSimulation({ syncMs: 100 })
  const client = simulation.client({ id: 'a', expirySeconds: 60 })
  client.connect({
    clean: true,
    beforeConnack: () => {
      client.subscribe([subscribeOptions('t')], 0)
      client.publish(publishOptions('t'))
    },
  })
  simulation.settle()
  expect(deliveriesOn(client, 't')).toHaveLength(1)
})

test('sends nothing before CONNACK, which waits for the disk', () => {
  const simulation = faultFreeSimulation({ syncMs: 300 })
  const client = connectClient(simulation, simulation.client({ id: 'a', expirySeconds: 60 }))
  subscribe(simulation, client, subscribeOptions('t', { qos: 2 }))
  client.disconnect()
  const sender = connectClient(simulation, simulation.client({ id: 'sender' }))
  client.connect({ clean: false })
  for (let i = 0; i < 30; i++) {
    for (const qos of [0, 1, 2] as const) sender.publish(publishOptions('t', { qos }))
    simulation.run(10)
  }
  simulation.settle()
  expect(client.online).toBe(true)
})

test('the answer to a repeated PUBREC does not overtake an earlier PUBACK', () => {
  for (let seed = 0; seed < 10; seed++) {
    const simulation = faultFreeSimulation({ seed, syncMs: 100 })
    const client = connectClient(simulation, simulation.client({ id: 'a', version: 4, expirySeconds: 60 }))
    subscribe(simulation, client, subscribeOptions('t'))
    client.publish(publishOptions('t', { qos: 1 }))
    client.publish(publishOptions('t', { qos: 2 }))
    simulation.run(10)
    client.wire!.link.cut(false, true)
    simulation.run(200)
    connectClient(simulation, client)
    simulation.settle()
  }
})

test('a refusal does not overtake an earlier PUBACK', () => {
  const simulation = faultFreeSimulation({ syncMs: 100 })
  const client = connectClient(simulation, simulation.client({ id: 'a', expirySeconds: 60 }))
  subscribe(simulation, client, subscribeOptions('t'))
  client.publish(publishOptions('t'))
  client.publish(publishOptions('$SYS/t'))
  simulation.settle()
})

describe('a SUBACK waits for the disk', () => {
  // Events between the subscription and its SUBACK, which waits up to a second for a sync.
  function subscribing(): { simulation: BrokerSimulation; sender: Client; client: Client } {
    const simulation = faultFreeSimulation({ seed: 3, syncMs: 1000 })
    const sender = connectClient(simulation, simulation.client({ id: 'sender' }))
    sender.publish(publishOptions('t/old', { retain: true }))
    const client = connectClient(simulation, simulation.client({ id: 'a', expirySeconds: 60 }))
    client.subscribe([subscribeOptions('t/#', { qos: 2 })], 0)
    simulation.run(5)
    expect(simulation.broker.tree.size).toBe(1)
    expect(client.subscriber.size).toBe(1)
    return { simulation, sender, client }
  }

  test('delivers a message that is retained meanwhile once', () => {
    const { simulation, sender, client } = subscribing()
    sender.publish(publishOptions('t/new', { retain: true, qos: 2 }))
    simulation.settle()
    expect(deliveriesOn(client, 't/new')).toHaveLength(1)
    expect(deliveriesOn(client, 't/new')[0]!.retain).toBe(false)
  })

  test('an UNSUBSCRIBE meanwhile does not cancel the retained messages', () => {
    const { simulation, client } = subscribing()
    client.unsubscribe(['t/#'])
    simulation.settle()
    expect(deliveriesOn(client, 't/old')).toHaveLength(1)
  })

  test('sends the retained messages on the next connection if this one breaks', () => {
    const { simulation, client } = subscribing()
    client.wire!.link.cut(false, true)
    simulation.run(2000)
    connectClient(simulation, client)
    simulation.settle()
    expect(deliveriesOn(client, 't/old')).toHaveLength(1)
  })
})

test('returns all output pages when a client disconnects while a hook is pending', () => {
  const simulation = faultFreeSimulation({ hooks: ({ time }) => slowHooks(time, 500) })
  const client = connectClient(simulation, simulation.client({ id: 'a' }))
  client.publish(publishOptions('t'))
  client.publish(publishOptions('t'))
  simulation.run(10)
  client.halfClose()
  simulation.run(2000)
  expect(simulation.probe.lentBytes).toBe(0)
  expect(simulation.broker.connections).toBe(0)
})

test('of two CONNECTs with one client id the later one wins, although the hook answers the earlier one later', () => {
  let delayMs = 500
  const simulation = faultFreeSimulation({
    hooks: ({ time }) => ({ authenticate: () => slowHooks(time, delayMs).authorizePublish!(anyClient, nothing) }),
  })
  const early = simulation.client({ id: 'a', version: 4 })
  early.connect({ clean: true })
  simulation.run(20)
  early.markTakenOver()
  delayMs = 0
  const late = connectClient(simulation, simulation.client({ id: 'a' }))
  simulation.run(2000)
  expect(late.online).toBe(true)
  expect(simulation.broker.connections).toBe(1)
})

test('acknowledges a clean start after the end of the old session is on disk', () => {
  for (let seed = 0; seed < 10; seed++) {
    const simulation = faultFreeSimulation({ seed, syncMs: 100 })
    connectClient(simulation, simulation.client({ id: 'a', version: 4, expirySeconds: 60 })).markTakenOver()
    connectClient(simulation, simulation.client({ id: 'a', version: 4 })).markTakenOver()
    simulation.crash('power')
    simulation.restart()
    connectClient(simulation, simulation.client({ id: 'a', version: 4, expirySeconds: 60 }))
  }
})

test('acknowledges the deletion of a retained message after an earlier deletion is on disk', () => {
  for (let seed = 0; seed < 10; seed++) {
    const simulation = faultFreeSimulation({ seed, syncMs: 1000 })
    const [first, second] = ['a', 'b'].map((id) => connectClient(simulation, simulation.client({ id })))
    first!.publish(publishOptions('t', { retain: true }))
    simulation.settle()
    first!.publish(publishOptions('t', { retain: true, payloadBytes: 0 }))
    while (simulation.broker.retained.peek('t') !== undefined) simulation.run(1)
    second!.publish(publishOptions('t', { retain: true, payloadBytes: 0 }))
    while (simulation.history.publications.at(-1)!.ackedSeq === Infinity) simulation.run(1)
    simulation.crash('power')
    simulation.restart()
    const reader = connectClient(simulation, simulation.client({ id: 'reader' }))
    subscribe(simulation, reader, subscribeOptions('t'))
    simulation.settle()
    expect(deliveriesOn(reader, 't')).toEqual([])
  }
})

const anyClient = { id: '', username: undefined, tenant: undefined, remote: '', version: 5 } as const
const nothing = { topic: '', payload: new Uint8Array(), qos: 0, retain: false, will: false } as const

test('a forwarded expiry interval is never longer than the received one, despite rounding', () => {
  for (let seed = 0; seed < 20; seed++) {
    const simulation = faultFreeSimulation({ seed })
    // At a power of two, a sum of milliseconds loses its last bit.
    simulation.time.stall(2 ** 21 - 2000 - simulation.time.now())
    const client = connectClient(simulation, simulation.client({ id: 'a' }))
    subscribe(simulation, client, subscribeOptions('t'))
    client.publish(publishOptions('t', { expirySeconds: 3 }))
    simulation.settle()
    expect(deliveriesOn(client, 't').map(({ expirySeconds }) => expirySeconds)).toEqual([3])
  }
})

test.each([
  [3000, 3],
  [2999.6, 3],
  [2000.4, 3],
  [0.4, 1],
  [0, 0],
  [-5, 0],
])('a message with %d ms left is sent with %d s', (leftMs, seconds) => {
  const topic = new Topic('t', Buffer.from('t'))
  const message = new Message(topic, 1, false, Buffer.alloc(0), 0, 0, undefined, 1000 + leftMs)
  expect(message.expirySecondsLeft(1000)).toBe(seconds)
})
