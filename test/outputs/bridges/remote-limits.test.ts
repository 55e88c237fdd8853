import { describe, expect, test } from 'vitest'
import { eventually, numbers, scriptedRemote, startSite, watch } from './kit.ts'
import { variants } from './reconnects.ts'
import { both, SimulatedPair } from './simulated-pair.ts'

describe.each(Object.entries(variants))('`in` with %s', (_, variant) => {
  function withRetained(count: number): SimulatedPair {
    const pair = new SimulatedPair({ ...variant, ...both(), out: [] }, 1, { filters: [] })
    pair.cut()
    for (const n of numbers(count)) pair.publish('there', `t/${n}`, 'x')
    pair.reconnect()
    return pair
  }

  test.for([1, 7])(
    'a broker that drops all but %i retained messages at a time causes no deletion',
    { tags: ['slow'] },
    (limit) => {
      const pair = withRetained(20)
      const got = pair.watch('here')
      let room = 0
      pair.upstream = (packet) => {
        if (packet.cmd === 'pingreq') room = limit
        if (packet.cmd !== 'subscribe') return packet
        const { topic } = packet.subscriptions[0]!
        const isServed = topic === 't/5' || (topic !== 't/#' && room-- > 0)
        return isServed ? packet : { ...packet, subscriptions: [{ topic: 'nothing', qos: 1 }] }
      }
      pair.cut()
      pair.world.run(20)
      pair.publish('there', 't/5', '', 0)
      pair.reconnect(20_000)
      expect(got()).toEqual(['t/5 '])
    },
  )

  test('a deletion is found while messages arrive in each round trip', () => {
    const pair = withRetained(1)
    pair.cut()
    pair.world.run(20)
    pair.publish('there', 't/0', '', 0)
    let pings = 0
    pair.upstream = (packet) => {
      if (packet.cmd !== 'pingreq') return packet
      const { broker, process } = pair.world.machine('there')
      const message = { topic: 't/meter', payload: Buffer.from('1'), qos: 1, retain: false } as const
      for (const _ of numbers(1 + (pings++ % 2)))
        pair.world.time.after(0, () => process.enter(() => broker.inject(message)))
      return packet
    }
    pair.reconnect(25_000)
    expect(pair.retained('here')).toEqual([])
  })
})

describe.each([
  ['userProperties', 5, numbers(6)],
  ['userPropertyBytes', 500, 'x'.repeat(500)],
] as const)('a message above limits.%s of the receiver', (limit, value, a) => {
  test.each(['out', 'in'])('is a dead letter of `%s`, and holds no other', async (key) => {
    const strict = { limits: { [limit]: value } }
    const remote = await startSite(undefined, key === 'out' ? strict : {})
    const local = await startSite({ url: remote.url, [key]: 't/#' }, key === 'in' ? strict : {})
    const [from, to] = key === 'out' ? [local, remote] : [remote, local]
    const [sender, receiver] = [await watch(from.port, 'none'), await watch(to.port)]
    await local.connected()
    await sender.client.publishAsync('t/a', 'x', { qos: 1, properties: { userProperties: { a } } })
    from.publish('t/b', 'next')
    await local.shows({ lagMessages: 0 })
    await receiver.has(['t/b next'])
    await eventually(() => local.node.broker.parts.deadLetters.size).toBe(1)
    await local.shows({ retries: key === 'out' ? 1 : 0 })
  })
})

test('a broker that answers QoS 2 with PUBACK gets no PUBREL, and a warning names the cause', async () => {
  const remote = await scriptedRemote()
  remote.connack = () => ({ sessionPresent: false })
  const local = await startSite({ url: remote.url, out: 'a', qos: 2, protocol: '3.1.1', messagesPerSecond: 5 })
  for (const n of numbers(3)) local.publish('a', n, { qos: 2 })
  await local.shows({ sent: 3, warning: 'the remote broker does not support QoS 2: set `qos: 1`' })
  expect([remote.accepted, remote.of('pubrel')]).toEqual([numbers(3), []])
})
