import { describe, expect, test } from 'vitest'
import type { Command } from '../../../../src/fleet/commands/command.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import type { InProcessClient } from '../../../support/in-process-broker.ts'
import { acknowledge, messagesOf, Plant } from './kit.ts'

const selection = { isSelection: true }
const question = { ...selection, answerTopic: 'state/%u' }
const doubted = ['acknowledged nameless-client', 'unconfirmed']
const confirmed = ['acknowledged', 'succeeded']

function wake(plant: Plant, id: string, topic = 'set/pump'): InProcessClient {
  const client = plant.logIn(id, 'pump')
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] })
  plant.advance(100)
  return client
}

/** The outcomes, and the results that a recipient has. */
function endingOf(plant: Plant, command: Command): string[] {
  const results = Object.entries(plant.broker.commands.countsOf(command).results)
  return [...plant.outcomes(command), ...results.flatMap(([result, count]) => (count > 0 ? [result] : []))]
}

describe.each(['connected', 'never seen'])('a device that is %s', (state) => {
  test.each([
    { id: '', draft: selection, identifyBy: 'client', ending: doubted },
    { id: 'mqttjs_0123abcd', draft: selection, identifyBy: 'client', ending: doubted },
    { id: '', draft: {}, identifyBy: 'client', ending: confirmed },
    { id: '', draft: selection, identifyBy: 'user', ending: confirmed },
    { id: 'pump', draft: selection, identifyBy: 'client', ending: confirmed },
    { id: 'esp-58ad', draft: selection, identifyBy: 'client', ending: confirmed },
  ] as const)('with the id $id, $draft, by $identifyBy', ({ id, draft, identifyBy, ending }) => {
    const plant = new Plant(undefined, { identifyBy })
    const early = state === 'connected' ? wake(plant, id) : undefined
    const command = plant.command('off', draft)
    expect(acknowledge(early ?? wake(plant, id))).toEqual(['off'])
    expect(endingOf(plant, command)).toEqual(ending)
  })
})

test.each([
  { answer: 'ok', isCorrelated: false, ending: ['answered ok nameless-client', 'unconfirmed'] },
  { answer: 'ok', isCorrelated: true, ending: ['answered ok nameless-client', 'unconfirmed'] },
  { answer: 'no', isCorrelated: false, ending: ['answered no error-answer', 'failed'] },
])('the answer $answer of a nameless client, correlated: $isCorrelated', ({ answer, isCorrelated, ending }) => {
  const plant = new Plant()
  const client = wake(plant, '')
  const command = plant.command('get', { ...question, succeedsIf: 'text == "ok"' })
  const { correlationData } = messagesOf(client)[0]!.properties!
  client.publish('state/pump', answer, isCorrelated ? { properties: { correlationData } } : {})
  expect(endingOf(plant, command)).toEqual(ending)
})

test('a question that a nameless client has acknowledged stays open', () => {
  const plant = new Plant()
  const client = wake(plant, '')
  const command = plant.command('get', question)
  acknowledge(client)
  expect(endingOf(plant, command)).toEqual(['acknowledged nameless-client', 'open'])
})

test.each(['pump', 'lamp'])('the device %s, which a topic names, succeeds by a nameless client', (name) => {
  const plant = new Plant(undefined, { topics: [new DeviceTopic('data/%d')] })
  const client = wake(plant, '', 'set/+')
  plant.advance(2000)
  client.publish(`data/${name}`)
  const command = plant.command(
    'get',
    { ...selection, topic: 'set/%d', answerTopic: 'data/%d' },
    ({ id }) => id === name,
  )
  plant.advance(100)
  expect(acknowledge(client)).toEqual(['get'])
  client.publish(`data/${name}`, 'ok')
  expect(endingOf(plant, command)).toEqual(['answered ok', 'succeeded'])
})
