import { expect, test, vi } from 'vitest'
import { isRemaining } from '../../../../src/fleet/commands/outcomes.ts'
import { finish } from '../../../../src/base/util/steps.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { accept } from '../../../sim/commands/kit.ts'
import { listOf } from '../../devices/kit.ts'
import { InProcessBroker } from '../../../support/in-process-broker.ts'
import { acknowledge, kept, payloadsOf, Plant } from './kit.ts'

function start() {
  const plant = new Plant({ pump: {}, app: {} })
  const app = plant.logIn('app')
  const publish = (text: string, topic = 'set/pump', retain = false) =>
    app.publish(topic, text, { qos: 1, messageId: 1, retain })
  return { plant, publish }
}

test.each([
  [['command', 'message'], ['message'], 'refused superseded'],
  [['message', 'command'], ['message', 'command'], 'acknowledged'],
  [['command', 'other'], ['other', 'command'], 'acknowledged'],
])('a sleeping session for which %j wait gets %j', (steps, expected, outcome) => {
  const { plant, publish } = start()
  plant.connect(kept).subscribe('set/+', 1).close()
  const [command] = steps.flatMap((step) =>
    step === 'command' ? [plant.command(step)] : (publish(step, step === 'other' ? 'set/other' : undefined), []),
  )
  const pump = plant.connect(kept)
  expect([[...acknowledge(pump), ...acknowledge(pump)], plant.outcomes(command!)]).toEqual([expected, [outcome]])
})

test.each([
  [['command', 'retained'], ['retained'], 'refused superseded'],
  [['retained', 'command'], ['retained', 'command'], 'acknowledged'],
])('a device that subscribes after %j gets %j', (steps, expected, outcome) => {
  const { plant, publish } = start()
  const [command] = steps.flatMap((step) =>
    step === 'command' ? [plant.command(step)] : (publish(step, undefined, true), []),
  )
  expect([acknowledge(plant.connect().subscribe('set/+', 1)), plant.outcomes(command!)]).toEqual([expected, [outcome]])
})

test('an older retained message comes first also when many others are before it', () => {
  const { plant, publish } = start()
  for (let at = 0; at < 1500; at++) publish('other', `set/${at}`, true)
  publish('old', undefined, true)
  plant.command('new')
  const got = payloadsOf(plant.connect().subscribe('set/+', 0))
  expect(got.slice(-2)).toEqual(['old', 'new'])
})

test('a message that the device does not get, or that waits for another client of its user, changes nothing', () => {
  const { plant, publish } = start()
  plant.connect().subscribe('set/+', 1).close()
  const command = plant.command('open')
  plant
    .connect({ ...kept, clientId: 'recorder' })
    .subscribe('#', 1)
    .close()
  publish('close')
  expect([acknowledge(plant.connect().subscribe('set/+', 1)), plant.outcomes(command)]).toEqual([
    ['open'],
    ['acknowledged'],
  ])
})

test('a command that waits for room on the connection does not follow a newer message', () => {
  const { plant, publish } = start()
  const pump = plant.connect({ properties: { receiveMaximum: 1 } }).subscribe('set/+', 1)
  publish('first')
  const command = plant.command('open')
  publish('close')
  expect([1, 2, 3].flatMap(() => acknowledge(pump))).toEqual(['first', 'close'])
  expect(plant.outcomes(command)).toEqual(['refused superseded'])
})

test.each([true, false])('a command that a message has followed is not repeated; acknowledged: %s', (acknowledges) => {
  const { plant, publish } = start()
  const pump = plant.connect(kept).subscribe('set/+', 1)
  const command = plant.command('open')
  publish('close')
  plant.advance(200)
  const restarted = new InProcessBroker({ store: plant.store }).broker.commands
  finish(restarted.restore())
  expect(restarted.progressOf({ command, index: 0 })).toMatchObject({ state: 'sent', isOvertaken: true })
  expect((acknowledges ? acknowledge : payloadsOf)(pump)).toEqual(['open', 'close'])
  pump.close()
  expect([acknowledge(plant.connect(kept)), plant.outcomes(command)]).toEqual(
    acknowledges ? [[], ['acknowledged']] : [['close'], ['refused superseded']],
  )
})

test.each([false, true])('a superseded device stops a roll-out only if it got a copy: %s', (gotCopy) => {
  const { plant, publish } = start()
  const { commands } = plant.broker
  plant.connect({ clientId: 'spare' }).close()
  const pump = plant.connect(kept).subscribe('set/+', 1)
  if (!gotCopy) pump.close()
  const command = plant.command('update', { stopAfter: { amount: 1, isPercent: false } })
  publish('status')
  acknowledge(plant.connect(kept))
  const progress = commands.progressOf({ command, index: plant.outcomes(command).indexOf('refused superseded') })
  expect([progress.reason, commands.stopped.length > 0, isRemaining(progress)]).toEqual([
    'superseded',
    gotCopy,
    !gotCopy,
  ])
})

test('a queued message causes no search while no command is open', () => {
  const { plant, publish } = start()
  plant.connect(kept).subscribe('set/+', 1).close()
  const searches = vi.spyOn(plant.broker.commands, 'openFor')
  publish('close')
  expect(searches).not.toHaveBeenCalled()
})

test.each([
  ['modem', 'refused superseded'],
  ['earlier-modem', 'waiting offline'],
])('for a device that its user identifies, a message in the session %s gives "%s"', (clientId, outcome) => {
  const plant = new Plant({ pump: {}, app: {} }, { identifyBy: 'user' })
  for (const id of ['earlier-modem', 'modem']) {
    plant
      .connect({ ...kept, clientId: id })
      .subscribe(id === clientId ? 'set/+' : 'other', 1)
      .close()
    plant.advance(200)
  }
  const command = plant.command('open')
  plant.logIn('app').publish('set/pump', 'close', { qos: 1, messageId: 1 })
  expect(plant.outcomes(command)).toEqual([outcome])
})

test('a message is delivered although a table changes while it supersedes a command', () => {
  const cluster = new TestCluster(['a'], { logIns: true, joinsAll: true })
  cluster.run(3000)
  const { broker } = cluster.machine('a')
  const connect = (id: string) => cluster.client('a', id, { username: id, clean: false, version: 4 })
  for (const id of ['pump', 'valve']) {
    const device = connect(id)
    cluster.subscribe(device, `set/${id}`)
    device.disconnect()
  }
  cluster.run(3000)
  accept(broker, listOf(broker), 'open', { topic: 'set/%u' })
  const { commands } = broker
  vi.spyOn(commands, 'advance').mockImplementationOnce(({ command }) => commands.cancel(command.id))
  connect('app').publish('set/valve', 'close', 1)
  cluster.run(3000)
  const valve = connect('valve')
  cluster.run(1000)
  expect([commands.latest(1)[0]!.cancelledMs, valve.received.length]).toEqual([expect.any(Number), 1])
})
