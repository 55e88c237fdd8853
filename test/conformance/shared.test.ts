import { expect } from 'vitest'
import { startBroker, type TestBroker } from '../support/broker.ts'
import type { RawClient, Received } from '../support/raw.ts'
import { covers } from './covering.ts'
import {
  acknowledge,
  eachRow,
  receiveTexts,
  join,
  joinKept,
  publishEach,
  publishes,
  settle,
  publishText,
} from './kit.ts'
import { versions } from './wire.ts'

// subscribe.test.ts has the tests of malformed `$share/…` filters.

const idOf = (received: Received) => received.messageId as number
const lost = (broker: TestBroker) => broker.node.broker.ledger.lost['session-ended']

/** Connects members of one shared group for `t`. */
async function group(broker: TestBroker, ...names: string[]): Promise<RawClient[]> {
  const members = await Promise.all(names.map((name) => join(broker, name)))
  for (const member of members) await member.subscribe('$share/g/t', 2)
  return members
}

/** Waits until all messages have arrived, and acknowledges them. @returns the PUBLISH packets */
async function drain(client: RawClient): Promise<string[]> {
  const heard = (await client.remaining()).filter(({ cmd }) => cmd === 'publish')
  for (const received of heard) await acknowledge(client, received)
  await client.expectQuiet()
  return heard.map(publishText)
}

covers(['5:MQTT-4.8.2-3'], 'delivers each message to one member with its granted QoS; members take turns', async () => {
  const broker = await startBroker()
  const pub = await join(broker, 'pub')
  for (const version of versions) {
    const members = await Promise.all([0, 1, 2].map((at) => join(broker, `m${at}`, version)))
    for (const [qos, member] of members.entries()) await member.subscribe('$share/g/t', qos as 0 | 1 | 2)
    for (const published of [0, 1, 2]) {
      const counts = [0, 0, 0]
      for (let i = 0; i < 9; i++) {
        await publishEach(pub, [['x', published]])
        const heard = await Promise.all(members.map(drain))
        const chosen = heard.findIndex((one) => one.length > 0)
        expect(heard.flat()).toEqual([`t=x q${Math.min(chosen, published)}`])
        counts[chosen]!++
      }
      expect(counts).toEqual([3, 3, 3])
    }
    for (const member of members) await member.disconnect()
  }
})

covers(['5:MQTT-4.8.2-3'], 'a member with a low receive maximum takes its turn while it has room', async () => {
  const broker = await startBroker()
  const pub = await join(broker, 'pub')
  const small = await join(broker, 'small', 5, { properties: { receiveMaximum: 2 } })
  await small.subscribe('$share/g/t', 1)
  const [large] = (await group(broker, 'large')) as [RawClient]
  const counts = [0, 0]
  for (let i = 0; i < 20; i++) {
    await publishEach(pub, [['x', 1]])
    for (const [at, member] of [small, large].entries()) counts[at]! += (await drain(member)).length
  }
  expect(counts).toEqual([10, 10])
  // A member whose receive maximum is reached gets no more messages while another one can receive them.
  for (let i = 0; i < 10; i++) await publishEach(pub, [['x', 1]])
  expect(await publishes(small, 2)).toHaveLength(2)
  expect(await drain(large)).toHaveLength(8)
  await small.expectQuiet()
})

covers(
  ['5:MQTT-4.8.2-1', '5:MQTT-4.8.2-2'],
  'a group has a name and a filter; each group and each other subscriber gets a copy',
  async () => {
    const broker = await startBroker()
    const pub = await join(broker, 'pub')
    await eachRow(
      [
        [['$share/g/t'], 1],
        [['$share/g/t', '$share/h/t'], 2],
        [['$share/g/t', '$share/g/+', '$share/g/#'], 3],
        [['$share/g/t', 't'], 2],
        [['$share/g/t', '#', 't', '+'], 2],
        [['$share/ü g/t'], 1],
        [['$share/g/u', '$share/g//t'], 0],
      ] as const,
      async (filters, copies) => {
        // Two clients with the same subscriptions: one member of each group receives the message, and both clients receive it for their
        // normal subscription.
        const clients = [await join(broker, 'one'), await join(broker, 'two')]
        for (const client of clients) for (const filter of filters) await client.subscribe(filter, 0)
        await publishEach(pub, [['x', 1]])
        const plain = filters.some((filter) => !filter.startsWith('$share'))
        const heard = [...(await drain(clients[0]!)), ...(await drain(clients[1]!))]
        expect(heard).toHaveLength(copies + (plain ? 1 : 0))
      },
    )
  },
)

covers(
  ['5:MQTT-3.3.1-9'],
  'sends no retained messages for a new shared subscription, but delivers new ones',
  async () => {
    const broker = await startBroker()
    const pub = await join(broker, 'pub')
    await publishEach(pub, [['old', 1]], { retain: true })
    for (const rh of [0, 1, 2] as const)
      for (const rap of [false, true]) {
        const member = await join(broker, 'member')
        await member.subscribe('$share/g/t', 1, { rh, rap, id: 7 })
        await member.expectQuiet()
        await publishEach(pub, [['new', 1]], { retain: true })
        const [received] = await publishes(member, 1)
        expect(publishText(received!)).toBe(`t=new q1${rap ? ' retain' : ''}`)
        expect(received!.properties).toEqual({ subscriptionIdentifier: 7 })
      }
    expect(await (await join(broker, 'plain')).subscribe('t')).toBe(0)
  },
)

covers(['5:MQTT-4.8.2-3'], 'prefers online members, and those with more room', async () => {
  const broker = await startBroker()
  const pub = await join(broker, 'pub')
  const away = await joinKept(broker, 'away')
  await away.subscribe('$share/g/t', 2)
  await away.disconnect()
  const [busy, idle] = (await group(broker, 'busy', 'idle')) as [RawClient, RawClient]
  const heard = { busy: 0, idle: 0 }
  for (let i = 0; i < 20; i++) {
    await publishEach(pub, [['x', 1]])
    heard.idle += (await drain(idle)).length
    // This member does not acknowledge messages.
    await settle(busy)
  }
  busy.packets.length = 0
  expect(heard.idle).toBeGreaterThanOrEqual(18)
  await idle.disconnect()
  // The unacknowledged messages of the busy member can now only go to an offline session.
  await busy.disconnect()
  const back = await joinKept(broker, 'away')
  expect(await drain(back)).toHaveLength(20 - heard.idle)
})

covers(
  ['5:MQTT-4.5.0-1'],
  'while all members are offline, a message waits for one of them, and is delivered once',
  async () => {
    const broker = await startBroker()
    const names = ['one', 'two', 'three']
    for (const name of names) {
      const member = await joinKept(broker, name)
      await member.subscribe('$share/g/t', 1)
      await member.disconnect()
    }
    const pub = await join(broker, 'pub')
    await publishEach(
      pub,
      Array.from('abcdef', (payload) => [payload, 1] as const),
    )
    // The messages of the other members move to the first that returns.
    const first = await joinKept(broker, 'one')
    expect((await receiveTexts(first, 6)).sort()).toEqual(Array.from('abcdef', (payload) => `t=${payload} q1`))
    for (const name of names.slice(1)) expect(await drain(await joinKept(broker, name))).toEqual([])
    await first.expectQuiet()
  },
)

// The chosen member, and what happens to its messages when it leaves before they are acknowledged.
covers(
  ['5:MQTT-4.8.2-4', '5:MQTT-4.8.2-5'],
  'a returning member gets its messages again; another member gets QoS 1 messages of an ended one, never a sent QoS 2',
  async () => {
    const broker = await startBroker()
    const pub = await join(broker, 'pub')
    await eachRow(
      [
        ['QoS 1, comes back', 1, false, true],
        ['QoS 2, comes back', 2, false, true],
        ['QoS 2 and PUBREC, comes back', 2, true, true],
        ['QoS 1, gone for good', 1, false, false],
        ['QoS 2, gone for good', 2, false, false],
        ['QoS 2 and PUBREC, gone for good', 2, true, false],
      ] as const,
      async (_, qos, pubrec, returns) => {
        for (const version of versions) {
          const first = await joinKept(broker, 'first', version)
          await first.subscribe('$share/g/t', 2)
          await publishEach(pub, [['x', qos]])
          const [sent] = await publishes(first, 1)
          expect(publishText(sent!)).toBe(`t=x q${qos}`)
          const second = await join(broker, 'second', version)
          await second.subscribe('$share/g/t', 2)
          if (pubrec) {
            first.send({ cmd: 'pubrec', messageId: idOf(sent!) })
            await first.expect('pubrel')
          }
          await first.disconnect()
          await second.expectQuiet()
          const before = lost(broker)
          if (returns) {
            const back = await joinKept(broker, 'first', version)
            const again = await back.next()
            expect([again.cmd, again.messageId]).toEqual([pubrec ? 'pubrel' : 'publish', idOf(sent!)])
            if (!pubrec) expect(publishText(again)).toBe(`t=x q${qos} dup`)
            if (pubrec) back.send({ cmd: 'pubcomp', messageId: idOf(sent!) })
            else await acknowledge(back, again)
            await back.expectQuiet()
          }
          // A clean start ends the session permanently.
          const clean = await join(broker, 'first', version)
          const moves = !returns && qos === 1
          expect(await drain(second)).toEqual(moves ? ['t=x q1'] : [])
          expect(lost(broker) - before).toBe(returns || moves ? 0 : 1)
          await clean.disconnect()
          await second.disconnect()
          expect(broker.node.broker.pending).toBe(0)
        }
      },
    )
  },
)

covers(
  ['5:MQTT-4.8.2-5'],
  'when a clean session ends, other members get its unacknowledged and queued messages',
  async () => {
    const broker = await startBroker()
    const pub = await join(broker, 'pub')
    const leavingClient = await join(broker, 'leaver', 5, { properties: { receiveMaximum: 2 } })
    await leavingClient.subscribe('$share/g/t', 2)
    await publishEach(pub, [
      ['a', 1],
      ['b', 2],
      ['c', 2],
      ['d', 1],
      ['e', 2],
    ])
    expect(await receiveTexts(leavingClient, 2)).toEqual(['t=a q1', 't=b q2'])
    const [stayer] = (await group(broker, 'stayer')) as [RawClient]
    await leavingClient.drop()
    // `b` was in flight with QoS 2, so no other member may receive it. The others were not sent yet, or have QoS 1.
    expect((await receiveTexts(stayer, 4)).sort()).toEqual(['t=a q1', 't=c q2', 't=d q1', 't=e q2'])
    expect(lost(broker)).toBe(1)
  },
)

covers(['5:MQTT-4.8.2-6'], 'gives a message that a member refused to no other member', async () => {
  const broker = await startBroker()
  const pub = await join(broker, 'pub')
  for (const [qos, cmd] of [
    [1, 'puback'],
    [2, 'pubrec'],
  ] as const) {
    const [one] = (await group(broker, 'one')) as [RawClient]
    await publishEach(pub, [['x', qos]])
    const [received] = await publishes(one, 1)
    const [two] = (await group(broker, 'two')) as [RawClient]
    one.send({ cmd, messageId: idOf(received!), reasonCode: 0x83 })
    await one.expectQuiet()
    await one.disconnect()
    await two.expectQuiet()
    await two.disconnect()
  }
  expect(broker.node.broker.ledger.lost['refused-by-client']).toBe(2)
  expect(broker.node.broker.pending).toBe(0)
})

covers(['5:MQTT-3.10.4-1'], 'a group ends with its last member', async () => {
  const broker = await startBroker()
  const pub = await join(broker, 'pub')
  const [one, two] = (await group(broker, 'one', 'two')) as [RawClient, RawClient]
  const reason = async () => {
    pub.publish('t', 'x', { qos: 1, messageId: 1 })
    return (await pub.expect('puback')).reasonCode
  }
  one.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: ['$share/g/t'] })
  await one.expect('unsuback')
  expect(await reason()).toBe(0)
  expect(await reason()).toBe(0)
  expect(await drain(two)).toEqual(['t=x q1', 't=x q1'])
  await two.disconnect()
  expect(await reason()).toBe(0x10)
  await one.expectQuiet()
})
