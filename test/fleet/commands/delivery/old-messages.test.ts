import { describe, expect, test } from 'vitest'
import type { FleetBroker } from '../../../../src/fleet/fleet-broker.ts'
import type { Command } from '../../../../src/fleet/commands/command.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings } from '../../../../src/fleet/devices/settings.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { accept } from '../../../sim/commands/kit.ts'
import { listOf } from '../../devices/kit.ts'
import { shown } from '../stored/kit.ts'
import { acknowledge, messagesOf, payloadsOf, Plant, puback } from './kit.ts'

type Link = 'direct' | 'gateway' | 'bridge'
type Kind = 'correlation' | 'answerIf' | 'plain'

const topics = [new DeviceTopic('data/%d')]
const asking = { topic: 'set/%d', answerTopic: 'result/%d', succeedsIf: '!text.endsWith("bad")' }
const identified = { ...asking, answerIf: 'text.startsWith("new")' }

/**
 * Each step is an action, or else a message on the answer topic: `old…` is from before the command, and `new…` is its answer. A
 * reconnecting client publishes before it subscribes.
 * @returns the result, the answer, and the number of copies
 */
function play(steps: string, link: Link, qos: 0 | 1, kind: Kind): string {
  const plant = new Plant(undefined, { topics })
  const { commands } = plant.broker
  const device = link === 'direct' ? 'pump' : 'lamp'
  const connect = () =>
    plant.connect({ keepalive: 0, bridgeMode: link === 'bridge' } as object, kind === 'correlation' ? 5 : 4)
  let client = connect().subscribe('set/+', qos)
  if (link !== 'direct') client.publish('data/lamp', '1')
  plant.advance(6000)
  let command!: Command
  const copies: ReturnType<typeof messagesOf> = []
  const actions: Record<string, () => unknown> = {
    send: () => (command = plant.command('on', kind === 'answerIf' ? identified : asking, ({ id }) => id === device)),
    close: () => client.close(),
    connect: () => (client = connect()),
    subscribe: () => client.subscribe('set/+', qos),
    puback: () => puback(client, copies.at(-1)),
    cancel: () => commands.cancel(command.id),
    pause: () => plant.advance(90_000),
  }
  for (const step of steps.split(' ')) {
    const isCorrelated = kind === 'correlation' && step.startsWith('new')
    const options = isCorrelated ? { properties: { correlationData: copies[0]!.properties!.correlationData } } : {}
    if (actions[step]) actions[step]()
    else client.publish(`result/${device}`, step, { ...options, retain: step.includes('!') })
    plant.advance(300)
    copies.push(...messagesOf(client))
  }
  const recipient = { command, index: 0 }
  const answer = Buffer.from(commands.answerOf(recipient)?.payload ?? '-').toString()
  return `${commands.progressOf(recipient).result} ${answer} ${copies.length}`
}

const wake = 'close send connect subscribe'

describe.each(['direct', 'gateway'] as const)('a %s connection', (link) => {
  test.each([
    // The steps, the QoS, the outcome with an identified answer, and that with another message.
    ['send new puback', 1, 'succeeded new 1', 'succeeded new 1'],
    ['send puback new-bad', 1, 'failed new-bad 1', 'failed new-bad 1'],
    ['send new', 0, 'succeeded new 1', 'succeeded new 1'],
    [`${wake} puback new`, 1, 'succeeded new 1', 'succeeded new 1'],
    [`${wake} new puback`, 1, 'succeeded new 1', 'unconfirmed new 1'],
    [`${wake} new! puback`, 1, 'succeeded new! 1', 'unconfirmed new! 1'],
    [`${wake} new-bad puback`, 1, 'failed new-bad 1', 'unconfirmed new-bad 1'],
    [`${wake} new`, 0, 'succeeded new 1', 'unconfirmed new 1'],
    [`${wake} old new puback`, 1, 'succeeded new 1', 'unconfirmed new 1'],
    [`${wake} old close connect subscribe puback new`, 1, 'succeeded new 2', 'succeeded new 2'],
    ['close send connect old subscribe puback new', 1, 'succeeded new 1', 'succeeded new 1'],
    ['send puback close connect new subscribe', 1, 'succeeded new 1', 'succeeded new 1'],
    ['send close connect new-bad subscribe', 1, 'failed new-bad 1', 'open - 2'],
    ['send close connect new subscribe', 0, 'succeeded new 1', 'unconfirmed new 1'],
    ['send close cancel pause connect new subscribe', 1, 'succeeded new 1', 'failed - 1'],
    ['send cancel pause new', 1, 'succeeded new 1', 'failed - 1'],
  ] as const)('%s, with QoS %i', (steps, qos, ofIdentified, ofPlain) => {
    const outcomes = (['correlation', 'answerIf', 'plain'] as const).map((kind) => play(steps, link, qos, kind))
    expect(outcomes).toEqual([ofIdentified, ofIdentified, ofPlain])
  })

  test.each([
    [`${wake} old puback new-bad`, 1],
    [`${wake} old new-bad`, 0],
  ] as const)('only answerIf tells the answer from a buffered message: %s, with QoS %i', (steps, qos) => {
    const outcomes = (['answerIf', 'plain'] as const).map((kind) => play(steps, link, qos, kind))
    expect(outcomes).toEqual(['failed new-bad 1', 'unconfirmed old 1'])
  })
})

test.each([
  ['send puback new', 1, 'succeeded new 1', 'succeeded new 1'],
  ['old! close connect subscribe old! old! send puback new!', 1, 'succeeded new! 1', 'succeeded new! 1'],
  ['old! send puback close connect old! old! new!', 1, 'succeeded new! 1', 'unconfirmed old! 1'],
  ['send close connect new subscribe', 1, 'succeeded new 1', 'open - 2'],
  [`${wake} puback old new-bad`, 1, 'failed new-bad 1', 'unconfirmed old 1'],
  [`${wake} old new`, 0, 'succeeded new 1', 'unconfirmed old 1'],
] as const)('a bridge: %s, with QoS %i', (steps, qos, ofIdentified, ofPlain) => {
  const outcomes = (['answerIf', 'plain'] as const).map((kind) => play(steps, 'bridge', qos, kind))
  expect(outcomes).toEqual([ofIdentified, ofPlain])
})

test('the answer that follows an old message is no success of the next command that has waited', () => {
  const plant = new Plant()
  const commands = [plant.command('1', asking), plant.command('2', asking)]
  plant.advance(100)
  const pump = plant.connect({}, 4).subscribe('set/+', 1).publish('result/pump', 'old')
  expect([acknowledge(pump), acknowledge(pump)]).toEqual([['1'], ['2']])
  pump.publish('result/pump', 'one').publish('result/pump', 'two')
  commands.push(plant.command('3', asking))
  pump.publish('result/pump', 'three')
  expect(commands.flatMap((one) => plant.outcomes(one))).toEqual([
    'answered old ambiguous-answer',
    'answered one ambiguous-answer',
    'answered three',
  ])
})

test.each([
  [50_000, 'answered new'],
  [62_000, 'expired no-acknowledgement'],
])('an identified answer on a new connection, %i ms after the command for a second: %s', (ms, outcome) => {
  const plant = new Plant()
  const pump = plant.connect({}, 4).subscribe('set/+', 1)
  const command = plant.command('on', { ...identified, expiresSeconds: 1 })
  pump.close()
  plant.advance(ms)
  plant.connect({}, 4).publish('result/pump', 'new')
  expect(plant.outcomes(command)).toEqual([outcome])
})

test.each([
  ['result/%d', 'result/lamp'],
  ['+/%c/dev-%d.json/#', 'a/pump/dev-lamp.json/b/c'],
  ['100%%/%u/%d/%d', '100%/pump/lamp/lamp'],
  ['bridge/+', 'bridge/response'],
])('the first packet of a gateway can be the answer on %s', (answerTopic, topic) => {
  const plant = new Plant(undefined, { topics })
  const hub = plant.connect({}, 4).subscribe('set/+', 1).publish('data/lamp', '1')
  plant.advance(6000)
  const command = plant.command('on', { ...identified, answerTopic }, ({ id }) => id === 'lamp')
  hub.close()
  const answer = { cmd: 'publish', topic, payload: 'new', qos: 0, dup: false, retain: false } as const
  const next = plant.open(4).send(plant.connectPacket({}, 4), answer).subscribe('set/+', 1)
  plant.advance(6000)
  expect([plant.outcomes(command), payloadsOf(next)]).toEqual([['answered new'], []])
})

test.each([
  ['hub', false],
  ['lamp', false],
  ['hub', true],
  ['lamp', true],
])('an identified answer of %s counts on another node after a crash of all; cancelled: %s', (device, isCancelled) => {
  const withBroker = (broker: FleetBroker) => broker.devices.configure({ ...defaultDeviceSettings, topics })
  const cluster = new TestCluster(['a', 'b'], { logIns: true, joinsAll: true, withBroker })
  const onA = () => cluster.machine('a').broker
  cluster.run(3000)
  const first = cluster.client('a', 'hub', { username: 'home', acks: false })
  cluster.subscribe(first, 'set/+')
  first.publish('data/lamp', '1', 0)
  cluster.run(5000)
  const recipients = listOf(onA()).filter(({ id }) => id === device)
  const command = accept(onA(), recipients, 'on', identified)
  cluster.run(500)
  expect(first.received).toHaveLength(1)
  first.drop()
  if (isCancelled) onA().commands.cancel(command.id)
  cluster.run(3000)
  for (const node of ['a', 'b']) cluster.crash(node)
  for (const node of ['a', 'b']) cluster.restart(node)
  cluster.run(5000)
  const hub = cluster.client('b', 'hub', { username: 'home' })
  cluster.run(500)
  hub.publish(`result/${device}`, 'new-bad', 0)
  cluster.subscribe(hub, 'set/+')
  cluster.run(1000)
  expect([shown(onA(), command), hub.received]).toEqual([['answered error-answer failed'], []])
})
