import { describe, expect, test } from 'vitest'
import { balanceClients } from '../../src/cli/commands/cluster/client-balance.ts'
import type { MoveResult } from '../../src/cluster/client-moves.ts'
import type { SessionOptions, TestClient } from './support/client.ts'
import { TestCluster } from './support/test-cluster.ts'

interface Device {
  readonly id: string
  readonly options: SessionOptions
  readonly connections: TestClient[]
  node: string
  closedMs?: number | undefined
}

/** The node that a device reaches next. Undefined: it does not reconnect. */
type Router = (device: Device, fleet: Fleet) => string | undefined

const persistent: SessionOptions = { clean: false, expirySeconds: 1000 }
const stepMs = 100

/** Devices with wills that start on node a, and reconnect one second after a disconnect. */
class Fleet {
  readonly cluster: TestCluster
  readonly devices: Device[] = []
  /** It is on node a, and is not moved because its id is generated. */
  readonly monitor: TestClient
  readonly disconnectsMs: number[] = []
  turn = 0

  constructor(
    readonly nodes: readonly string[],
    readonly route: Router,
  ) {
    this.cluster = new TestCluster(nodes)
    this.monitor = this.cluster.client('a', '')
    this.cluster.subscribe(this.monitor, 'will/#')
    this.cluster.run(2000)
  }

  add(count: number, session: SessionOptions, filter?: string): void {
    for (let added = 0; added < count; added++) {
      const id = `d${this.devices.length}`
      const options = { ...session, will: { topic: `will/${id}`, payload: id } }
      const client = this.cluster.client('a', id, options)
      if (filter) this.cluster.subscribe(client, filter, 1)
      this.devices.push({ id, options, connections: [client], node: 'a' })
    }
  }

  get wills(): string[] {
    return this.monitor.received.map(({ text }) => text)
  }

  get mostDisconnects(): number {
    return Math.max(...this.devices.map(({ connections }) => connections.length - 1))
  }

  countOn(node: string): number {
    return this.devices.filter((device) => device.node === node && device.closedMs === undefined).length
  }

  run(ms: number): void {
    for (let passed = 0; passed < ms; passed += stepMs) {
      this.cluster.run(stepMs)
      const nowMs = this.cluster.time.now()
      for (const device of this.devices) {
        if (device.connections.at(-1)!.state !== 'closed') continue
        if (device.closedMs === undefined) this.disconnectsMs.push((device.closedMs = nowMs))
        const node = nowMs - device.closedMs >= 1000 ? this.route(device, this) : undefined
        if (node === undefined) continue
        Object.assign(device, { node, closedMs: undefined })
        device.connections.push(this.cluster.dial(node, device.id, device.options))
      }
    }
  }

  move(node: string, count: number, eachStep = () => {}, clientsPerSecond = 100): MoveResult {
    const results: MoveResult[] = []
    const { process, cluster } = this.cluster.machine(node)
    process.enter(() =>
      cluster.clientMoves.begin({ run: 'run', count, clientsPerSecond }, (done) => results.push(done)),
    )
    for (let steps = 0; results.length === 0 && steps < 1000; steps++) {
      eachStep()
      this.run(stepMs)
    }
    this.run(500)
    return results[0]!
  }

  balance(eachStep?: () => void) {
    const online = (node: string) => [node, this.cluster.machine(node).broker.sessions.online] as const
    const measure = () => Promise.resolve(new Map(this.nodes.map(online)))
    return balanceClients({ measure, move: (node, count) => Promise.resolve(this.move(node, count, eachStep)) }, 1000)
  }
}

const routers = {
  'a server list': ({ node }, { nodes }) => nodes[(nodes.indexOf(node) + 1) % nodes.length],
  'round robin': (_device, fleet) => fleet.nodes[fleet.turn++ % fleet.nodes.length],
  'least connections': (_device, fleet) => [...fleet.nodes].sort((x, y) => fleet.countOn(x) - fleet.countOn(y))[0],
} satisfies Record<string, Router>

describe.each(Object.entries<Router>(routers))('with %s', (_name, route) => {
  test.each(['ab', 'abc', 'abcd'])('the nodes %s are balanced without a lost message or a will', async (names) => {
    const fleet = new Fleet(names.split(''), route)
    fleet.add(24, persistent, 'news')
    fleet.add(12, { version: 4 })
    const sent: string[] = []
    const report = await fleet.balance(() => {
      sent.push(String(sent.length))
      fleet.monitor.publish('news', sent.at(-1)!, 1)
    })
    fleet.run(40_000)
    expect(report).toMatchObject({ isBalanced: true, missing: 0, cleanSubscribers: 0 })
    expect([...report.after.values()]).toEqual(fleet.nodes.map((node) => fleet.countOn(node) + Number(node === 'a')))
    expect(fleet.wills).toEqual([])
    for (const { connections } of fleet.devices.slice(0, 24))
      expect(new Set(connections.flatMap(({ received }) => received.map(({ text }) => text)))).toEqual(new Set(sent))
  })
})

test.each([5, 40])('of %i clients that always return, at most ten are disconnected, each once', async (count) => {
  const fleet = new Fleet(['a', 'b', 'c'], () => 'a')
  fleet.add(count, {})
  const report = await fleet.balance()
  fleet.run(40_000)
  expect(report).toMatchObject({ isBalanced: false, moved: 0, returned: Math.min(count, 10) })
  expect([report.obstacles.get('a'), fleet.mostDisconnects, fleet.countOn('a'), fleet.wills]).toEqual([
    'returning',
    1,
    count,
    [],
  ])
})

test.each([
  ['persistent', persistent],
  ['clean', {}],
])('a client with a %s session that does not come back has its will published once', (_name, session) => {
  const fleet = new Fleet(['a', 'b'], ({ id }) => (id === 'd0' ? undefined : 'b'))
  fleet.add(2, session)
  expect(fleet.move('a', 2)).toMatchObject({ moved: 1, missing: 1 })
  fleet.run(40_000)
  expect(fleet.wills).toEqual(['d0'])
})

test('a drain ends the batch, and publishes the held wills before the node leaves', () => {
  const fleet = new Fleet(['a', 'b'], () => undefined)
  const watcher = fleet.cluster.persistentSubscriber('b', 'watcher', 'will/#')
  fleet.add(1, {})
  const { process, cluster } = fleet.cluster.machine('a')
  const drain = () => {
    if (fleet.countOn('a') === 0 && !cluster.draining) process.enter(() => cluster.drain(100, () => {}))
  }
  expect(fleet.move('a', 1, drain).missing).toBe(1)
  expect(watcher.received.map(({ text }) => text)).toEqual(['d0'])
})

test('subscribers with a clean session are moved last, and are counted', () => {
  const fleet = new Fleet(['a', 'b'], () => 'b')
  fleet.add(2, persistent, 'news')
  fleet.add(2, {}, 'news')
  expect([fleet.move('a', 2), fleet.move('a', 2)].map(({ cleanSubscribers }) => cleanSubscribers)).toEqual([0, 2])
})

test('clients are disconnected at the given rate', () => {
  const fleet = new Fleet(['a', 'b'], () => 'b')
  fleet.add(10, {})
  const startMs = fleet.cluster.time.now()
  expect(fleet.move('a', 10, undefined, 2).moved).toBe(10)
  for (const [at, ms] of fleet.disconnectsMs.entries()) expect(ms - startMs).toBeGreaterThanOrEqual((at + 1) * 500)
})

test('no client is disconnected while a node is down', () => {
  const fleet = new Fleet(['a', 'b', 'c'], () => 'b')
  fleet.add(3, {})
  fleet.cluster.crash('c')
  fleet.run(1000)
  fleet.move('a', 3)
  expect(fleet.disconnectsMs).toEqual([])
})
