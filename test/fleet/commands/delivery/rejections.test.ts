import { describe, expect, test } from 'vitest'
import { recipientItem } from '../../../../src/admin/commands/items.ts'
import type { Command } from '../../../../src/fleet/commands/command.ts'
import type { InProcessClient } from '../../../support/in-process-broker.ts'
import { acknowledge, messagesOf, Plant } from './kit.ts'

const question = { answerTopic: 'result/%u', answerWithinSeconds: 10 }
const plantWith = (options: object): Plant => new Plant({ pump: {}, other: {} }, {}, options)

function shown({ broker: { commands, devices } }: Plant, command: Command) {
  const recipient = { command, index: 0 }
  return recipientItem(commands.nameOf(recipient)!, commands.progressOf(recipient), undefined, devices, command)
}

type Act = (pump: InProcessClient, plant: Plant) => unknown
const answer = (pump: InProcessClient, payload: string | Buffer = 'done', more = {}) =>
  pump.publish('result/pump', payload, { qos: 1, messageId: 1, ...more })

describe.each([4, 5] as const)('MQTT version %i', (version) => {
  test.each<[string, string, object, Act]>([
    ['an ACL rule', 'answer-rejected', {}, (pump, plant) => (plant.deny('publish', 'result/#'), answer(pump))],
    ['a hook', 'answer-rejected', { hooks: { authorizePublish: () => false } }, (pump) => answer(pump)],
    [
      'the payload limit',
      'answer-rejected',
      { limits: { payloadBytes: 100 } },
      (pump) => answer(pump, 'x'.repeat(101)),
    ],
    ['the packet limit', 'answer-rejected', { limits: { packetBytes: 500 } }, (pump) => answer(pump, 'x'.repeat(501))],
    ['a wrong password', 'answer-rejected', {}, (pump, plant) => (pump.close(), plant.guess('pump'))],
    ['a wrong password of a second client', 'no-answer', {}, (_, plant) => plant.guess('pump')],
    ['another topic', 'no-answer', {}, (pump, plant) => (plant.deny('publish', 'log'), pump.publish('log'))],
  ])('a rejection for %s ends with %s', (_, reason, options, act) => {
    const plant = plantWith(options)
    const pump = plant.connect({ keepalive: 0 }, version).subscribe('set/pump', 1)
    const command = plant.command('update', question)
    expect(acknowledge(pump)).toEqual(['update'])
    act(pump, plant)
    plant.advance(15_000)
    expect(shown(plant, command)).toMatchObject({ status: 'failed', reason })
    expect(plant.broker.commands.countsOf(command).reasons).toEqual({ [reason]: 1 })
  })

  test('a denied subscription is not reported as a missing one', () => {
    const plant = new Plant()
    plant.deny('subscribe', 'set/#')
    plant.connect({}, version).subscribe('set/+', 1)
    const commands = [plant.command('one'), plant.command('two', { topic: 'config/%u' })]
    plant.advance(6000)
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['waiting not-permitted', 'waiting not-subscribed'])
  })
})

test.each<[string, object, Act]>([
  [
    'is not the UTF-8 that it claims',
    {},
    (pump) => answer(pump, Buffer.of(0xff), { properties: { payloadFormatIndicator: true } }),
  ],
  ['is too large for answerIf', {}, (pump) => answer(pump, Buffer.alloc(300_000, '1'))],
])('an answer that %s shows as rejected at once', (_, options, act) => {
  const plant = plantWith(options)
  const pump = plant.connect().subscribe('set/pump', 1)
  const command = plant.command('update', { ...question, answerIf: 'payload == 1' })
  acknowledge(pump)
  act(pump, plant)
  expect(plant.outcomes(command)).toEqual(['acknowledged answer-rejected'])
})

test('an answer on the reserved topic that exceeds a limit shows as rejected, and a second attempt succeeds', () => {
  const plant = plantWith({ limits: { payloadBytes: 100 } })
  const pump = plant.connect().subscribe('set/pump', 1)
  const command = plant.command('update', { expectsAnswer: true })
  const { responseTopic, correlationData } = messagesOf(pump)[0]!.properties!
  pump.publish(responseTopic!, 'x'.repeat(101), { properties: { correlationData } })
  expect(plant.outcomes(command)).toEqual(['sent answer-rejected'])
  pump.publish(responseTopic!, 'done', { properties: { correlationData } })
  expect(plant.outcomes(command)).toEqual(['answered done'])
})

test('an answer beyond the rate limit shows as rejected', () => {
  const plant = plantWith({})
  const pump = plant.logIn('pump').subscribe('set/pump', 1)
  const command = plant.command('update', question)
  acknowledge(pump)
  Object.assign(pump.connection, { allowance: { admits: () => false, end() {} } })
  answer(pump)
  expect(plant.outcomes(command)).toEqual(['acknowledged answer-rejected'])
})

test('the event and the API name the same status and cause', () => {
  const plant = plantWith({ limits: { payloadBytes: 3 } })
  const watcher = plant.logIn('other').subscribe('$events/command/#')
  const pump = plant.logIn('pump').subscribe('set/pump', 1)
  const command = plant.command('update', question)
  acknowledge(pump)
  answer(pump)
  plant.advance(40_000)
  const expected = { status: 'failed', reason: 'answer-rejected' }
  expect(messagesOf(watcher).map(({ payload }) => JSON.parse(payload.toString()) as unknown)).toMatchObject([expected])
  expect(shown(plant, command)).toMatchObject({ ...expected, problem: expect.stringMatching(/payloadBytes/) as string })
})

test.each(['before', 'after'])(
  'a connection that is rejected %s the command shows until the device connects',
  (when) => {
    const plant = plantWith({})
    plant.visit('pump', 'pump')
    if (when === 'before') plant.guess('pump')
    const command = plant.command('update')
    if (when === 'after') plant.guess('pump')
    plant.advance(5000)
    expect(shown(plant, command)).toMatchObject({
      reason: 'connection-rejected',
      problem: expect.stringMatching(/wrong password/) as string,
    })
    acknowledge(plant.logIn('pump').subscribe('set/pump', 1))
    plant.advance(100)
    expect(shown(plant, command).reason).toBeUndefined()
  },
)

test('a rejected connection remains the cause at the expiry, and is forgotten once the command is sent', () => {
  const plant = plantWith({})
  plant.visit('pump', 'pump')
  const commands = [plant.command('short', { expiresSeconds: 10 }), plant.command('long', question)]
  plant.guess('pump')
  plant.advance(15_000)
  const pump = plant.logIn('pump').subscribe('set/pump', 1)
  plant.advance(100)
  acknowledge(pump)
  plant.advance(15_000)
  expect(commands.flatMap((one) => plant.outcomes(one))).toEqual([
    'expired connection-rejected',
    'acknowledged no-answer',
  ])
})

test('a banned device is not reported as offline', () => {
  const plant = plantWith({})
  plant.visit('pump', 'pump')
  const command = plant.command('update')
  plant.broker.bans.add({ user: 'pump', reason: 'stolen', createdMs: 0 })
  plant.connect()
  plant.advance(5000)
  expect(shown(plant, command)).toMatchObject({
    reason: 'connection-rejected',
    problem: expect.stringMatching(/ban/) as string,
  })
})

test('a rejected client of another user with the same ID says nothing about the device', () => {
  const plant = plantWith({})
  plant.visit('pump', 'pump')
  const command = plant.command('update')
  plant.guess('pump', 'other')
  expect(plant.outcomes(command)).toEqual(['waiting offline'])
})
