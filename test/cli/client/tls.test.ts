import { createPrivateKey } from 'node:crypto'
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer as createHttpsServer } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createServer, type TlsOptions } from 'node:tls'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { createWebSocketStream, WebSocketServer } from 'ws'
import { serveWithAedes } from '../../support/aedes.ts'
import { listen, startAedes, type TestBroker } from '../brokers.ts'
import { makeCertificate, type CertificateFiles } from '../certificates.ts'
import { godwit } from '../godwit.ts'

let folder: string
let ours: CertificateFiles
let others: CertificateFiles
beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'godwit-tls-'))
  ours = await makeCertificate(folder)
  others = await makeCertificate(folder, 'other.example')
})
afterAll(() => rmSync(folder, { recursive: true }))

function startTls(options: TlsOptions): Promise<TestBroker> {
  return startAedes({}, (handle) => createServer(options, handle).on('tlsClientError', () => {}))
}

const message = ['-t', 'a', '-m', 'x', '-q', '1']
const ok = { code: 0, out: '', err: '' }

test('accepts a certificate that --cafile trusts', async () => {
  const { port, published } = await startTls(ours.pem)
  expect(await godwit(['pub', '-p', String(port), '--cafile', ours.cert, ...message])).toEqual(ok)
  expect(await godwit(['pub', '-L', `mqtts://127.0.0.1:${port}`, '--cafile', ours.cert, ...message])).toEqual(ok)
  expect(published.length).toBe(2)
})

test('refuses an untrusted certificate', async () => {
  const { port } = await startTls(ours.pem)
  const err = `error: cannot connect to mqtts://127.0.0.1:${port}: its certificate is self-signed: trust it with --cafile\n`
  expect(await godwit(['pub', '-L', `mqtts://127.0.0.1:${port}`, ...message])).toEqual({ code: 1, out: '', err })
})

test('refuses a certificate for another host, unless --insecure is given', async () => {
  const { port } = await startTls(others.pem)
  const args = ['pub', '-p', String(port), '--cafile', others.cert, ...message]
  const err = `error: cannot connect to mqtts://127.0.0.1:${port}: its certificate does not match the host name\n`
  expect(await godwit(args)).toEqual({ code: 1, out: '', err })
  expect(await godwit([...args, '--insecure'])).toEqual(ok)
  // `--insecure` accepts another host name, but not an unknown authority.
  expect((await godwit(['pub', '-L', `mqtts://127.0.0.1:${port}`, '--insecure', ...message])).code).toBe(1)
})

test('sends a client certificate', async () => {
  const { port } = await startTls({ ...ours.pem, ca: ours.pem.cert, requestCert: true, rejectUnauthorized: true })
  const args = ['pub', '-p', String(port), '--cafile', ours.cert, ...message]
  const url = `mqtts://127.0.0.1:${port}`
  const why = 'it requires a client certificate: --cert FILE --key FILE'
  expect(await godwit(args)).toEqual({ code: 1, out: '', err: `error: cannot connect to ${url}: ${why}\n` })
  expect(await godwit([...args, '--cert', ours.clientCert, '--key', ours.clientKey])).toEqual(ok)
})

test('reports a key that is encrypted or belongs to another certificate', async () => {
  const { port } = await startTls(ours.pem)
  const encrypted = join(folder, 'encrypted.pem')
  const options = { type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' } as const
  writeFileSync(encrypted, createPrivateKey(ours.pem.key).export(options))
  for (const [key, why] of [
    [encrypted, `${encrypted} is encrypted: --key needs a key without a passphrase`],
    [others.clientKey, '--cafile, --cert or --key cannot be used: key values mismatch'],
  ] as const) {
    const args = ['pub', '-p', String(port), '--cafile', ours.cert, '--cert', ours.clientCert, '--key', key, ...message]
    expect(await godwit(args)).toEqual({ code: 1, out: '', err: `error: ${why}\n` })
  }
})

test('reports a port without TLS', async () => {
  const { port } = await startAedes()
  const { code, err } = await godwit(['pub', '-p', String(port), '--cafile', ours.cert, ...message])
  expect(code).toBe(1)
  expect(err).toMatch(/^error: cannot connect to mqtts:\/\/127\.0\.0\.1:\d+: .+\n$/)
})

describe('--capath', () => {
  test('trusts the certificates of a folder, whatever else is in it', async () => {
    const { port } = await startTls(ours.pem)
    const authorities = join(folder, 'authorities')
    mkdirSync(join(authorities, 'folder'), { recursive: true })
    writeFileSync(join(authorities, 'binary.der'), Buffer.from([0x30, 0x82, 0, 0, 1]))
    symlinkSync('/nowhere/at/all', join(authorities, 'dangling.pem'))
    const args = ['pub', '-p', String(port), '--capath', authorities, ...message]
    const err = `error: no PEM certificates found in ${authorities}\n`
    expect(await godwit(args)).toEqual({ code: 1, out: '', err })
    copyFileSync(others.cert, join(authorities, 'a.crt'))
    copyFileSync(ours.cert, join(authorities, 'b.pem'))
    symlinkSync('b.pem', join(authorities, '12345678.0'))
    expect(await godwit(args)).toEqual(ok)
  })

  test('names a folder that is not there', async () => {
    const { code, err } = await godwit(['pub', '-p', '1', '--capath', '/nowhere/at/all', ...message])
    expect([code, err]).toEqual([1, 'error: cannot read /nowhere/at/all: no such file\n'])
  })
})

test('--tls-use-os-certs trusts what the system trusts', async () => {
  const { port } = await startTls(ours.pem)
  const args = ['pub', '-p', String(port), '--tls-use-os-certs', ...message]
  expect(await godwit(args, { env: { SSL_CERT_FILE: ours.cert } })).toEqual(ok)
  const { code, err } = await godwit(args, { env: { SSL_CERT_FILE: others.cert } })
  expect([code, err]).toEqual([1, expect.stringMatching(/its certificate is self-signed/)])
  expect(await godwit([...args, '--cafile', ours.cert], { env: { SSL_CERT_FILE: others.cert } })).toEqual(ok)
})

describe('the handshake', () => {
  /** The TLS version and cipher that a client negotiates, or the error. */
  async function negotiated(options: TlsOptions, flags: readonly string[]): Promise<string> {
    let result = ''
    const { port } = await startAedes({}, (handle) =>
      createServer({ ...ours.pem, ...options }, (socket) => {
        result = [socket.getProtocol(), socket.getCipher().name, socket.alpnProtocol].join(' ')
        handle(socket)
      }).on('tlsClientError', () => {}),
    )
    const { code, err } = await godwit(['pub', '-p', String(port), '--cafile', ours.cert, ...flags, ...message])
    expect(code).toBe(result ? 0 : 1)
    return result || err.replace(/^error: cannot connect to \S+: /, '')
  }
  const old = { maxVersion: 'TLSv1.2' } as const

  test('--tls-version is the oldest one', async () => {
    expect(await negotiated({}, ['--tls-version', 'tlsv1.2'])).toMatch(/^TLSv1\.3 /)
    expect(await negotiated(old, ['--tls-version', 'TLSv1.2'])).toMatch(/^TLSv1\.2 /)
    expect(await negotiated(old, ['--tls-version', 'tlsv1.3'])).toBe(
      'it does not accept this TLS version (--tls-version)\n',
    )
  })

  test('--ciphers', async () => {
    const cipher = 'ECDHE-ECDSA-AES128-GCM-SHA256'
    expect(await negotiated(old, ['--ciphers', cipher])).toBe(`TLSv1.2 ${cipher} false`)
    expect(await negotiated({ ...old, ciphers: 'ECDHE-ECDSA-AES256-GCM-SHA384' }, ['--ciphers', cipher])).toMatch(
      /another TLS version or cipher\n$/,
    )
    const { code, err } = await godwit(['pub', '--cafile', ours.cert, '--ciphers', 'none', ...message])
    expect([code, err]).toEqual([2, 'error: --ciphers none: no cipher match\n'])
  })

  test('--tls-alpn', async () => {
    const several = { ALPNProtocols: ['x-amzn-mqtt-ca', 'mqtt'] }
    expect(await negotiated(several, ['--tls-alpn', 'mqtt'])).toMatch(/ mqtt$/)
    expect(await negotiated(several, ['--tls-alpn', 'other'])).toBe(
      'it does not support the protocol given with --tls-alpn\n',
    )
  })

  test('--tls-keylog writes the keys', async () => {
    const file = join(folder, 'keys')
    await negotiated({}, ['--tls-keylog', file])
    expect(readFileSync(file, 'utf8')).toMatch(/^CLIENT_TRAFFIC_SECRET_0 [0-9a-f]+ [0-9a-f]+$/m)
  })
})

test('a secure WebSocket', async () => {
  const { aedes, published } = await startAedes()
  const server = createHttpsServer(ours.pem)
  const webSockets = new WebSocketServer({ server })
  webSockets.on('connection', (socket) => serveWithAedes(aedes, createWebSocketStream(socket)))
  const port = await listen(server)
  expect(await godwit(['pub', '-L', `wss://127.0.0.1:${port}`, '--cafile', ours.cert, ...message])).toEqual(ok)
  expect(await godwit(['pub', '-p', String(port), '--ws', '--cafile', ours.cert, ...message])).toEqual(ok)
  expect(published).toHaveLength(2)
  const { code, err } = await godwit(['pub', '-L', `wss://127.0.0.1:${port}`, ...message])
  expect([code, err]).toEqual([1, expect.stringMatching(/its certificate is self-signed/)])
})

test('--no-tls turns it off', async () => {
  const { port } = await startAedes()
  const url = ['-L', `mqtts://127.0.0.1:${port}`]
  expect(await godwit(['pub', ...url, '--no-tls', ...message])).toEqual(ok)
  expect(await godwit(['pub', '-p', String(port), '--cafile', ours.cert, '--no-tls', ...message])).toEqual(ok)
})
