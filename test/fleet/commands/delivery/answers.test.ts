import { describe, expect, test } from 'vitest'
import type { CommandDraft } from '../../../../src/fleet/commands/command.ts'
import { finish } from '../../../../src/base/util/steps.ts'
import { InProcessBroker } from '../../../support/in-process-broker.ts'
import { acknowledge, kept, messagesOf, payloadsOf, Plant, puback } from './kit.ts'

const onState = { answerTopic: 'state/%u' }
const retain = { retain: true }

describe('with MQTT 5', () => {
  test.each([0, 1, 2] as const)('an answer with QoS %i needs no permission, and is not routed', (qos) => {
    const plant = new Plant({ pump: {}, spy: {} })
    const spy = plant.logIn('spy').subscribe('$command/#', 1)
    const pump = plant.connect().subscribe('set/pump', 1)
    const command = plant.command('get', { expectsAnswer: true })
    const { responseTopic = '', correlationData } = messagesOf(pump)[0]!.properties!
    const options = { qos, messageId: 1, properties: { correlationData } }
    spy.publish(responseTopic, 'forged', options)
    plant.deny('publish', responseTopic)
    expect(pump.publish(responseTopic, '21', options).takePackets()).toMatchObject(qos === 0 ? [] : [{ reasonCode: 0 }])
    expect([plant.outcomes(command), payloadsOf(spy)]).toEqual([['answered 21'], []])
  })

  test('correlation data selects the command, and a repeated answer is not taken for another one', () => {
    const plant = new Plant()
    const pump = plant.connect().subscribe('set/pump', 1)
    const commands = ['0', '1', '2'].map((text) => plant.command(text, onState))
    // Once a device has used correlation data, its questions do not wait for each other.
    pump.publish('state/pump', 'zero', {
      properties: { correlationData: messagesOf(pump)[0]!.properties!.correlationData },
    })
    const { responseTopic = '', correlationData } = messagesOf(pump)[1]!.properties!
    expect(responseTopic).toBe('state/pump')
    for (const text of ['two', 'again']) pump.publish(responseTopic, text, { properties: { correlationData } })
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['answered zero', 'sent', 'answered two'])
  })

  test.each([
    ['site/%u/state', 'state'],
    [undefined, '$command/answer'],
  ])('a device with a mount point reaches the answer topic %s through %s', (answerTopic, expected) => {
    const plant = new Plant({ pump: {} }, {}, { rewrite: [{ from: '#', to: 'site/%u/$1' }] })
    const pump = plant.connect().subscribe('set', 1)
    const command = plant.command('get', { topic: 'site/%u/set', expectsAnswer: true, answerTopic })
    const { responseTopic = '', correlationData } = messagesOf(pump)[0]!.properties!
    pump.publish(responseTopic, '21', { properties: { correlationData } })
    expect([responseTopic, plant.outcomes(command)]).toEqual([expected, ['answered 21']])
  })

  test('a command that expects no answer has no response topic', () => {
    const plant = new Plant()
    plant.command('off')
    expect(messagesOf(plant.connect().subscribe('#', 1))[0]!.properties).toEqual({ messageExpiryInterval: 86_400 })
  })
})

describe.each([4, 5] as const)('on the answer topic, with MQTT version %i', (version) => {
  const persistent = version === 5 ? kept : { clean: false }

  test('one command at a time takes the next message of its device, which is routed too', () => {
    const plant = new Plant({ pump: {}, app: {} })
    const app = plant.logIn('app').subscribe('state/+')
    const commands = [plant.command('1', onState), plant.command('2', onState)]
    const pump = plant.connect({}, version).publish('state/pump', 'early').subscribe('set/pump', 1)
    const [first, ...others] = messagesOf(pump)
    expect([others, plant.outcomes(commands[1]!)]).toEqual([[], ['waiting earlier-question']])
    app.publish('state/pump', 'forged')
    pump.publish('other', 'unrelated').publish('state/pump', 'one')
    puback(pump, first)
    expect(acknowledge(pump)).toEqual(['2'])
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['answered one', 'acknowledged'])
    pump.publish('state/pump', 'two', retain)
    expect(plant.outcomes(commands[1]!)).toEqual(['answered two'])
    expect(payloadsOf(app)).toEqual(['early', 'forged', 'one', 'two'])
  })

  /** A connected device, which has acknowledged a first question. */
  function asked(more: Partial<CommandDraft> = {}) {
    const plant = new Plant()
    const connect = () => plant.connect({ keepalive: 0 }, version).subscribe('set/pump', 1)
    const pump = connect()
    const commands = [plant.command('1', { ...onState, ...more })]
    acknowledge(pump)
    const ask = (draft: Partial<CommandDraft> = {}) =>
      commands.push(plant.command(String(commands.length + 1), { ...onState, ...draft }))
    return { plant, pump, connect, commands, ask, outcomes: () => commands.flatMap((one) => plant.outcomes(one)) }
  }

  test('the next question waits for a slow answer, also on a later connection, and other topics do not', () => {
    const { plant, pump, connect, ask, outcomes } = asked()
    plant.advance(7000)
    ask()
    pump.close()
    const next = connect().subscribe('valve', 1)
    plant.command('off', { topic: 'valve' })
    plant.advance(50_000)
    expect([acknowledge(next), outcomes()]).toEqual([['off'], ['acknowledged', 'waiting earlier-question']])
    expect(acknowledge(next.publish('state/pump', 'one'))).toEqual(['2'])
    next.publish('state/pump', 'two')
    expect(outcomes()).toEqual(['answered one', 'answered two'])
  })

  test('after a minute the next question is sent, and both answers are ambiguous, also after a restart', () => {
    const { plant, pump, commands, ask, outcomes } = asked()
    ask()
    const events = plant.connect({ clientId: 'watcher', keepalive: 0 }).subscribe('$events/command/#')
    plant.advance(60_200)
    expect(acknowledge(pump)).toEqual(['2'])
    pump.publish('state/pump', 'one')
    plant.advance(200)
    expect(outcomes()).toEqual(['acknowledged', 'answered one ambiguous-answer'])
    expect(JSON.parse(payloadsOf(events)[0]!)).toMatchObject({ result: 'unconfirmed', reason: 'ambiguous-answer' })
    const restarted = new InProcessBroker({ store: plant.store }).broker.commands
    finish(restarted.restore())
    expect(restarted.progressOf({ command: commands[0]!, index: 0 }).isContested).toBe(true)
    expect(restarted.countsOf(commands[1]!).results).toMatchObject({ succeeded: 0, unconfirmed: 1 })
    pump.close()
    plant.connect({}, version).publish('state/pump', 'two')
    expect(outcomes()).toEqual(['answered two ambiguous-answer', 'answered one ambiguous-answer'])
  })

  test('a question waits for at most half of its time', () => {
    const { plant, pump, ask } = asked()
    ask({ expiresSeconds: 10 })
    plant.advance(4800)
    expect(acknowledge(pump)).toEqual([])
    plant.advance(400)
    expect(acknowledge(pump)).toEqual(['2'])
  })

  test('the late answer to an expired question is not taken for that to the next one', () => {
    const { plant, pump, connect, ask, outcomes } = asked({ expiresSeconds: 5 })
    pump.close()
    plant.advance(10_000)
    ask()
    const next = connect()
    expect(outcomes()).toEqual(['acknowledged no-answer', 'waiting earlier-question'])
    expect(acknowledge(next.publish('state/pump', 'one'))).toEqual(['2'])
    next.publish('state/pump', 'two')
    expect(outcomes()).toEqual(['answered one', 'answered two'])
  })

  test.each(['expiry', 'cancellation'])('a question without an answer stops counting a minute after its %s', (end) => {
    const { plant, pump, commands, ask, outcomes } = asked(end === 'expiry' ? { expiresSeconds: 1 } : {})
    if (end === 'cancellation') plant.broker.commands.cancel(commands[0]!.id)
    plant.advance(61_200)
    ask()
    acknowledge(pump)
    pump.publish('state/pump', 'two')
    expect(outcomes()[1]).toBe('answered two')
  })

  test('the second answer to a repeated question is not taken for that to the next one', () => {
    const plant = new Plant()
    const commands = [plant.command('1', onState), plant.command('2', onState)]
    plant.connect({}, version).subscribe('set/pump', 1).close()
    const pump = plant.connect({}, version).subscribe('set/pump', 1)
    const got = ['one', 'one again', 'two'].map((text) => [acknowledge(pump), pump.publish('state/pump', text)][0])
    expect(got).toEqual([['1'], [], ['2']])
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['answered one', 'answered two'])
  })

  test('a command that is cancelled on its way takes its own answer', () => {
    const plant = new Plant()
    const pump = plant.connect({}, version).subscribe('set/pump', 1)
    const commands = [plant.command('1', onState), plant.command('2', onState)]
    plant.broker.commands.cancel(commands[0]!.id)
    plant.advance(5200)
    pump.publish('state/pump', 'one')
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['answered one', 'sent'])
  })

  test('the first packet of a later connection can be the answer, and a will cannot', () => {
    const plant = new Plant()
    const command = plant.command('reboot', onState)
    const will = { topic: 'state/pump', payload: Buffer.from('gone'), qos: 0, retain: false } as const
    const pump = plant.connect({ will }, version).subscribe('set/pump', 1)
    acknowledge(pump)
    pump.close()
    plant.advance(200)
    expect(plant.outcomes(command)).toEqual(['acknowledged'])
    const answer = { cmd: 'publish', topic: 'state/pump', payload: 'up', qos: 0, dup: false, retain: true } as const
    plant.open(version).send(plant.connectPacket({}, version), answer)
    expect(plant.outcomes(command)).toEqual(['answered up'])
  })

  test('state that is published together with CONNECT, or before a repeat, is no answer', () => {
    const plant = new Plant()
    plant.connect(persistent, version).subscribe('set/pump', 1).close()
    const command = plant.command('off', onState)
    const state = { cmd: 'publish', topic: 'state/pump', payload: 'on', qos: 0, dup: false, retain: false } as const
    const pump = plant.open(version).send(plant.connectPacket(persistent, version), state)
    expect([payloadsOf(pump), plant.outcomes(command)]).toEqual([['off'], ['sent']])
    plant.connect({}, version).publish('state/pump', 'on', retain).publish('state/pump', 'on')
    expect(plant.outcomes(command)).toEqual(['sent'])
  })

  test('a retained message of a connected device counts before PUBACK', () => {
    const plant = new Plant()
    const pump = plant.connect({}, version).subscribe('set/pump', 1)
    const command = plant.command('off', onState)
    pump.publish('state/pump', 'off', retain)
    expect(plant.outcomes(command)).toEqual(['answered off'])
  })
})
