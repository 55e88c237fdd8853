import { expect, test } from 'vitest'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings } from '../../../../src/fleet/devices/settings.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { listOf } from '../kit.ts'

test('a gateway with a new id gets all its devices after a start with a late clock', () => {
  const cluster = new TestCluster(['a'], {
    withBroker: ({ devices }) => devices.configure({ ...defaultDeviceSettings, topics: [new DeviceTopic('z/%d')] }),
  })
  const report = (clientId: string, names: readonly string[]): void => {
    cluster.run(3000)
    const client = cluster.client('a', clientId)
    for (const name of names) client.publish(`z/${name}`, 'x', 0)
    cluster.run(20_000)
  }
  report('old', ['door', 'lamp'])
  cluster.crash('a')
  cluster.restart('a')
  const { broker, process } = cluster.machine('a')
  process.stepWall(-1_800_000)
  report('new', ['door'])
  const sensors = listOf(broker).filter(({ naming }) => naming === 'topic')
  expect(sensors.map((one) => broker.devices.reports.gatewayOf(one)?.clientId)).toEqual(['new', 'new'])
})
