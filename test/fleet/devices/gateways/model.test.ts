import { expect, test } from 'vitest'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings } from '../../../../src/fleet/devices/settings.ts'
import type { TestClient } from '../../../cluster/support/client.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { SeededRandom } from '../../../support/random.ts'
import { listOf } from '../kit.ts'

// Gateways of several users connect to any node with old and new ids, report, and leave. Nodes crash, and devices are removed.
// After each step, all nodes must list what a simple model has, and only a client of the owner may be the gateway of a device.

const nodes = ['a', 'b']
const users = ['ann', 'bob', 'eve@north']
const names = ['lamp', 'door', 'front door', 'küche']
const stepMs = 10_000
const silentAfterMs = 1.7 * stepMs

interface ModelGateway {
  readonly id: string
  readonly node: string
  readonly client: TestClient
}

interface ModelDevice {
  readonly id: string
  readonly user: string
  readonly client: string
  readonly step: number
}

function run(seed: number): void {
  const random = new SeededRandom(seed)
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!
  const cluster = new TestCluster(
    nodes,
    {
      logIns: true,
      joinsAll: true,
      withBroker({ devices }) {
        devices.configure({ ...defaultDeviceSettings, topics: [new DeviceTopic('z/%d', undefined, silentAfterMs)] })
      },
    },
    seed,
  )
  cluster.run(3000)
  const gateways = new Map<string, ModelGateway>()
  const model = new Map<string, ModelDevice>()
  const tenantOf = (user: string): string | undefined => user.split('@')[1]

  const act = (step: number): void => {
    const [user, node, choice] = [pick(users), pick(nodes), random.below(12)]
    const gateway = gateways.get(user)
    if (gateway === undefined || choice < 2) {
      const id = `${user[0]}-${random.below(3)}`
      if (gateway?.id !== id) gateway?.client.disconnect()
      gateways.set(user, { id, node, client: cluster.client(node, id, { username: user }) })
    } else if (choice === 2) {
      gateway.client.disconnect()
      gateways.delete(user)
    } else if (choice === 3) {
      cluster.crash(node)
      cluster.restart(node)
      for (const [name, one] of gateways) if (one.node === node) gateways.delete(name)
    } else if (choice === 4 && model.size > 0) {
      const [key, device] = pick([...model])
      const { broker, process } = cluster.machine(node)
      process.enter(() => broker.devices.remove({ ...device, tenant: tenantOf(device.user) }))
      model.delete(key)
    } else if (choice === 5) gateway.client.publish(`z/${pick(names)}`, '', 0, { retain: true })
    else
      for (const id of names.filter(() => random.once(2))) {
        gateway.client.publish(`z/${id}`, 'x', 0)
        const key = `${tenantOf(user)}/${id}`
        if ((model.get(key)?.user ?? user) === user) model.set(key, { id, user, client: gateway.id, step })
      }
  }

  const check = (node: string, step: number): void => {
    const { broker } = cluster.machine(node)
    const where = `seed ${seed}, step ${step}, node ${node}`
    const listed = listOf(broker).filter(({ naming }) => naming === 'topic')
    const wanted = [...model.values()].map((one) => [
      one.user,
      one.id,
      one.client,
      one.step === step ? 'active' : 'silent',
    ])
    expect(listed.map(({ user, id, client, state }) => [user, id, client, state]).sort(), where).toEqual(wanted.sort())
    for (const device of listed) {
      const gateway = gateways.get(device.user!)
      // A new client id gets the devices of an earlier one only with a report.
      const isHeld = gateway !== undefined && (device.state === 'active' || gateway.id === device.gateway!.client)
      expect(device.isConnected, where).toBe(isHeld)
      expect(broker.devices.reports.gatewayOf(device)?.clientId, where).toBe(
        isHeld && gateway.node === node ? gateway.id : undefined,
      )
    }
  }

  for (let step = 0; step < 40; step++) {
    act(step)
    cluster.run(stepMs)
    for (const node of nodes) check(node, step)
  }
}

test.each([1, 2, 3])('the devices behind gateways follow the model with seed %i', run)

test('the devices behind gateways follow the model with many seeds', { tags: ['full'], timeout: 300_000 }, () => {
  for (let seed = 4; seed <= 60; seed++) run(seed)
})
