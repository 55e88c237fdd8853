import mqttPacket from 'mqtt-packet'
import { UnsupportedFeature } from './client.ts'
import { check, expectEqual, type ConformanceCheck } from './scope.ts'

/** Connections, sessions and wills. */
export const connectionChecks: readonly ConformanceCheck[] = [
  check('PINGREQ is answered', { 4: '3.12.4-1', 5: '3.12.4-1' }, async (scope) => {
    const client = await scope.connect()
    client.send({ cmd: 'pingreq' })
    await client.next('pingresp')
  }),
  check('a second CONNECT closes the connection', { 4: '3.1.0-2', 5: '3.1.0-2' }, async (scope) => {
    const client = await scope.connect()
    client.send(scope.connectPacket())
    await client.closed()
  }),
  check('PUBLISH with QoS 3 closes the connection', { 4: '3.3.1-4', 5: '3.3.1-4' }, async (scope) => {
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
  }),
  check('a silent client is disconnected after its keep alive', { 4: '3.1.2-24', 5: '3.1.2-22' }, async (scope) => {
    const client = await scope.connect({ keepalive: 1 })
    const seconds = client.connack!.properties?.serverKeepAlive ?? 1
    if (seconds !== 1) throw new UnsupportedFeature(`the broker sets a keep alive of ${seconds} s`)
    await client.closed(1500)
  }),
  check('a client with the same id disconnects the first one', { 4: '3.1.4-2', 5: '3.1.4-3' }, async (scope) => {
    const first = await scope.connect({ clientId: scope.id })
    await scope.connect({ clientId: scope.id })
    await first.closed()
  }),
  check('a client without an id is assigned one', { 5: '3.2.2-16' }, async (scope) => {
    const { connack } = await scope.connect({ clientId: '' })
    if (!connack!.properties?.assignedClientIdentifier) throw new Error('CONNACK has no assigned client id')
  }),
  check('a resumed session is reported as present', { 4: '3.2.2-2', 5: '3.2.2-3' }, async (scope) => {
    await scope.offlineSubscriber()
    expectEqual('session present', (await scope.resume()).connack!.sessionPresent, true)
  }),
  check('a clean start reports no session', { 4: '3.2.2-1', 5: '3.2.2-2' }, async (scope) => {
    await scope.offlineSubscriber()
    const { connack } = await scope.connect({ clientId: scope.id })
    expectEqual('session present', connack!.sessionPresent, false)
  }),
  check('messages are queued for an offline client', { 4: '3.1.2-5', 5: '4.5.0-1' }, async (scope) => {
    await scope.offlineSubscriber()
    await scope.publish(['queued'])
    const client = await scope.resume()
    expectEqual('messages', await client.payloads(1), ['queued'])
  }),
  check('an unacknowledged message is sent again', { 4: '4.4.0-1', 5: '4.4.0-1' }, async (scope) => {
    const first = await scope.resume()
    await first.subscribe(scope.topic, { qos: 1 })
    await scope.publish(['x'])
    const { messageId } = await first.next('publish')
    await first.disconnect()
    const again = await (await scope.resume()).next('publish')
    expectEqual('packet id and DUP flag', [again.messageId, again.dup], [messageId, true])
  }),
  check('a lost connection publishes the will', { 4: '3.1.2-8', 5: '3.1.2-8' }, async (scope) => {
    const client = await scope.subscriber()
    const device = await scope.connect({ will: { topic: scope.topic, payload: Buffer.from('will') } })
    device.drop()
    expectEqual('messages', await client.payloads(1), ['will'])
  }),
  check('DISCONNECT discards the will', { 4: '3.14.4-3', 5: '3.14.4-3' }, async (scope) => {
    const client = await scope.subscriber()
    const device = await scope.connect({ will: { topic: scope.topic, payload: Buffer.from('will') } })
    await device.disconnect()
    await scope.publish(['end'])
    expectEqual('messages', await client.payloads(1), ['end'])
  }),
  check('a will can be retained', { 4: '3.1.2-17', 5: '3.1.2-15' }, async (scope) => {
    scope.needs('retainAvailable')
    const watcher = await scope.subscriber()
    const device = await scope.connect({ will: { topic: scope.topic, payload: Buffer.from('will'), retain: true } })
    device.drop()
    await watcher.next('publish')
    const client = await scope.subscriber()
    expectEqual('retain flag', (await client.next('publish')).retain, true)
  }),
]
