import { check, expectEqual, type ConformanceCheck } from './scope.ts'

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
