import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { IConnectPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { defaultListenerRules } from '../../../src/mqtt/listener-rules.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { CountingHasher } from '../access/kit.ts'
import { AuthFiles } from '../../support/auth.ts'
import { startBroker, type TestBroker } from '../../support/broker.ts'
import { InProcessBroker, type InProcessClient } from '../../support/in-process-broker.ts'
import { root } from '../../support/program.ts'
import { connectPacket, RawClient } from '../../support/raw.ts'

type Options = ConstructorParameters<typeof InProcessBroker>[0]

interface Scenario {
  readonly name: string
  readonly reason: keyof typeof Reason
  readonly options?: Options
  /** Makes the broker refuse the client "lamp" of the user "ann". */
  readonly cause: (server: InProcessBroker) => unknown
  readonly topic?: string
  /** A part of the cause, with the value at fault. */
  readonly detail: string
  /** The key or the command. */
  readonly remedy: string
  /** False: the refusal comes before the user is known. */
  readonly hasUser?: false
}

const ann = { username: 'ann' }
const lamp = (server: InProcessBroker, version: 4 | 5 = 5, more: Partial<IConnectPacket> = {}): InProcessClient =>
  server.client('lamp', { ...ann, ...more }, version)
const tries = (server: InProcessBroker, more: Partial<IConnectPacket> = {}): InProcessClient =>
  server.open().send(connectPacket(5, { clientId: 'lamp', ...ann, ...more }))
const will = (topic: string, payload = '') => ({ will: { topic, payload: Buffer.from(payload) } })
const qos1 = { qos: 1, messageId: 1 }
const withListener = (rules: object) => (server: InProcessBroker) => {
  const client = server.open()
  client.connection.listener = { ...defaultListenerRules, ...rules }
  return client.send(connectPacket(5, { clientId: 'lamp', ...ann }))
}
/** For disconnects whose cause lies outside of the core: a drain, a token or an operator. */
const closedWith = (reason: keyof typeof Reason, remedy: string): Scenario => ({
  name: `a disconnect with ${reason}`,
  reason,
  cause: (server) => lamp(server).connection.close(Reason[reason], 'the cause'),
  detail: 'the cause',
  remedy,
})

const scenarios: readonly Scenario[] = [
  {
    name: 'a control character in a topic',
    reason: 'malformedPacket',
    cause: (server) => lamp(server).publish('a\u001b[2J'),
    topic: 'a\\x1b[2J',
    detail: 'U+001b',
    remedy: 'godwit trace',
  },
  {
    name: 'a control character in a filter',
    reason: 'malformedPacket',
    cause: (server) => lamp(server).subscribe('a\r'),
    topic: 'a\\x0d',
    detail: 'U+000d',
    remedy: 'godwit trace',
  },
  {
    name: 'no packet id',
    reason: 'protocolError',
    cause: (server) => lamp(server, 4).bytes(Buffer.of(0x32, 5, 0, 1, 0x74, 0, 0)),
    topic: 't',
    detail: 'packet ID 0',
    remedy: 'godwit trace',
  },
  {
    name: 'an unknown transaction',
    reason: 'implementationError',
    cause: (server) => lamp(server).publish('$tx/1/$commit', '', qos1),
    topic: '$tx/1/$commit',
    detail: 'not known',
    remedy: 'limits.transactionSeconds',
  },
  {
    name: 'an unknown protocol level',
    reason: 'unsupportedProtocolVersion',
    cause: (server) => server.open(4).bytes(Buffer.from('\x10\x10\0\x04MQTT\x07\x02\0\0\0\x04lamp', 'latin1')),
    detail: 'level 7',
    remedy: 'godwit trace',
    hasUser: false,
  },
  {
    name: 'a long client id',
    reason: 'clientIdNotValid',
    options: { limits: { clientIdBytes: 3 } },
    cause: tries,
    detail: '4 bytes',
    remedy: 'limits.clientIdBytes',
    hasUser: false,
  },
  {
    name: 'the session of another user',
    reason: 'clientIdNotValid',
    options: { hooks: { authenticate: () => true } },
    cause: (server) => [server.client('lamp', { username: 'household' }), tries(server)],
    detail: '"household"',
    remedy: 'give each client its own client ID (remote_clientid in a Mosquitto bridge). Only if',
  },
  {
    name: 'a long user name',
    reason: 'badUserNameOrPassword',
    cause: (server) => tries(server, { username: 'ann'.padEnd(9000, 'n') }),
    detail: '8192',
    remedy: 'godwit trace',
  },
  {
    name: 'a reserved topic',
    reason: 'notAuthorized',
    cause: (server) => lamp(server, 4).publish('$SYS/x'),
    topic: '$SYS/x',
    detail: 'reserved for the broker',
    remedy: 'godwit acl test',
  },
  {
    name: 'a will that a hook denies',
    reason: 'notAuthorized',
    options: { hooks: { authorizePublish: () => false } },
    cause: (server) => tries(server, will('lamp/status')),
    topic: 'lamp/status',
    detail: 'denied',
    remedy: 'hook',
  },
  {
    name: 'a hook that does not answer',
    reason: 'serverUnavailable',
    options: { hooks: { authenticate: () => new Promise(() => {}) } },
    cause: (server) => [tries(server), server.advance(6000)],
    detail: 'timed out',
    remedy: 'limits.hookSeconds',
    hasUser: false,
  },
  {
    name: 'short memory',
    reason: 'serverBusy',
    cause: (server) => [(server.broker.parts.memory.step = 2), tries(server)],
    detail: 'low on memory',
    remedy: 'memory.limitBytes',
    hasUser: false,
  },
  {
    name: 'a ban',
    reason: 'banned',
    cause: (server) => [server.broker.bans.add({ client: 'lamp', reason: 'stolen', createdMs: 0 }), tries(server)],
    detail: 'stolen',
    remedy: 'godwit bans rm',
    hasUser: false,
  },
  {
    name: 'an unknown authentication method',
    reason: 'badAuthenticationMethod',
    cause: (server) => tries(server, { properties: { authenticationMethod: 'GS2' } }),
    detail: 'GS2',
    remedy: 'auth.scram',
    hasUser: false,
  },
  {
    name: 'a silent client',
    reason: 'keepAliveTimeout',
    cause: (server) => [lamp(server, 4, { keepalive: 2 }), server.advance(4000)],
    detail: 'keep-alive',
    remedy: 'limits.keepAliveSeconds',
  },
  {
    name: 'a takeover',
    reason: 'sessionTakenOver',
    cause: (server) => [lamp(server), lamp(server)],
    detail: 'another client',
    remedy: 'godwit events',
  },
  {
    name: 'a queue that does not exist',
    reason: 'topicFilterInvalid',
    cause: (server) => lamp(server).subscribe('$queue/jobs', 1),
    topic: '$queue/jobs',
    detail: 'does not exist',
    remedy: 'godwit queues add',
  },
  {
    name: 'a wildcard in the topic of a will',
    reason: 'topicNameInvalid',
    cause: (server) => tries(server, will('lamp/#')),
    topic: 'lamp/#',
    detail: 'wildcard',
    remedy: 'godwit trace',
    hasUser: false,
  },
  {
    name: 'more messages in flight than packet ids',
    reason: 'receiveMaximumExceeded',
    cause(server) {
      const packet = Buffer.of(0x34, 6, 0, 1, 0x74, 0, 0, 0)
      const numbered = Array.from({ length: 65_536 }, (_, at) => {
        packet.writeUInt16BE((at % 65_535) + 1, 5)
        return Buffer.from(packet)
      })
      lamp(server).bytes(Buffer.concat(numbered))
    },
    topic: 't',
    detail: 'packet IDs',
    remedy: 'godwit trace',
  },
  {
    name: 'a high topic alias',
    reason: 'topicAliasInvalid',
    options: { limits: { topicAliases: 2 } },
    cause: (server) => lamp(server).publish('t', '', { properties: { topicAlias: 3 } }),
    topic: 't',
    detail: 'alias 3',
    remedy: 'limits.topicAliases',
  },
  {
    name: 'a large packet',
    reason: 'packetTooLarge',
    options: { limits: { packetBytes: 200 } },
    cause: (server) => lamp(server, 4).publish('bridge/devices', Buffer.alloc(300)),
    topic: 'bridge/devices',
    detail: '316 bytes',
    remedy: 'limits.packetBytes',
  },
  {
    name: 'a large CONNECT',
    reason: 'packetTooLarge',
    options: { limits: { packetBytesBeforeConnect: 200 } },
    cause: (server) => tries(server, will('t', 'x'.repeat(300))),
    detail: 'the limit is 200',
    remedy: 'limits.packetBytesBeforeConnect',
    hasUser: false,
  },
  {
    name: 'a large payload with QoS 0',
    reason: 'packetTooLarge',
    options: { limits: { payloadBytes: 2 } },
    cause: (server) => lamp(server).publish('t', 'large'),
    topic: 't',
    detail: 'larger',
    remedy: 'limits.payloadBytes',
  },
  {
    name: 'a fast client',
    reason: 'messageRateTooHigh',
    options: { rates: { client: { messages: { perSecond: 1, burst: 1 } }, user: {}, over: 'refuse' } },
    cause: (server) => lamp(server).publish('t').publish('t').publish('t'),
    topic: 't',
    detail: 'rate limit',
    remedy: 'rates.client',
  },
  {
    name: 'too many subscriptions',
    reason: 'quotaExceeded',
    options: { limits: { subscriptionsPerSession: 1 } },
    cause: (server) => lamp(server, 4).subscribe('a').subscribe('b'),
    topic: 'b',
    detail: '1 subscriptions',
    remedy: 'limits.subscriptionsPerSession',
  },
  {
    name: 'too many user properties',
    reason: 'quotaExceeded',
    options: { limits: { userProperties: 1 } },
    cause: (server) => lamp(server).publish('t', '', { properties: { userProperties: { a: '1', b: '2' } } }),
    topic: 't',
    detail: 'user properties',
    remedy: 'limits.userProperties',
  },
  {
    name: 'a limit with shares',
    reason: 'quotaExceeded',
    options: { limits: { delayedMessages: 0 } },
    cause: (server) => lamp(server).publish('$delayed/5/t', '', qos1),
    topic: 't',
    detail: 'limits.delayedMessages',
    remedy: 'limits.sharePercent',
  },
  {
    name: 'a payload that is not the text that it claims',
    reason: 'payloadFormatInvalid',
    cause: (server) => lamp(server).publish('t', Buffer.of(0xff), { properties: { payloadFormatIndicator: true } }),
    topic: 't',
    detail: 'UTF-8',
    remedy: 'godwit trace',
  },
  {
    name: 'a listener without retained messages',
    reason: 'retainNotSupported',
    cause: (server) => withListener({ retainAvailable: false })(server).publish('t', 'x', { retain: true }),
    topic: 't',
    detail: 'retainAvailable',
    remedy: 'listeners.retainAvailable',
  },
  {
    name: 'a listener with a lower QoS',
    reason: 'qosNotSupported',
    cause: (server) => withListener({ maxQos: 0 })(server).publish('t', 'x', qos1),
    topic: 't',
    detail: 'maxQos: 0',
    remedy: 'listeners.maxQos',
  },
  closedWith('unspecifiedError', 'godwit status'),
  closedWith('administrativeAction', 'godwit sessions kick'),
  closedWith('useAnotherServer', 'godwit status'),
  closedWith('serverMoved', 'godwit status'),
  closedWith('maximumConnectTime', 'auth.jwt'),
]

const containing = (text: string): unknown => expect.stringContaining(text)

describe('the log and the events give the client, the user, the topic, the cause and the remedy', () => {
  test.each(scenarios)('$name', ({ reason, options, cause, topic, detail, remedy, hasUser = true }) => {
    const server = new InProcessBroker(options)
    cause(server)
    const user: unknown = hasUser ? expect.stringMatching(/^ann+…?$/) : undefined
    const expected = { client: 'lamp', user, topic, remedy: containing(remedy) }
    const lines = server.log.filter(({ fields }) => 'remedy' in fields)
    expect(lines).toMatchObject([{ fields: { ...expected, reason }, message: containing(detail) }])
    const { events } = server.broker.parts.events.read({ limit: 100 })
    expect(events.filter((event) => event.remedy)).toMatchObject([{ ...expected, detail: lines[0]!.message }])
  })

  test('a stop has events, but no line for each client', () => {
    const server = new InProcessBroker()
    lamp(server)
    server.broker.drain()
    const { events } = server.broker.parts.events.read({ type: 'disconnected', limit: 100 })
    expect(events).toMatchObject([{ client: 'lamp', user: 'ann', remedy: containing('godwit status') }])
    expect(server.log).toEqual([])
  })

  test('a socket that is refused before CONNECT', async () => {
    const broker = await startBroker({ config: { maxConnections: 1 } })
    await RawClient.connect(broker, 5)
    await (await RawClient.open(broker, 5)).expectClosed()
    expectReport(broker, { client: '', remote: containing('127.0.0.1:'), remedy: containing('raise maxConnections') })
  })

  test('each reason code that the broker uses has a scenario', () => {
    const ofOthers = /^(bridges|cli|client|outputs|testing)\/|^message\/(reason|remedies)\.ts$/
    const sources = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.ts') && !ofOthers.test(name))
      .map((name) => readFileSync(join(root, 'src', name), 'utf8'))
    const used = Object.entries(Reason)
      .filter(([name, code]) => code >= 0x80 && sources.some((text) => text.includes(`Reason.${name}`)))
      .map(([name]) => name)
    // The first has a test above, and the second one in test/base/platform/net/trusted-proxies.test.ts. The third refuses nothing.
    const covered = ['serverShuttingDown', 'connectionRateExceeded', 'packetIdNotFound']
    expect(new Set([...covered, ...scenarios.map(({ reason }) => reason)])).toEqual(new Set(used))
  })
})

function expectReport({ log, node }: TestBroker, expected: object): void {
  expect(log.findLast(({ fields }) => 'remedy' in fields)?.fields).toMatchObject(expected)
  expect(node.broker.parts.events.read({ type: 'refused', limit: 1 }).events).toMatchObject([expected])
}

describe('with users and rules', () => {
  const secret = 'my secret password'

  async function start(): Promise<{ broker: TestBroker; auditText: () => Promise<string> }> {
    const files = new AuthFiles()
    await files.users({ ann: { password: 'right' }, bob: { password: 'right', tenant: 'north' } })
    const { auth, permissions, audit, tenants } = files.config(`
      auth: { users: users.yaml }
      audit: { file: audit.log }
      tenants: { north: {} }
      permissions: [{ effect: allow, who: everybody, actions: [publish], topics: [own] }]`)
    const broker = await startBroker({ hasher: new CountingHasher(), config: { auth, permissions, audit, tenants } })
    const auditText = async (): Promise<string> => {
      await broker.node.close()
      return readFileSync(join(files.folder, 'audit.log'), 'utf8')
    }
    return { broker, auditText }
  }

  async function logIn(broker: TestBroker, more: Partial<IConnectPacket>): Promise<RawClient> {
    const client = await RawClient.open(broker, 5)
    client.send(connectPacket(5, { clientId: 'lamp', ...more }))
    await client.next()
    return client
  }

  const right = { username: 'ann', password: Buffer.from('right') }
  const wrong = { password: Buffer.from('wrong') }

  test.each([
    ['a wrong password', { username: 'ann', ...wrong }, { user: 'ann', remedy: 'godwit users passwd' }],
    ['a wrong password in a tenant', { username: 'bob', ...wrong }, { user: 'bob', remedy: 'godwit users passwd' }],
    ['no password', { username: 'ann' }, { user: 'ann', remedy: 'godwit users passwd' }],
    ['no credentials', {}, { user: undefined, remedy: 'listeners.allowAnonymous' }],
    ['a will', { ...right, ...will('status') }, { user: 'ann', topic: 'status', remedy: 'allow publish,will' }],
  ])('%s', async (_, connect, { remedy, ...expected }) => {
    const { broker } = await start()
    await logIn(broker, connect)
    expectReport(broker, { client: 'lamp', ...expected, remedy: containing(remedy) })
  })

  test('a subscription and a message', async () => {
    const { broker } = await start()
    const client = await logIn(broker, right)
    for (const [topic, remedy] of [
      ['a/#', "allow subscribe,receive 'a/#' --user ann"],
      ['$share/g/a/#', "allow subscribe,shared,receive 'a/#' --user ann"],
      ['$queue/q', "allow subscribe '$queue/q' --user ann"],
      ['$share/$queue:q/a/#', "allow subscribe '$queue/q' --user ann"],
      ['$share/g/$stream/s', "allow subscribe,shared '$stream/s' --user ann"],
      ['$share/$stream:s:g/a/#', "allow subscribe,shared '$stream/s' --user ann"],
    ] as const) {
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 0 }] })
      await client.next()
      const { events } = broker.node.broker.parts.events.read({ type: 'refused', limit: 1 })
      expect(events).toMatchObject([{ user: 'ann', topic, remedy: containing(remedy) }])
      if (topic === 'a/#') expectReport(broker, { user: 'ann', topic, remedy: containing(remedy) })
    }
    client.send({ cmd: 'publish', topic: 'own', payload: '', qos: 1, messageId: 2, retain: true, dup: false })
    await client.next()
    expectReport(broker, { user: 'ann', topic: 'own', remedy: containing('acl set allow retain own') })
  })

  test('the name of an unknown user is in no log and in no event', async () => {
    const { broker, auditText } = await start()
    await logIn(broker, { username: secret, password: Buffer.from('ann') })
    expectReport(broker, { client: 'lamp', remedy: containing('godwit users add') })
    const events = broker.node.broker.parts.events.read({ limit: 100 })
    const written = JSON.stringify([broker.log, events, await auditText()])
    expect(written).toContain('log-in-denied')
    expect(written).not.toContain(secret)
  })
})

test('a client is not told the user of a session or the reason of a ban', () => {
  const server = new InProcessBroker({ hooks: { authenticate: () => true } })
  server.client('lamp', { username: 'household' })
  const foreign = tries(server).takePackets()
  server.broker.bans.add({ client: 'plug', reason: 'stolen', createdMs: 0 })
  const banned = tries(server, { clientId: 'plug' }).takePackets()
  expect([...foreign, ...banned]).toMatchObject([{ reasonCode: 0x85 }, { reasonCode: 0x8a }])
  expect(JSON.stringify([foreign, banned])).not.toMatch(/household|stolen|godwit/)
})

test('a client that is refused again and again leaves room in the log for the others', () => {
  const server = new InProcessBroker()
  const noisy = server.client('noisy')
  for (let count = 0; count < 3000; count++) noisy.publish(`$SYS/${count % 1500}`)
  for (let count = 0; count < 200; count++) server.client(`plug-${count}`).publish('$SYS/x').publish('$SYS/x')
  const clients = server.log.map(({ fields }) => fields['client'])
  expect([clients.filter((client) => client === 'noisy').length, clients.length]).toEqual([20, 220])
  server.advance(60_000)
  noisy.publish('$SYS/0')
  expect(server.log.at(-1)).toMatchObject({ fields: { client: 'noisy', topic: '$SYS/0', unsaid: 1 } })
})

test('the log has one line a minute for the refused sockets of an address, and a thousand for all', () => {
  const server = new InProcessBroker()
  const refuse = (remote: string): void =>
    server.broker.parts.refusals.socket(remote, { reason: Reason.serverBusy, message: 'no room' })
  for (let port = 1; port <= 1000; port++) refuse(`192.0.2.1:${port}`)
  expect(server.log).toHaveLength(1)
  server.advance(60_000)
  for (let host = 0; host < 2000; host++) refuse(`198.51.${host >> 8}.${host % 256}:1`)
  expect(server.log[1]!.fields).toMatchObject({ unsaid: 999 })
  expect(server.log).toHaveLength(1001)
})
