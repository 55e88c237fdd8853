import { mkdirSync, rmdirSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { banKey } from '../../src/clients/access/bans/bans.ts'
import type { RunningNode } from '../../src/node/node.ts'
import { type MqttClient, isMqttClient } from '../../src/clients/connections/mqtt-client.ts'
import { AuthFiles } from '../support/auth.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { as, mayPublish, nodeOf, passwordLine } from './kit.ts'

let files: AuthFiles
beforeEach(() => {
  files = new AuthFiles()
  files.write('passwd', passwordLine('ann', 'x') + passwordLine('bob', 'x'))
})

const listener = "listeners: [{ url: 'tcp://127.0.0.1:0' }]\n"
const secured = `${listener}auth: { mosquitto: { password_file: passwd } }\n`
const ids = ['first', 'second', 'third']

function fails(): never {
  throw new Error('a planted fault')
}

function breakMember(object: object, name: string): void {
  Object.defineProperty(object, name, { get: fails })
}

type Broker = RunningNode['broker']

const faults: [string, (broker: Broker, client: MqttClient) => void][] = [
  ['its identity', ({ parts }, client) => breakMember(parts.identities.get(client)!, 'identity')],
  ['its user name', (_, client) => breakMember(client, 'username')],
  ['its will', (_, client) => breakMember(client.session!, 'will')],
]

type Started = Awaited<ReturnType<typeof nodeOf>>

const revocations: [string, string, (started: Started) => unknown][] = [
  [
    'a reload',
    'ann',
    async ({ node, reload }) => {
      files.write('passwd', passwordLine('bob', 'x'))
      // The admin API computes the effects first.
      await node.stored.preview({})
      await reload()
    },
  ],
  ['a deleted stored user', 'lamp', ({ node }) => node.stored.change({ users: [['lamp', undefined]] })],
  [
    'a ban',
    'ann',
    ({ node }) => node.broker.bans.stored.set(banKey({ user: 'ann' }), { user: 'ann', reason: '', createdMs: 0 }),
  ],
]

describe.each(faults)('a failure at one client, in %s', (_, plant) => {
  test.each(revocations)('%s disconnects all clients of the user, and no others', async (_, user, revoke) => {
    const started = await nodeOf(files, secured)
    const { broker, stored } = started.node
    await stored.change({ users: [['lamp', { password: passwordLine('', 'x').slice(1, -1) }]] })
    for (const clientId of ids) await started.connect(0, { ...as(user, 'x'), clientId })
    const other = await started.connect(0, as('bob', 'x'))
    const clients = [...broker.parts.watchdogs.keys()].filter(isMqttClient).slice(0, ids.length)
    plant(broker, clients[0]!)
    await revoke(started)
    await expect.poll(() => clients.map(({ state }) => state), { interval: 1 }).toEqual(ids.map(() => 'closed'))
    expect(await mayPublish(other, 'a')).toBe(true)
  })
})

test.each(faults)('tokens expire although %s fails for one client', (_, plant) => {
  const server = new InProcessBroker()
  const clients = ids.map((id) => server.client(id).connection)
  for (const client of clients)
    server.broker.parts.identities.set(client, { user: 'ann', source: 'jwt', groups: [], expiresAt: 1 })
  plant(server.broker, clients[0]!)
  server.advance(2000)
  expect(clients.map(({ state }) => state)).toEqual(ids.map(() => 'closed'))
})

test('a client whose new permissions cannot be computed gets nothing more, and the others are served', async () => {
  const { node, connect, reload } = await nodeOf(files, secured)
  const [broken, other] = [await connect(0, as('ann', 'x')), await connect(0, as('bob', 'x'))]
  for (const client of [broken, other]) await client.subscribe('a')
  const [client] = node.broker.parts.watchdogs.keys()
  breakMember(client!, 'authenticationMethod')
  await reload()
  await other.publish('a').expect('publish')
  await broken.expectClosed()
})

test('a reload revokes a user although another setting fails', async () => {
  const { node, connect, reload, codeOf } = await nodeOf(files, secured)
  const client = await connect(0, as('ann', 'x'))
  files.write('passwd', passwordLine('bob', 'x'))
  vi.spyOn(node.broker.destinations, 'configure').mockImplementation(fails)
  await expect(reload()).rejects.toThrow('a planted fault')
  await client.expectDisconnect(0x87)
  expect(await codeOf(0, as('ann', 'x'))).toBe(0x86)
})

test('a reload whose log-ins cannot be created changes nothing, so the next one revokes', async () => {
  const { connect, reload } = await nodeOf(files, secured)
  const client = await connect(0, as('ann', 'x'))
  files.write('passwd', passwordLine('ann', 'new'))
  await files.users({ sam: { scram: 'x' } })
  const next = `${listener}auth: { users: users.yaml, scram: true, mosquitto: { password_file: passwd } }`
  const key = join(files.folder, 'data', 'decoy-key')
  mkdirSync(key)
  await expect(reload(next)).rejects.toThrow('decoy-key')
  expect(await mayPublish(client, 'a')).toBe(true)
  rmdirSync(key)
  await reload(next)
  await client.expectDisconnect(0x87)
})
