import { expect, test, vi } from 'vitest'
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
