import { describe, expect, test } from 'vitest'
import type { InProcessClient } from '../../../support/in-process-broker.ts'
import { acknowledge, Plant } from './kit.ts'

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
