import mqttPacket, { type Packet } from 'mqtt-packet'
import { expect, test } from 'vitest'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { Bridge } from '../../../src/outputs/bridges/bridge.ts'
import type { DialUrl } from '../../../src/outputs/bridges/settings.ts'
import type { Outputs } from '../../../src/outputs/outputs.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { OrderedChannel } from '../../sim/ordered-channel.ts'
import { bufferDefinition } from '../../sim/outputs.ts'
import type { Process } from '../../sim/process.ts'
import { numbers } from './kit.ts'
import { bridgeSettings, rule } from './simulated-remote.ts'
import { assemblyOf } from '../../cluster/support/node.ts'

/** A bridge whose uplink takes all bytes at once, and passes them on at a rate. The remote broker disconnects at the payload `bad`. */
function setUp(qos: 0 | 1 | 2, bytesPerSecond: number, reasonCode?: number) {
  const remote = { connections: 0, received: [] as string[], isSilent: false }
  const dialFrom =
    (process: Process): DialUrl =>
    (_url, opened) => {
      const [up, down] = [new OrderedChannel(cluster.time), new OrderedChannel(cluster.time)]
      const parser = mqttPacket.parser()
      const held = new Map<number, string>()
      let events: ReturnType<typeof opened> | undefined
      let freeMs = 0
      const close = (): void => {
        if (!up.cut) down.send(5, () => process.enter(() => events?.closed()))
        up.cut = true
      }
      const send = (packet: Packet): void =>
        down.send(5, () => process.enter(() => events?.data(mqttPacket.generate(packet, { protocolVersion: 5 }))))
      parser.on('packet', (packet: Packet) => {
        const messageId = packet.messageId!
        if (up.cut || (remote.isSilent && packet.cmd !== 'connect')) return
        if (packet.cmd === 'connect') send({ cmd: 'connack', sessionPresent: false, reasonCode: 0 })
        else if (packet.cmd === 'pingreq') send({ cmd: 'pingresp' })
        else if (packet.cmd === 'pubrel') {
          if (held.has(messageId)) remote.received.push(held.get(messageId)!)
          held.delete(messageId)
          send({ cmd: 'pubcomp', messageId })
        } else if (packet.cmd === 'publish') {
          const text = packet.payload.toString().trim()
          if (text === 'bad' && reasonCode !== undefined) send({ cmd: 'disconnect', reasonCode })
          if (text === 'bad') return close()
          if (packet.qos === 2) held.set(messageId, text)
          else remote.received.push(text)
          if (packet.qos > 0) send({ cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId })
        }
      })
      const write = (bytes: Uint8Array): void => {
        for (let at = 0; at < bytes.length; at += 4096) {
          const part = Buffer.from(bytes.subarray(at, at + 4096))
          freeMs = Math.max(freeMs, cluster.time.now()) + (1000 * part.length) / bytesPerSecond
          up.send(freeMs - cluster.time.now() + 5, () => parser.parse(part))
        }
      }
      remote.connections++
      const stream = { remote: 'remote', write, pause() {}, end: () => up.send(1, close), destroy: close }
      cluster.time.after(2, () => process.enter(() => (events = opened(stream))))
      return close
    }
  let outputs: Outputs
  const settings = { ...bridgeSettings, cleanStart: true, out: [{ ...rule('out/#'), qos }], in: [] }
  const withBroker = (broker: FleetBroker): void => {
    outputs = assemblyOf(broker).outputs
    outputs.configure([
      {
        ...bufferDefinition('cloud', { filters: ['out/#'] }),
        kind: 'bridge',
        to: '',
        when: undefined,
        batch: 500,
        fingerprint: '',
        createSink: (context) => new Bridge(settings, context, dialFrom(context.host.clock as Process)),
      },
    ])
  }
  const cluster: TestCluster = new TestCluster(['a'], { withBroker })
  cluster.until(() => remote.connections > 0)
  const publisher = cluster.client('a', 'sensor')
  const publish = (text: string, bytes = 0, topic = 'out/a') => publisher.publish(topic, text.padEnd(bytes), 2)
  return { cluster, remote, publish }
}

test.for([0, 1, 2] as const)('QoS %i: a message whose upload takes longer than the timeout arrives once', (qos) => {
  const { cluster, remote, publish } = setUp(qos, 8000)
  publish('small')
  publish('picture', 400_000)
  publish('last')
  cluster.run(70_000)
  expect(remote).toMatchObject({ received: ['small', 'picture', 'last'], connections: 1 })
})

test.for([0, 1, 2] as const)('QoS %i: a backlog on a slow link arrives once', (qos) => {
  const { cluster, remote, publish } = setUp(qos, 8000)
  for (const n of numbers(300)) publish(n, 4000)
  cluster.run(170_000)
  expect(remote).toMatchObject({ received: numbers(300), connections: 1 })
})

test('a link that is slower than assumed gets more time after a timeout', () => {
  const { cluster, remote, publish } = setUp(1, 1000)
  publish('picture', 100_000)
  cluster.run(180_000)
  expect(remote).toMatchObject({ received: ['picture'], connections: 2 })
})

test('a silent remote broker is still noticed after the timeout', () => {
  const { cluster, remote, publish } = setUp(1, 8000)
  cluster.run(1000)
  remote.isSilent = true
  for (const n of numbers(100)) publish(n, 1000)
  cluster.run(32_000)
  expect(remote.connections).toBe(2)
})

test.for([
  ['twice a second', 0],
  ['after a burst', 10],
] as const)('a device whose messages end the connection %s does not hold the others', ([, burst]) => {
  const { cluster, remote, publish } = setUp(1, 1e6)
  for (let n = 0; n < burst; n++) publish('bad', 0, 'out/broken')
  for (const n of numbers(40)) {
    if (burst === 0) publish('bad', 0, 'out/broken')
    publish(n)
    cluster.run(500)
  }
  cluster.run(3000)
  expect(remote.received).toEqual(numbers(40))
})

test.for([undefined, Reason.topicNameInvalid, Reason.quotaExceeded])(
  'many topics that end the connection with the reason %s do not hold the others',
  (reason) => {
    const { cluster, remote, publish } = setUp(1, 1e6, reason)
    for (const n of numbers(100)) publish('bad', 0, `out/${n}`)
    for (const n of numbers(3)) publish(n)
    cluster.run(20_000)
    expect(remote.received).toEqual(numbers(3))
  },
)

test('a message that has ended connections for a long time does not hold a later one', () => {
  const { cluster, remote, publish } = setUp(1, 1e6)
  publish('bad')
  cluster.run(40_000)
  publish('later')
  cluster.run(35_000)
  expect(remote.received).toEqual(['later'])
})
