import { type ConformanceCheck, expectEqual } from './scope.ts'

/** Properties and subscription options of MQTT 5. */
export const mqtt5Checks: readonly ConformanceCheck[] = [
  {
    title: 'user properties are forwarded in order',
    clauses: { 5: '3.3.2-18' },
    async run(scope) {
      const client = await scope.subscriber()
      await client.publish(scope.topic, 'x', { properties: { userProperties: { key: ['b', 'a'] } } })
      expectEqual('values', (await client.next('publish')).properties?.userProperties?.['key'], ['b', 'a'])
    },
  },
  {
    title: 'the response topic is forwarded',
    clauses: { 5: '3.3.2-15' },
    async run(scope) {
      const client = await scope.subscriber()
      const responseTopic = `${scope.topic}/response`
      await client.publish(scope.topic, 'x', { properties: { responseTopic } })
      expectEqual('response topic', (await client.next('publish')).properties?.responseTopic, responseTopic)
    },
  },
  {
    title: 'No Local withholds the messages of the subscriber',
    clauses: { 5: '3.8.3-3' },
    async run(scope) {
      const client = await scope.subscriber({ nl: true })
      await client.publish(scope.topic, 'own')
      await scope.publish(['end'])
      expectEqual('messages', await client.payloads(1), ['end'])
    },
  },
  {
    title: 'Retain As Published keeps the retain flag',
    clauses: { 5: '3.3.1-13' },
    needs: 'retainAvailable',
    async run(scope) {
      const client = await scope.subscriber({ rap: true })
      await scope.publish(['x'], true)
      expectEqual('retain flag', (await client.next('publish')).retain, true)
    },
  },
  {
    title: 'Retain Handling 2 sends no retained message',
    clauses: { 5: '3.3.1-11' },
    needs: 'retainAvailable',
    async run(scope) {
      await scope.publish(['old'], true)
      const client = await scope.subscriber({ rh: 2 })
      await scope.publish(['end'])
      expectEqual('messages', await client.payloads(1), ['end'])
    },
  },
  {
    title: 'messages have the subscription identifier',
    clauses: { 5: '3.3.4-3' },
    needs: 'subscriptionIdentifiersAvailable',
    async run(scope) {
      const client = await scope.connect()
      await client.subscribe(scope.topic, {}, 300)
      await scope.publish(['x'])
      expectEqual('identifier', (await client.next('publish')).properties?.subscriptionIdentifier, 300)
    },
  },
  {
    title: 'packets above the maximum size are not sent',
    clauses: { 5: '3.1.2-24' },
    async run(scope) {
      const client = await scope.connect({ properties: { maximumPacketSize: 1000 } })
      await client.subscribe(scope.topic)
      await scope.publish(['x'.repeat(1000), 'end'])
      expectEqual('messages', await client.payloads(1), ['end'])
    },
  },
]
