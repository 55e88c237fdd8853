// The largest ordinary use, which Mosquitto 2.0 serves with its defaults, in each way to set up a broker.
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect as connectTls } from 'node:tls'
import type { IConnectPacket } from 'mqtt-packet'
import 'reflect-metadata'
import { generate } from 'selfsigned'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type Config, loadConfig } from '../../src/node/config/config.ts'
import type { Flags } from '../../src/node/config/overrides.ts'
import { readTextFile } from '../../src/cli/support/read-file.ts'
import { startNode } from '../../src/node/node.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { MiB } from '../../src/base/util/units.ts'
import { godwit } from '../cli/godwit.ts'
import { AuthFiles } from '../support/auth.ts'
import type { TestBroker } from '../support/broker.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { connectPacket, RawClient, type Transport } from '../support/raw.ts'
import { as, passwordLine } from './kit.ts'

const container = { bytes: 128 * MiB, isGroupLimit: true }
const home = as('home', 'secret')
const times = <T>(count: number, each: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => each(at))

/** Each writes its files. `tls` adds a listener with cert.pem and key.pem, which needs a file. */
const setUps: Record<string, (files: AuthFiles, tls: boolean) => Flags | Promise<Flags>> = {
  'without a file': () => ({}),
  'after init': async (files, tls) => {
    const config = join(files.folder, 'godwit.yaml')
    await godwit(['init', files.folder])
    await files.users({ home: { password: 'secret', groups: ['admins'] } })
    const listener = "  - { url: 'tls://127.0.0.1:8883', tls: { cert: cert.pem, key: key.pem } }\n"
    if (tls)
      writeFileSync(
        config,
        readFileSync(config, 'utf8').replace('  # To accept connections from other machines:\n', listener),
      )
    return { config }
  },
  'with a mosquitto.conf': (files, tls) => {
    const lines = [
      `password_file ${files.write('passwords', passwordLine('home', 'secret'))}`,
      `persistence true\npersistence_location ${files.folder}`,
      'listener 1883 127.0.0.1\nlistener 8083 127.0.0.1\nprotocol websockets',
      tls ? `listener 8883 127.0.0.1\ncertfile ${files.folder}/cert.pem\nkeyfile ${files.folder}/key.pem` : '',
    ]
    return { config: files.write('mosquitto.conf', lines.join('\n')) }
  },
}

async function configOf(setUp: string, files = new AuthFiles(), tls = false): Promise<Config> {
  const flags = { ...(await setUps[setUp]!(files, tls)), data: join(files.folder, 'data') }
  return loadConfig({ flags, env: {}, readFile: readTextFile, memory: container })
}

/** @returns the URLs of the listeners */
async function start(config: Config): Promise<URL[]> {
  const listeners = config.listeners.map((listener) => ({ ...listener, port: 0 }))
  const log = { debug() {}, info() {}, warn() {}, error() {} }
  const hasher = { ...blockingHasher, close: () => Promise.resolve() }
  // The limits stay those of the container, but the memory of this process is not that of a broker.
  const node = await startNode({ ...config, listeners, admin: undefined, memory: undefined }, log, { hasher })
  onTestFinished(() => node.close())
  return node.listeners.map(({ url }) => new URL(url))
}

async function connectorOf(setUp: string) {
  const [tcp, ws] = await start(await configOf(setUp))
  const broker = { port: Number(tcp?.port), ws: `ws://${ws?.host}/` } as TestBroker
  return (clientId: string, more: Partial<IConnectPacket> = {}, transport?: Transport): Promise<RawClient> =>
    RawClient.connect(broker, 5, { ...home, clientId, ...more }, transport)
}

/** A broker whose clock and sockets the test controls. */
async function inProcess(setUp: string): Promise<InProcessBroker> {
  const { limits, memory } = await configOf(setUp)
  const server = new InProcessBroker({ limits: { ...limits, sysSeconds: 0 } })
  server.broker.parts.memory.setLimit(memory?.limitBytes ?? 0)
  return server
}

describe.each(Object.keys(setUps))('%s, in a container of 128 MiB', (setUp) => {
  test('a controller with 5,000 subscriptions gets 3,000 retained messages', async () => {
    const connect = await connectorOf(setUp)
    const [gateway, controller] = [await connect('gateway'), await connect('controller')]
    for (let at = 0; at < 3000; at++) gateway.publish(`home/${at}/state`, 'ON', { retain: true })
    await gateway.expectQuiet()
    const subscriptions = times(5000, (at) => ({ topic: `home/${at}/state`, qos: 0 as const }))
    const suback = await controller.send({ cmd: 'subscribe', messageId: 1, subscriptions }).expect('suback')
    expect(suback.granted).toEqual(times(5000, () => 0))
    for (let at = 0; at < 3000; at++) await controller.expect('publish')
  })

  test.each(['tcp', 'ws'] as const)(
    'a device list of 6 MB is retained over %s',
    { tags: ['slow'] },
    async (transport) => {
      const connect = await connectorOf(setUp)
      const client = await connect('gateway', {}, transport)
      const list = Buffer.alloc(6_000_000, 'list')
      await client.publish('devices', list, { qos: 1, messageId: 1, retain: true }).expect('puback')
      await client.subscribe('devices')
      expect(list.equals((await client.expect('publish')).payload as Buffer)).toBe(true)
    },
  )

  test('a long client id, the largest will, and a stack trace among many properties are accepted', async () => {
    const connect = await connectorOf(setUp)
    const client = await connect('i'.repeat(2000), { will: { topic: 'will', payload: Buffer.alloc(65_535) } })
    const userProperties = { ...Object.fromEntries(times(500, (at) => [`h${at}`, 'x'])), trace: 't'.repeat(60_000) }
    await client.subscribe('errors')
    const message = await client.publish('errors', '', { properties: { userProperties } }).expect('publish')
    expect(message).toMatchObject({ properties: { userProperties } })
  })

  test('a modem sends CONNECT after a minute, sleeps for hours, and returns after a year', async () => {
    const server = await inProcess(setUp)
    const modem = server.open(5)
    server.advance(65_000)
    const asked = { clientId: 'modem', clean: false, keepalive: 43_200 }
    const connect = connectPacket(5, { ...asked, properties: { sessionExpiryInterval: 2 ** 32 - 1 } })
    const [connack] = modem.send(connect).takePackets()
    expect(connack).toMatchObject({ reasonCode: 0 })
    expect(connack).not.toHaveProperty('properties.serverKeepAlive')
    expect(connack).not.toHaveProperty('properties.sessionExpiryInterval')
    server.client('old', { clean: false }, 4).close()
    const silent = server.client('silent', { keepalive: 0 })
    for (let hour = 0; hour < 12; hour++) for (const ms of [3_600_000, 900]) server.suspend(ms)
    expect([modem.closed, silent.closed]).toEqual([false, false])
    server.suspend(365 * 86_400_000)
    const again = server.open(4).send(connectPacket(4, { clientId: 'old', clean: false }))
    expect(again.takePackets()).toMatchObject([{ sessionPresent: true }])
  })

  test.each([
    ['pictures and states', 0, times(60, (at) => (at % 2 ? 3 : 300_000))],
    ['states behind one large message', 0, [6_000_000, 3, 3]],
    ['the messages of a fleet', 0, times(3000, () => 3000)],
    ['pictures with QoS 1', 1, times(65, () => 300_000)],
  ] as const)('a subscriber that pauses for a minute gets all %s', async (_name, qos, sizes) => {
    const server = await inProcess(setUp)
    const [backend, device] = [server.client('backend').subscribe('#', qos), server.client('device')]
    backend.discardPackets()
    backend.confirmsWrites = false
    for (const [at, size] of sizes.entries()) device.publish('t', Buffer.alloc(size), { qos, messageId: at + 1 })
    server.advance(60_000)
    backend.confirmsWrites = true
    const received: unknown[] = []
    for (let before = -1; received.length > before;) {
      before = received.length
      backend.confirmWrites()
      for (const packet of backend.takePackets()) {
        received.push('payload' in packet && packet.payload.length)
        if (qos === 1) backend.send({ cmd: 'puback', messageId: packet.messageId! })
      }
    }
    expect(received).toEqual(sizes)
  })
})

const rsa = await generate([{ name: 'commonName', value: 'broker' }], { keySize: 2048, algorithm: 'sha256' })

/** What a client offers with TLS 1.2, and what it must get. */
const offers = [
  [{ ciphers: 'AES128-SHA' }, 'AES128-SHA'],
  [{ ciphers: 'AES256-SHA256' }, 'AES256-SHA256'],
  [{ ciphers: 'AES128-GCM-SHA256' }, 'AES128-GCM-SHA256'],
  [{ ciphers: 'DHE-RSA-AES128-SHA' }, 'DHE-RSA-AES128-SHA'],
  [{ ciphers: 'AES256-GCM-SHA384:DHE-RSA-AES128-SHA' }, 'DHE-RSA-AES128-SHA'],
  [{ ciphers: 'DHE-RSA-AES256-SHA:DHE-RSA-AES128-GCM-SHA256' }, 'DHE-RSA-AES128-GCM-SHA256'],
  [{ ciphers: 'AES128-SHA:ECDHE-RSA-AES128-SHA', ecdhCurve: 'P-256' }, 'ECDHE-RSA-AES128-SHA'],
  [{ ciphers: 'AES256-GCM-SHA384:ECDHE-RSA-AES128-GCM-SHA256', ecdhCurve: 'P-384' }, 'ECDHE-RSA-AES128-GCM-SHA256'],
  [{ ciphers: 'ECDHE-RSA-AES256-SHA384', ecdhCurve: 'P-521' }, 'ECDHE-RSA-AES256-SHA384'],
] as const

test.each([
  ['after init', 'auto'],
  ['after init', 'node'],
  ['with a mosquitto.conf', 'auto'],
  ['with a mosquitto.conf', 'node'],
])('%s, old TLS libraries connect to the engine %s, and get the best suite that they have', async (setUp, engine) => {
  vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
  onTestFinished(() => void vi.unstubAllEnvs())
  const files = new AuthFiles()
  files.write('cert.pem', rsa.cert)
  files.write('key.pem', rsa.private)
  const port = Number((await start(await configOf(setUp, files, true)))[2]?.port)
  for (const [offer, suite] of offers) {
    const socket = connectTls({ ...offer, port, host: '127.0.0.1', maxVersion: 'TLSv1.2', rejectUnauthorized: false })
    await once(socket, 'secureConnect')
    const { name } = socket.getCipher()
    socket.destroy()
    expect(name).toBe(suite)
  }
})
