import { expect, onTestFinished, test, vi } from 'vitest'
import { DestinationAdmin } from '../../../src/admin/destinations/destination-admin.ts'
import { adminServices } from '../../../src/admin/services.ts'
import { SessionAdmin } from '../../../src/admin/sessions/sessions.ts'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import type { Api } from '../../../src/protocols/kafka/api.ts'
import { createTopics, deleteTopics, describeConfigs } from '../../../src/protocols/kafka/admin/apis.ts'
import { metadata } from '../../../src/protocols/kafka/tables/metadata.ts'
import { saslAuthenticate, saslHandshake } from '../../../src/protocols/kafka/tables/sasl.ts'
import { topicIdOf } from '../../../src/protocols/kafka/topics.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { AuthFiles, ScramClient } from '../../support/auth.ts'
import { startBroker, type TestBrokerOptions } from '../../support/broker.ts'
import { blockingHasher } from '../../../src/base/platform/passwords/password-work.ts'
import { kafkaOf, KafkaTestClient, type Request } from './support/client.ts'

const { none, saslAuthenticationFailed: failed, topicAuthorizationFailed: denied } = ErrorCode
const often = { interval: 1 }
const settings = `
auth: { users: users.yaml, scram: true }
streams: { read: {}, write: {}, secret: {} }
permissions:
  - { effect: allow, who: { users: [ann] }, actions: [subscribe, receive], topics: [$stream/read, $stream/own] }
  - { effect: allow, who: { users: [ann] }, actions: [publish], topics: [$stream/write, $stream/own] }
`

class Client extends KafkaTestClient {
  /** Undefined: the connection was closed. */
  async ask<A extends Api>(api: A, request: Request<A>, version?: number) {
    const result = this.send(api, request, version)
    await expect.poll(() => result.response ?? this.closed, often).toBeTruthy()
    return result.response
  }

  async plain(text = '\0ann\0secret'): Promise<number | undefined> {
    this.send(saslHandshake, { mechanism: 'PLAIN' })
    return (await this.ask(saslAuthenticate, { data: Buffer.from(text) }))?.errorCode
  }
}

async function start(hooks: TestBrokerOptions['hooks'] = {}) {
  const files = new AuthFiles()
  await files.users({ ann: { password: 'secret', scram: 'secret' }, bob: { password: 'secret' } })
  const { auth, permissions, destinations } = files.config(settings)
  const server = await startBroker({ hasher: blockingHasher, hooks, config: { auth, permissions, destinations } })
  const { broker } = server.node
  const open = (): Client => {
    const client = new Client(kafkaOf(broker))
    onTestFinished(() => client.close())
    return client
  }
  return { files, server, broker, open, client: open() }
}

test.each([
  ['\0ann\0secret', none],
  ['ann\0ann\0secret', none],
  ['bob\0ann\0secret', failed],
  ['\0ann\0wrong', failed],
  ['\0\0secret', failed],
  ['\0ann', failed],
])('PLAIN with %j', async (text, code) => {
  const { client } = await start()
  expect([await client.plain(text), client.connection.state]).toEqual([code, code === none ? 'connected' : 'closed'])
})

test.each([
  ['secret', '', none],
  ['secret', 'own-nonce', none],
  ['secret', 'other', failed],
  ['wrong', '', failed],
])('SCRAM with the password %s and "%s" before the nonce', async (password, prefix, code) => {
  const { client } = await start()
  const scram = new ScramClient('ann', password, 'own-nonce')
  client.send(saslHandshake, { mechanism: 'SCRAM-SHA-256' })
  const first = await client.ask(saslAuthenticate, { data: scram.first })
  const last = await client.ask(saslAuthenticate, { data: scram.final(Buffer.from(first!.data), prefix) })
  expect([last!.errorCode, scram.accepts(Buffer.from(last!.data))]).toEqual([code, code === none])
})

test('after version 0 of the handshake, the password has no header', async () => {
  const { client } = await start()
  client.send(saslHandshake, { mechanism: 'PLAIN' }, 0)
  client.connection.data(Buffer.from('\0\0\0\x0b\0ann\0secret'))
  expect((await client.ask(metadata, {}))?.topics).toHaveLength(2)
  expect(client.received[1]).toHaveLength(0)
})

test.each([0, 1, 2])('a request after %i steps of SCRAM closes the connection', async (steps) => {
  const { client } = await start()
  if (steps > 0) client.send(saslHandshake, { mechanism: 'SCRAM-SHA-256' })
  if (steps > 1) client.send(saslAuthenticate, { data: new ScramClient('ann', '').first })
  expect(await client.ask(metadata, {})).toBeUndefined()
})

test.each(['banned', 'removed'])('a client keeps its user, and is closed when that is %s', async (how) => {
  const { client, open, broker, files, server } = await start()
  expect([await client.plain(), await client.plain('\0bob\0secret')]).toEqual([none, ErrorCode.illegalSaslState])
  await files.users({ bob: { password: 'secret' } })
  if (how === 'banned') broker.bans.add({ user: 'ann', reason: 'test', createdMs: 0 })
  else await server.reload(undefined, { auth: files.auth(settings) })
  await expect.poll(() => client.closed, often).toBe(true)
  expect(await open().plain()).toBe(failed)
})

test('a client sees the topics that it may read or write, and needs both permissions to create one', async () => {
  const { client } = await start()
  await client.plain()
  const topics = ['read', 'write', 'secret', 'missing', 'own'].map((name) => ({ name, type: 2 }))
  const codes = (all: readonly { errorCode: number }[] = []): number[] => all.map(({ errorCode }) => errorCode)
  const seen = [none, none, denied, denied, ErrorCode.unknownTopicOrPartition]
  expect((await client.ask(metadata, {}))?.topics.map(({ name }) => name)).toEqual(['read', 'write'])
  expect(codes((await client.ask(metadata, { topics }))?.topics)).toEqual(seen)
  expect((await client.ask(metadata, { topics: [{ id: topicIdOf('secret') }] }))?.topics[0]?.name).toBeNull()
  expect(codes((await client.ask(describeConfigs, { resources: topics }))?.resources)).toEqual(seen)
  expect(codes((await client.ask(createTopics, { topics }))?.topics)).toEqual([denied, denied, denied, denied, none])
})

test.each(['authorizePublish', 'authorizeSubscribe'])('the hook %s decides about a new topic', async (hook) => {
  const answers = [false, true]
  const { client } = await start({ [hook]: () => Promise.resolve(answers.shift()) })
  await client.plain()
  const response = await client.ask(createTopics, { topics: [{ name: 'own' }, { name: 'own' }] })
  expect(response?.topics).toMatchObject([{ errorCode: denied }, { errorCode: none }])
})

test('a large first request is refused before its end if the listener needs a log-in', async () => {
  const client = (await start()).open()
  const head = Buffer.alloc(500_000)
  head.writeUInt32BE(900_000)
  client.connection.data(head)
  await expect.poll(() => client.closed, often).toBe(true)
})

test('a new user does not own the topics of a deleted one with its name', async () => {
  const { client, open, files, server } = await start()
  await client.plain()
  await client.ask(createTopics, { topics: [{ name: 'own' }] })
  for (const user of ['bob', 'ann']) {
    await files.users({ [user]: { password: 'secret' } })
    const { auth, permissions } = files.config(settings)
    await server.reload(undefined, { auth, permissions })
  }
  const later = open()
  await later.plain()
  expect((await later.ask(deleteTopics, { names: ['own'] }, 5))?.topics[0]?.errorMessage).toContain('it has created')
})

test('Metadata has the permitted operations if the client asks for them', async () => {
  const { client } = await start()
  await client.plain()
  const topics = ['read', 'write', 'secret'].map((name) => ({ name }))
  const answer = await client.ask(
    metadata,
    { topics, includesClusterOperations: true, includesTopicOperations: true },
    8,
  )
  expect([answer!, ...answer!.topics].map((each) => each.authorizedOperations)).toEqual([0x500, 0x508, 0x510, 0])
})

test.each([
  ['tcp', 'kafka'],
  ['tls', 'kafkas'],
])('the sources of log-ins see a client over %s as %s', async (transport, protocol) => {
  const { client, broker } = await start()
  const asked = vi.spyOn(broker.parts.access.logIns!.chain, 'authenticate')
  Object.assign(client.connection.transport, { protocol: transport })
  Object.assign(client.connection, { scheme: protocol })
  await client.plain()
  expect(asked.mock.calls).toMatchObject([[{ protocol }]])
})

test('an operator lists, shows and disconnects Kafka clients', async () => {
  const { open, broker } = await start()
  for (const clientId of ['b', 'c', 'a']) await Object.assign(open(), { clientId }).plain()
  const admin = new SessionAdmin(adminServices(broker), 'node')
  const query = { sort: 'client', descending: false, limit: 2, cursor: undefined } as const
  const page = await admin.list(query)
  expect(page).toMatchObject({ total: 3, items: [{ client: 'a', user: 'ann' }, { client: 'b' }] })
  expect((await admin.list({ ...query, cursor: page.keys[1] })).items).toMatchObject([{ client: 'c' }])
  expect([admin.details({ id: 'b' }).user, admin.disconnect({ id: 'b' }, {}).client]).toEqual(['ann', 'b'])
  expect((await admin.disconnectAll({ user: 'ann' }, {}, false)).online).toBe(2)
  expect((await admin.list(query)).total).toBe(0)
})

test('a topic keeps its id when an operator changes it', async () => {
  const { client, broker } = await start()
  await client.plain()
  const topics = [{ name: 'own' }]
  const { id } = (await client.ask(createTopics, { topics }))!.topics[0]!
  const admin = new DestinationAdmin('stream', adminServices(broker), 'node')
  const changed = await admin.declare('own', { ...streamDefaults, partitions: 2 })
  expect(changed.settings).not.toHaveProperty('incarnation')
  expect((await client.ask(metadata, { topics }))!.topics).toMatchObject([{ id }])
})
