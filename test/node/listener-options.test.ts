import { once } from 'node:events'
import { existsSync, linkSync, readFileSync, statSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { connect as connectTls, type ConnectionOptions } from 'node:tls'
import { connectAsync } from 'mqtt'
import { expect, test, vi } from 'vitest'
import { connectBytes } from '../base/platform/net/kit.ts'
import { godwit } from '../cli/godwit.ts'
import { errorText } from './config/given.ts'
import { AuthFiles } from '../support/auth.ts'
import { makeCertificates } from '../support/certificates.ts'
import { connectPacket } from '../support/raw.ts'
import { mayPublish, nodeOf, openAt } from './kit.ts'
import { raiseLimit } from '../../src/base/message/remedies.ts'
import { pollTimeoutMs } from '../support/timeouts.ts'

const url = "url: 'tcp://127.0.0.1:0'"

test('a Unix socket replaces a stale one, has its mode, serves clients, and is removed at the end', async () => {
  const files = new AuthFiles()
  const path = join(files.folder, 'mqtt.sock')
  const ended = createServer().listen(`${path}.old`)
  linkSync(`${path}.old`, path)
  await once(ended.close(), 'close')
  const text = `listeners: [{ ${url} }, { url: 'unix://${path}', socketMode: 0660 }]`
  const { node, connect } = await nodeOf(files, text)
  expect(node.listeners[1]).toEqual({ url: `unix://${path}` })
  expect(statSync(path).mode & 0o777).toBe(0o660)
  await expect(nodeOf(files, text, 'second')).rejects.toThrow('another process is listening on this socket')
  const subscriber = await connect(0)
  await subscriber.subscribe('t')
  expect((await godwit(['pub', '--unix', path, '-t', 't', '-m', 'hi'])).code).toBe(0)
  expect(String((await subscriber.expect('publish')).payload)).toBe('hi')
  await node.close()
  expect(existsSync(path)).toBe(false)
})

test('a Unix socket replaces no other file, and names a missing directory', async () => {
  const files = new AuthFiles()
  const path = files.write('notes', 'kept')
  await expect(nodeOf(files, `listeners: [{ url: 'unix://${path}' }]`)).rejects.toThrow('is not a socket')
  expect(readFileSync(path, 'utf8')).toBe('kept')
  await expect(nodeOf(files, `listeners: [{ url: 'unix://${path}.d/s' }]`)).rejects.toThrow('does not exist')
})

test.each([
  ["{ url: 'unix://mqtt.sock' }", 'needs an absolute path'],
  [`{ url: 'unix:///${'x'.repeat(107)}' }`, 'at most 107 bytes'],
  ["{ url: 'unix:///s' }, { url: 'unix:///s' }", 'listed twice'],
  [`{ ${url}, joinPackets: true }`, 'joinPackets: tcp://127.0.0.1:0 is not an MQTT listener with TLS or WebSocket'],
  ["{ url: 'unix:///s', socketMode: 999 }", 'three octal digits'],
  ["{ url: 'unix:///s', socketMode: 6.6 }", 'three octal digits'],
  ["{ url: 'unix:///s', tls: { cert: a, key: b } }", 'cannot use TLS'],
  [`{ ${url}, socketMode: 660 }`, 'is not a Unix socket'],
])('the listener %s is refused', (listeners, message) => {
  expect(errorText({ file: `listeners: [${listeners}]` })).toContain(message)
})

test('maxConnections of a listener and of the broker close further connections', async () => {
  const text = `listeners: [{ ${url}, maxConnections: 1 }, { ${url} }, { url: 'ws://127.0.0.1:0' }]\nmaxConnections: 2`
  const { connect, ports, warnings, reload } = await nodeOf(new AuthFiles(), text)
  const first = await connect(0)
  await (await openAt(ports[0]!)).expectClosed()
  await connect(1)
  await (await openAt(ports[1]!)).expectClosed()
  await expect(connectAsync(`ws://127.0.0.1:${ports[2]}`, { reconnectPeriod: 0 }, false)).rejects.toThrow()
  expect(warnings).toMatchObject(
    ['listeners.maxConnections', 'maxConnections'].map((key) => ({ remedy: raiseLimit(key) })),
  )
  first.send({ cmd: 'disconnect' })
  await vi.waitFor(() => connect(0), pollTimeoutMs)
  await reload(text.replace('maxConnections: 1', 'maxConnections: 2').replace(/2$/, '3'))
  await connect(0)
})

test('maxQos and retainAvailable are announced, and limit messages, wills and subscriptions', async () => {
  const text = `listeners: [{ ${url}, maxQos: 1, retainAvailable: false }]`
  const { connect, codeOf, ports } = await nodeOf(new AuthFiles(), text)
  const client = await openAt(ports[0]!)
  const { properties } = await client.send(connectPacket(5, { clientId: 'c' })).expect('connack')
  expect(properties).toMatchObject({ maximumQoS: 1, retainAvailable: false })
  expect(await client.subscribe('other', 2)).toBe(1)
  expect(await mayPublish(client, 't')).toBe(true)
  await client.publish('t', 'x', { qos: 2, messageId: 1 }).expectDisconnect(0x9b)
  await (await connect(0)).publish('t', 'x', { retain: true }).expectDisconnect(0x9a)
  const will = { topic: 't', payload: Buffer.from('x') }
  expect(await codeOf(0, { will: { ...will, qos: 2 } })).toBe(0x9b)
  expect(await codeOf(0, { will: { ...will, retain: true } })).toBe(0x9a)
})

test.each([
  { userProperties: { firmware: '1.4\n' } },
  { userProperties: { '\u0085': 'x' } },
  { contentType: 'text/plain\r' },
  { responseTopic: 'r/\u{1fffe}' },
])('only a listener with rejectControlCharacters rejects a message or will with %j', async (properties) => {
  const text = `listeners: [{ ${url}, rejectControlCharacters: true }, { url: 'tcp://localhost:0' }]`
  const { connect, codeOf } = await nodeOf(new AuthFiles(), text)
  await (await connect(0)).publish('t', 'x', { properties }).expectDisconnect(0x81)
  await (await connect(1)).publish('t', 'x', { qos: 1, messageId: 1, properties }).expect('puback')
  const will = { topic: 't', payload: Buffer.from('x'), properties }
  expect([await codeOf(0, { will }), await codeOf(1, { will })]).toEqual([0x81, 0])
})

async function tlsNode(settings: string, more = '') {
  const files = new AuthFiles()
  const [certificates, other] = await Promise.all([makeCertificates(), makeCertificates('other')])
  files.write('cert', certificates.cert)
  files.write('key', certificates.key)
  files.write('other', other.cert)
  const tls = `tls: { cert: cert, key: key, ${settings} }`
  const { ports } = await nodeOf(files, `listeners: [{ url: 'tls://127.0.0.1:0', ${tls}, ${more} }]`)
  const client = { host: '127.0.0.1', port: ports[0]!, rejectUnauthorized: false }
  return { ...client, cert: certificates.clientCert, key: certificates.clientKey }
}

async function cipherOf(options: ConnectionOptions): Promise<string> {
  const socket = connectTls(options)
  const name = await once(socket, 'secureConnect').then(
    () => socket.getCipher().name,
    () => 'refused',
  )
  socket.destroy()
  return name
}

test.each([
  ['', [2, 2, 2]],
  ['joinPackets: true', [6]],
])('a listener with "%s" sends three answers in records of %j bytes', async (key, lengths) => {
  const socket = connectTls(await tlsNode('', key)).on('error', () => {})
  socket.write(connectBytes)
  await once(socket, 'data')
  const records: number[] = []
  socket.on('data', ({ length }: Buffer) => records.push(length)).write(Buffer.of(0xc0, 0, 0xc0, 0, 0xc0, 0))
  await expect.poll(() => records).toEqual(lengths)
  socket.destroy()
})

test('tls.minVersion and tls.ciphers limit the handshake', async () => {
  const newest = await tlsNode('minVersion: 1.3')
  expect(await cipherOf(newest)).toMatch(/^TLS_/)
  expect(await cipherOf({ ...newest, maxVersion: 'TLSv1.2' })).toBe('refused')
  const cipher = 'ECDHE-ECDSA-CHACHA20-POLY1305'
  expect(await cipherOf({ ...(await tlsNode(`ciphers: ${cipher}`)), maxVersion: 'TLSv1.2' })).toBe(cipher)
  await expect(tlsNode('ciphers: NOTHING')).rejects.toThrow('tls.ciphers cannot be used')
})

test.each([
  ['auth: { certificate: { user: cn } }', true],
  ['auth: {}, allowAnonymous: true, trustUserNames: true', true],
  ['auth: { certificate: { user: subject } }', true],
  ['auth: {}', false],
])('a client with only a certificate, on a listener with several authorities and %s', async (auth, isAccepted) => {
  const options = await tlsNode('ca: [other, cert], requestCert: true', auth)
  const connecting = connectAsync({ ...options, protocol: 'mqtts', reconnectPeriod: 0 })
  const outcome = await connecting.then((client) => client.endAsync()).catch((error: Error) => error.message)
  expect(outcome).toBe(isAccepted ? undefined : 'Connection refused: Not authorized')
})
