import { once } from 'node:events'
import { connect, type ConnectionOptions } from 'node:tls'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { WebSocket } from 'ws'
import { TlsContexts, type TlsSettings } from '../../../../src/base/platform/tls/contexts.ts'
import { Authority, type IssuedCertificate } from '../../../support/authority.ts'
import { listen, listenOptions } from '../net/listen-kit.ts'

const hourMs = 3_600_000
const [ours, theirs, namesake] = await Promise.all(['ours', 'theirs', 'ours'].map((name) => Authority.make(name)))
const server = await ours!.issue('CN=server')
const valid = await ours!.issue('CN=device')
const revoked = await ours!.issue('CN=device')
const crl = [await ours!.revoke([revoked])]
const invalid = {
  expired: await ours!.issue('CN=device', { fromMs: Date.now() - 2 * hourMs, toMs: Date.now() - hourMs }),
  early: await ours!.issue('CN=device', { fromMs: Date.now() + hourMs, toMs: Date.now() + 2 * hourMs }),
  foreign: await theirs!.issue('CN=device'),
  forged: await namesake!.issue('CN=device'),
}
const versions = ['TLSv1.2', 'TLSv1.3'] as const

const shown = ({ cert, key }: IssuedCertificate) => ({ cert: cert.pem, key: key.pem })

function contexts(requestCert: TlsSettings['requestCert'], more: Partial<TlsSettings> = {}) {
  const sni = [{ ...server, hosts: ['other.example'] }]
  return TlsContexts.open({ ...server, ca: ours!.cert, sni, requestCert, ...more }, Date.now())
}

describe.each([
  ['node', 0],
  ['auto', 0],
  ['auto', 2],
])('the engine %s with %i threads', (engine, threads) => {
  async function open(tls: TlsContexts, hasWebSockets = false) {
    vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
    onTestFinished(() => void vi.unstubAllEnvs())
    const { server, accepted } = await listen({ tls, threads, hasWebSockets, answer: Buffer.from('!') })

    function dial(more: ConnectionOptions) {
      const options = { rejectUnauthorized: false, ...more }
      const socket = connect({ host: '127.0.0.1', port: server.port, ...options }).on('error', () => {})
      onTestFinished(() => void socket.destroy())
      return socket
    }

    /** What the listener makes of a client that sends a byte and waits for the answer. */
    async function resultOf(socket: ReturnType<typeof dial>): Promise<string> {
      const isAnswered = await new Promise((resolve) => {
        socket.once('close', () => resolve(false))
        if (!hasWebSockets) return void socket.once('data', () => resolve(true)).write('?')
        const client = new WebSocket('wss://localhost', 'mqtt', { createConnection: () => socket })
        client.on('error', () => {}).on('message', () => resolve(true))
        client.on('open', () => client.send(Buffer.from('?')))
      })
      if (!isAnswered) return 'refused'
      const { certificate, certificateFault = 'none' } = accepted.at(-1)!.stream
      return certificate ? `valid for ${String(certificate.subject?.['CN'])}` : certificateFault
    }

    const reload = (next: TlsContexts) => server.change(listenOptions({ tls: next }).settings)
    return { dial, resultOf, reload, visit: (options: ConnectionOptions) => resultOf(dial(options)) }
  }

  describe.each(['tls', 'wss'])('over %s', (transport) => {
    test.each(versions)('%s: serves each client, and reports only a valid certificate', async (maxVersion) => {
      const { visit } = await open(await contexts('optional'), transport === 'wss')
      for (const servername of ['', 'other.example']) {
        const results: Record<string, string> = { none: await visit({ maxVersion, servername }) }
        for (const [name, pair] of Object.entries({ ...invalid, valid }))
          results[name] = await visit({ maxVersion, servername, ...shown(pair) })
        expect(results).toEqual({
          none: 'none',
          expired: 'CERT_HAS_EXPIRED',
          early: 'CERT_NOT_YET_VALID',
          foreign: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
          forged: 'CERT_SIGNATURE_FAILURE',
          valid: 'valid for device',
        })
      }
    })
  })

  test.each(['chain', 'client'] as const)('applies revocation lists with the scope %s', async (crlScope) => {
    const { visit, reload } = await open(await contexts('optional', { crl, crlScope }))
    const results = async () => [await visit({}), await visit(shown(valid)), await visit(shown(revoked))]
    expect(await results()).toEqual(['none', 'valid for device', 'CERT_REVOKED'])
    reload(await contexts('optional', { crl: [await ours!.revoke([], Date.now() - 1000)], crlScope }))
    expect(await results()).toEqual(['none', 'CRL_HAS_EXPIRED', 'CRL_HAS_EXPIRED'])
    reload(await contexts('optional', { crl: [await theirs!.revoke([])], crlScope }))
    expect(await results()).toEqual(['none', 'UNABLE_TO_GET_CRL', 'UNABLE_TO_GET_CRL'])
  })

  test.each(versions)('%s: reloads keep connections, and no earlier session avoids the check', async (maxVersion) => {
    const { dial, resultOf, visit, reload } = await open(await contexts(false))
    const sockets: ReturnType<typeof dial>[] = []
    const sessions: Buffer[] = []
    async function stay(options: ConnectionOptions = {}) {
      sockets.push(dial({ maxVersion, ...options }).on('session', (session: Buffer) => sessions.push(session)))
      return resultOf(sockets.at(-1)!)
    }
    for (const servername of ['', 'other.example']) expect(await stay({ servername, ...shown(valid) })).toBe('none')
    await stay({ session: sessions[0]! })
    expect(sockets.at(-1)!.isSessionReused()).toBe(true)

    reload(await contexts('optional'))
    expect([await stay(), await stay(shown(invalid.expired))]).toEqual(['none', 'CERT_HAS_EXPIRED'])
    expect(await stay(shown(valid))).toBe('valid for device')
    // A device that has got its certificate meanwhile is asked for it.
    for (const session of sessions)
      expect(await visit({ maxVersion, session, ...shown(valid) })).toBe('valid for device')

    reload(await contexts(true))
    for (const servername of ['', 'other.example'])
      for (const session of sessions) expect(await visit({ maxVersion, servername, session })).toBe('refused')
    expect(await visit({ maxVersion, ...shown(invalid.expired) })).toBe('refused')
    expect(await visit({ maxVersion, ...shown(valid) })).toBe('valid for device')

    reload(await contexts('optional'))
    expect(await visit({ maxVersion })).toBe('none')
    for (const socket of sockets) {
      socket.write('?')
      expect(String(await once(socket, 'data'))).toBe('!')
    }
  })
})
