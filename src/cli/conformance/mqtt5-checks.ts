import { check, expectEqual, type ConformanceCheck } from './scope.ts'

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
