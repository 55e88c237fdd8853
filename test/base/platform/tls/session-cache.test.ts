import { constants } from 'node:crypto'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { connect, type ConnectionOptions, createServer } from 'node:tls'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { TlsContexts } from '../../../../src/base/platform/tls/contexts.ts'
import { nativeContexts } from '../../../../src/base/platform/tls/native-contexts.ts'
import { loadOpenSsl } from '../../../../src/base/platform/tls/openssl.ts'
import { SessionCache, sessionCacheSize } from '../../../../src/base/platform/tls/session-cache.ts'
import { Authority } from '../../../support/authority.ts'
import { listen, listenOptions } from '../net/listen-kit.ts'

const authority = await Authority.make('ours')
const keyPair = await authority.issue('CN=server')
const files = { cert: keyPair.cert.pem, key: keyPair.key.pem }
const openSsl = await loadOpenSsl()

/** Connects without tickets, and waits for an answer. */
async function wake(port: number, more: ConnectionOptions = {}) {
  const options = {
    maxVersion: 'TLSv1.2',
    secureOptions: constants.SSL_OP_NO_TICKET,
    rejectUnauthorized: false,
  } as const
  const socket = connect({ host: '127.0.0.1', port, ...options, ...more }).on('error', () => {})
  onTestFinished(() => void socket.destroy())
  socket.write('?')
  await once(socket, 'data')
  return { session: socket.getSession()!, isResumed: socket.isSessionReused() }
}

describe.each([
  ['node', 0],
  ['auto', 0],
  ['auto', 2],
])('the engine %s with %i threads', (engine, threads) => {
  async function open(requestCert: boolean) {
    vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
    onTestFinished(() => void vi.unstubAllEnvs())
    const sni = [{ ...keyPair, hosts: ['other.example'] }]
    const tls = await TlsContexts.open({ ...keyPair, ca: authority.cert, sni, requestCert }, Date.now())
    return { tls, ...(await listen({ tls, threads, answer: Buffer.from('!') })) }
  }

  test('resumes by id however the connection has ended, until a reload', async () => {
    const { server, accepted, tls } = await open(false)
    for (const servername of ['', 'other.example']) {
      const { session } = await wake(server.port, { servername })
      for (const close of ['end', 'destroy'] as const) {
        accepted.at(-1)!.stream[close]()
        await accepted.at(-1)!.closed
        expect(await wake(server.port, { session, servername })).toMatchObject({ isResumed: true })
      }
      server.change(listenOptions({ tls }).settings)
      expect(await wake(server.port, { session, servername })).toMatchObject({ isResumed: false })
    }
  })

  test('checks the certificate of a client in each connection', async () => {
    const { server } = await open(true)
    const { session } = await wake(server.port, files)
    expect(await wake(server.port, { ...files, session })).toMatchObject({ isResumed: false })
  })
})

test('a full cache forgets its oldest session, and clients with tickets take no space', async () => {
  const server = createServer(files, (socket) => socket.on('error', () => {}).pipe(socket))
  void new SessionCache(server, 2)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const { port } = server.address() as AddressInfo
  const clients = [await wake(port), await wake(port), await wake(port)]
  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) await wake(port, { maxVersion, secureOptions: 0 })
  const resumed = []
  for (const { session } of clients.toReversed()) resumed.push((await wake(port, { session })).isResumed)
  expect(resumed).toEqual([true, true, false])
})

test.runIf(openSsl)('the cache of OpenSSL has the same limit', () => {
  const settings = { ...keyPair, requestCert: false }
  const getCacheSize = 43
  const control = openSsl!.declare('long SSL_CTX_ctrl(void*, int, long, void*)')
  expect(control(nativeContexts(openSsl!, settings).main, getCacheSize, 0, null)).toBe(sessionCacheSize(settings))
})
