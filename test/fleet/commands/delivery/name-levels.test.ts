import { expect, test } from 'vitest'
import type { CommandDraft } from '../../../../src/fleet/commands/command.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { acknowledge, messagesOf, Plant } from './kit.ts'

function start() {
  const plant = new Plant({ home: {} }, { topics: [new DeviceTopic('z/%d+', undefined, undefined, ['set'])] })
  const hub = plant.logIn('hub', 'home').subscribe('z/#', 1)
  hub.publish('z/hall', 'state').publish('z/hall/top/lamp', 'state')
  plant.advance(6000)
  hub.takePackets()
  const send = (draft: Partial<CommandDraft>) =>
    plant.command('on', { topic: 'z/%d/set', ...draft }, ({ id }) => id === 'hall/top/lamp')
  return { plant, hub, send }
}

test('a device with a name of several levels answers on its own topic', () => {
  const { plant, hub, send } = start()
  const command = send({ answerTopic: 'z/%d' })
  expect(acknowledge(hub)).toEqual(['on'])
  hub.publish('z/hall', 'of another').publish('z/hall/top/lamp', 'done')
  expect(plant.outcomes(command)).toEqual(['answered done'])
})

test('correlation data has all levels of a name', () => {
  const { plant, hub, send } = start()
  const command = send({ expectsAnswer: true })
  const { topic, properties } = messagesOf(hub)[0]!
  hub.publish(properties!.responseTopic!, 'done', { properties: { correlationData: properties!.correlationData } })
  expect([topic, plant.outcomes(command)]).toEqual(['z/hall/top/lamp/set', ['answered done']])
})

test('a client id with a slash cannot stand for %d', () => {
  const { plant } = start()
  plant.logIn('a/b', 'home')
  expect(() => plant.command('on', { topic: 'z/%d/set' }, ({ id }) => id === 'a/b')).toThrow(/^topic: no device/)
})
