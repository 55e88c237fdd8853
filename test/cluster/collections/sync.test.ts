import { expect, test } from 'vitest'
import type { LargeTableSync } from '../../../src/coordination/tables/large-tables.ts'
import { searchSeeds } from '../../support/search.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'
import { assemblyOf } from '../support/node.ts'

const names = ['a', 'b', 'c']
const yearMs = 365 * 86_400_000

class CollectionCluster {
  readonly syncs = new Map<string, LargeTableSync>()
  readonly cluster: TestCluster
  bytes = 0

  constructor(nodes = names, seed = 1, options: TestClusterOptions = {}) {
    const withBroker: TestClusterOptions['withBroker'] = (broker, { name }) => {
      this.syncs.set(name, assemblyOf(broker).sync!)
    }
    const crosses = (_from: string, _to: string, { length }: Uint8Array) => void (this.bytes += length)
    this.cluster = new TestCluster(nodes, { joinsAll: true, withBroker, crosses, ...options }, seed)
  }

  collections(node: string) {
    return this.cluster.machine(node).broker.parts.collections
  }

  users(node: string) {
    return this.collections(node).of<{ tenant: number }>('stored-users')
  }

  confirm(node: string): void {
    let isConfirmed = false
    this.collections(node).whenConfirmed(() => (isConfirmed = true))
    this.cluster.until(() => isConfirmed, 2000)
  }

  /** Runs until the node would accept clients. */
  catchUp(node: string): void {
    let isComplete: boolean | undefined
    this.cluster.node(node).whenReady(() => this.syncs.get(node)!.whenCaughtUp((result) => (isComplete = result)))
    this.cluster.until(() => isComplete !== undefined)
    expect(isComplete).toBe(true)
  }
}

test('a confirmed change is on all nodes, and survives a power cut of all', () => {
  const site = new CollectionCluster()
  const startMs = site.cluster.time.now()
  site.users('a').set('ann', { tenant: 1 })
  site.confirm('a')
  expect(site.cluster.time.now() - startMs).toBeLessThan(100)
  expect(names.map((node) => site.users(node).get('ann')?.tenant)).toEqual([1, 1, 1])
  for (const node of names) site.cluster.crash(node, 'power')
  site.cluster.restart('a')
  expect(site.users('a').get('ann')).toEqual({ tenant: 1 })
  site.catchUp('a')
})

test('a change reaches a node through a third one within a second', () => {
  const site = new CollectionCluster()
  site.cluster.partition(['a'], ['c'])
  site.users('a').set('ann', { tenant: 1 })
  site.cluster.until(() => site.users('c').has('ann'), 1000)
  site.confirm('a')
})

test.each([0, yearMs, -yearMs])('a deletion wins over a node that returns, with a clock that is off by %d ms', (ms) => {
  const site = new CollectionCluster()
  site.cluster.machine('c').stepClock(ms)
  site.users('c').set('ann', { tenant: 1 })
  site.confirm('c')
  site.cluster.run(500)
  site.cluster.crash('c')
  site.users('a').delete('ann')
  site.confirm('a')
  site.cluster.restart('c')
  expect(site.users('c').has('ann')).toBe(true)
  site.catchUp('c')
  expect(site.users('c').has('ann')).toBe(false)
  site.cluster.run(1000)
  expect(names.map((node) => site.users(node).size)).toEqual([0, 0, 0])
  site.users('c').set('ann', { tenant: 2 })
  site.confirm('c')
  expect(site.users('a').get('ann')).toEqual({ tenant: 2 })
})

test(
  'a new node gets all rows once before it accepts clients, and a returning node only what it has missed',
  { tags: ['full'] },
  () => {
    const site = new CollectionCluster(['a', 'b'])
    const [count, rowBytes] = [3000, 1000]
    const large = { tenant: 0, filler: 'x'.repeat(rowBytes) }
    for (let at = 0; at < count; at++) site.users('a').set(`device-${at}`, large)
    site.cluster.until(() => site.users('b').size === count)
    site.bytes = 0
    site.cluster.add('c')
    site.catchUp('c')
    expect(site.users('c').size).toBe(count)
    expect(site.bytes).toBeLessThan(1.2 * count * rowBytes)
    site.confirm('c')
    site.cluster.crash('c')
    for (let at = 0; at < 10; at++) site.users('a').delete(`device-${at}`)
    site.confirm('a')
    site.bytes = 0
    site.cluster.restart('c')
    site.catchUp('c')
    expect(site.users('c').size).toBe(count - 10)
    expect(site.bytes).toBeLessThan(0.1 * count * rowBytes)
  },
)

searchSeeds(
  'after crashes, partitions and clock steps all nodes agree, with each confirmed change',
  [4, 300],
  (seed) => {
    const networkConditions = { latencyMs: [1, 20], syncMs: [1, 20], spikeProbability: 0.02 } as const
    const site = new CollectionCluster(names, seed, { networkConditions, keeps: { checkpointBytes: 2048 } })
    const { cluster } = site
    const random = cluster.random.fork(9)
    /** Values that a confirmed change has replaced or deleted. */
    const replaced = new Set<number | undefined>()
    const [added, deleted] = [new Set<string>(), new Set<string>()]
    for (let id = 0; id < 150; id++) {
      const [node, key] = [random.pick(names), `ü${random.below(25)}`]
      const machine = cluster.machine(node)
      const change = (isDeletion: boolean): void => {
        const before = site.users(node).get(key)
        if (isDeletion && before) deleted.add(key)
        if (isDeletion) site.users(node).delete(key)
        else site.users(node).set(key, { tenant: id })
        site.collections(node).whenConfirmed(() => {
          if (before) replaced.add(before.tenant)
          if (!isDeletion) added.add(key)
        })
      }
      const others = names.filter((other) => other !== node)
      if (!machine.isUp) cluster.restart(node)
      else
        random.weighted<() => void>([
          [20, () => change(false)],
          [5, () => change(true)],
          [2, () => cluster.crash(node, random.pick(['kill', 'power'] as const))],
          [1, () => cluster.partition([node], others)],
          [1, () => cluster.breakLinks(node, random.pick(others))],
          [2, () => cluster.heal()],
          [1, () => machine.stepClock(random.pick([-yearMs, -5000, 5000, yearMs]))],
        ])()
      cluster.run(random.pick([0, 5, 50, 700]))
    }
    cluster.heal()
    for (const node of names) if (!cluster.machine(node).isUp) cluster.restart(node)
    cluster.until(() => names.every((node) => [...cluster.node(node).reachable()].length === 2), 120_000)
    cluster.run(10_000)
    const [first, ...rest] = names.map((node) => Object.fromEntries(site.users(node).entries()))
    expect(rest).toEqual([first, first])
    expect(site.users('a').size).toBe(Object.keys(first!).length)
    expect(replaced.size).toBeGreaterThan(10)
    expect(Object.values(first!).filter(({ tenant }) => replaced.has(tenant))).toEqual([])
    expect([...added].filter((key) => !deleted.has(key) && !first![key])).toEqual([])
  },
)

test('a drain waits until the other node has copied what it has missed', () => {
  const site = new CollectionCluster(['a', 'b'])
  const { cluster } = site
  cluster.partition(['a'], ['b'])
  cluster.run(10_000)
  for (let at = 0; at < 20_000; at++) site.users('a').set(`u${at}`, { tenant: at })
  cluster.run(100)
  cluster.heal()
  let result: [boolean, number] | undefined
  cluster.until(() => cluster.node('a').nodes.drainTargets().length > 0)
  cluster.node('a').drain(100, ({ done }) => (result = [done, site.users('b').size]))
  site.syncs.get('a')!.handOver(['b'])
  expect(cluster.node('a').unmoved()).toContainEqual(expect.stringContaining('users, rules or bans'))
  cluster.until(() => result !== undefined)
  expect(result).toEqual([true, 20_000])
})
