import { describe, expect, test, vi } from 'vitest'
import { isRemaining } from '../../../../src/fleet/commands/outcomes.ts'
import { finish } from '../../../../src/base/util/steps.ts'
import { InProcessBroker } from '../../../support/in-process-broker.ts'
import { acknowledge, kept, messagesOf, payloadsOf, Plant, puback } from './kit.ts'

function start() {
  const plant = new Plant({ pump: {}, app: {} })
  const app = plant.logIn('app')
  const publish = (text: string, topic = 'set/pump', retain = false) =>
    app.publish(topic, text, { qos: 1, messageId: 1, retain })
  return { plant, publish }
}

test.each([
  [['command', 'message'], ['command', 'message'], 'acknowledged'],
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
  expect([1, 2, 3].flatMap(() => acknowledge(pump))).toEqual(['first', 'open', 'close'])
  expect(plant.outcomes(command)).toEqual(['acknowledged'])
})

test.each<[string[], string[], string]>([
  [['open', 'close'], [], 'acknowledged'],
  [[], ['open', 'close'], 'acknowledged'],
  [['close'], [], 'refused superseded'],
])('after a command and a message, a device that has acknowledged %j gets %j again', (acknowledged, again, outcome) => {
  const { plant, publish } = start()
  const pump = plant.connect(kept).subscribe('set/+', 1)
  const command = plant.command('open')
  publish('close')
  const restarted = new InProcessBroker({ store: plant.store }).broker.commands
  finish(restarted.restore())
  expect(restarted.progressOf({ command, index: 0 })).toMatchObject({ state: 'sent', isOvertaken: true })
  for (const message of messagesOf(pump)) if (acknowledged.includes(String(message.payload))) puback(pump, message)
  pump.close()
  expect([acknowledge(plant.connect(kept)), plant.outcomes(command)]).toEqual([again, [outcome]])
})

test.each([
  [1, ['update', 'poll'], []],
  [3, ['poll'], ['update']],
])('after %i lost connections, a device gets %j at once and %j after the pause', (losses, atOnce, later) => {
  const { plant, publish } = start()
  let pump = plant.connect(kept).subscribe('set/+', 1)
  const command = plant.command('update')
  publish('poll')
  for (let lost = 0; lost < losses; lost++) {
    if (lost === 2) plant.advance(6000)
    pump.close()
    pump = plant.connect(kept)
  }
  expect(acknowledge(pump)).toEqual(atOnce)
  plant.advance(16_000)
  expect([acknowledge(pump), plant.outcomes(command)]).toEqual([later, ['acknowledged']])
})

describe.each(['pause', 'backoff'])('a message that passes an unacknowledged command in a %s', (cause) => {
  function passed() {
    const { plant, publish } = start()
    let pump = plant.connect(kept).subscribe('set/+', 1)
    const command = plant.command('update')
    publish('poll')
    if (cause === 'pause') plant.broker.commands.pause(command.id)
    for (let lost = 0; lost < (cause === 'pause' ? 1 : 3); lost++) {
      if (lost === 2) plant.advance(6000)
      pump.close()
      pump = plant.connect(kept)
    }
    expect(acknowledge(pump)).toEqual(['poll'])
    const stored = () => {
      const restarted = new InProcessBroker({ store: plant.store }).broker.commands
      finish(restarted.restore())
      return restarted.progressOf({ command, index: 0 })
    }
    return { plant, publish, pump, command, stored }
  }

  test('does not count against the command after a restart', () => {
    expect(passed().stored()).toMatchObject({ state: 'sent', isOvertaken: false })
  })

  test('does not let a later repeat undo the next message', () => {
    const { plant, publish, pump, command, stored } = passed()
    if (cause === 'pause') plant.broker.commands.resume(command.id)
    plant.advance(16_000)
    publish('close')
    expect(stored()).toMatchObject({ state: 'sent', isOvertaken: true })
    const messages = messagesOf(pump)
    expect(messages.map(({ payload }) => String(payload))).toEqual(['update', 'close'])
    puback(pump, messages[1])
    pump.close()
    expect([acknowledge(plant.connect(kept)), plant.outcomes(command)]).toEqual([[], ['refused superseded']])
  })
})

test('a superseded command is stored without waiting for the next batch', () => {
  const { plant, publish } = start()
  const command = plant.command('open')
  publish('close', undefined, true)
  plant.connect().subscribe('set/+', 1)
  const restarted = new InProcessBroker({ store: plant.store }).broker.commands
  finish(restarted.restore())
  expect(restarted.progressOf({ command, index: 0 })).toMatchObject({ reason: 'superseded' })
})

test.each([
  ['an acknowledgement', 0, 'acknowledged'],
  ['a refusal', 0x80, 'refused'],
])('%s that ends the last command on a topic is stored without waiting for the next batch', (_, reasonCode, state) => {
  const { plant } = start()
  const pump = plant.connect(kept).subscribe('set/+', 1)
  const command = plant.command('open')
  puback(pump, messagesOf(pump)[0], reasonCode)
  const restarted = new InProcessBroker({ store: plant.store }).broker.commands
  finish(restarted.restore())
  expect(restarted.progressOf({ command, index: 0 })).toMatchObject({ state })
})

test('the PUBACK of a command that a message has followed is stored without waiting for the next batch', () => {
  const { plant, publish } = start()
  const pump = plant.connect(kept).subscribe('set/+', 1)
  const command = plant.command('open')
  publish('close')
  for (const message of messagesOf(pump)) puback(pump, message)
  const restarted = new InProcessBroker({ store: plant.store }).broker.commands
  finish(restarted.restore())
  expect(restarted.progressOf({ command, index: 0 })).toMatchObject({ state: 'acknowledged' })
})

test.each([false, true])('a superseded device stops a roll-out only if it got a copy: %s', (gotCopy) => {
  const { plant, publish } = start()
  const { commands } = plant.broker
  plant.connect({ clientId: 'spare' }).close()
  const pump = plant.connect().subscribe('set/+', 1)
  if (!gotCopy) pump.close()
  const command = plant.command('update', { stopAfter: { amount: 1, isPercent: false } })
  publish('status', undefined, true)
  acknowledge(plant.connect().subscribe('set/+', 1))
  const progress = commands.progressOf({ command, index: plant.outcomes(command).indexOf('refused superseded') })
  expect([progress.reason, commands.stopped.length > 0, isRemaining(progress)]).toEqual([
    'superseded',
    gotCopy,
    !gotCopy,
  ])
})

test('only a message that may follow an open command is marked, and causes a search', () => {
  const { plant, publish } = start()
  plant.connect().close()
  const { commands, sessions } = plant.broker
  const holdsBack = vi.spyOn(sessions.listeners, 'holdsBack')
  const recorder = () => plant.logIn('recorder', 'app', kept).subscribe('#', 1)
  recorder().close()
  publish('before')
  const command = plant.command('open')
  publish('other', 'data/pump')
  publish('follows')
  commands.cancel(command.id)
  publish('after')
  recorder()
  expect(holdsBack.mock.calls.map(([, message]) => message.topic.name)).toEqual(['set/pump'])
})

test.each(['cancelled', 'expired', 'too-large'])('a command that is %s holds back nothing', (fault) => {
  const { plant, publish } = start()
  plant.connect(kept).subscribe('set/+', 1).close()
  const command = plant.command('x'.repeat(500), { expiresSeconds: fault === 'expired' ? 1 : 100 })
  publish('close')
  if (fault === 'cancelled') plant.broker.commands.cancel(command.id)
  plant.advance(2000)
  const pump = plant.connect({ ...kept, properties: { ...kept.properties, maximumPacketSize: 400 } })
  expect(acknowledge(pump)).toEqual(['close'])
})

test('a command without a subscription holds back nothing, and stays open', () => {
  const { plant, publish } = start()
  plant.connect(kept).subscribe('set/+', 1).close()
  const command = plant.command('open')
  publish('close')
  const unsubscribe = { cmd: 'unsubscribe' as const, messageId: 1, unsubscriptions: ['set/+'] }
  const pump = plant.open(5).send(plant.connectPacket(kept), unsubscribe)
  expect([acknowledge(pump), plant.outcomes(command)]).toEqual([['close'], ['waiting not-subscribed']])
})

test('a device whose turn has come keeps the order, and one that waits for the rate gets the message first', () => {
  const { plant, publish } = start()
  const connect = (clientId: string) => plant.connect({ ...kept, clientId })
  for (const id of ['first', 'second']) connect(id).subscribe('set/+', 1).close()
  plant.command('update', { devicesPerMinute: 1 })
  publish('poll')
  const [first, second] = [connect('first'), connect('second')]
  expect([acknowledge(first), acknowledge(second)]).toEqual([['update', 'poll'], ['poll']])
  plant.advance(61_000)
  expect(acknowledge(second)).toEqual(['update'])
})

test.each([true, false])('a question that waits for an answer keeps its place; the answer comes: %s', (answers) => {
  const { plant, publish } = start()
  plant.connect(kept).subscribe('set/+', 1).close()
  for (const text of ['one', 'two']) plant.command(text, { answerTopic: 'result' })
  publish('poll')
  const pump = plant.connect(kept)
  expect(acknowledge(pump)).toEqual(['one'])
  if (answers) pump.publish('result', 'done')
  else plant.advance(5500)
  expect(acknowledge(pump)).toEqual(['two', 'poll'])
})

test.each([1, 20])('commands and messages take turns with a window of %i', (receiveMaximum) => {
  const { plant, publish } = start()
  plant.connect(kept).subscribe('set/+', 1).close()
  const sent = Array.from({ length: 200 }, (_, at) => String(at))
  for (const [at, text] of sent.entries())
    if (at % 3 === 0 || at % 7 === 0) plant.command(text)
    else publish(text)
  const pump = plant.connect({ ...kept, properties: { ...kept.properties, receiveMaximum } })
  const rounds = sent.map(() => messagesOf(pump).map((message) => (puback(pump, message), message)))
  expect(rounds.flat().map(({ payload }) => String(payload))).toEqual(sent)
  for (const round of rounds) {
    expect(round.length).toBeLessThanOrEqual(receiveMaximum)
    expect(new Set(round.map(({ messageId }) => messageId)).size).toBe(round.length)
  }
})
