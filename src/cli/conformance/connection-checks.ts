import mqttPacket from 'mqtt-packet'
import { UnsupportedFeature } from './client.ts'
import { type ConformanceCheck, expectEqual } from './scope.ts'

/** Connections, sessions and wills. */
export const connectionChecks: readonly ConformanceCheck[] = [
  {
    title: 'PINGREQ is answered',
    clauses: { 4: '3.12.4-1', 5: '3.12.4-1' },
    async run(scope) {
      const client = await scope.connect()
      client.send({ cmd: 'pingreq' })
      await client.next('pingresp')
    },
  },
  {
    title: 'a second CONNECT closes the connection',
    clauses: { 4: '3.1.0-2', 5: '3.1.0-2' },
    async run(scope) {
      const client = await scope.connect()
      client.send(scope.connectPacket())
      await client.closed()
    },
  },
  {
    title: 'PUBLISH with QoS 3 closes the connection',
    clauses: { 4: '3.3.1-4', 5: '3.3.1-4' },
    async run(scope) {
      const client = await scope.connect()
      const packet = {
        cmd: 'publish',
        topic: scope.topic,
        payload: '',
        qos: 1,
        messageId: 1,
        dup: false,
        retain: false,
      } as const
      // For MQTT 3.1.1 the length of the properties is a payload of one byte.
      const bytes = mqttPacket.generate(packet, { protocolVersion: 5 })
      bytes[0]! |= 0b110
      client.send(bytes)
      await client.closed()
    },
  },
  {
    title: 'a silent client is disconnected after its keep alive',
    clauses: { 4: '3.1.2-24', 5: '3.1.2-22' },
    async run(scope) {
      const client = await scope.connect({ keepalive: 1 })
      const seconds = client.connack!.properties?.serverKeepAlive ?? 1
      if (seconds !== 1) throw new UnsupportedFeature(`the broker sets a keep alive of ${seconds} s`)
      await client.closed(1500)
    },
  },
  {
    title: 'a client with the same id disconnects the first one',
    clauses: { 4: '3.1.4-2', 5: '3.1.4-3' },
    async run(scope) {
      const first = await scope.connect({ clientId: scope.id })
      await scope.connect({ clientId: scope.id })
      await first.closed()
    },
  },
  {
    title: 'a client without an id is assigned one',
    clauses: { 5: '3.2.2-16' },
    async run(scope) {
      const { connack } = await scope.connect({ clientId: '' })
      if (!connack!.properties?.assignedClientIdentifier) throw new Error('CONNACK has no assigned client id')
    },
  },
  {
    title: 'a resumed session is reported as present',
    clauses: { 4: '3.2.2-2', 5: '3.2.2-3' },
    async run(scope) {
      const first = await scope.resume()
      await first.subscribe(scope.topic, { qos: 1 })
      await first.disconnect()
      expectEqual('session present', (await scope.resume()).connack!.sessionPresent, true)
    },
  },
  {
    title: 'a clean start reports no session',
    clauses: { 4: '3.2.2-1', 5: '3.2.2-2' },
    async run(scope) {
      const first = await scope.resume()
      await first.subscribe(scope.topic, { qos: 1 })
      await first.disconnect()
      const { connack } = await scope.connect({ clientId: scope.id })
      expectEqual('session present', connack!.sessionPresent, false)
    },
  },
  {
    title: 'messages are queued for an offline client',
    clauses: { 4: '3.1.2-5', 5: '4.5.0-1' },
    async run(scope) {
      const first = await scope.resume()
      await first.subscribe(scope.topic, { qos: 1 })
      await first.disconnect()
      await scope.publish(['queued'])
      const client = await scope.resume()
      expectEqual('messages', await client.payloads(1), ['queued'])
    },
  },
  {
    title: 'an unacknowledged message is sent again',
    clauses: { 4: '4.4.0-1', 5: '4.4.0-1' },
    async run(scope) {
      const first = await scope.resume()
      await first.subscribe(scope.topic, { qos: 1 })
      await scope.publish(['x'])
      const { messageId } = await first.next('publish')
      await first.disconnect()
      const again = await (await scope.resume()).next('publish')
      expectEqual('packet id and DUP flag', [again.messageId, again.dup], [messageId, true])
    },
  },
  {
    title: 'a lost connection publishes the will',
    clauses: { 4: '3.1.2-8', 5: '3.1.2-8' },
    async run(scope) {
      const client = await scope.subscriber()
      const device = await scope.connect({ will: { topic: scope.topic, payload: Buffer.from('will') } })
      device.drop()
      expectEqual('messages', await client.payloads(1), ['will'])
    },
  },
  {
    title: 'DISCONNECT discards the will',
    clauses: { 4: '3.14.4-3', 5: '3.14.4-3' },
    async run(scope) {
      const client = await scope.subscriber()
      const device = await scope.connect({ will: { topic: scope.topic, payload: Buffer.from('will') } })
      await device.disconnect()
      await scope.publish(['end'])
      expectEqual('messages', await client.payloads(1), ['end'])
    },
  },
  {
    title: 'a will can be retained',
    clauses: { 4: '3.1.2-17', 5: '3.1.2-15' },
    needs: 'retainAvailable',
    async run(scope) {
      const watcher = await scope.subscriber()
      const device = await scope.connect({ will: { topic: scope.topic, payload: Buffer.from('will'), retain: true } })
      device.drop()
      await watcher.next('publish')
      const client = await scope.subscriber()
      expectEqual('retain flag', (await client.next('publish')).retain, true)
    },
  },
]
