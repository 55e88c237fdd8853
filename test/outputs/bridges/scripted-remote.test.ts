import type { IPublishPacket } from 'mqtt-packet'
import { expect, test } from 'vitest'
import { Reason } from '../../../src/base/message/reason.ts'
import { eventually, numbers, partsOf, scriptedRemote, startSite, watch } from './kit.ts'

const publish = (topic: string, payload: string, more: Partial<IPublishPacket> = {}): IPublishPacket => ({
  cmd: 'publish',
  topic,
  payload,
  qos: 1,
  messageId: 1,
  dup: false,
  retain: false,
  ...more,
})

test.each([
  ['a return code', { returnCode: 1 }],
  ['no answer', 'close'],
] as const)('falls back to plain MQTT 3.1.1 after %s, and does not send an echo again', async (_, refusal) => {
  const remote = await scriptedRemote()
  remote.connack = (packet) => (packet.protocolVersion === 5 || 'bridgeMode' in packet ? refusal : {})
  const local = await startSite({ url: remote.url, both: 'a' })
  await local.connected()
  remote.send(publish('a', 'echo'))
  await eventually(() => remote.of('puback').length).toBe(1)
  local.publish('a', 'own')
  await eventually(() => remote.accepted).toEqual(['own'])
})

test('obeys the receive maximum, maximum QoS, packet size and missing retain support', async () => {
  const remote = await scriptedRemote()
  remote.connack = () => ({
    properties: { receiveMaximum: 3, maximumQoS: 1, maximumPacketSize: 200, retainAvailable: false },
  })
  remote.answer = (payload) => (Number(payload) < 10 ? 0 : 'silent')
  const local = await startSite({ url: remote.url, out: 'a', in: 'b', qos: 2 })
  await local.connected()
  for (const payload of ['x'.repeat(200), ...numbers(20)]) local.publish('a', payload, { qos: 2, retain: true })
  await eventually(() => remote.of('publish').length).toBeGreaterThanOrEqual(13)
  remote.send(publish('b', 'round trip'))
  await eventually(() => remote.of('puback').length).toBe(1)
  expect(remote.of('publish').map(({ qos, retain }) => [qos, retain])).toEqual(Array(13).fill([1, false]))
  remote.answer = () => 0
  remote.cut()
  await local.shows({ sent: 20, deadLetters: 1 })
  expect(remote.accepted).toEqual(numbers(20))
})

test('keeps to the rate', async () => {
  const remote = await scriptedRemote()
  const local = await startSite({ url: remote.url, out: 'a', in: 'b', messagesPerSecond: 0.001 })
  for (const n of numbers(5)) local.publish('a', n)
  await eventually(() => remote.accepted).toEqual(['0'])
  remote.send(publish('b', 'round trip'))
  await eventually(() => remote.of('puback').length).toBe(1)
  expect(remote.accepted).toEqual(['0'])
})

test('reconnects when a PUBACK does not come', { tags: ['slow'] }, async () => {
  const remote = await scriptedRemote()
  remote.answer = () => (remote.of('connect').length === 1 ? 'silent' : 0)
  const local = await startSite({ url: remote.url, out: 'a', timeoutSeconds: 1 })
  local.publish('a', 'x')
  await local.shows({ sent: 1, deadLetters: 0 })
  expect(new Set(remote.of('connect').map(({ clientId }) => clientId)).size).toBe(1)
})

test('QoS 0 is confirmed by a PINGRESP', async () => {
  const remote = await scriptedRemote()
  const local = await startSite({ url: remote.url, out: 'a', qos: 0 })
  for (const n of numbers(20)) local.publish('a', n)
  await local.shows({ sent: 20 })
  expect([remote.accepted, remote.of('publish').some(({ qos }) => qos > 0)]).toEqual([numbers(20), false])
})

test('a message that ends each connection becomes a dead letter', async () => {
  const remote = await scriptedRemote()
  remote.answer = (payload) => (payload === '0' || payload === '5' ? 'close' : 0)
  const local = await startSite({ url: remote.url, out: 'a', protocol: '3.1.1' })
  for (const n of numbers(10)) local.publish('a', n)
  await local.shows({ sent: 8, deadLetters: 2, lagMessages: 0 })
  expect(remote.accepted).toEqual(['1', '2', '3', '4', '6', '7', '8', '9'])
})

test.for([
  ['disconnects', 'close', 12],
  ['is full', Reason.quotaExceeded, 1],
  ['denies', Reason.notAuthorized, 2],
] as const)(
  'while the remote broker %s for all messages, none is a dead letter',
  { tags: ['slow'] },
  async ([, answer, tries]) => {
    const remote = await scriptedRemote()
    remote.answer = () => answer
    const local = await startSite({ url: remote.url, out: 'a' })
    for (const n of numbers(10)) local.publish('a', n)
    while (remote.of('publish').length < tries)
      await local.shows({ sent: 0, deadLetters: 0 }).then(() => new Promise(setImmediate))
    remote.answer = () => 0
    await local.shows({ sent: 10, deadLetters: 0 })
    expect(remote.accepted.toSorted()).toEqual(numbers(10))
  },
)

test('a refused subscription is shown, and a removed one is ended', async () => {
  const remote = await scriptedRemote()
  remote.granted = (filter) => (filter === 'secret' ? Reason.notAuthorized : 1)
  const local = await startSite({ url: remote.url, in: ['secret', 'a'] })
  await local.shows({ warning: 'the remote broker rejected the subscription to secret (notAuthorized)' })
  await local.configure({ url: remote.url, in: 'a' })
  await eventually(() => remote.of('unsubscribe')).toMatchObject([{ unsubscriptions: ['secret'] }])
})

test('a wrong password blocks the bridge', async () => {
  const remote = await scriptedRemote()
  remote.connack = () => ({ reasonCode: Reason.badUserNameOrPassword })
  const local = await startSite({ url: remote.url, out: 'a' })
  await local.shows({ state: 'blocked' })
})

test('incoming messages reach topics with $ only if an entry names them', async () => {
  const remote = await scriptedRemote()
  remote.connack = () => ({ properties: { userProperties: { 'producer-offset': '1' } } })
  const local = await startSite({ url: remote.url, in: [{ filter: '#', remotePrefix: 'r/' }, '$SYS/edge/#'] })
  await local.connected()
  const topics = [
    'r/$SYS/broker/x',
    '$SYS/broker/x',
    'r/$delayed/1/a',
    'r/$tenant/north/a',
    'other',
    'r/a',
    '$SYS/edge/x',
  ]
  for (const [at, topic] of topics.entries()) remote.send(publish(topic, 'x', { messageId: at + 1, retain: true }))
  await eventually(() => remote.of('puback').map(({ reasonCode }) => reasonCode)).toEqual([
    ...Array<number>(5).fill(0x87),
    0,
    0,
  ])
  expect(['$SYS/broker/x', '$tenant/north/a', 'a', '$SYS/edge/x'].map(local.retained)).toEqual([
    undefined,
    undefined,
    'x',
    'x',
  ])
})

test('an incoming message is acknowledged only when it is durable', async () => {
  const remote = await scriptedRemote()
  const local = await startSite({ url: remote.url, in: 'a' })
  await local.connected()
  const { store, gate, retained } = local.node.broker.parts
  Object.defineProperty(store, 'durable', { value: store.next, configurable: true })
  const before = retained.size
  remote.send(publish('a', 'x', { retain: true }))
  await eventually(() => retained.size).toBe(before + 1)
  await new Promise<void>((written) => store.whenDurable(store.sync(), written, 'os'))
  expect([gate.held, remote.of('puback')]).toEqual([1, []])
  Reflect.deleteProperty(store, 'durable')
  store.sync()
  await eventually(() => remote.of('puback').length).toBe(1)
})

test('an incoming QoS 2 message is published once, also after a restart', async () => {
  const remote = await scriptedRemote()
  const first = await startSite({ url: remote.url, in: 'a', qos: 2 })
  await first.connected()
  remote.send(publish('a', 'x', { qos: 2 }))
  await eventually(() => remote.of('pubrec').length).toBe(1)
  await first.node.close()
  const second = await startSite({ url: remote.url, in: 'a', qos: 2 }, { data: first.data })
  const here = await watch(second.port)
  await eventually(() => remote.of('subscribe').length).toBe(2)
  remote.send(publish('a', 'x', { qos: 2, dup: true }))
  remote.send({ cmd: 'pubrel', messageId: 1 })
  remote.send(publish('a', 'y', { qos: 2 }))
  await here.has(['a y'])
  await eventually(() => remote.of('pubcomp').length).toBe(1)
})

test.each([
  [{ url: 'mqtt://user:secret@host' }, /url.*without user and password/],
  [{ url: 'https://host' }, /url.*must be a URL/],
  [{ out: [] }, /set out, in or both/],
  [{ out: 'a/#/b' }, /out.*"#" must be the whole last level/],
  [{ out: '$share/g/a' }, /only `in`/],
  [{ in: '$tenant/x/#' }, /a tenant's topics/],
  [{ localPrefix: '+/' }, /prefix cannot contain wildcards/],
  [{ stateTopic: 'a/#' }, /stateTopic.*wildcard/],
  [{ passwordFile: '/nowhere/password.txt', username: 'u' }, /passwordFile.*no such file/],
  [{ tls: { alpn: 'x' } }, /requires an mqtts:\/\//],
  [{ url: 'mqtts://host', tls: { ca: 'package.json' } }, /no certificate in PEM/],
])('the configuration %j is refused', (settings, message) => {
  const load = () => partsOf({ bridges: { b: { url: 'mqtt://host', out: 'a', ...settings } } })
  expect(load).toThrow(message)
  expect(load).not.toThrow(/secret/)
})

test('messages wait when the remote broker begins to deny all of them', { tags: ['slow'] }, async () => {
  const remote = await scriptedRemote()
  const local = await startSite({ url: remote.url, out: 'a' })
  local.publish('a', 'first')
  await local.shows({ sent: 1 })
  remote.answer = () => Reason.notAuthorized
  for (const n of numbers(10)) local.publish('a', n)
  await local.shows({ warning: 'the remote broker rejected the message: notAuthorized', deadLetters: 0 })
  remote.answer = () => 0
  await local.shows({ sent: 11, deadLetters: 0 })
})

test.each([1, 250])('the order is kept behind 250 denied messages with %i topics', async (topics) => {
  const remote = await scriptedRemote()
  remote.answer = (payload) => (payload === 'denied' ? Reason.notAuthorized : 0)
  const local = await startSite({ url: remote.url, out: 'a/#' })
  for (let n = 0; n < 250; n++) local.publish(`a/${n % topics}`, 'denied')
  for (const n of numbers(20)) local.publish(`a/allowed/${Number(n) % 3}`, n)
  await local.shows({ sent: 20, deadLetters: 250 })
  expect(remote.accepted).toEqual(numbers(20))
})

test(
  'denied messages that arrive one by one do not hold back later ones until the timeout',
  { tags: ['slow'] },
  async () => {
    const remote = await scriptedRemote()
    remote.answer = (payload) => (payload === 'denied' ? Reason.notAuthorized : 0)
    const local = await startSite({ url: remote.url, out: 'a/#', timeoutSeconds: 600 })
    for (let lag = 1; lag <= 36; lag++) {
      local.publish('a/denied', 'denied')
      await local.shows({ lagMessages: lag })
    }
    local.publish('a/allowed', 'allowed')
    await local.shows({ sent: 1, deadLetters: 36 })
  },
)

test('a filter that another one includes gets no subscription', async () => {
  const remote = await scriptedRemote()
  const local = await startSite({
    url: remote.url,
    in: [{ filter: 'a/b', qos: 2 }, 'a/#', 'c/+', 'c/+/#', '$SYS/a', '+/a'],
  })
  await local.connected()
  const made = remote.of('subscribe').map(({ subscriptions: [one] }) => `${one!.topic} ${one!.qos}`)
  expect(made.toSorted()).toEqual(['$SYS/a 1', '+/a 1', 'a/# 2', 'c/+/# 1'])
})

test.each(['local', 'both'])('with state: %s, an orderly stop acknowledges what was published', async (state) => {
  const remote = await scriptedRemote()
  const local = await startSite({ url: remote.url, in: 'a', state })
  await local.connected()
  const { publishing } = local.node.broker
  const submit = publishing.submit.bind(publishing)
  await new Promise((stopped) => {
    publishing.submit = (...call) => (queueMicrotask(() => stopped(local.node.drain())), submit(...call))
    remote.send(publish('a', 'x'))
  })
  await eventually(() => remote.of('puback').length).toBe(1)
})

test('with MQTT 3.1.1, an own retained message does not come back at the subscription', async () => {
  const remote = await scriptedRemote()
  const local = await startSite()
  const here = await watch(local.port)
  local.publish('a', 'own', { retain: true })
  remote.granted = () => (queueMicrotask(() => remote.send(publish('a', 'own', { retain: true }))), 1)
  await local.configure({ url: remote.url, both: 'a', protocol: '3.1.1' })
  await eventually(() => remote.of('puback').length).toBe(1)
  remote.send(publish('a', 'other', { retain: true }))
  await here.has(['a own', 'a other'])
})

test('the waiting messages of a removed entry become dead letters', async () => {
  const remote = await scriptedRemote()
  remote.connack = () => 'close'
  const local = await startSite({ url: remote.url, out: ['a', 'b'] })
  for (const topic of ['a', 'b']) local.publish(topic, topic)
  await local.configure({ url: remote.url, out: 'b' })
  remote.connack = () => ({})
  await local.shows({ sent: 1, deadLetters: 1 })
})

test('a tenant gets the state under stateTopic', async () => {
  const remote = await scriptedRemote()
  const local = await startSite({ url: remote.url, out: 'a', tenant: 'north', stateTopic: 'state' })
  await eventually(() => local.retained('$tenant/north/state')).toBe('1')
})

test('invalid incoming messages are dead letters, and another kind of broker gets no error code', async () => {
  const remote = await scriptedRemote()
  const local = await startSite({ url: remote.url, in: 'a/#' })
  await local.connected()
  remote.send(publish('a', '', { payload: Buffer.of(0xb0), properties: { payloadFormatIndicator: true } }))
  remote.send(publish('a', 'x', { properties: { responseTopic: 'reply/#' } }))
  remote.send(publish('a/'.repeat(150), 'x'))
  remote.send(publish('a/\n', 'x'))
  await eventually(() => remote.of('puback').map(({ reasonCode }) => reasonCode)).toEqual([0, 0, 0, 0])
  expect(local.node.broker.parts.deadLetters.size).toBe(4)
})

test('uses MQTT 5 with a broker that starts behind a proxy, and wants no retained messages for a group', async () => {
  const remote = await scriptedRemote()
  remote.connack = () => (remote.of('connect').length <= 4 ? 'close' : {})
  await startSite({ url: remote.url, in: '$share/g/a' })
  await eventually(() => remote.of('subscribe')).toMatchObject([{ subscriptions: [{ rh: 2 }] }])
})

test('a refused retained message does not replace a later one when it is repeated', async () => {
  const remote = await scriptedRemote()
  remote.answer = (text) => (text === '1' && !remote.accepted.includes('2') ? Reason.quotaExceeded : 0)
  const local = await startSite({ url: remote.url, out: 'a' })
  await local.connected()
  for (const text of numbers(3)) local.publish('a', text, { retain: true })
  await eventually(() => remote.accepted).toEqual(['0', '2', '1'])
  expect(remote.of('publish').map(({ retain }) => retain)).toEqual([true, true, true, false])
})

test('with MQTT 3.1.1, a removed entry is unsubscribed although no session is reported', async () => {
  const remote = await scriptedRemote()
  remote.connack = () => ({ sessionPresent: false })
  const bridge = { url: remote.url, protocol: '3.1.1', bridgeFlag: false }
  const local = await startSite({ ...bridge, in: 'a' })
  await eventually(() => remote.of('subscribe').length).toBe(1)
  await local.configure({ ...bridge, in: 'b' })
  await eventually(() => remote.of('unsubscribe')).toMatchObject([{ unsubscriptions: ['a'] }])
})

test.each([
  ['is strict', true, ['1.4 ', '1.4 ', '1.4 ']],
  ['accepts them', false, ['1.4\n', '1.4\n', '1.4\n']],
])('loses no message with control characters if the remote broker %s', async (_, isStrict, expected) => {
  const remote = await scriptedRemote()
  const firmwareOf = ({ properties }: IPublishPacket): unknown => properties?.userProperties?.['firmware']
  const taken = new Map<string, unknown>()
  remote.closes = (packet) => isStrict && packet.cmd === 'publish' && firmwareOf(packet) === '1.4\n'
  remote.handled = (packet) => void (packet.cmd === 'publish' && taken.set(String(packet.payload), firmwareOf(packet)))
  const local = await startSite({ url: remote.url, out: 'a' })
  const properties = { userProperties: [['firmware', '1.4\n']] } as const
  for (const n of [0, 2, 4]) {
    local.node.broker.inject({ topic: 'a', payload: Buffer.from(String(n)), qos: 1, retain: false, properties })
    local.publish('a', String(n + 1))
    await local.shows({ sent: n + 2, deadLetters: 0 })
  }
  expect([...taken]).toEqual(numbers(6).map((n) => [n, Number(n) % 2 ? undefined : expected[Number(n) / 2]]))
  expect(remote.of('connect')).toHaveLength(isStrict ? 3 : 1)
})
