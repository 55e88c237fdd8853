import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { connect, createServer } from 'node:tls'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { tlsOptions } from '../../../../src/cli/support/client/tls-options.ts'
import { HttpClient } from '../../../../src/base/platform/http/client.ts'
import { dialBroker, type DialTls } from '../../../../src/base/platform/net/dial.ts'
import { logIn } from '../../../../src/base/platform/postgres/login.ts'
import { Authority, type IssuedCertificate } from '../../../support/authority.ts'

let folder: string
let company: Authority
let other: Authority
let issued: IssuedCertificate
const pathOf = (name: string): string => join(folder, name)

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'godwit-trust-'))
  ;[company, other] = await Promise.all([Authority.make('company'), Authority.make('other')])
  issued = await company.issue('CN=server')
  for (const name of ['empty', 'company']) mkdirSync(pathOf(name))
  writeFileSync(pathOf('company/0a1b2c3d.0'), company.cert.pem)
  writeFileSync(pathOf('company/README'), 'no certificate')
  writeFileSync(pathOf('other.pem'), other.cert.pem)
  const damaged = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----'
  writeFileSync(pathOf('bundle.pem'), [damaged, other.cert.pem, company.cert.pem].join('\r\n# comment\r\n'))
})
afterAll(() => rmSync(folder, { recursive: true }))

function useStore(file: string, folders = ['empty']): void {
  vi.stubEnv('SSL_CERT_FILE', pathOf(file))
  vi.stubEnv('SSL_CERT_DIR', folders.map(pathOf).join(delimiter))
  onTestFinished(() => void vi.unstubAllEnvs())
}

/** Connects, sends something, and settles when the connection has ended. */
type TestClient = (port: number) => Promise<unknown>

/** Whether the client sends anything to a server with a certificate of the company. */
async function trusts(client: TestClient): Promise<boolean> {
  let hasData = false
  const server = createServer({ cert: issued.cert.pem, key: issued.key.pem }, (socket) =>
    socket.on('error', () => {}).once('data', () => ((hasData = true), socket.destroy())),
  )
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done))
  await client((server.address() as AddressInfo).port).catch(() => {})
  server.close()
  return hasData
}

function bridge(more: Partial<DialTls> = {}): TestClient {
  const tls = {
    ca: undefined,
    cert: undefined,
    key: undefined,
    serverName: undefined,
    alpn: undefined,
    verifyHost: true,
  }
  return (port) =>
    new Promise((done) => dialBroker(`wss://127.0.0.1:${port}`, { ...tls, ...more }, done as never, done))
}

function http(ca?: string): TestClient {
  return (port) => {
    const client = new HttpClient({ url: `https://127.0.0.1:${port}`, timeoutMs: 10_000, sockets: 1, ca })
    return client.get().finally(() => client.close())
  }
}

const postgres: TestClient = (port) =>
  logIn({
    server: { host: '127.0.0.1', port },
    parameters: { user: 'u', sslmode: 'verify-full', sslrootcert: 'system', sslnegotiation: 'direct' },
    password: '',
    watch: (_, connected) => connected,
    isWanted: () => true,
  })

function command(flags: object): TestClient {
  return (port) =>
    new Promise((done) => {
      const socket = connect({ ...tlsOptions({ tls: true, ...flags }, process.env), host: '127.0.0.1', port })
      socket.once('secureConnect', () => socket.write('x'))
      socket.on('error', () => {}).on('close', done)
    })
}

describe.each<[string, TestClient]>([
  ['a bridge', bridge()],
  ['an HTTP request', http()],
  ['PostgreSQL', postgres],
  ['a client command', command({})],
  ['a client command with --tls-use-os-certs', command({ tlsUseOsCerts: true })],
])('%s', (_, client) => {
  test.for<[file: string, folders: string[], isTrusted: boolean]>([
    ['bundle.pem', ['empty'], true],
    ['missing.pem', ['missing', 'company'], true],
    ['other.pem', ['empty'], false],
  ])('with the file %s and the folders %s', { tags: ['slow'] }, async ([file, folders, isTrusted]) => {
    useStore(file, folders)
    expect(await trusts(client)).toBe(isTrusted)
  })
})

test('named authorities replace those of the system, unless a bridge asks for both', async () => {
  useStore('bundle.pem')
  const ca = other.cert.pem
  expect(await trusts(http(ca))).toBe(false)
  expect(await trusts(command({ cafile: pathOf('other.pem') }))).toBe(false)
  expect(await trusts(bridge({ ca: [ca] }))).toBe(false)
  expect(await trusts(bridge({ ca: [ca], systemCa: true }))).toBe(true)
  useStore('other.pem')
  expect(await trusts(bridge({ ca: [company.cert.pem], systemCa: true }))).toBe(true)
})

test('a change of the store applies to the next connection', { tags: ['slow'] }, async () => {
  useStore('changing.pem')
  for (const isListed of [false, true, false]) {
    writeFileSync(pathOf('changing.pem'), other.cert.pem + (isListed ? `\n${company.cert.pem}` : ''))
    expect(await trusts(http())).toBe(isListed)
  }
})

test('the authorities of Node.js stay trusted', { tags: ['slow'] }, async () => {
  const module = new URL('../../../../dist/base/platform/http/client.js', import.meta.url).href
  const env = { SSL_CERT_FILE: pathOf('other.pem'), NODE_EXTRA_CA_CERTS: pathOf('company/0a1b2c3d.0') }
  const script = (port: number): string => `import { HttpClient } from '${module}'
    await new HttpClient({ url: 'https://127.0.0.1:${port}', timeoutMs: 10000, sockets: 1 }).get()`
  const inProcess: TestClient = (port) =>
    promisify(execFile)(process.execPath, ['--input-type=module', '-e', script(port)], { env })
  expect(await trusts(inProcess)).toBe(true)
})
