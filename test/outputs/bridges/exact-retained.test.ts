import { expect, test } from 'vitest'
import { both, SimulatedPair } from './simulated-pair.ts'

// As AWS IoT Core does, the remote broker sends retained messages only for exact filters, and ends an offline session.
test.each([1, 2, 3])('`both` keeps newer messages of a broker that sends none for wildcards (seed %i)', (seed) => {
  const pair = new SimulatedPair({ ...both(), cleanStart: true }, seed)
  pair.upstream = (packet) => {
    if (packet.cmd !== 'subscribe') return packet
    const subscriptions = packet.subscriptions.map((one) => (one.topic.endsWith('#') ? { ...one, rh: 2 } : one))
    return { ...packet, subscriptions }
  }
  pair.answers = (packet) => [packet.cmd === 'connack' ? { ...packet, properties: {} } : packet]
  pair.reconnect()
  pair.cut()
  pair.reconnect()
  for (const topic of ['t/changed', 't/lost', 't/same']) pair.publish('here', topic, 'old')
  pair.publish('there', 't/imported', 'old')
  pair.world.run(3000)
  pair.cut()
  pair.world.run(100)
  for (const topic of ['t/changed', 't/imported']) pair.publish('there', topic, 'new')
  pair.publish('there', 't/lost', '')
  pair.reconnect(15_000)
  const expected = ['t/changed new', 't/imported new', 't/lost old', 't/same old']
  expect([pair.retained('there').sort(), pair.retained('here').sort()]).toEqual([expected, expected])
})
