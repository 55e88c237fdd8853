import { describe, expect, test, vi } from 'vitest'
import type { RewriteRule } from '../../../src/broker/rewrite/rules.ts'
import { configOf, parseConfig } from '../../cluster/support/node.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'

const persistent = { clean: false, expirySeconds: 10_000 }
const { rewrite, autoSubscribe } = parseConfig({
  rewrite: [{ from: 'v1/+/cmd', to: 'devices/$1/commands' }],
  autoSubscribe: [{ who: { clientIds: ['mute'] }, filter: 'v1/%c/cmd' }],
})

function start(): TestCluster {
  const config = { ...configOf({ logIns: true }, 'fsync'), rewrite, autoSubscribe }
  const cluster = new TestCluster(['a', 'b'], { joinsAll: true, logIns: true, stores: 'disk', configOf: () => config })
  cluster.run(3000)
  return cluster
}

function command(cluster: TestCluster, node: string, id: string, text: string, username = 'ops'): void {
  cluster.publish(cluster.client(node, `backend-${text}`, { username }), `devices/${id}/commands`, [text])
  cluster.run(500)
}

test('queued messages keep their old topic after a crash and a move, within their tenant', () => {
  const cluster = start()
  const options = { ...persistent, username: 'ann@north' }
  const first = cluster.client('a', 'old', options)
  cluster.subscribe(first, 'v1/old/#', 1)
  first.disconnect()
  for (const tenant of ['north', 'south']) command(cluster, 'b', 'old', tenant, `ops@${tenant}`)
  cluster.crash('a')
  cluster.restart('a')
  cluster.run(5000)
  const second = cluster.client('b', 'old', options)
  cluster.publish(cluster.client('a', 'peer', { username: 'bob@north' }), 'v1/old/cmd', ['live'])
  cluster.run(500)
  expect(second.received.map(({ topic, text }) => `${topic} ${text}`)).toEqual(['v1/old/cmd north', 'v1/old/cmd live'])
})

test('a sleeping device gets the commands for the new topic after a restart that adds the rule', () => {
  let config = configOf({}, 'fsync')
  const cluster = new TestCluster(['a'], { stores: 'disk', configOf: () => config })
  cluster.persistentSubscriber('a', 'old', 'v1/old/cmd').disconnect()
  cluster.crash('a')
  config = { ...config, rewrite }
  cluster.restart('a')
  cluster.run(1000)
  command(cluster, 'a', 'old', 'off')
  const old = cluster.client('a', 'old', persistent)
  cluster.run(500)
  expect(old.received).toMatchObject([{ topic: 'v1/old/cmd', text: 'off' }])
})

test('the two sessions of a network partition keep the filters of both when they are merged', () => {
  const cluster = start()
  const options = { ...persistent, username: 'ann' }
  cluster.partition(['a'], ['b'])
  cluster.run(20_000)
  const first = cluster.client('a', 'old', options)
  cluster.subscribe(first, 'v1/old/cmd', 1)
  first.disconnect()
  const second = cluster.client('b', 'old', options)
  cluster.subscribe(second, 'devices/old/commands', 1)
  cluster.heal()
  cluster.run(30_000)
  const third = cluster.client('b', 'old', options)
  command(cluster, 'a', 'old', 'off')
  expect(third.received.map(({ topic }) => topic).sort()).toEqual(['devices/old/commands', 'v1/old/cmd'])
})

test('every node knows an automatic subscription when CONNACK arrives', () => {
  const cluster = start()
  const backend = cluster.client('b', 'backend', { username: 'ops' })
  const mute = cluster.client('a', 'mute', { username: 'mute' })
  cluster.publish(backend, 'devices/mute/commands', ['off'])
  cluster.run(500)
  expect(mute.received).toMatchObject([{ topic: 'v1/mute/cmd', text: 'off', qos: 1 }])
})

test('while a node runs 0.9.0, only clean sessions get rewritten subscriptions', () => {
  const cluster = start()
  vi.spyOn(cluster.machine('a').broker.parts.releases, 'olderNodes').mockReturnValue(['b'])
  const codes = [persistent, {}].map((options, at) => {
    const client = cluster.client('a', `old-${at}`, { ...options, username: 'ann' })
    cluster.subscribe(client, 'v1/old/cmd', 1)
    return client.granted
  })
  expect(codes).toEqual([0x83, 1])
})

describe('a change of the rules', () => {
  const names = ['a', 'b', 'c']
  const added = rewrite!
  const clientIds = Array.from({ length: 9000 }, (_, at) => `meter-${at}`)
  const long: RewriteRule[] = [...added, { from: 'x', to: 'y', who: { clientIds } }]

  class Fleet {
    readonly cluster: TestCluster
    #sent = 0
    #rules: readonly RewriteRule[]

    constructor(rules: readonly RewriteRule[]) {
      this.#rules = rules
      const config = configOf({}, 'fsync')
      this.cluster = new TestCluster(names, { stores: 'disk', configOf: () => ({ ...config, rewrite: this.#rules }) })
      this.cluster.run(3000)
      for (const node of names) this.cluster.persistentSubscriber(node, `on-${node}`, 'v1/m/cmd', 1).disconnect()
    }

    change(node: string, rules: readonly RewriteRule[], how: 'reload' | 'restart'): void {
      this.#rules = rules
      const { broker } = this.cluster.machine(node)
      if (how === 'reload') return broker.reload({ limits: broker.parts.limits, rewrite: rules })
      this.cluster.crash(node)
      this.cluster.restart(node)
      this.cluster.until(() => this.cluster.node(node).ready)
    }

    /** For three seconds. */
    publishOn(nodes: readonly string[]): void {
      const publishers = nodes.map((node) => this.cluster.client(node, `backend-${node}`))
      for (let round = 0; round < 15; round++) {
        for (const client of publishers) this.cluster.publish(client, 'v1/m/cmd', [String(this.#sent++)])
        this.cluster.run(200)
      }
    }

    filtersOn(node: string, id = `on-${node}`): string[] {
      return [...this.cluster.machine(node).broker.sessions.get(id)!.subscriptions.keys()]
    }

    expectAllDelivered(filter: string): void {
      this.cluster.run(10_000)
      expect(names.map((node) => this.filtersOn(node))).toEqual(names.map(() => [filter]))
      for (const node of names) {
        const client = this.cluster.client(node, `on-${node}`, persistent)
        this.cluster.run(1000)
        const received = client.received.map(({ topic, text }) => `${topic} ${text}`)
        expect(received.sort()).toEqual(Array.from({ length: this.#sent }, (_, at) => `v1/m/cmd ${at}`).sort())
      }
    }
  }

  test.each<['reload' | 'restart', string, readonly RewriteRule[], readonly RewriteRule[]]>([
    ['reload', 'devices/m/commands', [], added],
    ['reload', 'v1/m/cmd', added, []],
    ['restart', 'devices/m/commands', [], added],
    ['restart', 'v1/m/cmd', long, []],
  ])('by a %s of one node after the other loses nothing, and ends with %s', (how, filter, before, after) => {
    const fleet = new Fleet(before)
    for (const node of names) {
      fleet.change(node, after, how)
      fleet.publishOn(names)
    }
    fleet.expectAllDelivered(filter)
  })

  test('waits for a node that is down', () => {
    const fleet = new Fleet([])
    fleet.cluster.crash('c')
    fleet.cluster.run(20_000)
    for (const node of ['a', 'b']) fleet.change(node, added, 'reload')
    fleet.publishOn(['a', 'b'])
    expect(fleet.filtersOn('a')).toEqual(['v1/m/cmd'])
    fleet.cluster.restart('c')
    fleet.publishOn(['a', 'b'])
    fleet.expectAllDelivered('devices/m/commands')
  })

  test('gives a subscription that is made meanwhile both topics', () => {
    const fleet = new Fleet([])
    const canRenew = vi.spyOn(fleet.cluster.machine('c').broker.parts.releases, 'olderNodes').mockReturnValue(['a'])
    for (const node of names) fleet.change(node, added, 'reload')
    fleet.publishOn(names)
    fleet.cluster.persistentSubscriber('a', 'late', 'v1/m/cmd', 1).disconnect()
    expect(fleet.filtersOn('a', 'late')).toEqual(['v1/m/cmd', 'devices/m/commands'])
    canRenew.mockRestore()
    fleet.publishOn(names)
    fleet.expectAllDelivered('devices/m/commands')
  })

  test('reaches a node that has crashed just before the others began to use it', () => {
    const fleet = new Fleet([])
    const { cluster } = fleet
    const canRenew = vi.spyOn(cluster.machine('a').broker.parts.releases, 'olderNodes').mockReturnValue(['b'])
    for (const node of names) fleet.change(node, added, 'reload')
    cluster.run(5000)
    cluster.crash('c')
    canRenew.mockRestore()
    cluster.run(20_000)
    fleet.publishOn(['a'])
    cluster.restart('c')
    fleet.expectAllDelivered('devices/m/commands')
  })

  test('is not made by a new node that joins with other rules', () => {
    const fleet = new Fleet(added)
    fleet.change('a', [], 'reload')
    fleet.cluster.add('d')
    fleet.cluster.run(5000)
    fleet.publishOn(['a', 'd'])
    fleet.expectAllDelivered('devices/m/commands')
  })
})
