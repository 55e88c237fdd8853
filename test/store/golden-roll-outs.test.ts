import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import type { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import { compileRules } from '../../src/clients/access/rules/rules.ts'
import type { TestClient } from '../cluster/support/client.ts'
import { Machine } from '../cluster/support/machine.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { send, shown } from '../fleet/commands/stored/kit.ts'
import { listOf } from '../fleet/devices/kit.ts'
import { saveFolder } from './golden/folders.ts'
import { sizes } from './golden/make-state.ts'
import { goldenPart } from './golden/parts.ts'
import { hourMs, machinesOf } from './golden/whole-state.ts'

// The store of a broker without a cluster, with what format 13 has added to commands, messages and dead letters.

const here = fileURLToPath(new URL('golden/', import.meta.url))
const options = { logIns: true }
const ordinary = { topic: 'set/%u', expiresSeconds: 86_400 }
const rollOut = {
  ...ordinary,
  payload: Buffer.from('update'),
  expectsAnswer: true,
  answerTopic: 'result/%u',
  answerIf: 'payload.job == 7',
  stopAfter: { amount: 1, isPercent: false },
  answerWithinSeconds: (2 * hourMs) / 1000,
}

goldenPart('state', (to) => makeRollOuts(join(to, 'roll-outs')))

describe.each(readdirSync(here).filter((name) => existsSync(join(here, name, 'roll-outs'))))('%s', (name) => {
  function start() {
    const cluster = machinesOf([join(here, name, 'roll-outs')], options)
    cluster.machine('a').startAlone()
    cluster.run(3000)
    return { cluster, broker: cluster.machine('a').broker }
  }

  test('a device gets a command between the messages that were queued before and after it', () => {
    expect(wake(start().cluster, 'valve', false).texts).toEqual(['before', 'command', 'after'])
  })

  test('a retained message is newer than the command before it', () => {
    expect(wake(start().cluster, 'lamp').texts).toEqual(['retained'])
  })

  test('a selection is unconfirmed for a nameless client, also for one that connects later', () => {
    const { cluster, broker } = start()
    wake(cluster, 'meter-2', true, '')
    const unconfirmed = 'acknowledged nameless-client unconfirmed'
    expect(shown(broker, broker.commands.latest(2)[1]!)).toEqual([unconfirmed, unconfirmed])
  })

  test('a roll-out has its time for answers, and counts a device whose copy was on its way', () => {
    const { cluster, broker } = start()
    expect(broker.commands.latest(1)).toMatchObject([rollOut])
    expect([wake(cluster, 'pump-2').texts, wake(cluster, 'pump-1').texts]).toEqual([[], ['update']])
  })

  test('a rollout continues with its next stage when the device in progress succeeds', () => {
    const { cluster, broker } = start()
    const [second, first] = [wake(cluster, 'pump-2'), wake(cluster, 'pump-1')]
    cluster.publish(first, 'result/pump-1', ['{"job":7}'])
    cluster.run(2000)
    expect(second.texts).toEqual(['update'])
    cluster.publish(second, 'result/pump-2', ['{"job":7}'])
    expect(broker.commands.countsOf(broker.commands.latest(1)[0]!).statuses).toMatchObject({ succeeded: 2 })
  })

  test('a withdrawn delayed message is a dead letter with what its replay needs', () => {
    const { deadLetters } = start().broker.parts
    expect(Array.from(deadLetters.numbers(), (seq) => deadLetters.letter(seq))).toMatchObject([
      { reason: 'withdrawn', publisher: { user: 'backend' }, delayed: { retain: true, isOfExchange: false } },
    ])
  })
})

function wake(cluster: TestCluster, username: string, clean = true, id = username): TestClient {
  const client = cluster.client('a', id, { username, clean, expirySeconds: clean ? 0 : 86_400 })
  cluster.subscribe(client, `set/${username}`, 1)
  cluster.run(2000)
  return client
}

function makeRollOuts(to: string): void {
  const cluster = new TestCluster([], { ...options, keeps: sizes })
  const machine = new Machine('a', cluster, [])
  cluster.machines.set('a', machine)
  machine.startAlone()
  cluster.run(3000)
  const { broker, disk } = machine
  const devices = (prefix: string) => listOf(broker).filter(({ id }) => id.startsWith(prefix))
  for (const user of ['valve', 'lamp', 'pump-1', 'pump-2']) wake(cluster, user, user !== 'valve').disconnect()
  for (const user of ['meter-1', 'meter-2']) wake(cluster, user, true, '').disconnect()
  cluster.run(6000)

  const backend = cluster.client('a', 'backend', { username: 'backend' })
  cluster.publish(backend, 'set/valve', ['before'])
  send(broker, [...devices('valve'), ...devices('lamp')], { ...ordinary, payload: Buffer.from('command') })
  cluster.run(100)
  cluster.publish(backend, 'set/valve', ['after'])
  backend.publish('set/lamp', 'retained', 1, { retain: true })
  backend.publish('$delayed/2/later', 'job', 1, { retain: true })
  cluster.run(100)
  deny(broker, 'later')
  cluster.run(3000)

  send(broker, devices('meter'), { ...ordinary, isSelection: true })
  wake(cluster, 'meter-1', true, '').disconnect()

  // The store is saved before it records the sending.
  const pump = wake(cluster, 'pump-1')
  pump.acks = false
  send(broker, devices('pump'), rollOut)
  cluster.until(() => pump.received.length > 0)
  saveFolder(disk, 'a'.charCodeAt(0), to)
}

function deny(broker: FleetBroker, topic: string): void {
  const rules = compileRules([
    { effect: 'deny', who: { everybody: true }, actions: ['publish'], topics: [topic] },
    { effect: 'allow', who: { everybody: true }, actions: ['publish', 'subscribe', 'receive'], topics: ['#'] },
  ])
  broker.replacePermissions({ policies: [rules], named: (user) => ({ user }) })
}
