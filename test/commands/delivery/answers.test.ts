import { describe, expect, test } from 'vitest'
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
    const commands = [plant.command('1', onState), plant.command('2', onState)]
    const { responseTopic = '', correlationData } = messagesOf(pump)[1]!.properties!
    expect(responseTopic).toBe('state/pump')
    for (const text of ['two', 'again']) pump.publish(responseTopic, text, { properties: { correlationData } })
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['sent', 'answered two'])
  })

  test('a command that expects no answer has no response topic', () => {
    const plant = new Plant()
    plant.command('off')
    expect(messagesOf(plant.connect().subscribe('#', 1))[0]!.properties).toEqual({ messageExpiryInterval: 86_400 })
  })
})

describe.each([4, 5] as const)('on the answer topic, with MQTT version %i', (version) => {
  const persistent = version === 5 ? kept : { clean: false }

  test('the oldest sent command takes the next message of its device, which is routed too', () => {
    const plant = new Plant({ pump: {}, app: {} })
    const app = plant.logIn('app').subscribe('state/+')
    const commands = [plant.command('1', onState), plant.command('2', onState)]
    const pump = plant.connect({}, version).publish('state/pump', 'early').subscribe('set/pump', 1)
    const [first, second] = messagesOf(pump)
    app.publish('state/pump', 'forged')
    pump.publish('other', 'unrelated').publish('state/pump', 'one')
    puback(pump, first)
    puback(pump, second)
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['answered one', 'acknowledged'])
    pump.publish('state/pump', 'two', retain)
    expect(plant.outcomes(commands[1]!)).toEqual(['answered two'])
    expect(payloadsOf(app)).toEqual(['early', 'forged', 'one', 'two'])
  })

  test('a command that was never answered does not take the answers to later ones', () => {
    const plant = new Plant()
    const pump = plant.connect({}, version).subscribe('set/pump', 1)
    const commands = [plant.command('unknown', onState)]
    acknowledge(pump)
    plant.advance(6000)
    commands.push(plant.command('2', onState), plant.command('3', onState))
    acknowledge(pump)
    pump.publish('state/pump', 'two').publish('state/pump', 'three')
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['acknowledged', 'answered two', 'answered three'])
    pump.publish('state/pump', 'late')
    expect(plant.outcomes(commands[0]!)).toEqual(['answered late'])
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

  test.each([
    ['crosses the command', 5, 80, 'acknowledged'],
    ['comes just before PUBACK', 80, 5, 'answered state'],
  ])('a retained message that %s is judged at PUBACK', (_, beforeMs, afterMs, outcome) => {
    const plant = new Plant()
    const command = plant.command('off', onState)
    const pump = plant.connect({}, version).subscribe('set/pump', 1)
    plant.advance(beforeMs)
    pump.publish('state/pump', 'state', retain)
    plant.advance(afterMs)
    expect(plant.outcomes(command)).toEqual(['sent'])
    acknowledge(pump)
    expect(plant.outcomes(command)).toEqual([outcome])
  })

  test('a retained message counts before PUBACK once the device has started', () => {
    const plant = new Plant()
    const pump = plant.connect({}, version).subscribe('set/pump', 1)
    plant.advance(5000)
    const command = plant.command('off', onState)
    pump.publish('state/pump', 'off', retain)
    expect(plant.outcomes(command)).toEqual(['answered off'])
  })
})
