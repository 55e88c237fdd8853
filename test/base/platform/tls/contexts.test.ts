import { createPrivateKey } from 'node:crypto'
import { once } from 'node:events'
import { connect, type ConnectionOptions, type TLSSocket } from 'node:tls'
import type * as x509 from '@peculiar/x509'
import { beforeAll, describe, expect, test } from 'vitest'
import type { PemFile, TlsSettings } from '../../../../src/node/config/listener.ts'
import { Client } from '../../../system/clients/kit.ts'
import { AuthFiles } from '../../../support/auth.ts'
import { Authority, type IssuedCertificate } from '../../../support/authority.ts'
import { startBroker, type TestBroker } from '../../../support/broker.ts'
import { connectBytes, dialed, gone } from '../net/kit.ts'

let ours: Authority
let theirs: Authority
let server: IssuedCertificate
let device: IssuedCertificate
beforeAll(async () => {
  ;[ours, theirs] = await Promise.all([Authority.make('ours'), Authority.make('theirs')])
  ;[server, device] = await Promise.all([ours.issue('CN=server'), ours.issue('CN=device')])
})

function asking(crl: PemFile[] = [], more: Partial<TlsSettings> = {}): TlsSettings {
  return { ...server, ca: ours.cert, requestCert: true, ...(crl.length > 0 && { crl }), ...more }
}

/** Whether the client can connect over this transport. */
async function isWelcome(
  broker: TestBroker,
  transport: 'tls' | 'wss',
  { cert, key }: IssuedCertificate,
): Promise<boolean> {
  try {
    const client = await Client.join(broker, 5, { transport, ca: ours.cert.pem, cert: cert.pem, key: key.pem })
    await client.mqtt.endAsync(true)
    return true
  } catch {
    return false
  }
}

/** Opens a TLS connection and waits for CONNACK; undefined when the broker closes it. */
async function greeted(broker: TestBroker, options: ConnectionOptions): Promise<TLSSocket | undefined> {
  const port = Number(new URL(broker.tls).port)
  const socket = connect({ host: '127.0.0.1', port, ca: ours.cert.pem, ...options })
  socket.on('error', () => {}).write(connectBytes)
  const answered = await new Promise((resolve) => {
    socket.once('data', () => resolve(true)).once('close', () => resolve(false))
  })
  return answered ? socket : undefined
}

describe('selects the certificate by the requested host name', () => {
  test('by exact name, by wildcard, or the default one; each may require client certificates', async () => {
    const [exact, wild, second] = await Promise.all(['CN=exact', 'CN=wild', 'CN=second'].map((cn) => ours.issue(cn)))
    const crl = [await ours.revoke([second!])]
    const sni = [
      { ...exact!, hosts: ['a.example.com', 'a.example.org'] },
      { ...wild!, hosts: ['*.example.com'] },
    ]
    const broker = await startBroker({ tls: asking(crl, { sni }) })
    for (const [servername, shown] of [
      ['a.example.com', 'exact'],
      ['A.Example.ORG', 'exact'],
      ['b.example.com', 'wild'],
      ['b.a.example.com', 'server'],
      ['example.com', 'server'],
      ['elsewhere', 'server'],
      [undefined, 'server'],
    ] as const) {
      const options = { checkServerIdentity: () => undefined, ...(servername !== undefined && { servername }) }
      const socket = await greeted(broker, { ...options, cert: device.cert.pem, key: device.key.pem })
      expect([servername, socket?.getPeerCertificate().subject.CN]).toEqual([servername, shown])
      socket!.destroy()
      // The revocation lists apply to all certificates.
      expect(await greeted(broker, { ...options, cert: second!.cert.pem, key: second!.key.pem })).toBeUndefined()
      expect(await greeted(broker, options)).toBeUndefined()
    }
  })
})

for (const transport of ['tls', 'wss'] as const)
  describe(`abuse 17: client certificates over ${transport}`, () => {
    test('refuses certificates that are revoked, expired, not yet valid or from another authority', async () => {
      const hourMs = 3_600_000
      const [revoked, expired, early, unknown] = await Promise.all([
        ours.issue('CN=revoked'),
        ours.issue('CN=expired', { fromMs: Date.now() - 2 * hourMs, toMs: Date.now() - hourMs }),
        ours.issue('CN=early', { fromMs: Date.now() + hourMs, toMs: Date.now() + 2 * hourMs }),
        theirs.issue('CN=device'),
      ])
      const broker = await startBroker({ tls: asking([await ours.revoke([revoked])]) })
      for (const bad of [revoked, expired, early, unknown])
        expect([bad.cert.file, await isWelcome(broker, transport, bad)]).toEqual([bad.cert.file, false])
      expect(broker.node.broker.connections).toBe(0)
      expect(await isWelcome(broker, transport, device)).toBe(true)
      const why = broker.log.filter(({ message }) => message.startsWith('a TLS handshake failed'))
      const codes = ['CERT_REVOKED', 'CERT_HAS_EXPIRED', 'CERT_NOT_YET_VALID', 'UNABLE_TO_VERIFY_LEAF_SIGNATURE']
      expect(why.map(({ message }) => message.split(': ')[1])).toEqual(codes)
      expect(why[0]!.fields['remote']).toMatch(/^127\.0\.0\.1:[1-9]/)
    })

    test('takes the user name unchanged from an unusual common name, or refuses it', async () => {
      const files = new AuthFiles()
      for (const [name, { pem }] of Object.entries({ cert: server.cert, key: server.key, ca: ours.cert }))
        files.write(name, pem)
      const { auth } = files.config(`auth: { certificate: { user: cn } }
listeners: [{ url: '${transport}://127.0.0.1:0', tls: { cert: cert, key: key, ca: ca, requestCert: true } }]`)
      const broker = await startBroker({ tls: asking(), config: { auth } })
      let count = 0
      /** The user name of the client; undefined when it is refused. */
      const userOf = async ({ cert, key }: IssuedCertificate): Promise<string | undefined> => {
        // Another user name each time, because the broker delays repeated failures.
        const username = `odd ${count++}`
        const shown = { transport, ca: ours.cert.pem, cert: cert.pem, key: key.pem, clientId: 'odd', username }
        const client = await Client.join(broker, 5, shown).catch(() => undefined)
        const user = client && broker.node.broker.sessions.get('odd')?.username
        await client?.mqtt.endAsync(true)
        return user
      }
      for (const [name, user] of [
        [[{ CN: ['device'] }], 'device'],
        [[{ CN: ['a/CN=admin, CN=admin'] }], 'a/CN=admin, CN=admin'],
        [[{ O: ['CN=admin'] }, { CN: ['device'] }], 'device'],
        [[{ CN: ['device'] }, { CN: ['admin'] }], undefined],
        [[{ CN: ['device', 'admin'] }], undefined],
        [[{ O: ['admin'] }], undefined],
        [[{ CN: ['admin\0.example'] }], undefined],
        [[{ CN: ['a\nb'] }], undefined],
      ] as const) {
        const odd = await ours.issue(name as unknown as x509.JsonName)
        expect([name, await userOf(odd)]).toEqual([name, user])
      }
    })

    test('refuses all certificates when the revocation list has expired, and logs this', async () => {
      const old = await ours.revoke([], Date.now() - 1000)
      const broker = await startBroker({ tls: asking([old]) })
      expect(await isWelcome(broker, transport, device)).toBe(false)
      const errors = broker.log.filter(({ level }) => level === 'error')
      // For both listeners.
      expect(errors).toHaveLength(2)
      expect(errors[0]!.message).toMatch(/^ours.crl: the revocation list of CN=ours has expired \(20/)
      await broker.reload(asking([await ours.revoke([])]))
      expect(await isWelcome(broker, transport, device)).toBe(true)
      await broker.reload(asking([old]))
      expect(broker.log.filter(({ level }) => level === 'error')).toHaveLength(4)
      expect(await isWelcome(broker, transport, device)).toBe(false)
    })

    test('refuses all certificates with the revocation list of another authority', async () => {
      const broker = await startBroker({ tls: asking([await theirs.revoke([])]) })
      expect(await isWelcome(broker, transport, device)).toBe(false)
    })

    test('reads several revocation lists, from one file or two', async () => {
      const [first, second] = [await ours.revoke([]), await theirs.revoke([])]
      const both = { file: 'both.crl', pem: `${second.pem}\n${first.pem}` }
      for (const crl of [[both], [second, first]])
        expect(await isWelcome(await startBroker({ tls: asking(crl) }), transport, device)).toBe(true)
    })
  })

test('disconnects a client whose certificate is revoked, and refuses its next connection, even with TLS session resumption', async () => {
  const broker = await startBroker({ tls: asking([await ours.revoke([])]) })
  for (const version of ['TLSv1.2', 'TLSv1.3'] as const) {
    await broker.reload(asking([await ours.revoke([])]))
    const sessions: Buffer[] = []
    const proof = { cert: device.cert.pem, key: device.key.pem, minVersion: version, maxVersion: version }
    const here = await greeted(broker, proof)
    here!.on('session', (session: Buffer) => sessions.push(session))
    // The TLS session arrives with data after the handshake.
    here!.write(Buffer.from('c000', 'hex'))
    await once(here!, 'data')
    sessions.push(here!.getSession()!)
    await broker.reload(asking([await ours.revoke([device])]))
    await gone(here!)
    for (const session of sessions) expect(await greeted(broker, { ...proof, session })).toBeUndefined()
  }
})

test.each(['tls', 'wss'] as const)(
  'a new revocation list ends only the %s clients that it names, without wills',
  async (transport) => {
    const [first, second] = [await Authority.make('first'), await Authority.make('second')]
    // Two have the same serial number.
    const issued = [await first.issue('CN=revoked'), await first.issue('CN=other'), await second.issue('CN=same')]
    const ca = { file: 'both.pem', pem: `${first.cert.pem}\n${second.cert.pem}` }
    const revoking = async (revoked: IssuedCertificate[]) =>
      asking([await first.revoke(revoked), await second.revoke([])], { ca })
    const broker = await startBroker({ tls: await revoking([]) })
    const will = { topic: 'will', payload: Buffer.from('x'), qos: 0, retain: false } as const
    for (const { cert, key } of issued)
      await Client.join(broker, 5, { transport, ca: ours.cert.pem, cert: cert.pem, key: key.pem, will })
    const { parts, ledger } = broker.node.broker
    const clients = [...parts.watchdogs.keys()]
    await broker.reload(await revoking([issued[0]!]))
    await expect.poll(() => clients.map(({ state }) => state)).toEqual(['closed', 'connected', 'connected'])
    expect(ledger.published).toBe(0)
    // A client that cannot be checked is disconnected, and the check goes on.
    Object.defineProperty(clients[1]!.transport, 'certificate', { get: () => expect.unreachable() })
    await broker.reload(asking([await first.revoke([issued[0]!]), await second.revoke([issued[2]!])], { ca }))
    await expect.poll(() => clients.map(({ state }) => state)).toEqual(['closed', 'closed', 'closed'])
  },
)

test('refuses a client whose certificate is revoked during its handshake', async () => {
  const broker = await startBroker({ tls: asking([await ours.revoke([])]) })
  const plain = await dialed(broker, 'tls')
  // The broker has accepted the first connection when it has served a later one.
  expect(await isWelcome(broker, 'tls', device)).toBe(true)
  await broker.reload(asking([await ours.revoke([device])]))
  expect(await greeted(broker, { socket: plain, cert: device.cert.pem, key: device.key.pem })).toBeUndefined()
})

test('names an invalid file, and keeps the previous certificates', async () => {
  const broker = await startBroker({ tls: asking() })
  const bad = { file: 'bad.pem', pem: '-----BEGIN CERTIFICATE-----\nnone\n-----END CERTIFICATE-----\n' }
  const badList = { file: 'bad.crl', pem: '-----BEGIN X509 CRL-----\nnone\n-----END X509 CRL-----\n' }
  const badKey = { file: 'bad.key', pem: '-----BEGIN PRIVATE KEY-----\nnone\n-----END PRIVATE KEY-----\n' }
  for (const [settings, why] of [
    [asking([], { cert: bad }), /^bad\.pem cannot be used: /],
    [asking([], { key: badKey }), /^bad\.key cannot be used: /],
    [asking([], { key: device.key }), 'CN=device.key is not the private key for CN=server.pem'],
    [asking([], { ca: bad }), /^bad\.pem cannot be used: /],
    [asking([{ file: 'no.crl', pem: 'nothing' }]), 'no.crl contains no revocation list'],
    [asking([badList]), /^bad\.crl cannot be used: /],
    [asking([], { sni: [{ hosts: ['a'], cert: bad, key: device.key }] }), /^bad\.pem cannot be used: /],
    [
      asking([], { sni: [{ hosts: ['a'], cert: server.cert, key: device.key }] }),
      'CN=device.key is not the private key for',
    ],
  ] as const) {
    await expect(broker.reload(settings)).rejects.toThrow(why)
    expect(await isWelcome(broker, 'tls', device)).toBe(true)
  }
})

test('logs that its own certificate has expired', async () => {
  const old = await ours.issue('CN=old', { fromMs: Date.now() - 2000, toMs: Date.now() - 1000 })
  const broker = await startBroker({ tls: { ...old, requestCert: false } })
  expect(broker.log.find(({ level }) => level === 'error')!.message).toMatch(/^CN=old.pem has expired \(.*GMT\): /)
})

describe('an encrypted key', () => {
  const encrypted = (type: 'pkcs8' | 'sec1'): PemFile => ({
    file: 'server.key',
    pem: createPrivateKey(server.key.pem)
      .export({ type, format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' })
      .toString(),
  })

  for (const type of ['pkcs8', 'sec1'] as const)
    test(`${type}: is read with its passphrase`, async () => {
      const key = encrypted(type)
      const pair = { cert: server.cert, key, passphrase: 'secret' }
      const broker = await startBroker({ tls: asking([], { ...pair, sni: [{ ...pair, hosts: ['a.example'] }] }) })
      for (const transport of ['tls', 'wss'] as const) expect(await isWelcome(broker, transport, device)).toBe(true)
      await broker.reload(asking([], pair))
      expect(await isWelcome(broker, 'tls', device)).toBe(true)
      await expect(broker.reload(asking([], { key }))).rejects.toThrow(
        'server.key is encrypted: it needs a passphraseFile',
      )
      const wrong = asking([], { key, passphrase: 'wrong' })
      await expect(broker.reload(wrong)).rejects.toThrow('server.key cannot be decrypted with the passphrase in its')
    })
})
