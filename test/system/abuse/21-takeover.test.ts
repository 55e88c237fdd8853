import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { describe, expect, test } from 'vitest'
import type { Hooks } from '../../../src/clients/connections/hooks.ts'
import { join, settle } from '../../conformance/kit.ts'
import { block, bytes, connect, only5, packet, u16, u32, type Version, versions } from '../../conformance/wire.ts'
import { startBroker, type TestBroker } from '../../support/broker.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { SeededRandom } from '../../support/random.ts'
import { RawClient } from '../../support/raw.ts'
import { connectNormalClients, Peer } from './kit.ts'
import { bySize } from '../../support/size.ts'

setFlagsFromString('--expose_gc')
const collect = runInNewContext('gc') as () => void

const clients = bySize(1000, 10_000)

describe('abuse 21: concurrent takeovers', () => {
  // CONNECTs are accepted in their order, or later in any order.
  for (const [name, later] of [
    ['let in at once', false],
    ['let in by a hook that answers in any order', true],
  ] as const)
    test(
      `${clients} clients with one client id subscribe, publish and disconnect, ${name}: one owner, no leak`,
      { tags: ['slow'] },
      async () => {
        const random = new SeededRandom(21)
        const unanswered: (() => void)[] = []
        const answer = () => unanswered.splice(random.below(unanswered.length), 1)[0]?.()
        let holdsLogIns = true
        const authenticate = () =>
          holdsLogIns ? new Promise<boolean>((resolve) => void unanswered.push(() => resolve(true))) : true
        const hooks: Hooks = later ? { authenticate } : {}
        const broker = await startBroker({ hooks })
        const { broker: core } = broker.node
        const peers: Peer[] = []
        let connection = core.accept(new Peer())
        connection.closed()
        for (let count = 0; count < clients; count++) {
          const peer = new Peer()
          peers.push(peer)
          const before = connection
          connection = core.accept(peer)
          const version = random.pick(versions)
          connection.data(bytes(randomConnect(version, random), ...packetsAfterConnect(version, random)))
          // The previous client does not know yet that its connection is closed.
          if (before.state !== 'closed' && random.once(2))
            before.data(bytes(...packetsAfterConnect(before.version, random)))
          if (random.once(10)) {
            connection.closed()
            peer.ended = true
          }
          while (unanswered.length > random.below(8)) answer()
          if (random.once(50)) await turn()
          expect(core.sessions.online).toBeLessThanOrEqual(1)
          expect(core.sessions.size).toBeLessThanOrEqual(1)
        }
        while (unanswered.length > 0) {
          answer()
          await turn()
        }
        await turn()
        // The remaining client is the last one that was accepted. All others were disconnected.
        const there = core.sessions.get('one')?.connection
        const alive = there === undefined ? 0 : 1
        expect([core.connections, core.sessions.online]).toEqual([alive, alive])
        expect(peers.filter(({ ended }) => !ended)).toHaveLength(alive)
        expectWhole(broker)
        holdsLogIns = false
        // A further connection works normally.
        const last = await join(broker, 'one', 5, { clean: true })
        expect([core.connections, core.sessions.online, core.sessions.size, core.tree.size]).toEqual([1, 1, 1, 0])
        if (there) expect(there.state).toBe('closed')
        await last.subscribe('t', 0)
        last.publish('t', 'x')
        expect(await last.expect('publish')).toMatchObject({ topic: 't' })
        await last.expectQuiet()
        expect(broker.log.filter(({ level }) => level === 'error')).toEqual([])
      },
    )

  test('keeps no reference to a closed connection', async () => {
    const server = new InProcessBroker()
    const connectClient = (clientId: string) =>
      new WeakRef(server.client(clientId, { keepalive: 60, clean: false }).connection)
    const over = Array.from({ length: 100 }, () => connectClient('one'))
    const there = connectClient('one')
    await turn()
    collect()
    expect(over.filter((connection) => connection.deref() !== undefined)).toHaveLength(0)
    expect(there.deref()?.state).toBe('connected')
  })

  for (const version of versions)
    test(`version ${version}: over sockets, only the last client stays connected`, async () => {
      const broker = await startBroker()
      const others = await connectNormalClients(broker, version)
      const all = await Promise.all(
        Array.from({ length: 200 }, async () => {
          const client = await RawClient.open(broker, version)
          return client.bytes(bytes(connect(version, { payload: ['one'] }), subscribe(version, 't/#')))
        }),
      )
      // An MQTT 3 client that is taken over before its CONNACK is only closed.
      await Promise.all(all.map((client) => (version === 5 ? client.expect('connack') : client.connack())))
      const last = await join(broker, 'one', version)
      await Promise.all(all.map((client) => gone(client)))
      expect(broker.node.broker.connections).toBe(3)
      expectWhole(broker)
      await last.subscribe('t/#', 1)
      last.publish('t/x', 'x')
      await last.expect('publish')
      await settle(last)
      await others.served()
    })
})

/** Reads until the connection closes. */
async function gone(client: RawClient): Promise<void> {
  while (!(client.closed && client.packets.length === 0)) await client.next().catch(() => {})
}

/** Checks that the subscription tree matches the sessions. */
function expectWhole({ node: { broker } }: TestBroker): void {
  const held = [...broker.sessions.values()].reduce((sum, { subscriptions }) => sum + subscriptions.size, 0)
  expect(broker.tree.size).toBe(held)
}

function randomConnect(version: Version, random: SeededRandom): Buffer {
  const clean = random.once(3) ? 2 : 0
  const expiry = block(0x11, u32(random.once(2) ? 3600 : 0))
  return connect(version, { flags: clean, payload: ['one'], ...(version === 5 && { properties: expiry }) })
}

/** Packets that a client sends directly after CONNECT. */
function packetsAfterConnect(version: Version, random: SeededRandom): Buffer[] {
  const filter = `t/${random.below(20)}`
  const all = [
    subscribe(version, filter),
    subscribe(version, `$share/g/${filter}`),
    packet(0xa2, u16(2), only5(version), filter),
    packet(0x32, filter, u16(1), only5(version), 'x'),
    packet(0x34, filter, u16(2), only5(version), 'x'),
    packet(0xe0),
  ]
  return all.filter(() => random.once(4))
}

function subscribe(version: Version, filter: string): Buffer {
  return packet(0x82, u16(1), only5(version), filter, 1)
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}
