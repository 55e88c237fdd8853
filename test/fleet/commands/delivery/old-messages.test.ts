import { expect, test } from 'vitest'
import type { Command } from '../../../../src/fleet/commands/command.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { acknowledge, Plant } from './kit.ts'

/** Each step is an action, or else a payload on the answer topic, which is retained if it ends with `!`. */
function outcomeAfter(steps: string, qos: 0 | 1, bridgeMode: boolean): string | undefined {
  const plant = new Plant(undefined, { topics: [new DeviceTopic('data/%d')] })
  const connect = () => plant.connect({ clean: false, bridgeMode } as object, 4).subscribe('set/+', qos)
  const device = bridgeMode ? 'lamp' : 'pump'
  let client = connect()
  if (bridgeMode) client.publish('data/lamp', '1')
  plant.advance(6000)
  let command: Command | undefined
  for (const step of steps.split(' ')) {
    if (step === 'send')
      command = plant.command('on', { topic: 'set/%d', answerTopic: 'result/%d' }, ({ id }) => id === device)
    else if (step === 'close') client.close()
    else if (step === 'connect') client = connect()
    else if (step === 'puback') expect(acknowledge(client)).toEqual(['on'])
    else client.publish(`result/${device}`, step, { retain: step.endsWith('!') })
    plant.advance(1000)
  }
  return plant.outcomes(command!)[0]
}

test.each([
  ['close send connect old close', 1, 'sent'],
  ['close send connect old close connect puback new', 1, 'answered new'],
  ['close send connect old new puback', 1, 'answered new'],
  ['close send connect new puback', 1, 'answered new'],
  ['close send connect new! puback', 1, 'answered new!'],
  ['close send connect new', 0, 'answered new'],
  ['send new close', 1, 'answered new'],
] as const)('a device: %s, with QoS %i', (steps, qos, outcome) => {
  expect(outcomeAfter(steps, qos, false)).toBe(outcome)
})

test.each([
  ['old! send puback close connect old! old! old! new!', 1, 'answered new!'],
  ['old! send close connect old! old! new!', 0, 'answered new!'],
  ['send puback close connect new! new!', 1, 'answered new!'],
  ['close send connect old puback new', 1, 'answered new'],
  ['old! close send connect old! old! puback new!', 1, 'answered new!'],
  ['old! close send connect puback old! old!', 1, 'answered old! ambiguous-answer'],
  ['ok! close connect ok! ok! send puback ok!', 1, 'answered ok!'],
  ['close send connect new', 0, 'answered new'],
  ['send new puback', 1, 'answered new'],
] as const)('a bridge: %s, with QoS %i', (steps, qos, outcome) => {
  expect(outcomeAfter(steps, qos, true)).toBe(outcome)
})
