import { expect, test } from 'vitest'
import type { Command, CommandDraft } from '../../../../src/fleet/commands/command.ts'
import type { TestClient } from '../../../cluster/support/client.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { accept, outcomesOf } from '../../../sim/commands/kit.ts'
import { listOf } from '../../devices/kit.ts'

const bounded = { answerTopic: 'devices/%u/result', stopAfter: { amount: 3, isPercent: false } }

/** Each node has four devices, which reconnect when `wake` is called. */
function start(nodes = ['a', 'b', 'c']) {
  const cluster = new TestCluster(nodes, { logIns: true, joinsAll: true })
  const ids = nodes.flatMap((node) => [0, 1, 2, 3].map((at) => `${node}${at}`))
  const clients = new Map<string, TestClient>()
  const [reached, succeeded] = [new Set<string>(), new Set<string>()]
  const firmware = { isGood: false, mostAtRisk: 0 }
  const connect = (id: string): void => {
    const client = cluster.client(id[0]!, id, { username: id })
    clients.set(id, client)
    client.onPacket = ({ cmd }) => {
      if (cmd !== 'publish') return
      reached.add(id)
      firmware.mostAtRisk = Math.max(firmware.mostAtRisk, reached.size - 2 * succeeded.size)
      if (firmware.isGood) cluster.time.after(50, () => succeed(id))
    }
    cluster.subscribe(client, `devices/${id}/set`, 1)
  }
  const succeed = (id: string): void => {
    succeeded.add(id)
    clients.get(id)!.publish(`devices/${id}/result`, 'ok')
  }
  const on = (node: string) => cluster.machine(node).broker
  cluster.run(3000)
  for (const id of ids) connect(id)
  cluster.until(() => listOf(on('a')).length === ids.length)
  const send = (draft: Partial<CommandDraft>) => {
    const command = accept(on('a'), listOf(on('a')), 'update', draft)
    let isConfirmed = false
    on('a').commands.whenConfirmed(() => (isConfirmed = true))
    cluster.until(() => isConfirmed)
    return command
  }
  const leave = (): void => {
    for (const client of clients.values()) client.disconnect()
    cluster.run(100)
  }
  const wake = (node: string, isAlive = (_id: string) => true): void =>
    ids.filter((id) => id[0] === node && isAlive(id)).forEach(connect)
  /** @returns the nodes that may still send the command */
  const pause = (node: string, command: Command): string[] => {
    const { commands } = on(node)
    let missing: string[] | undefined
    expect(commands.pause(command.id)).toBeUndefined()
    commands.whenConfirmed(() => commands.admissions.confirmPause(command, (nodes) => (missing = nodes)))
    cluster.until(() => missing !== undefined)
    return missing!
  }
  return { cluster, on, pause, send, leave, wake, reached, firmware }
}

test('a good update reaches the devices of all nodes within the bound', () => {
  const { cluster, send, reached, firmware } = start()
  firmware.isGood = true
  send(bounded)
  cluster.until(() => reached.size === 12)
  expect(firmware.mostAtRisk).toBe(3)
})

test.each([[['a']], [['a', 'b', 'c']]])(
  'the bound holds if %j lose power as the first device gets the update',
  (nodes) => {
    const { cluster, on, send, leave, wake, reached } = start(nodes)
    leave()
    send(bounded)
    wake('a')
    cluster.until(() => reached.size > 0)
    for (const node of nodes) cluster.crash(node, 'power')
    for (const node of nodes) cluster.restart(node)
    cluster.until(() => nodes.every((node) => cluster.machine(node).ready))
    const dead = new Set(reached)
    for (const node of nodes) wake(node, (id) => !dead.has(id))
    cluster.run(35_000)
    expect([reached.size, on('a').commands.stalls.length]).toEqual([3, 1])
  },
)

test('the next leader counts the turns of one that has crashed', () => {
  const { cluster, send, leave, wake, reached } = start()
  leave()
  send(bounded)
  wake('a', (id) => id === 'a0')
  cluster.until(() => reached.size > 0)
  cluster.crash('a', 'power')
  for (const node of ['b', 'c']) wake(node)
  cluster.run(20_000)
  expect(reached.size).toBe(3)
})

test('in a network split only the majority sends, and the others follow when it has ended', () => {
  const { cluster, on, send, leave, wake, reached, firmware } = start()
  leave()
  firmware.isGood = true
  send(bounded)
  cluster.partition(['a'], ['b', 'c'])
  for (const node of ['a', 'b', 'c']) wake(node)
  cluster.run(35_000)
  expect(
    [...reached]
      .map((id) => id[0])
      .sort()
      .join(''),
  ).toBe('bbbbcccc')
  expect(on('a').commands.stalls).toMatchObject([{ cause: 'majority' }])
  cluster.heal()
  cluster.until(() => reached.size === 12)
  expect(firmware.mostAtRisk).toBe(3)
})

test('the bound holds if two nodes reach only the third', () => {
  const { cluster, send, leave, wake, reached } = start()
  leave()
  send(bounded)
  cluster.partition(['a'], ['b'])
  cluster.run(15_000)
  for (const node of ['a', 'b', 'c']) wake(node)
  cluster.run(10_000)
  expect(reached.size).toBe(3)
})

test.each([false, true])('the rate is a budget of the whole cluster (split: %s)', (isSplit) => {
  const { cluster, send, reached } = start()
  send({ devicesPerMinute: 6 })
  if (isSplit) cluster.partition(['a'], ['b', 'c'])
  cluster.run(55_000)
  // A new leader begins with one device.
  expect(reached.size).toBeOneOf(isSplit ? [5, 6, 7] : [6])
})

test('a message from a later connection is no success, although the clock of the sending node is ahead', () => {
  const { cluster, on, send, leave } = start(['a', 'b'])
  leave()
  cluster.machine('a').stepClock(3000)
  const command = send({ answerTopic: 'devices/%u/result' })
  cluster.run(200)
  const pump = cluster.client('b', 'b0', { username: 'b0', acks: false })
  cluster.subscribe(pump, 'devices/b0/set', 1)
  cluster.until(() => pump.received.length > 0)
  pump.publish('devices/b0/result', 'the result of an earlier job')
  cluster.run(200)
  expect(outcomesOf(on('b'), command.id).find(({ name }) => name.id === 'b0')).toMatchObject({ result: 'open' })
})

test.each([[{}], [bounded]])(
  'a pause of %j holds on all nodes after a power failure, until one of them resumes it',
  (draft) => {
    const { cluster, on, pause, send, leave, wake, reached, firmware } = start()
    const nodes = ['a', 'b', 'c']
    leave()
    firmware.isGood = true
    const command = send(draft)
    expect(pause('b', command)).toEqual([])
    for (const node of nodes) cluster.crash(node, 'power')
    for (const node of nodes) cluster.restart(node)
    cluster.until(() => nodes.every((node) => cluster.machine(node).ready))
    for (const node of nodes) wake(node)
    cluster.run(20_000)
    expect([reached.size, on('c').commands.resume(command.id)]).toEqual([0, undefined])
    cluster.until(() => reached.size === 12)
  },
)

test.each([
  ['b', bounded, [], ''],
  ['a', bounded, ['b', 'c'], 'bbbbcccc'],
  ['b', {}, ['a'], 'aaaa'],
])('in a split, a pause on %s of %j reports that %j may still send', (node, draft, missing, expected) => {
  const { cluster, pause, send, leave, wake, reached, firmware } = start()
  leave()
  firmware.isGood = true
  const command = send(draft)
  cluster.partition(['a'], ['b', 'c'])
  expect(pause(node, command)).toEqual(missing)
  for (const one of ['a', 'b', 'c']) wake(one)
  cluster.run(30_000)
  cluster.heal()
  cluster.run(30_000)
  expect(
    [...reached]
      .map((id) => id[0])
      .sort()
      .join(''),
  ).toBe(expected)
})

test('a stopped rollout can be resumed after a restart, while a node is down', () => {
  const { cluster, on, send, wake, reached, firmware } = start()
  const { id } = send({ ...bounded, answerWithinSeconds: 5 })
  cluster.until(() => on('b').commands.stopped.length === 1)
  cluster.run(5000)
  for (const node of ['a', 'b', 'c']) cluster.crash(node, 'power')
  for (const node of ['b', 'c']) cluster.restart(node)
  cluster.until(() => cluster.machine('b').ready && cluster.machine('c').ready)
  cluster.run(5000)
  firmware.isGood = true
  expect([reached.size, on('b').commands.resume(id)]).toEqual([3, undefined])
  cluster.restart('a')
  cluster.until(() => cluster.machine('a').ready)
  for (const node of ['a', 'b', 'c']) wake(node)
  cluster.until(() => reached.size === 12)
  cluster.run(10_000)
  expect(on('a').commands.countsOf(on('a').commands.get(id)!).statuses).toMatchObject({ succeeded: 9, failed: 3 })
})
