import { describe, expect, test } from 'vitest'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import type { BufferDefinition } from '../../../src/outputs/definition.ts'
import type { Outputs } from '../../../src/outputs/outputs.ts'
import type { Sink } from '../../../src/outputs/sink.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { bufferDefinition, SimulatedOutputs } from '../../sim/outputs.ts'
import { acknowledged } from '../../store/golden/make-state.ts'
import { assemblyOf } from '../../cluster/support/node.ts'

const refused = 0x97
/** With its topic, a message has 1,000 bytes. */
const text = (name: string): string => name.padEnd(997)

/** A buffer for 100 messages on node a, whose destination is down. */
function setUp(changes: Partial<BufferDefinition> = {}, options: TestClusterOptions = {}) {
  let definition = bufferDefinition('out', { node: 'a', maxBytes: 100_000, ...changes })
  const outputs = new SimulatedOutputs([])
  outputs.definitionsOf = () => [definition]
  const table = outputs.table('out')
  table.isUp = false
  const shared = { joinsAll: true, withBroker: outputs.attach, logIns: true, limits: { sharePercent: 50 } }
  const cluster = new TestCluster(['a', 'b', 'c'], { ...shared, ...options })
  const runs = (node: string) => outputs.reader(cluster.machine(node), 'out') !== undefined
  cluster.until(() => runs('a'))
  cluster.run(300)
  const client = (node: string, username: string) => cluster.client(node, username, { username })
  return {
    cluster,
    table,
    client,
    outputs,
    figures: (node = 'a') => outputs.buffers(cluster.machine(node)).stored('out')!.figures(),
    fullOwners: () => outputs.buffers(cluster.machine('a')).stored('out')!.fullOwners,
    /** Publishes one by one until a message is refused. @returns the number of accepted ones */
    fill: (node: string, user: string, most = 120): number => {
      const publisher = client(node, user)
      let count = 0
      for (; count < most && acknowledged(cluster, publisher, 't/a', text(user)) !== refused; count++) cluster.run(30)
      publisher.disconnect()
      return count
    },
    burst: (node: string, user: string, count: number, qos: 0 | 1 = 1): void => {
      const publisher = client(node, user)
      for (let n = 0; n < count; n++) publisher.publish('t/a', text(`${user} ${n}`), qos)
      cluster.run(500)
    },
    moveTo: (node: string): void => {
      definition = { ...definition, node }
      for (const machine of cluster.machines.values())
        machine.process.enter(() => outputs.configure(machine, [definition]))
      cluster.until(() => runs(node))
    },
  }
}

type Site = ReturnType<typeof setUp>

describe('a buffer that rejects', () => {
  test.each(['a', 'b'])('gives each user on node %s a share of what the others leave', (node) => {
    const { fill, figures, fullOwners, table, cluster } = setUp()
    expect(['eve', 'ann', 'bob'].map((user) => fill(node, user))).toEqual([50, 25, 17])
    expect(fullOwners()).toEqual(['eve', 'ann', 'bob'].map((user) => JSON.stringify([null, user])))
    table.isUp = true
    cluster.until(() => figures().lagMessages === 0, 60_000)
    cluster.run(300)
    expect([fullOwners(), fill(node, 'eve')]).toEqual([[], 120])
  })

  test.each<[string, (site: Site) => void]>([
    ['a restart', ({ cluster }) => (cluster.crash('a', 'power'), cluster.restart('a'))],
    ['a move', ({ moveTo }) => moveTo('c')],
    ['the failure of its node', ({ cluster }) => cluster.crash('a')],
    [
      'a rewind',
      ({ cluster, table, figures, outputs }) => {
        table.isUp = true
        cluster.until(() => figures().lagMessages === 0, 60_000)
        table.isUp = false
        cluster.machine('a').process.enter(() => outputs.reader(cluster.machine('a'), 'out')!.rewind('earliest'))
      },
    ],
  ])('keeps the shares after %s', (_, change) => {
    const site = setUp()
    site.fill('b', 'eve')
    change(site)
    site.cluster.run(3000)
    expect([site.fill('b', 'eve'), site.fill('b', 'ann', 20)]).toEqual([0, 20])
  })

  test('leaves the others their room when a node has accepted more than a share', () => {
    const { cluster, burst, fill, figures } = setUp()
    cluster.crash('a')
    cluster.run(2000)
    burst('b', 'eve', 150)
    cluster.restart('a')
    cluster.run(3000)
    expect([figures().lagMessages, fill('c', 'eve'), fill('c', 'ann') > 20]).toEqual([150, 0, true])
    expect(figures().dropped).toBe(0)
  })

  test.each(['a', 'b'])('drops and counts QoS 0 above the share, from node %s', (node) => {
    const { cluster, burst, fill, figures } = setUp()
    burst(node, 'eve', 200, 0)
    const { lagMessages } = figures()
    expect([lagMessages < 55, cluster.machine('a').broker.ledger.lostTotal]).toEqual([true, 200 - lagMessages])
    expect(fill(node, 'ann', 20)).toBe(20)
  })

  test('keeps a delayed message of a user without room until there is some', () => {
    const { cluster, client, fill, figures, table } = setUp()
    const count = fill('a', 'eve')
    client('b', 'eve').publish('$delayed/1/t/a', 'late')
    cluster.run(3000)
    expect(figures().lagMessages).toBe(count)
    table.isUp = true
    cluster.until(() => table.texts.includes('late'), 60_000)
  })

  test('keeps such delayed messages at a start, before the shares are counted', () => {
    const { cluster, client, fill, figures, table } = setUp()
    const count = fill('a', 'eve')
    const eve = client('a', 'eve')
    for (let n = 0; n < 40; n++) acknowledged(cluster, eve, '$delayed/1/t/a', text(`late ${n}`))
    cluster.run(3000)
    cluster.crash('a', 'power')
    cluster.restart('a')
    cluster.run(3000)
    expect(figures().lagMessages).toBe(count)
    table.isUp = true
    cluster.until(() => table.texts.length === count + 40, 60_000)
  })

  describe.each(['a', 'b'])('with the size of what arrives on node %s', (node) => {
    const large = (count: number): string => 'x'.repeat(count * 1000 - 3)

    test.each([
      [0, 53, refused],
      [0, 49, 0],
      [45, 54, refused],
      [30, 22, refused],
      [30, 19, 0],
    ])('after %i kB, a message of %i kB gets the code %i', (before, size, code) => {
      const { cluster, client, fill, figures } = setUp()
      cluster.run(1000)
      fill(node, 'eve', before)
      expect(acknowledged(cluster, client(node, 'eve'), 't/a', large(size)) ?? 0).toBe(code)
      cluster.run(300)
      expect([figures().lagMessages, fill(node, 'ann', 20)]).toEqual([before + (code === 0 ? 1 : 0), 20])
    })

    test.each([0, 1] as const)('large messages with QoS %i in one turn leave the others their room', (qos) => {
      const { cluster, client, fill, figures } = setUp()
      cluster.run(1000)
      const eve = client(node, 'eve')
      for (let n = 0; n < 3; n++) eve.publish('t/a', large(48), qos)
      cluster.run(2000)
      expect([figures().lagMessages, fill(node, 'ann', 20)]).toEqual([node === 'b' && qos === 1 ? 3 : 1, 20])
    })

    test('a large delayed message waits for the unsent ones, also if it exceeds the whole share', () => {
      const { cluster, client, fill, figures, table } = setUp()
      fill(node, 'eve', 30)
      acknowledged(cluster, client(node, 'eve'), '$delayed/1/t/a', large(60))
      cluster.run(3000)
      expect(figures().lagMessages).toBe(30)
      table.isUp = true
      cluster.until(() => table.texts.length === 31, 60_000)
    })

    test.each([
      [[60], 0],
      [[40], 40],
      [[30, 30, 30], 30],
    ])('of simultaneous commits of %j kB, %i kB are committed', (sizes, committed) => {
      const { cluster, client, figures, table } = setUp()
      cluster.run(1000)
      const eve = client(node, 'eve')
      for (const [id, size] of sizes.entries())
        for (let n = 0; n < size; n++) acknowledged(cluster, eve, `$tx/${id}/t/a`, text(`${id} ${n}`))
      const others = sizes.map((_, id) => cluster.client(node, `other-${id}`, { username: 'eve' }))
      for (const [id, other] of others.entries()) other.publish(`$tx/${id}/$commit`, '', 1)
      cluster.run(1000)
      expect(figures().lagMessages).toBe(committed)
      if (sizes.length === 1) return
      table.isUp = true
      cluster.until(() => figures().lagMessages === 0, 60_000)
      cluster.run(300)
      expect(acknowledged(cluster, eve, '$tx/1/$commit', '') ?? 0).toBe(0)
    })
  })

  test.each<TestClusterOptions>([{ logIns: false }, { limits: { sharePercent: 100 } }])(
    'has no shares with %j',
    (options) => expect(setUp({}, options).fill('a', 'eve')).toBe(100),
  )
})

test.each([false, true])('drop-oldest removes the messages of the user that has most, in segments: %s', (packs) => {
  const { cluster, burst, figures, table } = setUp({ overflow: 'drop-oldest' })
  const { destination } = cluster.machine('a').broker.destinations.hosted.get('$output/out')!
  if (packs) Object.assign(destination.tailLimit, { offsets: 7 })
  for (let round = 0; round < 5; round++) {
    burst('b', 'ann', 2)
    burst('b', 'eve', 130)
  }
  expect(figures()).toMatchObject({ lagMessages: 100, dropped: 560 })
  expect(destination.logs[0]!.storedBytes).toBeLessThan(220_000)
  table.isUp = true
  cluster.until(() => figures().lagMessages === 0, 60_000)
  const ann = Array.from({ length: 10 }, (_, n) => `ann ${n % 2}`)
  expect(table.texts).toEqual([...ann, ...Array.from({ length: 90 }, (_, n) => `eve ${40 + n}`)])
  cluster.audit()
})

test('the output names the user whose share is used up, and the reason of a refusal does too', () => {
  const sink = { window: 1, open() {}, close() {} } as unknown as Sink
  const buffer = bufferDefinition('out', { maxBytes: 10_000, filters: ['$tenant/north/t/#'] })
  let outputs!: Outputs
  const withBroker = (broker: FleetBroker): void => {
    outputs = assemblyOf(broker).outputs
    outputs.configure([
      { ...buffer, kind: '', to: '', when: undefined, batch: 1, fingerprint: '', createSink: () => sink },
    ])
  }
  const cluster = new TestCluster(['a'], { logIns: true, withBroker })
  cluster.run(1000)
  const eve = cluster.client('a', 'eve', { username: 'eve@north' })
  const reasons = new Set<string | undefined>()
  eve.onPacket = (packet) => void (packet.cmd === 'puback' && reasons.add(packet.properties?.reasonString))
  cluster.publish(eve, 't/a', Array<string>(12).fill(text('')))
  expect(outputs.hosted.get('out')!.stats()).toMatchObject({
    lagMessages: 9,
    isFull: false,
    warning: expect.stringContaining('the fair-share quota of user "eve@north"') as unknown,
  })
  expect([...reasons].at(-1)).toContain('the fair-share quota of user "eve@north" in $output/out is full')
})
