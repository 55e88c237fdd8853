// @run slow
import { describe, expect, test } from 'vitest'
import { type Client, SimulatedSubscriber } from './simulated-subscriber.ts'

/** Reads all that has arrived ten times a second, and fails if the acknowledgements do not fit into its send buffer. */
const mqttC: Client = { pollMs: 100, mostAcks: 66 }
/** Handles one message at a time, and fails if the response to its own request takes more than a second. */
const arduinoMqtt: Client = { workMs: 15, timeoutMs: 1000 }
const backend: Client = {}

describe.each([0, 20, 100, 300, 600])('with a round trip of %i ms', (roundTripMs) => {
  test.each([1021, 3000, 20_000])('arduino-mqtt receives a backlog of %i on one connection', (backlog) => {
    const device = new SimulatedSubscriber(arduinoMqtt, roundTripMs)
    device.reconnect('disconnect', backlog)
    device.drain()
    expect([device.acknowledged, device.failures]).toEqual([backlog, 0])
  })

  // It passes the probe like a distant backend, so only its failure identifies it.
  test.each([
    [1021, 0],
    [3000, 1],
    [20_000, roundTripMs < 600 ? 1 : 2],
  ])('MQTT-C receives a backlog of %i with %i failures', (backlog, failures) => {
    const device = new SimulatedSubscriber(mqttC, roundTripMs)
    device.reconnect('disconnect', backlog)
    device.drain()
    expect([device.acknowledged, device.failures]).toEqual([backlog, failures])
  })
})

test.each([0, 100])('arduino-mqtt with a round trip of %i ms survives traffic that it cannot keep up with', (ms) => {
  const device = new SimulatedSubscriber(arduinoMqtt, ms)
  device.run(60_000, 200)
  expect([device.failures, device.mostInFlight]).toEqual([0, 30])
})

describe.each(['close', 'takeover'] as const)('after an overrun that ends in a %s', (ending) => {
  test.each<[string, (device: SimulatedSubscriber) => void]>([
    ['another backlog', (device) => device.reconnect('disconnect', 5000)],
    ['a burst', (device) => device.publish(5000)],
    ['retained messages', (device) => device.subscribeToRetained(3000)],
    [
      'a backlog and light traffic',
      (device) => {
        device.reconnect('close', 10_000)
        device.run(60_000, 50)
      },
    ],
  ])('a device stays at 20 for %s', (_, cause) => {
    const device = new SimulatedSubscriber({ ...mqttC, ending }, 0)
    device.reconnect('disconnect', 3000)
    device.drain()
    device.run(60_000)
    device.mostInFlight = 0
    cause(device)
    device.drain()
    expect([device.failures, device.mostInFlight]).toEqual([1, 20])
  })
})

describe.each([
  [20, 5000],
  [100, 300],
  [100, 2000],
  [300, 100],
  [300, 2000],
  [600, 1000],
])('a backend that is %i ms away keeps up with %i messages a second', (roundTripMs, perSecond) => {
  test.each([undefined, 'disconnect', 'close', 'takeover'] as const)('after the ending %s', (ending) => {
    const subscriber = new SimulatedSubscriber(backend, roundTripMs)
    subscriber.run(20_000, perSecond)
    if (ending !== undefined) {
      subscriber.reconnect(ending, 2 * perSecond)
      subscriber.run(20_000, perSecond)
    }
    expect(subscriber.session.outbox!.waiting).toBe(0)
  })
})

test.each([
  [5, 130],
  [5, 300],
  [2, 100],
  [1, 300],
])('a backend that needs %i ms for a message and is %i ms away is rarely idle', (workMs, roundTripMs) => {
  const subscriber = new SimulatedSubscriber({ workMs }, roundTripMs)
  subscriber.run(20_000, 1000 / workMs)
  const before = subscriber.acknowledged
  subscriber.run(10_000, 1000 / workMs)
  expect((subscriber.acknowledged - before) * workMs).toBeGreaterThanOrEqual(9000)
})

test.each([
  ['disconnect', 20_000],
  ['close', 620_000],
] as const)('a backend without new traffic gets a backlog after a %s within %i ms', (ending, ms) => {
  const subscriber = new SimulatedSubscriber(backend, 200)
  subscriber.run(5000, 2000)
  subscriber.reconnect(ending, 70_000)
  subscriber.run(ms + 2000)
  expect(subscriber.session.pending).toBe(0)
})
