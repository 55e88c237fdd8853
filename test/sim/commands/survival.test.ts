import { expect, test, vi } from 'vitest'
import type { DrainProgress } from '../../../src/cluster/drain.ts'
import { ReplicatedTable } from '../../../src/coordination/tables/table.ts'
import { partsOfKey, rowKinds } from '../../../src/fleet/commands/rows.ts'
import type { TestClient } from '../../cluster/support/client.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { listOf } from '../../fleet/devices/kit.ts'
import { Deployment } from '../replica/deployment.ts'
import { accept, outcomesOf } from './kit.ts'

const options: TestClusterOptions = { logIns: true, joinsAll: true }

/** Connects a device with a clean session, and gives it time to get its commands. */
function wake(cluster: TestCluster, node: string, id: string): TestClient {
  const client = cluster.client(node, id, { username: id })
  cluster.subscribe(client, `devices/${id}/set`, 1)
  cluster.run(2000)
  return client
}

/** Sends "off" to all devices, and returns at the moment of the answer. @returns the states that a node shows */
function send(cluster: TestCluster, node: string): (node: string) => Record<string, string> {
  const { broker } = cluster.machine(node)
  const { id } = accept(broker, listOf(broker), 'off')
  let isConfirmed = false
  broker.commands.whenConfirmed(() => (isConfirmed = true))
  cluster.until(() => isConfirmed)
  return (at) => Object.fromEntries(outcomesOf(cluster.machine(at).broker, id).map((one) => [one.name.id, one.state]))
}

function restart(cluster: TestCluster, node: string, how: 'kill' | 'power'): void {
  cluster.crash(node, how)
  cluster.restart(node)
  cluster.until(() => cluster.machine(node).ready)
}

test.each(['kill', 'power'] as const)('a command survives a crash (%s) at the moment of its acceptance', (how) => {
  const cluster = new TestCluster(['a'], options)
  wake(cluster, 'a', 'lamp').disconnect()
  const states = send(cluster, 'a')
  restart(cluster, 'a', how)
  expect(wake(cluster, 'a', 'lamp').texts).toEqual(['off'])

  restart(cluster, 'a', 'kill')
  expect([wake(cluster, 'a', 'lamp').texts, states('a')]).toEqual([[], { lamp: 'acknowledged' }])
})

test('a drain hands a command to a node that was unreachable when the command was accepted', () => {
  const cluster = new TestCluster(['a', 'b'], options)
  wake(cluster, 'a', 'lamp').disconnect()
  cluster.partition(['a'], ['b'])
  const states = send(cluster, 'a')
  let report: DrainProgress | undefined
  expect(cluster.node('a').drain(1000, (progress) => (report = progress))).toBe(true)
  // The rows that were on their way are lost.
  cluster.breakLinks('a', 'b')
  cluster.run(2000)
  expect([report, states('b')]).toEqual([undefined, {}])

  cluster.heal()
  cluster.until(() => report !== undefined)
  expect([report!.done, states('b')]).toEqual([true, { lamp: 'waiting' }])
  cluster.node('a').leave()
  cluster.run(20)
  cluster.crash('a')
  // The drained node may be deleted now, so the other one must have the command on its disk.
  restart(cluster, 'b', 'power')
  expect([wake(cluster, 'b', 'lamp').texts, states('b')]).toEqual([['off'], { lamp: 'acknowledged' }])
})

test('a node that was cut off sends the commands that it has missed in their order', () => {
  const cluster = new TestCluster(['a', 'b'], { ...options, bytesPerMs: 1000 })
  const lamp = wake(cluster, 'b', 'lamp')
  const { broker } = cluster.machine('a')
  cluster.until(() => listOf(broker).length > 0)
  const texts = ['1', '2', '3', '4', '5', '6']
  cluster.partition(['a'], ['b'])
  cluster.breakLinks('a', 'b')
  // Each payload fills a frame, so the commands arrive one by one.
  for (const text of texts) accept(broker, listOf(broker), text.padEnd(40_000))
  cluster.run(500)
  cluster.heal()
  cluster.until(() => lamp.received.length === texts.length)
  expect(lamp.texts.map((text) => text.trimEnd())).toEqual(texts)
})

test('a command that only the replica of a lost node has reaches its device through another node', () => {
  const site = new Deployment(['a', 'b', 'c'], { ...options, destinations: new Map() })
  for (const machine of site.machines.values()) machine.start()
  site.until(() => site.ready.length === 3)
  site.run(4000)
  wake(site, 'a', 'lamp').disconnect()
  site.partition(['a'], ['b', 'c'])
  const states = send(site, 'a')
  site.destroy('a')
  for (const other of ['b', 'c']) site.breakLinks('a', other)
  site.heal()
  expect([states('b'), states('c')]).toEqual([{}, {}])

  site.until(() => states('b').lamp === 'waiting')
  expect([wake(site, 'b', 'lamp').texts, states('c')]).toEqual([['off'], { lamp: 'acknowledged' }])
})

test('a node that is restored from a backup learns the outcomes since then, and does not send a command again', () => {
  const cluster = new TestCluster(['a', 'b'], options)
  wake(cluster, 'a', 'lamp').disconnect()
  const states = send(cluster, 'a')
  const restore = cluster.machine('a').backUp()
  cluster.until(() => cluster.machine('a').ready)
  const lamp = wake(cluster, 'b', 'lamp')
  lamp.disconnect()
  restore()
  restart(cluster, 'a', 'kill')
  expect([lamp.texts, wake(cluster, 'a', 'lamp').texts, states('a')]).toEqual([['off'], [], { lamp: 'acknowledged' }])
})

// Otherwise a power failure could leave an answered command without its answer. The seed decides the buckets of the rows.
test.each([2, 3])('a returning node stores missed answers before their outcomes: seed %i', (seed) => {
  const cluster = new TestCluster(['a', 'b'], options, seed)
  const lamps = Array.from({ length: 8 }, (_, at) => wake(cluster, 'a', `lamp-${at}`))
  cluster.crash('b')
  const { broker } = cluster.machine('a')
  const { id } = accept(broker, listOf(broker), 'state?', { answerTopic: 'answers/%u' })
  cluster.run(15_000)
  for (const [at, lamp] of lamps.entries()) lamp.publish(`answers/lamp-${at}`, 'on', 0)
  cluster.run(1000)
  // A restart forgets the order in which the rows were written.
  restart(cluster, 'a', 'kill')

  using receive = vi.spyOn(ReplicatedTable.prototype, 'receive')
  cluster.restart('b')
  cluster.until(() => outcomesOf(cluster.machine('b').broker, id).length > 0)
  const kinds = receive.mock.calls.filter(([key]) => key.startsWith(id)).map(([key]) => partsOfKey(key).kind)
  expect(kinds.filter((kind) => kind === rowKinds.answer)).toHaveLength(lamps.length)
  expect(kinds.lastIndexOf(rowKinds.answer)).toBeLessThan(kinds.indexOf(rowKinds.outcomes))
})
