import { describe, expect, test, vi } from 'vitest'
import type { CommandDraft } from '../../../../src/fleet/commands/command.ts'
import { defaultDeviceSettings } from '../../../../src/fleet/devices/settings.ts'
import { toolProperty } from '../../../../src/mqtt/tool-declaration.ts'
import { send, sleeping } from '../stored/kit.ts'
import { acknowledge, kept, messagesOf, payloadsOf, Plant, puback } from './kit.ts'

const all = (): boolean => true
const usersUpTo = (count: number): Record<string, object> =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`u${at}`, {}]))

describe.each([
  [4, true],
  [4, false],
  [5, true],
  [5, false],
] as const)('MQTT version %i, clean session: %s', (version, clean) => {
  const options = clean ? {} : version === 5 ? kept : { clean }

  test('a sleeping device gets its commands after SUBACK, without a tick, in order and once', () => {
    const plant = new Plant()
    plant.connect(options, version).close()
    const commands = [plant.command('1'), plant.command('2')]
    expect(plant.outcomes(commands[0]!)).toEqual(['waiting offline'])
    const pump = plant.connect(options, version)
    expect(plant.outcomes(commands[0]!)).toEqual(['waiting not-subscribed'])
    const packets = pump.subscribe('set/pump', 2).takePackets()
    expect(packets).toMatchObject([
      { cmd: 'connack' },
      { cmd: 'suback' },
      ...['1', '2'].map((text) => ({ topic: 'set/pump', payload: Buffer.from(text), qos: 1, retain: false })),
    ])
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['sent', 'sent'])
    for (const packet of packets) if (packet.cmd === 'publish') puback(pump, packet)
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['acknowledged', 'acknowledged'])
    pump.close()
    expect(payloadsOf(plant.connect(options, version).subscribe('set/pump', 1))).toEqual([])
  })

  test('after a takeover and after a lost connection, the next one gets the commands again in order', () => {
    const plant = new Plant()
    const first = plant.connect(options, version).subscribe('set/+', 1)
    const commands = [plant.command('1'), plant.command('2')]
    expect(payloadsOf(first)).toEqual(['1', '2'])
    const second = plant.connect(options, version)
    // A restored session has its subscription.
    if (clean) second.subscribe('set/+', 1)
    expect([first.closed, payloadsOf(second)]).toEqual([true, ['1', '2']])
    second.close()
    expect(plant.broker.pending).toBe(0)
    plant.advance(5000)
    expect(acknowledge(plant.connect(options, version).subscribe('set/+', 1))).toEqual(['1', '2'])
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['acknowledged', 'acknowledged'])
  })
})

describe('the recipient', () => {
  test('is not another client with the same subscription, nor one with its id and another user', () => {
    const plant = new Plant({ pump: {}, spy: {} })
    plant.connect().close()
    const others = [plant.logIn('spy'), plant.logIn('pump', 'spy'), plant.logIn('second', 'pump')]
    for (const other of others) other.subscribe('#', 1)
    const command = plant.command('off', {}, ({ id, user }) => id === 'pump' && user === 'pump')
    plant.advance(200)
    expect(others.flatMap(payloadsOf)).toEqual([])
    expect(plant.outcomes(command)).toEqual(['waiting offline'])
  })

  test('belongs to its tenant, whose prefix it does not see', () => {
    const retained = { messages: Infinity, bytes: Infinity }
    const others = { connections: Infinity, sessions: Infinity, subscriptions: Infinity, retained, rates: {} }
    const plant = new Plant(
      { pump: { tenant: 'a' }, twin: { tenant: 'b' } },
      {},
      { tenants: { named: new Map(), others } },
    )
    const [pump, twin] = ['pump', 'twin'].map((user) => plant.logIn('id', user).subscribe('#', 1))
    const commands = [{ expectsAnswer: true }, { answerTopic: 'done' }].map((more) =>
      plant.command('off', { topic: 'set/%c', ...more }),
    )
    const messages = messagesOf(pump!)
    expect([messages.map(({ topic }) => topic), payloadsOf(twin!)]).toEqual([['set/id', 'set/id'], []])
    for (const client of [twin!, pump!])
      for (const { properties } of messages) client.publish(properties!.responseTopic!, client.connection.username)
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['answered pump', 'answered pump'])
  })

  test('keeps its commands when its user begins to identify it', () => {
    const plant = new Plant()
    plant.logIn('modem', 'pump').close()
    plant.command('off', {}, all)
    plant.broker.devices.configure({ ...defaultDeviceSettings, identifyBy: 'user' })
    expect(acknowledge(plant.logIn('modem', 'pump').subscribe('set/+', 1))).toEqual(['off'])
  })

  test('gets the commands of its user when it begins to stand for that user', () => {
    const plant = new Plant()
    const pump = plant.logIn('modem', 'pump').subscribe('set/+', 1)
    send(plant.broker, [sleeping('pump')], { topic: 'set/%u' })
    plant.advance(200)
    expect(payloadsOf(pump)).toEqual([])
    plant.broker.devices.configure({ ...defaultDeviceSettings, identifyBy: 'user' })
    plant.advance(20_000)
    expect(payloadsOf(pump)).toEqual(['off'])
  })

  test('that has no id of its own ends with its connection', () => {
    const plant = new Plant()
    const client = plant.connect({ clientId: '' }).subscribe('set/+', 1)
    const own = sleeping(client.connection.clientId, { user: 'pump', isConnected: true })
    const commands = [{}, { topic: 'other' }].map((more) => send(plant.broker, [own], { topic: 'set/%u', ...more }))
    plant.runTurns()
    expect(payloadsOf(client)).toEqual(['off'])
    client.close()
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['refused disconnected', 'refused disconnected'])
  })

  test('may have a new client id each time if its user identifies it', () => {
    const plant = new Plant(undefined, { identifyBy: 'user' })
    plant.logIn('random-1', 'pump').close()
    const command = plant.command('off', { topic: 'set/%c' })
    const pump = plant.logIn('random-2', 'pump').subscribe('set/random-2', 1)
    expect([acknowledge(pump), plant.outcomes(command)]).toEqual([['off'], ['acknowledged']])
    plant.command('on', { topic: 'set/%c' })
    expect(payloadsOf(pump)).toEqual(['on'])
  })

  test.each([
    ['serial-7', ['off'], 'acknowledged'],
    ['a/b', [], 'refused bad-name'],
  ])('is the client %s of a user that has never connected', (clientId, payloads, outcome) => {
    const plant = new Plant()
    const command = plant.command('off', { topic: 'set/%c' })
    expect(acknowledge(plant.connect({ clientId }).subscribe('set/#', 1))).toEqual(payloads)
    expect(plant.outcomes(command)).toEqual([outcome])
  })
})

describe('subscriptions', () => {
  test('that are shared, or whose conditions fail, do not count', () => {
    const plant = new Plant()
    const pump = plant.connect().subscribe('$share/g/set/pump', 1)
    const properties = { userProperties: { 'match:kind': 'x' } }
    pump.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'set/#', qos: 1 }], properties })
    const command = plant.command('off')
    expect([payloadsOf(pump), plant.outcomes(command)]).toEqual([[], ['waiting not-subscribed']])
  })

  test('that are missing stay the reason while the device sleeps', () => {
    const plant = new Plant()
    const command = plant.command('off')
    plant.connect().subscribe('other', 1).close()
    plant.advance(200)
    expect(plant.outcomes(command)).toEqual(['waiting not-subscribed'])
  })

  test('count from their SUBACK, which may wait for the store', () => {
    const plant = new Plant()
    const pump = plant.connect()
    const { gate } = plant.broker.parts
    const send = gate.sendWhenConfirmed.bind(gate)
    let confirm = (): void => {}
    gate.sendWhenConfirmed = (...given) => void (confirm = () => send(...given))
    pump.subscribe('set/pump', 1).discardPackets()
    plant.command('off')
    expect(pump.takePackets()).toEqual([])
    confirm()
    plant.runTurns()
    expect(pump.takePackets().map(({ cmd }) => cmd)).toEqual(['suback', 'publish'])
  })

  test('give a copy for each identifier, the last with their highest QoS, and the remaining lifetime', () => {
    const plant = new Plant()
    const pump = plant.connect()
    for (const [topic, qos, subscriptionIdentifier] of [['set/#', 0, 7] as const, ['+/pump', 1, 8] as const])
      pump.send({
        cmd: 'subscribe',
        messageId: 1,
        subscriptions: [{ topic, qos }],
        properties: { subscriptionIdentifier },
      })
    plant.command('off', { expiresSeconds: 60 })
    expect(messagesOf(pump)).toMatchObject([
      { qos: 0, properties: { subscriptionIdentifier: 7, messageExpiryInterval: 60 } },
      { qos: 1, properties: { subscriptionIdentifier: 8, messageExpiryInterval: 60 } },
    ])
  })

  test.each([false, true])('with QoS 0 get a command once; an answer is expected: %s', (expectsAnswer) => {
    const plant = new Plant()
    const command = plant.command('off', { expectsAnswer })
    const pump = plant.connect().subscribe('set/pump', 0)
    expect([messagesOf(pump).map(({ qos }) => qos), plant.outcomes(command)]).toEqual([[0], ['sent qos-0']])
    expect(payloadsOf(plant.connect().subscribe('set/pump', 1))).toEqual([])
  })

  test('need the permission to receive, and new rules are noticed', () => {
    const plant = new Plant()
    plant.deny('receive', 'set/pump')
    const pump = plant.connect().subscribe('#', 1)
    const command = plant.command('off')
    plant.advance(200)
    expect([payloadsOf(pump), plant.outcomes(command)]).toEqual([[], ['waiting not-permitted']])
    plant.deny('receive', 'other')
    plant.advance(100)
    expect(payloadsOf(pump)).toEqual(['off'])
  })
})

describe('acknowledgements', () => {
  test('of other messages and of other clients do not count', () => {
    const plant = new Plant({ pump: {}, app: {} })
    const pump = plant.connect().subscribe('set/pump', 1)
    const command = plant.command('off')
    const app = plant.logIn('app').publish('set/pump', 'plain', { qos: 1, messageId: 1 })
    const [own, plain] = messagesOf(pump)
    puback(pump, plain)
    puback(app, own)
    pump.send({ cmd: 'puback', messageId: 999 })
    expect(plant.outcomes(command)).toEqual(['sent'])
    puback(pump, own, 0x83)
    expect(plant.outcomes(command)).toEqual(['refused refused-by-device'])
    expect(plant.broker.ledger.lost['refused-by-client']).toBe(0)
  })

  test('are counted and traced like those of other messages', () => {
    const plant = new Plant()
    const pump = plant.connect().subscribe('set/pump', 1)
    const { ledger, packetTrace } = plant.broker.parts
    const target = { kind: 'topic', value: 'set/#' } as const
    packetTrace.start(target, 60, false)
    plant.command('off')
    expect([ledger.copies, ledger.pending]).toEqual([1, 1])
    acknowledge(pump)
    expect([ledger.copies, ledger.delivered]).toEqual([1, 1])
    expect(packetTrace.read(target, 0).steps.map(({ step }) => step)).toEqual(['sent', 'PUBACK'])
  })

  test('that never come lead to growing pauses, in which later commands on the topic wait', () => {
    const plant = new Plant()
    const reboot = plant.command('reboot')
    const seconds: number[] = []
    for (let second = 0; second < 70; second++) {
      const pump = plant.connect().subscribe('set/pump', 1)
      if (payloadsOf(pump).length > 0) seconds.push(second)
      pump.close()
      plant.advance(1000)
    }
    expect([seconds, plant.outcomes(reboot)]).toEqual([[0, 1, 6, 21, 66], ['sent']])
    const pump = plant.connect().subscribe('#', 1)
    const later = plant.command('later')
    plant.command('off', { topic: 'other' })
    plant.advance(130_000)
    expect([payloadsOf(pump), plant.outcomes(later)]).toEqual([['off'], ['waiting earlier-command']])
    plant.advance(1200)
    expect(payloadsOf(pump)).toEqual(['reboot', 'later'])
  })

  test('count after a cancellation, which ends the repeats', () => {
    const plant = new Plant()
    const pump = plant.connect().subscribe('set/pump', 1)
    const commands = [plant.command('1'), plant.command('2')]
    for (const { id } of commands) plant.broker.commands.cancel(id)
    plant.advance(6000)
    puback(pump, messagesOf(pump)[0])
    expect(payloadsOf(plant.connect().subscribe('set/pump', 1))).toEqual([])
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['acknowledged', 'cancelled no-acknowledgement'])
  })
})

test.each(['client', 'user'] as const)(
  'an operator who watches takes no command, with identifyBy: %s',
  (identifyBy) => {
    const plant = new Plant(undefined, { identifyBy })
    plant.command('off')
    expect(
      payloadsOf(
        plant
          .connect({ clientId: 'watcher', properties: { userProperties: { [toolProperty]: 'sub' } } })
          .subscribe('#', 1),
      ),
    ).toEqual([])
    expect(payloadsOf(plant.connect().subscribe('#', 1))).toEqual(['off'])
  },
)

describe('the limits of a client', () => {
  const oneAtATime = { properties: { receiveMaximum: 1 } }

  test('refuse a command above its maximum packet size, and the next one is sent', () => {
    const plant = new Plant()
    const [large] = [plant.command('x'.repeat(200)), plant.command('small')]
    expect(payloadsOf(plant.connect({ properties: { maximumPacketSize: 100 } }).subscribe('#', 1))).toEqual(['small'])
    expect([plant.outcomes(large), plant.broker.ledger.lost['too-large']]).toEqual([['refused too-large'], 0])
  })

  test.each([1, 2] as const)('hold a command back while a message with QoS %i fills the window', (qos) => {
    const plant = new Plant()
    const pump = plant.connect(oneAtATime).subscribe('#', 2).publish('t', 'plain', { qos, messageId: 1 })
    const messageId = messagesOf(pump)[0]!.messageId!
    const commands = [plant.command('1'), plant.command('2')]
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual(['waiting busy', 'waiting earlier-command'])
    if (qos === 1) pump.send({ cmd: 'puback', messageId })
    else pump.send({ cmd: 'pubrec', messageId }).send({ cmd: 'pubcomp', messageId })
    expect([acknowledge(pump), acknowledge(pump)]).toEqual([['1'], ['2']])
  })

  test('hold a command back until the socket takes data again', () => {
    const plant = new Plant({ pump: {}, app: {} })
    const pump = plant.connect().subscribe('#', 0)
    const app = plant.logIn('app')
    pump.confirmsWrites = false
    while (!pump.connection.sender.congested) app.publish('t', Buffer.alloc(60_000))
    const command = plant.command('off')
    expect(plant.outcomes(command)).toEqual(['waiting busy'])
    pump.confirmsWrites = true
    pump.confirmWrites()
    expect(plant.outcomes(command)).toEqual(['sent qos-0'])
  })

  test('are shared with a queue, whose backlog does not keep a command waiting', () => {
    const plant = new Plant({ pump: {}, app: {} })
    const pump = plant.connect(oneAtATime).subscribe('$queue/jobs/work', 1).subscribe('set/pump', 1)
    const app = plant.logIn('app')
    for (const job of ['a', 'b', 'c', 'd']) app.publish('work', job, { qos: 1, messageId: 1 })
    const command = plant.command('off')
    expect([1, 2, 3].flatMap(() => acknowledge(pump))).toEqual(['a', 'off', 'b'])
    expect(plant.outcomes(command)).toEqual(['acknowledged'])
    plant.command('on')
    expect(acknowledge(pump)).toEqual(['c'])
    pump.close()
    expect(plant.broker.pending).toBe(0)
    const next = plant.connect().subscribe('set/pump', 1).subscribe('$queue/jobs/work', 1)
    expect(payloadsOf(next)).toEqual(['on', 'd'])
  })
})

describe('the order', () => {
  test('holds while a device makes its subscriptions', () => {
    const plant = new Plant()
    const [, second] = [plant.command('1', { topic: 'a' }), plant.command('2', { topic: 'b' })]
    const pump = plant.connect().subscribe('b', 1)
    plant.advance(4000)
    expect([payloadsOf(pump), plant.outcomes(second)]).toEqual([[], ['waiting earlier-command']])
    expect(payloadsOf(pump.subscribe('a', 1))).toEqual(['1', '2'])
  })

  test('gives way to a later command 5 s after CONNACK if a topic is mistyped', () => {
    const plant = new Plant()
    const [mistyped] = [plant.command('1', { topic: 'ste' }), plant.command('2')]
    const pump = plant.connect().subscribe('set/pump', 1)
    plant.advance(5200)
    expect([payloadsOf(pump), plant.outcomes(mistyped)]).toEqual([['2'], ['waiting not-subscribed']])
  })

  test('gives way on the second connection of a device that is never awake for 5 s', () => {
    const plant = new Plant()
    plant.command('1', { topic: 'ste' })
    plant.command('2')
    const got = [1, 2].map(() => {
      const pump = plant.connect().subscribe('set/pump', 1)
      pump.close()
      return payloadsOf(pump)
    })
    expect(got).toEqual([[], ['2']])
  })
})

describe('the rate', () => {
  test('gives each device its time, and holds later commands back until then or until a cancellation', () => {
    const plant = new Plant(usersUpTo(3))
    const clients = ['u0', 'u1', 'u2'].map((user) => plant.logIn(user).subscribe('set/+', 1))
    const slow = plant.command('slow', { devicesPerMinute: 3 }, all)
    const fast = plant.command('fast', {}, all)
    expect(clients.flatMap(acknowledge)).toEqual(['slow', 'fast'])
    expect(plant.outcomes(slow).sort()).toEqual(['acknowledged', 'waiting rate', 'waiting rate'])
    expect(plant.outcomes(fast)).toContain('waiting earlier-command')
    plant.advance(19_800)
    expect(clients.flatMap(acknowledge)).toEqual([])
    plant.advance(400)
    expect(clients.flatMap(acknowledge)).toEqual(['slow', 'fast'])
    plant.broker.commands.cancel(slow.id)
    plant.advance(5200)
    expect(clients.flatMap(acknowledge)).toEqual(['fast'])
  })

  test('stays the reason of a device that leaves before its turn, until it returns', () => {
    const plant = new Plant(usersUpTo(2))
    const command = plant.command('update', { devicesPerMinute: 6 }, all)
    const wake = (user: string): string[] => {
      const client = plant.logIn(user).subscribe('set/+', 1)
      const got = acknowledge(client)
      client.close()
      return got
    }
    expect(['u0', 'u1'].flatMap(wake)).toEqual(['update'])
    plant.advance(10_200)
    expect(plant.outcomes(command)).toEqual(['acknowledged', 'waiting rate'])
    expect(['u0', 'u1'].flatMap(wake)).toEqual(['update'])
  })

  test('lets a command on another topic pass', () => {
    const plant = new Plant(usersUpTo(2))
    const clients = ['u0', 'u1'].map((user) => plant.logIn(user).subscribe('+/+', 1))
    plant.command('update', { devicesPerMinute: 1 }, all)
    plant.command('off', { topic: 'valve/%u' }, all)
    expect(clients.flatMap(acknowledge).sort()).toEqual(['off', 'off', 'update'])
  })

  test('holds for each minute when overdue devices return at once, and one that leaves takes no turn', () => {
    const users = usersUpTo(6)
    const plant = new Plant(users)
    plant.command('update', { devicesPerMinute: 2 }, all)
    plant.suspend(180_000)
    const clients = Object.keys(users).map((user) => plant.logIn(user).subscribe('set/+', 1))
    clients[2]!.close()
    const counts = [0, 1, 2, 3, 4].map(() => {
      const { length } = clients.flatMap(acknowledge)
      plant.advance(30_000)
      return length
    })
    expect(counts).toEqual([2, 0, 2, 0, 1])
  })
})

describe('the cost', () => {
  test('of a command for a sleeping device is nothing for the messages and ticks of others', () => {
    const plant = new Plant({ pump: {}, app: {} })
    const { commands, delivery } = plant.broker.fleet
    const app = plant.logIn('app').subscribe('t', 1)
    plant.command('off')
    let searches = 0
    const openFor = commands.openFor.bind(commands)
    commands.openFor = (keys) => (searches++, openFor(keys))
    acknowledge(app.publish('t', '', { qos: 1, messageId: 1 }))
    plant.advance(6000)
    expect([searches, delivery.isActive]).toEqual([0, false])
    const pump = plant.connect().subscribe('set/pump', 1)
    expect(delivery.isActive).toBe(true)
    acknowledge(pump)
    expect([delivery.isActive, pump.connection.session!.outbox!.lent]).toEqual([false, undefined])
  })

  test.each<[string, (at: number) => Partial<CommandDraft>]>([
    ['commands on one topic', () => ({})],
    ['commands on many topics', (at) => ({ topic: `set/${at}` })],
    ['questions on one topic', () => ({ answerTopic: 'done' })],
    ['questions on many topics', (at) => ({ topic: `set/${at}`, answerTopic: 'done' })],
    ['commands behind others that lack a subscription', (at) => (at % 2 ? {} : { topic: 'mistyped' })],
  ])('of each of %s does not depend on their number', (_, draftAt) => {
    const [few, many] = [30, 240].map((count) => {
      const plant = new Plant()
      const looks = (['progressOf', 'advance', 'isOpenFor'] as const).map((name) =>
        vi.spyOn(plant.broker.commands, name),
      )
      const sendHalf = (from: number) => {
        for (let at = from; at < from + count / 2; at++) plant.command(String(at), draftAt(at))
      }
      sendHalf(0)
      const pump = plant.connect({ properties: { receiveMaximum: 1 } }).subscribe('set/+', 1)
      sendHalf(count / 2)
      plant.advance(5200)
      const got: number[] = []
      for (let texts = acknowledge(pump); texts.length > 0; texts = acknowledge(pump.publish('done', 'ok')))
        got.push(...texts.map(Number))
      expect(got).toEqual([...Array(count).keys()].filter((at) => draftAt(at).topic !== 'mistyped'))
      return looks.reduce((sum, { mock }) => sum + mock.calls.length, 0) / count
    })
    expect(many).toBeLessThan(1.3 * few!)
  })

  test('of a command for one device does not depend on the other clients', () => {
    const users = usersUpTo(50)
    const plant = new Plant(users)
    const [first] = Object.keys(users).map((user) => plant.logIn(user).subscribe('set/+', 1))
    const keysOf = vi.spyOn(plant.broker.fleet.delivery, 'keysOf')
    plant.command('off', {}, ({ user }) => user === 'u0')
    expect([payloadsOf(first!), new Set(keysOf.mock.calls.map(([client]) => client)).size]).toEqual([['off'], 1])
  })

  test('of a command for many connected devices is spread over turns', () => {
    const users = usersUpTo(300)
    const plant = new Plant(users)
    for (const user of Object.keys(users)) plant.logIn(user).subscribe('set/+', 1)
    const copies: number[] = []
    const atEndOfTurn = plant.atEndOfTurn.bind(plant)
    plant.atEndOfTurn = (run) => atEndOfTurn(() => (run(), copies.push(plant.broker.ledger.copies)))
    plant.command('off', {}, all)
    expect([...new Set(copies)].filter((count) => count > 0)).toEqual([127, 255, 300])
  })
})
