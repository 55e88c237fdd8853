import type { IConnectPacket } from 'mqtt-packet'
import { expect, test } from 'vitest'
import type { CommandDraft } from '../../../../src/fleet/commands/command.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings } from '../../../../src/fleet/devices/settings.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { accept } from '../../../sim/commands/kit.ts'
import { listOf } from '../../devices/kit.ts'
import { shown } from '../stored/kit.ts'
import type { InProcessClient } from '../../../support/in-process-broker.ts'
import { acknowledge, kept, messagesOf, payloadsOf, Plant, puback } from './kit.ts'

const onState = { answerTopic: 'z/%d' }
const topicsOf = (client: InProcessClient): string[] => messagesOf(client).map(({ topic }) => topic)

/** The client `hub` of the user `home` has reported for the sensors. */
function start(sensors = ['fan', 'lamp'], more: Partial<IConnectPacket> = {}, tenant?: string) {
  const retained = { messages: Infinity, bytes: Infinity }
  const others = { connections: Infinity, sessions: Infinity, subscriptions: Infinity, retained, rates: {} }
  const plant = new Plant(
    { home: tenant ? { tenant } : {}, guest: {} },
    { topics: [new DeviceTopic('z/%d')] },
    { tenants: { named: new Map(), others } },
  )
  const connect = (id = 'hub', user = 'home') => plant.logIn(id, user, more).subscribe('z/+/set', 1)
  const hub = connect()
  for (const sensor of sensors) hub.publish(`z/${sensor}`, 'state')
  plant.advance(6000)
  const send = (draft: Partial<CommandDraft> = {}, only?: string) =>
    plant.command(
      'on',
      { topic: 'z/%d/set', ...draft },
      ({ naming, id, user }) => naming === 'topic' && user === 'home' && id === (only ?? id),
    )
  return { plant, hub, connect, send }
}

test.each([undefined, 'north'])(
  'only the gateway gets the command, and its acknowledgement confirms nothing (tenant %s)',
  (tenant) => {
    const { plant, hub, connect, send } = start(undefined, {}, tenant)
    const others = [connect('monitor'), connect('guest', 'guest').publish('z/lamp', 'forged')]
    const command = send()
    expect([acknowledge(hub), others.flatMap(payloadsOf)]).toEqual([['on', 'on'], []])
    expect(plant.broker.commands.countsOf(command)).toMatchObject({
      results: { unconfirmed: 2 },
      reasons: { 'gateway-acknowledged': 2 },
    })
    plant.advance(100)
    expect(plant.broker.fleet.delivery.isActive).toBe(false)
  },
)

test('another user takes neither the command nor the answer while the gateway is away', () => {
  const { plant, hub, connect, send } = start(['lamp'])
  const asked = send(onState)
  acknowledge(hub)
  hub.close()
  const waiting = send()
  const guests = ['hub', 'lamp'].map((id) => connect(id, 'guest').publish('z/lamp', 'forged'))
  plant.advance(10_000)
  expect([guests.flatMap(payloadsOf), plant.outcomes(asked), plant.outcomes(waiting)]).toEqual([
    [],
    ['acknowledged gateway-acknowledged'],
    ['waiting offline'],
  ])
})

test('a dead sensor, or one whose topic is denied, holds up no other', () => {
  const { plant, hub, send } = start(['dead', 'denied', 'lamp'])
  plant.deny('receive', 'z/denied/set')
  const [, second] = [send(onState), send(onState)]
  expect(acknowledge(hub)).toHaveLength(2)
  expect(topicsOf(hub.publish('z/lamp', '1'))).toEqual(['z/lamp/set'])
  hub.publish('z/lamp', '', { retain: true }).publish('z/lamp', '2')
  expect(plant.outcomes(second)).toEqual(['waiting earlier-question', 'waiting not-permitted', 'answered 2'])
})

test.each(['hub', 'other-id'])(
  'a gateway that returns as %s gets what it has not acknowledged, and what has waited',
  (id) => {
    const { plant, hub, connect, send } = start()
    send({}, 'fan')
    hub.close()
    send({}, 'lamp')
    const next = connect(id)
    if (id !== 'hub') next.publish('z/fan', 'state')
    plant.advance(3000)
    expect(topicsOf(next).sort()).toEqual(['z/fan/set', 'z/lamp/set'])
  },
)

test('the first report through a new connection can be the answer', () => {
  const { plant, hub, connect, send } = start(['lamp'])
  const command = send(onState)
  acknowledge(hub)
  hub.close()
  connect('other-id').publish('z/lamp', 'done')
  expect(plant.outcomes(command)).toEqual(['answered done'])
})

test('correlation data names the device', () => {
  const { plant, hub, send } = start()
  const command = send({ expectsAnswer: true })
  const { responseTopic = '', correlationData } = messagesOf(hub)[1]!.properties!
  hub.publish(responseTopic, 'of nobody').publish(responseTopic, 'done', { properties: { correlationData } })
  expect(plant.outcomes(command)).toEqual(['sent', 'answered done'])
})

test('topics without %d can stand for one device only', () => {
  const { hub, send } = start()
  expect(() => send({ topic: 'z/lamp/set' })).toThrow(/^topic: .*%d/)
  expect(() => send({ answerTopic: 'z/+' })).toThrow(/^answerTopic: .*%d/)
  send({ topic: 'z/lamp/set' }, 'lamp')
  expect(topicsOf(hub)).toEqual(['z/lamp/set'])
})

test.each([undefined, 'north'])('a later shared subscription counts (tenant %s)', (tenant) => {
  const { plant, hub, send } = start(['lamp'], {}, tenant)
  const command = send({ topic: 'down/%d' })
  expect(plant.outcomes(command)).toEqual(['waiting not-subscribed'])
  hub.subscribe('$share/g/down/+', 1)
  expect(plant.outcomes(command)).toEqual(['sent'])
})

test('a newer message in the session of the gateway follows the command of its device', () => {
  const { plant, hub, send } = start(undefined, kept)
  hub.close()
  send()
  plant.logIn('guest').publish('z/lamp/set', 'off', { qos: 1, messageId: 1 })
  const returned = plant.connect({ ...kept, clientId: 'hub', username: 'home' })
  plant.advance(200)
  const got = messagesOf(returned)
  expect(got.map(({ topic, payload }) => `${topic} ${String(payload)}`)).toEqual([
    'z/lamp/set on',
    'z/lamp/set off',
    'z/fan/set on',
  ])
})

test('the rate counts devices, not gateways', () => {
  const { plant, hub, send } = start(['a', 'b', 'c'])
  send({ devicesPerMinute: 1 })
  for (let minute = 0; minute < 3; minute++) {
    expect(acknowledge(hub)).toHaveLength(1)
    plant.advance(61_000)
  }
})

test('one gateway with a small window serves 10,000 devices, of which the first is dead', { tags: ['slow'] }, () => {
  const { plant, hub, send } = start(
    Array.from({ length: 10_000 }, (_, at) => `s${at}`),
    { properties: { receiveMaximum: 20 } },
  )
  const command = send({ answerTopic: 'z/%d/+' })
  let copies = 0
  for (let window = messagesOf(hub); window.length > 0; window = messagesOf(hub)) {
    expect(window.length).toBeLessThanOrEqual(20)
    for (const message of window) {
      puback(hub, message)
      if (copies++ > 0) hub.publish(message.topic.replace('set', 'done'), 'ok')
    }
  }
  expect([copies, plant.broker.commands.countsOf(command).results]).toMatchObject([
    10_000,
    { succeeded: 9999, open: 1 },
  ])
})

test('the copy of an old retained message that a bridge sends after it has connected is no answer', () => {
  const plant = new Plant(undefined, { topics: [new DeviceTopic('z/%d')] })
  const connect = () =>
    plant
      .connect({ bridgeMode: true } as object, 4)
      .subscribe('z/+/set', 0)
      .publish('z/lamp', 'off', { retain: true })
  connect()
  const command = plant.command('on', { topic: 'z/%d/set', ...onState }, ({ id }) => id === 'lamp')
  plant.advance(1000)
  connect().publish('z/lamp', 'on', { retain: true })
  expect(plant.outcomes(command)).toEqual(['answered on ambiguous-answer'])
})

test('a command outlasts a restart of all nodes, and follows its gateway to another node', () => {
  const cluster = new TestCluster(['a', 'b'], {
    logIns: true,
    joinsAll: true,
    withBroker(broker) {
      broker.devices.configure({ ...defaultDeviceSettings, topics: [new DeviceTopic('z/%d')] })
    },
  })
  const onA = () => cluster.machine('a').broker
  cluster.run(3000)
  cluster.client('a', 'hub', { username: 'home' }).publish('z/lamp', 'off', 0)
  cluster.run(5000)
  const lamps = listOf(onA()).filter(({ id }) => id === 'lamp')
  const command = accept(onA(), lamps, 'on', { topic: 'z/%d/set', ...onState, succeedsIf: 'text == "on"' })
  cluster.run(3000)
  for (const node of ['a', 'b']) cluster.crash(node)
  for (const node of ['a', 'b']) cluster.restart(node)
  cluster.run(5000)
  const hub = cluster.client('b', 'hub', { username: 'home' })
  cluster.subscribe(hub, 'z/+/set')
  cluster.run(1000)
  expect(hub.received.map(({ topic }) => topic)).toEqual(['z/lamp/set'])
  hub.publish('z/lamp', 'stuck', 0)
  cluster.run(1000)
  expect(shown(onA(), command)).toEqual(['answered error-answer failed'])
})

test('a late answer counts, and nothing is left of a device that never answers', () => {
  const { plant, hub, send } = start()
  const command = send({ ...onState, expiresSeconds: 10 })
  acknowledge(hub)
  plant.advance(20_000)
  hub.publish('z/lamp', 'late')
  plant.advance(130_000)
  expect(plant.outcomes(command)).toEqual(['acknowledged no-answer', 'answered late'])
  expect(plant.broker.fleet.delivery.isActive).toBe(false)
})

test('a progress report and a denied answer concern only the device that their topic names', () => {
  const { plant, hub, send } = start(['fan', 'lamp', 'pump'])
  const command = send({ ...onState, succeedsIf: 'payload == 100', failsIf: 'payload == 0' })
  acknowledge(hub)
  plant.advance(1000)
  plant.deny('publish', 'z/lamp')
  hub.publish('z/fan', '50').publish('z/lamp', '100')
  expect(plant.outcomes(command).sort()).toEqual([
    'acknowledged 50',
    'acknowledged answer-rejected',
    'acknowledged gateway-acknowledged',
  ])
})
