import { describe, expect, test } from 'vitest'
import type { Rates } from '../../../src/clients/limits/rates/throttle.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { join } from '../../conformance/kit.ts'
import { connectPacket } from '../../support/raw.ts'
import { startBroker } from '../../support/broker.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

const slow: Rates = { client: { messages: { perSecond: 10, burst: 10 } }, user: {}, over: 'slow' }
const refuse: Rates = { ...slow, over: 'refuse' }
const frames = (count: number, qos: 0 | 1 | 2 = 0) =>
  Array.from({ length: count }, (_, at) => ({
    cmd: 'publish' as const,
    topic: 'a',
    payload: 'x',
    qos,
    dup: false,
    retain: false,
    ...(qos > 0 && { messageId: at + 1 }),
  }))

describe('with `slow`, the broker', () => {
  test('stops reading from a client above its rate, and handles everything that it has sent', () => {
    const server = new InProcessBroker({ rates: slow })
    const { ledger } = server.broker
    const client = server.client('fast')
    client.send(...frames(30))
    // The eleventh message makes the balance negative, so the rest of the chunk is delayed.
    expect(ledger).toMatchObject({ published: 11, slowed: 1, overRate: 0 })
    client.send(...frames(1))
    expect(client.paused).toBe(true)
    server.advance(1000)
    expect(ledger.published).toBeGreaterThanOrEqual(18)
    expect(ledger.published).toBeLessThanOrEqual(22)
    server.advance(2000)
    expect(ledger.published).toBe(31)
    server.advance(1000)
    expect(client.paused).toBe(false)
    expect(client.closed).toBe(false)
  })

  test('does not apply the keep alive to a client that it does not read from', () => {
    const server = new InProcessBroker({ rates: { ...slow, client: { bytes: { perSecond: 10, burst: 10 } } } })
    const client = server.client('fast', { keepalive: 1 })
    client.publish('a', Buffer.alloc(100))
    server.advance(5000)
    expect(client.closed).toBe(false)
  })

  test('shares a rate between the clients of a user, and not with others', () => {
    const server = new InProcessBroker({
      rates: { ...slow, client: {}, user: { messages: { perSecond: 1, burst: 10 } } },
    })
    const of = (id: string, username: string) => server.client(id, { username, password: Buffer.from('x') })
    const [one, two, other] = [of('1', 'ann'), of('2', 'ann'), of('3', 'bob')]
    one.send(...frames(11))
    two.send(...frames(5))
    other.send(...frames(5))
    expect(server.broker.ledger.published).toBe(11 + 1 + 5)
  })

  test('handles the packets of a client that disconnects above its rate, and closes it within a second', () => {
    const server = new InProcessBroker({ rates: { ...slow, client: { bytes: { perSecond: 1, burst: 1 } } } })
    const client = server.client('fast')
    client.send(...frames(20))
    expect(server.broker.ledger.published).toBe(1)
    client.close()
    expect(server.broker.sessions.online).toBe(1)
    server.advance(1200)
    expect(server.broker.sessions.online).toBe(0)
    expect(server.broker.ledger.published).toBe(20)
  })

  test.for(['before', 'after'])(
    'handles the last packets of a client whose end is read %s its next CONNECT',
    (when) => {
      const server = new InProcessBroker({ rates: slow })
      const will = { topic: 'will', payload: Buffer.from('x'), qos: 0, retain: false } as const
      const old = server.client('fast', { will }).send(...frames(30))
      const leave = () => old.send(...frames(30), { cmd: 'disconnect' }).close()
      if (when === 'before') leave()
      const again = server.open().send(connectPacket(5, { clientId: 'fast' }))
      if (when === 'after') leave()
      server.advance(300)
      expect([server.broker.ledger.published, again.connection.state]).toEqual([60, 'connected'])
    },
  )

  test('handles the last packets of a client that reconnects between two pauses', () => {
    const server = new InProcessBroker({ rates: slow })
    const old = server.client('fast').send(...frames(11))
    server.advance(300)
    const again = server.open().send(connectPacket(5, { clientId: 'fast' }))
    old.send(...frames(30), { cmd: 'disconnect' }).close()
    server.advance(300)
    expect([server.broker.ledger.published, again.connection.state]).toEqual([41, 'connected'])
  })

  test('lets a client that keeps reconnecting gain no more than five seconds of its rate', () => {
    const server = new InProcessBroker({ rates: slow })
    let client = server.client('fast')
    for (let count = 0; count < 5; count++) {
      client.send(...frames(1000))
      client = server.open().send(connectPacket(5, { clientId: 'fast' }))
      server.advance(2000)
    }
    const [burst, perSecond, seconds] = [10, 10, 10]
    expect(server.broker.ledger.published).toBeGreaterThan(perSecond * seconds)
    expect(server.broker.ledger.published).toBeLessThanOrEqual(burst + perSecond * (seconds + 5))
  })

  test('takes over from a throttled client that stays, after a second and a limited amount of its input', () => {
    const server = new InProcessBroker({ rates: slow })
    const old = server.client('fast').send(...frames(30))
    const again = server.open().send(connectPacket(5, { clientId: 'fast' }))
    for (let count = 0; count < 100; count++) old.publish('a', Buffer.alloc(16_384))
    server.advance(1300)
    expect([old.closed, again.connection.state]).toEqual([true, 'connected'])
    expect(server.broker.ledger.published).toBeLessThan(75)
  })

  test('keeps the debt after a reconnect, also with a clean start', () => {
    const server = new InProcessBroker({ rates: slow })
    server
      .client('fast')
      .send(...frames(40))
      .close()
    server.advance(1100)
    server.client('fast').send(...frames(5))
    expect(server.broker.ledger.published).toBe(41)
  })

  test('logs the start and the end once each', () => {
    const server = new InProcessBroker({ rates: slow })
    const client = server.client('fast')
    for (let i = 0; i < 5; i++) {
      client.send(...frames(11))
      server.advance(3000)
    }
    client.send({ cmd: 'disconnect' })
    expect(server.log).toEqual([
      {
        fields: { client: 'fast', remote: '192.0.2.1:1' },
        message: 'client exceeds its rate limit: backpressure is applied until it is within the limit',
      },
      { fields: { client: 'fast', slowed: 5, refused: 0 }, message: 'exceeded its rate limit' },
    ])
  })
})

describe.each(['slow', 'refuse'] as const)('limits SUBSCRIBE and UNSUBSCRIBE, by %s', (over) => {
  const filters = (count: number) => Array.from({ length: count }, (_, at) => `f/${at}`)
  const subscribe = (count: number) => ({
    cmd: 'subscribe' as const,
    messageId: 1,
    subscriptions: filters(count).map((topic) => ({ topic, qos: 0 as const })),
  })
  const unsubscribe = (count: number) => ({
    cmd: 'unsubscribe' as const,
    messageId: 1,
    unsubscriptions: filters(count),
  })

  test('counts each filter as a message: accepts all, then stops reading', () => {
    const server = new InProcessBroker({ rates: { ...slow, over } })
    const client = server.client('fast')
    client.send(subscribe(10))
    expect(client.paused).toBe(false)
    for (const packet of [subscribe(10), unsubscribe(10)]) {
      client.send(packet)
      client.discardPackets()
      client.send({ cmd: 'pingreq' })
      expect(client.paused).toBe(true)
      server.advance(700)
      expect(client.takePackets()).toEqual([])
      server.advance(500)
      expect(client.takePackets()).toMatchObject([{ cmd: 'pingresp' }])
    }
    expect(server.broker.ledger).toMatchObject({ slowed: 2, overRate: 0 })
    expect(server.broker.tree.size).toBe(0)
  })

  test('counts their bytes, for many packets as well as for many filters', () => {
    const server = new InProcessBroker({ rates: { ...slow, over, client: { bytes: { perSecond: 100, burst: 100 } } } })
    const client = server.client('fast')
    client.send(...Array.from({ length: 1000 }, () => subscribe(1)))
    // Each message has three bytes: the 34th makes the balance negative, so the rest is delayed.
    expect(client.takePackets()).toHaveLength(34)
    server.advance(10_000)
    expect(client.takePackets().length).toBeLessThan(400)
  })

  test('counts them together with messages', () => {
    const server = new InProcessBroker({ rates: { ...slow, over } })
    const client = server.client('fast')
    client.send(subscribe(10), ...frames(5, 1))
    const { published, refused, overRate } = server.broker.ledger
    expect([published - refused, overRate]).toEqual(over === 'slow' ? [1, 0] : [0, 5])
  })
})

describe('with `refuse`, the broker', () => {
  test('MQTT 5: answers PUBACK and PUBREC with 0x97, and drops QoS 0; all are counted by reason', () => {
    const told: string[] = []
    const observer = { lost: (why: string, id: string) => void told.push(`${id} ${why}`) }
    const server = new InProcessBroker({ rates: refuse, observer })
    const client = server.client('fast')
    client.send(...frames(10), ...frames(1), ...frames(1, 1), ...frames(1, 2))
    expect(client.takePackets()).toMatchObject([
      { cmd: 'puback', reasonCode: Reason.quotaExceeded },
      { cmd: 'pubrec', reasonCode: Reason.quotaExceeded },
    ])
    const { ledger } = server.broker
    expect(ledger).toMatchObject({ published: 13, refused: 3, overRate: 3, slowed: 0 })
    expect(Object.fromEntries(ledger.refusals)).toEqual({ messageRateTooHigh: 3 })
    expect(told).toEqual(['fast over-rate', 'fast over-rate', 'fast over-rate'])
    server.advance(1000)
    client.send(...frames(1, 1))
    expect(client.takePackets()).toMatchObject([{ cmd: 'puback', reasonCode: Reason.noMatchingSubscribers }])
    expect(client.closed).toBe(false)
  })

  for (const version of [3, 4] as const)
    test(`MQTT ${version === 3 ? '3.1' : '3.1.1'}: closes the connection, as an acknowledgement would confirm the message`, () => {
      const server = new InProcessBroker({ rates: refuse })
      const client = server.client('fast', {}, version)
      client.send(...frames(12))
      expect(client.closed).toBe(false)
      client.send(...frames(1, 1))
      expect(client.takePackets()).toEqual([])
      expect(client.closed).toBe(true)
    })

  test('acknowledges a repeated QoS 2 message again, whatever the rate', () => {
    const server = new InProcessBroker({ rates: refuse })
    const client = server.client('fast')
    client.send(...frames(1, 2), ...frames(9))
    client.send(...frames(1, 2).map((packet) => ({ ...packet, dup: true })))
    expect(client.takePackets()).toMatchObject([{ reasonCode: Reason.noMatchingSubscribers }, { cmd: 'pubrec' }])
    expect(server.broker.ledger.refused).toBe(0)
  })
})

test('applies new rates to connected clients, which start without debts', () => {
  const server = new InProcessBroker({ rates: slow })
  const { broker } = server
  const client = server.client('fast')
  client.send(...frames(20))
  expect(broker.ledger.published).toBe(11)
  const limits = { ...broker.sessions.limits } as never
  broker.reload({ limits, rates: { ...slow, client: { messages: { perSecond: 1, burst: 5 } } } })
  // The delayed messages were processed; the new ones are counted from here.
  expect(broker.ledger.published).toBe(17)
  broker.reload({ limits })
  expect(broker.ledger.published).toBe(20)
  client.send(...frames(100))
  expect(broker.ledger.published).toBe(120)
  expect(client.connection.allowance).toBeUndefined()
})

test('applies the rates of a reloaded configuration, too', async () => {
  const broker = await startBroker()
  const client = await join(broker, 'fast')
  await broker.reload(undefined, { rates: { ...refuse, client: { messages: { perSecond: 1, burst: 1 } } } })
  for (const packet of frames(2, 1)) client.send(packet)
  for (const reasonCode of [Reason.noMatchingSubscribers, Reason.quotaExceeded])
    expect((await client.expect('puback')).reasonCode).toBe(reasonCode)
})

test('checks nothing without rates', () => {
  const server = new InProcessBroker()
  expect(server.client('any').connection.allowance).toBeUndefined()
})
