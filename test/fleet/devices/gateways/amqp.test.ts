import { expect, test } from 'vitest'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings } from '../../../../src/fleet/devices/settings.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { Topology } from '../../../protocols/amqp/support/bindings.ts'
import { amqpOf, connectTo } from '../../../protocols/amqp/support/client.ts'
import { listOf } from '../kit.ts'

test('another AMQP connection with the same name does not change whether a gateway is connected', () => {
  const cluster = new TestCluster(['a'], { withBroker: (broker) => void amqpOf(broker) })
  const { broker } = cluster.machine('a')
  broker.devices.configure({ ...defaultDeviceSettings, topics: [new DeviceTopic('z/%d')] })
  const expectConnected = (isConnected: boolean): void => {
    cluster.run(5000)
    expect(listOf(broker)).toMatchObject([{ id: 'door', gateway: { kind: 'other', isConnected } }])
  }
  const gateway = connectTo(cluster, 'a')
  new Topology(gateway.channel()).publish('amq.topic', 'z.door')
  expectConnected(true)
  connectTo(cluster, 'a').close()
  expectConnected(true)
  connectTo(cluster, 'a')
  gateway.close()
  expectConnected(false)
  connectTo(cluster, 'a')
  expectConnected(true)
})

test('a message over AMQP leaves a device with its MQTT gateway, which can take commands', () => {
  const cluster = new TestCluster(['a'], { withBroker: (broker) => void amqpOf(broker) })
  const { broker } = cluster.machine('a')
  broker.devices.configure({ ...defaultDeviceSettings, topics: [new DeviceTopic('z/%d')] })
  cluster.client('a', 'hub').publish('z/door', 'x', 0)
  cluster.run(5000)
  new Topology(connectTo(cluster, 'a').channel()).publish('amq.topic', 'z.door')
  cluster.run(5000)
  expect(listOf(broker).find(({ id }) => id === 'door')!.gateway).toMatchObject({ client: 'hub', kind: 'mqtt' })
})
