import { expect, test } from 'vitest'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings } from '../../../../src/fleet/devices/settings.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { accept, outcomesOf } from '../../../sim/commands/kit.ts'
import { listOf } from '../../devices/kit.ts'

interface Setting {
  readonly nodes: 1 | 2
  readonly device?: 'pump' | 'lamp'
  readonly clean?: boolean
}

/**
 * Runs steps for the sleeping client `pump`, which is also the gateway of `lamp`, and then wakes it. `C` is a command, `M` a message and
 * `R` a retained message. In a cluster, the clock of one node is ahead, and commands and messages come from different nodes.
 */
function run(steps: string, { nodes, device = 'pump', clean = false }: Setting) {
  const names = ['a', 'b'].slice(0, nodes)
  const cluster = new TestCluster(names, {
    logIns: true,
    joinsAll: true,
    withBroker: (broker) => broker.devices.configure({ ...defaultDeviceSettings, topics: [new DeviceTopic('z/%d')] }),
  })
  const restart = (how: 'kill' | 'power') => {
    for (const name of names) cluster.crash(name, how)
    if (nodes === 1) cluster.machine('a').startAlone()
    else for (const name of names) cluster.restart(name)
    cluster.run(3000)
  }
  if (nodes === 1) restart('kill')
  else cluster.machine(device === 'pump' ? 'a' : 'b').stepClock(20_000)
  let home = 'a'
  const connect = (acks = true) => cluster.client(home, 'pump', { username: 'pump', clean, version: 4, acks })
  const wake = (acks = true) => {
    const client = connect(acks)
    cluster.subscribe(client, '+/set', 1)
    cluster.run(1000)
    client.disconnect()
    return client.texts
  }
  cluster.run(3000)
  connect().publish('z/lamp', 'state', 0)
  cluster.run(3000)
  wake()
  cluster.run(3000)
  const ids: string[] = []
  for (const step of steps.split(' ')) {
    const { broker } = cluster.machine('a')
    if (step === 'kill' || step === 'power') restart(step)
    else if (step === 'move') home = home === 'a' ? names.at(-1)! : 'a'
    else if (step === 'doze') wake(false)
    else if (step.startsWith('C')) {
      const recipients = listOf(broker).filter(({ id }) => id === device)
      ids.push(accept(broker, recipients, step, { topic: '%d/set' }).id)
      let isConfirmed = false
      broker.commands.whenConfirmed(() => (isConfirmed = true))
      cluster.until(() => isConfirmed)
    } else {
      const app = cluster.client(names.at(-1)!, 'app', { username: 'app' })
      const id = app.publish(`${device}/set`, step, 1, { retain: step.startsWith('R') })
      cluster.until(() => app.hasAck(id))
    }
  }
  const got = wake().join(' ')
  const outcomes = ids.flatMap((id) => outcomesOf(cluster.machine(home).broker, id))
  return { got, states: outcomes.map(({ state, reason }) => (state === 'refused' ? reason : state)) }
}

const settings: Setting[] = [{ nodes: 1 }, { nodes: 1, device: 'lamp' }, { nodes: 2 }, { nodes: 2, device: 'lamp' }]
const cases = (rows: string[][]) =>
  settings.flatMap((setting) =>
    rows
      .filter(([steps]) => setting.nodes > 1 || !steps!.includes('move'))
      .map((row) => [row[0]!, setting, row[1]!] as const),
  )

test.each(
  cases([
    ['M1 C1 M2 C2 C3 M3', 'M1 C1 M2 C2 C3 M3'],
    ['M1 C1 M2 kill', 'M1 C1 M2'],
    ['M1 power C1 power M2 power C2', 'M1 C1 M2 C2'],
    ['M1 C1 M2 doze', 'M1 C1 M2'],
    ['M1 C1 M2 move', 'M1 C1 M2'],
    ['M1 C1 M2 move doze kill C2 M3 move', 'M1 C1 M2 C2 M3'],
    ['C1 R1 kill', 'C1 R1 R1'],
  ]),
)('a persistent session after "%s" with %j gets "%s"', (steps, setting, expected) => {
  const { got, states } = run(steps, setting)
  expect([got, new Set(states)]).toEqual([expected, new Set(['acknowledged'])])
})

test.each(
  cases([
    ['C1 R1 power', 'R1'],
    ['C1 kill R1 kill move', 'R1'],
    ['R1 C1 power', 'R1 C1'],
    ['C1 R1 C2 kill kill', 'R1 C2'],
  ]),
)('a clean session after "%s" with %j gets "%s"', (steps, setting, expected) => {
  const { got, states } = run(steps, { ...setting, clean: true })
  const commands = steps.split(' ').filter((step) => step.startsWith('C'))
  expect([got, states]).toEqual([
    expected,
    commands.map((one) => (expected.includes(one) ? 'acknowledged' : 'superseded')),
  ])
})
