import { describe, expect, test } from 'vitest'
import type { Command } from '../../../../src/fleet/commands/command.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import type { InProcessClient } from '../../../support/in-process-broker.ts'
import { acknowledge, messagesOf, Plant, puback } from './kit.ts'

type Connect = (plant: Plant) => InProcessClient

const bridges: [string, Connect][] = [
  ['Mosquitto', (plant) => plant.connect({ bridgeMode: true } as object, 4)],
  ['godwit', (plant) => plant.connect({ properties: { userProperties: { 'producer-offset': '1' } } })],
]

describe.each(bridges)('a command for a bridge of %s', (_, connect) => {
  test('is not confirmed by PUBACK', () => {
    const plant = new Plant()
    const bridge = connect(plant).subscribe('set/+', 1)
    const command = plant.command('off')
    expect(acknowledge(bridge)).toEqual(['off'])
    expect(plant.broker.commands.countsOf(command)).toMatchObject({
      results: { unconfirmed: 1 },
      reasons: { 'gateway-acknowledged': 1 },
    })
  })

  test('succeeds with an answer', () => {
    const plant = new Plant()
    const bridge = connect(plant).subscribe('set/+', 1)
    const command = plant.command('off', { answerTopic: 'result' })
    acknowledge(bridge)
    expect(plant.outcomes(command)).toEqual(['acknowledged gateway-acknowledged'])
    bridge.publish('result', 'done')
    expect(plant.outcomes(command)).toEqual(['answered done'])
  })

  test('is not confirmed by a message of the backlog that follows PUBACK', () => {
    const plant = new Plant()
    connect(plant).close()
    const command = plant.command('off', { answerTopic: 'result' })
    plant.advance(100)
    const bridge = connect(plant).subscribe('set/+', 1)
    acknowledge(bridge)
    bridge.publish('result', 'old')
    expect(plant.outcomes(command)).toEqual(['answered old ambiguous-answer'])
  })
})

describe.each(bridges)('the retained state that a bridge of %s repeats', (_, connect) => {
  /**
   * Each step is an action, or else a retained message on the answer topic. The state is `on` before the first step.
   * @returns the outcome, and the number of copies of the command
   */
  function play(steps: string, device: string): string {
    const plant = new Plant(undefined, { topics: [new DeviceTopic('state/%d')] })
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
    // A device that is already on answers with the same state.
    ['send puback on', 'answered on, 1'],
    ['close connect subscribe on on send puback on', 'answered on, 1'],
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
