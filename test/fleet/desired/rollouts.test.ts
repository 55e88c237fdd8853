import { expect, test } from 'vitest'
import type { TestClient } from '../../cluster/support/client.ts'
import { intervalsOf, Meters } from './kit.ts'

type Reaction = 'obeys' | 'ignores' | 'dies' | 'confirms and dies'

/** Connected meters that report every two seconds, and are silent after twenty. */
class Site extends Meters {
  reaction: Reaction = 'obeys'
  readonly clients: TestClient[]
  readonly #intervals = new Map<TestClient, number>()

  constructor(nodes = ['a']) {
    super(Meters.with({ silentAfter: '20s' }, {}, nodes).cluster)
    this.clients = Array.from({ length: 12 }, (_, at) => this.#add(`m${at}`, nodes[at % nodes.length]!))
    this.pass(4)
  }

  /** How many meters have got this value. */
  reached(interval: number): number {
    return this.clients.filter((client) => intervalsOf(client).includes(interval)).length
  }

  pass(seconds: number): void {
    for (let second = 0; second < seconds; second += 2) {
      for (const [client, interval] of this.#intervals)
        client.publish(`status/${client.id}`, `{"interval":${interval}}`, 0)
      this.cluster.run(2000)
    }
  }

  async stagesOf(id: string, node?: string) {
    return (await this.ask((admin) => admin.show(id), node)).stages
  }

  #add(id: string, node: string): TestClient {
    const client = this.connect(id, { node })
    this.#intervals.set(client, 900)
    client.onPacket = (packet) => {
      if (packet.cmd !== 'publish' || this.reaction === 'ignores' || !this.#intervals.has(client)) return
      if (this.reaction !== 'dies') client.publish(`status/${id}`, String(packet.payload), 0)
      if (this.reaction !== 'obeys') this.#intervals.delete(client)
      else this.#intervals.set(client, (JSON.parse(String(packet.payload)) as { interval: number }).interval)
    }
    return client
  }
}

test.each([[['a']], [['a', 'b', 'c']]])(
  'stages double on the nodes %j, and then leave nothing but the value',
  async (nodes) => {
    const site = new Site(nodes)
    const id = await site.want(300, { all: true }, { stopAfterFailures: 2 })
    const reached = new Set<number>()
    for (let second = 0; second < 40; second += 2) {
      site.pass(2)
      reached.add(site.reached(300))
    }
    expect([...reached]).toEqual([2, 6, 12])
    for (const node of nodes) {
      expect(await site.stagesOf(id, node)).toBeUndefined()
      expect([...site.cluster.machine(node).broker.desired.values.rows].map(([key]) => key[0]).sort()).toEqual([
        'r',
        's',
      ])
    }
    expect(site.wake('new', 900)).toEqual([300])
  },
)

test.each([
  ['dies', {}, 30],
  ['confirms and dies', {}, 30],
  ['ignores', {}, 140],
  ['ignores', { answerWithin: 5 }, 10],
] as const)('a change stops if each meter %s (%j)', async (reaction, more, seconds) => {
  const site = new Site()
  site.reaction = reaction
  const id = await site.want(300, { all: true }, { stopAfterFailures: '15%', ...more })
  site.pass(seconds)
  expect([site.reached(300), await site.stagesOf(id)]).toEqual([
    2,
    { state: 'stopped', failureLimit: 2, reached: 2, inProgress: 0, succeeded: 0, failed: 2 },
  ])
  expect(Object.values(site.states()).filter((state) => state === 'pending stage')).toHaveLength(10)
})

test('a stop survives a restart, and a resume begins with a first stage', async () => {
  const site = new Site(['a', 'b', 'c'])
  site.reaction = 'dies'
  const id = await site.want(300, { all: true }, { stopAfterFailures: 1 })
  site.pass(40)
  site.cluster.add('d')
  site.restart('d')
  site.pass(6)
  expect([site.reached(300), (await site.stagesOf(id, 'd'))?.state]).toEqual([1, 'stopped'])
  site.reaction = 'obeys'
  await site.ask((admin) => admin.resumeChange(id), 'b')
  site.pass(2)
  expect(site.reached(300)).toBe(2)
  site.pass(40)
  expect([site.reached(300), await site.stagesOf(id)]).toEqual([12, undefined])
})

test('the devices that wait keep the earlier value, and all return to it when the change is removed', async () => {
  const site = new Site()
  await site.want(60)
  site.pass(2)
  const id = await site.want(300, { all: true }, { maxInProgress: 3 })
  site.pass(2)
  expect([site.reached(300), site.wake('reset', 900), site.wake('ahead', 300)]).toEqual([3, [60], []])
  await site.ask((admin) => admin.delete(id))
  site.pass(2)
  expect(new Set(site.clients.map((client) => intervalsOf(client).join()))).toEqual(new Set(['60', '60,300,60']))
})

test('a backend that subscribes to all topics takes no turn, until it reports like a device', async () => {
  const meters = new Meters()
  const backend = meters.cluster.client('a', 'backend', { username: 'backend' })
  meters.cluster.subscribe(backend, 'config/+', 1)
  await meters.want(60)
  await meters.want(300, { all: true }, { stopAfterFailures: 1 })
  meters.cluster.run(3000)
  expect([meters.wake('m1', 900), backend.texts]).toEqual([[300], []])
  meters.report(backend, { interval: 900 })
  expect(intervalsOf(backend)).toEqual([60])
})

test('a sleeper gets its turn within a short wake-up, and succeeds with a later one', async () => {
  const meters = new Meters()
  for (const id of ['m1', 'm2']) meters.wake(id, 900)
  await meters.want(300, { all: true }, { stopAfterFailures: 1 })
  expect([meters.wake('m2', 900), meters.wake('m1', 900)]).toEqual([[300], []])
  meters.cluster.run(60_000)
  expect([meters.wake('m1', 900), meters.wake('m2', 300), meters.wake('m1', 900)]).toEqual([[], [], [300]])
})

test.each(['status', 'site'])('a late packet in the same wake-up is no success (reports on %s/m1)', async (level) => {
  const meters = Meters.with({ silentAfter: '2m' })
  const client = meters.cluster.client('a', level === 'site' ? 'gateway' : 'm1', { username: 'm1' })
  meters.cluster.subscribe(client, 'config/m1', 1)
  meters.report(client, { interval: 900 }, `${level}/m1`)
  meters.wake('m2', 900)
  const id = await meters.want(300, { id: 'm*' }, { stopAfterFailures: 1 })
  const succeededAfter = async (seconds: number) => {
    meters.cluster.run(seconds * 1000)
    meters.report(client, { interval: 300 }, `${level}/m1`)
    meters.cluster.run(2000)
    return (await meters.ask((admin) => admin.show(id))).stages?.succeeded
  }
  expect([await succeededAfter(1), await succeededAfter(30), meters.wake('m2', 900)]).toEqual([0, 0, []])
  expect([await succeededAfter(30), meters.wake('m2', 900)]).toEqual([1, [300]])
})
