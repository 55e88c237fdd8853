import { connect as connectTls } from 'node:tls'
import amqplib from 'amqplib'
import mqttPacket, { type IConnectPacket } from 'mqtt-packet'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { WebSocket } from 'ws'
import { FileUsers } from '../../src/node/file-users.ts'
import type { Client } from '../../src/clients/connections/client.ts'
import { metadata } from '../../src/protocols/kafka/tables/metadata.ts'
import { encodeRequest } from '../protocols/kafka/support/client.ts'
import { AuthFiles, quickHash } from '../support/auth.ts'
import { Authority } from '../support/authority.ts'
import { connectPacket } from '../support/raw.ts'
import { as, nodeOf, passwordLine } from './kit.ts'

const authority = await Authority.make('ours')
const server = await authority.issue('CN=server', { names: [{ type: 'ip', value: '127.0.0.1' }] })
const lamp = await authority.issue('CN=lamp')
const ofLamp = { ca: authority.cert.pem, cert: lamp.cert.pem, key: lamp.key.pem }
const password = await quickHash('x')
const often = { interval: 2 }
const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }

const tls = { cert: 'cert', key: 'key', ca: 'ca', requestCert: true }
const certificate = { user: 'cn' }

/** Begins the log-in of `lamp`, and calls `closed` when the connection has ended. @returns ends it */
type LogIn = (port: number, clientId: string, closed: () => void) => () => void

function sending(bytesOf: (clientId: string) => Uint8Array | string): LogIn {
  return (port, clientId, closed) => {
    const socket = connectTls(port, '127.0.0.1', ofLamp).on('error', closed).on('close', closed).resume()
    socket.write(bytesOf(clientId))
    return () => socket.destroy()
  }
}

function mqtt(clientId: string, more: Partial<IConnectPacket> = {}): Buffer {
  return mqttPacket.generate(connectPacket(5, { clientId, ...kept, ...more }), { protocolVersion: 5 })
}

function kafka(clientId: string): Buffer {
  return encodeRequest(metadata, { topics: [] }, 4, 0, clientId)
}

const methods: Record<string, { listener: object; logIn: LogIn }> = {
  'a password beside a certificate': { listener: { url: 'tls' }, logIn: sending((id) => mqtt(id, as('lamp', 'x'))) },
  'a certificate in MQTT': { listener: { url: 'tls' }, logIn: sending(mqtt) },
  'a certificate at a listener with its own log-in': {
    listener: { url: 'tls', name: 'own', auth: { certificate } },
    logIn: sending(mqtt),
  },
  'a certificate in WebSocket': {
    listener: { url: 'wss' },
    logIn(port, clientId, closed) {
      const socket = new WebSocket(`wss://127.0.0.1:${port}/mqtt`, 'mqtt', ofLamp)
        .on('error', closed)
        .on('close', closed)
      socket.once('open', () => socket.send(mqtt(clientId)))
      return () => socket.terminate()
    },
  },
  'a certificate in AMQP': {
    listener: { url: 'amqps' },
    logIn(port, clientId, closed) {
      const clientProperties = { connection_name: clientId }
      const options = { ...ofLamp, credentials: amqplib.credentials.external(), clientProperties }
      const opened = amqplib.connect(`amqps://127.0.0.1:${port}`, options)
      opened.then((connection) => connection.on('error', closed).on('close', closed), closed)
      return () => void opened.then((connection) => connection.close()).catch(() => {})
    },
  },
  'a certificate in STOMP': {
    listener: { url: 'stomps' },
    logIn: sending((id) => `CONNECT\nclient-id:${id}\n\n\0`),
  },
  'a certificate in Kafka': { listener: { url: 'kafkas' }, logIn: sending(kafka) },
}

type Listing = 'users file' | 'store' | 'password file'

/** A node whose group `lamps` may not publish to `secret`. */
async function siteOf(method: string, listing: Listing, files = new AuthFiles(), first?: object) {
  const { listener, logIn } = methods[method]!
  for (const [name, { pem }] of Object.entries({ cert: server.cert, key: server.key, ca: authority.cert }))
    files.write(name, pem)
  const write = (traits: object | undefined): void => {
    const inFile = listing === 'users file' && traits && { lamp: { password, ...traits } }
    files.write('users.yaml', `${JSON.stringify({ users: { ops: { password }, ...inFile } })}\n`)
    files.write('passwd', passwordLine(listing === 'password file' && traits ? 'lamp' : 'other', 'x'))
  }
  write(first)
  const text = [
    `listeners: ${JSON.stringify([
      { ...listener, url: `${(listener as { url: string }).url}://127.0.0.1:0`, tls },
      { url: 'tcp://127.0.0.1:0' },
    ])}`,
    'auth: { users: users.yaml, mosquitto: { password_file: passwd }, certificate: { user: cn } }',
    'tenants: { north: { connections: 1 } }',
    'permissions:',
    "  - { effect: allow, who: { everybody: true }, actions: [publish], topics: ['#'] }",
    '  - { effect: deny, who: { groups: [lamps] }, actions: [publish], topics: [secret] }',
  ].join('\n')
  const { node, ports, reload, warnings } = await nodeOf(files, text)
  const { parts } = node.broker
  const seen = new Set<Client>()
  return {
    node,
    files,
    warnings,
    parts,
    /** Lists the user, or removes it. */
    async list(traits: object | undefined): Promise<void> {
      if (listing === 'store') return node.stored.change({ users: [['lamp', traits && { password, ...traits }]] })
      write(traits)
      await reload()
    },
    /** @returns undefined if the client is refused */
    async enter(clientId = 'panel') {
      let isClosed = false
      const leave = logIn(ports[0]!, clientId, () => (isClosed = true))
      onTestFinished(leave)
      const entered = () => [...parts.watchdogs.keys()].find((peer) => peer.state === 'connected' && !seen.has(peer))
      await expect.poll(() => isClosed || entered() !== undefined, often).toBe(true)
      const peer = entered()
      if (!peer) return undefined
      seen.add(peer)
      return { peer, session: peer.session!, leave, closed: () => expect.poll(() => isClosed, often).toBe(true) }
    },
    tellsSecret: ({ rights }: NonNullable<Client['session']>): boolean =>
      rights!.publishes(parts.topics.named('secret')),
  }
}

type Site = Awaited<ReturnType<typeof siteOf>>

const all: Listing[] = ['users file', 'store', 'password file']

const traits: Record<string, { listings: Listing[]; check(site: Site): Promise<void> }> = {
  'its groups, also after a change': {
    listings: ['users file', 'store'],
    async check(site) {
      await site.list({ groups: ['lamps'] })
      const { peer, session } = (await site.enter())!
      expect(site.tellsSecret(session)).toBe(false)
      await site.list({})
      await expect.poll(() => site.tellsSecret(session), often).toBe(true)
      await site.list({ groups: ['lamps'] })
      await expect.poll(() => site.tellsSecret(session), often).toBe(false)
      expect(peer.state).toBe('connected')
    },
  },
  'its tenant, with the limits of that': {
    listings: ['users file', 'store'],
    async check(site) {
      await site.list({ tenant: 'north' })
      const client = (await site.enter())!
      expect(client.peer.topicPrefix?.tenant).toBe('north')
      expect(await site.enter('second')).toBeUndefined()
      await site.list({})
      await client.closed()
    },
  },
  'its client id, and is refused while it is disabled': {
    listings: ['users file'],
    async check(site) {
      await site.list({ clientId: 'panel' })
      expect(await site.enter('other')).toBeUndefined()
      const client = (await site.enter())!
      await site.list({ disabled: true })
      await client.closed()
      expect(await site.enter()).toBeUndefined()
    },
  },
  'its account, which ends with its removal': {
    listings: all,
    async check(site) {
      const { accounts, sessions } = site.parts
      await site.list({})
      const client = (await site.enter())!
      await site.list(undefined)
      await client.closed()
      expect(await site.enter()).toBeUndefined()
      await site.node.deleteMissingUsers('lamp', false)
      expect(accounts.hasEnded('lamp', client.session.account)).toBe(true)
      await expect.poll(() => sessions.get('panel'), often).toBeUndefined()
      await site.list({})
      expect(accounts.hasEnded('lamp', (await site.enter())!.session.account)).toBe(false)
    },
  },
}

describe.each(Object.keys(methods))('with %s', (method) => {
  const rows = Object.entries(traits).flatMap(([name, { listings }]) => listings.map((one) => [one, name] as const))
  test.each(rows)('a user of the %s has %s', async (listing, name) =>
    traits[name]!.check(await siteOf(method, listing)),
  )
})

describe('auth.certificate.groups', () => {
  const textOf = (groups: string[], onListener = false): string => {
    const auth = { certificate: { ...certificate, groups } }
    const sections = {
      listeners: [
        { url: 'tls://127.0.0.1:0', tls, ...(onListener && { name: 'own', auth }) },
        { url: 'tcp://127.0.0.1:0' },
      ],
      auth: { stored: true, ...(!onListener && auth) },
      permissions: [{ effect: 'allow', who: { groups: ['lamps'] }, actions: ['publish'], topics: ['light'] }],
    }
    return Object.entries(sections)
      .map(([key, value]) => `${key}: ${JSON.stringify(value)}`)
      .join('\n')
  }

  test.each([false, true])('apply to a name until it becomes a user; on a listener: %s', async (onListener) => {
    const files = new AuthFiles()
    for (const [name, { pem }] of Object.entries({ cert: server.cert, key: server.key, ca: authority.cert }))
      files.write(name, pem)
    const { node, ports, reload } = await nodeOf(files, textOf(['lamps'], onListener))
    const { sessions, topics } = node.broker.parts
    const enter = async (id: string) => {
      const leave = sending(mqtt)(ports[0]!, id, () => {})
      onTestFinished(leave)
      await expect.poll(() => sessions.get(id)?.connection?.state, often).toBe('connected')
      return leave
    }
    const publishes = (id: string): boolean => sessions.get(id)!.rights!.publishes(topics.named('light'))
    const tested = () => node.api.call('GET', '/v1/permissions/test?user=lamp&action=pub&topic=light')

    const leave = await enter('new')
    expect([publishes('new'), await tested()]).toMatchObject([true, { allowed: true }])
    await reload(textOf(['others'], onListener))
    expect([publishes('new'), sessions.get('new')!.connection?.state]).toEqual([false, 'connected'])

    leave()
    await expect.poll(() => sessions.get('new')!.connection, often).toBeUndefined()
    await reload()
    expect(publishes('new'), 'the offline session').toBe(true)

    await node.stored.change({ users: [['lamp', { password }]] })
    await enter('listed')
    expect([publishes('listed'), await tested()]).toMatchObject([false, { allowed: false }])
  })
})

const inMqtt = ['a certificate in MQTT', 'a certificate at a listener with its own log-in']

describe.each(inMqtt)('with %s', (method) => {
  test.each(['users file', 'store'] as const)('an unlisted name is free until the %s lists it', async (listing) => {
    const site = await siteOf(method, listing)
    const client = (await site.enter())!
    expect([site.tellsSecret(client.session), client.session.account]).toEqual([true, 'x'])
    await site.list({ groups: ['lamps'] })
    await client.closed()
    const { session } = (await site.enter())!
    expect([session === client.session, site.tellsSecret(session)]).toEqual([true, false])
  })

  test.each(all)('a user that is removed from the %s before its first connection is refused', async (listing) => {
    const site = await siteOf(method, listing)
    await site.list({})
    await site.list(undefined)
    expect(await site.enter()).toBeUndefined()
  })

  /** The data of a node at which `lamp` has logged in only before certificates were configured. */
  async function fromBeforeCertificates(): Promise<AuthFiles> {
    const files = new AuthFiles()
    files.write('users.yaml', `${JSON.stringify({ users: { lamp: { password } } })}\n`)
    const site = await nodeOf(files, "listeners: [{ url: 'tcp://127.0.0.1:0' }]\nauth: { users: users.yaml }")
    await site.connect(0, as('lamp', 'x'))
    await site.node.close()
    return files
  }

  test('a user that a start finds missing is refused, also after its deletion', async () => {
    const site = await siteOf(method, 'users file', await fromBeforeCertificates())
    expect(await site.node.deleteMissingUsers('lamp', false)).toMatchObject({ users: 1 })
    expect(await site.enter()).toBeUndefined()
    await site.list({})
    expect(await site.enter()).toBeDefined()
  })

  test('a missing user is refused before the start has compared the files', async () => {
    const files = await fromBeforeCertificates()
    const start = vi.spyOn(FileUsers.prototype, 'start').mockImplementation(() => {})
    onTestFinished(() => start.mockRestore())
    expect(await (await siteOf(method, 'users file', files)).enter()).toBeUndefined()
  })

  // As in 0.7.0, the session of an unlisted name has no tenant and the account "x".
  test.each([
    [{ tenant: 'north' }, false],
    [{}, true],
  ])('a session from before its user had %j is kept, and is resumed: %s', async (user, isResumed) => {
    const first = await siteOf(method, 'users file')
    expect((await first.enter())!.session).toMatchObject({ clientId: 'panel', username: 'lamp', account: 'x' })
    await first.node.close()
    const site = await siteOf(method, 'users file', first.files, user)
    const before = site.parts.sessions.get('panel')!
    expect((await site.enter())!.session === before).toBe(isResumed)
    expect(site.parts.sessions.get('panel') === before).toBe(true)
  })

  test('after a restart, an offline session has its groups, and a removed user is still refused', async () => {
    const lamps = { groups: ['lamps'] }
    const first = await siteOf(method, 'users file', undefined, lamps)
    await first.enter()
    await first.node.close()
    const second = await siteOf(method, 'users file', first.files, lamps)
    const session = second.parts.sessions.get('panel')!
    expect([second.tellsSecret(session), session.rights!.publishes(second.parts.topics.named('a'))]).toEqual([
      false,
      true,
    ])
    await second.node.close()
    expect(await (await siteOf(method, 'users file', first.files)).enter()).toBeUndefined()
  })
})
