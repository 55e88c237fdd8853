// @run slow
import { expect, test } from 'vitest'
import type { AlarmCause } from '../../src/admin/alarms/alarm.ts'
import { LimitAlarms } from '../../src/admin/alarms/limits.ts'
import { clusterControl } from '../../src/admin/cluster/cluster-control.ts'
import { clusterRoutes } from '../../src/admin/routes/cluster.ts'
import { adminServices } from '../../src/admin/services.ts'
import { Reason } from '../../src/base/message/reason.ts'
import { MiB } from '../../src/base/util/units.ts'
import type { Limits } from '../../src/clients/limits/limits.ts'
import { memoryForSessions } from '../../src/sessions/memory-for-clients.ts'
import type { SessionOptions, TestClient } from './support/client.ts'
import { configOf } from './support/node.ts'
import { TestCluster } from './support/test-cluster.ts'

const small = 4 * MiB
const large = 256 * MiB
const persistent = { clean: false, expirySeconds: 10 ** 8 }

/** A cluster with a fleet of sleeping devices, each with three subscriptions. */
class Fleet {
  readonly cluster: TestCluster
  /** The memory that the gauge of a node reports. */
  readonly resident = new Map<string, number>()
  readonly enrolled: string[] = []
  #attempts = 0

  /** @param memory the limit of each node; undefined: it has none, and announces nothing */
  constructor(
    readonly memory: Record<string, number | undefined>,
    { logIns = false, limits = {} }: { logIns?: boolean; limits?: Partial<Limits> } = {},
  ) {
    this.cluster = new TestCluster(Object.keys(memory), {
      joinsAll: true,
      logIns,
      configOf: (node) => {
        const limitBytes = memory[node]
        if (limitBytes === undefined) return configOf({ logIns }, 'fsync')
        const sessionBytes = memoryForSessions(limitBytes)
        return { ...configOf({ logIns, limits: { sessionBytes, ...limits } }, 'fsync'), memory: { limitBytes } }
      },
      gaugeOf: (node) => ({
        read: () => {
          const bytes = this.resident.get(node) ?? 0
          return { residentBytes: bytes, usefulBytes: bytes, heapShare: 0 }
        },
        collect() {},
      }),
    })
    this.cluster.run(2000)
  }

  connect(node: string, id: string, options: SessionOptions = persistent): TestClient {
    const client = this.cluster.dial(node, id, options)
    this.cluster.until(() => client.state !== 'new')
    return client
  }

  subscribe(client: TestClient, filter: string): number | undefined {
    this.cluster.subscribe(client, filter, 1)
    return client.granted
  }

  retain(client: TestClient, topic: string, payload = 'on'): number {
    const id = client.publish(topic, payload, 1, { retain: true })
    this.cluster.until(() => client.hasAck(id))
    return client.acked.at(-1)!.reason
  }

  /** @returns whether the device has its session and all its subscriptions */
  enrol(node: string, username?: string): boolean {
    const id = `device-${this.#attempts++}`
    const client = this.connect(node, id, { ...persistent, ...(username && { username, password: 'secret' }) })
    if (client.state !== 'connected') return false
    const isComplete = ['set', 'config', 'update/#'].every((leaf) => this.subscribe(client, `d/${id}/${leaf}`) === 1)
    client.disconnect()
    this.enrolled.push(id)
    this.cluster.run(30)
    return isComplete
  }

  /** Enrols devices on these nodes in turn, until each refuses. @returns how many were accepted */
  fill(nodes: string, username?: string, most = 2000): number {
    let count = 0
    while (count < most) {
      const accepted = [...nodes].filter((node) => this.enrol(node, username)).length
      if (accepted === 0) break
      count += accepted
    }
    this.cluster.run(3000)
    return count
  }

  remove(node: string, count: number): void {
    for (const id of this.enrolled.splice(-count)) this.connect(node, id, {}).disconnect()
    this.cluster.run(5000)
  }

  restart(node: string): void {
    this.cluster.crash(node)
    this.cluster.restart(node)
    this.cluster.run(8000)
  }

  lastRefusal(node: string): string {
    return this.cluster.machine(node).broker.sessions.clusterRoom.lastRefusal
  }

  alarms(node: string): AlarmCause[] {
    const { broker, process } = this.cluster.machine(node)
    const all = [...new LimitAlarms(adminServices(broker)).problems(process.now())]
    return all.filter(({ reason }) => reason?.startsWith('cluster-'))
  }

  estimate(node: string): { devices: number; node: string } | undefined {
    return this.cluster.node(node).capacity.estimate()
  }

  /** A known device resumes on one node, and gets a message from a new client of another. */
  expectServed(id: string, node: string, senderNode: string): void {
    const device = this.connect(node, id)
    expect([device.state, device.present]).toEqual(['connected', true])
    const backend = this.connect(senderNode, `backend-of-${id}`, {})
    expect(this.subscribe(backend, `d/${id}/state`)).toBe(1)
    this.cluster.publish(backend, `d/${id}/set`, ['off'])
    this.cluster.until(() => device.received.length === 1)
    for (const client of [device, backend]) client.disconnect()
  }
}

test('a full cluster refuses new devices, serves the known ones, starts again, and has room after deletions', () => {
  const fleet = new Fleet({ a: small, b: small, c: small })
  const expected = fleet.estimate('a')!.devices
  let devices = fleet.fill('abc', undefined, 0.5 * expected)
  expect(fleet.alarms('a')).toEqual([])
  devices += fleet.fill('abc', undefined, 0.35 * expected)
  expect(fleet.alarms('a')).toMatchObject([
    { reason: 'cluster-filling', remedy: expect.stringContaining('memory.limitBytes') as string },
  ])
  devices += fleet.fill('abc')
  expect(devices / expected).toBeGreaterThan(0.85)
  expect(devices / expected).toBeLessThan(1.2)
  expect(fleet.estimate('b')!.devices).toBeLessThan(5)
  expect(fleet.connect('a', 'new').reason).toBe(Reason.quotaExceeded)
  expect(fleet.alarms('a').map(({ text }) => text)).toContainEqual(
    expect.stringMatching(
      /rejected [\d,]+ times?, because the cluster is full: memory\.limitBytes of node . is reached/,
    ),
  )

  for (const [at, id] of fleet.enrolled.slice(0, 6).entries()) fleet.expectServed(id, 'abc'[at % 2]!, 'c')
  for (const node of 'abc') fleet.restart(node)
  fleet.expectServed(fleet.enrolled[6]!, 'b', 'a')
  expect(fleet.fill('abc')).toBeLessThan(10)

  fleet.remove('a', 100)
  expect(fleet.fill('abc')).toBeGreaterThan(45)
})

test('the smallest node decides and is named, also while it is down', () => {
  const fleet = new Fleet({ a: large, b: large, c: small / 2 })
  const first = fleet.fill('ab', undefined, 100)
  fleet.cluster.crash('c')
  fleet.cluster.run(20_000)
  expect(fleet.fill('ab', undefined, 5000)).toBeGreaterThan(first)
  expect(fleet.lastRefusal('a')).toBe('the cluster is full: memory.limitBytes of node c is reached')
  expect(fleet.estimate('a')).toEqual({ devices: 0, node: 'c' })
  fleet.expectServed(fleet.enrolled[0]!, 'b', 'a')

  fleet.restart('c')
  expect(fleet.cluster.node('c').capacity.fill!.part).toBeGreaterThan(0.6)
  expect(fleet.cluster.node('c').capacity.fill!.part).toBeLessThan(1.3)
})

test('a node that is full of its own sessions does not stop the others', () => {
  const fleet = new Fleet({ a: 2 * small, b: 2 * small, c: 2 * small })
  expect(fleet.fill('a')).toBeGreaterThan(100)
  expect(fleet.estimate('b')!.devices).toBeGreaterThan(50)
  expect(fleet.fill('bc', undefined, 50)).toBe(50)
})

test('a low limits.sessionBytes limits only the sessions of its node', () => {
  const fleet = new Fleet({ a: large, b: large, c: large }, { limits: { sessionBytes: 41_000 } })
  const counts = [...'abc'].map((node) => fleet.fill(node))
  expect(counts).toEqual([counts[0], counts[0], counts[0]])
  expect(fleet.lastRefusal('c')).toBe('')
})

test.for(['careless', 'careless@north'])('the user %s leaves room for the others', (user) => {
  const fleet = new Fleet({ a: small, b: small, c: small }, { logIns: true })
  expect(fleet.fill('abc', user)).toBeGreaterThan(200)
  expect(fleet.lastRefusal('a')).toMatch(
    /^user "careless.* has used up its fair-share quota of memory\.limitBytes of node .$/,
  )
  // Its sessions also take all that they can of the margin.
  for (const [at, id] of fleet.enrolled.slice(0, 30).entries()) {
    const client = fleet.connect('abc'[at % 3]!, id, { ...persistent, username: user, password: 'secret' })
    for (let filter = 0; fleet.subscribe(client, `more/${id}/${filter}`) === 1; filter++);
  }
  fleet.cluster.run(3000)
  expect([...'abc'].map((node) => fleet.enrol(node, 'honest'))).toEqual([true, true, true])
})

test('nodes that announce nothing limit nothing, and a fleet that they have admitted is served', () => {
  const fleet = new Fleet({ a: undefined, b: undefined, c: undefined })
  expect(fleet.fill('abc', undefined, 150)).toBe(150)
  expect(fleet.estimate('a')).toBeUndefined()

  Object.assign(fleet.memory, { b: large, c: small / 8 })
  for (const node of 'bc') fleet.restart(node)
  expect([...'abc'].map((node) => fleet.enrol(node))).toEqual([false, false, false])
  for (const node of 'abc') fleet.expectServed(fleet.enrolled['abc'.indexOf(node) + 1]!, node, 'c')

  fleet.cluster.node('c').drain(1000, () => {})
  fleet.cluster.run(3000)
  expect(fleet.enrol('a')).toBe(true)
})

test('a known device keeps its place after a clean start on another node', () => {
  const fleet = new Fleet({ a: large, b: large, c: small })
  fleet.fill('a', undefined, 100)
  fleet.resident.set('c', 0.76 * small)
  fleet.fill('a')
  expect(fleet.enrol('b')).toBe(false)
  const device = fleet.connect('b', fleet.enrolled[0]!, { ...persistent, clean: true })
  expect([device.state, fleet.subscribe(device, 'd/set'), fleet.retain(device, 'd/state')]).toEqual([
    'connected',
    1,
    16,
  ])
})

test('measured memory stops new devices, and beyond the margin new retained topics', () => {
  const fleet = new Fleet({ a: large, b: small })
  const backend = fleet.connect('a', 'backend', {})
  fleet.retain(backend, 'known')
  // With few devices, they are not the cause.
  fleet.resident.set('b', 0.79 * small)
  fleet.cluster.run(3000)
  expect(fleet.enrol('a')).toBe(true)

  fleet.resident.delete('b')
  fleet.fill('b', undefined, 90)
  fleet.resident.set('b', 0.79 * small)
  fleet.cluster.run(3000)
  expect(fleet.enrol('a')).toBe(false)
  expect(fleet.retain(backend, 'new')).toBe(Reason.quotaExceeded)
  backend.publish('new', 'on', 0, { retain: true })
  expect(fleet.retain(backend, 'known', 'a longer state')).toBe(Reason.noMatchingSubscribers)
  const { retained } = fleet.cluster.machine('a').broker
  expect([retained.get('new'), retained.get('known')?.payloadLength]).toEqual([undefined, 14])

  fleet.resident.delete('b')
  fleet.cluster.run(3000)
  expect([fleet.enrol('a'), fleet.retain(backend, 'new')]).toEqual([true, Reason.noMatchingSubscribers])
})

test('one abandoned session gives way to one new device', () => {
  // Routes grow by pages, one of which would use up the margin of a small node.
  const fleet = new Fleet({ a: large, b: 2 * small }, { limits: { abandonedSeconds: 100 } })
  fleet.fill('a', undefined, 100)
  fleet.resident.set('b', 0.75 * 2 * small)
  fleet.fill('a')
  const { sessions, ledger } = fleet.cluster.machine('a').broker
  const { size } = sessions
  fleet.cluster.run(170_000)
  expect([fleet.enrol('a'), fleet.enrol('a')]).toEqual([true, true])
  fleet.cluster.run(3000)
  expect([sessions.size, ledger.abandonedSessions]).toEqual([size, 2])
})

test('the admin route has the estimate', async () => {
  const { cluster } = new Fleet({ a: large, b: small })
  const { sessions } = cluster.machine('a').broker
  const [status] = clusterRoutes(clusterControl({ cluster: cluster.node('a'), clusterId: 'city', sessions, left() {} }))
  expect(await status!.handle({} as never)).toMatchObject({
    room: { devices: expect.any(Number) as number, node: 'b' },
  })
})
