// @run first
import { beforeEach, expect, vi } from 'vitest'
import { Denied, type Hooks } from '../../src/clients/connections/hooks.ts'
import { startBroker, type TestBroker } from '../support/broker.ts'
import { RawClient, type Transport } from '../support/raw.ts'
import { covers } from './covering.ts'
import { advanceClock, join, publishText, stopClock } from './kit.ts'
import {
  answer,
  block,
  bytes,
  connect,
  departures,
  each,
  expectRefusal,
  hex,
  only5,
  packet,
  type Part,
  transports,
  u16,
  u32,
  type Version,
  versions,
} from './wire.ts'

// Sections 3.1.2.5 to 3.1.2.7, 3.1.3.2 to 3.1.3.4 and 3.14.4: wills.

beforeEach(stopClock)

interface WillFields {
  readonly version?: Version
  readonly transport?: Transport
  readonly id?: string
  readonly clean?: boolean
  readonly keepAliveSeconds?: number
  readonly expirySeconds?: number
  readonly delaySeconds?: number
  /** Further properties of the will. */
  readonly properties?: readonly Part[]
  readonly topic?: string
  readonly payload?: string
  readonly qos?: number
  readonly retain?: boolean
}

function connectWithWill(fields: WillFields): Buffer {
  const { version = 5, id = 'c', clean = true, keepAliveSeconds = 0, expirySeconds = 0, delaySeconds } = fields
  const { properties = [], topic = 'gone', payload = 'x', qos = 0, retain = false } = fields
  const delay = delaySeconds === undefined ? [] : [0x18, u32(delaySeconds)]
  return connect(version, {
    flags: (clean ? 2 : 0) | 4 | (qos << 3) | (retain ? 0x20 : 0),
    keepAliveSeconds,
    properties: block(0x11, u32(expirySeconds)),
    payload: [id, only5(version, ...delay, ...properties), topic, payload],
  })
}

/** Connects a client with a will. */
async function joinWithWill(broker: TestBroker, fields: WillFields = {}): Promise<RawClient> {
  const client = await RawClient.open(broker, fields.version ?? 5, fields.transport)
  expect(await answer(client, connectWithWill(fields))).toBe(0)
  return client
}

/** Starts a broker with a subscriber that receives all wills. */
async function start(hooks: Hooks = {}) {
  const departed = departures()
  const broker = await startBroker({ hooks, observer: departed.observer, limits: { keepAliveSeconds: 65_535 } })
  const observerClient = await join(broker, 'witness')
  await observerClient.subscribe('#', 2)
  const other = await join(broker, 'other')
  /** Waits for the next will. */
  const nextWill = async () => publishText(await observerClient.expect('publish'))
  /** Checks that no will was published: the next message is that of another client. */
  const expectNoWill = async () => {
    other.publish('nothing')
    expect(await nextWill()).toBe('nothing= q0')
  }
  /** Drops a client, and waits for the broker to see it. */
  const drop = async (client: RawClient, id = 'c') => {
    await client.drop()
    await departed.of(id)
  }
  /**
   * Advances the clock, and checks that no will is published. The delayed will of another client shows that the broker has processed
   * the time change.
   */
  const advance = async (seconds: number) => {
    await drop(await joinWithWill(broker, { id: 'clock', topic: 'clock', delaySeconds: 1, expirySeconds: 60 }), 'clock')
    advanceClock(seconds)
    expect(await nextWill()).toBe('clock=x q0')
    await expectNoWill()
  }
  return { broker, observerClient, nextWill, expectNoWill, drop, advance }
}

type Action = (client: RawClient, version: Version, broker: TestBroker) => Promise<void>
const keepAliveSeconds = 100

const publishing: Record<string, Action> = {
  'the connection is lost': (client) => client.drop(),
  'a second CONNECT': (client) => client.bytes(connect(5)).expectDisconnect(0x82),
  'a malformed packet': (client) => client.bytes(packet(0x82, u16(1))).expectDisconnect(0x81),
  'a keep alive timeout': (client) => {
    advanceClock(1.5 * keepAliveSeconds + 1)
    return client.expectDisconnect(0x8d)
  },
  'a session takeover': async (client, version, broker) => {
    await join(broker, 'c', version)
    await client.expectDisconnect(0x8e)
  },
}
const publishing5: Record<string, Action> = {
  'DISCONNECT with will message': (client) => client.disconnect(4),
  'DISCONNECT with an error': (client) => client.disconnect(0x80),
  'malformed DISCONNECT': (client) => client.bytes('e0 01 01').expectDisconnect(0x82),
  'DISCONNECT with a session expiry that was 0 in CONNECT': (client) =>
    client.bytes(packet(0xe0, 0, block(0x11, u32(1)))).expectDisconnect(0x82),
}
const discarding: Record<string, Action> = {
  DISCONNECT: (client) => client.bytes('e0 00').expectClosed(),
  'DISCONNECT, followed by other packets': (client) => client.bytes('e0 00 e0 01 04 00 00').expectClosed(),
}
const discarding5: Record<string, Action> = {
  'DISCONNECT with reason 0': (client) => client.bytes('e0 01 00').expectClosed(),
  'DISCONNECT with reason 0 and properties': (client) =>
    client.bytes(packet(0xe0, 0, block(0x1f, 'why'))).expectClosed(),
}

for (const transport of transports)
  for (const version of versions) {
    covers(
      ['5:MQTT-3.1.2-7', '5:MQTT-3.1.2-8', '3.1.1:MQTT-3.1.2-8'],
      `a will is published when the connection ends without a normal DISCONNECT, version ${version} over ${transport}`,
      () =>
        each(version === 5 ? { ...publishing, ...publishing5 } : publishing, async (go) => {
          for (const clean of [true, false]) {
            if (go === publishing5['DISCONNECT with a session expiry that was 0 in CONNECT'] && !clean) continue
            const { broker, nextWill, expectNoWill } = await start()
            const expirySeconds = clean ? 0 : 60
            const client = await joinWithWill(broker, { version, transport, clean, expirySeconds, keepAliveSeconds })
            await expectNoWill()
            await go(client, version, broker)
            expect(await nextWill()).toBe('gone=x q0')
            await expectNoWill()
          }
        }),
    )

    covers(
      ['5:MQTT-3.1.2-8', '5:MQTT-3.1.2-10', '5:MQTT-3.14.4-3', '3.1.1:MQTT-3.1.2-10', '3.1.1:MQTT-3.14.4-3'],
      `a normal DISCONNECT discards the will, version ${version} over ${transport}`,
      () =>
        each(version === 5 ? { ...discarding, ...discarding5 } : discarding, async (go) => {
          for (const clean of [true, false]) {
            const { broker, expectNoWill } = await start()
            const expirySeconds = clean ? 0 : 60
            await go(await joinWithWill(broker, { version, transport, clean, expirySeconds }), version, broker)
            await expectNoWill()
            // A later connection of the same session does not publish it either.
            const again = await join(broker, 'c', version, { clean })
            await again.drop()
            await expectNoWill()
          }
        }),
    )
  }

for (const version of versions) {
  covers(
    ['5:MQTT-3.1.2-12', '5:MQTT-3.1.2-14', '5:MQTT-3.1.2-15', '3.1.1:MQTT-3.1.2-16', '3.1.1:MQTT-3.1.2-17'],
    `a will has the topic, payload, QoS and retain flag of CONNECT, version ${version}`,
    async () => {
      for (const qos of [0, 1, 2])
        for (const retain of [false, true])
          for (const payload of ['', 'payload', 'x'.repeat(30_000)]) {
            const { broker, nextWill, observerClient } = await start()
            await observerClient.publish('a/b', 'old', { retain: true }).expect('publish')
            await (await joinWithWill(broker, { version, topic: 'a/b', payload, qos, retain })).drop()
            expect(await nextWill()).toBe(`a/b=${payload} q${qos}`)
            // A retained will replaces the retained message; an empty one removes it.
            const late = await join(broker, 'late', version)
            await late.subscribe('a/b', 2)
            const kept = retain ? payload : 'old'
            if (kept !== '')
              expect(publishText(await late.expect('publish'))).toBe(`a/b=${kept} q${retain ? qos : 0} retain`)
            await late.expectQuiet()
          }
    },
  )

  covers(
    ['5:MQTT-3.1.2-10', '3.1.1:MQTT-3.1.2-10', '3.1.1:MQTT-3.1.2-12'],
    `a will is published once, and only for the connection whose CONNECT had it, version ${version}`,
    async () => {
      const { broker, nextWill, expectNoWill, drop, advance } = await start()
      const kept = { version, clean: false, expirySeconds: 60 }
      await drop(await joinWithWill(broker, kept))
      expect(await nextWill()).toBe('gone=x q0')
      const without = { clean: false, ...(version === 5 && { properties: { sessionExpiryInterval: 60 } }) }
      await drop(await join(broker, 'c', version, without))
      await expectNoWill()
      await drop(await joinWithWill(broker, { ...kept, payload: 'second' }))
      expect(await nextWill()).toBe('gone=second q0')
      // The end of the session does not publish a will again, nor a discarded one.
      await advance(61)
      await (await joinWithWill(broker, kept)).disconnect()
      await advance(61)
    },
  )
}

covers(
  ['5:MQTT-3.1.3-10', '5:MQTT-3.1.2-8'],
  'a will is published with its properties in order, but without the will delay',
  async () => {
    const { broker, observerClient } = await start()
    const forwarded: Part[] = [0x01, 1, 0x03, 'text/plain', 0x08, 'answer/to', 0x09, 'correlation']
    const users: Part[] = [0x26, 'b', '1', 0x26, 'a', '2', 0x26, 'b', '', 0x26, 'b', '1']
    const properties = [...users, 0x02, u32(60), ...forwarded]
    for (const delay of [{}, { delaySeconds: 0 }]) {
      await (await joinWithWill(broker, { properties, ...delay })).drop()
      const { raw } = await observerClient.expect('publish')
      expect(raw).toEqual(packet(0x30, 'gone', block(0x02, u32(60), ...users, ...forwarded), bytes(hex('78'))))
    }
  },
)

covers(['5:MQTT-3.1.2-8'], 'the message expiry of a will starts when the will is published', async () => {
  const { broker, observerClient, drop } = await start()
  const late = await join(broker, 'late', 5, { properties: { sessionExpiryInterval: 3600 } })
  await late.subscribe('gone', 1)
  await late.disconnect()
  const client = await joinWithWill(broker, {
    qos: 1,
    expirySeconds: 3600,
    delaySeconds: 100,
    properties: [0x02, u32(50)],
  })
  await drop(client)
  advanceClock(101)
  await observerClient.expect('publish')
  advanceClock(20)
  const back = await join(broker, 'late', 5, { clean: false, properties: { sessionExpiryInterval: 3600 } })
  const { messageExpiryInterval } = (await back.expect('publish')).properties as Record<string, number>
  expect(messageExpiryInterval).toBeLessThanOrEqual(30)
})

// ── delay ────────────────────────────────────────────────────────────────────────────────────────────────────────

covers(
  ['5:MQTT-3.1.2-8'],
  'a will is published after its delay, or at the end of its session if that is earlier',
  async () => {
    const rows: readonly (readonly [delaySeconds: number, expirySeconds: number, afterSeconds: number])[] = [
      [100, 1000, 100],
      [100, 100, 100],
      [1000, 100, 100],
      [0xffff_ffff, 100, 100],
      [100, 0, 0],
      [0, 100, 0],
      [0, 0, 0],
    ]
    for (const [delaySeconds, expirySeconds, afterSeconds] of rows) {
      const { broker, nextWill, drop, advance } = await start()
      await drop(await joinWithWill(broker, { delaySeconds, expirySeconds }))
      if (afterSeconds > 0) {
        await advance(afterSeconds - 5)
        advanceClock(6)
      }
      expect(await nextWill()).toBe('gone=x q0')
    }
  },
)

covers(
  ['5:MQTT-3.1.2-8', '5:MQTT-3.1.3-9'],
  'a delayed will is not published when its client reconnects before the delay ends',
  async () => {
    const { broker, nextWill, drop, advance } = await start()
    const kept = { delaySeconds: 100, expirySeconds: 1000, clean: false }
    for (const returns of ['after it left', 'by takeover'] as const) {
      const client = await joinWithWill(broker, kept)
      if (returns === 'after it left') await drop(client)
      await advance(90)
      const back = await joinWithWill(broker, { ...kept, payload: 'second' })
      await advance(20)
      // The new will has its own delay.
      await drop(back)
      await advance(90)
      advanceClock(11)
      expect(await nextWill()).toBe('gone=second q0')
    }
  },
)

covers(
  ['5:MQTT-3.1.2-8', '5:MQTT-3.1.3-9'],
  'a delayed will is published when its client reconnects after the delay',
  async () => {
    const { broker, nextWill, expectNoWill, drop } = await start()
    const kept = { delaySeconds: 100, expirySeconds: 1000, clean: false }
    await drop(await joinWithWill(broker, kept))
    advanceClock(101)
    await joinWithWill(broker, { ...kept, payload: 'second' })
    expect(await nextWill()).toBe('gone=x q0')
    await expectNoWill()
  },
)

covers(['5:MQTT-3.1.2-8'], 'a clean start ends the session and publishes its delayed will immediately', async () => {
  for (const offline of [true, false]) {
    const { broker, nextWill, expectNoWill, drop } = await start()
    const client = await joinWithWill(broker, { delaySeconds: 100, expirySeconds: 1000 })
    if (offline) await drop(client)
    await joinWithWill(broker, { payload: 'second', delaySeconds: 100, expirySeconds: 1000, clean: true })
    expect(await nextWill()).toBe('gone=x q0')
    await expectNoWill()
  }
})

covers(['5:MQTT-3.1.2-8'], 'DISCONNECT 0x04 keeps the delay, unless it ends the session', async () => {
  for (const [expirySeconds, afterSeconds] of [
    [undefined, 100],
    [600, 100],
    [50, 50],
    [0, 0],
  ] as const) {
    const { broker, nextWill, advance } = await start()
    const client = await joinWithWill(broker, { delaySeconds: 100, expirySeconds: 1000 })
    await client.disconnect(4, expirySeconds === undefined ? {} : { sessionExpiryInterval: expirySeconds })
    if (afterSeconds > 0) {
      await advance(afterSeconds - 5)
      advanceClock(6)
    }
    expect(await nextWill()).toBe('gone=x q0')
  }
})

// ── wills that are refused ────────────────────────────────────────────────────────────────────────────────────────

covers(['5:MQTT-3.1.2-8', '3.1.1:MQTT-3.1.2-8'], 'the will of a refused client is not published', async () => {
  // The delay after a failed log-in needs a clock that runs.
  vi.restoreAllMocks()
  const { broker, expectNoWill, observerClient } = await start({
    authenticate: ({ username, id }) => {
      if (username === 'never') return new Promise(() => {})
      return id === 'c' ? Promise.resolve(false) : true
    },
  })
  for (const version of versions) {
    await expectRefusal(broker, version, connectWithWill({ version }), version === 5 ? 0x87 : 5)
    const client = await RawClient.open(broker, version)
    client.bytes(connect(version, { flags: 0x86, payload: ['c', only5(version), 'gone', 'x', 'never'] }))
    await client.drop()
  }
  await expectNoWill()
  await observerClient.expectQuiet()
})

covers(['5:MQTT-3.1.2-8'], 'a will is not published when its client has lost the permission for it', async () => {
  let allowed = true
  const asked: boolean[] = []
  const { broker, expectNoWill, drop } = await start({
    authorizePublish(_, { will }) {
      if (!will) return true
      asked.push(allowed)
      if (!allowed) throw new Denied()
      return true
    },
  })
  for (const version of versions) {
    allowed = true
    const client = await joinWithWill(broker, { version })
    allowed = false
    await drop(client)
    await expectNoWill()
  }
  expect(asked).toEqual([true, false, true, false, true, false])
})

covers(
  ['5:MQTT-3.1.3-11', '5:MQTT-3.1.4-1', '3.1.1:MQTT-3.1.4-1'],
  'a CONNECT whose will has an invalid topic is refused',
  async () => {
    const { broker } = await start()
    const rows: readonly (readonly [topic: string, v5: number, v3: number | undefined])[] = [
      ['', 0x90, undefined],
      ['#', 0x90, undefined],
      ['a/+/b', 0x90, undefined],
      ['$SYS/broker/version', 0x87, 5],
      ['$share/group/a', 0x87, 5],
    ]
    for (const transport of transports)
      for (const version of versions)
        for (const [topic, v5, v3] of rows)
          await expectRefusal(broker, version, connectWithWill({ version, topic }), version === 5 ? v5 : v3, transport)
  },
)
