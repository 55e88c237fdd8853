import { once } from 'node:events'
import { connect as connectTcp } from 'node:net'
import { connect as connectTls, type ConnectionOptions, type TLSSocket } from 'node:tls'
import type { TlsSettings } from '../../../src/node/config/listener.ts'
import { beforeAll, describe, expect, test } from 'vitest'
import { remedies } from '../../../src/base/message/remedies.ts'
import { startBroker, type TestBroker } from '../../support/broker.ts'
import { type Certificates, listenerTls, makeCertificates } from '../../support/certificates.ts'
import { Client, type JoinOptions, told } from './kit.ts'

let ours: Certificates
let others: Certificates
beforeAll(async () => {
  ;[ours, others] = await Promise.all([makeCertificates('ours'), makeCertificates('others')])
})

/** The remedy in the log for the first failed handshake. */
function remedyIn(broker: TestBroker): unknown {
  return broker.log.find(({ message }) => message.startsWith('a TLS handshake failed'))?.fields['remedy']
}

for (const transport of ['tls', 'wss'] as const)
  describe(transport, () => {
    const join = (broker: TestBroker, options: JoinOptions = {}): Promise<Client> =>
      Client.join(broker, 5, { transport, ca: ours.cert, ...options })
    const portOf = (broker: TestBroker): number => Number(new URL(broker[transport]).port)

    /** Opens a TLS connection without sending MQTT packets. @throws when the handshake fails */
    async function handshake(broker: TestBroker, options: ConnectionOptions = {}): Promise<TLSSocket> {
      const socket = connectTls({ host: '127.0.0.1', port: portOf(broker), ca: ours.cert, ...options })
      await once(socket, 'secureConnect')
      return socket
    }

    test('a client that does not trust the certificate does not connect', async () => {
      const broker = await startBroker({ tls: listenerTls(ours) })
      await expect(join(broker, { ca: others.cert })).rejects.toThrow(/self-signed certificate/)
      expect(broker.node.clients).toBe(0)
      await expect.poll(() => remedyIn(broker)).toBe(remedies.tls)
      expect((await join(broker)).connack.reasonCode).toBe(0)
    })

    test('closes a connection without a TLS handshake after the connect timeout', async () => {
      const broker = await startBroker({ tls: listenerTls(ours), limits: { connectSeconds: 1 } })
      const silent = connectTcp(portOf(broker), '127.0.0.1').resume()
      await once(silent, 'close')
      expect((await join(broker)).connack.reasonCode).toBe(0)
    })

    describe('with required client certificates', () => {
      const start = (): Promise<TestBroker> => startBroker({ tls: listenerTls(ours, true) })

      test('a certificate of the configured authority is accepted', async () => {
        const client = await join(await start(), { cert: ours.clientCert, key: ours.clientKey })
        await client.mqtt.subscribeAsync('a')
        await client.mqtt.publishAsync('a', 'x')
        expect(told(await client.next())).toBe('a=x q0')
      })

      for (const [name, own, remedy] of [
        ['a client without a certificate', () => ({}), remedies.tlsNoClientCertificate],
        [
          'a certificate of another authority',
          () => ({ cert: others.clientCert, key: others.clientKey }),
          remedies.tlsClientCertificate,
        ],
        ['a self-signed certificate', () => ({ cert: others.cert, key: others.key }), remedies.tlsClientCertificate],
      ] as const)
        test(`${name} is refused`, async () => {
          const broker = await start()
          await expect(join(broker, own())).rejects.toThrow()
          expect(broker.node.broker.connections).toBe(0)
          const failed = () => broker.log.find(({ message }) => message.startsWith('a TLS handshake failed'))
          // Only the reason, without the file names and codes of OpenSSL.
          await expect.poll(() => failed()?.message).toMatch(/^a TLS handshake failed: [\w -]+$/)
          expect(remedyIn(broker)).toBe(remedy)
          // The listener still works.
          expect((await join(broker, { cert: ours.clientCert, key: ours.clientKey })).connack.reasonCode).toBe(0)
        })
    })

    for (const [name, options, remedy] of [
      ['TLS 1.0', { minVersion: 'TLSv1', maxVersion: 'TLSv1', ciphers: 'DEFAULT@SECLEVEL=0' }, remedies.tlsVersion],
      ['TLS 1.1', { minVersion: 'TLSv1.1', maxVersion: 'TLSv1.1', ciphers: 'DEFAULT@SECLEVEL=0' }, remedies.tlsVersion],
      ['TLS 1.2', { minVersion: 'TLSv1.2', maxVersion: 'TLSv1.2' }],
      ['TLS 1.3', { minVersion: 'TLSv1.3', maxVersion: 'TLSv1.3' }],
      ['no encryption', { maxVersion: 'TLSv1.2', ciphers: 'eNULL@SECLEVEL=0' }, remedies.tlsCipher],
      ['only RSA suites', { maxVersion: 'TLSv1.2', ciphers: 'aRSA' }, remedies.tlsCipher],
      ['only RSA signatures', { sigalgs: 'rsa_pss_rsae_sha256' }, remedies.tlsCipher],
      ['CBC', { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-SHA' }],
    ] as [string, ConnectionOptions, string?][])
      test(`${name} is ${remedy ? 'refused' : 'accepted'}`, async () => {
        const broker = await startBroker({ tls: listenerTls(ours) })
        if (remedy) {
          await expect(handshake(broker, options)).rejects.toThrow(/alert (protocol version|handshake failure)/)
          await expect.poll(() => remedyIn(broker)).toBe(remedy)
          return
        }
        const socket = await handshake(broker, options)
        expect(socket.getProtocol()).toBe(options.maxVersion)
        socket.destroy()
      })

    test('a reload uses the new certificates for new connections and keeps the existing ones', async () => {
      const broker = await startBroker({ tls: listenerTls(ours) })
      const before = await join(broker, { clientId: 'before' })
      await before.mqtt.subscribeAsync('a')
      await broker.reload(listenerTls(others))
      await expect(join(broker)).rejects.toThrow(/self-signed certificate/)
      const after = await join(broker, { clientId: 'after', ca: others.cert })
      const socket = await handshake(broker, { ca: others.cert })
      expect(socket.getPeerCertificate().subject.CN).toBe('others')
      socket.destroy()
      await after.mqtt.publishAsync('a', 'still here')
      expect(told(await before.next())).toBe('a=still here q0')
      expect([before.mqtt.connected, after.mqtt.connected]).toEqual([true, true])
      // This reload requires client certificates, so it disconnects the clients that have none.
      await broker.reload(listenerTls(others, true))
      await expect.poll(() => [before.mqtt.connected, after.mqtt.connected]).toEqual([false, false])
      await expect(join(broker, { ca: others.cert })).rejects.toThrow()
      const known = await join(broker, { ca: others.cert, cert: others.clientCert, key: others.clientKey })
      expect(known.connack.reasonCode).toBe(0)
    })

    test('a reload with an invalid certificate or key fails, and the old ones remain in use', async () => {
      const broker = await startBroker({ tls: listenerTls(ours) })
      const bad: TlsSettings = { ...listenerTls(others), cert: { file: 'bad.pem', pem: 'no certificate' } }
      await expect((async () => broker.reload(bad))()).rejects.toThrow()
      const mixed: TlsSettings = { ...listenerTls(others), key: listenerTls(ours).key! }
      await expect((async () => broker.reload(mixed))()).rejects.toThrow()
      expect((await join(broker)).connack.reasonCode).toBe(0)
    })

    test('refuses a client without TLS', async () => {
      const broker = await startBroker({ tls: listenerTls(ours) })
      const plain = { ...broker, port: portOf(broker), ws: broker.wss.replace('wss', 'ws') }
      await expect(Client.join(plain, 5, { transport: transport === 'tls' ? 'tcp' : 'ws' })).rejects.toThrow()
      await expect.poll(() => remedyIn(broker)).toBe(remedies.tlsNotUsed)
      expect((await join(broker)).connack.reasonCode).toBe(0)
    })
  })
