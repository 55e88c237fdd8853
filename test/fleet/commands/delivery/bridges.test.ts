import { describe, expect, test } from 'vitest'
import type { Command } from '../../../../src/fleet/commands/command.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import type { InProcessClient } from '../../../support/in-process-broker.ts'
import { acknowledge, messagesOf, Plant, puback } from './kit.ts'

type Connect = (plant: Plant) => InProcessClient

const bridges: [string, Connect][] = [
  ['Mosquitto', (plant) => plant.connect({ bridgeMode: true } as object, 4)],
  ['godwit', (plant) => plant.connect({ properties: { userProperties: { 'producer-offset': '1' } } })],
  ['Mosquitto with MQTT 5', (plant) => subscribeWith(plant.connect(), { nl: true, rap: true })],
  ['any broker whose group has `bridge`', (plant) => plant.connect({}, 4)],
]

function subscribeWith(client: InProcessClient, options: { nl?: boolean; rap?: boolean }): InProcessClient {
  return client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'other/#', qos: 1, ...options }] })
}

function plantFor(kind: string, topics: DeviceTopic[] = []): Plant {
  const groups = new Map([['sites', { isBridge: kind.includes('group') }]])
  return new Plant({ pump: { groups: ['sites'] } }, { groups, topics })
}

test.each([{ nl: true }, { rap: true }])('a subscription with only %j is not that of a bridge', (options) => {
  const plant = new Plant()
  const pump = subscribeWith(plant.connect(), options).subscribe('set/+', 1)
  const command = plant.command('off')
  acknowledge(pump)
  expect(plant.outcomes(command)).toEqual(['acknowledged'])
})

test('a device that is no bridge may answer with its unchanged retained state', () => {
  const plant = new Plant()
  const pump = plant.connect().subscribe('set/+', 1).publish('state', 'on', { retain: true })
  const command = plant.command('on', { answerTopic: 'state' })
  acknowledge(pump)
  pump.publish('state', 'on', { retain: true })
  expect(plant.outcomes(command)).toEqual(['answered on'])
})

describe.each(bridges)('a command for a bridge of %s', (kind, connect) => {
  test('is not confirmed by PUBACK', () => {
    const plant = plantFor(kind)
    const bridge = connect(plant).subscribe('set/+', 1)
    const command = plant.command('off')
    expect(acknowledge(bridge)).toEqual(['off'])
    expect(plant.broker.commands.countsOf(command)).toMatchObject({
      results: { unconfirmed: 1 },
      reasons: { 'gateway-acknowledged': 1 },
    })
  })

  test('succeeds with an answer', () => {
    const plant = plantFor(kind)
    const bridge = connect(plant).subscribe('set/+', 1)
    const command = plant.command('off', { answerTopic: 'result' })
    acknowledge(bridge)
    expect(plant.outcomes(command)).toEqual(['acknowledged gateway-acknowledged'])
    bridge.publish('result', 'done')
    expect(plant.outcomes(command)).toEqual(['answered done'])
  })

  test('is not confirmed by a message of the backlog that follows PUBACK', () => {
    const plant = plantFor(kind)
    connect(plant).close()
    const command = plant.command('off', { answerTopic: 'result' })
    plant.advance(100)
    const bridge = connect(plant).subscribe('set/+', 1)
    acknowledge(bridge)
    bridge.publish('result', 'old')
    expect(plant.outcomes(command)).toEqual(['answered old ambiguous-answer'])
  })
})

describe.each(bridges)('the retained state that a bridge of %s repeats', (kind, connect) => {
  /**
   * Each step is an action, or else a retained message on the answer topic. The state is `on` before the first step.
   * @returns the outcome, and the number of copies of the command
   */
  function play(steps: string, device: string): string {
    const plant = plantFor(kind, [new DeviceTopic('state/%d')])
    const retain = { retain: true }
    const draft = { topic: 'set/%d', answerTopic: 'state/valve', answerIf: 'text.startsWith("on")' }
    let bridge = connect(plant).subscribe('set/+', 1).publish('state/valve', 'on', retain)
    plant.advance(6000)
    let command!: Command
    const copies: ReturnType<typeof messagesOf> = []
    const actions: Record<string, () => unknown> = {
      send: () => (command = plant.command('on', draft, ({ id }) => id === device)),
      close: () => bridge.close(),
      connect: () => (bridge = connect(plant)),
      subscribe: () => bridge.subscribe('set/+', 1),
      puback: () => puback(bridge, copies.at(-1)),
    }
    for (const step of steps.split(' ')) {
      if (actions[step]) actions[step]()
      else bridge.publish('state/valve', step, retain)
      plant.advance(300)
      copies.push(...messagesOf(bridge))
    }
    return `${plant.outcomes(command).join()}, ${copies.length}`
  }

  test.each([
    ['send puback close connect on on', 'answered on ambiguous-answer, 1'],
    ['close send connect subscribe puback on on', 'answered on ambiguous-answer, 1'],
    ['close send connect subscribe on on puback', 'answered on ambiguous-answer, 1'],
    // The command may never have arrived, so it must be sent again.
    ['send close connect on on subscribe', 'sent, 2'],
    ['close send connect subscribe on on close connect subscribe', 'sent, 2'],
    ['close send connect subscribe on on on-2 puback', 'answered on-2, 1'],
    ['send puback close connect on-2 on-2', 'answered on-2, 1'],
    // The copies can still be on their way when a command is created, and look like the answer of a device that is already on.
    ['close connect subscribe on send puback on', 'answered on ambiguous-answer, 1'],
    ['close connect subscribe on send on puback', 'answered on ambiguous-answer, 1'],
    ['send puback on', 'answered on ambiguous-answer, 1'],
    ['send on on-2 puback', 'answered on-2, 1'],
    ['send puback on-2', 'answered on-2, 1'],
  ])('%s', (steps, outcome) => {
    expect(['valve', 'pump'].map((device) => play(steps, device))).toEqual([outcome, outcome])
  })
})

test('a marked copy of a retained message does not answer a command for the bridge itself', () => {
  const plant = new Plant()
  const bridge = bridges[1]![1](plant).subscribe('set/+', 1)
  const command = plant.command('on', { answerTopic: 'state', answerIf: 'text == "on"' })
  acknowledge(bridge)
  bridge.publish('state', 'on', { retain: true, properties: { userProperties: { 'godwit-id': 'retained' } } })
  expect(plant.outcomes(command)).toEqual(['acknowledged gateway-acknowledged'])
})
