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

/** Delivery, subscriptions and retained messages. A later message shows that an earlier one was not delivered. */
export const messageChecks: readonly ConformanceCheck[] = [
  check('PUBACK has the packet id of the message', { 4: '4.3.2-2', 5: '4.3.2-4' }, async (scope) => {
    const client = await scope.connect()
    expectEqual('packet id', await client.publish(scope.topic, 'x', { messageId: 4321 }), 4321)
  }),
  check('a repeated QoS 2 message is delivered once', { 4: '4.3.3-2', 5: '4.3.3-10' }, async (scope) => {
    const client = await scope.subscriber()
    const first = await scope.resume()
    await first.publish(scope.topic, 'once', { qos: 2, messageId: 77 })
    await first.disconnect()
    const second = await scope.resume()
    await second.publish(scope.topic, 'once', { qos: 2, messageId: 77, dup: true })
    second.send({ cmd: 'pubrel', messageId: 77 })
    await second.next('pubcomp')
    await second.publish(scope.topic, 'end')
    expectEqual('messages', await client.payloads(2), ['once', 'end'])
  }),
  check('messages arrive in order', { 4: '4.6.0-6', 5: '4.6.0-5' }, async (scope) => {
    const client = await scope.subscriber({ qos: 1 })
    const publisher = await scope.connect()
    const payloads = Array.from({ length: 20 }, (_, at) => String(at))
    for (const payload of payloads) await publisher.publish(scope.topic, payload, { qos: 0 })
    expectEqual('messages', await client.payloads(payloads.length), payloads)
  }),
  check('the subscription limits the QoS', { 4: '3.8.4-6', 5: '3.8.4-8' }, async (scope) => {
    const client = await scope.subscriber()
    await scope.publish(['x'])
    expectEqual('QoS', (await client.next('publish')).qos, 0)
  }),
  check('SUBACK has a code for each filter', { 4: '3.8.4-5', 5: '3.8.4-6' }, async (scope) => {
    const client = await scope.connect()
    const subscriptions = ['a', 'b', 'c'].map((name) => ({ topic: `${scope.topic}/${name}`, qos: 0 as const }))
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions })
    expectEqual('codes', (await client.next('suback')).granted, [0, 0, 0])
  }),
  check('the same filter replaces a subscription', { 4: '3.8.4-3', 5: '3.8.4-3' }, async (scope) => {
    const client = await scope.subscriber()
    await client.subscribe(scope.topic)
    await scope.publish(['once', 'end'])
    expectEqual('messages', await client.payloads(2), ['once', 'end'])
  }),
  check('UNSUBSCRIBE stops the messages', { 4: '3.10.4-2', 5: '3.10.4-2' }, async (scope) => {
    const client = await scope.subscriber()
    client.send({ cmd: 'unsubscribe', messageId: 99, unsubscriptions: [scope.topic] })
    await client.next('unsuback')
    await client.publish(scope.topic, 'unwanted')
    await client.subscribe(`${scope.topic}/end`)
    await client.publish(`${scope.topic}/end`, 'end')
    expectEqual('messages', await client.payloads(1), ['end'])
  }),
  check('the wildcard + matches exactly one level', { 4: '4.7.1.3', 5: '4.7.1.3' }, async (scope) => {
    scope.needs('wildcardSubscriptionAvailable')
    const client = await scope.subscriber({ topic: `${scope.topic}/a/+` })
    for (const name of ['a', 'a/b/c', 'a/b']) await client.publish(`${scope.topic}/${name}`, name)
    expectEqual('messages', await client.payloads(1), ['a/b'])
  }),
  check('the wildcard # matches the parent and all levels', { 4: '4.7.1.2', 5: '4.7.1.2' }, async (scope) => {
    scope.needs('wildcardSubscriptionAvailable')
    const client = await scope.subscriber({ topic: `${scope.topic}/a/#` })
    for (const name of ['b', 'a', 'a/b/c']) await client.publish(`${scope.topic}/${name}`, name)
    expectEqual('messages', (await client.payloads(2)).sort(), ['a', 'a/b/c'])
  }),
  check('topics are compared without normalization', { 4: '4.7.3-4', 5: '4.7.3-4' }, async (scope) => {
    const client = await scope.subscriber({ topic: `${scope.topic}/a` })
    for (const name of ['A', 'a/', 'a']) await client.publish(`${scope.topic}/${name}`, name)
    expectEqual('messages', await client.payloads(1), ['a'])
  }),
  check('a new subscriber gets the last retained message', { 4: '3.3.1-5', 5: '3.3.1-5' }, async (scope) => {
    scope.needs('retainAvailable')
    await scope.publish(['old', 'new'], true)
    const client = await scope.subscriber()
    const { payload, retain } = await client.next('publish')
    expectEqual('payload and retain flag', [String(payload), retain], ['new', true])
  }),
  check('an existing subscriber gets no retain flag', { 4: '3.3.1-9', 5: '3.3.1-12' }, async (scope) => {
    scope.needs('retainAvailable')
    const client = await scope.subscriber()
    await scope.publish(['x'], true)
    expectEqual('retain flag', (await client.next('publish')).retain, false)
  }),
  check('an empty payload removes the retained message', { 4: '3.3.1-10', 5: '3.3.1-6' }, async (scope) => {
    scope.needs('retainAvailable')
    await scope.publish(['old', ''], true)
    const client = await scope.subscriber()
    await scope.publish(['end'])
    expectEqual('messages', await client.payloads(1), ['end'])
  }),
]

/** Properties and subscription options of MQTT 5. */
export const mqtt5Checks: readonly ConformanceCheck[] = [
  check('user properties are forwarded in order', { 5: '3.3.2-18' }, async (scope) => {
    const client = await scope.subscriber()
    await client.publish(scope.topic, 'x', { properties: { userProperties: { key: ['b', 'a'] } } })
    expectEqual('values', (await client.next('publish')).properties?.userProperties?.['key'], ['b', 'a'])
  }),
  check('the response topic is forwarded', { 5: '3.3.2-15' }, async (scope) => {
    const client = await scope.subscriber()
    const responseTopic = `${scope.topic}/response`
    await client.publish(scope.topic, 'x', { properties: { responseTopic } })
    expectEqual('response topic', (await client.next('publish')).properties?.responseTopic, responseTopic)
  }),
  check('No Local withholds the messages of the subscriber', { 5: '3.8.3-3' }, async (scope) => {
    const client = await scope.subscriber({ nl: true })
    await client.publish(scope.topic, 'own')
    await scope.publish(['end'])
    expectEqual('messages', await client.payloads(1), ['end'])
  }),
  check('Retain As Published keeps the retain flag', { 5: '3.3.1-13' }, async (scope) => {
    scope.needs('retainAvailable')
    const client = await scope.subscriber({ rap: true })
    await scope.publish(['x'], true)
    expectEqual('retain flag', (await client.next('publish')).retain, true)
  }),
  check('Retain Handling 2 sends no retained message', { 5: '3.3.1-11' }, async (scope) => {
    scope.needs('retainAvailable')
    await scope.publish(['old'], true)
    const client = await scope.subscriber({ rh: 2 })
    await scope.publish(['end'])
    expectEqual('messages', await client.payloads(1), ['end'])
  }),
  check('messages have the subscription identifier', { 5: '3.3.4-3' }, async (scope) => {
    scope.needs('subscriptionIdentifiersAvailable')
    const client = await scope.connect()
    await client.subscribe(scope.topic, {}, 300)
    await scope.publish(['x'])
    expectEqual('identifier', (await client.next('publish')).properties?.subscriptionIdentifier, 300)
  }),
  check('packets above the maximum size are not sent', { 5: '3.1.2-24' }, async (scope) => {
    const client = await scope.connect({ properties: { maximumPacketSize: 1000 } })
    await client.subscribe(scope.topic)
    await scope.publish(['x'.repeat(1000), 'end'])
    expectEqual('messages', await client.payloads(1), ['end'])
  }),
]
